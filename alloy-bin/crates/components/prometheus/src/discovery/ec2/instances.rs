//! The answers of EC2, and the labels of an instance.

use std::collections::BTreeMap;
use std::net::IpAddr;

use anyhow::Context as _;
use roxmltree::{Document, Node};

use alloy_component::Target;

/// The IDs of availability zones by their names.
pub(super) type Zones = BTreeMap<String, String>;

/// Maximum number of network interfaces whose position is kept; the largest instances have 64.
const INTERFACES_MAX: usize = 1000;

/// An answer of EC2.
pub(super) struct Answer<'a>(Document<'a>);

impl<'a> Answer<'a> {
    pub(super) fn read(text: &'a str) -> anyhow::Result<Self> {
        Document::parse(text)
            .map(Answer)
            .context("EC2's answer is not valid XML")
    }

    /// Returns the token of the next page, if there is one.
    pub(super) fn next_token(&self) -> Option<String> {
        text(self.0.root_element(), "nextToken").map(str::to_owned)
    }

    /// Returns the zones of the answer to `DescribeAvailabilityZones`.
    pub(super) fn zones(&self) -> anyhow::Result<Zones> {
        let zones = items(self.0.root_element(), "availabilityZoneInfo");
        let id = |zone| {
            Some((
                text(zone, "zoneName")?.to_owned(),
                text(zone, "zoneId")?.to_owned(),
            ))
        };
        Ok(zones.filter_map(id).collect())
    }

    /// Returns the targets of the answer to `DescribeInstances`. Instances without an address have
    /// none.
    pub(super) fn targets(
        &self,
        region: &str,
        port: u16,
        zones: &Zones,
    ) -> anyhow::Result<Vec<Target>> {
        let root = self.0.root_element();
        child(root, "reservationSet").context("EC2's answer has no reservationSet")?;
        let reservations = items(root, "reservationSet");
        let instances = reservations.flat_map(|reservation| {
            items(reservation, "instancesSet").map(move |instance| (reservation, instance))
        });
        let target = |(reservation, instance)| {
            let mut target = labels(instance, port, zones)?;
            let owner = text(reservation, "ownerId");
            target
                .0
                .extend(owner.map(|owner| (meta("owner_id"), owner.to_owned())));
            target.0.insert(meta("region"), region.to_owned());
            Some(target)
        };
        Ok(instances.filter_map(target).collect())
    }
}

