//! Remembers the records of each target's last batch, so that the next batch with the same series is not encoded and
//! compressed again.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use bytes::Bytes;

use super::arguments::Message;
use super::order::Order;
use alloy_delivery::{Piece, Series};
use alloy_formats::telemetry::{Lanes, SeriesId};
use alloy_formats::{PreparedRequest, SimilarRequests, pack_points};

/// Maximum size of all prepared records of an endpoint. The series of further ones are encoded each time. A series takes
/// 30 to 130 bytes, or almost none if another target has the same series apart from the target's labels.
const BYTES_MAX: usize = 256 << 20;

/// The records of the last batch of each lane.
#[derive(Default)]
pub(super) struct LastRecords {
    state: Mutex<State>,
    similar: SimilarRequests,
}

#[derive(Default)]
struct State {
    lanes: Lanes<Lane>,
    /// The size of all prepared records, without what they have in common.
    bytes: usize,
}

/// The records of one batch.
#[derive(Default)]
pub(super) struct Lane {
    /// The series of the batch, if later batches may have the same ones.
    pub(super) series: Option<(SeriesId, Message)>,
    pub(super) records: Vec<Record>,
    /// `None`: the samples have the order of the batch.
    pub(super) order: Option<Order>,
}

/// The series of a record.
#[derive(Clone)]
pub(super) struct Record {
    pub(super) fingerprint: u128,
    pub(super) samples: usize,
    /// `None`: the series came for the first time, and perhaps never again.
    pub(super) prepared: Option<PreparedRequest>,
}

impl LastRecords {
    /// Removes and returns the records of the lane's last batch. Meanwhile another batch of the lane finds none.
    pub(super) fn take(&self, lane: u64) -> Lane {
        let mut state = self.lock();
        let taken = state.lanes.remove(lane).unwrap_or_default();
        state.bytes -= taken.bytes();
        taken
    }

    /// Keeps the records of a lane for its next batch.
    pub(super) fn put(&self, lane: u64, records: Lane, now: Instant) {
        let mut state = self.lock();
        state.bytes += records.bytes();
        let removed = state.lanes.insert(lane, records, now);
        state.bytes -= removed.iter().map(Lane::bytes).sum::<usize>();
    }

    /// Prepares a record for its next points, if there is room.
    pub(super) fn prepare(&self, body: &[u8]) -> Option<PreparedRequest> {
        let bytes = self.lock().bytes + self.similar.bytes();
        if bytes < BYTES_MAX { self.similar.prepare(body) } else { None }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Lane {
    fn bytes(&self) -> usize {
        let prepared = self.records.iter().filter_map(|record| record.prepared.as_ref());
        let order = self.order.as_ref().map_or(0, Order::bytes);
        order + prepared.map(|prepared| prepared.bytes()).sum::<usize>()
    }

    /// Creates the records of a batch with the same series. `None`: a record is not prepared for them.
    pub(super) fn pieces(&self, lane: u64, points: &[(i64, f64)]) -> Option<Vec<Piece>> {
        let mut start = 0;
        let piece = |record: &Record| {
            let range = start..start + record.samples;
            start = range.end;
            match &self.order {
                Some(order) => record.piece(lane, &order.choose(range, points)?),
                None => record.piece(lane, points.get(range)?),
            }
        };
        let pieces = self.records.iter().map(piece).collect();
        if start == points.len() { pieces } else { None }
    }
}

impl Record {
    /// Returns the record with these points, if it is prepared for them.
    pub(super) fn piece(&self, lane: u64, points: &[(i64, f64)]) -> Option<Piece> {
        let body = self.prepared.as_ref()?.with_points(points)?;
        let series = Series { fingerprint: self.fingerprint, points: Bytes::from(pack_points(points)) };
        Some(Piece {
            lane,
            items: points.len() as u32,
            newest_ms: points.iter().map(|(time, _)| *time).max().unwrap_or(i64::MIN),
            tenant: None,
            origin: None,
            series: Some(series),
            body,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const MEMORY: Duration = Duration::from_secs(900);

    #[test]
    fn records_are_forgotten_when_their_target_sends_nothing() {
        let (lanes, start) = (LastRecords::default(), Instant::now());
        let record = || Record { fingerprint: 5, samples: 1, prepared: None };
        let has = |lane: u64| {
            let taken = lanes.take(lane);
            let has = !taken.records.is_empty();
            lanes.put(lane, taken, start + MEMORY);
            has
        };
        lanes.put(1, Lane { records: vec![record()], ..Lane::default() }, start);
        lanes.put(2, Lane { records: vec![record()], ..Lane::default() }, start + Duration::from_secs(1));
        lanes.put(3, Lane::default(), start + MEMORY);
        assert_eq!([1, 2].map(has), [false, true]);
    }
}
