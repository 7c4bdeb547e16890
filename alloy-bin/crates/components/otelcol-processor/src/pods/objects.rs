//! The watched objects: pods, and the objects around them whose data is wanted.

use std::sync::Arc;

use serde::Deserialize;

use super::arguments::Filter;
use super::rules::{Kind, Rules};
use alloy_kube_client::{Access, Api, Meta, Namespace, Node, Object, Pod, Selection, Store};

/// Declares a kind of object of which only the metadata is used.
macro_rules! owner {
    ($kind:ident, $group:literal, $plural:literal) => {
        #[derive(Debug, PartialEq, Deserialize)]
        pub(super) struct $kind {
            pub(super) metadata: Meta,
        }

        impl Object for $kind {
            const GROUP: &'static str = $group;
            const PLURAL: &'static str = $plural;

            fn meta(&mut self) -> &mut Meta {
                &mut self.metadata
            }
        }
    };
}

owner!(ReplicaSet, "/apis/apps/v1", "replicasets");
owner!(Deployment, "/apis/apps/v1", "deployments");
owner!(StatefulSet, "/apis/apps/v1", "statefulsets");
owner!(DaemonSet, "/apis/apps/v1", "daemonsets");
owner!(Job, "/apis/batch/v1", "jobs");

/// The stores. Those that no rule needs do not exist, so that the agent needs no permission for them.
pub(crate) struct Objects {
    pub(super) pods: Arc<Store<Pod>>,
    namespaces: Option<Arc<Store<Namespace>>>,
    nodes: Option<Arc<Store<Node>>>,
    replica_sets: Option<Arc<Store<ReplicaSet>>>,
    deployments: Option<Arc<Store<Deployment>>>,
    stateful_sets: Option<Arc<Store<StatefulSet>>>,
    daemon_sets: Option<Arc<Store<DaemonSet>>>,
    jobs: Option<Arc<Store<Job>>>,
}

impl Objects {
    /// Starts to watch the objects that are not watched yet.
    pub(crate) fn new(access: &Access, filter: &Filter, rules: &Rules) -> anyhow::Result<Self> {
        let api = Api::shared(access)?;
        let namespace = &filter.pods.namespace;
        let nodes = match filter.node.as_str() {
            "" => Selection::default(),
            node => Selection {
                fields: format!("metadata.name={node}"),
                ..Selection::default()
            },
        };
        let has_deployments = rules.read(Kind::Deployment);
        let has_replica_sets = has_deployments
            || rules.wants("k8s.deployment.uid")
            || rules.wants("k8s.deployment.name") && !rules.derives_deployment;
        let has_jobs = rules.read(Kind::Job) || rules.wants("k8s.cronjob.uid");
        let has_namespaces = rules.read(Kind::Namespace) || rules.wants("k8s.cluster.uid");
        Ok(Objects {
            pods: api.store(filter.pods.clone()),
            namespaces: has_namespaces.then(|| api.store(Selection::default())),
            nodes: (rules.read(Kind::Node) || rules.wants("k8s.node.uid"))
                .then(|| api.store(nodes)),
            replica_sets: watch(&api, namespace, has_replica_sets),
            deployments: watch(&api, namespace, has_deployments),
            stateful_sets: watch(&api, namespace, rules.read(Kind::StatefulSet)),
            daemon_sets: watch(&api, namespace, rules.read(Kind::DaemonSet)),
            jobs: watch(&api, namespace, has_jobs),
        })
    }

    /// Returns the reasons why objects may be out of date.
    pub(crate) fn troubles(&self) -> Vec<String> {
        fn trouble<T: Object>(store: Option<&Arc<Store<T>>>) -> Option<String> {
            Some(format!("{}: {}", T::PLURAL, store?.trouble()?))
        }
        let troubles = [
            trouble(Some(&self.pods)),
            trouble(self.namespaces.as_ref()),
            trouble(self.nodes.as_ref()),
            trouble(self.replica_sets.as_ref()),
            trouble(self.deployments.as_ref()),
            trouble(self.stateful_sets.as_ref()),
            trouble(self.daemon_sets.as_ref()),
            trouble(self.jobs.as_ref()),
        ];
        troubles.into_iter().flatten().collect()
    }

