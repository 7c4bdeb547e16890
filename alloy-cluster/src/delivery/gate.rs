//! [`Gate`]: holds the records of one log for which another log has older records of the same key. A held record stays
//! on the disk, and the records behind it go on.

use std::collections::{HashMap, VecDeque};

use alloy_wal::Position;

use super::types::{Flow, RecordHead};
use crate::Key;

/// The held records of one log. The window of the log limits their number.
#[derive(Default)]
pub(super) struct Gate {
    held: HashMap<Flow, HeldFlow>,
}

struct HeldFlow {
    /// The positions and stamps of the records, in their order. Never empty.
    records: VecDeque<(Position, u64)>,
    /// The record that is delivered last among the flow's records before the held ones.
    after: Option<Position>,
}

impl Gate {
    /// Returns true if the record may be sent, and holds it otherwise. `is_oldest` is true if no other log has an older
    /// record of its key.
    pub(super) fn passes(
        &mut self,
        head: &RecordHead,
        after: Option<Position>,
        is_oldest: bool,
    ) -> bool {
        if is_oldest && !self.held.contains_key(&head.flow) {
            return true;
        }
        let held = self.held.entry(head.flow).or_insert_with(|| HeldFlow {
            records: VecDeque::new(),
            after,
        });
        held.records.push_back((head.position, head.stamp_ms));
        false
    }

    /// Returns the held records that may be sent now, in the order of the log.
    pub(super) fn release(&mut self, is_oldest: impl Fn(Key, u64) -> bool) -> Vec<Position> {
        let mut released = Vec::new();
        self.held.retain(|flow, held| {
            while let Some(&(position, stamp_ms)) = held.records.front()
                && is_oldest(flow.key, stamp_ms)
            {
                held.records.pop_front();
                held.after = Some(position);
                released.push(position);
            }
            !held.records.is_empty()
        });
        released.sort_unstable();
        released
    }

    /// Returns the stamp of the flow's oldest undelivered record, if that is held.
    pub(super) fn oldest_held(
        &self,
        flow: &Flow,
        is_delivered: impl Fn(Position) -> bool,
    ) -> Option<u64> {
        let held = self.held.get(flow)?;
        let (_, stamp_ms) = held.records.front()?;
        held.after.is_none_or(is_delivered).then_some(*stamp_ms)
    }

    pub(super) fn is_holding(&self) -> bool {
        !self.held.is_empty()
    }

    pub(super) fn held_records(&self) -> u64 {
        let flows = self.held.values();
        flows.map(|held| held.records.len() as u64).sum()
    }
}
