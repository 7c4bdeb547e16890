//! The instances in the service registry of Nomad.

use std::time::Duration;

use anyhow::bail;
use async_trait::async_trait;
use serde_json::Value as Json;

use crate::client::{Client, PAGES_MAX, REQUESTS_MAX};
use crate::fleet::{Source, optional_text};
use crate::labels::{Labels, list, number, text};
use crate::path::with_query;
use crate::reply::Reply;
use alloy_component::Target;
use alloy_config::{Body, positive};
use alloy_http::{HttpClientOptions, escape};
use alloy_scraping::discovery::Looked;

const FIELDS: &[(&str, &str)] = &[
    ("address", "Address"),
    ("dc", "Datacenter"),
    ("namespace", "Namespace"),
    ("node_id", "NodeID"),
    ("service", "ServiceName"),
    ("service_address", "Address"),
    ("service_id", "ID"),
    ("service_port", "Port"),
];

/// Reads the arguments of `discovery.nomad`.
pub fn read_nomad(body: &mut Body<'_>) -> Box<dyn Source> {
    let server = optional_text(body, "server", "http://localhost:4646");
    let interval = positive(body, "refresh_interval", Duration::from_secs(60));
    let options = HttpClientOptions::read(body, true);
    let stale = if body.optional("allow_stale", true) {
        "?stale="
    } else {
        ""
    };
    Box::new(Nomad {
        client: Client::checked(body, "server", &server, options, interval),
        interval,
        query: with_query(
            stale,
            &[("region", &optional_text(body, "region", "global"))],
        ),
        namespace: optional_text(body, "namespace", "default"),
        tag_separator: optional_text(body, "tag_separator", ","),
    })
}

struct Nomad {
    client: Client,
    interval: Duration,
    /// The parameters of all requests.
    query: String,
    namespace: String,
    tag_separator: String,
}

#[async_trait]
impl Source for Nomad {
    fn name(&self) -> &'static str {
        "Nomad"
    }

    fn interval(&self) -> Duration {
        self.interval
    }

    async fn look(&self, _parts: &mut Looked) -> anyhow::Result<Vec<Target>> {
        let mut paths = Vec::new();
        let mut add_services = |namespace: &Json| {
            for service in list(namespace, "Services") {
                let path = format!("/v1/service/{}", escape(text(service, "ServiceName")));
                paths.push(self.path(&path, text(namespace, "Namespace")));
            }
        };
        let path = self.path("/v1/services", &self.namespace);
        let reply = self.client.get(&path).await?;
        self.read_pages(&path, reply, &mut add_services).await?;
        let mut targets = Vec::new();
        let mut add_target = |instance: &Json| targets.push(self.target(instance));
        for paths in paths.chunks(REQUESTS_MAX) {
            for (path, reply) in paths.iter().zip(self.client.all(paths).await?) {
                self.read_pages(path, reply, &mut add_target).await?;
            }
        }
        Ok(targets)
    }
}

impl Nomad {
    fn path(&self, path: &str, namespace: &str) -> String {
        with_query(
            &format!("{path}{}", self.query),
            &[("namespace", namespace)],
        )
    }

    /// Reads the first page of a list, and asks for the others.
    async fn read_pages(
        &self,
        path: &str,
        mut reply: Reply,
        take: &mut (dyn FnMut(&Json) + Send),
    ) -> anyhow::Result<()> {
        for _ in 0..PAGES_MAX {
            reply.each(take)?;
            let next = match reply.header("x-nomad-nexttoken") {
                "" => return Ok(()),
                token => with_query(path, &[("next_token", token)]),
            };
            reply = self.client.get(&next).await?;
        }
        bail!("{path} has more than {PAGES_MAX} pages")
    }

    fn target(&self, instance: &Json) -> Target {
        let mut labels = Labels::new("__meta_nomad_");
        labels.copy(instance, FIELDS);
        let tags = list(instance, "Tags");
        if !tags.is_empty() {
            labels.set_tags(tags, &self.tag_separator);
        }
        labels.into_target(text(instance, "Address"), number(instance, "Port"))
    }
}
