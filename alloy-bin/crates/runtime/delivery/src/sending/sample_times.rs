//! The times of the samples that one tenant has in its lanes. Prometheus and Mimir refuse a sample that is an hour older
//! than the tenant's newest one, so no lane may run far ahead of another in a backlog.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use alloy_wal::Position;
use tokio::sync::Notify;

use alloy_ownership::lock;

/// The most time by which a record may be ahead of one that is in a lane: half of what the stores allow.
const LEAD_MS: i64 = 30 * 60 * 1000;
/// Records that were accepted within this time are no backlog. Their samples differ because a source has another clock,
/// and waiting for each of them would slow all others down.
pub(crate) const TOGETHER_MS: u64 = 10_000;

/// The times of one record.
#[derive(Clone, Copy)]
pub(crate) struct Times {
    /// The time of its newest sample.
    pub(crate) sample_ms: i64,
    /// The time when the log accepted it.
    pub(crate) stamp_ms: u64,
}

/// The records in the lanes of one tenant.
pub(super) struct SampleTimes {
    /// The stamp and the index of the lane of each record. The sender's memory limit bounds their number.
    records: Mutex<BTreeMap<(i64, Position), (u64, usize)>>,
    /// Notified when the oldest record leaves.
    pub(super) advanced: Notify,
    together_ms: u64,
}

/// The entry of a record. It is removed when this is dropped.
pub(super) struct Entry {
    all: Arc<SampleTimes>,
    key: (i64, Position),
}

impl SampleTimes {
    pub(super) fn new(together_ms: u64) -> Arc<Self> {
        Arc::new(SampleTimes {
            records: Mutex::default(),
            advanced: Notify::new(),
            together_ms,
        })
    }

    pub(super) fn add(self: &Arc<Self>, position: Position, times: Times, lane: usize) -> Entry {
        let key = (times.sample_ms, position);
        lock(&self.records).insert(key, (times.stamp_ms, lane));
        let all = self.clone();
        Entry { all, key }
    }

    /// Returns the index of the lane with the oldest samples, if a record with these times has to wait for them.
    pub(super) fn lane_behind(&self, times: Times) -> Option<usize> {
        let records = lock(&self.records);
        let ((sample_ms, _), (stamp_ms, lane)) = records.first_key_value()?;
        let is_ahead = times.sample_ms.saturating_sub(*sample_ms) > LEAD_MS
            && times.stamp_ms.saturating_sub(*stamp_ms) >= self.together_ms;
        is_ahead.then_some(*lane)
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        let mut records = lock(&self.all.records);
        if records.keys().next() == Some(&self.key) {
            self.all.advanced.notify_one();
        }
        records.remove(&self.key);
    }
}
