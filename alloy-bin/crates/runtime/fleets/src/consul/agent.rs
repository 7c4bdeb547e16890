//! The instances that are registered with one agent of Consul. The servers of Consul get no request.

use std::collections::BTreeSet;
use std::time::Duration;

use async_trait::async_trait;
use http::StatusCode;
use serde_json::Value as Json;

use super::settings::Settings;
use crate::fleet::Source;
use crate::labels::{Labels, entries, number, text};
use alloy_component::Target;
use alloy_config::Body;
use alloy_http::escape;
use alloy_scraping::discovery::Looked;

/// Reads the arguments of `discovery.consulagent`.
pub fn read_consul_agent(body: &mut Body<'_>) -> Box<dyn Source> {
    Box::new(Agent(Settings::read(body, "")))
}

struct Agent(Settings);

#[async_trait]
impl Source for Agent {
    fn name(&self) -> &'static str {
        "Consul"
    }

    fn interval(&self) -> Duration {
        self.0.interval
    }

    async fn look(&self, _parts: &mut Looked) -> anyhow::Result<Vec<Target>> {
        let client = &self.0.client;
        let agent = client.get("/v1/agent/self").await?.object()?;
        let services = client.get("/v1/agent/services").await?.object()?;
        let mut paths = BTreeSet::new();
        for (_, service) in entries(&services).filter(|(_, service)| self.selects(service)) {
            let name = escape(text(service, "Service"));
            paths.insert(format!("/v1/agent/health/service/name/{name}?format=json"));
        }
        let mut targets = Vec::new();
        for path in &paths {
            let reply = client.get(path).await?;
            let health = match reply.status() {
                // The service was removed after the list.
                StatusCode::NOT_FOUND => continue,
                StatusCode::TOO_MANY_REQUESTS => "warning",
                StatusCode::SERVICE_UNAVAILABLE => "critical",
                _ => "passing",
            };
            reply.each(&mut |instance| {
                if self.selects(&instance["Service"]) {
                    targets.push(self.target(&agent, &instance["Service"], health));
                }
            })?;
        }
        Ok(targets)
    }
}

impl Agent {
    fn selects(&self, service: &Json) -> bool {
        self.0.selects(text(service, "Service"), &service["Tags"])
    }

    fn target(&self, agent: &Json, service: &Json, health: &str) -> Target {
        let mut labels = Labels::new("__meta_consulagent_");
        labels.copy(
            agent,
            &[("dc", "Config.Datacenter"), ("node", "Config.NodeName")],
        );
        labels.copy_map("metadata_", agent, "Meta");
        labels.set("dc", &self.0.datacenter);
        labels.set("service", text(service, "Service"));
        labels.set("health", health);
        for (key, tagged) in entries(&service["TaggedAddresses"]) {
            let address = format!("{}:{}", text(tagged, "Address"), number(tagged, "Port"));
            labels.set_named("tagged_address_", key, &address);
        }
        self.0.target(labels, service, text(agent, "Member.Addr"))
    }
}
