//! Converts containers to targets. No I/O.
//!
//! The rules are those of `docker_sd_config` in Prometheus: a target for each network and each TCP
//! port of a container, or one with the default port if the container has none.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::Deserialize;

use alloy_component::Target;
use alloy_docker_client::null_is_empty;
use alloy_go_compat::address::join_host_port;

/// The arguments that determine the addresses.
#[derive(Debug, Clone)]
pub(super) struct Shape {
    /// The port of containers without TCP ports.
    pub(super) port: u16,
    /// The address of containers that use the network of the host.
    pub(super) host_networking_host: String,
    /// True if only the first network of a container counts.
    pub(super) match_first_network: bool,
}

/// A container in the engine's list.
#[derive(Debug, Clone, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Container {
    id: String,
    #[serde(deserialize_with = "null_is_empty")]
    names: Vec<String>,
    image: String,
    #[serde(rename = "ImageID")]
    image_id: String,
    #[serde(deserialize_with = "null_is_empty")]
    ports: Vec<Port>,
    #[serde(deserialize_with = "null_is_empty")]
    labels: BTreeMap<String, String>,
    #[serde(deserialize_with = "null_is_empty")]
    host_config: HostConfig,
    #[serde(deserialize_with = "null_is_empty")]
    network_settings: NetworkSettings,
}

#[derive(Debug, Clone, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct Port {
    #[serde(rename = "IP")]
    ip: String,
    private_port: u16,
    public_port: u16,
    r#type: String,
}

#[derive(Debug, Clone, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct HostConfig {
    network_mode: String,
}

#[derive(Debug, Clone, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct NetworkSettings {
    #[serde(deserialize_with = "null_is_empty")]
    networks: BTreeMap<String, Option<Endpoint>>,
}

/// The connection of a container to a network.
#[derive(Debug, Clone, Deserialize, Default)]
#[serde(default)]
struct Endpoint {
    #[serde(rename = "NetworkID")]
    network_id: String,
    #[serde(rename = "IPAddress")]
    ip: String,
    #[serde(rename = "GlobalIPv6Address")]
    ipv6: String,
}

impl Endpoint {
    /// Returns the IPv4 address, else the IPv6 address, else an empty string.
    fn address(&self) -> String {
        let addresses = [&self.ip, &self.ipv6]
            .into_iter()
            .filter_map(|address| address.parse().ok());
        addresses
            .map(|address: IpAddr| address.to_string())
            .next()
            .unwrap_or_default()
    }
}

/// A network of the engine.
#[derive(Debug, Clone, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Network {
    name: String,
    id: String,
    scope: String,
    internal: bool,
    ingress: bool,
    #[serde(deserialize_with = "null_is_empty")]
    labels: BTreeMap<String, String>,
}

/// Returns the targets of the containers.
pub(super) fn targets(
    containers: &[Container],
    networks: &[Network],
    shape: &Shape,
) -> Vec<Target> {
    let by_id: BTreeMap<&str, &Container> = containers
        .iter()
        .map(|container| (container.id.as_str(), container))
        .collect();
    let networks: BTreeMap<&str, Labels> = networks
        .iter()
        .map(|network| (network.id.as_str(), network_labels(network)))
        .collect();
    let mut targets = Vec::new();
    for container in containers
        .iter()
        .filter(|container| !container.names.is_empty())
    {
        let common = container_labels(container);
        let connected = endpoints(container, &by_id);
        let count = if shape.match_first_network {
            1
        } else {
            usize::MAX
        };
        for endpoint in connected.values().flatten().take(count) {
            let mut labels = common.clone();
            labels.0.extend(
                networks
                    .get(endpoint.network_id.as_str())
                    .cloned()
                    .unwrap_or_default()
                    .0,
            );
            let address = endpoint.address();
            labels.set("network_ip", &address);
            let ports: Vec<&Port> = container
                .ports
                .iter()
                .filter(|port| port.r#type == "tcp")
                .collect();
            for port in &ports {
                let mut labels = labels.clone();
                labels.set("port_private", port.private_port);
                if port.public_port > 0 {
                    labels.set("port_public", port.public_port);
                    labels.set("port_public_ip", &port.ip);
                }
                targets.push(labels.at(join_host_port(&address, port.private_port)));
            }
            if ports.is_empty() {
                let is_host = container.host_config.network_mode == "host";
                let fallback = || join_host_port(&address, shape.port);
                targets.push(labels.at(if is_host {
                    shape.host_networking_host.clone()
                } else {
                    fallback()
                }));
            }
        }
    }
    targets
}

/// Returns the networks of a container by name. A container that shares the network of another one
/// has none of its own.
fn endpoints<'c>(
    container: &'c Container,
    by_id: &BTreeMap<&str, &'c Container>,
) -> &'c BTreeMap<String, Option<Endpoint>> {
    let mut container = container;
    // No chain of containers is longer than the list.
    for _ in 0..by_id.len() {
        if !container.network_settings.networks.is_empty() {
            break;
        }
        let other = container
            .host_config
            .network_mode
            .strip_prefix("container:");
        let Some(other) = other.and_then(|id| by_id.get(id)) else {
            break;
        };
        container = other;
    }
    &container.network_settings.networks
}

fn container_labels(container: &Container) -> Labels {
    let mut labels = Labels::default();
    labels.set("container_id", &container.id);
    labels.set("container_name", &container.names[0]);
    labels.set("container_image", &container.image);
    labels.set("container_image_id", &container.image_id);
    labels.set(
        "container_network_mode",
        &container.host_config.network_mode,
    );
    labels.set_all("container_label_", &container.labels);
    labels
}

fn network_labels(network: &Network) -> Labels {
    let mut labels = Labels::default();
    labels.set("network_id", &network.id);
    labels.set("network_name", &network.name);
    labels.set("network_scope", &network.scope);
    labels.set("network_internal", network.internal);
    labels.set("network_ingress", network.ingress);
    labels.set_all("network_label_", &network.labels);
    labels
}

/// The labels of a target that is being built. Labels without a value are left out.
#[derive(Debug, Clone, Default)]
struct Labels(BTreeMap<String, String>);

impl Labels {
    /// Sets the label `__meta_docker_NAME`.
    fn set(&mut self, name: &str, value: impl ToString) {
        let value = value.to_string();
        if !value.is_empty() {
            self.0.insert(format!("__meta_docker_{name}"), value);
        }
    }

    fn set_all(&mut self, prefix: &str, labels: &BTreeMap<String, String>) {
        for (name, value) in labels {
            let is_word = |c: char| c.is_ascii_alphanumeric() || c == '_';
            let name: String = name
                .chars()
                .map(|c| if is_word(c) { c } else { '_' })
                .collect();
            self.set(&format!("{prefix}{name}"), value);
        }
    }

    /// Returns the target with this address.
    fn at(mut self, address: String) -> Target {
        self.0.insert("__address__".to_owned(), address);
        Target(self.0)
    }
}

#[cfg(test)]
mod tests;
