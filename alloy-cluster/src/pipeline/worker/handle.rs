//! [`WorkerHandle`]: changes the items of a worker and reads its counters.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::shared::{Shared, lock};
use crate::handover::driver::Group;
use crate::handover::{Activity, Handover, HandoverStats, KeyProblem, Placement, Version};
use crate::membership::NodeName;
use crate::sharding::Key;
use crate::sharding::balance::MemberLoad;

/// Changes and watches a [`Worker`](super::Worker) while it runs. It is cheap to clone.
pub struct WorkerHandle<T = Key> {
    pub(super) shared: Arc<Shared>,
    /// This is locked before the handover, and until the handover has the same keys.
    items: Arc<Mutex<Items<T>>>,
}

impl<T> std::fmt::Debug for WorkerHandle<T> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("WorkerHandle")
            .field("name", &self.shared.name)
            .finish_non_exhaustive()
    }
}

/// The items that the jobs get.
pub(super) enum Items<T> {
    /// Each key is its own item.
    Keys(fn(Key) -> T),
    /// The current items, and the removed ones.
    Table(BTreeMap<Key, T>, Removed<T>),
}

/// The removed items whose keys the handover may still know.
pub(super) struct Removed<T> {
    items: BTreeMap<Key, T>,
    /// The number of items after the last search for forgotten keys. The next one follows when it has doubled.
    kept: usize,
}

impl<T> Default for Removed<T> {
    fn default() -> Self {
        Removed {
            items: BTreeMap::new(),
            kept: 0,
        }
    }
}

/// The state of one key, as this member knows it. Only the member that runs the key knows its lag and its errors.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyReport {
    /// The member that owns the key in this member's view.
    pub owner: Option<NodeName>,
    /// The work that this member does for the key.
    pub activity: Activity,
    /// The age of the oldest undelivered record that a pipeline has appended for the key since this process has started, or
    /// zero. Rows that the job has not read yet do not count.
    pub lag: Duration,
    /// The last error or panic of the job, or the last error of an append or of the sink, since the key has started here.
    pub last_error: Option<String>,
    /// The time of that error. The error stays when the key works again.
    pub last_error_at: Option<Instant>,
}

/// The current numbers of a worker's jobs on this node, and its faults since its start.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobStats {
    /// Jobs that run, or wait to start again after a panic or an error.
    pub running: usize,
    /// Jobs that have returned while their keys stay here.
    pub finished: usize,
    /// Keys that this node knows and that run on no member.
    pub keys_without_owner: usize,
    /// Panics of jobs.
    pub panicked: u64,
    /// Errors that jobs have returned.
    pub failed: u64,
    /// Jobs that were aborted because they did not stop in time.
    pub aborted: u64,
    /// Calls of the store that have failed.
    pub saves_failed: u64,
}

impl WorkerHandle {
    /// Replaces the keys. Jobs of removed keys are told to stop, and the states of these keys are kept for
    /// [`forget_after`](crate::HandoverOptions::forget_after).
    pub fn set_keys(&self, keys: impl IntoIterator<Item = Key>) {
        let keys = Vec::from_iter(keys);
        if self.shared.list.get().is_some() {
            // The handover lacks the keys of other members, so a table has to keep them.
            return self.set_items(keys.into_iter().map(|key| (key, key)));
        }
        let mut items = lock(&self.items);
        *items = Items::Keys(|key| key);
        self.shared
            .change(|handover, now| handover.set_keys(now, keys));
    }

    /// Adds one key, and leaves the others as they are. Add it on all members.
    pub fn insert_key(&self, key: Key) {
        self.insert_item(key, key);
    }
}

impl<T> WorkerHandle<T> {
    pub(super) fn new(shared: Shared, items: Items<T>) -> Self {
        WorkerHandle {
            shared: Arc::new(shared),
            items: Arc::new(Mutex::new(items)),
        }
    }

