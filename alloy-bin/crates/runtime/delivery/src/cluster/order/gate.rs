//! Holds the records of one log for which another log has older records of the same lane. A held record stays on the
//! disk, and the records behind it go on.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};

use alloy_wal::Position;

use crate::wal::record::Flow;
use alloy_ownership::{Backlog, Destination};

/// The held records of one log.
pub(crate) struct Gate(Mutex<State>);

struct State {
    /// The backlogs of the endpoint's other logs on this member. `None` until they are known.
    other_logs: Option<Vec<Arc<Backlog>>>,
    destination: Option<Destination>,
    /// The window of the log limits the number of held records.
    held: HashMap<Flow, HeldLane>,
}

struct HeldLane {
    /// The positions and stamps of the records, in their order. Never empty.
    records: VecDeque<(Position, u64)>,
    /// When this record is delivered, all records of the flow before the held ones are delivered.
    after: Option<Position>,
}

impl Default for Gate {
    fn default() -> Self {
        Gate(Mutex::new(State {
            other_logs: Some(Vec::new()),
            destination: None,
            held: HashMap::new(),
        }))
    }
}

impl Gate {
    /// Makes records wait for the backlogs of other members.
    pub(crate) fn set_destination(&self, destination: Option<Destination>) {
        self.lock().destination = destination;
    }

    /// Makes all records wait for the next call of [`Gate::set_other_logs`].
    pub(crate) fn expect_other_logs(&self) {
        self.lock().other_logs = None;
    }

    pub(crate) fn set_other_logs(&self, backlogs: Vec<Arc<Backlog>>) {
        self.lock().other_logs = Some(backlogs);
    }

    /// Returns true if the other logs are known.
    pub(crate) fn is_ready(&self) -> bool {
        let state = self.lock();
        state.other_logs.is_some() && state.destination.as_ref().is_none_or(Destination::is_ready)
    }

    /// Returns true if the record may be sent, and holds it otherwise. `after` is the record that will be delivered
    /// last of those that have passed and may have this flow.
    pub(crate) fn passes(
        &self,
        flow: &Flow,
        position: Position,
        stamp_ms: u64,
        after: Option<Position>,
    ) -> bool {
        let mut state = self.lock();
        if !state.held.contains_key(flow) && state.may_send(flow.lane, stamp_ms) {
            return true;
        }
        let held = state.held.entry(flow.clone()).or_insert_with(|| HeldLane {
            records: VecDeque::new(),
            after,
        });
        held.records.push_back((position, stamp_ms));
        false
    }

    /// Returns the held records that may be sent now, in the order of the log.
    pub(crate) fn release(&self) -> Vec<Position> {
        let mut state = self.lock();
        let mut held = std::mem::take(&mut state.held);
        let mut released = Vec::new();
        held.retain(|flow, held| {
            while let Some((position, _)) = held
                .records
                .pop_front_if(|(_, stamp)| state.may_send(flow.lane, *stamp))
            {
                held.after = Some(position);
                released.push(position);
            }
            !held.records.is_empty()
        });
        state.held = held;
        released.sort_unstable();
        released
    }

    /// Returns the flows whose oldest undelivered record is held, with its stamp.
    pub(crate) fn oldest_held(&self, is_delivered: impl Fn(Position) -> bool) -> Vec<(Flow, u64)> {
        let state = self.lock();
        let first = state
            .held
            .iter()
            .filter(|(_, held)| held.after.is_none_or(&is_delivered));
        first
            .filter_map(|(flow, held)| Some((flow.clone(), held.records.front()?.1)))
            .collect()
    }

    pub(crate) fn is_holding(&self) -> bool {
        !self.lock().held.is_empty()
    }

    pub(crate) fn held_records(&self) -> usize {
        self.lock()
            .held
            .values()
            .map(|held| held.records.len())
            .sum()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no code panics while holding it")
    }
}

impl State {
    fn may_send(&self, lane: u64, stamp_ms: u64) -> bool {
        self.other_logs
            .as_ref()
            .is_some_and(|logs| !logs.iter().any(|log| log.precedes(lane, stamp_ms)))
            && self
                .destination
                .as_ref()
                .is_none_or(|destination| destination.may_send(lane, stamp_ms))
    }
}
