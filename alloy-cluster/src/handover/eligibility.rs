//! Only a member that can do the work owns a key: the rank skips members that do not know the key, and members that
//! cannot work. This applies while all members compare their keys (`key_sets.rs`).
//!
//! A member that had a key and has dropped it is either broken or the first to learn that the key is deleted. So it
//! is skipped only after a longer grace, and not if most members agree with it. Otherwise one member with an outdated
//! set would keep deleted keys alive.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use super::ability::Ability;
use super::key_sets::{Compared, SINCE_VERSION};
use super::machine::Handover;
use super::types::{KeyProblem, KeyProblemKind};
use crate::wire::versions::PLACEMENT_VERSION;
use crate::{Key, NodeName, Rank};

/// Time for which a member may lack a new key. It can be short: a stand-in only begins the work early.
const GRACE: Duration = Duration::from_secs(10);
/// The default of the time that members need to learn of a deleted key.
const SKEW: Duration = Duration::from_secs(60);
/// Longest time to stand in for a key that half of the members have dropped, or most members if they have no keys at
/// all.
const UNDECIDED_MAX: Duration = Duration::from_secs(600);

pub(super) struct Eligibility {
    /// True if all members that own keys skip members in the same way.
    pub(super) is_enabled: bool,
    skew: Duration,
    /// The keys that most members have dropped. This node does not stand in for them.
    pub(super) deleted: BTreeSet<Key>,
}

impl Default for Eligibility {
    fn default() -> Self {
        Eligibility {
            is_enabled: false,
            skew: SKEW,
            deleted: BTreeSet::new(),
        }
    }
}

/// A key of this node that another member does not know.
#[derive(Clone, Copy)]
pub(super) struct Missing {
    since: Instant,
    /// True if the member knew the key before.
    is_dropped: bool,
    /// True if the grace is over.
    is_overdue: bool,
}

/// The reason to skip a member, from the weakest to the strongest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Obstacle {
    Unable,
    UnknownKey,
    Retired,
}

impl Handover {
    /// Sets the longest time between the first and the last member removing a key from its set, such as the interval of a
    /// discovery. Default 60 s. If the owner drops a key that other members keep, they take it over 10 s after this time.
    pub fn set_skew(&mut self, skew: Duration) {
        self.eligibility.skew = skew;
    }

    /// Returns the keys on which this node acts because their owner does not know them or cannot work, and the keys of
    /// this node's set for which no member is left.
    pub fn key_problems(&self) -> Vec<KeyProblem> {
        let mut problems = Vec::new();
        if !self.has_obstacles() {
            return problems;
        }
        for (key, entry) in self.entries.iter().filter(|(_, entry)| entry.wanted) {
            let Some(owner) = self.first_ranked(*key, 1).pop() else {
                continue;
            };
            let Some(obstacle) = self.obstacle(&owner, *key) else {
                continue;
            };
            let is_unowned = entry
                .owner
                .as_ref()
                .is_none_or(|name| !self.is_eligible(name, *key));
            let kind = match obstacle {
                _ if is_unowned => KeyProblemKind::NoOwner,
                _ if !entry.acts() => continue,
                Obstacle::UnknownKey => KeyProblemKind::UnknownToOwner,
                Obstacle::Unable | Obstacle::Retired => KeyProblemKind::OwnerCannotWork,
            };
            problems.push(KeyProblem {
                key: *key,
                owner,
                kind,
            });
        }
        problems
    }

    /// Returns the owner and the successor under the current view.
    pub(super) fn ranked(&self, key: Key) -> (Option<NodeName>, Option<NodeName>) {
        let mut rank = Rank::new();
        self.rank(key, &self.view, 2, &mut rank);
        let members = self.view.members();
        let is_skipped = rank
            .iter()
            .any(|index| !self.is_eligible(&members[*index].node.name, key));
        if is_skipped && !self.eligibility.deleted.contains(&key) {
            self.rank(key, &self.view, members.len(), &mut rank);
            // The sort is stable, so an obstacle that all members share changes nothing.
            let zone = self.zone_of(key);
            rank.sort_by_key(|index| {
                let member = &members[*index];
                (
                    self.obstacle(&member.node.name, key),
                    zone.is_some_and(|zone| *member.zone != *zone),
                )
            });
        }
        let mut names = rank
            .into_iter()
            .map(|index| members[index].node.name.clone());
        (names.next(), names.next())
    }

    /// Returns the first members in rank, whether or not they are eligible.
    pub(super) fn first_ranked(&self, key: Key, count: usize) -> Vec<NodeName> {
        let mut rank = Rank::new();
        self.rank(key, &self.view, count, &mut rank);
        rank.into_iter()
            .map(|index| self.view.members()[index].node.name.clone())
            .collect()
    }

