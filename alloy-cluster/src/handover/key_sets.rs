//! [`KeySets`]: the comparison of this node's keys with those of the other members. It finds the keys that a member does
//! not know, whether the member can work, and whether it gives the keys the same zones.
//!
//! ```text
//!   this node                                       another member
//!   ---- summary: ability, digest of all keys ---->
//!   <--- summary ----------------------------------  equal digests, or the same as last time: done
//!   ---- buckets: 128 checksums ------------------>
//!   <--- keys: those of the buckets that differ ---
//! ```
//! A member that had a key and has dropped it is either broken or the first to learn that the key is deleted. So it
//! is skipped only after a longer grace, and not if most members agree with it. Otherwise one member with an outdated
//! set would keep deleted keys alive.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::time::{Duration, Instant};

use twox_hash::XxHash3_64;

use super::ability::Ability;
use super::overrides::Obstacle;
use super::send_queue::SendQueue;
use super::table::Table;
use super::wire::{BUCKETS, BucketKeys, Message, Summary};
use crate::membership::{NodeName, Phase, View};
use crate::sharding::Key;
use crate::timeouts::ROUND_INTERVAL;

/// Number of members that are asked in one round, besides those that have never answered. Each of 100 members is asked
/// every 50 s, and the traffic of a node does not grow with the cluster.
const ROUND_MEMBERS: usize = 4;
/// Time for which a member may lack a new key, or give the same keys other zones. It can be short: a stand-in only begins
/// the work early.
const GRACE: Duration = Duration::from_secs(10);
/// The default of the time that members need to learn of a deleted key.
const SKEW: Duration = Duration::from_secs(60);
/// Longest time to stand in for a key that half of the members have dropped, or most members if they have no keys at
/// all.
const UNDECIDED_MAX: Duration = Duration::from_secs(600);

/// The key sets of the other active members, as far as this node knows them.
#[derive(Default)]
pub(super) struct KeySets {
    /// The digest of this node's keys; 0 if it has none.
    digest: u64,
    sums: BucketSums,
    peers: BTreeMap<NodeName, Peer>,
    /// The keys that most members have dropped. This node does not stand in for them.
    deleted: BTreeSet<Key>,
    skew: Option<Duration>,
    /// The digest of the setting from which this node derives zones and affinities.
    pub(super) setting: u64,
    /// True while this node cannot learn that keys are deleted.
    pub(super) is_outdated: bool,
    round_at: Option<Instant>,
    /// The index of the member with which the next round begins.
    next: usize,
}

/// The sum of the checksums of this node's keys in each bucket.
struct BucketSums(Box<[u32; BUCKETS]>);

impl Default for BucketSums {
    fn default() -> Self {
        BucketSums(Box::new([0; BUCKETS]))
    }
}

/// One life of another member.
#[derive(Default)]
struct Peer {
    incarnation: u64,
    ability: Ability,
    zones: Agreement,
    /// The member's setting for zones and affinities, if it has keys and sends one.
    setting: Option<u64>,
    /// True if the member answers as one without this group, so that it keeps no copies and takes no keys.
    lacks_group: bool,
    compared: Option<Compared>,
    /// The keys of this node that the member does not know.
    missing: BTreeMap<Key, Missing>,
}

/// The last comparison with a member.
#[derive(Clone, Copy)]
struct Compared {
    at: Instant,
    mine: u64,
    theirs: u64,
}

/// A key of this node that another member does not know.
#[derive(Clone, Copy)]
struct Missing {
    since: Instant,
    /// True if the member knew the key before.
    is_dropped: bool,
    /// True if the grace is over.
    is_overdue: bool,
}

/// The result of comparing the zones of this node's keys with those of another member.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Agreement {
    #[default]
    Same,
    DifferentSince(Instant),
    Different,
    /// The member has keys, and none of them has a zone.
    NoZones,
}

impl Peer {
    /// Returns true if the member has reported at least one key.
    fn has_keys(&self) -> bool {
        self.compared.is_some_and(|compared| compared.theirs != 0)
    }
}

impl KeySets {
    /// Returns the digest of a member's pins; 0 if it has none.
    pub(super) fn digest(&self) -> u64 {
        self.digest
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.round_at
    }

