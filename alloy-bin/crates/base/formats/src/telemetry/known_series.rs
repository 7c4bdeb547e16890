//! Batches whose series are known from an earlier batch. Their labels are only read if somebody asks for them.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use super::samples::SampleBatch;

/// Identifies the series of a batch. Batches with the same value have the same series in the same order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct SeriesId(u64);

impl SeriesId {
    /// Returns a value that no other batch of this process has.
    pub fn new() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        SeriesId(NEXT.fetch_add(1, Ordering::Relaxed))
    }
}

impl Default for SeriesId {
    fn default() -> Self {
        SeriesId::new()
    }
}

/// Returns a batch with the series of a [`SeriesId`] and any times and values.
pub type ReadSeries = Arc<dyn Fn() -> SampleBatch + Send + Sync>;

/// The samples of a batch whose labels have not been read.
#[derive(Clone)]
pub(super) struct KnownSeriesBatch {
    pub(super) points: Vec<(i64, f64)>,
    pub(super) read: ReadSeries,
    whole: OnceLock<Box<SampleBatch>>,
}

impl KnownSeriesBatch {
    pub(super) fn new(points: Vec<(i64, f64)>, read: ReadSeries) -> Box<Self> {
        Box::new(KnownSeriesBatch { points, read, whole: OnceLock::new() })
    }

    /// Returns the batch with its labels.
    pub(super) fn whole(&self) -> &SampleBatch {
        self.whole.get_or_init(|| {
            let mut batch = (self.read)();
            batch.set_points(&self.points);
            Box::new(batch)
        })
    }

    pub(super) fn into_whole(self) -> SampleBatch {
        self.whole();
        self.whole.into_inner().map_or_else(SampleBatch::default, |whole| *whole)
    }

    pub(super) fn was_read(&self) -> bool {
        self.whole.get().is_some()
    }
}

impl fmt::Debug for KnownSeriesBatch {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Recurring").field("points", &self.points).finish_non_exhaustive()
    }
}
