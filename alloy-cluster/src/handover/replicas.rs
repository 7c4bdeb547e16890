//! Copies of the state on the successor. They are sent in batches, and sent again if they are not
//! acknowledged.
//!
//! If the members save their states, the next member in rank gets a second copy, for which nothing waits. So a state
//! survives when its owner and its successor fail together.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use super::entry::{Held, Source};
use super::machine::Handover;
use super::types::Version;
use super::wire::{AnswerKind, MESSAGE_BYTES, Message, StateCopy};
use crate::{Key, NodeName};

/// Time after which a batch without an acknowledgement is sent again.
const RESEND_AFTER: Duration = Duration::from_secs(1);
/// Largest number of batches that wait for an acknowledgement. The keys of older batches are sent
/// again.
const BATCHES_MAX: usize = 256;

/// The keys whose current states the successors do not have yet.
#[derive(Default)]
pub(super) struct Replicas {
    changed: BTreeSet<Key>,
    sent: BTreeMap<Key, (Version, Instant)>,
    acknowledged: BTreeMap<Key, Version>,
    batches: BTreeMap<u64, Batch>,
    next_batch: u64,
    flushed_at: Option<Instant>,
    pub(super) flush_at: Option<Instant>,
}

struct Batch {
    to: NodeName,
    versions: Vec<(Key, Version)>,
}

impl Replicas {
    /// Returns the newest version of the key's state that its successor has.
    pub(super) fn acknowledged(&self, key: Key) -> Option<Version> {
        self.acknowledged.get(&key).copied()
    }

    /// Discards what was sent for a key, because it has another successor or another owner.
    pub(super) fn forget_key(&mut self, key: Key) {
        self.sent.remove(&key);
        self.acknowledged.remove(&key);
    }
}

impl Replicas {
    /// Discards the acknowledged versions of unknown keys.
    pub(super) fn forget_keys(&mut self, is_gone: impl Fn(&Key) -> bool) {
        self.acknowledged.retain(|key, _| !is_gone(key));
    }
}

impl Handover {
    /// Marks the state of a key to be sent to its successor.
    pub(super) fn mark_changed(&mut self, now: Instant, key: Key) {
        let interval = self.options.replicate_interval;
        let replicas = &mut self.replicas;
        replicas.changed.insert(key);
        if replicas.flush_at.is_none() {
            let earliest = replicas.flushed_at.map_or(now, |at| at + interval);
            replicas.flush_at = Some(earliest.max(now));
        }
    }

    pub(super) fn replicate(&mut self, now: Instant) {
        if self.replicas.flush_at.is_none_or(|at| at > now) {
            return;
        }
        self.replicas.flush_at = None;
        self.replicas.flushed_at = Some(now);
        let mut outgoing: BTreeMap<NodeName, Vec<(Key, StateCopy)>> = BTreeMap::new();
        let entries = &self.entries;
        let sent = &mut self.replicas.sent;
        self.replicas.changed.retain(|key| {
            let Some(entry) = entries.get(key) else {
                return false;
            };
            let (Some(held), Some(keeper)) = (&entry.copy, entry.keeper(&self.me)) else {
                return false;
            };
            if !entry.acts() || held.copy.state.is_none() {
                return false;
            }
            let is_in_flight = sent.get(key).is_some_and(|(version, at)| {
                *version == held.copy.version && now < *at + RESEND_AFTER
            });
            if !is_in_flight {
                sent.insert(*key, (held.copy.version, now));
                outgoing
                    .entry(keeper.clone())
                    .or_default()
                    .push((*key, held.copy.clone()));
            }
            true
        });
        let changed = &self.replicas.changed;
        self.replicas.sent.retain(|key, _| changed.contains(key));
        if self.restart.saves_states() {
            self.add_second_copies(&mut outgoing);
        }
        for (to, copies) in outgoing {
            self.send_batches(&to, copies);
        }
        if !self.replicas.changed.is_empty() {
            self.replicas.flush_at = Some(now + self.options.replicate_interval);
        }
    }

