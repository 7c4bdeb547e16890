//! [`Shards`]: the shards of all components of a member.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use alloy_cluster::membership::Hint;
use alloy_cluster::{Handover, HandoverOptions, Member, Phase, Rendezvous, View};

use super::changed_shards::ChangedShards;
use super::local::LocalMember;
use super::shard::{Core, Shard};
use super::sharing::Sharing;
use crate::lock::lock;

/// The suffix of a component's name that forms the channel of its [placement](crate::placement).
pub(crate) const PLACEMENT: &str = " placement";

type ByComponent = BTreeMap<Arc<str>, Arc<Core>>;

/// The shards of a member.
pub(crate) struct Shards {
    member: Arc<LocalMember>,
    by_component: Mutex<ByComponent>,
    /// The handovers of the components that relay their data. Users see no keys of them.
    placements: Mutex<ByComponent>,
    /// The last shard of each component, including removed components, because logs may still have
    /// records of theirs.
    last: Mutex<ByComponent>,
    work: Arc<ChangedShards>,
    /// The number of endpoints that have asked about the shared files of these shards.
    endpoints: AtomicUsize,
}

impl Shards {
    pub(crate) fn new(member: Arc<LocalMember>) -> Self {
        Shards {
            member,
            by_component: Mutex::default(),
            placements: Mutex::default(),
            last: Mutex::default(),
            work: Arc::default(),
            endpoints: AtomicUsize::new(0),
        }
    }

    /// Returns a new shard, which replaces any other of the component.
    pub(crate) fn add(&self, component: &str, sharing: Sharing, options: HandoverOptions) -> Shard {
        let me = self.member.name().clone();
        let handover = Handover::new(me, options, Arc::new(Rendezvous));
        let core = Arc::new(Core::new(component, sharing, handover, self.work.clone()));
        if let Some(peers) = self
            .member
            .network()
            .filter(|_| sharing == Sharing::Clustered)
        {
            // A component that is added later has not taken part in the cluster before the start.
            let hint = if self.member.is_joining() {
                peers.hint.clone()
            } else {
                Hint::default()
            };
            let _ = core.cluster.set((peers.cluster.clone(), hint));
        }
        if component.ends_with(PLACEMENT) {
            existing(&self.placements).insert(component.into(), core.clone());
        } else {
            existing(&self.by_component).insert(component.into(), core.clone());
            lock(&self.last).insert(component.into(), core.clone());
        }
        // The view is set after the shard is listed, so that a new view in between is not missed.
        core.set_view(&self.view_for(sharing));
        Shard::new(core)
    }

    pub(crate) fn find(&self, component: &str) -> Option<Arc<Core>> {
        find_in(&self.by_component, component)
    }

    /// Finds a shard or a placement.
    pub(crate) fn find_group(&self, name: &str) -> Option<Arc<Core>> {
        self.find(name).or_else(|| find_in(&self.placements, name))
    }

    /// Finds the last shard of a component, also after the component is removed.
    pub(crate) fn find_last(&self, component: &str) -> Option<Arc<Core>> {
        lock(&self.last).get(component).cloned()
    }

    /// Finds the component that goes on reading a key of a removed one, and sends its lines to the same `receiver`.
    pub(crate) fn find_successor(
        &self,
        removed: &str,
        key: u64,
        receiver: &str,
    ) -> Option<Arc<Core>> {
        let mut shards = self.clustered();
        shards.retain(|core| {
            let inner = core.lock();
            let reaches = |all: &BTreeSet<Arc<str>>| all.contains(receiver);
            inner.predecessors.contains(removed) && inner.receivers.as_ref().is_some_and(reaches)
        });
        // A file has another key if its labels have changed, too.
        shards
            .into_iter()
            .min_by_key(|core| !core.lock().names.contains_key(&key))
    }

    /// Returns the shards of the components that share logs, also of those that have ended.
    pub(crate) fn of_logs(&self) -> Vec<Arc<Core>> {
        let mut shards: Vec<_> = lock(&self.last).values().cloned().collect();
        shards.retain(|core| core.lookups.get().is_some());
        shards
    }

    /// Returns the shards of the existing components, in the order of their names.
    pub(crate) fn all(&self) -> Vec<Arc<Core>> {
        existing(&self.by_component).values().cloned().collect()
    }

    /// Returns the shards whose keys the members share.
    pub(crate) fn clustered(&self) -> Vec<Arc<Core>> {
        let mut shards = self.all();
        shards.retain(|core| core.sharing == Sharing::Clustered);
        shards
    }

    /// Returns the shards and the placements.
    pub(crate) fn groups(&self) -> Vec<Arc<Core>> {
        let mut groups = self.all();
        groups.extend(existing(&self.placements).values().cloned());
        groups
    }

    pub(crate) fn is_drained(&self) -> bool {
        self.clustered()
            .iter()
            .all(|core| core.lock().handover.is_drained())
    }

    /// Waits until a handover may have a message to send or a new deadline.
    pub(crate) async fn changed(&self) {
        self.work.wait().await;
    }

    /// Returns the components of those handovers, each change once.
    pub(crate) fn take_changed(&self) -> Vec<Arc<str>> {
        self.work.take()
    }

    /// Returns a number that no other endpoint has.
    pub(crate) fn next_endpoint(&self) -> usize {
        self.endpoints.fetch_add(1, Ordering::Relaxed)
    }

    /// See [`Ownership::set_receivers`](crate::Ownership::set_receivers).
    pub(crate) fn set_receivers(&self, receivers_of: &dyn Fn(&str) -> Option<BTreeSet<Arc<str>>>) {
        for core in self
            .groups()
            .iter()
            .filter(|core| core.cluster.get().is_some())
        {
            let receivers = receivers_of(core.component.trim_end_matches(PLACEMENT));
            core.lock().receivers = receivers;
        }
    }

    /// Returns the cluster's view, or for keys that are not shared, a view with only this node.
    fn view_for(&self, sharing: Sharing) -> Arc<View> {
        let view = self.member.view();
        if sharing == Sharing::Clustered {
            return view;
        }
        let me = view.member(self.member.name());
        let me = me.into_iter().map(|me| Member {
            phase: Phase::Active,
            ..me.clone()
        });
        Arc::new(View::new(view.epoch(), me.collect()))
    }
}

fn find_in(shards: &Mutex<ByComponent>, component: &str) -> Option<Arc<Core>> {
    let core = lock(shards).get(component).cloned();
    core.filter(|core| !core.has_ended())
}

/// Locks the shards, and removes those whose components are gone.
fn existing(shards: &Mutex<ByComponent>) -> MutexGuard<'_, ByComponent> {
    let mut shards = lock(shards);
    shards.retain(|_, core| !core.is_gone.load(Ordering::Relaxed));
    shards
}
