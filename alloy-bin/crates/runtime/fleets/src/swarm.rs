//! The nodes, services or tasks of a Docker swarm.

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use serde_json::Value as Json;

use crate::client::Client;
use crate::fleet::{Source, required_text};
use crate::labels::{Labels, field, list, number, text};
use crate::path::with_query;
use alloy_component::Target;
use alloy_config::{Body, positive};
use alloy_docker_client::Access;
use alloy_http::HttpClientOptions;
use alloy_scraping::discovery::Looked;

const PREFIX: &str = "__meta_dockerswarm_";
const NETWORK: &[(&str, &str)] = &[
    ("network_id", "Id"),
    ("network_ingress", "Ingress"),
    ("network_internal", "Internal"),
    ("network_name", "Name"),
    ("network_scope", "Scope"),
];
const NODE: &[(&str, &str)] = &[
    ("node_address", "Status.Addr"),
    ("node_availability", "Spec.Availability"),
    ("node_hostname", "Description.Hostname"),
    ("node_id", "ID"),
    (
        "node_platform_architecture",
        "Description.Platform.Architecture",
    ),
    ("node_platform_os", "Description.Platform.OS"),
    ("node_role", "Spec.Role"),
    ("node_status", "Status.State"),
];
/// The labels of a node that its tasks do not get.
const NODE_ITSELF: &[(&str, &str)] = &[
    ("node_engine_version", "Description.Engine.EngineVersion"),
    ("node_manager_address", "ManagerStatus.Addr"),
    ("node_manager_leader", "ManagerStatus.Leader"),
    ("node_manager_reachability", "ManagerStatus.Reachability"),
];
/// The labels of a service that its tasks do not get.
const SERVICE_ITSELF: &[(&str, &str)] = &[
    (
        "service_task_container_hostname",
        "Spec.TaskTemplate.ContainerSpec.Hostname",
    ),
    (
        "service_task_container_image",
        "Spec.TaskTemplate.ContainerSpec.Image",
    ),
    ("service_updating_status", "UpdateStatus.State"),
];
const SERVICE_PORT: &[(&str, &str)] = &[
    ("service_endpoint_port_name", "Name"),
    ("service_endpoint_port_publish_mode", "PublishMode"),
];
const TASK: &[(&str, &str)] = &[
    ("task_container_id", "Status.ContainerStatus.ContainerID"),
    ("task_desired_state", "DesiredState"),
    ("task_id", "ID"),
    ("task_state", "Status.State"),
];
const TASK_PORT: &[(&str, &str)] = &[("task_port_publish_mode", "PublishMode")];

/// Reads the arguments of `discovery.dockerswarm`.
pub fn read_swarm(body: &mut Body<'_>) -> Box<dyn Source> {
    let options = HttpClientOptions::read(body, true);
    let (options, url) = Access::read(body, options).options_and_url();
    let name = required_text(body, "role");
    let role = match name.as_str() {
        "nodes" => Role::Nodes,
        "services" => Role::Services,
        "tasks" | "" => Role::Tasks,
        _ => {
            body.error_at("role", "must be \"nodes\", \"services\" or \"tasks\"");
            Role::Tasks
        }
    };
    let mut filters = Json::Null;
    body.blocks_of(&["filter"], |_, body| {
        let name = required_text(body, "name");
        for value in body.required::<Vec<String>>("values") {
            filters[name.as_str()][value.as_str()] = true.into();
        }
    });
    let mut path = format!("/{name}");
    if !filters.is_null() {
        path = with_query(&path, &[("filters", &filters.to_string())]);
    }
    let interval = positive(body, "refresh_interval", Duration::from_secs(60));
    Box::new(Swarm {
        client: Client::new(&url, options, interval),
        interval,
        role,
        path,
        port: body.optional("port", 80),
    })
}

struct Swarm {
    client: Client,
    interval: Duration,
    role: Role,
    /// The request for the objects of the role.
    path: String,
    port: u16,
}

#[derive(Clone, Copy, PartialEq)]
enum Role {
    Nodes,
    Services,
    Tasks,
}

#[async_trait]
impl Source for Swarm {
    fn name(&self) -> &'static str {
        "Docker Swarm"
    }

    fn interval(&self) -> Duration {
        self.interval
    }

    async fn look(&self, _parts: &mut Looked) -> anyhow::Result<Vec<Target>> {
        // The related objects are listed later, so that none of them is too new for its list.
        let subjects = self.client.get(&self.path).await?;
        subjects.body()?;
        let mut related = Related {
            port: self.port.into(),
            ..Related::default()
        };
        if self.role != Role::Nodes {
            related.networks = self.by_id("/networks", "Id").await?;
        }
        if self.role == Role::Tasks {
            related.services = self.by_id("/services", "ID").await?;
            related.nodes = self.by_id("/nodes", "ID").await?;
        }
        let mut targets = Vec::new();
        subjects.each(&mut |subject| match self.role {
            Role::Nodes => targets.push(related.node(subject)),
            Role::Services => targets.extend(related.service(subject)),
            Role::Tasks => targets.extend(related.task(subject)),
        })?;
        Ok(targets)
    }
}

