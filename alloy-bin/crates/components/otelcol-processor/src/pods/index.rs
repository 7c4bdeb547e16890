//! Finds the pod of a resource by what both have in common: an address, an ID, or names.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use alloy_kube_client::Pod;
use alloy_otlp_core::{AnyValue, Attributes};

use super::arguments::{Association, Source};
use super::attributes::pod_attributes;
use super::containers::{describe_container, id_of};
use super::objects::Objects;
use super::rules::{Excluded, Kind, Rules};

/// The minimum time between two updates of the table, which takes some milliseconds for 10,000 pods.
const PACE: Duration = Duration::from_millis(100);
/// The annotation of pods that are ignored.
const IGNORE: &str = "opentelemetry.io/k8s-processor/ignore";

/// The attributes of a pod, and the values by which it is found.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Plan {
    /// The attributes that are added.
    pub(crate) rules: Rules,
    /// The pods that are ignored.
    pub(crate) excluded: Excluded,
    /// The ways to find a pod, in the order in which they are tried.
    pub(crate) associations: Vec<Association>,
    /// The time for which a pod is known after it was deleted, because its last data is still on its
    /// way.
    pub(crate) grace: Duration,
}

/// The pods by their identifiers.
pub(crate) struct Index {
    pub(crate) plan: Plan,
    table: Mutex<Table>,
}

#[derive(Default)]
struct Table {
    looked: Option<Instant>,
    /// The generations of the objects from which the table was made.
    made_of: (u64, u64),
    known: BTreeMap<Box<str>, Arc<IndexedPod>>,
    gone: Vec<(Instant, Arc<IndexedPod>)>,
    pods: HashMap<String, Arc<IndexedPod>>,
}

/// A pod with its attributes.
pub(crate) struct IndexedPod {
    pod: Arc<Pod>,
    attributes: BTreeMap<String, String>,
    identifiers: Vec<String>,
    is_ignored: bool,
}

impl Index {
    pub(crate) fn new(plan: Plan) -> Self {
        Index {
            plan,
            table: Mutex::default(),
        }
    }

    /// Returns the number of identifiers.
    pub(crate) fn len(&self) -> usize {
        self.table
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .pods
            .len()
    }

    /// Returns the pod with this identifier.
    pub(crate) fn find(&self, objects: &Objects, identifier: &str) -> Option<Arc<IndexedPod>> {
        let mut table = self.table.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        let generations = (objects.pods.generation(), objects.others());
        let is_due = table
            .looked
            .is_none_or(|looked| now.duration_since(looked) >= PACE);
        let has_expired = table
            .gone
            .first()
            .is_some_and(|(since, _)| now.duration_since(*since) > self.plan.grace);
        if is_due && (table.made_of != generations || has_expired) {
            self.update(&mut table, objects, generations, now);
        }
        table
            .pods
            .get(identifier)
            .filter(|known| !known.is_ignored)
            .cloned()
    }

    fn update(&self, table: &mut Table, objects: &Objects, generations: (u64, u64), now: Instant) {
        let are_others_same = table.made_of.1 == generations.1;
        let mut before = std::mem::take(&mut table.known);
        for (key, pod) in objects.pods.all() {
            let old = before.remove(&key);
            let is_same = |old: &Arc<IndexedPod>| are_others_same && Arc::ptr_eq(&old.pod, &pod);
            let known = match old {
                Some(old) if is_same(&old) => old,
                old => {
                    // Another pod with the same name, as stateful sets have them.
                    if let Some(old) = old.filter(|old| old.pod.metadata.uid != pod.metadata.uid) {
                        table.gone.push((now, old));
                    }
                    Arc::new(self.known(pod, objects))
                }
            };
            table.known.insert(key, known);
        }
        table
            .gone
            .extend(before.into_values().map(|known| (now, known)));
        table
            .gone
            .retain(|(since, _)| now.duration_since(*since) <= self.plan.grace);
        // If two pods have the same address, the later one has it now.
        let mut living: Vec<&Arc<IndexedPod>> = table.known.values().collect();
        living.sort_by(|one, other| one.pod.status.start_time.cmp(&other.pod.status.start_time));
        let all = table.gone.iter().map(|(_, known)| known).chain(living);
        let pairs = all.flat_map(|known| {
            known
                .identifiers
                .iter()
                .map(|id| (id.clone(), known.clone()))
        });
        table.pods = pairs.collect();
        (table.looked, table.made_of) = (Some(now), generations);
    }

    fn known(&self, pod: Arc<Pod>, objects: &Objects) -> IndexedPod {
        let wish = pod
            .metadata
            .annotations
            .get(IGNORE)
            .map(|wish| wish.trim().to_lowercase());
        let is_ignored =
            wish.as_deref() == Some("true") || self.plan.excluded.has(&pod.metadata.name);
        let attributes = pod_attributes(&pod, &self.plan.rules, objects);
        let identifiers = self.identifiers(&pod, &attributes);
        IndexedPod {
            pod,
            attributes,
            identifiers,
            is_ignored,
        }
    }