    fn add_second_copies(&self, outgoing: &mut BTreeMap<NodeName, Vec<(Key, StateCopy)>>) {
        for (keeper, copies) in outgoing.clone() {
            for (key, copy) in copies {
                let mut ranked = self.first_ranked(key, 3).into_iter();
                if let Some(second) = ranked.find(|name| *name != self.me && *name != keeper) {
                    outgoing.entry(second).or_default().push((key, copy));
                }
            }
        }
    }

    /// Sends the states again after a change of the view, because their second copies may belong to other members.
    pub(super) fn renew_second_copies(&mut self, now: Instant) {
        if self.restart.saves_states() {
            let acting = self.entries.iter().filter(|(_, entry)| entry.acts());
            for key in acting.map(|(key, _)| *key).collect::<Vec<Key>>() {
                self.mark_changed(now, key);
            }
        }
    }

    fn send_batches(&mut self, to: &NodeName, copies: Vec<(Key, StateCopy)>) {
        let mut copies = copies.into_iter().peekable();
        while copies.peek().is_some() {
            let mut bytes = 0;
            let mut some = Vec::new();
            while bytes < MESSAGE_BYTES
                && let Some((key, copy)) = copies.next()
            {
                bytes += copy.bytes();
                some.push((key, copy));
            }
            let replicas = &mut self.replicas;
            let batch = replicas.next_batch;
            replicas.next_batch += 1;
            if replicas.batches.len() >= BATCHES_MAX {
                replicas.batches.pop_first();
            }
            let versions = some
                .iter()
                .map(|(key, copy)| (*key, copy.version))
                .collect();
            replicas.batches.insert(
                batch,
                Batch {
                    to: to.clone(),
                    versions,
                },
            );
            self.outbox.message(
                to,
                Message::Replicate {
                    batch,
                    copies: some,
                },
            );
        }
    }

    pub(super) fn handle_replicated(&mut self, from: &NodeName, batch: u64) {
        let Some(batch) = self
            .replicas
            .batches
            .remove(&batch)
            .filter(|batch| batch.to == *from)
        else {
            return;
        };
        for (key, version) in batch.versions {
            let Some(entry) = self.entries.get(&key) else {
                continue;
            };
            // An acknowledgement from an earlier term of this node says nothing about the current
            // state.
            let is_of_this_term = entry
                .version()
                .is_some_and(|newest| newest.term == version.term);
            if entry.keeper(&self.me) != Some(from) || !is_of_this_term {
                continue;
            }
            let newest = self.replicas.acknowledged.entry(key).or_default();
            *newest = version.max(*newest);
            if entry.version() == Some(version) {
                self.replicas.changed.remove(&key);
            }
        }
    }

    pub(super) fn handle_copies(
        &mut self,
        now: Instant,
        from: &NodeName,
        batch: u64,
        copies: Vec<(Key, StateCopy)>,
    ) {
        let mut are_all_kept = true;
        for (key, copy) in copies {
            let term = copy.version.term;
            let acts = self.entries.get(&key).is_some_and(|entry| entry.acts());
            // If two members act on one key, this copy is ignored. The reminder to the owner
            // resolves the conflict after one of them has stopped.
            if !acts && self.has_room_for(key) {
                let held = Held {
                    copy,
                    source: Source::Replica { heard: Some(now) },
                };
                self.keep_if_newer(now, key, held);
            }
            let kept = self
                .entries
                .get(&key)
                .and_then(|entry| entry.copy.as_ref())
                .map(|held| &held.copy);
            let is_kept = !acts && kept.is_some_and(|kept| kept.version.term == term);
            are_all_kept &= is_kept;
            if let Some(newer) = kept
                .filter(|kept| !acts && kept.version.term > term)
                .cloned()
            {
                // The sender acts on an old state, and a newer one exists. The answer makes it
                // continue from the newer one.
                self.outbox.answer(from, key, AnswerKind::Idle, Some(newer));
            }
        }
        // IMPORTANT: the sender relies on this acknowledgement. Without it, the states of the batch
        // are sent again.
        if are_all_kept {
            self.outbox.message(from, Message::Replicated { batch });
        }
    }
}
