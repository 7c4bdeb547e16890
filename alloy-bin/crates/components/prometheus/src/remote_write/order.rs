//! Orders the samples of a batch so that its records compress well.
//!
//! An exporter lists a metric of all its containers or pods, then the next metric. In this order, each record has the long
//! identifiers of most containers. If series with the same identifier are neighbours, a record has few of them: pages of
//! cAdvisor and kube-state-metrics take half as many bytes or less.

use super::series::RUN_MIN;

/// The length from which a label with its name is a long identifier.
const IDENTIFIER_BYTES: usize = 32;

/// Puts series with the same identifier next to each other; otherwise they keep their order. `labels` returns the labels of a
/// series with their names.
pub(super) fn sort_by_identifier<'a, S, L>(all: &mut [S], labels: impl Fn(&S) -> L)
where
    L: Iterator<Item = &'a [u8]>,
{
    // So few series fit into one record, so their order does not matter.
    if all.len() <= RUN_MIN {
        return;
    }
    let long = |series: &S| labels(series).filter(|label| label.len() >= IDENTIFIER_BYTES);
    // A long label that every series has identifies nothing. It usually is one of the target's labels.
    let mut shared: Vec<_> = long(&all[0]).collect();
    for series in &*all {
        shared.retain(|label| long(series).any(|other| other == *label));
    }
    all.sort_by_cached_key(|series| {
        let own = long(series).filter(|label| !shared.contains(label));
        own.max_by_key(|label| label.len()).unwrap_or_default()
    });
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
                [
                    ("__name__", name.as_str()),
                    ("node", node),
                    ("uid", pods[time % 2]),
                ],
                time as i64,
                0.0,
            );
        }
        batch
    }

    /// Returns the times of the samples in their new order.
    fn sorted(batch: &SampleBatch) -> Vec<i64> {
        let mut samples: Vec<_> = batch.iter().collect();
        sort_by_identifier(&mut samples, |sample| {
            sample.labels.packed_pairs().map(|(_, pair)| pair)
        });
        samples.iter().map(|sample| sample.timestamp_ms).collect()
    }

    #[test]
    fn series_with_the_same_identifier_are_neighbours() {
        let batch = batch([
            "f5898dc6-c232-b148-9e79-76ee3c6db917",
            "7400d28d-a526-18da-a08a-04520f6a3597",
        ]);
        let second_first = (0..200)
            .map(|pair| 2 * pair + 1)
            .chain((0..200).map(|pair| 2 * pair));
        assert_eq!(sorted(&batch), Vec::from_iter(second_first));
    }

    #[test]
    fn samples_without_identifiers_keep_their_order() {
        assert_eq!(sorted(&batch(["2", "1"])), Vec::from_iter(0..400));
        assert!(sorted(&SampleBatch::new(0)).is_empty());
    }
}
