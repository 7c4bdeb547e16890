//! The samples that the component has taken, with the names of Alloy's metrics for them.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use alloy_formats::telemetry::{Collect, Lanes, Page, SampleBatch, metrics, write_metrics};

metrics! {
    /// The samples since the start, and the size of the last batch of each target.
    #[derive(Default)]
    pub(super) struct Taken {
        /// Samples taken.
        samples: AtomicU64 = counter("prometheus_remote_write_wal_samples_appended_total"),
        sizes: Mutex<Lanes<usize>>,
    }
}

impl Taken {
    /// Counts a batch. A page of a target has one sample for each series, so the sizes of the last
    /// batches are the number of active series.
    pub(super) fn note(&self, batch: &SampleBatch, now: Instant) {
        self.samples
            .fetch_add(batch.len() as u64, Ordering::Relaxed);
        let mut sizes = self.sizes.lock().unwrap_or_else(PoisonError::into_inner);
        sizes.insert(batch.source(), batch.len(), now);
    }

    pub(super) fn collect(&self, page: &mut Page, now: Instant) {
        Collect::collect(self, page);
        let mut sizes = self.sizes.lock().unwrap_or_else(PoisonError::into_inner);
        sizes.forget(now);
        write_metrics! { page,
            /// Samples in the last batches of all targets, which is the number of their series.
            gauge("prometheus_remote_write_wal_storage_active_series") = sizes.values().sum::<usize>(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn series_are_active_as_long_as_their_target_sends() {
        let (taken, begin) = (Taken::default(), Instant::now());
        let batch = |lane, samples: usize| {
            let mut batch = SampleBatch::new(lane);
            for number in 0..samples {
                batch.push([("__name__", format!("m{number}").as_str())], 1, 1.0);
            }
            batch
        };
        let check = |after: u64, appended: f64, active: f64| {
            let mut page = Page::default();
            taken.collect(&mut page, begin + Duration::from_secs(after));
            let value = |name| page.series(&format!("prometheus_remote_write_wal_{name}"))[0].1;
            assert_eq!(
                (
                    value("samples_appended_total"),
                    value("storage_active_series")
                ),
                (appended, active)
            );
        };
        taken.note(&batch(1, 3), begin);
        taken.note(&batch(2, 2), begin);
        taken.note(&batch(1, 4), begin + Duration::from_secs(60));
        check(60, 9.0, 6.0);
        check(901, 9.0, 4.0);
        check(1000, 9.0, 0.0);
    }
}
