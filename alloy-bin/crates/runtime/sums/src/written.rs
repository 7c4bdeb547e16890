//! [`Written`]: the samples of one write of the sums.

use std::collections::HashSet;

use crate::sums::{Sum, Total};
use crate::unit::Unit;
use alloy_formats::telemetry::{
    Extras, Labels, MetricType, ResetHint, STALE_NAN, SampleBatch, shared_lane,
};

/// The usual number of samples in a batch. Receivers copy a whole batch, and this keeps that below some megabytes.
const BATCH_SAMPLES: usize = 20_000;

/// The batches of one write. They are passed on in the order of the fields.
pub(crate) struct Written {
    /// The first samples of counters. Without them, queries would miss the increases before the first write.
    pub(crate) zeros: Batches,
    pub(crate) values: Batches,
    pub(crate) markers: Batches,
    /// The number of sums that have no room in their budget.
    pub(crate) dropped: usize,
    time_ms: i64,
}

/// The samples of one sort, each batch with the families that it has metadata for.
pub(crate) struct Batches {
    all: Vec<(SampleBatch, HashSet<String>)>,
    samples: usize,
}

impl Written {
    /// Creates an empty write of at most so many sums, for the part with this name.
    pub(crate) fn new(part: &str, time_ms: i64, sums: usize) -> Self {
        let [zeros, values, markers] =
            [1, 2, 3].map(|sort| Batches::new(lane_of(part), sort, sums));
        Written {
            zeros,
            values,
            markers,
            dropped: 0,
            time_ms,
        }
    }

    /// Returns the first time after the markers of this write.
    pub(crate) fn end_ms(&self) -> i64 {
        self.time_ms + 2
    }

    /// Adds the sample with which a counter begins. One that is still at zero needs none, unless it is a part of a histogram.
    pub(crate) fn add_zero(&mut self, sum: &Sum, born_ms: i64) {
        let zero = match &sum.total {
            Some(Total::Number(total)) if *total != 0.0 || has_parts(sum) => Total::Number(0.0),
            Some(Total::Histogram(total)) if total.count() != 0.0 => {
                Total::Histogram(Box::new(total.emptied()))
            }
            _ => return,
        };
        push(
            self.zeros.of(sum),
            sum,
            &zero,
            born_ms.min(self.time_ms - 1),
        );
    }

    pub(crate) fn add_value(&mut self, sum: &Sum) {
        if let Some(total) = &sum.total {
            push(self.values.of(sum), sum, total, self.time_ms);
        }
    }

    /// Adds a staleness marker, a millisecond after the values.
    pub(crate) fn add_marker(&mut self, sum: &Sum) {
        push_marker(self.markers.of(sum), &sum.labels, self.time_ms + 1);
    }

    /// Adds the marker of another member's gauge.
    pub(crate) fn add_foreign_marker(&mut self, labels: &Labels) {
        let index = self.markers.next_index();
        push_marker(&mut self.markers.all[index].0, labels, self.time_ms + 1);
    }
}

impl Batches {
    /// Each batch is a source of its own, so that receivers recognize its series.
    fn new(lane: u64, sort: u64, sums: usize) -> Self {
        let new = |index| {
            let mut batch = SampleBatch::new(lane);
            batch.set_source(lane ^ (sort << 32 | index as u64));
            (batch, HashSet::new())
        };
        Batches {
            all: (0..sums.div_ceil(BATCH_SAMPLES)).map(new).collect(),
            samples: 0,
        }
    }

    pub(crate) fn into_batches(self) -> impl Iterator<Item = SampleBatch> {
        let batches = self.all.into_iter().map(|(batch, _)| batch);
        batches.filter(|batch| !batch.is_empty())
    }

    /// Returns the batch for a sample of a sum, with its metadata. OTLP needs the series of a histogram in one batch.
    fn of(&mut self, sum: &Sum) -> &mut SampleBatch {
        let index = match self.all.len() {
            count @ 2.. if has_parts(sum) => Unit::of(sum.labels.as_ref()).labels as usize % count,
            _ => self.next_index(),
        };
        let (batch, families) = &mut self.all[index];
        if let Some(family) = &sum.family
            && !families.contains(&family.family)
        {
            families.insert(family.family.clone());
            batch.add_metadata((**family).clone());
        }
        batch
    }

    fn next_index(&mut self) -> usize {
        self.samples += 1;
        (self.samples - 1) / BATCH_SAMPLES
    }
}

/// Returns true if receivers know that the sum is one of the series of a histogram or a summary.
fn has_parts(sum: &Sum) -> bool {
    use MetricType::{GaugeHistogram, Histogram, Summary};
    let stated = sum.family.as_ref().map(|family| family.metric_type);
    matches!(stated, Some(Histogram | GaugeHistogram | Summary))
}

/// Returns the lane of a part. It is shared, because another member may deliver the backlog of this one, or end its sums.
fn lane_of(part: &str) -> u64 {
    shared_lane(Labels::new([("part", part)]).as_ref().fingerprint())
}

fn push_marker(batch: &mut SampleBatch, labels: &Labels, time_ms: i64) {
    batch.push_labels(labels.as_ref());
    batch.push_value(time_ms, STALE_NAN);
}

fn push(batch: &mut SampleBatch, sum: &Sum, total: &Total, time_ms: i64) {
    batch.push_labels(sum.labels.as_ref());
    match total {
        Total::Number(number) => batch.push_value(time_ms, *number),
        Total::Histogram(buckets) => {
            let hint = match sum.is_counter() {
                true => ResetHint::Unknown,
                false => ResetHint::Gauge,
            };
            batch.push_value(time_ms, buckets.sum);
            batch.add_extras(Extras {
                histogram: Some(buckets.to_native(hint)),
                exemplars: Vec::new(),
            });
        }
    }
}