    /// Returns true if all objects are known.
    pub(crate) fn are_complete(&self) -> bool {
        fn is_complete<T: Object>(store: Option<&Arc<Store<T>>>) -> bool {
            store.is_none_or(|store| store.is_complete())
        }
        is_complete(Some(&self.pods))
            && is_complete(self.namespaces.as_ref())
            && is_complete(self.nodes.as_ref())
            && is_complete(self.replica_sets.as_ref())
            && is_complete(self.deployments.as_ref())
            && is_complete(self.stateful_sets.as_ref())
            && is_complete(self.daemon_sets.as_ref())
            && is_complete(self.jobs.as_ref())
    }

    /// Returns a number that changes when the attributes of a pod may change although the pod itself
    /// has not.
    pub(super) fn others(&self) -> u64 {
        let replica_sets = self
            .replica_sets
            .as_ref()
            .map_or(0, |store| store.generation());
        let jobs = self.jobs.as_ref().map_or(0, |store| store.generation());
        replica_sets
            + jobs
            + self
                .namespaces
                .as_ref()
                .map_or(0, |store| store.generation())
    }

    /// Calls `read` with the metadata of an object. Namespaces and nodes are in no namespace.
    pub(super) fn with<R>(
        &self,
        kind: Kind,
        namespace: &str,
        name: &str,
        read: impl FnOnce(&Meta) -> R,
    ) -> Option<R> {
        let key = format!("{namespace}/{name}");
        match kind {
            Kind::Pod => Some(read(&self.pods.get(&key)?.metadata)),
            Kind::Namespace => Some(read(&self.namespaces.as_ref()?.get(name)?.metadata)),
            Kind::Node => Some(read(&self.nodes.as_ref()?.get(name)?.metadata)),
            Kind::Deployment => Some(read(&self.deployments.as_ref()?.get(&key)?.metadata)),
            Kind::StatefulSet => Some(read(&self.stateful_sets.as_ref()?.get(&key)?.metadata)),
            Kind::DaemonSet => Some(read(&self.daemon_sets.as_ref()?.get(&key)?.metadata)),
            Kind::Job => Some(read(&self.jobs.as_ref()?.get(&key)?.metadata)),
        }
    }

    /// Returns the name and the ID of the deployment of a replica set, if replica sets are watched. The
    /// name is empty if there is no deployment.
    pub(super) fn deployment_of(
        &self,
        namespace: &str,
        replica_set: &str,
    ) -> Option<(Box<str>, Box<str>)> {
        let found = self
            .replica_sets
            .as_ref()?
            .get(&format!("{namespace}/{replica_set}"))?;
        Some(owner(&found.metadata, "Deployment"))
    }

    /// Returns the name and the ID of the cron job of a job, if jobs are watched.
    pub(super) fn cron_job_of(&self, namespace: &str, job: &str) -> Option<(Box<str>, Box<str>)> {
        self.with(Kind::Job, namespace, job, |meta| owner(meta, "CronJob"))
    }
}

fn watch<T: Object>(api: &Arc<Api>, namespace: &str, is_needed: bool) -> Option<Arc<Store<T>>> {
    is_needed.then(|| {
        api.store(Selection {
            namespace: namespace.to_owned(),
            ..Selection::default()
        })
    })
}

fn owner(meta: &Meta, kind: &str) -> (Box<str>, Box<str>) {
    let owner = meta
        .owner_references
        .iter()
        .find(|owner| &*owner.kind == kind);
    owner
        .map(|owner| (owner.name.clone(), owner.uid.clone()))
        .unwrap_or_default()
}
