//! The comparison of this node's keys with those of the other members. It finds the keys that a member does not know,
//! and tells whether the member can work. `eligibility.rs` draws the conclusions.
//!
//! ```text
//!   this node                                       another member
//!   ---- summary: ability, digest of all keys ---->
//!   <--- summary ----------------------------------  equal digests, or the same as last time: done
//!   ---- buckets: 128 checksums ------------------>
//!   <--- keys: those of the buckets that differ ---
//! ```

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::time::{Duration, Instant};

use bytes::Bytes;
use twox_hash::XxHash3_64;

use super::ability::Ability;
use super::eligibility::Missing;
use super::machine::Handover;
use super::pins::Terms;
use super::wire::{Answer, AnswerKind, BUCKETS, BucketKeys, Message, Summary};
use super::zones::Agreement;
use crate::{Key, NodeName, Phase};

/// The version of the protocol from which on members compare their keys.
pub(super) const SINCE_VERSION: u8 = 3;
/// Interval at which some members are asked for their summaries.
const ROUND_INTERVAL: Duration = Duration::from_secs(2);
/// Number of members that are asked in one round, besides those that have never answered. Each of 100 members is asked
/// every 50 s, and the traffic of a node does not grow with the cluster.
const ROUND_MEMBERS: usize = 4;

/// The key sets of the other active members, as far as this node knows them.
#[derive(Default)]
pub(super) struct KeySets {
    /// The digest of this node's keys; 0 if it has none.
    pub(super) digest: u64,
    pub(super) peers: BTreeMap<NodeName, Peer>,
    pub(super) round_at: Option<Instant>,
    /// The index of the member with which the next round begins.
    next: usize,
}

/// One life of another member.
#[derive(Default)]
pub(super) struct Peer {
    incarnation: u64,
    pub(super) ability: Ability,
    pub(super) zones: Agreement,
    pub(super) compared: Option<Compared>,
    /// The keys of this node that the member does not know.
    pub(super) missing: BTreeMap<Key, Missing>,
}

/// The last comparison with a member.
#[derive(Clone, Copy)]
pub(super) struct Compared {
    pub(super) at: Instant,
    mine: u64,
    theirs: u64,
}

impl Peer {
    /// Returns true if the member has reported at least one key.
    pub(super) fn has_keys(&self) -> bool {
        self.compared.is_some_and(|compared| compared.theirs != 0)
    }
}

impl Handover {
    /// Returns the reply to a message for a group that does not exist on this node. The sender then knows that this
    /// node has none of the keys, and does not wait for it.
    pub fn reply_without_group(message: &[u8]) -> Option<Bytes> {
        let reply = match Message::decode(message).ok()? {
            Message::Claim(keys) => {
                let answers = keys.into_iter().map(|key| Answer {
                    key,
                    kind: AnswerKind::Idle,
                    copy: None,
                });
                Message::Answer(answers.collect())
            }
            Message::Answer(answers) => {
                Message::Taken(answers.iter().map(|answer| answer.key).collect())
            }
            Message::Summary(Summary {
                is_question: true, ..
            }) => Message::Summary(Summary::default()),
            _ => return None,
        };
        Some(reply.encode())
    }

    /// Notes a new set of keys of this node.
    pub(super) fn follow_keys(&mut self, now: Instant, keys: &BTreeSet<Key>) {
        self.key_sets.digest = keys.iter().fold(0, |sum, key| hash(*key).wrapping_add(sum));
        for peer in self.key_sets.peers.values_mut() {
            peer.missing.retain(|key, _| keys.contains(key));
        }
        self.eligibility.deleted.retain(|key| keys.contains(key));
        self.schedule_round(now);
    }

    /// Forgets the members that are no longer active, and asks the new ones.
    pub(super) fn follow_members(&mut self, now: Instant) {
        let view = self.view.clone();
        self.key_sets.peers.retain(|name, peer| {
            let member = view
                .member(name)
                .filter(|member| member.phase == Phase::Active);
            member.is_some_and(|member| member.node.incarnation == peer.incarnation)
        });
        for member in view
            .members()
            .iter()
            .filter(|member| member.phase == Phase::Active)
        {
            let name = &member.node.name;
            let is_new = *name != self.me && !self.key_sets.peers.contains_key(name);
            if is_new && view.understands(name, SINCE_VERSION) {
                let peer = Peer {
                    incarnation: member.node.incarnation,
                    ..Peer::default()
                };
                self.key_sets.peers.insert(name.clone(), peer);
                self.ask_for_summary(name);
            }
        }
        self.schedule_round(now);
    }

    /// Asks the next members for their summaries, if it is time.
    pub(super) fn compare_keys(&mut self, now: Instant) {
        if self.key_sets.round_at.take_if(|at| *at <= now).is_none() {
            return;
        }
        let count = self.key_sets.peers.len().max(1);
        // Each node begins at another place, so that not all ask the same member at once.
        let first = (self.key_sets.next + self.view.index_of(&self.me).unwrap_or(0)) % count;
        self.key_sets.next = (self.key_sets.next + ROUND_MEMBERS) % count;
        let mut due = Vec::new();
        for (index, (name, peer)) in self.key_sets.peers.iter().enumerate() {
            if peer.compared.is_none() || (index + count - first) % count < ROUND_MEMBERS {
                due.push(name.clone());
            }
        }
        for name in due {
            self.ask_for_summary(&name);
        }
        self.schedule_round(now);
    }

