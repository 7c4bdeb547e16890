//! Orders the samples of a batch so that its records compress well.
//!
//! An exporter lists a metric of all its containers or pods, then the next metric. In this order, each record has the long
//! identifiers of most containers. If series with the same identifier are neighbours, a record has few of them: pages of
//! cAdvisor and kube-state-metrics take half as many bytes or less.

use std::ops::Range;

use super::series::RUN_MIN;
use alloy_formats::telemetry::{LabelsRef, Sample};

/// The length from which a label with its name is a long identifier.
const IDENTIFIER_BYTES: usize = 32;

/// The order of the samples in the records of a batch: the position that each one has in the batch.
pub(super) struct Order(Box<[u32]>);

impl Order {
    /// Puts series with the same identifier next to each other. Otherwise, and without identifiers, samples stay in the order
    /// of the batch, for which the result is `None`.
    pub(super) fn group<'a>(samples: &mut Vec<Sample<'a>>) -> Option<Self> {
        if samples.len() <= RUN_MIN {
            // One record has them all.
            return None;
        }
        let shared = shared_labels(samples);
        let identifier = |sample: &Sample<'a>| {
            let own =
                pairs(sample.labels).filter(|pair| pair.len() >= IDENTIFIER_BYTES && !shared.contains(pair));
            own.max_by_key(|pair| pair.len()).unwrap_or_default()
        };
        let mut order: Vec<u32> = (0..samples.len() as u32).collect();
        order.sort_by_cached_key(|position| identifier(&samples[*position as usize]));
        if order.is_sorted() {
            return None;
        }
        *samples = order.iter().map(|position| samples[*position as usize]).collect();
        Some(Order(order.into()))
    }

    /// Returns the points of the samples in this range of the records. `points` are in the order of the batch. `None`: they
    /// are too few.
    pub(super) fn choose(&self, range: Range<usize>, points: &[(i64, f64)]) -> Option<Vec<(i64, f64)>> {
        self.0.get(range)?.iter().map(|position| points.get(*position as usize).copied()).collect()
    }

    /// Returns the number of bytes that this takes in memory.
    pub(super) fn bytes(&self) -> usize {
        size_of_val::<[u32]>(&self.0)
    }
}

/// Returns the labels that all samples have, which mostly are the target's own.
fn shared_labels<'a>(samples: &[Sample<'a>]) -> Vec<&'a [u8]> {
    let mut shared: Vec<_> = samples.first().map(|first| pairs(first.labels).collect()).unwrap_or_default();
    for sample in samples {
        shared.retain(|label| pairs(sample.labels).any(|other| other == *label));
    }
    shared
}

/// Returns the labels with their names.
fn pairs(labels: LabelsRef<'_>) -> impl Iterator<Item = &[u8]> {
    labels.packed_pairs().map(|(_, pair)| pair)
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloy_formats::telemetry::SampleBatch;

    /// Returns 200 metrics of two pods. Their node has a longer name than an identifier.
    fn batch(pods: [&str; 2]) -> SampleBatch {
        let mut batch = SampleBatch::new(0);
        for time in 0..400 {
            let name = format!("metric_{}", time / 2);
            let node = "a-node-with-a-name-that-is-longer-than-identifiers.example.org";
            batch.push(
                [("__name__", name.as_str()), ("node", node), ("uid", pods[time % 2])],
                time as i64,
                0.0,
            );
        }
        batch
    }

    #[test]
    fn series_with_the_same_identifier_are_neighbours() {
        let batch = batch(["f5898dc6-c232-b148-9e79-76ee3c6db917", "7400d28d-a526-18da-a08a-04520f6a3597"]);
        let mut samples: Vec<_> = batch.iter().collect();
        let order = Order::group(&mut samples).expect("another order");
        let second_first = (0..200).map(|pair| 2 * pair + 1).chain((0..200).map(|pair| 2 * pair));
        assert!(samples.iter().map(|sample| sample.timestamp_ms).eq(second_first));
        let points: Vec<_> = (0..400).map(|time| (time, 0.5)).collect();
        assert_eq!(order.choose(199..201, &points), Some(vec![(399, 0.5), (0, 0.5)]));
        assert_eq!(order.choose(199..201, &points[..399]), None);
        assert_eq!(order.choose(399..401, &points), None);
    }

    #[test]
    fn samples_without_identifiers_keep_their_order() {
        let batch = batch(["2", "1"]);
        let mut samples: Vec<_> = batch.iter().collect();
        assert!(Order::group(&mut samples).is_none());
        assert!(samples.iter().map(|sample| sample.timestamp_ms).eq(0..400));
        assert!(Order::group(&mut Vec::new()).is_none());
    }
}