    /// Replaces the items, as [`set_keys`](WorkerHandle::set_keys) replaces keys. If a key has another item than before,
    /// its job is told to stop, and starts again with the new item and its last state.
    pub fn set_items(&self, items: impl IntoIterator<Item = (Key, T)>)
    where
        T: PartialEq,
    {
        let new: BTreeMap<Key, T> = items.into_iter().collect();
        let mut items = lock(&self.items);
        let has_changed = |(key, item): &(&Key, &T)| match &*items {
            Items::Keys(item_of) => item_of(**key) != **item,
            Items::Table(old, _) => old.get(key).is_some_and(|old| old != *item),
        };
        let changed: Vec<Key> = new
            .iter()
            .filter(has_changed)
            .map(|(key, _)| *key)
            .collect();
        let mut removed = BTreeMap::new();
        if let Items::Table(old, older) = &mut *items {
            removed.append(&mut older.items);
            removed.append(old);
        }
        self.shared.change(|handover, now| {
            removed.retain(|key, _| !new.contains_key(key) && handover.status(*key).is_some());
            changed
                .into_iter()
                .for_each(|key| handover.restart_key(now, key));
            self.select(handover, now, &new);
        });
        let removed = Removed {
            kept: removed.len(),
            items: removed,
        };
        *items = Items::Table(new, removed);
    }

    /// Adds or replaces one item, as [`set_items`](WorkerHandle::set_items) does, and leaves the others as they are. Do so on
    /// all members. The time of the call does not depend on the number of items.
    pub fn insert_item(&self, key: Key, item: T)
    where
        T: PartialEq,
    {
        let mut items = lock(&self.items);
        if let Items::Keys(item_of) = *items
            && item_of(key) != item
        {
            let keys = self.shared.with_handover(|handover| handover.keys());
            let table = keys.into_iter().map(|key| (key, item_of(key)));
            *items = Items::Table(table.collect(), Removed::default());
        }
        let mut has_changed = false;
        if let Items::Table(table, removed) = &mut *items {
            has_changed = table.get(&key).is_some_and(|old| *old != item);
            table.insert(key, item);
            removed.items.remove(&key);
        }
        self.shared.change(|handover, now| {
            if has_changed {
                handover.restart_key(now, key);
            }
            if self.shared.selects(handover, key) {
                handover.add_key(now, key);
            }
        });
    }

    /// Removes one key with its item, and leaves the others as they are. Do so on all members. Its job is told to stop, and its
    /// state is kept for [`forget_after`](crate::HandoverOptions::forget_after).
    pub fn remove_key(&self, key: Key) {
        let mut items = lock(&self.items);
        self.shared.change(|handover, now| {
            handover.remove_key(now, key);
            let Items::Table(table, removed) = &mut *items else {
                return;
            };
            removed.items.extend(table.remove_entry(&key));
            if removed.items.len() > 2 * removed.kept {
                removed
                    .items
                    .retain(|key, _| handover.status(*key).is_some());
                removed.kept = removed.items.len();
            }
        });
    }

    /// Returns the owner, the lag and the last error of a key, or `None` if this member does not know the key.
    pub fn key_report(&self, key: Key) -> Option<KeyReport> {
        let is_item =
            matches!(&*lock(&self.items), Items::Table(items, _) if items.contains_key(&key));
        let (owner, activity) = self.shared.with_handover(|handover| {
            let known = handover
                .status(key)
                .map(|status| (status.owner, status.activity));
            match self.shared.listed_owner(handover, key) {
                Some(owner) if is_item => {
                    Some((owner, known.map_or(Activity::Idle, |known| known.1)))
                }
                _ => known,
            }
        })?;
        let (last_error_at, last_error) = lock(&self.shared.faults).last_error(key).unzip();
        #[cfg(feature = "wal")]
        let oldest = self
            .shared
            .lags
            .get()
            .and_then(|lags| lock(&*lags.upgrade()?).oldest(key));
        #[cfg(not(feature = "wal"))]
        let oldest = None;
        Some(KeyReport {
            owner,
            activity,
            lag: oldest.as_ref().map_or(Duration::ZERO, Instant::elapsed),
            last_error,
            last_error_at,
        })
    }

    /// Replaces the preferred zones of the keys; see [`Handover::set_zones`]. Set the zone of a new key before the key.
    pub fn set_zones<Z: Into<Arc<str>>>(&self, zones: impl IntoIterator<Item = (Key, Z)>) {
        let zones: Vec<(Key, Arc<str>)> = zones
            .into_iter()
            .map(|(key, zone)| (key, zone.into()))
            .collect();
        self.shared
            .change(|handover, now| handover.set_zones(now, zones));
    }

