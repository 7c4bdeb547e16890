//! The checks of invariant 1 in `dispatcher/protocol.md`: the owner and the holder of a copy agree on its positions, and on
//! the records that are delivered. They exist only with the feature `testing`.

use std::collections::BTreeMap;

use super::{Copies, Work};
use crate::dispatch::backlogs::sender_state::CopyId;
use crate::dispatch::dispatcher::stream::RANGES_MAX;
use crate::dispatch::dispatcher::types::{CopySize, OpenLog};
use crate::dispatch::dispatcher::wire::RecordBatch;
use crate::membership::NodeName;

/// The state that each copy must have when its last batch is stored.
#[derive(Default)]
pub(super) struct Checks(BTreeMap<CopyId, Expected>);

/// The numbers of records in a copy, and of those at its beginning that the owner has delivered.
#[derive(Clone, Copy)]
struct Expected {
    records: u64,
    delivered: u64,
}

/// Checks a batch on the owner's side. `delivered` is the number of records that were delivered before it was made.
pub(in crate::dispatch::dispatcher) fn check_batch(
    me: &NodeName,
    batch: &RecordBatch,
    log: &OpenLog,
    delivered: u64,
) {
    let id = batch.id;
    assert!(
        batch.first <= batch.from && batch.end() <= log.end(),
        "{me}: dispatcher invariant 1 (a copy keeps the positions of its original) is broken: a batch of copy {id:016x} is outside its log"
    );
    let mut reported = 0;
    for range in &batch.delivered {
        assert!(
            log.next_undelivered(range.start) >= range.end,
            "{me}: dispatcher invariant 1 (the owner reports what it has delivered) is broken: {range:?} of copy {id:016x} is not delivered"
        );
        reported += range.end - range.start;
    }
    assert!(
        reported >= delivered || batch.delivered.len() == RANGES_MAX,
        "{me}: dispatcher invariant 1 (the owner reports what it has delivered) is broken: copy {id:016x} hears of {reported} of {delivered} records"
    );
}

impl Copies {
    /// Notes the state that a batch has to leave on the holder's disk.
    pub(super) fn expect_stored(&mut self, batch: &RecordBatch) {
        let before = self.by_id.get(&batch.id).map(|copy| copy.size.records);
        // Later ranges may lie beyond the window of the copy.
        let ranges = batch.delivered.iter();
        let leading = ranges.filter(|range| range.contains(&batch.first));
        let delivered_end = leading.map(|range| range.end).max().unwrap_or(batch.first);
        let expected = Expected {
            records: before.unwrap_or(0).max(batch.end() - batch.first),
            delivered: delivered_end.min(batch.end()) - batch.first,
        };
        self.checks.0.retain(|id, _| self.by_id.contains_key(id));
        self.checks.0.insert(batch.id, expected);
    }

    /// Checks the copy that the caller has written. So this also finds the caller's faults.
    pub(super) fn check_stored(&self, me: &NodeName, id: CopyId, size: CopySize) {
        let work = self.by_id.get(&id).map(|copy| copy.work);
        if !matches!(work, Some(Work::Storing { .. })) {
            return;
        }
        let Expected { records, delivered } = self.checks.0[&id];
        assert!(
            size.records == records,
            "{me}: dispatcher invariant 1 (a copy keeps the positions of its original) is broken: copy {id:016x} has {} records instead of {records}",
            size.records
        );
        assert!(
            size.acknowledged >= delivered,
            "{me}: dispatcher invariant 1 (the holder acknowledges what the owner has delivered) is broken: copy {id:016x} has acknowledged {} of {delivered} records",
            size.acknowledged
        );
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::super::Room;
    use super::*;
    use crate::dispatch::dispatcher::context::Context;
    use crate::dispatch::dispatcher::types::{Copied, DeliveryOptions};
    use crate::dispatch::dispatcher::wire::Intent;
    use crate::membership::Node;

    /// Lets a holder store the positions 10 to 14, of which the owner has delivered two, with this result.
    fn store(records: u64, acknowledged: u64) {
        let options = DeliveryOptions::default();
        let mut context = Context::new(Instant::now(), "holder".into(), options, 0);
        let owner = Node {
            name: "owner".into(),
            address: ([10, 0, 0, 1], 1).into(),
            incarnation: 1,
        };
        let room = Room {
            logs: 1,
            used_bytes: 0,
            limit_bytes: 1000,
            segment_bytes: 0,
            is_writable: true,
            is_handing_over: false,
        };
        let batch = RecordBatch {
            id: 1,
            sequence: 1,
            intent: Intent::Keep,
            first: 10,
            from: 10,
            backlog_bytes: 0,
            delivered: vec![0..12, 20..21],
            records: vec![Copied::Gone; 5],
        };
        let size = CopySize {
            records,
            disk_bytes: 0,
            acknowledged,
        };
        let mut copies = Copies::default();
        copies.handle_batch(&mut context, room, owner, batch);
        copies.handle_stored(&mut context, 1, Ok(size));
    }

    #[test]
    fn a_copy_that_follows_its_original_passes() {
        store(5, 2);
    }

    #[test]
    #[should_panic(expected = "has 4 records instead of 5")]
    fn a_copy_that_skips_a_position_is_found() {
        store(4, 2);
    }

    #[test]
    #[should_panic(expected = "has acknowledged 1 of 2 records")]
    fn a_holder_that_keeps_a_delivered_record_is_found() {
        store(5, 1);
    }
}
