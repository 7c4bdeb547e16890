//! Copies of the state on the successor. They are sent in batches, and sent again if they are not
//! acknowledged.
//!
//! If the members save their states, the next member in rank gets a second copy, for which nothing waits. So a state
//! survives when its owner and its successor fail together. If too few members are active for these two copies, joining
//! members get them, because they take the keys when the active ones have stopped.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use super::placement::Placer;
use super::send_queue::SendQueue;
use super::steps::StepLimits;
use super::table::Entries;
use super::types::Version;
use super::wire::{MESSAGE_BYTES, Message, StateCopy};
use crate::membership::{NodeName, Phase, View};
use crate::sharding::Key;
use crate::sweep::Sweep;
use crate::timeouts::{ABSENCE_TIMEOUT, CONFIRM_TIMEOUT, TICK};

/// Largest number of batches that wait for an acknowledgement. The keys of older batches are sent
/// again.
const BATCHES_MAX: usize = 256;
/// Number of other members that have a saved state.
const SAVED_COPIES: usize = 2;

/// The states that one round sends, each with the member that keeps its copy, if there is one.
type Due = Vec<(Key, Option<NodeName>, StateCopy)>;

/// The keys whose current states the successors do not have yet.
#[derive(Default)]
pub(super) struct Replicas {
    interval: Duration,
    changed: BTreeSet<Key>,
    sent: BTreeMap<Key, (Version, Instant)>,
    acknowledged: BTreeMap<Key, Version>,
    batches: BTreeMap<u64, Batch>,
    next_batch: u64,
    flushed_at: Option<Instant>,
    flush_at: Option<Instant>,
    sweep: Sweep,
    /// True while the next copies wait for the acknowledgement of earlier ones.
    is_congested: bool,
    /// The joining members that get saved states in place of active ones.
    joining: Vec<NodeName>,
}

struct Batch {
    to: NodeName,
    sent_at: Instant,
    versions: Vec<(Key, Version)>,
}

impl Replicas {
    pub(super) fn new(interval: Duration) -> Self {
        Replicas {
            interval,
            ..Replicas::default()
        }
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.flush_at
    }

    pub(super) fn follow_view(&mut self, view: &View, me: &NodeName) {
        let others_in = |phase| {
            let members = view.members().iter().filter(move |one| one.phase == phase);
            members.map(|one| &one.node.name).filter(|name| *name != me)
        };
        let lacking = SAVED_COPIES.saturating_sub(others_in(Phase::Active).count());
        self.joining = others_in(Phase::Joining).take(lacking).cloned().collect();
    }

    /// Returns true if a joining member gets saved states.
    pub(super) fn has_joining(&self) -> bool {
        !self.joining.is_empty()
    }

    /// Returns the newest version of the key's state that its successor has.
    pub(super) fn acknowledged(&self, key: Key) -> Option<Version> {
        self.acknowledged.get(&key).copied()
    }

    /// Discards what was sent for a key, because it has another successor or another owner.
    pub(super) fn forget_key(&mut self, key: Key) {
        self.sent.remove(&key);
        self.acknowledged.remove(&key);
    }

    /// Sends the state of a key again, whatever was sent before.
    pub(super) fn restart(&mut self, now: Instant, key: Key) {
        self.forget_key(key);
        self.mark_changed(now, key);
    }

    /// Marks the state of a key to be sent to its successor.
    pub(super) fn mark_changed(&mut self, now: Instant, key: Key) {
        self.changed.insert(key);
        let earliest = self.flushed_at.map_or(now, |at| at + self.interval);
        self.flush_at.get_or_insert(earliest.max(now));
    }

    /// Returns the changed states, if it is time. The caller passes them to [`Self::send`].
    pub(super) fn take_due(
        &mut self,
        now: Instant,
        limits: StepLimits,
        me: &NodeName,
        entries: &Entries,
    ) -> Option<Due> {
        self.flush_at.take_if(|at| *at <= now)?;
        self.flushed_at = Some(now);
        self.forget_lost_batches(now);
        self.is_congested = self.open_copies(now) >= limits.open;
        if self.is_congested {
            self.flush_at = Some(now + TICK);
            return None;
        }
        let mut due = Due::new();
        for key in self
            .sweep
            .take(limits.keys, |from| self.changed.range(from..))
        {
            let Some((keeper, copy)) = copy_to_send(me, entries, key) else {
                self.changed.remove(&key);
                continue;
            };
            if keeper.is_none() {
                self.changed.remove(&key);
                due.push((key, None, copy.clone()));
                continue;
            }
            let is_in_flight = self.sent.get(&key).is_some_and(|(version, at)| {
                *version == copy.version && now < *at + CONFIRM_TIMEOUT
            });
            if !is_in_flight {
                self.sent.insert(key, (copy.version, now));
                due.push((key, keeper.cloned(), copy.clone()));
            }
        }
        Some(due)
    }

