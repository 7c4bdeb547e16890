//! Orders the samples of a batch so that its records compress well.
//!
//! An exporter lists a metric of all its containers or pods, then the next metric. In this order, each record has the long
//! identifiers of most containers. If series with the same identifier are neighbours, a record has few of them: pages of
//! cAdvisor and kube-state-metrics take half as many bytes or less.

use super::series::RUN_MIN;
use alloy_formats::telemetry::{LabelsRef, Sample};

/// The length from which a label with its name is a long identifier.
const IDENTIFIER_BYTES: usize = 32;

/// Puts series with the same identifier next to each other; otherwise samples keep their order. Each sample comes with its
/// place, and the result has the places and the samples in the new order.
pub(super) fn sort_by_identifier<'a>(mut samples: Vec<(u32, Sample<'a>)>) -> (Vec<u32>, Vec<Sample<'a>>) {
    // Otherwise one record has them all.
    if samples.len() > RUN_MIN {
        let shared = shared_labels(&samples);
        samples.sort_by_cached_key(|(_, sample)| {
            let own =
                pairs(sample.labels).filter(|pair| pair.len() >= IDENTIFIER_BYTES && !shared.contains(pair));
            own.max_by_key(|pair| pair.len()).unwrap_or_default()
        });
    }
    samples.into_iter().unzip()
}

/// Returns the long labels that all samples have, which mostly are the target's own.
fn shared_labels<'a>(samples: &[(u32, Sample<'a>)]) -> Vec<&'a [u8]> {
    let mut shared: Vec<_> =
        samples.first().map(|(_, first)| pairs(first.labels).collect()).unwrap_or_default();
    // Only identifiers matter.
    shared.retain(|label| label.len() >= IDENTIFIER_BYTES);
    for (_, sample) in samples {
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
        let (places, samples) = sort_by_identifier((0..).zip(batch.iter()).collect());
        let second_first: Vec<u32> =
            (0..200).map(|pair| 2 * pair + 1).chain((0..200).map(|pair| 2 * pair)).collect();
        assert_eq!(places, second_first);
        assert!(samples.iter().map(|sample| sample.timestamp_ms as u32).eq(second_first));
    }

    #[test]
    fn samples_without_identifiers_keep_their_order() {
        let batch = batch(["2", "1"]);
        let (places, _) = sort_by_identifier((0..).zip(batch.iter()).collect());
        assert!(places.into_iter().eq(0..400));
        assert!(sort_by_identifier(Vec::new()).0.is_empty());
    }
}
