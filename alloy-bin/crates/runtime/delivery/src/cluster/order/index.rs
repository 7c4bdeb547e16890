//! Finds the oldest undelivered record of each lane in a log that is behind. The index reads the log itself, so a log
//! that keeps up pays nothing for it.

use std::collections::HashMap;

use alloy_wal::{Item, Position};

use crate::sending::sender::Sender;
use crate::wal::record::{self, Flow};
use alloy_formats::telemetry::is_shared_lane;
use alloy_ownership::Backlog;

/// The most lanes in an index, as in a [`Backlog`]. A lane takes about 250 bytes.
const LANES_MAX: usize = 500_000;
/// The most pauses that are kept of a lane. A lane has a long one each time that another member owned it for a while.
const PAUSES_MAX: usize = 8;

/// The lanes with undelivered records.
#[derive(Default)]
pub(crate) struct Index {
    /// The first position that is not read yet.
    next: Position,
    lanes: HashMap<Flow, LaneRecords>,
}

/// The undelivered records of one lane and one tenant.
struct LaneRecords {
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
    /// Reads the new records of the log, and returns its backlog.
    pub(crate) async fn backlog(&mut self, log: &Sender) -> Backlog {
        let endpoint_log = &log.endpoint_log;
        // The order of spans does not matter to any receiver.
        let end = if log.options.endpoint.takes_spans {
            0
        } else {
            endpoint_log.written_end()
        };
        self.next = endpoint_log.next_to_send(self.next);
        while self.next < end {
            for item in endpoint_log.read(self.next).await {
                self.next = item.next();
                if let Item::Record(record) = item
                    && let Some(flow) = record::flow(&record.payload)
                    && (log.is_adopted || is_shared_lane(flow.lane))
                    && !endpoint_log.is_delivered(record.position)
                {
                    self.add(flow, record.position, record.stamp_ms);
                }
            }
        }
        self.lanes.retain(|_, records| {
            records.skip_delivered(|position| endpoint_log.is_delivered(position))
        });
        for (flow, stamp_ms) in log
            .gate
            .oldest_held(|position| endpoint_log.is_delivered(position))
        {
            if let Some(records) = self.lanes.get_mut(&flow) {
                records.oldest_ms = stamp_ms;
            }
        }
        let lanes =
            self.lanes
                .iter()
                .map(|(Flow { lane, .. }, records)| match is_shared_lane(*lane) {
                    true => (*lane, records.oldest_ms),
                    false => (*lane, records.last_ms),
                });
        Backlog::new(lanes, endpoint_log.state().lag_records, 0)
    }

    fn add(&mut self, flow: Flow, position: Position, stamp_ms: u64) {
        if let Some(records) = self.lanes.get_mut(&flow) {
            records.add(position, stamp_ms);
        } else if self.lanes.len() < LANES_MAX {
            self.lanes
                .insert(flow, LaneRecords::new(position, stamp_ms));
        }
    }
}

impl LaneRecords {
    fn new(position: Position, stamp_ms: u64) -> Self {
        LaneRecords {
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
    fn the_oldest_stamp_skips_the_times_in_which_other_members_owned_the_lane() {
        let stamps: Vec<u64> = (0..100).chain(500..600).chain(900..1000).collect();
        let mut records = LaneRecords::new(0, 0);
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
