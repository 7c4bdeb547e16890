//! The endpoints of a Kubernetes service.

use std::time::Duration;

use serde::Deserialize;

use super::resolver::Trouble;
use alloy_config::{Body, Decode};
use alloy_kube_client::{Access, Api, Meta, Object, Selection, null_is_empty};

/// The block `kubernetes`.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Service {
    name: String,
    /// `None`: the namespace of the agent.
    namespace: Option<String>,
    ports: Vec<u16>,
    returns_hostnames: bool,
}

impl Decode for Service {
    fn decode(body: &mut Body<'_>) -> Self {
        let watched = "changes are watched, so nothing has to answer in time";
        alloy_config::ignore_with_warning(body, &[("timeout", watched)]);
        let service: String = body.required("service");
        // The domain of the cluster may follow.
        let mut parts = service.split('.').map(str::to_owned);
        let ports: Vec<u16> = body.optional("ports", vec![4317]);
        if ports.is_empty() {
            body.error_at("ports", "at least one port is necessary");
        }
        Service {
            name: parts.next().unwrap_or_default(),
            namespace: parts.next(),
            ports,
            returns_hostnames: body.optional("return_hostnames", false),
        }
    }
}

/// A part of the endpoints of a service.
#[derive(Debug, PartialEq, Deserialize)]
struct EndpointSlice {
    metadata: Meta,
    #[serde(default, deserialize_with = "null_is_empty")]
    endpoints: Vec<Endpoint>,
}

#[derive(Debug, PartialEq, Deserialize)]
struct Endpoint {
    #[serde(default, deserialize_with = "null_is_empty")]
    addresses: Vec<String>,
    #[serde(default)]
    hostname: Option<String>,
    #[serde(default, deserialize_with = "null_is_empty")]
    conditions: Conditions,
}

#[derive(Debug, Default, PartialEq, Deserialize)]
struct Conditions {
    /// `None` counts as ready.
    #[serde(default)]
    ready: Option<bool>,
}

impl Object for EndpointSlice {
    const GROUP: &'static str = "/apis/discovery.k8s.io/v1";
    const PLURAL: &'static str = "endpointslices";

    fn meta(&mut self) -> &mut Meta {
        &mut self.metadata
    }
}

impl Service {
    /// Passes the endpoints to `set`, forever.
    pub(super) async fn follow(&self, trouble: &mut Trouble<'_>, set: impl Fn(Vec<String>)) {
        let api = loop {
            match Api::shared(&Access::default()) {
                Ok(api) => break api,
                Err(error) => trouble.set(Some(format!("{error:#}"))),
            }
            tokio::time::sleep(Duration::from_secs(5)).await;
        };
        let namespace = self
            .namespace
            .as_deref()
            .or(api.namespace())
            .unwrap_or("default")
            .to_owned();
        let labels = format!("kubernetes.io/service-name={}", self.name);
        let selection = Selection {
            namespace: namespace.clone(),
            labels,
            ..Selection::default()
        };
        let store = api.store::<EndpointSlice>(selection);
        let mut changes = api.changes();
        loop {
            trouble.set(store.trouble());
            if store.is_complete() {
                let slices = store.all();
                set(slices
                    .iter()
                    .flat_map(|(_, slice)| self.endpoints(slice, &namespace))
                    .collect());
            }
            // The channel is open as long as `api` exists.
            let _ = changes.changed().await;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    fn endpoints(&self, slice: &EndpointSlice, namespace: &str) -> Vec<String> {
        let ready = slice
            .endpoints
            .iter()
            .filter(|endpoint| endpoint.conditions.ready != Some(false));
        let hosts = ready.filter_map(|endpoint| match &endpoint.hostname {
            Some(name) if self.returns_hostnames => {
                Some(format!("{name}.{}.{namespace}", self.name))
            }
            _ => {
                let address = endpoint.addresses.first()?;
                Some(if address.contains(':') {
                    format!("[{address}]")
                } else {
                    address.clone()
                })
            }
        });
        hosts
            .flat_map(|host| self.ports.iter().map(move |port| format!("{host}:{port}")))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_tools::decode;

    #[test]
    fn endpoints_that_are_ready_have_each_port() {
        let slice: EndpointSlice = serde_json::from_str(
            r#"{"metadata":{"name":"a"},"endpoints":[
                {"addresses":["10.0.0.1"],"hostname":"a-0","conditions":{"ready":true}},
                {"addresses":["10.0.0.2"],"conditions":{"ready":false}},
                {"addresses":["fd00::3"],"conditions":{}}]}"#,
        )
        .unwrap();
        let service = |text: &str| decode::<Service>(text).unwrap();
        let two = service("service = \"agents.monitoring.svc\"\nports = [1, 2]");
        assert_eq!(
            (two.name.as_str(), two.namespace.as_deref()),
            ("agents", Some("monitoring"))
        );
        assert_eq!(
            two.endpoints(&slice, "monitoring"),
            ["10.0.0.1:1", "10.0.0.1:2", "[fd00::3]:1", "[fd00::3]:2"]
        );
        let named = service("service = \"agents\"\nreturn_hostnames = true");
        assert_eq!(
            named.endpoints(&slice, "x"),
            ["a-0.agents.x:4317", "[fd00::3]:4317"]
        );
    }
}
