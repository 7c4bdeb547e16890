//! Leaves out samples from the future. After one of them, Prometheus 2 refuses everybody's samples as too old.

use alloy_formats::telemetry::{AHEAD_MS_MAX, SampleBatch};
use alloy_system::{Reason, discard, now_ns};

const AHEAD: Reason = Reason::lost(
    "timestamp_ahead",
    "samples are left out: their timestamps are more than ten minutes ahead",
    "Correct the clock of the sender or of this agent, and check that the sender's timestamps are milliseconds.",
);

/// A batch without its samples from the future.
pub(crate) struct Timely {
    pub(crate) batch: SampleBatch,
    /// The numbers of samples that were left out, and of histograms and exemplars among them.
    pub(crate) samples: u64,
    pub(crate) histograms: u64,
    pub(crate) exemplars: u64,
    /// The series and the time of the first of them.
    pub(crate) first: String,
}

impl Timely {
    /// Returns `None` if no sample of the batch is more than ten minutes ahead. Then no labels are read.
    pub(crate) fn of(batch: &SampleBatch) -> Option<Self> {
        let latest_ms = now_ns() / 1_000_000 + AHEAD_MS_MAX;
        if !batch.may_have_sample_after(latest_ms) {
            return None;
        }
        let mut timely = Timely {
            batch: SampleBatch::with_room_of(batch),
            samples: 0,
            histograms: 0,
            exemplars: 0,
            first: String::new(),
        };
        for sample in batch.iter() {
            if sample.timestamp_ms <= latest_ms {
                timely.batch.push_as(sample.labels, &sample);
                continue;
            }
            if timely.samples == 0 {
                timely.first = format!(
                    "{} has the timestamp {} ms",
                    sample.labels, sample.timestamp_ms
                );
            }
            timely.samples += 1;
            timely.histograms += u64::from(sample.histogram().is_some());
            timely.exemplars += sample
                .extras
                .map_or(0, |extras| extras.exemplars.len() as u64);
        }
        for (series, exemplars) in batch.late_exemplars() {
            timely
                .batch
                .add_late_exemplars(series.clone(), exemplars.clone());
        }
        (timely.samples > 0).then_some(timely)
    }

    /// Counts the samples that were left out. Call it when the others are taken, because a refused batch comes again.
    pub(crate) fn discard(&self) {
        discard(&AHEAD, self.samples, &self.first);
    }
}