    pub(super) fn is_eligible(&self, name: &NodeName, key: Key) -> bool {
        self.obstacle(name, key).is_none()
    }

    /// Returns true if some member may be skipped for some key.
    pub(super) fn has_obstacles(&self) -> bool {
        let mut peers = self.key_sets.peers.values();
        self.failures.ability.as_obstacle().is_some()
            || peers.any(|peer| peer.ability.as_obstacle().is_some() || !peer.missing.is_empty())
    }

    /// Returns true if another member could take over keys of this node.
    pub(super) fn is_another_able(&self) -> bool {
        let mut peers = self.key_sets.peers.values();
        self.eligibility.is_enabled
            && peers.any(|peer| peer.ability == Ability::Able && peer.has_keys())
    }

    pub(super) fn follow_versions(&mut self) {
        self.eligibility.is_enabled =
            self.view.understands(&self.me, SINCE_VERSION) && self.do_all_understand(SINCE_VERSION);
        self.all_know_placement = self.view.understands(&self.me, PLACEMENT_VERSION)
            && self.do_all_understand(PLACEMENT_VERSION);
    }

    /// Notes all keys of this node that a member does not know, and moves the keys for which that changes the owner.
    pub(super) fn note_missing(
        &mut self,
        now: Instant,
        from: &NodeName,
        compared: Compared,
        keys: Vec<Key>,
    ) {
        let Some(peer) = self.key_sets.peers.get_mut(from) else {
            return;
        };
        let last_at = peer.compared.replace(compared).map(|last| last.at);
        let mut before = std::mem::take(&mut peer.missing);
        let (mut changed, mut dropped, mut all) = (Vec::new(), Vec::new(), BTreeMap::new());
        for key in keys {
            let Some(entry) = self.entries.get(&key) else {
                continue;
            };
            let mut missing = before.remove(&key).unwrap_or_else(|| {
                let is_dropped = last_at.is_some_and(|at| at > entry.wanted_at);
                Missing {
                    since: if is_dropped { now } else { entry.wanted_at },
                    is_dropped,
                    is_overdue: false,
                }
            });
            let skew = if missing.is_dropped {
                self.eligibility.skew
            } else {
                Duration::ZERO
            };
            if !missing.is_overdue
                && now
                    .saturating_duration_since(missing.since)
                    .saturating_sub(skew)
                    >= GRACE
            {
                missing.is_overdue = true;
                changed.push(key);
            }
            if missing.is_overdue && (missing.is_dropped || self.eligibility.deleted.contains(&key))
            {
                dropped.push((key, missing.since));
            }
            all.insert(key, missing);
        }
        peer.missing = all;
        // The member has learned the remaining keys.
        for key in before.into_keys() {
            self.eligibility.deleted.remove(&key);
            changed.push(key);
        }
        for (key, since) in dropped {
            let has_changed = match self.is_deleted(key, now - since) {
                true => self.eligibility.deleted.insert(key),
                false => self.eligibility.deleted.remove(&key),
            };
            changed.extend(has_changed.then_some(key));
        }
        for key in changed {
            self.place(now, key);
        }
    }

    /// Compares the numbers of members that know the key, that have dropped it, and that have never known it. A member
    /// without any keys is more likely broken than right.
    fn is_deleted(&self, key: Key, dropped_for: Duration) -> bool {
        let (mut knowing, mut dropping, mut empty, mut unaware) = (1, 0, 0, 0);
        for peer in self
            .key_sets
            .peers
            .values()
            .filter(|peer| peer.compared.is_some())
        {
            match peer.missing.get(&key) {
                None => knowing += 1,
                Some(missing) if !missing.is_dropped => unaware += 1,
                Some(_) if peer.has_keys() => dropping += 1,
                Some(_) => empty += 1,
            }
        }
        if self.eligibility.deleted.contains(&key) {
            // Members that restart forget that they have dropped the key.
            return dropping + empty + unaware >= knowing;
        }
        let is_undecided = dropping == knowing || dropping + empty > knowing;
        dropping > knowing || is_undecided && dropped_for >= UNDECIDED_MAX
    }

    fn obstacle(&self, name: &NodeName, key: Key) -> Option<Obstacle> {
        if !self.eligibility.is_enabled {
            return None;
        }
        let ability = match self.key_sets.peers.get(name) {
            Some(peer) if peer.ability == Ability::Retired => peer.ability,
            Some(peer)
                if peer
                    .missing
                    .get(&key)
                    .is_some_and(|missing| missing.is_overdue) =>
            {
                return Some(Obstacle::UnknownKey);
            }
            Some(peer) => peer.ability,
            None if *name == self.me => self.failures.ability,
            None => Ability::Able,
        };
        match ability {
            Ability::Able | Ability::Failing => None,
            Ability::Unable => Some(Obstacle::Unable),
            Ability::Retired => Some(Obstacle::Retired),
        }
    }
}
