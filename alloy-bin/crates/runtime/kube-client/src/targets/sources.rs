//! The Kubernetes objects from which the targets of a role are derived: which of them are watched,
//! and how they are found.

use std::sync::Arc;

use super::discovered::Subject;
use super::objects::{EndpointSlice, Endpoints, Ingress, Namespace, Node, Pod, Service};
use super::wanted::{Role, Wanted};
use crate::store::ChangedKeys;
use crate::stored::Stored;
use crate::zones::discovers_zones;
use crate::{Api, Object, Selection, Store, Tally};

/// The environment variable with the name of the agent's node, for clusters with one agent on each
/// node. Each agent then discovers only the objects on its own node.
const NODE: &str = "ALLOY_DISCOVERY_NODE";

/// The objects that are needed for the wanted targets. Stores that are not needed are empty.
pub struct Sources {
    /// The API that provides the objects.
    pub api: Arc<Api>,
    /// The configuration of the wanted targets.
    pub wanted: Arc<Wanted>,
    /// The pods.
    pub pods: Stores<Pod>,
    /// The nodes.
    pub nodes: Stores<Node>,
    /// The nodes, if the zones of targets are wanted.
    pub(super) zones: Stores<Node>,
    pub(super) namespaces: Stores<Namespace>,
    /// The services.
    pub services: Stores<Service>,
    /// The endpoints.
    pub endpoints: Stores<Endpoints>,
    /// The endpoint slices.
    pub slices: Stores<EndpointSlice>,
    /// The ingresses.
    pub ingresses: Stores<Ingress>,
}

/// The stores of one kind of object: one for each namespace, or one for all namespaces.
pub struct Stores<T>(Vec<Arc<Store<T>>>);

/// The answer of the server to the list of a store.
#[derive(Clone, Copy, PartialEq)]
enum Answer {
    Awaited,
    Refused,
    Listed,
}

impl Sources {
    /// Starts to watch the objects that are not watched yet. `id` is the ID of the component.
    pub fn new(wanted: &Arc<Wanted>, id: &str) -> anyhow::Result<Self> {
        let api = Api::shared(&wanted.access)?;
        let node = std::env::var(NODE)
            .ok()
            .filter(|node| !node.is_empty() && !wanted.all_nodes);
        let plan = Plan {
            node: plan_node(node, wanted, id),
            api: &api,
            wanted,
        };
        let role = wanted.role;
        let (is_endpoints, is_slices) = (role == Role::Endpoints, role == Role::EndpointSlice);
        let attach = wanted.attach;
        let has_node = matches!(role, Role::Pod | Role::Endpoints | Role::EndpointSlice);
        Ok(Sources {
            pods: plan.stores(Role::Pod, role == Role::Pod || is_endpoints || is_slices),
            services: plan.stores(
                Role::Service,
                role == Role::Service || is_endpoints || is_slices,
            ),
            endpoints: plan.stores(Role::Endpoints, is_endpoints),
            slices: plan.stores(Role::EndpointSlice, is_slices),
            ingresses: plan.stores(Role::Ingress, role == Role::Ingress),
            nodes: plan.of_cluster(Role::Node, role == Role::Node || attach.node && has_node),
            zones: plan.of_cluster(Role::Node, discovers_zones() && has_node),
            namespaces: match attach.namespace && role != Role::Node {
                true => Stores(vec![api.store(Selection::default())]),
                false => Stores(Vec::new()),
            },
            api: api.clone(),
            wanted: wanted.clone(),
        })
    }

    /// Returns true if all objects are known. A namespace whose objects the server refuses counts as empty, unless it
    /// refuses all namespaces.
    pub(crate) fn are_complete(&self) -> bool {
        let [
            pods,
            services,
            endpoints,
            slices,
            ingresses,
            nodes,
            namespaces,
        ] = self.answers();
        let own = match self.wanted.role {
            Role::Pod => &pods,
            Role::Node => &nodes,
            Role::Service => &services,
            Role::Endpoints => &endpoints,
            Role::EndpointSlice => &slices,
            Role::Ingress => &ingresses,
        };
        // The stores of all kinds are in the same order of namespaces.
        let is_known = |answers: &Vec<Answer>| {
            answers
                .iter()
                .zip(own)
                .all(|(answer, own)| *answer == Answer::Listed || *own == Answer::Refused)
        };
        own.contains(&Answer::Listed)
            && [&pods, &services, &endpoints, &slices, &ingresses]
                .into_iter()
                .all(is_known)
            && nodes
                .iter()
                .chain(&namespaces)
                .all(|answer| *answer == Answer::Listed)
            && self.have_tried_zones()
    }

