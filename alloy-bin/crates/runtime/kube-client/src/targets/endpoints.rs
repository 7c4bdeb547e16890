//! The labels of the addresses in endpoints and endpoint slices, as in Prometheus.

use super::labels::Labels;
use super::objects::{Endpoint, EndpointSlice, Pod, Port, Service, Subset};
use super::roles::{containers, set_container, set_port};
use alloy_go_compat::address::join_host_port;

/// The label that contains the name of a slice's service.
const SERVICE_NAME: &str = "kubernetes.io/service-name";

impl EndpointSlice {
    /// Returns the name of the slice's service, or an empty string.
    pub(super) fn service(&self) -> &str {
        self.metadata
            .labels
            .get(SERVICE_NAME)
            .map_or("", |name| name)
    }
}

impl Service {
    /// A dual-stack service has each pod in a slice of each IP family. As in Prometheus, only its first family counts.
    pub(super) fn has_as_second_family(&self, family: &str) -> bool {
        let first = self.spec.ip_families.first();
        matches!(
            &*self.spec.ip_family_policy,
            "PreferDualStack" | "RequireDualStack"
        ) && first.is_some_and(|first| **first != *family)
    }
}

/// Sets the labels of the container that has the port. If `protocol` is given, it replaces the protocol of the
/// container's port.
fn set_backend(
    labels: &mut Labels,
    pod: Option<&Pod>,
    number: Option<u32>,
    protocol: Option<&str>,
) {
    for (container, is_init) in pod.into_iter().flat_map(containers) {
        let mut ports = container.ports.iter();
        if let Some(port) = ports.find(|port| Some(port.container_port) == number) {
            set_container(labels, container, is_init);
            set_port(labels, port, protocol.unwrap_or(&port.protocol));
        }
    }
}

/// Sets the labels of an address in a subset. The indexes of the ready addresses come first.
pub(super) fn set_address(
    labels: &mut Labels,
    subset: &Subset,
    address: u32,
    port: u32,
    pod: Option<&Pod>,
) {
    let (address, ready) = match (address as usize).checked_sub(subset.addresses.len()) {
        None => (&subset.addresses[address as usize], "true"),
        Some(index) => (&subset.not_ready_addresses[index], "false"),
    };
    let port = &subset.ports[port as usize];
    let number = port.port.unwrap_or(0);
    labels.set_address(&join_host_port(&address.ip, number));
    set_backend(labels, pod, Some(number), Some(&port.protocol));
    labels.set("endpoint_port_name", &*port.name);
    labels.set("endpoint_port_protocol", &*port.protocol);
    labels.set("endpoint_ready", ready);
    labels.set("endpoint_node_name", &*address.node_name);
    labels.set("endpoint_hostname", &*address.hostname);
    if let Some(target) = &address.target_ref {
        labels.set("endpoint_address_target_kind", &*target.kind);
        labels.set("endpoint_address_target_name", &*target.name);
    }
}

pub(super) fn set_endpoint(
    labels: &mut Labels,
    endpoint: &Endpoint,
    address: u32,
    port: &Port,
    pod: Option<&Pod>,
) {
    let address = &endpoint.addresses[address as usize];
    match port.port {
        Some(number) => labels.set_address(&join_host_port(address, number)),
        None => labels.set_address(address),
    }
    set_backend(labels, pod, port.port, None);
    labels.set("endpointslice_port_name", &*port.name);
    labels.set("endpointslice_port_protocol", &*port.protocol);
    labels.set_some("endpointslice_port", port.port);
    labels.set("endpointslice_port_app_protocol", &*port.app_protocol);
    labels.set_some(
        "endpointslice_endpoint_conditions_ready",
        endpoint.conditions.ready,
    );
    labels.set_some(
        "endpointslice_endpoint_conditions_serving",
        endpoint.conditions.serving,
    );
    labels.set_some(
        "endpointslice_endpoint_conditions_terminating",
        endpoint.conditions.terminating,
    );
    labels.set("endpointslice_endpoint_hostname", &*endpoint.hostname);
    labels.set("endpointslice_endpoint_node_name", &*endpoint.node_name);
    labels.set("endpointslice_endpoint_zone", &*endpoint.zone);
    if let Some(target) = &endpoint.target_ref {
        labels.set("endpointslice_address_target_kind", &*target.kind);
        labels.set("endpointslice_address_target_name", &*target.name);
    }
    labels.set_map(
        "endpointslice_endpoint",
        ["_topology_", "_topology_present_"],
        &endpoint.deprecated_topology,
    );
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_first_family_of_a_dual_stack_service_counts() {
        let skipped = |spec| {
            let service: Service =
                serde_json::from_value(json!({"metadata": {"name": "a"}, "spec": spec})).unwrap();
            ["IPv4", "IPv6"].map(|family| service.has_as_second_family(family))
        };
        let dual = json!({"ipFamilyPolicy": "RequireDualStack", "ipFamilies": ["IPv6", "IPv4"]});
        assert_eq!(skipped(dual), [true, false]);
        let single = json!({"ipFamilyPolicy": "SingleStack", "ipFamilies": ["IPv6"]});
        assert_eq!(skipped(single), [false, false]);
        assert_eq!(skipped(json!({"ipFamilies": null})), [false, false]);
    }
}
