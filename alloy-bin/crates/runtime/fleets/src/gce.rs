//! The instances of Google Compute Engine in one zone.

use std::time::Duration;

use anyhow::bail;
use async_trait::async_trait;
use serde_json::Value as Json;

use crate::client::{Client, PAGES_MAX};
use crate::fleet::{Source, optional_text, required_text};
use crate::labels::{Labels, list, text};
use crate::path::with_query;
use alloy_component::Target;
use alloy_config::{Body, positive};
use alloy_http::{HttpClientOptions, Identity, escape};
use alloy_scraping::discovery::Looked;

const INSTANCE: &[(&str, &str)] = &[
    ("instance_id", "id"),
    ("instance_name", "name"),
    ("instance_status", "status"),
    ("machine_type", "machineType"),
    ("zone", "zone"),
];
const INTERFACE: &[(&str, &str)] = &[
    ("network", "network"),
    ("private_ip", "networkIP"),
    ("subnetwork", "subnetwork"),
];

/// Reads the arguments of `discovery.gce`.
pub fn read_gce(body: &mut Body<'_>) -> Box<dyn Source> {
    let (project, zone) = (required_text(body, "project"), required_text(body, "zone"));
    if zone == "*" {
        body.error_at("zone", "must name one zone: use one component for each");
    }
    let path = format!(
        "/compute/v1/projects/{}/zones/{}/instances?prettyPrint=false",
        escape(&project),
        escape(&zone)
    );
    let endpoint = optional_text(body, "endpoint", "https://compute.googleapis.com");
    let interval = positive(body, "refresh_interval", Duration::from_secs(60));
    let options = HttpClientOptions::default()
        .or_proxy_of_environment()
        .with_identity(Identity::for_gce());
    Box::new(Gce {
        client: Client::checked(body, "endpoint", &endpoint, options, interval),
        interval,
        path: with_query(&path, &[("filter", &optional_text(body, "filter", ""))]),
        project,
        port: body.optional("port", 80),
        tag_separator: optional_text(body, "tag_separator", ","),
    })
}

struct Gce {
    client: Client,
    interval: Duration,
    path: String,
    project: String,
    port: u16,
    tag_separator: String,
}

#[async_trait]
impl Source for Gce {
    fn name(&self) -> &'static str {
        "GCE"
    }

    fn interval(&self) -> Duration {
        self.interval
    }

    async fn look(&self, _parts: &mut Looked) -> anyhow::Result<Vec<Target>> {
        let (mut path, mut targets) = (self.path.clone(), Vec::new());
        for _ in 0..PAGES_MAX {
            let page = self.client.get(&path).await?.object()?;
            for instance in list(&page, "items") {
                targets.extend(self.target(instance));
            }
            path = match text(&page, "nextPageToken") {
                "" => return Ok(targets),
                token => with_query(&self.path, &[("pageToken", token)]),
            };
        }
        bail!("the list of instances has more than {PAGES_MAX} pages")
    }
}

impl Gce {
    /// Returns `None` for an instance without a network.
    fn target(&self, instance: &Json) -> Option<Target> {
        let interfaces = list(instance, "networkInterfaces");
        let first = interfaces.first()?;
        let mut labels = Labels::new("__meta_gce_");
        labels.set("project", &self.project);
        labels.copy(instance, INSTANCE);
        labels.copy(first, INTERFACE);
        labels.copy_map("label_", instance, "labels");
        for interface in interfaces {
            labels.set_named(
                "interface_ipv4_",
                text(interface, "name"),
                text(interface, "networkIP"),
            );
        }
        for item in list(instance, "metadata.items") {
            labels.set_named("metadata_", text(item, "key"), text(item, "value"));
        }
        let tags = list(instance, "tags.items");
        if !tags.is_empty() {
            labels.set_tags(tags, &self.tag_separator);
        }
        let access = &first["accessConfigs"][0];
        if text(access, "type") == "ONE_TO_ONE_NAT" {
            labels.set("public_ip", text(access, "natIP"));
        }
        Some(labels.into_target(text(first, "networkIP"), self.port.into()))
    }
}
