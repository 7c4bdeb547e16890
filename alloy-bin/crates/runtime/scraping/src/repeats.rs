//! Series that occur more than once on a page. Receivers refuse two values of one series for the
//! same time.

use std::collections::HashSet;

use alloy_formats::telemetry::SampleBatch;

/// Returns the batch with only the first sample of each series. Further samples are kept if they
/// have their own timestamps and these differ; `time_ms` is the time of samples without their own.
/// `taken` are the fingerprints of series that come from another source.
pub(super) fn without_repeats(batch: &SampleBatch, time_ms: i64, taken: &[u64]) -> SampleBatch {
    let mut seen: HashSet<u64> = taken.iter().copied().collect();
    let mut seen_at: HashSet<(u64, i64)> = HashSet::new();
    let mut kept = SampleBatch::with_room_of(batch);
    for sample in batch.iter() {
        let series = sample.labels.fingerprint();
        let is_first = seen.insert(series);
        let has_own_time = sample.timestamp_ms != time_ms;
        if if has_own_time { seen_at.insert((series, sample.timestamp_ms)) } else { is_first } {
            kept.push_as(sample.labels, &sample);
        }
    }
    kept
}
