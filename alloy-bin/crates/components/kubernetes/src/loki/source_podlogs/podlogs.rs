//! PodLogs resources, and the containers that they select.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::Deserialize;
use serde_json::Value as Json;

use crate::prometheus::operator::{Fields, LabelSelector, relabeling_rules};
use alloy_component::{SharedTarget, label, read_label_set};
use alloy_config::{Pairs, Texts};
use alloy_kube_client::{Meta, Namespace, Object, Store, TargetGroups, namespace_of, sanitized};
use alloy_relabel::{LabelSet, Rules};

const CONTAINER_NAME: &str = "__meta_kubernetes_pod_container_name";

/// A PodLogs resource. Its specification is decoded later, so that an invalid one does not affect the others.
#[derive(PartialEq, Deserialize)]
pub(super) struct PodLogs {
    pub(super) metadata: Meta,
    #[serde(default)]
    spec: Json,
}

impl Object for PodLogs {
    const GROUP: &'static str = "/apis/monitoring.grafana.com/v1alpha2";
    const PLURAL: &'static str = "podlogs";

    fn meta(&mut self) -> &mut Meta {
        &mut self.metadata
    }
}

/// A resource with the containers that it selects.
pub(super) struct Resource {
    podlogs: Arc<PodLogs>,
    spec: Result<Arc<Spec>, String>,
    /// The targets of the containers, by the keys of their pods.
    pods: BTreeMap<Arc<str>, Box<[SharedTarget]>>,
}

/// The specification of a resource.
struct Spec {
    pods: LabelSelector,
    namespaces: LabelSelector,
    rules: Rules,
    /// The labels that name the resource.
    labels: BTreeMap<String, String>,
    /// The namespace and the name of the resource.
    title: String,
}

impl Spec {
    fn read(PodLogs { metadata, spec }: &PodLogs) -> Result<Self, String> {
        if spec.is_null() {
            return Err("spec: is missing".to_owned());
        }
        let mut fields = Fields::new("spec", spec)?;
        let spec = Spec {
            pods: LabelSelector::optional(&mut fields, "selector")?.unwrap_or_default(),
            namespaces: LabelSelector::optional(&mut fields, "namespaceSelector")?
                .unwrap_or_default(),
            rules: relabeling_rules(&mut fields, "relabelings")?,
            labels: own_labels(metadata).into_iter().collect(),
            title: format!("{}/{}", metadata.namespace, metadata.name),
        };
        match fields.unknown().next() {
            Some(place) => Err(format!("{place}: is not known here")),
            None => Ok(spec),
        }
    }
}

impl Resource {
    /// Creates a resource that has not seen any pod.
    pub(super) fn new(podlogs: Arc<PodLogs>) -> Self {
        Resource {
            spec: Spec::read(&podlogs).map(Arc::new),
            podlogs,
            pods: BTreeMap::new(),
        }
    }

    pub(super) fn is_of(&self, podlogs: &Arc<PodLogs>) -> bool {
        Arc::ptr_eq(&self.podlogs, podlogs)
    }

    pub(super) fn problem(&self) -> Option<String> {
        let Meta {
            namespace, name, ..
        } = &self.podlogs.metadata;
        Some(format!("{namespace}/{name}: {}", self.spec.as_ref().err()?))
    }

    pub(super) fn targets(&self) -> impl Iterator<Item = &SharedTarget> {
        self.pods.values().flatten()
    }
}

/// Lets the resources select or drop the pods with these keys. Returns true if their containers have changed.
pub(super) fn offer<'a>(
    resources: &mut BTreeMap<Box<str>, Resource>,
    keys: impl Iterator<Item = &'a Arc<str>>,
    pods: &TargetGroups,
    namespaces: &Store<Namespace>,
) -> bool {
    if resources.is_empty() {
        return false;
    }
    let mut has_changed = false;
    for key in keys {
        let labels = pods.selector_labels(key);
        let namespace = namespaces.get(namespace_of(key));
        for resource in resources.values_mut() {
            let mut found = Box::default();
            if let (Ok(spec), Some(labels), Some(namespace)) = (&resource.spec, &labels, &namespace)
                && spec.pods.selects(labels)
                && spec.namespaces.selects(&namespace.metadata.labels)
                && let Some(ports) = pods.targets_of(key)
            {
                found = containers(ports, spec);
            }
            let before = resource.pods.remove(key).unwrap_or_default();
            let is_same = found == before;
            has_changed |= !is_same;
            if !found.is_empty() {
                resource
                    .pods
                    .insert(key.clone(), if is_same { before } else { found });
            }
        }
    }
    has_changed
}

/// Returns a target for each container that the rules keep. A container has a target for each of its ports, but only one log.
fn containers(ports: &[SharedTarget], spec: &Arc<Spec>) -> Box<[SharedTarget]> {
    let mut names = BTreeSet::new();
    let mut containers = Vec::new();
    for port in ports {
        let is_kept = port.read(|pairs| {
            let name = label(pairs, CONTAINER_NAME).unwrap_or_default();
            names.insert(name.to_owned()) && relabel(pairs, spec).is_some()
        });
        if is_kept {
            let (port, spec) = (port.clone(), spec.clone());
            containers.push(SharedTarget::computed(ContainerTarget { port, spec }));
        }
    }
    containers.into()
}

/// A container that a resource has selected.
struct ContainerTarget {
    port: SharedTarget,
    spec: Arc<Spec>,
}

impl Texts for ContainerTarget {
    fn compute(&self, take: &mut dyn FnMut(&Pairs<'_>)) {
        self.port
            .read(|pairs| read_label_set(relabel(pairs, &self.spec).unwrap_or_default(), take));
    }
}

/// Returns the labels that name the resource.
fn own_labels(meta: &Meta) -> Vec<(String, String)> {
    const PREFIX: &str = "__meta_kubernetes_podlogs";
    let mut labels = vec![
        (format!("{PREFIX}_namespace"), meta.namespace.to_string()),
        (format!("{PREFIX}_name"), meta.name.to_string()),
    ];
    for (kind, map) in [("label", &meta.labels), ("annotation", &meta.annotations)] {
        for (name, value) in map {
            let name = sanitized(name);
            labels.push((format!("{PREFIX}_{kind}_{name}"), value.to_string()));
            labels.push((format!("{PREFIX}_{kind}present_{name}"), "true".to_owned()));
        }
    }
    labels
}

/// Returns the labels of a port's container after relabelling, or `None` if a rule drops it.
fn relabel<'a>(port: &Pairs<'a>, spec: &'a Spec) -> Option<LabelSet<'a>> {
    let is_of_port = |name: &str| {
        name == "__address__" || name.starts_with("__meta_kubernetes_pod_container_port_")
    };
    let value = |name: &str| label(port, name).unwrap_or_default();
    let places = [
        ("__pod_namespace__", value("__meta_kubernetes_namespace")),
        ("__pod_name__", value("__meta_kubernetes_pod_name")),
        ("__pod_container_name__", value(CONTAINER_NAME)),
        ("__pod_uid__", value("__meta_kubernetes_pod_uid")),
    ];
    let discovered = port.iter().copied().filter(|(name, _)| !is_of_port(name));
    let own = spec.labels.iter().map(|(name, value)| (&**name, &**value));
    let mut labels = LabelSet::new(discovered.chain(own).chain(places));
    if !spec.rules.apply(&mut labels) {
        return None;
    }
    if labels.get("job").is_empty() {
        labels.set("job", format!("{}:{}", spec.title, value(CONTAINER_NAME)));
    }
    Some(labels)
}