impl Swarm {
    async fn by_id(&self, path: &str, id: &str) -> anyhow::Result<BTreeMap<String, Json>> {
        let mut objects = BTreeMap::new();
        self.client.get(path).await?.each(&mut |object| {
            objects.insert(text(object, id).to_owned(), object.clone());
        })?;
        Ok(objects)
    }
}

/// The objects that targets refer to, by ID.
#[derive(Default)]
struct Related {
    networks: BTreeMap<String, Json>,
    services: BTreeMap<String, Json>,
    nodes: BTreeMap<String, Json>,
    /// The port of targets that publish none.
    port: u64,
}

impl Related {
    fn node(&self, node: &Json) -> Target {
        let mut labels = node_labels(node);
        if node["ManagerStatus"].is_object() {
            // The engine leaves the field out unless it is true.
            labels.set("node_manager_leader", "false");
        }
        labels.copy(node, NODE_ITSELF);
        labels.into_target(text(node, "Status.Addr"), self.port)
    }

    fn service(&self, service: &Json) -> Vec<Target> {
        let mut labels = service_labels(service);
        labels.copy(service, SERVICE_ITSELF);
        let mut targets = Vec::new();
        for address in list(service, "Endpoint.VirtualIPs") {
            let labels = self.in_network(&labels, text(address, "NetworkID"));
            targets.extend(self.at(labels, text(address, "Addr"), service, SERVICE_PORT));
        }
        targets
    }

    fn task(&self, task: &Json) -> Vec<Target> {
        let service = find(&self.services, text(task, "ServiceID"));
        let node = find(&self.nodes, text(task, "NodeID"));
        let mut labels = service_labels(service);
        labels.extend(&node_labels(node));
        labels.copy(task, TASK);
        labels.set("task_slot", &number(task, "Slot").to_string());
        labels.copy_map("container_label_", task, "Spec.ContainerSpec.Labels");
        let ports = list(task, "Status.PortStatus.Ports");
        let mut targets = published(&labels, text(node, "Status.Addr"), ports, TASK_PORT);
        for attachment in list(task, "NetworksAttachments") {
            for address in list(attachment, "Addresses")
                .iter()
                .filter_map(Json::as_str)
            {
                let labels = self.in_network(&labels, text(attachment, "Network.ID"));
                targets.extend(self.at(labels, address, service, TASK_PORT));
            }
        }
        targets
    }

    fn in_network(&self, labels: &Labels, id: &str) -> Labels {
        let (mut labels, network) = (labels.clone(), find(&self.networks, id));
        labels.copy(network, NETWORK);
        labels.copy_map("network_label_", network, "Labels");
        labels
    }

    /// Returns the targets at an address such as `10.0.0.2/24`: the published ports of the service, or else one.
    fn at(
        &self,
        labels: Labels,
        address: &str,
        service: &Json,
        of_port: &[(&str, &str)],
    ) -> Vec<Target> {
        // A service in the network of the host has no address.
        let Some((host, _)) = address.split_once('/') else {
            return Vec::new();
        };
        let mut targets = published(&labels, host, list(service, "Endpoint.Ports"), of_port);
        if targets.is_empty() {
            targets.push(labels.into_target(host, self.port));
        }
        targets
    }
}

fn find<'a>(objects: &'a BTreeMap<String, Json>, id: &str) -> &'a Json {
    objects.get(id).unwrap_or(&Json::Null)
}

/// Returns one target for each TCP port.
fn published(labels: &Labels, host: &str, ports: &[Json], of_port: &[(&str, &str)]) -> Vec<Target> {
    let mut targets = Vec::new();
    for port in ports.iter().filter(|port| text(port, "Protocol") == "tcp") {
        let mut labels = labels.clone();
        labels.copy(port, of_port);
        targets.push(labels.into_target(host, number(port, "PublishedPort")));
    }
    targets
}

fn node_labels(node: &Json) -> Labels {
    let mut labels = Labels::new(PREFIX);
    labels.copy(node, NODE);
    labels.copy_map("node_label_", node, "Spec.Labels");
    labels
}

fn service_labels(service: &Json) -> Labels {
    let mut labels = Labels::new(PREFIX);
    labels.copy(
        service,
        &[("service_id", "ID"), ("service_name", "Spec.Name")],
    );
    labels.copy_map("service_label_", service, "Spec.Labels");
    for (mode, path) in [
        ("global", "Spec.Mode.Global"),
        ("replicated", "Spec.Mode.Replicated"),
    ] {
        if field(service, path).is_object() {
            labels.set("service_mode", mode);
        }
    }
    labels
}
