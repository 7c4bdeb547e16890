//! The labels of pods, nodes, services and ingresses, as in Prometheus.

use super::labels::{Labels, sanitized};
use super::objects::{Container, ContainerPort, Ingress, Node, Pod, Service};
use alloy_go_compat::address::join_host_port;

/// The types of a node's addresses, by priority. The first type that the node has is used.
const NODE_ADDRESSES: [&str; 6] = [
    "InternalIP",
    "InternalDNS",
    "ExternalIP",
    "ExternalDNS",
    "LegacyHostIP",
    "Hostname",
];

/// Sets the address and the labels of a container, or of one of its ports.
pub(super) fn set_container_target(
    labels: &mut Labels,
    pod: &Pod,
    container: u32,
    port: Option<u32>,
) {
    let (container, is_init) = container_at(pod, container);
    set_container(labels, container, is_init);
    let Some(port) = port.map(|port| &container.ports[port as usize]) else {
        return labels.set_address(&pod.status.pod_ip);
    };
    set_port(labels, port, &port.protocol);
    labels.set_address(&join_host_port(&pod.status.pod_ip, port.container_port));
}

pub(super) fn set_container_id(labels: &mut Labels, pod: &Pod, container: u32) {
    let (container, is_init) = container_at(pod, container);
    let statuses = if is_init {
        &pod.status.init_container_statuses
    } else {
        &pod.status.container_statuses
    };
    if let Some(status) = statuses.iter().find(|status| status.name == container.name) {
        labels.set("pod_container_id", &status.container_id);
    }
}

/// Sets the labels of a service's port, with the service's name as host.
pub(super) fn set_service_port(labels: &mut Labels, service: &Service, port: u32) {
    let (meta, spec) = (&service.metadata, &service.spec);
    labels.set("service_type", &*spec.r#type);
    match &*spec.r#type {
        "ExternalName" => labels.set("service_external_name", &*spec.external_name),
        _ => labels.set("service_cluster_ip", &*spec.cluster_ip),
    }
    if &*spec.r#type == "LoadBalancer" {
        labels.set("service_loadbalancer_ip", &*spec.load_balancer_ip);
    }
    let port = &spec.ports[port as usize];
    let number = port.port.unwrap_or(0);
    labels.set("service_port_name", &*port.name);
    labels.set("service_port_number", number.to_string());
    labels.set("service_port_protocol", &*port.protocol);
    let host = format!("{}.{}.svc", meta.name, meta.namespace);
    labels.set_address(&join_host_port(&host, number));
}

pub(super) fn set_ingress_path(labels: &mut Labels, ingress: &Ingress, rule: u32, path: u32) {
    let spec = &ingress.spec;
    let rule = &spec.rules[rule as usize];
    let mut secure_hosts = spec.tls.iter().flat_map(|tls| &tls.hosts);
    let is_secure = secure_hosts.any(|host| is_host(host, &rule.host));
    let path = rule
        .http
        .as_ref()
        .map_or("", |http| &http.paths[path as usize].path);
    labels.set("ingress_class_name", &*spec.ingress_class_name);
    labels.set("ingress_scheme", if is_secure { "https" } else { "http" });
    labels.set("ingress_host", &*rule.host);
    labels.set("ingress_path", if path.is_empty() { "/" } else { path });
    labels.set_address(&rule.host);
}

