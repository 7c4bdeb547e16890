//! Counts the items of a log that do not arrive.

use std::sync::atomic::Ordering;

use alloy_wal::{Gap, GapReason, Position, Record};

use super::EndpointLog;
use crate::metrics::add;
use crate::wal::account::{DAMAGED, TOO_OLD};
use crate::{Piece, Rejection};

impl EndpointLog {
    /// Enters a record in the account if it is from an earlier run. Records are read in their order, and
    /// each counts once.
    pub(crate) fn found(&self, record: &Record) {
        let position = record.position;
        let is_new = || self.found_end.fetch_max(position + 1, Ordering::Relaxed) <= position;
        if position < self.opened_at && !record.payload.is_empty() && is_new() {
            self.account
                .store(Piece::decode(&record.payload).map_or(1, |(piece, _)| piece.items.into()));
        }
    }

    /// Counts items that the endpoint has taken.
    pub(crate) fn sent(&self, items: u64) {
        add(&self.metrics.sent_items, items);
        self.account.deliver(items);
    }

    /// Counts items that the endpoint refuses for good. `why` has its words.
    pub(crate) fn rejected(&self, items: u64, reason: Rejection, why: &str) {
        self.metrics.rejected(items, reason);
        self.account.discard(&reason.loss(), items, why);
    }

    /// Counts items that are too old to be sent.
    pub(crate) fn expired(&self, items: u64) {
        add(&self.metrics.expired_items, items);
        self.account
            .discard(&TOO_OLD, items, "it was not delivered in time");
    }

    /// Drops a record that cannot be decoded.
    pub(crate) fn undecodable(&self, position: Position, items: u64, why: &str) {
        self.metrics.rejected(items, Rejection::Other);
        self.account.read(items);
        self.account
            .discard(&DAMAGED, items, format_args!("at {position}, {why}"));
        self.acknowledge(position);
    }

    /// Reports records that cannot be read, and acknowledges them so that they are not read again. Their items are
    /// counted by [`EndpointLog::caught_up`].
    pub(crate) fn lost(&self, gap: Gap) {
        let records = gap.positions.end - gap.positions.start;
        if gap.reason == GapReason::Damaged {
            self.has_damage.store(true, Ordering::Relaxed);
            self.account.discard(
                &DAMAGED,
                0,
                format_args!("{records} records, from position {}", gap.positions.start),
            );
        } else if gap.reason == GapReason::Dropped {
            self.report_dropped(records);
        }
        self.acknowledge_all(gap.positions);
    }

    /// Reports records that the age limit has dropped. Their items are counted by [`EndpointLog::caught_up`].
    pub(crate) fn report_dropped(&self, records: u64) {
        self.account.discard(
            &TOO_OLD,
            0,
            format_args!("the WAL has dropped {records} records"),
        );
    }

    /// Counts the items of records that are gone. The reader has reached the end that the log had with `stored` items,
    /// so it will never see those that it has not seen yet.
    pub(crate) fn caught_up(&self, stored: u64) {
        let items = self.account.unread(stored);
        if items == 0 {
            return;
        }
        let reason = match self.has_damage.swap(false, Ordering::Relaxed) {
            true => &DAMAGED,
            false if self.state().dropped_records > 0 => &TOO_OLD,
            false => return,
        };
        self.account.read(items);
        self.account
            .discard(reason, items, "the records were gone before they were sent");
    }
}
