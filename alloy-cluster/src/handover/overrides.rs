//! [`Overrides`]: the table of the reasons for which a key does not follow the order of the sharder.
//!
//! | reason, the strongest first | effect |
//! | --- | --- |
//! | [`Loan`] | the borrower is the owner, and the lender its successor |
//! | [`Obstacle`] | a member that is retired, does not know the key or cannot work ranks last |
//! | zone | the members in the key's zone rank before the others |
//! | pin | the member that has taken the key to balance the load ranks first |
//! | affinity | the key has the pin and the order of another number, which it shares with keys that should stay together |
//!
//! Members that disagree on the zone of a key would leave it to each other, or both work on it. So zones and affinities count
//! only while all members have the same ones, and the same setting for them. Obstacles concern members, and come from their summaries (`key_sets.rs`).
//!
//! Each member decides on its own pins only, and sends all of them whenever they change. They end with its active life.
//! The pin with the higher term counts if a key has two, and the other member removes its own. A lost message is repeated
//! with a claim, in answer to one, and when a summary shows that a member has other pins.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::ability::Ability;
use super::key_sets::hash;
use super::loans::Loan;
use crate::membership::{NodeName, View};
use crate::sharding::Key;

/// Largest number of keys that one member pins in one group. They take 197 kB in a message.
pub(super) const PINS_MAX: usize = 16_384;

/// The pinned keys of one member, with their terms.
pub(super) type Terms = BTreeMap<Key, u32>;

/// The reason to skip a member, from the weakest to the strongest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Obstacle {
    Unable,
    UnknownKey,
    Retired,
}

impl Obstacle {
    pub(super) fn of(ability: Ability) -> Option<Obstacle> {
        match ability {
            Ability::Able | Ability::Failing => None,
            Ability::Unable => Some(Obstacle::Unable),
            Ability::Retired => Some(Obstacle::Retired),
        }
    }
}

/// The overrides of one key.
#[derive(Default, PartialEq)]
pub(super) struct Row {
    pub(super) zone: Option<Arc<str>>,
    affinity: Option<Key>,
    /// The terms of the pins, with their members.
    pub(super) pins: Vec<(u32, NodeName)>,
    pub(super) loan: Option<Box<Loan>>,
}

impl Row {
    pub(super) fn needs_agreement(&self) -> bool {
        self.zone.is_some() || self.affinity.is_some()
    }
}

#[derive(Default)]
pub(super) struct Overrides {
    /// Keys without an override have no row.
    rows: BTreeMap<Key, Row>,
    /// The pins in the rows, by member.
    terms: BTreeMap<NodeName, Terms>,
    /// The affinities in the rows, each with its key.
    affinities: BTreeSet<(Key, Key)>,
}

impl Overrides {
    pub(super) fn rows(&self) -> impl Iterator<Item = (Key, &Row)> {
        self.rows.iter().map(|(key, row)| (*key, row))
    }

    pub(super) fn keys_with(&self, test: impl Fn(&Row) -> bool) -> Vec<Key> {
        self.rows()
            .filter(|(_, row)| test(row))
            .map(|(key, _)| key)
            .collect()
    }

    pub(super) fn zone(&self, key: Key) -> Option<&Arc<str>> {
        self.rows.get(&key)?.zone.as_ref()
    }

    pub(super) fn affinity(&self, key: Key) -> Option<Key> {
        self.rows.get(&key)?.affinity
    }

    /// Returns the keys that have this affinity.
    pub(super) fn keys_of(&self, affinity: Key) -> impl Iterator<Item = Key> {
        let range = self.affinities.range((affinity, 0)..=(affinity, Key::MAX));
        range.map(|(_, key)| *key)
    }

    pub(super) fn loan(&self, key: Key) -> Option<&Loan> {
        self.rows.get(&key)?.loan.as_deref()
    }

    /// Returns the pin that counts for a key in a view.
    pub(super) fn pin(&self, key: Key, view: &View) -> Option<&(u32, NodeName)> {
        self.pins(key)
            .iter()
            .filter(|(_, name)| view.member(name).is_some())
            .max()
    }

    pub(super) fn pins(&self, key: Key) -> &[(u32, NodeName)] {
        self.rows.get(&key).map_or(&[], |row| &row.pins)
    }

    pub(super) fn pinning_members(&self) -> Vec<NodeName> {
        self.terms.keys().cloned().collect()
    }

    pub(super) fn terms(&self, name: &NodeName) -> &Terms {
        static NONE: Terms = Terms::new();
        self.terms.get(name).unwrap_or(&NONE)
    }

    /// Returns the digest of a member's pins; 0 if it has none.
    pub(super) fn pins_digest(&self, name: &NodeName) -> u64 {
        self.terms(name).iter().fold(0, |sum, (key, term)| {
            hash(hash(*key) ^ u64::from(*term)).wrapping_add(sum)
        })
    }

    pub(super) fn set_loan(&mut self, key: Key, loan: Option<Loan>) {
        self.edit(key, |row| row.loan = loan.map(Box::new));
    }

    pub(super) fn set_zone(&mut self, key: Key, zone: Option<Arc<str>>) {
        self.edit(key, |row| row.zone = zone);
    }

    pub(super) fn set_affinity(&mut self, key: Key, affinity: Option<Key>) {
        if let Some(before) = self.affinity(key) {
            self.affinities.remove(&(before, key));
        }
        self.affinities.extend(affinity.zip(Some(key)));
        self.edit(key, |row| row.affinity = affinity);
    }

    /// Replaces the pins of a member. Returns the keys whose pins have changed.
    pub(super) fn set_pins(&mut self, name: &NodeName, terms: Terms) -> Vec<Key> {
        let before = self.terms.remove(name).unwrap_or_default();
        let mut changed: BTreeSet<Key> = before.keys().chain(terms.keys()).copied().collect();
        changed.retain(|key| before.get(key) != terms.get(key));
        for key in &changed {
            self.edit(*key, |row| {
                row.pins.retain(|(_, other)| other != name);
                row.pins
                    .extend(terms.get(key).map(|term| (*term, name.clone())));
            });
        }
        if !terms.is_empty() {
            self.terms.insert(name.clone(), terms);
        }
        let followers = changed.iter().flat_map(|key| self.keys_of(*key));
        followers.chain(changed.iter().copied()).collect()
    }

    fn edit(&mut self, key: Key, change: impl FnOnce(&mut Row)) {
        let row = self.rows.entry(key).or_default();
        change(row);
        if *row == Row::default() {
            self.rows.remove(&key);
        }
    }
}