    /// Sends the states, and plans the next round. With a placer, further members get the copies of saved states.
    pub(super) fn send(
        &mut self,
        now: Instant,
        due: Due,
        me: &NodeName,
        placer: Option<&Placer>,
        queue: &mut SendQueue,
    ) {
        let mut outgoing = BTreeMap::<NodeName, Vec<_>>::new();
        for (key, keeper, copy) in due {
            let mut add = |to| outgoing.entry(to).or_default().push((key, copy.clone()));
            if let Some(placer) = placer {
                let mut ranked = placer.first_ranked(key, 1 + SAVED_COPIES).into_iter();
                let second = ranked.find(|name| name != me && Some(name) != keeper.as_ref());
                second.into_iter().for_each(&mut add);
                self.joining.iter().cloned().for_each(&mut add);
            }
            keeper.into_iter().for_each(add);
        }
        for (to, copies) in outgoing {
            self.send_batches(now, &to, copies, queue);
        }
        if self.sweep.is_midway() {
            self.flush_at = Some(now);
            return;
        }
        self.sent.retain(|key, _| self.changed.contains(key));
        if !self.changed.is_empty() {
            self.flush_at = Some(now + self.interval);
        }
    }

    /// Forgets the batches whose acknowledgements were lost. Their keys were sent again long ago.
    fn forget_lost_batches(&mut self, now: Instant) {
        while let Some(oldest) = self.batches.first_entry()
            && now >= oldest.get().sent_at + ABSENCE_TIMEOUT
        {
            oldest.remove();
        }
    }

    /// Returns the number of copies whose acknowledgement is still expected.
    fn open_copies(&self, now: Instant) -> usize {
        let newest = self.batches.values().rev();
        let open = newest.take_while(|batch| now < batch.sent_at + CONFIRM_TIMEOUT);
        open.map(|batch| batch.versions.len()).sum()
    }

    fn send_batches(
        &mut self,
        now: Instant,
        to: &NodeName,
        all: Vec<(Key, StateCopy)>,
        queue: &mut SendQueue,
    ) {
        let mut all = all.into_iter().peekable();
        while all.peek().is_some() {
            let mut bytes = 0;
            let mut copies = Vec::new();
            let mut versions = Vec::new();
            while bytes < MESSAGE_BYTES
                && let Some((key, copy)) = all.next()
            {
                bytes += copy.bytes();
                versions.push((key, copy.version));
                copies.push((key, copy));
            }
            let batch = self.next_batch;
            self.next_batch += 1;
            queue.message(to, Message::Replicate { batch, copies });
            // A joining member may not have the group yet. Its silence must not delay the copies for the successors.
            if self.joining.contains(to) {
                continue;
            }
            if self.batches.len() >= BATCHES_MAX {
                self.batches.pop_first();
            }
            self.batches.insert(
                batch,
                Batch {
                    to: to.clone(),
                    sent_at: now,
                    versions,
                },
            );
        }
    }

    pub(super) fn acknowledge(
        &mut self,
        from: &NodeName,
        batch: u64,
        me: &NodeName,
        entries: &Entries,
    ) {
        let Some(batch) = self
            .batches
            .remove(&batch)
            .filter(|batch| batch.to == *from)
        else {
            return;
        };
        if self.is_congested {
            self.flush_at = self.flushed_at;
        }
        for (key, version) in batch.versions {
            // An acknowledgement from an earlier term of this node says nothing about the current state.
            if let Some(entry) = entries.get(&key)
                && let Some(current) = entry.version()
                && current.term == version.term
                && entry.seats.keeper(me) == Some(from)
            {
                let newest = self.acknowledged.entry(key).or_default();
                *newest = version.max(*newest);
                if current == version {
                    self.changed.remove(&key);
                }
            }
        }
    }
}

/// Returns the state of a key on which this node acts, with the member that keeps its copy, if there is one.
fn copy_to_send<'a>(
    me: &NodeName,
    entries: &'a Entries,
    key: Key,
) -> Option<(Option<&'a NodeName>, &'a StateCopy)> {
    let entry = entries.get(&key).filter(|entry| entry.acts())?;
    let held = entry
        .copy
        .as_ref()
        .filter(|held| held.copy.state.is_some())?;
    Some((entry.seats.keeper(me), &held.copy))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_without_an_answer_is_kept_for_a_minute() {
        let (start, me) = (Instant::now(), NodeName::from("a"));
        let mut replicas = Replicas::new(TICK);
        let batch = Batch {
            to: "b".into(),
            sent_at: start,
            versions: Vec::new(),
        };
        replicas.batches.insert(0, batch);
        for (age, kept) in [(ABSENCE_TIMEOUT - TICK, 1), (ABSENCE_TIMEOUT, 0)] {
            replicas.mark_changed(start + age, 7);
            replicas.take_due(start + age, StepLimits::WORKER, &me, &Entries::default());
            assert_eq!(replicas.batches.len(), kept, "after {age:?}");
        }
    }
}