pub(super) fn kubelet_address(node: &Node) -> Option<String> {
    let addresses = &node.status.addresses;
    let of = |kind: &str| addresses.iter().find(|address| &*address.r#type == kind);
    let address = NODE_ADDRESSES.into_iter().find_map(of)?;
    let port = node.status.daemon_endpoints.kubelet_endpoint.port;
    Some(join_host_port(&address.address, port))
}

pub(super) fn set_kubelet(labels: &mut Labels, node: &Node) {
    labels.set("node_provider_id", &*node.spec.provider_id);
    for condition in &node.status.conditions {
        let name = sanitized(&condition.r#type.to_lowercase());
        labels.set(
            &format!("node_condition_{name}"),
            condition.status.to_lowercase(),
        );
    }
    labels.set_plain("instance", &node.metadata.name);
    // If there are several addresses of the same type, the first one is used.
    for address in node.status.addresses.iter().rev() {
        labels.set(
            &format!("node_address_{}", sanitized(&address.r#type)),
            &*address.address,
        );
    }
    labels.set_address(&kubelet_address(node).unwrap_or_default());
}

pub(super) fn set_pod(labels: &mut Labels, pod: &Pod) {
    let status = &pod.status;
    labels.set_meta("pod", &pod.metadata);
    labels.set("pod_ip", &*status.pod_ip);
    labels.set(
        "pod_ready",
        if status.ready.is_empty() {
            "unknown"
        } else {
            &status.ready
        },
    );
    labels.set("pod_phase", &*status.phase);
    labels.set("pod_node_name", &*pod.spec.node_name);
    labels.set("pod_host_ip", &*status.host_ip);
    labels.set("pod_uid", &*pod.metadata.uid);
    if let Some(owner) = pod
        .metadata
        .owner_references
        .iter()
        .find(|owner| owner.controller)
    {
        labels.set("pod_controller_kind", &*owner.kind);
        labels.set("pod_controller_name", &*owner.name);
    }
}

fn container_at(pod: &Pod, index: u32) -> (&Container, bool) {
    containers(pod)
        .nth(index as usize)
        .expect("the index is of this very pod")
}

/// Returns all containers, each with true if it is an init container.
pub(super) fn containers(pod: &Pod) -> impl Iterator<Item = (&Container, bool)> {
    let first = pod
        .spec
        .init_containers
        .iter()
        .map(|container| (container, true));
    pod.spec
        .containers
        .iter()
        .map(|container| (container, false))
        .chain(first)
}

pub(super) fn set_container(labels: &mut Labels, container: &Container, is_init: bool) {
    labels.set("pod_container_name", &*container.name);
    labels.set("pod_container_image", &*container.image);
    labels.set("pod_container_init", is_init.to_string());
}

pub(super) fn set_port(labels: &mut Labels, port: &ContainerPort, protocol: &str) {
    labels.set("pod_container_port_name", &*port.name);
    labels.set("pod_container_port_number", port.container_port.to_string());
    labels.set("pod_container_port_protocol", protocol);
}

/// Returns true if the host matches the pattern, which may begin with `*.`.
fn is_host(pattern: &str, host: &str) -> bool {
    let behind_first = |name: &str| name.split_once('.').map(|(_, rest)| rest.to_owned());
    pattern == host
        || pattern
            .strip_prefix("*.")
            .is_some_and(|rest| behind_first(host).is_some_and(|host| host == rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_says_in_which_condition_it_is() {
        let node = r#"{"metadata": {"name": "n"}, "status": {"addresses": [{"type": "InternalIP", "address": "10.0.0.1"}],
            "daemonEndpoints": {"kubeletEndpoint": {"Port": 10250}}, "conditions": [
            {"type": "Ready", "status": "True", "lastHeartbeatTime": "2026-01-01T00:00:00Z"}, {"type": "MemoryPressure", "status": "False"},
            {"type": "example.com/Disk", "status": "Unknown"}]}}"#;
        let mut labels = Labels::new();
        set_kubelet(&mut labels, &serde_json::from_str(node).unwrap());
        let labels = alloy_component::Target::from_pairs(labels.pairs()).0;
        let conditions = labels.iter().filter_map(|(name, value)| {
            Some((
                name.strip_prefix("__meta_kubernetes_node_condition_")?,
                value.as_str(),
            ))
        });
        let expected = [
            ("example_com_disk", "unknown"),
            ("memorypressure", "false"),
            ("ready", "true"),
        ];
        assert_eq!(conditions.collect::<Vec<_>>(), expected);
        assert_eq!(labels["__address__"], "10.0.0.1:10250");
    }

    #[test]
    fn a_star_stands_for_one_part_of_a_name() {
        let check = |pattern: &str, host: &str, expected: bool| {
            assert_eq!(is_host(pattern, host), expected, "{pattern} {host}");
        };
        check("a.example", "a.example", true);
        check("*.example", "a.example", true);
        check("*.example", "b.a.example", false);
        check("*.example", "example", false);
        check("*", "a", false);
        check("b.example", "a.example", false);
    }
}
