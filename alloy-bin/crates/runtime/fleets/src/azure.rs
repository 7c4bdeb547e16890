//! The virtual machines of an Azure subscription, with those of its scale sets.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, UNIX_EPOCH};

use anyhow::bail;
use async_trait::async_trait;
use serde_json::Value as Json;
use tokio::sync::Mutex;

use crate::client::{Client, PAGES_MAX, REQUESTS_MAX};
use crate::fleet::{Source, optional_text, required_text};
use crate::labels::{Labels, field, list, text};
use crate::path::of_segments;
use crate::reply::Reply;
use alloy_component::Target;
use alloy_config::{Body, positive};
use alloy_http::{HttpClientOptions, Identity, escape};
use alloy_scraping::discovery::Looked;

const COMPUTE_QUERY: &str = "?api-version=2023-09-01";
/// The interfaces of scale sets have no newer version.
const INTERFACE_QUERY: &str =
    "?api-version=2018-10-01&%24expand=ipConfigurations%2FpublicIPAddress";
/// The number of intervals for which the addresses of an interface are kept, as in Prometheus. Each interface takes a
/// request, and Azure limits their rate.
const KEPT_INTERVALS: u128 = 10;

const MACHINE: &[(&str, &str)] = &[
    ("machine_computer_name", "properties.osProfile.computerName"),
    ("machine_id", "id"),
    ("machine_location", "location"),
    ("machine_name", "name"),
    ("machine_os_type", "properties.storageProfile.osDisk.osType"),
    ("machine_size", "properties.hardwareProfile.vmSize"),
];

/// Reads the arguments of `discovery.azure`.
pub fn read_azure(body: &mut Body<'_>) -> Box<dyn Source> {
    let subscription = required_text(body, "subscription_id");
    let mut scope = format!("/subscriptions/{}", escape(&subscription));
    let group = optional_text(body, "resource_group", "");
    if !group.is_empty() {
        scope.push_str(&format!("/resourceGroups/{}", escape(&group)));
    }
    let (identity, manager) = Identity::for_azure(body);
    let endpoint = optional_text(body, "endpoint", "");
    let endpoint = if endpoint.is_empty() {
        manager
    } else {
        &endpoint
    };
    let mut common = Labels::new("__meta_azure_");
    common.set("subscription_id", &subscription);
    common.set("tenant_id", identity.tenant());
    let options = HttpClientOptions::read(body, true);
    if options.has_credentials() {
        body.error("Azure takes no credentials of the HTTP client: use oauth, managed_identity, sdk_auth or workload_identity");
    }
    let interval = positive(body, "refresh_interval", Duration::from_secs(300));
    Box::new(Azure {
        client: Client::checked(
            body,
            "endpoint",
            endpoint,
            options.with_identity(identity),
            interval,
        ),
        interval,
        compute: format!("{scope}/providers/Microsoft.Compute"),
        port: body.optional("port", 80),
        common,
        addresses: Mutex::default(),
    })
}

struct Azure {
    client: Client,
    interval: Duration,
    /// The path below which machines and scale sets are listed.
    compute: String,
    port: u16,
    common: Labels,
    /// The addresses of primary interfaces by [`Interface::key`]. They also outlast a failed look, so that the next one
    /// gets further under a rate limit.
    addresses: Mutex<BTreeMap<String, Addresses>>,
}

struct Machine {
    labels: Labels,
    interfaces: Vec<Interface>,
}

struct Interface {
    path: String,
    /// A text that changes when the addresses have to be read again.
    key: String,
}

struct Addresses {
    private: String,
    public: String,
}

#[async_trait]
impl Source for Azure {
    fn name(&self) -> &'static str {
        "Azure"
    }

    fn interval(&self) -> Duration {
        self.interval
    }

    async fn look(&self, _parts: &mut Looked) -> anyhow::Result<Vec<Target>> {
        let machines = self.machines().await?;
        let mut known = self.addresses.lock().await;
        let (mut keys, mut unknown) = (BTreeSet::new(), Vec::new());
        for Machine { interfaces, .. } in &machines {
            keys.extend(interfaces.iter().map(|one| one.key.as_str()));
            if !interfaces.iter().any(|one| known.contains_key(&one.key)) {
                unknown.extend(interfaces);
            }
        }
        known.retain(|key, _| keys.contains(key.as_str()));
        for interfaces in unknown.chunks(REQUESTS_MAX) {
            let paths: Vec<String> = interfaces.iter().map(|one| one.path.clone()).collect();
            for (interface, reply) in interfaces.iter().zip(self.client.all(&paths).await?) {
                if let Some(addresses) = primary_addresses(&reply)? {
                    known.insert(interface.key.clone(), addresses);
                }
            }
        }
        let mut targets = Vec::new();
        for Machine {
            mut labels,
            interfaces,
        } in machines
        {
            if let Some(addresses) = interfaces.iter().find_map(|one| known.get(&one.key)) {
                labels.set("machine_private_ip", &addresses.private);
                labels.set("machine_public_ip", &addresses.public);
                targets.push(labels.into_target(&addresses.private, self.port.into()));
            }
        }
        Ok(targets)
    }
}

