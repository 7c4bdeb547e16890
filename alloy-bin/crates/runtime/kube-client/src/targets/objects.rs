//! Kubernetes objects with the fields that are used for labels.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer};

use crate::{Meta, Object, null_is_empty};

/// Implements `Object` for a kind of object, with its location in the API.
macro_rules! object {
    ($kind:ty, $group:literal, $plural:literal) => {
        impl Object for $kind {
            const GROUP: &'static str = $group;
            const PLURAL: &'static str = $plural;

            fn meta(&mut self) -> &mut Meta {
                &mut self.metadata
            }
        }
    };
}

object!(Node, "/api/v1", "nodes");
object!(Namespace, "/api/v1", "namespaces");
object!(Service, "/api/v1", "services");
object!(Endpoints, "/api/v1", "endpoints");
object!(EndpointSlice, "/apis/discovery.k8s.io/v1", "endpointslices");
object!(Ingress, "/apis/networking.k8s.io/v1", "ingresses");

/// A pod.
#[derive(Debug, Clone, PartialEq, Deserialize)]
pub struct Pod {
    /// The metadata.
    pub metadata: Meta,
    /// The wanted state.
    #[serde(default)]
    pub spec: PodSpec,
    /// The current state.
    #[serde(default)]
    pub status: PodStatus,
}

/// The wanted state of a pod.
#[derive(Debug, Clone, PartialEq, Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
pub struct PodSpec {
    /// The node on which the pod runs.
    pub node_name: Box<str>,
    /// The host name in the pod, if it is not the pod's name.
    pub hostname: Box<str>,
    /// True if the pod has the addresses of its node.
    pub host_network: bool,
    /// The containers.
    #[serde(deserialize_with = "null_is_empty")]
    pub containers: Box<[Container]>,
    /// The containers that run before the others.
    #[serde(deserialize_with = "null_is_empty")]
    pub init_containers: Box<[Container]>,
}

/// A container of a pod.
#[derive(Debug, Clone, PartialEq, Deserialize, Default)]
#[serde(default)]
pub struct Container {
    /// The name, which is unique within the pod.
    pub name: Box<str>,
    /// The reference of the image.
    pub image: Box<str>,
    #[serde(deserialize_with = "null_is_empty")]
    pub(super) ports: Box<[ContainerPort]>,
}

#[derive(Debug, Clone, PartialEq, Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct ContainerPort {
    pub(super) container_port: u32,
    pub(super) name: Box<str>,
    pub(super) protocol: Box<str>,
}

/// The current state of a pod.
#[derive(Debug, Clone, PartialEq, Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
pub struct PodStatus {
    pub(super) phase: Box<str>,
    /// The address of the pod.
    #[serde(rename = "podIP")]
    pub pod_ip: Box<str>,
    #[serde(rename = "hostIP")]
    pub(super) host_ip: Box<str>,
    /// The time at which the node has accepted the pod, in RFC 3339.
    #[serde(deserialize_with = "null_is_empty")]
    pub start_time: Box<str>,
    /// The status of the condition `Ready` in lower case, or an empty string if there is none.
    #[serde(rename = "conditions", deserialize_with = "readiness")]
    pub(super) ready: Box<str>,
    /// The state of the containers.
    #[serde(deserialize_with = "null_is_empty")]
    pub container_statuses: Box<[ContainerStatus]>,
    /// The state of the containers that run before the others.
    #[serde(deserialize_with = "null_is_empty")]
    pub init_container_statuses: Box<[ContainerStatus]>,
}

/// The current state of a container.
#[derive(Debug, Clone, PartialEq, Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
pub struct ContainerStatus {
    /// The name of the container.
    pub name: Box<str>,
    /// The runtime and the ID, such as `containerd://4f1a`.
    #[serde(rename = "containerID")]
    pub container_id: Box<str>,
    /// The reference of the image with its digest.
    #[serde(rename = "imageID")]
    pub image_id: Box<str>,
    /// How often the container was started again.
    pub restart_count: u32,
}

fn readiness<'de, D: Deserializer<'de>>(from: D) -> Result<Box<str>, D::Error> {
    let conditions: Vec<Condition> = null_is_empty(from)?;
    let ready = conditions
        .into_iter()
        .find(|condition| &*condition.r#type == "Ready");
    Ok(ready
        .map(|condition| condition.status.to_lowercase().into())
        .unwrap_or_default())
}

/// A node.
#[derive(Debug, Clone, PartialEq, Deserialize)]
pub struct Node {
    /// The metadata.
    pub metadata: Meta,
    #[serde(default)]
    pub(super) spec: NodeSpec,
    #[serde(default)]
    pub(super) status: NodeStatus,
}

#[derive(Debug, Clone, PartialEq, Deserialize, Default)]
#[serde(default)]
pub(super) struct NodeSpec {
    #[serde(rename = "providerID")]
    pub(super) provider_id: Box<str>,
}

#[derive(Debug, Clone, PartialEq, Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct NodeStatus {
    #[serde(deserialize_with = "null_is_empty")]
    pub(super) addresses: Box<[NodeAddress]>,
    #[serde(deserialize_with = "null_is_empty")]
    pub(super) conditions: Box<[Condition]>,
    pub(super) daemon_endpoints: DaemonEndpoints,
}

/// A condition of a pod or a node. The status of `Ready` is `True`, `False` or `Unknown`.
#[derive(Debug, Clone, PartialEq, Deserialize)]
pub(super) struct Condition {
    pub(super) r#type: Box<str>,
    #[serde(default)]
    pub(super) status: Box<str>,
}