    /// Returns true if the server has listed or refused all objects, as in [`Store::has_answered`].
    pub fn have_answered(&self) -> bool {
        !self.answers().concat().contains(&Answer::Awaited) && self.have_tried_zones()
    }

    fn answers(&self) -> [Vec<Answer>; 7] {
        [
            self.pods.answers(),
            self.services.answers(),
            self.endpoints.answers(),
            self.slices.answers(),
            self.ingresses.answers(),
            self.nodes.answers(),
            self.namespaces.answers(),
        ]
    }

    /// Returns true if the zones are known or have failed. Targets without zones are better than none.
    fn have_tried_zones(&self) -> bool {
        let mut stores = self.zones.0.iter();
        stores.all(|store| store.is_complete() || store.trouble().is_some())
    }

    /// Returns the reasons why objects may be out of date.
    pub fn troubles(&self) -> Vec<String> {
        let mut troubles = Vec::new();
        self.pods.troubles(&mut troubles);
        self.nodes.troubles(&mut troubles);
        self.zones.troubles(&mut troubles);
        self.namespaces.troubles(&mut troubles);
        self.services.troubles(&mut troubles);
        self.endpoints.troubles(&mut troubles);
        self.slices.troubles(&mut troubles);
        self.ingresses.troubles(&mut troubles);
        troubles.dedup();
        troubles
    }

    /// Returns true if some kind of object that targets need cannot be watched in any of its namespaces.
    pub fn fail_altogether(&self) -> bool {
        self.pods.all_fail()
            || self.nodes.all_fail()
            || self.namespaces.all_fail()
            || self.services.all_fail()
            || self.endpoints.all_fail()
            || self.slices.all_fail()
            || self.ingresses.all_fail()
    }

    /// Notes each further change of an object in `changed`.
    pub(super) fn subscribe(&self, changed: &Arc<ChangedKeys>) {
        self.pods.subscribe(changed);
        self.nodes.subscribe(changed);
        self.zones.subscribe(changed);
        self.namespaces.subscribe(changed);
        self.services.subscribe(changed);
        self.endpoints.subscribe(changed);
        self.slices.subscribe(changed);
        self.ingresses.subscribe(changed);
    }

    /// Returns the kind of the role's own objects.
    pub(super) fn subject_kind(&self) -> &'static str {
        match self.wanted.role {
            Role::Pod => Pod::PLURAL,
            Role::Node => Node::PLURAL,
            Role::Service => Service::PLURAL,
            Role::Endpoints => Endpoints::PLURAL,
            Role::EndpointSlice => EndpointSlice::PLURAL,
            Role::Ingress => Ingress::PLURAL,
        }
    }

    /// Returns the keys of the role's own objects.
    pub(super) fn subject_keys(&self) -> Vec<Arc<str>> {
        match self.wanted.role {
            Role::Pod => self.pods.keys(),
            Role::Node => self.nodes.keys(),
            Role::Service => self.services.keys(),
            Role::Endpoints => self.endpoints.keys(),
            Role::EndpointSlice => self.slices.keys(),
            Role::Ingress => self.ingresses.keys(),
        }
    }

    pub(super) fn subject(&self, key: &str) -> Option<Subject> {
        Some(match self.wanted.role {
            Role::Pod => Subject::Pod(self.pods.stored(key)?),
            Role::Node => Subject::Node(self.nodes.stored(key)?.read()),
            Role::Service => Subject::Service(self.services.stored(key)?.read()),
            Role::Endpoints => Subject::Endpoints(self.endpoints.stored(key)?.read()),
            Role::EndpointSlice => Subject::Slice(self.slices.stored(key)?.read()),
            Role::Ingress => Subject::Ingress(self.ingresses.stored(key)?.read()),
        })
    }

    /// Returns the counters for the changes of objects, by role.
    pub fn tallies(&self) -> Vec<(&'static str, &Tally)> {
        fn all<T: Object>(
            role: Role,
            stores: &Stores<T>,
        ) -> impl Iterator<Item = (&'static str, &Tally)> {
            stores
                .0
                .iter()
                .take(1)
                .map(move |store| (role.name(), store.tally()))
        }
        let tallies = all(Role::Pod, &self.pods).chain(all(Role::Node, &self.nodes));
        let tallies = tallies
            .chain(all(Role::Service, &self.services))
            .chain(all(Role::Endpoints, &self.endpoints));
        let tallies = tallies.chain(all(Role::EndpointSlice, &self.slices));
        tallies.chain(all(Role::Ingress, &self.ingresses)).collect()
    }
}

