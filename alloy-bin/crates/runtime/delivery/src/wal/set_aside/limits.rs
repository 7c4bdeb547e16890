//! Decides which of the records that are set aside are dropped: the oldest ones, at the limits of size and age, or all
//! of them by a command. The task of each queue drops and counts them before its next try.

use std::collections::VecDeque;
use std::time::Duration;

use alloy_wal::Position;

use crate::wal::account::TOO_OLD;
use crate::wal::endpoint_log::now_ms;
use alloy_system::Reason;

/// The most records from the oldest one that waits. Each takes 40 bytes of memory.
const RECORDS_MAX: u64 = 1 << 20;
/// The window of the log. A queue may be any number of records ahead of another.
pub(super) const WINDOW: u64 = u64::MAX / 2;
/// The records take at most this part of the limit of the endpoint's log.
const PART_OF_LOG: u64 = 2;
/// The bytes that a record usually takes beside its body.
const OVERHEAD_BYTES: u64 = 64;

const NO_ROOM: Reason = Reason::lost(
    "set_aside_full",
    "dropped the oldest data that was set aside, because it takes half of the WAL",
    "Repair the endpoint, drop the failing series or streams with a rule, or give the WAL more space.",
);
const DROPPED: Reason = Reason::lost(
    "dropped_by_command",
    "`alloy tools set-aside drop` has dropped data that was set aside",
    "Drop the failing series or streams with a rule, unless the endpoint takes them now.",
);

/// The sizes and ages of the records, in the order of the log.
#[derive(Default)]
pub(super) struct Limits {
    records: VecDeque<Stored>,
    bytes: u64,
    /// The records before this position are dropped, for this reason.
    dropped: Option<(Position, &'static Reason)>,
}

struct Stored {
    position: Position,
    stamp_ms: u64,
    bytes: u64,
}

impl Limits {
    pub(super) fn add(&mut self, position: Position, stamp_ms: u64, body_bytes: usize) {
        let bytes = body_bytes as u64 + OVERHEAD_BYTES;
        self.bytes += bytes;
        self.records.push_back(Stored {
            position,
            stamp_ms,
            bytes,
        });
    }

    /// Drops the records that are beyond a limit. Those before `first_undelivered` no longer count.
    pub(super) fn apply(
        &mut self,
        first_undelivered: Position,
        limit_bytes: u64,
        max_age: Option<Duration>,
    ) {
        let now_ms = now_ms();
        while let Some(oldest) = self.records.front() {
            let age = Duration::from_millis(now_ms.saturating_sub(oldest.stamp_ms));
            let is_full =
                self.bytes > limit_bytes / PART_OF_LOG || self.records.len() as u64 > RECORDS_MAX;
            if oldest.position >= first_undelivered {
                let reason = match max_age {
                    Some(max_age) if age > max_age => &TOO_OLD,
                    _ if is_full => &NO_ROOM,
                    _ => return,
                };
                self.dropped = Some((oldest.position + 1, reason));
            }
            self.bytes -= oldest.bytes;
            self.records.pop_front();
        }
    }

    pub(super) fn drop_all(&mut self) {
        if let Some(newest) = std::mem::take(&mut self.records).back() {
            self.dropped = Some((newest.position + 1, &DROPPED));
            self.bytes = 0;
        }
    }

    pub(super) fn reason_to_drop(&self, position: Position) -> Option<&'static Reason> {
        let (end, reason) = self.dropped?;
        (position < end).then_some(reason)
    }

    pub(super) fn has_spare_room(&self, limit_bytes: u64) -> bool {
        self.bytes < limit_bytes / PART_OF_LOG / 2 && (self.records.len() as u64) < RECORDS_MAX / 2
    }
}