#[derive(Debug, Clone, PartialEq, Deserialize)]
pub(super) struct NodeAddress {
    pub(super) r#type: Box<str>,
    pub(super) address: Box<str>,
}

#[derive(Debug, Clone, PartialEq, Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct DaemonEndpoints {
    pub(super) kubelet_endpoint: KubeletEndpoint,
}

#[derive(Debug, Clone, PartialEq, Deserialize, Default)]
#[serde(default)]
pub(super) struct KubeletEndpoint {
    #[serde(rename = "Port")]
    pub(super) port: u32,
}

/// A namespace.
#[derive(Debug, Clone, PartialEq, Deserialize)]
pub struct Namespace {
    /// The metadata.
    pub metadata: Meta,
}

#[derive(Debug, Clone, PartialEq, Deserialize)]
pub struct Service {
    pub(super) metadata: Meta,
    #[serde(default)]
    pub(super) spec: ServiceSpec,
}

#[derive(Debug, Clone, PartialEq, Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct ServiceSpec {
    pub(super) r#type: Box<str>,
    #[serde(rename = "clusterIP")]
    pub(super) cluster_ip: Box<str>,
    #[serde(rename = "loadBalancerIP")]
    pub(super) load_balancer_ip: Box<str>,
    pub(super) external_name: Box<str>,
    #[serde(deserialize_with = "null_is_empty")]
    pub(super) ip_families: Box<[Box<str>]>,
    pub(super) ip_family_policy: Box<str>,
    #[serde(deserialize_with = "null_is_empty")]
    pub(super) ports: Box<[Port]>,
}

/// A port of a service, of endpoints, or of an endpoint slice. Fields that a kind of object does
/// not have are empty.
#[derive(Debug, Clone, PartialEq, Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Port {
    pub(super) name: Box<str>,
    pub(super) port: Option<u32>,
    pub(super) protocol: Box<str>,
    pub(super) app_protocol: Box<str>,
}

#[derive(Debug, Clone, PartialEq, Deserialize)]
pub struct Endpoints {
    pub(super) metadata: Meta,
    #[serde(default, deserialize_with = "null_is_empty")]
    pub(super) subsets: Box<[Subset]>,
}

#[derive(Debug, Clone, PartialEq, Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Subset {
    #[serde(deserialize_with = "null_is_empty")]
    pub(super) addresses: Box<[Address]>,
    #[serde(deserialize_with = "null_is_empty")]
    pub(super) not_ready_addresses: Box<[Address]>,
    #[serde(deserialize_with = "null_is_empty")]
    pub(super) ports: Box<[Port]>,
}

#[derive(Debug, Clone, PartialEq, Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Address {
    pub(super) ip: Box<str>,
    pub(super) hostname: Box<str>,
    pub(super) node_name: Box<str>,
    pub(super) target_ref: Option<Reference>,
}

#[derive(Debug, Clone, PartialEq, Deserialize, Default)]
#[serde(default)]
pub(super) struct Reference {
    pub(super) kind: Box<str>,
    pub(super) name: Box<str>,
    pub(super) namespace: Box<str>,
}

#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct EndpointSlice {
    pub(super) metadata: Meta,
    #[serde(default)]
    pub(super) address_type: Box<str>,
    #[serde(default, deserialize_with = "null_is_empty")]
    pub(super) endpoints: Box<[Endpoint]>,
    #[serde(default, deserialize_with = "null_is_empty")]
    pub(super) ports: Box<[Port]>,
}

#[derive(Debug, Clone, PartialEq, Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Endpoint {
    #[serde(deserialize_with = "null_is_empty")]
    pub(super) addresses: Box<[Box<str>]>,
    pub(super) conditions: Conditions,
    pub(super) hostname: Box<str>,
    pub(super) node_name: Box<str>,
    pub(super) zone: Box<str>,
    pub(super) target_ref: Option<Reference>,
    #[serde(deserialize_with = "null_is_empty")]
    pub(super) deprecated_topology: BTreeMap<Box<str>, Box<str>>,
}

#[derive(Debug, Clone, PartialEq, Deserialize, Default)]
#[serde(default)]
pub(super) struct Conditions {
    pub(super) ready: Option<bool>,
    pub(super) serving: Option<bool>,
    pub(super) terminating: Option<bool>,
}

#[derive(Debug, Clone, PartialEq, Deserialize)]
pub struct Ingress {
    pub(super) metadata: Meta,
    #[serde(default)]
    pub(super) spec: IngressSpec,
}

#[derive(Debug, Clone, PartialEq, Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct IngressSpec {
    pub(super) ingress_class_name: Box<str>,
    #[serde(deserialize_with = "null_is_empty")]
    pub(super) tls: Box<[IngressTls]>,
    #[serde(deserialize_with = "null_is_empty")]
    pub(super) rules: Box<[IngressRule]>,
}

#[derive(Debug, Clone, PartialEq, Deserialize, Default)]
#[serde(default)]
pub(super) struct IngressTls {
    #[serde(deserialize_with = "null_is_empty")]
    pub(super) hosts: Box<[Box<str>]>,
}

#[derive(Debug, Clone, PartialEq, Deserialize, Default)]
#[serde(default)]
pub(super) struct IngressRule {
    pub(super) host: Box<str>,
    pub(super) http: Option<IngressPaths>,
}

#[derive(Debug, Clone, PartialEq, Deserialize, Default)]
#[serde(default)]
pub(super) struct IngressPaths {
    #[serde(deserialize_with = "null_is_empty")]
    pub(super) paths: Box<[IngressPath]>,
}

#[derive(Debug, Clone, PartialEq, Deserialize, Default)]
#[serde(default)]
pub(super) struct IngressPath {
    pub(super) path: Box<str>,
}
