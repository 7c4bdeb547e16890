//! [`Index`]: finds the oldest undelivered record of each key in a log that is behind. The index reads the log itself,
//! so a log that keeps up pays nothing for it.

use std::collections::HashMap;

use alloy_wal::Position;

use super::gate::Gate;
use super::types::{Flow, OpenLog, RecordHead};
use crate::dispatch::backlogs::Backlog;
use crate::dispatch::backlogs::marks::Marks;

/// The most flows in an index, as in a [`Backlog`]. A flow takes about 100 bytes.
const FLOWS_MAX: usize = 500_000;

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
    /// The stamp of the first record that was read.
    first_ms: u64,
    /// No undelivered record has an earlier stamp.
    oldest_ms: u64,
    last: Position,
    last_ms: u64,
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
            records.last = head.position;
            records.last_ms = records.last_ms.max(head.stamp_ms);
        } else if self.flows.len() < FLOWS_MAX {
            let records = FlowRecords {
                is_shared: head.is_shared,
                first_ms: head.stamp_ms,
                oldest_ms: head.stamp_ms,
                last: head.position,
                last_ms: head.stamp_ms,
            };
            self.flows.insert(head.flow, records);
        }
    }

    /// Returns the stamp by which a record is compared with the backlogs of other logs.
    ///
    /// A key that is not shared can be in several adopted logs for the same time, because each member has had it. Its
    /// records count as old as the first of them, so these logs do not take turns record by record. The own log does not
    /// report such keys, so its records follow the adopted ones by their own stamps.
    pub(super) fn rank_ms(&self, head: &RecordHead) -> u64 {
        match self.flows.get(&head.flow) {
            Some(records) if !records.is_shared => records.first_ms,
            _ => head.stamp_ms,
        }
    }

    /// Returns the backlog of the log, without its late records.
    pub(super) fn backlog(&mut self, log: &OpenLog, gate: &Gate, marks: &Marks) -> Backlog {
        let read = gate.oldest_stamps();
        let (read_end, read_ms) = gate
            .last_read()
            .map_or((0, 0), |head| (head.position + 1, head.stamp_ms));
        self.flows.retain(|flow, records| {
            read.contains_key(flow) || records.last >= read_end && !log.is_delivered(records.last)
        });
        let mut oldest = Vec::with_capacity(self.flows.len());
        for (flow, records) in &mut self.flows {
            let has_mark = records.is_shared && flow.part == 0;
            let mark = marks.find(flow.key).filter(|_| has_mark);
            let mark_ms = mark.map_or(0, |mark| mark.stamp_ms);
            records.oldest_ms = match read.get(flow) {
                // The time has to be exact while the record is held, or two members could wait for each other.
                Some(stamp_ms) => *stamp_ms,
                None if records.last_ms < mark_ms => continue,
                None => records
                    .oldest_ms
                    .max(read_ms)
                    .clamp(mark_ms, records.last_ms),
            };
            oldest.push((flow.key, records.oldest_ms));
        }
        Backlog::new(oldest, log.cursor().lag_records, 0)
    }
}
