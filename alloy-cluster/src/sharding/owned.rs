//! [`OwnedKeys`]: the keys that this member owns now, and their changes.

use std::collections::BTreeMap;

use crate::membership::{Membership, Phase, View};
use crate::sharding::{Key, Rendezvous, Sharder};

/// The items that belong to this member, as a stream of changes.
///
/// Each member computes its items from its own view, and none waits for another. So while the views differ, two members or
/// none can own an item. A [`Worker`](crate::Worker) starts an item only when its last owner has stopped. The
/// [first page](crate#which-keys-are-mine) has a program.
pub struct OwnedKeys<T = Key> {
    members: Box<dyn Membership>,
    sharder: Box<dyn Sharder>,
    items: BTreeMap<Key, T>,
    /// The items of this member after the last change.
    owned: BTreeMap<Key, T>,
    /// The epoch of the view from which they were computed. `None` if the items have changed since.
    seen: Option<u64>,
    has_begun: bool,
}

/// A change of the items that belong to this member. Handle `lost` first, because a replaced item is in both lists.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyChange<T = Key> {
    /// The items that belong to this member no longer.
    pub lost: Vec<T>,
    /// The items that belong to this member from now on.
    pub gained: Vec<T>,
}

impl<T> std::fmt::Debug for OwnedKeys<T> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("OwnedKeys")
            .field("me", self.members.me())
            .field("owned", &self.owned.len())
            .finish_non_exhaustive()
    }
}

impl<T: Clone + PartialEq> OwnedKeys<T> {
    /// Shares items among the members of a [`Cluster`](crate::Cluster), a [`MemberList`](crate::MemberList) or your own
    /// [`Membership`]. Each item comes with its key, which must be the same on all members: see
    /// [`StableKey`](crate::StableKey). Of several items with one key, the last one counts.
    pub fn new(members: impl Membership, items: impl IntoIterator<Item = (Key, T)>) -> Self {
        OwnedKeys {
            members: Box::new(members),
            sharder: Box::new(Rendezvous),
            items: items.into_iter().collect(),
            owned: BTreeMap::new(),
            seen: None,
            has_begun: false,
        }
    }

    /// Sets the rule that gives each key its owner, the same on all members. Default [`Rendezvous`].
    #[must_use]
    pub fn with_sharder(mut self, sharder: impl Sharder) -> Self {
        self.sharder = Box::new(sharder);
        self.seen = None;
        self
    }

    /// Replaces the items. The next call of [`changed`](OwnedKeys::changed) returns the difference.
    pub fn set_items(&mut self, items: impl IntoIterator<Item = (Key, T)>) {
        self.items = items.into_iter().collect();
        self.seen = None;
    }

    /// Waits until this member gains or loses an item. Cancelling the call is safe.
    ///
    /// The first call makes the member active, and returns its first items, also if there are none. A
    /// [`Cluster`](crate::Cluster) waits up to 3 s for the others before that, and its driver has to run.
    pub async fn changed(&mut self) -> KeyChange<T> {
        if !self.has_begun {
            self.members.set_phase(Phase::Active).await;
            self.has_begun = true;
            return self.follow(&self.members.view());
        }
        loop {
            let view = match self.seen {
                Some(seen) => self.members.changed(seen).await,
                None => self.members.view(),
            };
            let change = self.follow(&view);
            if !change.lost.is_empty() || !change.gained.is_empty() {
                return change;
            }
        }
    }

    /// Returns the items of this member after the last change, in the order of their keys.
    pub fn items(&self) -> impl Iterator<Item = &T> {
        self.owned.values()
    }

    /// Leaves the cluster, so that the others take the items without waiting for this member. End the work on them first. This
    /// also ends the workers and pipelines that share the node.
    pub async fn leave(self) {
        self.members.leave().await;
    }

    fn follow(&mut self, view: &View) -> KeyChange<T> {
        self.seen = Some(view.epoch());
        let keys = Vec::from_iter(self.items.keys().copied());
        let (mut owners, mut draws) = (vec![u32::MAX; keys.len()], vec![0; keys.len()]);
        self.sharder.assign(&keys, view, &mut owners, &mut draws);
        let me = view.index_of(self.members.me());
        let mut before = std::mem::take(&mut self.owned);
        let (mut lost, mut gained) = (Vec::new(), Vec::new());
        for ((key, item), owner) in self.items.iter().zip(owners) {
            if me != Some(owner as usize) {
                continue;
            }
            let old = before.remove(key);
            if old.as_ref() != Some(item) {
                lost.extend(old);
                gained.push(item.clone());
            }
            self.owned.insert(*key, item.clone());
        }
        lost.extend(before.into_values());
        KeyChange { lost, gained }
    }
}