    /// Sends this node's summary to a member, which answers with its own.
    pub(super) fn ask_for_summary(&mut self, name: &NodeName) {
        if self.key_sets.digest != 0 && self.view.understands(name, SINCE_VERSION) {
            self.outbox.first(
                name,
                Message::Summary(Summary {
                    is_question: true,
                    ..self.summary(name)
                }),
            );
        }
    }

    pub(super) fn handle_summary(&mut self, now: Instant, from: &NodeName, summary: Summary) {
        if summary.is_question {
            self.outbox
                .first(from, Message::Summary(self.summary(from)));
        }
        if self.key_sets.digest != 0 && summary.your_pins != self.pins.digest(&self.me) {
            self.tell_pins(from);
        }
        if summary.digest == 0 {
            // The member may lack the group, and then cannot withdraw its pins.
            self.handle_pins(now, from, Terms::new());
        }
        self.compare_zones(now, from, summary);
        let (mine, theirs) = (self.key_sets.digest, summary.digest);
        let Some(peer) = self.key_sets.peers.get_mut(from) else {
            return;
        };
        let before = std::mem::replace(&mut peer.ability, summary.ability);
        let missing = if mine == theirs || mine == 0 {
            Some(Vec::new())
        } else if peer
            .compared
            .is_some_and(|last| (last.mine, last.theirs) == (mine, theirs))
        {
            Some(peer.missing.keys().copied().collect())
        } else if theirs == 0 {
            Some(self.wanted().collect())
        } else {
            None
        };
        match missing {
            Some(missing) => self.note_missing(
                now,
                from,
                Compared {
                    at: now,
                    mine,
                    theirs,
                },
                missing,
            ),
            None if summary.is_question => {}
            None => self.outbox.first(
                from,
                Message::Buckets {
                    digest: mine,
                    sums: self.bucket_sums(),
                },
            ),
        }
        if before.as_obstacle() != summary.ability.as_obstacle() {
            self.place_all(now);
        }
    }

    pub(super) fn handle_buckets(&mut self, from: &NodeName, digest: u64, sums: &[u32; BUCKETS]) {
        let mut buckets = 0_u128;
        for (index, (mine, theirs)) in self.bucket_sums().iter().zip(sums).enumerate() {
            // The asker has no keys in a bucket whose sum is 0.
            buckets |= u128::from(mine != theirs && *theirs != 0) << index;
        }
        let keys = self.wanted().filter(|key| is_in(buckets, *key)).collect();
        let reply = BucketKeys {
            asked: digest,
            digest: self.key_sets.digest,
            buckets,
            keys,
        };
        self.outbox.first(from, Message::Keys(reply));
    }

    pub(super) fn handle_keys(&mut self, now: Instant, from: &NodeName, reply: BucketKeys) {
        if reply.asked != self.key_sets.digest {
            // This node's keys have changed since it asked.
            return;
        }
        let known: HashSet<Key> = reply.keys.into_iter().collect();
        let missing = self
            .wanted()
            .filter(|key| is_in(reply.buckets, *key) && !known.contains(key));
        let compared = Compared {
            at: now,
            mine: reply.asked,
            theirs: reply.digest,
        };
        self.note_missing(now, from, compared, missing.collect());
    }

    /// Notes that a member knows a key, because it claims it.
    pub(super) fn note_known(&mut self, now: Instant, from: &NodeName, key: Key) {
        let Some(peer) = self.key_sets.peers.get_mut(from) else {
            return;
        };
        if peer.missing.remove(&key).is_some() {
            if let Some(compared) = &mut peer.compared {
                // The next summary is compared in full, in case the claim is older than the last one.
                compared.mine = 0;
            }
            self.eligibility.deleted.remove(&key);
            self.place(now, key);
        }
    }

    fn summary(&self, to: &NodeName) -> Summary {
        Summary {
            is_question: false,
            ability: self.failures.ability,
            digest: self.key_sets.digest,
            zones: self.zones.digest,
            your_pins: self.pins.digest(to),
        }
    }

    fn schedule_round(&mut self, now: Instant) {
        if self.key_sets.digest != 0 && !self.key_sets.peers.is_empty() {
            self.key_sets.round_at.get_or_insert(now + ROUND_INTERVAL);
        }
    }

    pub(super) fn wanted(&self) -> impl Iterator<Item = Key> {
        self.entries
            .iter()
            .filter(|(_, entry)| entry.wanted)
            .map(|(key, _)| *key)
    }

    fn bucket_sums(&self) -> Box<[u32; BUCKETS]> {
        let mut sums = Box::new([0_u32; BUCKETS]);
        for key in self.wanted() {
            let sum = &mut sums[bucket(key)];
            *sum = sum.wrapping_add((hash(key) >> 32) as u32);
        }
        sums
    }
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
