//! [`Queue`]: the records of one log that an [`Outbox`](super::Outbox) sends next.

use std::collections::VecDeque;

use alloy_wal::{GapReason, Item, Position, Read};

use super::dispatcher::Dispatcher;
use super::record::{self, Outgoing};
use super::types::{Admission, LogName, OpenLog};

/// The most records and bytes in a request.
const REQUEST_RECORDS_MAX: usize = 256;
const REQUEST_BYTES_MAX: usize = 1 << 20;
/// The number of positions that may be acknowledged ahead of the oldest undelivered one.
const WINDOW: u64 = 65_536;

/// The reader of a log that is being sent.
#[derive(Default)]
pub(super) struct Queue {
    /// The first position that is not read yet.
    next: Position,
    /// The held records that the dispatcher has released, and that are not read again yet.
    released: VecDeque<Position>,
    records: VecDeque<(Position, Outgoing)>,
    bytes: usize,
}

impl Queue {
    /// Reads until there is a full request. Returns the number of records that are lost.
    pub(super) fn fill(
        &mut self,
        name: LogName,
        log: &OpenLog,
        dispatcher: &mut Dispatcher,
    ) -> u64 {
        if self.released.is_empty() && dispatcher.is_holding(name) {
            self.released = dispatcher.release(name).into();
        }
        let mut lost = 0;
        while !self.is_full() {
            self.next = log.next_undelivered(self.next);
            let (from, items) = match self.released.front() {
                Some(position) => (*position, 1),
                None => (self.next, REQUEST_RECORDS_MAX),
            };
            let window_end = log.next_undelivered(0) + WINDOW;
            if from >= log.end().min(window_end) {
                break;
            }
            let limit = Read {
                items: items.min((window_end - from) as usize),
                bytes: REQUEST_BYTES_MAX,
            };
            // The next call tries again.
            let Ok(items) = log.wal.read(from, limit) else {
                break;
            };
            let is_released = self.released.pop_front().is_some();
            for item in items {
                let end = item.next().min(window_end);
                lost += self.take(
                    name,
                    log,
                    item,
                    end,
                    (!is_released).then_some(&mut *dispatcher),
                );
                self.next = self.next.max(end);
            }
        }
        lost
    }

    /// Returns the records for the next request, or none if they have no room beside those of other logs.
    pub(super) fn request_after(&self, others: &[Outgoing]) -> Vec<Outgoing> {
        let other_bytes: usize = others.iter().map(|record| record.bytes.len()).sum();
        let has_room = others.len() + self.records.len() <= REQUEST_RECORDS_MAX
            && other_bytes + self.bytes <= REQUEST_BYTES_MAX;
        if !others.is_empty() && !has_room {
            return Vec::new();
        }
        let records = self.records.iter();
        records.map(|(_, record)| record.clone()).collect()
    }

    /// Acknowledges the first records.
    pub(super) fn handle_taken(&mut self, log: &OpenLog, count: usize) {
        for (position, record) in self.records.drain(..count) {
            self.bytes -= record.bytes.len();
            acknowledge(log, position..position + 1);
        }
        // The only cost of a failure is a request that is repeated after a crash.
        let _ = log.wal.note_cursors();
    }

    fn is_full(&self) -> bool {
        self.records.len() >= REQUEST_RECORDS_MAX || self.bytes >= REQUEST_BYTES_MAX
    }

    /// Queues, holds or acknowledges an item. `dispatcher` is `None` if the record was admitted before.
    fn take(
        &mut self,
        name: LogName,
        log: &OpenLog,
        item: Item,
        end: Position,
        dispatcher: Option<&mut Dispatcher>,
    ) -> u64 {
        let record = match item {
            Item::Record(record) if log.is_delivered(record.position) => return 0,
            Item::Record(record) => record,
            Item::Gap(gap) => {
                let before = log.cursor().lag_records;
                acknowledge(log, gap.positions.start..end);
                let is_lost = gap.reason != GapReason::Released;
                return u64::from(is_lost) * before.saturating_sub(log.cursor().lag_records);
            }
        };
        let position = record.position;
        let Some((head, outgoing)) = record::decode(&record) else {
            acknowledge(log, position..position + 1);
            return u64::from(!record.payload.is_empty());
        };
        let admission = dispatcher.map_or(Admission::Send, |dispatcher| {
            let after = self
                .records
                .iter()
                .rev()
                .find(|(_, queued)| queued.key == outgoing.key);
            dispatcher.admit(name, &head, after.map(|(position, _)| *position))
        });
        match admission {
            Admission::Send => {
                self.bytes += outgoing.bytes.len();
                self.records.push_back((position, outgoing));
            }
            Admission::Hold => {}
            Admission::HandedOver => acknowledge(log, position..position + 1),
        }
        0
    }
}

fn acknowledge(log: &OpenLog, positions: std::ops::Range<Position>) {
    log.wal
        .acknowledge(log.consumer, positions)
        .expect("the positions are written, and within the window");
}
