//! PodLogs resources, and the containers that they select.

use serde::Deserialize;
use serde_json::Value as Json;

use crate::prometheus::operator::{Fields, LabelSelector, relabeling_rules};
use alloy_component::Target;
use alloy_kube_client::{Meta, Namespace, Object, Sources, Store, sanitized};
use alloy_relabel::{LabelSet, Rules};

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

/// The containers that resources select, and the resources that are invalid.
#[derive(Default)]
pub(super) struct Selected {
    pub(super) targets: Vec<Target>,
    pub(super) problems: Vec<String>,
}

/// The specification of a resource.
struct Spec {
    pods: LabelSelector,
    namespaces: LabelSelector,
    rules: Rules,
}

impl Spec {
    fn read(spec: &Json) -> Result<Self, String> {
        if spec.is_null() {
            return Err("spec: is missing".to_owned());
        }
        let mut fields = Fields::new("spec", spec)?;
        let spec = Spec {
            pods: LabelSelector::optional(&mut fields, "selector")?.unwrap_or_default(),
            namespaces: LabelSelector::optional(&mut fields, "namespaceSelector")?
                .unwrap_or_default(),
            rules: relabeling_rules(&mut fields, "relabelings")?,
        };
        match fields.unknown().next() {
            Some(place) => Err(format!("{place}: is not known here")),
            None => Ok(spec),
        }
    }
}

/// Returns the containers that these resources select, each with the labels of the first one.
pub(super) fn targets(all: &[&PodLogs], pods: &Sources, namespaces: &Store<Namespace>) -> Selected {
    let mut selected = Selected::default();
    for podlogs in all {
        let Meta {
            namespace, name, ..
        } = &podlogs.metadata;
        match Spec::read(&podlogs.spec) {
            Ok(spec) => {
                let found = pods.select(|namespace, labels| {
                    let namespace = namespaces.get(namespace);
                    spec.pods.selects(labels)
                        && namespace.is_some_and(|namespace| {
                            spec.namespaces.selects(&namespace.metadata.labels)
                        })
                });
                let own = own_labels(&podlogs.metadata);
                selected.targets.extend(
                    found
                        .into_iter()
                        .filter_map(|target| container(target, &own, &spec.rules)),
                );
            }
            Err(problem) => selected
                .problems
                .push(format!("{namespace}/{name}: {problem}")),
        }
    }
    selected.targets.dedup();
    selected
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

/// Returns the target of a container after relabelling, or `None` if a rule drops it.
fn container(target: Target, own: &[(String, String)], rules: &Rules) -> Option<Target> {
    // A container has a target for each of its ports, but only one log.
    let is_of_port = |name: &str| {
        name == "__address__" || name.starts_with("__meta_kubernetes_pod_container_port_")
    };
    let mut labels = target.0;
    labels.retain(|name, _| !is_of_port(name));
    let get = |name: &str| {
        labels
            .get(&format!("__meta_kubernetes_{name}"))
            .cloned()
            .unwrap_or_default()
    };
    let container = get("pod_container_name");
    let places = [
        ("__pod_namespace__", get("namespace")),
        ("__pod_name__", get("pod_name")),
        ("__pod_container_name__", container.clone()),
        ("__pod_uid__", get("pod_uid")),
    ];
    labels.extend(places.map(|(name, value)| (name.to_owned(), value)));
    labels.extend(own.iter().cloned());
    let mut set = LabelSet::new(
        labels
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str())),
    );
    if !rules.apply(&mut set) {
        return None;
    }
    if set.get("job").is_empty() {
        let value = |at: usize| {
            own.get(at)
                .map(|(_, value)| value.as_str())
                .unwrap_or_default()
        };
        set.set("job", format!("{}/{}:{container}", value(0), value(1)));
    }
    let pairs = set.into_pairs().into_iter();
    Some(Target(
        pairs
            .map(|(name, value)| (name.into_owned(), value.into_owned()))
            .collect(),
    ))
}