    pub(super) fn set_skew(&mut self, skew: Duration) {
        self.skew = Some(skew);
    }

    /// Returns true if most members have dropped the key.
    pub(super) fn is_deleted(&self, key: Key) -> bool {
        self.deleted.contains(&key)
    }

    /// Returns true if the member is active, and its keys were not compared yet.
    pub(super) fn is_new(&self, name: &NodeName) -> bool {
        self.peers
            .get(name)
            .is_some_and(|peer| peer.compared.is_none())
    }

    pub(super) fn ability(&self, name: &NodeName) -> Option<Ability> {
        Some(self.peers.get(name)?.ability)
    }

    /// Returns the reason to skip another member for a key.
    pub(super) fn obstacle(&self, name: &NodeName, key: Key) -> Option<Obstacle> {
        let peer = self.peers.get(name)?;
        let is_unknown = peer
            .missing
            .get(&key)
            .is_some_and(|missing| missing.is_overdue);
        Obstacle::of(peer.ability).max(is_unknown.then_some(Obstacle::UnknownKey))
    }

    /// Returns true if some member may be skipped for some key.
    pub(super) fn has_obstacles(&self) -> bool {
        self.peers.values().any(|peer| {
            Obstacle::of(peer.ability).is_some() || !peer.missing.is_empty() || peer.lacks_group
        })
    }

    pub(super) fn lacks_group(&self, name: &NodeName) -> bool {
        self.peers.get(name).is_some_and(|peer| peer.lacks_group)
    }

    /// Returns the best ability among the other members that have keys.
    pub(super) fn best_ability(&self) -> Option<Ability> {
        let peers = self.peers.values().filter(|peer| peer.has_keys());
        peers.map(|peer| peer.ability).min()
    }

    pub(super) fn do_zones_differ(&self) -> bool {
        self.peers.values().any(|peer| {
            peer.setting.is_some_and(|theirs| theirs != self.setting)
                || matches!(peer.zones, Agreement::Different | Agreement::NoZones)
        })
    }

    /// Notes that a key has joined the set of this node.
    pub(super) fn add_key(&mut self, now: Instant, key: Key) {
        self.digest = self.digest.wrapping_add(hash(key));
        let sum = &mut self.sums.0[bucket(key)];
        *sum = sum.wrapping_add(checksum(key));
        self.schedule_round(now);
    }

    /// Notes that a key has left the set of this node.
    pub(super) fn remove_key(&mut self, key: Key) {
        self.digest = self.digest.wrapping_sub(hash(key));
        let sum = &mut self.sums.0[bucket(key)];
        *sum = sum.wrapping_sub(checksum(key));
        for peer in self.peers.values_mut() {
            peer.missing.remove(&key);
        }
        self.deleted.remove(&key);
    }

    /// Forgets the members that are no longer active. Returns the new ones.
    pub(super) fn follow_members(
        &mut self,
        now: Instant,
        me: &NodeName,
        view: &View,
    ) -> Vec<NodeName> {
        self.peers.retain(|name, peer| {
            view.member(name).is_some_and(|member| {
                member.phase == Phase::Active && member.node.incarnation == peer.incarnation
            })
        });
        let mut new = Vec::new();
        for member in view.active() {
            let name = &member.node.name;
            if name != me && !self.peers.contains_key(name) && view.is_admitted(name) {
                let peer = self.peers.entry(name.clone()).or_default();
                peer.incarnation = member.node.incarnation;
                new.push(name.clone());
            }
        }
        self.schedule_round(now);
        new
    }

    /// Returns the members to ask for their summaries now. Each node begins at its own index, so that not all ask the same
    /// member at once.
    pub(super) fn poll_round(&mut self, now: Instant, own_index: usize) -> Vec<NodeName> {
        let mut due = Vec::new();
        if self.round_at.take_if(|at| *at <= now).is_none() {
            return due;
        }
        let count = self.peers.len().max(1);
        let first = (self.next + own_index) % count;
        self.next = (self.next + ROUND_MEMBERS) % count;
        for (index, (name, peer)) in self.peers.iter().enumerate() {
            if peer.compared.is_none() || (index + count - first) % count < ROUND_MEMBERS {
                due.push(name.clone());
            }
        }
        self.schedule_round(now);
        due
    }