    /// Returns the identifiers by which a resource may name the pod.
    fn identifiers(&self, pod: &Pod, attributes: &BTreeMap<String, String>) -> Vec<String> {
        let always = [
            Association(vec![Source::Attribute("k8s.pod.uid".to_owned())]),
            Association(vec![Source::Connection]),
            Association(vec![Source::Attribute("k8s.pod.ip".to_owned())]),
        ];
        let mut all = Vec::new();
        for Association(sources) in self.plan.associations.iter().chain(&always) {
            // A pod has several identifiers if the ID of a container is one of the sources.
            let mut identifiers = vec![String::new()];
            for source in sources {
                let values = values(pod, attributes, source);
                let with = |identifier: &String| {
                    let values = values.iter().map(|value| {
                        let mut longer = identifier.clone();
                        source.identify(value, &mut longer);
                        longer
                    });
                    values.collect::<Vec<_>>()
                };
                identifiers = identifiers.iter().flat_map(with).collect();
            }
            all.append(&mut identifiers);
        }
        all
    }
}

/// Returns the values that a source has for a pod.
fn values(pod: &Pod, attributes: &BTreeMap<String, String>, source: &Source) -> Vec<String> {
    // A pod with the addresses of its node can't be told from others on that node.
    let address = if pod.spec.host_network {
        ""
    } else {
        &pod.status.pod_ip
    };
    let value = match source {
        Source::Connection => address,
        Source::Attribute(name) => match name.as_str() {
            "k8s.namespace.name" => &pod.metadata.namespace,
            "k8s.pod.name" => &pod.metadata.name,
            "k8s.pod.uid" => &pod.metadata.uid,
            "host.name" | "k8s.pod.ip" => address,
            "container.id" => {
                let all = pod
                    .status
                    .container_statuses
                    .iter()
                    .chain(&pod.status.init_container_statuses);
                return all
                    .map(|status| id_of(status).to_owned())
                    .filter(|id| !id.is_empty())
                    .collect();
            }
            name => attributes.get(name).map_or("", String::as_str),
        },
    };
    if value.is_empty() {
        Vec::new()
    } else {
        vec![value.to_owned()]
    }
}

impl IndexedPod {
    /// Adds the attributes of the pod, of its container, and of the objects around it. Attributes that
    /// the resource has stay.
    pub(crate) fn describe(&self, rules: &Rules, resource: &mut Attributes<'_>) {
        for (name, value) in &self.attributes {
            complete(resource, name, value);
        }
        describe_container(&self.pod, rules, resource);
    }
}

/// Sets an attribute unless it has a value.
pub(crate) fn complete(resource: &mut Attributes<'_>, name: &str, value: &str) {
    if resource.text(name).is_none_or(|text| text.is_empty()) {
        resource.set(name, AnyValue::text(value));
    }
}

/// Adds attributes of the objects that the pod, or the resource itself, names: the namespace, the node
/// and the owners.
pub(crate) fn describe_surroundings(
    known: Option<&IndexedPod>,
    rules: &Rules,
    objects: &Objects,
    resource: &mut Attributes<'_>,
) {
    let pod = known.map(|known| &known.pod);
    let named = |name: &str| {
        resource
            .text(name)
            .map(std::borrow::Cow::into_owned)
            .unwrap_or_default()
    };
    let namespace = pod.map_or_else(
        || named("k8s.namespace.name"),
        |pod| pod.metadata.namespace.to_string(),
    );
    let node = pod.map_or_else(
        || named("k8s.node.name"),
        |pod| pod.spec.node_name.to_string(),
    );
    if rules.wants("service.namespace") && !namespace.is_empty() {
        complete(resource, "service.namespace", &namespace);
    }
    let owner = |kind: &str| {
        let owners = pod
            .into_iter()
            .flat_map(|pod| &pod.metadata.owner_references);
        owners
            .into_iter()
            .find(|owner| &*owner.kind == kind)
            .map(|owner| owner.name.clone())
    };
    let deployment = owner("ReplicaSet")
        .and_then(|name| objects.deployment_of(&namespace, &name))
        .map(|(name, _)| name);
    let surroundings = [
        (Kind::Namespace, Some(namespace.as_str().into())),
        (Kind::Node, Some(node.as_str().into())),
        (Kind::Deployment, deployment),
        (Kind::StatefulSet, owner("StatefulSet")),
        (Kind::DaemonSet, owner("DaemonSet")),
        (Kind::Job, owner("Job")),
    ];
    for (kind, name) in surroundings {
        let Some(name) = name.filter(|name| !name.is_empty()) else {
            continue;
        };
        let found = objects.with(kind, &namespace, &name, |meta| {
            let mut found = rules.of_labels(kind, &meta.labels);
            found.extend(rules.of_annotations(kind, &meta.annotations));
            if kind == Kind::Node && rules.wants("k8s.node.uid") {
                found.push(("k8s.node.uid".to_owned(), meta.uid.to_string()));
            }
            found
        });
        found
            .into_iter()
            .flatten()
            .for_each(|(name, value)| complete(resource, &name, &value));
    }
}
