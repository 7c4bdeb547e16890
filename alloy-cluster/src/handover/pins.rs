//! Pins: a member that has taken a key to balance the load ranks first for it. All members know all pins, so they agree
//! on the owner and the successor, and a failure is handled as for any other key.
//!
//! Each member decides on its own pins only, and sends all of them whenever they change. They end with its active life.
//! The pin with the higher term counts if a key has two, and the other member removes its own.
//!
//! Pins change the rank as a view does: the claims keep a key on one member while the members disagree. A lost message is
//! repeated with a claim, in answer to one, and when a summary (`key_sets.rs`) shows that a member has other pins.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use super::key_sets::hash;
use super::machine::Handover;
use super::wire::Message;
use crate::wire::versions::PLACEMENT_VERSION;
use crate::{Key, NodeName, Phase, View};

/// Largest number of keys that one member pins in one group. They take 197 kB in a message.
pub(super) const PINS_MAX: usize = 16_384;

/// The pinned keys of one member, with their terms.
pub(super) type Terms = BTreeMap<Key, u32>;

/// The pins of all active members, including this node.
#[derive(Default)]
pub(super) struct Pins {
    by_member: BTreeMap<NodeName, Terms>,
    by_key: BTreeMap<Key, Vec<(u32, NodeName)>>,
    /// The members to which this node has to send its pins.
    due: BTreeSet<NodeName>,
}

impl Pins {
    /// Returns the pin that counts for a key in a view.
    pub(super) fn of_key(&self, key: Key, view: &View) -> Option<&(u32, NodeName)> {
        self.by_key
            .get(&key)?
            .iter()
            .filter(|(_, name)| view.member(name).is_some())
            .max()
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = Key> {
        self.by_key.keys().copied()
    }

    pub(super) fn count(&self, name: &NodeName) -> usize {
        self.by_member.get(name).map_or(0, Terms::len)
    }

    /// Returns the digest of a member's pins; 0 if it has none.
    pub(super) fn digest(&self, name: &NodeName) -> u64 {
        let pins = self.by_member.get(name).into_iter().flatten();
        pins.fold(0, |sum, (key, term)| {
            hash(hash(*key) ^ u64::from(*term)).wrapping_add(sum)
        })
    }

    fn terms(&self, name: &NodeName) -> Terms {
        self.by_member.get(name).cloned().unwrap_or_default()
    }

    /// Replaces the pins of a member. Returns the keys whose pins have changed.
    fn replace(&mut self, name: &NodeName, terms: Terms) -> BTreeSet<Key> {
        let before = self.by_member.remove(name).unwrap_or_default();
        let keys = before.keys().chain(terms.keys()).copied();
        let changed: BTreeSet<Key> = keys
            .filter(|key| before.get(key) != terms.get(key))
            .collect();
        for key in &changed {
            let pins = self.by_key.entry(*key).or_default();
            pins.retain(|(_, other)| other != name);
            pins.extend(terms.get(key).map(|term| (*term, name.clone())));
            if pins.is_empty() {
                self.by_key.remove(key);
            }
        }
        if !terms.is_empty() {
            self.by_member.insert(name.clone(), terms);
        }
        changed
    }
}

impl Handover {
    /// Returns the number of keys that this node has taken from other members to balance the load.
    pub fn pinned(&self) -> usize {
        self.pins.count(&self.me)
    }

    /// Makes this node the owner of these keys.
    pub(super) fn pin(&mut self, now: Instant, keys: impl Iterator<Item = Key>) {
        let mut terms = self.pins.terms(&self.me);
        for key in keys {
            let term = self
                .pins
                .of_key(key, &self.view)
                .map_or(0, |(term, _)| term.saturating_add(1));
            terms.insert(key, term);
        }
        self.set_own_pins(now, terms);
    }

    pub(super) fn handle_pins(&mut self, now: Instant, from: &NodeName, terms: Terms) {
        if self.may_pin(from) {
            let changed = self.pins.replace(from, terms);
            if !changed.is_empty() {
                self.place_known(now, changed);
                self.remove_needless_pins(now);
            }
        }
    }

    /// Removes the pins that end with the new view, without placing their keys.
    pub(super) fn follow_pins(&mut self, restarted: &BTreeSet<NodeName>) {
        let names = self
            .pins
            .by_member
            .keys()
            .filter(|name| restarted.contains(name) || !self.may_pin(name));
        for name in names.cloned().collect::<Vec<NodeName>>() {
            self.pins.replace(&name, Terms::new());
        }
    }

    /// Removes this node's pins of keys that it has forgotten, that another member has taken, or that it owns anyway. A key
    /// that has just left the set stays pinned. Otherwise a member that has not learned of that yet would start it again.
    pub(super) fn remove_needless_pins(&mut self, now: Instant) {
        let mut terms = self.pins.terms(&self.me);
        terms.retain(|key, _| {
            let counts = self
                .pins
                .of_key(*key, &self.view)
                .is_some_and(|(_, name)| *name == self.me);
            let is_needed =
                self.pins.by_key[key].len() > 1 || self.owner_without_pin(*key) != Some(&self.me);
            counts && is_needed && self.entries.contains_key(key)
        });
        self.set_own_pins(now, terms);
    }

    /// Sends this node's pins to a member if they include the key, because the member may not know that.
    pub(super) fn tell_pin(&mut self, to: &NodeName, key: Key) {
        if self
            .pins
            .by_member
            .get(&self.me)
            .is_some_and(|terms| terms.contains_key(&key))
        {
            self.tell_pins(to);
        }
    }

    pub(super) fn tell_pins(&mut self, to: &NodeName) {
        if self.view.understands(to, PLACEMENT_VERSION) {
            self.pins.due.insert(to.clone());
        }
    }

    /// Returns the next message with this node's pins. These precede all other messages.
    pub(super) fn poll_pins(&mut self) -> Option<(NodeName, Message)> {
        let name = self.pins.due.pop_first()?;
        Some((name, Message::Pins(self.pins.terms(&self.me))))
    }

    pub(super) fn may_pin(&self, name: &NodeName) -> bool {
        self.all_know_placement
            && self
                .view
                .member(name)
                .is_some_and(|member| member.phase == Phase::Active)
    }

    fn set_own_pins(&mut self, now: Instant, terms: Terms) {
        let changed = self.pins.replace(&self.me, terms);
        if !changed.is_empty() {
            self.others().iter().for_each(|name| self.tell_pins(name));
            self.place_known(now, changed);
        }
    }
}
