//! [`KeyChanges`]: changes the keys of a component without listing those that stay.

use std::sync::Arc;

use super::shard::Shard;

/// The keys that join or leave a component in one step.
#[derive(Default)]
pub struct KeyChanges {
    pub(crate) added: Vec<(u64, Option<Arc<str>>)>,
    pub(crate) removed: Vec<u64>,
    /// The names of the keys in `added`.
    names: Vec<Arc<str>>,
}

impl KeyChanges {
    /// Adds a key, or gives a known one another name and zone.
    pub fn add(&mut self, key: u64, name: Arc<str>, zone: Option<Arc<str>>) {
        self.added.push((key, zone));
        self.names.push(name);
    }

    /// Removes a key.
    pub fn remove(&mut self, key: u64) {
        self.removed.push(key);
    }
}

impl Shard {
    /// Sets whether the balancer has to leave the keys of each affinity together.
    pub fn keep_affinities(&self, keeps: bool) {
        self.core.lock().handover.keeps_affinities = keeps;
    }

    /// See [`Handover::set_affinities`](alloy_cluster::Handover::set_affinities).
    pub fn set_affinities(&self, affinities: &[(u64, Option<u64>)]) {
        self.core
            .change(|handover, now| handover.set_affinities(now, affinities));
    }

    /// See [`Handover::set_grouping`](alloy_cluster::Handover::set_grouping).
    pub fn set_grouping(&self, setting: u64, affinities: &[(u64, Option<u64>)]) {
        self.core
            .change(|handover, now| handover.set_grouping(now, setting, affinities));
    }

    /// Changes the keys of the component in the whole cluster, whoever owns them.
    pub fn update_keys(&self, changes: KeyChanges) {
        let KeyChanges {
            added,
            removed,
            names,
        } = changes;
        let mut inner = self.core.lock();
        for key in &removed {
            inner.names.remove(key);
        }
        let names = added.iter().map(|(key, _)| *key).zip(names);
        if inner.names.is_empty() {
            // A map that is collected at once has no room to spare.
            inner.names = names.collect();
        } else {
            inner.names.extend(names);
        }
        drop(inner);
        self.core
            .change(|handover, now| handover.update_keys(now, &added, &removed));
    }
}