    /// Moves the next round, if there is one.
    #[cfg(feature = "tokio")]
    pub(super) fn move_round(&mut self, to: Instant) {
        self.round_at = self.round_at.map(|_| to);
    }

    /// Takes the setting from a member's summary. If that shows no difference, compares the digests of the zones, which is
    /// possible only while both have the same keys. A label can differ under the same setting.
    pub(super) fn compare_zones(
        &mut self,
        now: Instant,
        from: &NodeName,
        summary: Summary,
        zones: u64,
    ) {
        let Some(peer) = self.peers.get_mut(from) else {
            return;
        };
        // A member without keys may not have its configuration yet.
        peer.setting = summary.setting.filter(|_| summary.digest != 0);
        peer.zones = match peer.zones {
            // A result under different settings would outlast them.
            _ if peer.setting.is_some_and(|theirs| theirs != self.setting) => Agreement::Same,
            _ if summary.digest != 0 && summary.zones == 0 => Agreement::NoZones,
            _ if summary.digest == 0 || summary.zones == zones => Agreement::Same,
            Agreement::Different => Agreement::Different,
            // The digests of different keys say nothing about their zones.
            _ if summary.digest != self.digest => Agreement::Same,
            Agreement::DifferentSince(since) if now >= since + GRACE => Agreement::Different,
            Agreement::DifferentSince(since) => Agreement::DifferentSince(since),
            Agreement::Same | Agreement::NoZones => Agreement::DifferentSince(now),
        };
    }

    /// Takes a member's ability and digest from its summary. Returns the keys for which its eligibility has changed.
    pub(super) fn compare(
        &mut self,
        now: Instant,
        from: &NodeName,
        summary: Summary,
        table: &Table,
        queue: &mut SendQueue,
    ) -> Vec<Key> {
        let Some(peer) = self.peers.get_mut(from) else {
            return Vec::new();
        };
        peer.ability = summary.ability;
        peer.lacks_group = summary.digest == 0 && summary.setting.is_none();
        let mine = self.digest;
        let theirs = summary.digest;
        let missing = if mine == theirs || mine == 0 {
            Vec::new()
        } else if peer
            .compared
            .is_some_and(|last| last.mine == mine && last.theirs == theirs)
        {
            peer.missing.keys().copied().collect()
        } else if theirs == 0 {
            table.wanted().collect()
        } else {
            if !summary.is_question {
                let sums = self.sums.0.clone();
                queue.first(from, Message::Buckets { digest: mine, sums });
            }
            return Vec::new();
        };
        self.note_missing(now, from, theirs, missing, table)
    }

    /// Returns this node's keys in the buckets whose sums differ from those of the asker.
    pub(super) fn reply(&self, asked: u64, sums: &[u32; BUCKETS], table: &Table) -> Message {
        let mut buckets = 0_u128;
        for (index, (mine, theirs)) in self.sums.0.iter().zip(sums).enumerate() {
            // The asker has no keys in a bucket whose sum is 0.
            buckets |= u128::from(mine != theirs && *theirs != 0) << index;
        }
        let keys = table.wanted_among(|key| is_in(buckets, key)).collect();
        Message::Keys(BucketKeys {
            asked,
            digest: self.digest,
            buckets,
            keys,
        })
    }

    /// Returns the keys for which the reply changes the member's eligibility.
    pub(super) fn handle_keys(
        &mut self,
        now: Instant,
        from: &NodeName,
        reply: BucketKeys,
        table: &Table,
    ) -> Vec<Key> {
        if reply.asked != self.digest {
            // This node's keys have changed since it asked.
            return Vec::new();
        }
        let known: HashSet<Key> = reply.keys.into_iter().collect();
        let missing = table.wanted_among(|key| is_in(reply.buckets, key) && !known.contains(&key));
        self.note_missing(now, from, reply.digest, missing.collect(), table)
    }

