//! [`Written`]: the samples of one write of the sums.

use std::ops::Range;

use crate::kinds::Addition;
use crate::sums::{Sum, Total};
use alloy_formats::telemetry::{Extras, Labels, ResetHint, STALE_NAN, SampleBatch, shared_lane};

/// The most samples of a batch. Receivers copy a whole batch, and this keeps that below some megabytes.
const BATCH_SAMPLES: usize = 20_000;

/// The batches of one write. They are passed on in the order of the fields.
pub(crate) struct Written {
    /// The first samples of counters. Without them, queries would miss the increases before the first write.
    pub(crate) zeros: Vec<SampleBatch>,
    pub(crate) values: Vec<SampleBatch>,
    pub(crate) markers: Vec<SampleBatch>,
    /// The number of sums that have no room in their budget.
    pub(crate) dropped: usize,
    lane: u64,
    /// The first free time after the last write, and the time of this one.
    times_ms: Range<i64>,
}

impl Written {
    /// Creates an empty write for the part with this name. The range is not empty.
    pub(crate) fn new(part: &str, times_ms: Range<i64>) -> Self {
        Written {
            zeros: Vec::new(),
            values: Vec::new(),
            markers: Vec::new(),
            dropped: 0,
            lane: lane_of(part),
            times_ms,
        }
    }

    pub(crate) fn time_ms(&self) -> i64 {
        self.times_ms.end
    }

    /// Adds the sample with which a counter begins, unless it is still at zero.
    pub(crate) fn add_zero(&mut self, sum: &Sum, born_ms: i64) {
        let zero = match &sum.total {
            Some(Total::Number(total)) if *total != 0.0 => Total::Number(0.0),
            Some(Total::Histogram(total)) if total.count() != 0.0 => {
                Total::Histogram(Box::new(total.emptied()))
            }
            _ => return,
        };
        let time_ms = born_ms.clamp(self.times_ms.start, self.times_ms.end - 1);
        push(
            next_batch(&mut self.zeros, self.lane, 1),
            sum,
            &zero,
            time_ms,
        );
    }

    pub(crate) fn add_value(&mut self, sum: &Sum) {
        if let Some(total) = &sum.total {
            push(
                next_batch(&mut self.values, self.lane, 2),
                sum,
                total,
                self.times_ms.end,
            );
        }
    }

    /// Adds a staleness marker, a millisecond after the values.
    pub(crate) fn add_marker(&mut self, labels: &Labels) {
        let batch = next_batch(&mut self.markers, self.lane, 3);
        batch.push_labels(labels.as_ref());
        batch.push_value(self.times_ms.end + 1, STALE_NAN);
    }
}

/// Returns the lane of a part. It is shared, because another member may deliver the backlog of this one, or end its sums.
fn lane_of(part: &str) -> u64 {
    shared_lane(Labels::new([("part", part)]).as_ref().fingerprint())
}

/// Returns a batch with room. Each batch of a write is a source of its own, so that receivers recognize its series.
fn next_batch(batches: &mut Vec<SampleBatch>, lane: u64, kind: u64) -> &mut SampleBatch {
    if batches
        .last()
        .is_none_or(|last| last.len() == BATCH_SAMPLES)
    {
        let mut batch = SampleBatch::new(lane);
        batch.set_source(lane ^ (kind << 32 | batches.len() as u64));
        batches.push(batch);
    }
    batches.last_mut().expect("there is one")
}

fn push(batch: &mut SampleBatch, sum: &Sum, total: &Total, time_ms: i64) {
    batch.push_labels(sum.labels.as_ref());
    match total {
        Total::Number(number) => batch.push_value(time_ms, *number),
        Total::Histogram(buckets) => {
            let hint = match sum.kind.addition {
                Addition::Increases => ResetHint::Unknown,
                Addition::Values => ResetHint::Gauge,
            };
            batch.push_value(time_ms, buckets.sum);
            batch.add_extras(Extras {
                histogram: Some(buckets.to_native(hint)),
                exemplars: Vec::new(),
            });
        }
    }
}
