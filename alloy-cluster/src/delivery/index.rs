//! [`Index`]: finds the oldest undelivered record of each key in a log that is behind. The index reads the log itself,
//! so a log that keeps up pays nothing for it.

use std::collections::HashMap;

use alloy_wal::Position;

use super::gate::Gate;
use super::types::{Flow, OpenLog, RecordHead};
use crate::Backlog;

/// The most flows in an index, as in a [`Backlog`]. A flow takes about 250 bytes.
const FLOWS_MAX: usize = 500_000;
/// The most pauses that are kept of a flow. A flow has a long one each time that another member owned it for a while.
const PAUSES_MAX: usize = 8;

/// The flows with undelivered records.
#[derive(Default)]
pub(super) struct Index {
    /// The first position that is not read yet.
    next: Position,
    newest_ms: u64,
    flows: HashMap<Flow, FlowRecords>,
}

/// The undelivered records of one flow.
struct FlowRecords {
    is_shared: bool,
    /// No undelivered record has an earlier stamp.
    oldest_ms: u64,
    last: Position,
    last_ms: u64,
    /// The longest pauses between two records, in the order of the log.
    pauses: Vec<Pause>,
}

struct Pause {
    /// The record before the pause.
    after: Position,
    /// The stamp of the record that ends the pause.
    end_ms: u64,
    length_ms: u64,
}

impl Index {
    /// Returns the first undelivered position that is not read yet.
    pub(super) fn next(&self, log: &OpenLog) -> Position {
        log.next_undelivered(self.next)
    }

    /// Returns the latest stamp that was read.
    pub(super) fn newest_ms(&self) -> u64 {
        self.newest_ms
    }

    /// Notes that all positions before `next` are read.
    pub(super) fn advance(&mut self, next: Position) {
        self.next = self.next.max(next);
    }

    pub(super) fn add(&mut self, head: &RecordHead) {
        self.newest_ms = self.newest_ms.max(head.stamp_ms);
        if let Some(records) = self.flows.get_mut(&head.flow) {
            records.add(head.position, head.stamp_ms);
        } else if self.flows.len() < FLOWS_MAX {
            let records = FlowRecords::new(head.position, head.stamp_ms, head.is_shared);
            self.flows.insert(head.flow, records);
        }
    }

    /// Returns the backlog of the log.
    ///
    /// A key that is not shared is in an adopted log if its member has left. That member may return and go on with it, so
    /// the key can be in several logs at the same time. It is reported with its newest stamp: later records wait for all
    /// of it, and the logs do not take turns record by record.
    pub(super) fn backlog(&mut self, log: &OpenLog, gate: &Gate) -> Backlog {
        let is_delivered = |position| log.is_delivered(position);
        self.flows
            .retain(|_, records| records.skip_delivered(is_delivered));
        let mut oldest = Vec::with_capacity(self.flows.len());
        for (flow, records) in &mut self.flows {
            // The time has to be exact while the record is held, or two members could wait for each other.
            if let Some(stamp_ms) = gate.oldest_held(flow, is_delivered) {
                records.oldest_ms = stamp_ms;
            }
            let stamp_ms = match records.is_shared {
                true => records.oldest_ms,
                false => records.last_ms,
            };
            oldest.push((flow.key, stamp_ms));
        }
        Backlog::new(oldest, log.cursor().lag_records, 0)
    }
}

impl FlowRecords {
    fn new(position: Position, stamp_ms: u64, is_shared: bool) -> Self {
        FlowRecords {
            is_shared,
            oldest_ms: stamp_ms,
            last: position,
            last_ms: stamp_ms,
            pauses: Vec::new(),
        }
    }

    fn add(&mut self, position: Position, stamp_ms: u64) {
        let pause = Pause {
            after: self.last,
            end_ms: stamp_ms,
            length_ms: stamp_ms.saturating_sub(self.last_ms),
        };
        (self.last, self.last_ms) = (position, stamp_ms.max(self.last_ms));
        if self.pauses.len() == PAUSES_MAX {
            let shortest = (0..PAUSES_MAX)
                .min_by_key(|index| self.pauses[*index].length_ms)
                .unwrap_or(0);
            if self.pauses[shortest].length_ms >= pause.length_ms {
                return;
            }
            self.pauses.remove(shortest);
        }
        self.pauses.push(pause);
    }

    /// Moves the oldest stamp behind the pauses that delivery has reached. Returns false if all records are delivered.
    fn skip_delivered(&mut self, is_delivered: impl Fn(Position) -> bool) -> bool {
        while self
            .pauses
            .first()
            .is_some_and(|pause| is_delivered(pause.after))
        {
            self.oldest_ms = self.oldest_ms.max(self.pauses.remove(0).end_ms);
        }
        !is_delivered(self.last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_stamp_skips_the_times_in_which_other_members_owned_the_key() {
        let stamps: Vec<u64> = (0..100).chain(500..600).chain(900..1000).collect();
        let mut records = FlowRecords::new(0, 0, true);
        for (position, stamp_ms) in (0..).zip(&stamps).skip(1) {
            records.add(position, *stamp_ms);
        }
        for (first, stamp_ms) in (0..).zip(&stamps) {
            assert!(records.skip_delivered(|position| position < first));
            let begin_of_ownership = stamp_ms / 100 * 100;
            assert!(
                (begin_of_ownership..=*stamp_ms).contains(&records.oldest_ms),
                "{first}"
            );
        }
        assert!(!records.skip_delivered(|_| true));
    }
}