    /// Notes that a member has the group, because it claims a key. Returns true if that is news.
    pub(super) fn note_group(&mut self, from: &NodeName) -> bool {
        let peer = self.peers.get_mut(from);
        peer.is_some_and(|peer| std::mem::take(&mut peer.lacks_group))
    }

    /// Notes that a member knows a key, because it claims it. Returns the key if it counted as missing.
    pub(super) fn note_known(&mut self, from: &NodeName, key: Key) -> Option<Key> {
        let peer = self.peers.get_mut(from)?;
        peer.missing.remove(&key)?;
        if let Some(compared) = &mut peer.compared {
            // The next summary is compared in full, in case the claim is older than the last one.
            compared.mine = 0;
        }
        self.deleted.remove(&key);
        Some(key)
    }

    /// Notes all keys of this node that a member does not know. Returns those whose rank may have changed.
    fn note_missing(
        &mut self,
        now: Instant,
        from: &NodeName,
        theirs: u64,
        keys: Vec<Key>,
        table: &Table,
    ) -> Vec<Key> {
        let mut changed = Vec::new();
        let Some(peer) = self.peers.get_mut(from) else {
            return changed;
        };
        let last = peer.compared.replace(Compared {
            at: now,
            mine: self.digest,
            theirs,
        });
        let mut before = std::mem::take(&mut peer.missing);
        let mut dropped = Vec::new();
        for key in keys {
            let Some(entry) = table.get(key) else {
                continue;
            };
            let is_dropped = last.is_some_and(|last| last.at > entry.wanted_at);
            let mut missing = before.remove(&key).unwrap_or(Missing {
                since: if is_dropped { now } else { entry.wanted_at },
                is_dropped,
                is_overdue: false,
            });
            let mut waited = now.saturating_duration_since(missing.since);
            if missing.is_dropped {
                waited = waited.saturating_sub(self.skew.unwrap_or(SKEW));
            }
            if !missing.is_overdue && waited >= GRACE {
                missing.is_overdue = true;
                changed.push(key);
            }
            if missing.is_overdue && (missing.is_dropped || self.deleted.contains(&key)) {
                dropped.push((key, missing.since));
            }
            peer.missing.insert(key, missing);
        }
        // The member has learned the remaining keys.
        for key in before.into_keys() {
            self.deleted.remove(&key);
            changed.push(key);
        }
        for (key, since) in dropped {
            let has_changed = if self.counts_as_deleted(key, now - since) {
                self.deleted.insert(key)
            } else {
                self.deleted.remove(&key)
            };
            if has_changed {
                changed.push(key);
            }
        }
        changed
    }

    /// Compares the numbers of members that know the key, that have dropped it, and that have never known it. A member
    /// without any keys is more likely broken than right.
    fn counts_as_deleted(&self, key: Key, dropped_for: Duration) -> bool {
        let (mut knowing, mut dropping, mut empty, mut unaware) = (1, 0, 0, 0);
        for peer in self.peers.values().filter(|peer| peer.compared.is_some()) {
            match peer.missing.get(&key) {
                None => knowing += 1,
                Some(missing) if !missing.is_dropped => unaware += 1,
                Some(_) if peer.has_keys() => dropping += 1,
                Some(_) => empty += 1,
            }
        }
        if self.is_outdated && dropping + empty > 0 {
            return true;
        }
        if self.is_deleted(key) {
            // Members that restart forget that they have dropped the key.
            return dropping + empty + unaware >= knowing;
        }
        let is_undecided = dropping == knowing || dropping + empty > knowing;
        dropping > knowing || (is_undecided && dropped_for >= UNDECIDED_MAX)
    }

    fn schedule_round(&mut self, now: Instant) {
        if self.digest != 0 && !self.peers.is_empty() {
            self.round_at.get_or_insert(now + ROUND_INTERVAL);
        }
    }
}

fn checksum(key: Key) -> u32 {
    (hash(key) >> 32) as u32
}

pub(super) fn hash(key: Key) -> u64 {
    XxHash3_64::oneshot(&key.to_le_bytes())
}

fn bucket(key: Key) -> usize {
    (hash(key) % BUCKETS as u64) as usize
}

fn is_in(buckets: u128, key: Key) -> bool {
    buckets >> bucket(key) & 1 == 1
}
