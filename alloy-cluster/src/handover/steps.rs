//! [`Steps`]: the keys that wait, so that one call does little work and only some claims are open.
//!
//! A worker shares its threads with the node's heartbeats, and a long call would make the node look dead. Open claims are
//! repeated, so their number must not grow when the members get slow. A key that waits for its place is like a key on a
//! node whose view is late. Without [`StepLimits`] no key waits: the agent has a thread for its heartbeats.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use super::machine::Handover;
use super::placement::Seats;
use crate::sharding::Key;

/// The limits of a handover's work.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StepLimits {
    /// The most keys that one call places, copies or reminds an owner of.
    pub keys: usize,
    /// The number of open claims, and of unconfirmed copies, at which further keys wait.
    pub open: usize,
}

impl StepLimits {
    /// The limits of a worker. A step takes about 2 ms of CPU, and repeating the open claims about 2 % of a core.
    pub const WORKER: StepLimits = StepLimits {
        keys: 1024,
        open: 4096,
    };
}

impl Default for StepLimits {
    fn default() -> Self {
        StepLimits {
            keys: usize::MAX,
            open: usize::MAX,
        }
    }
}

/// Each collection has at most one entry for each key.
#[derive(Default)]
pub(super) struct Steps {
    pub(super) limits: StepLimits,
    /// The keys that were not evaluated since they have moved.
    unplaced: BTreeSet<Key>,
    /// The keys of this node that wait for room among the open claims, each with its seats before it came here.
    unclaimed: BTreeMap<Key, Seats>,
    /// The time at which a key has last begun to wait.
    queued_at: Option<Instant>,
}

impl Steps {
    pub(super) fn is_unclaimed(&self, key: Key) -> bool {
        self.unclaimed.contains_key(&key)
    }

    #[cfg(feature = "testing")]
    pub(super) fn is_unplaced(&self, key: Key) -> bool {
        self.unplaced.contains(&key)
    }

    /// Ends the wait of a key for its claim. Returns its earlier seats if it has waited.
    pub(super) fn take_unclaimed(&mut self, key: Key) -> Option<Seats> {
        self.unclaimed.remove(&key)
    }
}

impl Handover {
    /// Limits the work of each call. The rest is done in [`handle_timeout`](Handover::handle_timeout), as far as the caller has
    /// polled its events.
    #[doc(hidden)]
    pub fn limit_steps(&mut self, limits: StepLimits) {
        assert!(limits.keys > 0 && limits.open > 0, "a step has to do work");
        self.steps.limits = limits;
    }

    /// Evaluates the keys now if they fit into this step, and otherwise in later ones.
    pub(super) fn place_soon(&mut self, now: Instant, keys: Vec<Key>) {
        if keys.len() <= self.steps.limits.keys && self.has_room_for_events() {
            for key in keys {
                self.steps.unplaced.remove(&key);
                self.place(now, key);
            }
        } else {
            self.steps.unplaced.extend(keys);
            self.steps.queued_at = Some(now);
        }
    }

    /// Evaluates a key that waits for that, because a decision about it is due.
    pub(super) fn catch_up(&mut self, now: Instant, key: Key) {
        if self.steps.unplaced.remove(&key) {
            self.place(now, key);
        }
    }

    /// Begins to own a key, as soon as there is room for its claim.
    pub(super) fn begin_soon(&mut self, now: Instant, key: Key, before: Seats) {
        if self.has_room_for_claims() {
            return self.begin(now, key, before);
        }
        self.steps.unclaimed.insert(key, before);
        self.steps.queued_at = Some(now);
    }

    /// Goes on with the keys that wait.
    pub(super) fn step(&mut self, now: Instant) {
        for _ in 0..self.steps.limits.keys {
            if !self.has_room_for_events() {
                return;
            }
            if let Some(key) = self.steps.unplaced.pop_first() {
                self.place(now, key);
            } else if self.has_room_for_claims()
                && let Some((key, before)) = self.steps.unclaimed.pop_first()
            {
                // A key that has to wait for other members is evaluated again when the wait ends.
                if self.table.is_idle(key) && self.is_mine(key) && !self.is_on_hold() {
                    self.begin(now, key, before);
                }
            } else {
                return;
            }
        }
    }

    /// Returns a time in the past if a step has work.
    pub(super) fn step_deadline(&self) -> Option<Instant> {
        let may_claim = !self.steps.unclaimed.is_empty() && self.has_room_for_claims();
        let has_work = !self.steps.unplaced.is_empty() || may_claim;
        self.steps
            .queued_at
            .filter(|_| has_work && self.has_room_for_events())
    }

    fn has_room_for_events(&self) -> bool {
        self.table.waiting_events() < self.steps.limits.keys
    }

    fn has_room_for_claims(&self) -> bool {
        self.table.claiming().len() < self.steps.limits.open
    }
}