impl Azure {
    async fn machines(&self) -> anyhow::Result<Vec<Machine>> {
        // The path below which machines are listed, and the name of their scale set.
        let mut owners = vec![(self.compute.clone(), String::new())];
        let mut add_set = |set: &Json| {
            // The machines of a flexible set are in the list of the subscription.
            if text(set, "properties.orchestrationMode") != "Flexible" {
                owners.push((of_segments(text(set, "id")), text(set, "name").to_owned()));
            }
        };
        let sets = format!("{}/virtualMachineScaleSets", self.compute);
        self.read_pages(sets, &mut add_set).await?;
        let mut machines = Vec::new();
        for (path, set) in owners {
            let mut add = |machine: &Json| machines.push(self.machine(machine, &set));
            self.read_pages(format!("{path}/virtualMachines"), &mut add)
                .await?;
        }
        Ok(machines)
    }

    async fn read_pages(
        &self,
        first: String,
        take: &mut (dyn FnMut(&Json) + Send),
    ) -> anyhow::Result<()> {
        let mut path = format!("{first}{COMPUTE_QUERY}");
        for _ in 0..PAGES_MAX {
            let reply = self.client.get(&path).await?;
            let page = reply.object()?;
            if !page["value"].is_array() {
                return Err(reply.invalid(&"expected the list \"value\""));
            }
            list(&page, "value").iter().for_each(&mut *take);
            // IMPORTANT: The host of the link is not used, so the token goes to no other server.
            let link = text(&page, "nextLink");
            path = match link.to_ascii_lowercase().find("/subscriptions/") {
                Some(start) => link[start..].to_owned(),
                None if link.is_empty() => return Ok(()),
                None => return Err(reply.invalid(&"nextLink names no subscription")),
            };
        }
        bail!("{first} has more than {PAGES_MAX} pages")
    }

    fn machine(&self, machine: &Json, scale_set: &str) -> Machine {
        let mut labels = self.common.clone();
        labels.copy(machine, MACHINE);
        labels.copy_map("machine_tag_", machine, "tags");
        labels.set("machine_scale_set", scale_set);
        // An ID begins with /subscriptions/ID/resourceGroups/NAME.
        let group = text(machine, "id").split('/').nth(4);
        labels.set("machine_resource_group", group.unwrap_or_default());
        // A machine that is created again under its old name has another `vmId`.
        let unique = text(machine, "properties.vmId");
        let mut interfaces = Vec::new();
        for interface in list(machine, "properties.networkProfile.networkInterfaces") {
            let id = text(interface, "id");
            interfaces.push(Interface {
                path: of_segments(id) + INTERFACE_QUERY,
                key: format!("{id} {unique} {}", self.period(id)),
            });
        }
        Machine { labels, interfaces }
    }

    /// Returns a number that increases when the addresses of an interface expire. That time differs between
    /// interfaces, but not between the members of a cluster, which must agree on their targets.
    fn period(&self, id: &str) -> u128 {
        let now_ns = UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos();
        let offset_ns = u128::from(twox_hash::XxHash64::oneshot(0, id.as_bytes()));
        (now_ns + offset_ns) / (self.interval.as_nanos() * KEPT_INTERVALS)
    }
}

/// Returns `None` if the interface was deleted, or is not the primary one of an allocated machine.
fn primary_addresses(reply: &Reply) -> anyhow::Result<Option<Addresses>> {
    if reply.is_not_found() {
        return Ok(None);
    }
    let interface = reply.object()?;
    let first = &field(&interface, "properties.ipConfigurations")[0]["properties"];
    let addresses = Addresses {
        private: text(first, "privateIPAddress").to_owned(),
        public: text(first, "publicIPAddress.properties.ipAddress").to_owned(),
    };
    let is_primary = field(&interface, "properties.primary") == true;
    Ok((is_primary && !addresses.private.is_empty()).then_some(addresses))
}
