//! [`Jobs`]: the program on top of the library in a simulated member. `sources.rs` has that of this test, and the
//! agent's tests have one for its shared files.

use std::collections::BTreeSet;
use std::time::Instant;

use alloy_cluster::delivery::{Outbox, Request};
use alloy_cluster::jobs::SavedState;
use alloy_cluster::membership::Swim;
use alloy_cluster::{Handover, HandoverOptions, Key, NodeName, Phase};
use bytes::Bytes;

use super::history::{History, Process, Step};
use super::member::Time;

/// Creates the jobs of a process that starts.
pub(crate) type NewJobs = fn(Time, Process) -> Box<dyn Jobs>;

/// The parts of a member that its jobs work with.
pub(crate) struct Parts {
    pub(crate) process: Process,
    pub(crate) name: NodeName,
    pub(crate) swim: Swim,
    pub(crate) handover: Handover,
    pub(crate) outbox: Outbox,
    /// The time of day on this member's clock, at its last step.
    pub(crate) wall_ms: u64,
    pub(crate) has_large_pushes: bool,
}

pub(crate) trait Jobs {
    fn handover_options(&self) -> HandoverOptions {
        HandoverOptions::default()
    }

    /// Gives the handover its keys, and the states from the disk.
    fn restore(&mut self, time: Time, parts: &mut Parts, states: Vec<SavedState>);

    /// Returns the states that are on the disk.
    fn saved_states(&self, parts: &Parts) -> Vec<SavedState>;

    /// Returns the keys that run here.
    fn keys(&self) -> BTreeSet<Key>;

    /// Returns the progress of the keys, for a trace.
    fn describe(&self, parts: &Parts) -> String;

    /// Returns the row at which a job would start a feed with this member's state.
    fn next_row(&self, parts: &Parts, key: Key) -> Option<u64>;

    /// Starts and stops keys, and appends their new items.
    fn work(&mut self, time: Time, parts: &mut Parts, history: &mut History);

    /// Returns true if the jobs act on every input of the handover, and not only on its events.
    fn watches_handover(&self) -> bool {
        true
    }

    fn poll_request(&mut self, time: Time, parts: &mut Parts) -> Option<Request> {
        parts.outbox.poll_request(time.now())
    }

    fn handle_answer(&mut self, time: Time, parts: &mut Parts, id: u64, is_taken: bool) {
        parts.outbox.handle_answer(time.now(), id, is_taken);
    }

    /// Takes a message from the jobs of another member.
    fn handle_message(&mut self, _time: Time, _parts: &Parts, _from: &NodeName, _message: &[u8]) {}

    fn poll_message(&mut self) -> Option<(NodeName, Bytes)> {
        None
    }

    fn poll_deadline(&self) -> Option<Instant> {
        None
    }
}

impl Parts {
    /// Returns the step of an item that this process handles now.
    pub(crate) fn step(&self, time: Time) -> Step {
        Step {
            at: time.ms,
            by: self.process,
        }
    }

    pub(crate) fn phase(&self) -> Option<Phase> {
        Some(self.swim.view().member(&self.name)?.phase)
    }
}
