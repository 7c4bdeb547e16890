//! Remembers which series of a target's last batch were kept. The next batch mostly has the same series; then its labels
//! are not read again.

use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use super::Relabeler;
use alloy_formats::telemetry::{Lanes, SampleBatch, SeriesId};

/// The series of the last batch of each source.
#[derive(Default)]
pub(super) struct KnownSeries(Mutex<Lanes<KeptSeries>>);

struct KeptSeries {
    before: SeriesId,
    after: SeriesId,
    /// The places of the series that were kept.
    kept: Box<[Range<u32>]>,
}

impl KnownSeries {
    /// Returns the points of the series that are kept, and the value that stands for these series.
    fn keep(
        &self,
        lane: u64,
        series: SeriesId,
        points: &[(i64, f64)],
        now: Instant,
    ) -> Option<(SeriesId, Vec<(i64, f64)>)> {
        let mut lanes = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let known = lanes.get(lane, now).filter(|known| known.before == series)?;
        let kept = known.kept.iter().map(|range| points.get(range.start as usize..range.end as usize));
        Some((known.after, kept.collect::<Option<Vec<_>>>()?.concat()))
    }

    fn note(&self, lane: u64, known: KeptSeries, now: Instant) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).insert(lane, known, now);
    }
}

impl Relabeler {
    /// Does the same as [`relabel`](Relabeler::relabel). If the series of the batch are known from an earlier one, its
    /// labels are only read when somebody needs those of the result.
    pub fn relabel_known(self: &Arc<Self>, batch: &SampleBatch, now: Instant) -> SampleBatch {
        let (source, Some(series)) = (batch.source(), batch.series_id()) else {
            return self.relabel(batch, now);
        };
        if let Some((points, read)) = batch.points().zip(batch.read_series())
            && let Some((after, kept)) = self.known.keep(source, series, points, now)
        {
            self.figures.known(points.len(), kept.len());
            let (relabeler, read) = (self.clone(), read.clone());
            let read = move || relabeler.relabel(&read(), Instant::now());
            let mut kept = SampleBatch::again(batch.lane(), after, kept, Arc::new(read));
            kept.set_source(source);
            return kept;
        }
        let mut ranges: Vec<Range<u32>> = Vec::new();
        let mut kept = self.relabel_and_tell(batch, now, |place| match ranges.last_mut() {
            Some(last) if last.end as usize == place => last.end += 1,
            _ => ranges.push(place as u32..place as u32 + 1),
        });
        let after = SeriesId::new();
        kept.set_series_id(after);
        self.known.note(source, KeptSeries { before: series, after, kept: ranges.into() }, now);
        kept
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use alloy_formats::telemetry::{Labels, ReadSeries};

    use super::*;
    use crate::CacheLimit;
    use crate::tests::rules;

    #[test]
    fn known_series_are_kept_or_dropped_as_before() {
        let rules =
            rules(&["action = \"drop\"\nsource_labels = [\"n\"]\nregex = \"[357]\""]).expect("a rule");
        let none = || Labels::new::<&str, &str>([]);
        let relabeler = Arc::new(Relabeler::new(rules.clone(), none(), CacheLimit::Entries(100)));
        let whole = |turn: i64| {
            let mut batch = SampleBatch::new(3);
            (0..9).for_each(|n| batch.push([("n", n.to_string().as_str())], turn, (n * turn) as f64));
            batch
        };
        let text = |batch: &SampleBatch| -> Vec<String> {
            batch.iter().map(|one| format!("{} {} {}", one.labels, one.timestamp_ms, one.value)).collect()
        };
        let expected = |turn: i64| {
            let fresh = Relabeler::new(rules.clone(), none(), CacheLimit::Entries(100));
            text(&fresh.relabel(&whole(turn), Instant::now()))
        };
        let (id, reads) = (SeriesId::new(), Arc::new(AtomicUsize::new(0)));
        let mut first = whole(1);
        first.set_series_id(id);
        let kept = relabeler.relabel_known(&first, Instant::now());
        assert_eq!((text(&kept), kept.len()), (expected(1), 6));
        let read: ReadSeries = Arc::new({
            let reads = reads.clone();
            move || {
                reads.fetch_add(1, Ordering::Relaxed);
                whole(1)
            }
        });
        for turn in 2..4 {
            let points = whole(turn).iter().map(|one| (one.timestamp_ms, one.value)).collect();
            let batch = SampleBatch::again(3, id, points, read.clone());
            let again = relabeler.relabel_known(&batch, Instant::now());
            assert_eq!((again.series_id(), again.len(), again.lane()), (kept.series_id(), 6, 3));
            assert_eq!(reads.load(Ordering::Relaxed), turn as usize - 2, "nobody has needed the labels");
            assert_eq!(text(&again), expected(turn));
        }
        let processed = relabeler.figures.processed.load(Ordering::Relaxed);
        assert!(processed >= 27, "{processed}");
        let other = SampleBatch::again(3, SeriesId::new(), vec![(9, 1.0); 9], read);
        assert_eq!(
            relabeler.relabel_known(&other, Instant::now()).len(),
            6,
            "another value: the labels are read"
        );
    }
}