/// Returns the labels of an instance, or `None` if it has no address.
fn labels(instance: Node<'_, '_>, port: u16, zones: &Zones) -> Option<Target> {
    let of = |name: &str| text(instance, name);
    let vpc = of("vpcId");
    // Outside of a VPC there are no subnets and no IPv6 addresses.
    let interfaces: Vec<_> = items(instance, "networkInterfaceSet")
        .filter(|interface| vpc.is_some() && text(*interface, "subnetId").is_some())
        .collect();
    let (primary, addresses) = addresses(&interfaces);
    let default = primary
        .iter()
        .chain(&addresses)
        .copied()
        .find(|address| !address.is_empty());
    let private = of("privateIpAddress");
    let address: IpAddr = private.or(default)?.parse().ok()?;

    let listed = |all: &[&str]| (!all.is_empty()).then(|| format!(",{},", all.join(",")));
    let mut subnets: Vec<&str> = Vec::new();
    for subnet in interfaces
        .iter()
        .filter_map(|interface| text(*interface, "subnetId"))
    {
        if !subnets.contains(&subnet) {
            subnets.push(subnet);
        }
    }
    let zone =
        child(instance, "placement").and_then(|placement| text(placement, "availabilityZone"));
    let public = of("ipAddress");
    let owned = |value: Option<&str>| value.map(str::to_owned);
    let known = [
        ("ami", owned(of("imageId"))),
        ("architecture", owned(of("architecture"))),
        ("availability_zone", owned(zone)),
        (
            "availability_zone_id",
            zone.and_then(|zone| zones.get(zone).cloned()),
        ),
        ("default_ipv6_address", owned(default)),
        ("instance_id", owned(of("instanceId"))),
        ("instance_lifecycle", owned(of("instanceLifecycle"))),
        (
            "instance_state",
            owned(child(instance, "instanceState").and_then(|state| text(state, "name"))),
        ),
        ("instance_type", owned(of("instanceType"))),
        ("ipv6_addresses", listed(&addresses)),
        ("platform", owned(of("platform"))),
        ("primary_ipv6_addresses", listed(&primary)),
        ("primary_subnet_id", owned(vpc.and(of("subnetId")))),
        ("private_dns_name", owned(of("privateDnsName"))),
        ("private_ip", owned(private)),
        ("public_dns_name", owned(public.and(of("dnsName")))),
        ("public_ip", owned(public)),
        ("subnet_id", listed(&subnets)),
        ("vpc_id", owned(vpc)),
    ];
    let mut labels: BTreeMap<String, String> = known
        .into_iter()
        .filter_map(|(name, value)| Some((meta(name), value?)))
        .collect();
    for tag in items(instance, "tagSet") {
        if let Some(key) = text(tag, "key") {
            let key: String = key
                .chars()
                .map(|c| if c.is_ascii_alphanumeric() { c } else { '_' })
                .collect();
            labels.insert(
                meta(&format!("tag_{key}")),
                text(tag, "value").unwrap_or_default().to_owned(),
            );
        }
    }
    labels.insert(
        "__address__".to_owned(),
        std::net::SocketAddr::new(address, port).to_string(),
    );
    Some(Target(labels.into_iter().collect()))
}

/// Returns the primary IPv6 addresses, each at the position of its interface, and all IPv6 addresses.
fn addresses<'a>(interfaces: &[Node<'a, '_>]) -> (Vec<&'a str>, Vec<&'a str>) {
    let (mut primary, mut all) = (Vec::new(), Vec::new());
    for interface in interfaces {
        for item in items(*interface, "ipv6AddressesSet") {
            let Some(address) = text(item, "ipv6Address") else {
                continue;
            };
            all.push(address);
            let position = child(*interface, "attachment")
                .and_then(|attachment| text(attachment, "deviceIndex"));
            let position = position
                .and_then(|position| position.parse().ok())
                .unwrap_or(0);
            if text(item, "isPrimaryIpv6") == Some("true") && position < INTERFACES_MAX {
                primary.resize(primary.len().max(position + 1), "");
                primary[position] = address;
            }
        }
    }
    (primary, all)
}

fn meta(name: &str) -> String {
    format!("__meta_ec2_{name}")
}

fn child<'a, 'i>(node: Node<'a, 'i>, name: &str) -> Option<Node<'a, 'i>> {
    node.children()
        .find(|child| child.tag_name().name() == name)
}

/// Returns the elements `item` of a list.
fn items<'a, 'i>(node: Node<'a, 'i>, list: &str) -> impl Iterator<Item = Node<'a, 'i>> {
    let list = child(node, list).into_iter();
    list.flat_map(|list| list.children())
        .filter(|item| item.tag_name().name() == "item")
}

/// Returns the text of an element below this one, unless it is empty.
fn text<'a>(node: Node<'a, '_>, name: &str) -> Option<&'a str> {
    child(node, name)?
        .text()
        .map(str::trim)
        .filter(|text| !text.is_empty())
}

/// Returns the code and the message of an error.
pub(super) fn error_text(answer: &str) -> String {
    let document = Document::parse(answer).ok();
    let error = document.as_ref().and_then(|document| {
        let error = document
            .descendants()
            .find(|node| node.tag_name().name() == "Error")?;
        Some(format!(
            "{}: {}",
            text(error, "Code")?,
            text(error, "Message").unwrap_or_default()
        ))
    });
    error
        .unwrap_or_else(|| answer.to_owned())
        .chars()
        .take(300)
        .collect()
}