    /// Returns the loads of the members: the [costs](super::KeyState::set_cost) of the keys of all their workers.
    pub fn loads(&self) -> Vec<MemberLoad> {
        lock(&self.shared.cluster.workers.loads).clone()
    }

    /// Returns the reasons for the owner of a key.
    pub fn placement(&self, key: Key) -> Placement {
        self.shared
            .with_handover(|handover| handover.placement(key))
    }

    /// Returns the item of a key, such as one that a [report](crate::jobs::WorkerReport) names.
    pub fn item(&self, key: Key) -> Option<T>
    where
        T: Clone,
    {
        match &*lock(&self.items) {
            Items::Keys(item_of) => Some(item_of(key)),
            Items::Table(items, _) => items.get(&key).cloned(),
        }
    }

    /// Returns the item of a key, also for at least [`forget_after`](crate::HandoverOptions::forget_after) after it was
    /// removed while it ran here. A sink needs this call, because it can get records of a removed key.
    pub fn last_item(&self, key: Key) -> Option<T>
    where
        T: Clone,
    {
        self.item(key).or_else(|| match &*lock(&self.items) {
            Items::Keys(_) => None,
            Items::Table(items, removed) => items.get(&key).or(removed.items.get(&key)).cloned(),
        })
    }

    /// Reports that this node cannot work on any key; see [`Handover::report_failure`].
    pub fn report_failure(&self) {
        self.shared.change(Handover::report_failure);
    }

    /// Reports that this node could work again; see [`Handover::report_success`].
    pub fn report_success(&self) {
        self.shared.change(Handover::report_success);
    }

    /// Returns the newest state of a key that this node knows, with its version.
    pub fn state(&self, key: Key) -> Option<(Version, Bytes)> {
        self.shared.with_handover(|handover| handover.state(key))
    }

    /// Returns the keys whose owners do not know them or cannot work; see [`Handover::key_problems`].
    pub fn key_problems(&self) -> Vec<KeyProblem> {
        self.shared
            .with_handover(|handover| handover.key_problems())
    }

    /// Returns the counters of the worker's handover.
    pub fn stats(&self) -> HandoverStats {
        self.shared
            .with_handover(|handover| handover.stats(Instant::now()))
    }

    /// Returns the counters of the worker's jobs.
    pub fn job_stats(&self) -> JobStats {
        *lock(&self.shared.stats)
    }

    /// Passes the keys of the items to the handover.
    pub(super) fn select_keys(&self) {
        if let Items::Table(items, _) = &*lock(&self.items) {
            self.shared
                .change(|handover, now| self.select(handover, now, items));
        }
    }

    fn select(&self, handover: &mut Handover, now: Instant, items: &BTreeMap<Key, T>) {
        let keys = items.keys().copied();
        let keys = Vec::from_iter(keys.filter(|key| self.shared.selects(handover, *key)));
        handover.set_keys(now, keys);
    }

    /// Lets a list decide which of the items run on this node, which is alone.
    #[cfg(feature = "wal")]
    pub(crate) fn set_list(&self, list: crate::membership::MemberList) {
        self.shared.list.get_or_init(|| list);
        self.select_keys();
    }

    /// Starts and stops keys whenever the list changes, if there is one.
    #[cfg(feature = "wal")]
    pub(crate) async fn follow_list(&self) -> std::convert::Infallible {
        use crate::membership::Membership;

        while let Some(list) = self.shared.list.get() {
            let seen = list.view().epoch();
            self.select_keys();
            list.changed(seen).await;
        }
        std::future::pending().await
    }

    /// Sets the appends of a pipeline. They keep its log open, so a handle must not own them.
    #[cfg(feature = "wal")]
    pub(crate) fn set_lags(&self, lags: std::sync::Weak<Mutex<crate::pipeline::outbox::Lags>>) {
        self.shared.lags.get_or_init(|| lags);
    }

    /// Returns true if the key runs on this node.
    #[cfg(feature = "wal")]
    pub(crate) fn is_acting(&self, key: Key) -> bool {
        let status = self.shared.with_handover(|handover| handover.status(key));
        status.is_some_and(|status| status.activity == Activity::Acting)
    }
}

impl<T> Clone for WorkerHandle<T> {
    fn clone(&self) -> Self {
        WorkerHandle {
            shared: self.shared.clone(),
            items: self.items.clone(),
        }
    }
}