/// Returns the node to which discovery is limited, and logs this once.
fn plan_node(node: Option<String>, wanted: &Wanted, id: &str) -> Option<String> {
    let role = wanted.role;
    let has_own = wanted
        .selectors
        .iter()
        .any(|own| own.role == role && !own.field.is_empty());
    let node = node.filter(|_| matches!(role, Role::Pod | Role::Node) && !has_own)?;
    tracing::info!(
        component_id = id,
        node,
        role = role.name(),
        "only what is on this node is discovered (ALLOY_DISCOVERY_NODE); all_nodes = true discovers the rest"
    );
    Some(node)
}

struct Plan<'a> {
    api: &'a Arc<Api>,
    wanted: &'a Wanted,
    node: Option<String>,
}

impl Plan<'_> {
    fn stores<T: Object>(&self, role: Role, is_needed: bool) -> Stores<T> {
        if !is_needed {
            return Stores(Vec::new());
        }
        let Wanted { namespaces, .. } = self.wanted;
        let own = namespaces.own.then(|| self.api.namespace()).flatten();
        let mut names: Vec<String> = namespaces
            .names
            .iter()
            .cloned()
            .chain(own.map(str::to_owned))
            .collect();
        names.sort_unstable();
        names.dedup();
        if names.is_empty() {
            names.push(String::new());
        }
        Stores(
            names
                .into_iter()
                .map(|name| self.api.store(self.selection(role, name)))
                .collect(),
        )
    }

    fn of_cluster<T: Object>(&self, role: Role, is_needed: bool) -> Stores<T> {
        let store = || self.api.store(self.selection(role, String::new()));
        Stores(is_needed.then(store).into_iter().collect())
    }

    fn selection(&self, role: Role, namespace: String) -> Selection {
        let (labels, mut fields) = self.wanted.selection_of(role);
        if let Some(node) = &self.node {
            match role {
                Role::Pod => fields = format!("spec.nodeName={node}"),
                Role::Node => fields = format!("metadata.name={node}"),
                _ => {}
            }
        }
        Selection {
            namespace,
            labels,
            fields,
        }
    }
}

impl<T: Object> Stores<T> {
    pub(super) fn are_watched(&self) -> bool {
        !self.0.is_empty()
    }

    pub(super) fn stored(&self, key: &str) -> Option<Stored<T>> {
        self.0.iter().find_map(|store| store.stored(key))
    }

    fn keys(&self) -> Vec<Arc<str>> {
        self.0.iter().flat_map(|store| store.keys()).collect()
    }

    fn subscribe(&self, changed: &Arc<ChangedKeys>) {
        self.0.iter().for_each(|store| store.subscribe(changed));
    }

    fn answers(&self) -> Vec<Answer> {
        // NOTE: In the other order, a list that arrives between the two calls would look like a refusal.
        let answer = |store: &Arc<Store<T>>| match (store.has_answered(), store.is_complete()) {
            (_, true) => Answer::Listed,
            (true, false) => Answer::Refused,
            (false, false) => Answer::Awaited,
        };
        self.0.iter().map(answer).collect()
    }

    fn troubles(&self, troubles: &mut Vec<String>) {
        troubles.extend(
            self.0
                .iter()
                .filter_map(|store| Some(format!("{}: {}", T::PLURAL, store.trouble()?))),
        );
    }

    fn all_fail(&self) -> bool {
        self.are_watched() && self.0.iter().all(|store| store.trouble().is_some())
    }
}
