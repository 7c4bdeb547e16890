//! Remembers which series of a group were kept, so that the rules run once for each group, and its labels are not read again.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use super::{Drops, NewRenames, Outcome, Relabeler, Renames, renames};
use alloy_formats::SharedValues;
use alloy_formats::telemetry::{ByGroup, KnownSamples, Lanes, Metadata, SampleBatch, SeriesId};

/// The results for the groups of each source.
#[derive(Default)]
pub(super) struct KnownSeries {
    sources: Mutex<Lanes<Source>>,
    renamed: Mutex<SharedValues<RenamedMetadata>>,
}

#[derive(Default)]
struct Source {
    groups: ByGroup<KeptSeries>,
    /// The metadata of the last batch, which is kept for the next one.
    renamed: Option<Arc<RenamedMetadata>>,
}

/// The metadata of a batch in which the rules rename metrics. Sources with the same metadata and renames share it.
struct RenamedMetadata {
    /// The original's address is a part of the key, so it must not be reused.
    _before: Arc<Vec<Metadata>>,
    after: Arc<Vec<Metadata>>,
}

/// The series that the rules keep of a group.
struct KeptSeries {
    /// The identity of the group that they form.
    series: SeriesId,
    runs: Box<[Run]>,
    /// The number of series before the rules.
    count: usize,
    drops: Drops,
    renames: Renames,
}

/// Consecutive series that are kept.
struct Run {
    start: u32,
    end: u32,
    /// The place of the first one after the rules.
    kept_start: u32,
}

impl KnownSeries {
    fn lock(&self) -> MutexGuard<'_, Lanes<Source>> {
        self.sources.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the metadata for a batch with these groups. `None`: the rules rename none of their metrics.
    fn renamed(
        &self,
        before: &Arc<Vec<Metadata>>,
        groups: &[(SeriesId, KeptSeries)],
    ) -> Option<Arc<RenamedMetadata>> {
        let all = groups.iter().map(|(_, kept)| &kept.renames);
        let hashes = all.clone().map(Renames::hash).filter(|hash| *hash != 0);
        let key = (
            Arc::as_ptr(before).addr(),
            hashes.reduce(u64::wrapping_add)?,
        );
        let mut known = self.renamed.lock().unwrap_or_else(PoisonError::into_inner);
        known.get(&key).or_else(|| {
            let mut after = before.to_vec();
            renames::apply(all.flat_map(Renames::pairs), &mut after);
            let renamed = Arc::new(RenamedMetadata {
                _before: before.clone(),
                after: Arc::new(after),
            });
            known.insert(&key, &renamed);
            Some(renamed)
        })
    }

    /// Returns the number of series in all groups.
    pub(super) fn series(&self) -> usize {
        self.lock()
            .values()
            .flat_map(|source| source.groups.values())
            .map(|kept| kept.count)
            .sum()
    }
}

impl KeptSeries {
    /// Returns the place that a series has after the rules. `None`: it is dropped.
    fn place(&self, before: u32) -> Option<u32> {
        let run = self
            .runs
            .get(self.runs.partition_point(|run| run.end <= before))?;
        Some(run.kept_start + before.checked_sub(run.start)?)
    }
}

impl Relabeler {
    /// Does the same as [`relabel`](Relabeler::relabel). If the series of the batch are known from an earlier one, its
    /// labels are only read when somebody needs those of the result.
    pub fn relabel_known(self: &Arc<Self>, batch: &SampleBatch, now: Instant) -> SampleBatch {
        let Some(groups) = batch.groups() else {
            return self.relabel(batch, now);
        };
        let mut known = self.known.lock().remove(batch.source()).unwrap_or_default();
        let (mut results, mut kept_groups, mut hits) = (Vec::new(), Vec::new(), 0);
        for group in groups.iter() {
            let (kept, labels) = match known
                .groups
                .take(group.series)
                .filter(|kept| kept.count == group.points.len())
            {
                Some(kept) => {
                    hits += group.len();
                    (kept, None)
                }
                None => {
                    let Some(applied) = self.apply_to_group(group) else {
                        continue;
                    };
                    applied
                }
            };
            self.counts.add(kept.count, &kept.drops);
            let samples = self.keep(group, &kept);
            if !samples.is_empty() {
                kept_groups.push(match labels {
                    Some(labels) => samples.with_labels(labels),
                    None => samples,
                });
            }
            results.push((group.series, kept));
        }
        let metadata = batch.shared_metadata();
        known.renamed = metadata.and_then(|before| self.known.renamed(before, &results));
        let renamed = known.renamed.as_ref().map(|renamed| &renamed.after);
        let metadata = renamed.or(metadata).cloned();
        known.groups.put(results);
        self.known.lock().insert(batch.source(), known, now);
        let mut kept = SampleBatch::of_groups(batch.lane(), kept_groups, metadata);
        kept.set_source(batch.source());
        self.figures.count(batch.len(), hits, kept.len());
        kept
    }

    /// Does the same as [`relabel`](Relabeler::relabel) for series that do not come again: without the cache and the counters.
    pub fn relabel_once(&self, batch: &SampleBatch) -> SampleBatch {
        self.apply_to_part(
            batch,
            &mut NewRenames::default(),
            &mut Drops::default(),
            |_| {},
        )
    }

    /// Runs the rules on the series of a new group. The result has their new labels, unless the group is read in parts. `None`:
    /// the labels do not fit the group.
    fn apply_to_group(
        &self,
        group: &KnownSamples,
    ) -> Option<(KeptSeries, Option<Arc<SampleBatch>>)> {
        let (mut runs, mut labels, mut count, mut kept_count) = (Vec::<Run>::new(), None, 0, 0);
        let (mut renames, mut drops) = (NewRenames::default(), Drops::default());
        let fits = group.for_each_part(&mut |part| {
            let kept = self.apply_to_part(part, &mut renames, &mut drops, |index| {
                let place = count + index;
                match runs.last_mut() {
                    Some(last) if last.end == place => last.end += 1,
                    _ => runs.push(Run {
                        start: place,
                        end: place + 1,
                        kept_start: kept_count,
                    }),
                }
                kept_count += 1;
            });
            count += part.len() as u32;
            labels = group.parts().is_none().then(|| Arc::new(kept));
        });
        fits.then(|| {
            (
                KeptSeries {
                    series: SeriesId::new(),
                    runs: runs.into(),
                    count: count as usize,
                    drops,
                    renames: Renames::default().with(renames),
                },
                labels,
            )
        })
    }

    /// Returns the series that are kept, and passes their indices to `note_kept`. This bypasses the cache of single series, which
    /// would keep their labels.
    fn apply_to_part(
        &self,
        series: &SampleBatch,
        renames: &mut NewRenames,
        drops: &mut Drops,
        mut note_kept: impl FnMut(u32),
    ) -> SampleBatch {
        let mut labels = SampleBatch::with_room_of(series);
        for (index, sample) in (0..).zip(series.iter()) {
            let outcome = self.outcome(sample.labels);
            if let Outcome::Dropped(rule) = outcome {
                drops.add(rule, 1);
            } else if let Some(kept) = outcome.labels(sample.labels) {
                note_kept(index);
                renames.note_series(sample.labels, kept);
                labels.push_as(kept, &sample);
            }
        }
        if let Some(metadata) = renames.applied_to(series.metadata()) {
            labels.set_metadata(metadata);
        }
        labels
    }

    /// Returns the samples of the series that are kept.
    fn keep(self: &Arc<Self>, group: &KnownSamples, kept: &KeptSeries) -> KnownSamples {
        let mut points = Vec::with_capacity(group.points.len());
        for run in &kept.runs {
            points.extend_from_slice(&group.points[run.start as usize..run.end as usize]);
        }
        let (relabeler, read) = (self.clone(), group.read().clone());
        let read = move || relabeler.relabel_cached(&read(), Instant::now()).0;
        let mut samples = KnownSamples::new(kept.series, points, Arc::new(read));
        if let Some(parts) = group.parts() {
            let (relabeler, parts) = (self.clone(), parts.clone());
            samples = samples.with_parts(Arc::new(move |visit| {
                parts(&mut |part| visit(&relabeler.relabel_once(part)))
            }));
        }
        samples.ended = group
            .ended
            .iter()
            .filter_map(|place| kept.place(*place))
            .collect();
        let extras = group
            .extras
            .iter()
            .filter_map(|(place, extras)| Some((kept.place(*place)?, extras.clone())));
        samples.extras = extras.collect();
        samples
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
    fn renamed_metrics_keep_their_types_in_batches_of_any_form() {
        use alloy_formats::telemetry::MetricType::{Counter, Histogram};
        let rule = "source_labels = [\"as\"]\nregex = \"(.+)\"\ntarget_label = \"__name__\"";
        let (rules, none) = (rules(&[rule]).unwrap(), Labels::new::<&str, &str>([]));
        let relabeler = Arc::new(Relabeler::new(rules, none, CacheLimit::Entries(100)));
        let mut plain = SampleBatch::new(3);
        for (name, new) in [("a_total", "x"), ("h_bucket", "y_bucket"), ("h_count", "n")] {
            plain.push([("__name__", name), ("as", new)], 1, 1.0);
        }
        for (family, metric_type) in [("a", Counter), ("h", Histogram)] {
            plain.add_metadata(Metadata {
                family: family.to_owned(),
                metric_type,
                ..Metadata::default()
            });
        }
        let (mut first, labels) = (plain.clone(), plain.clone());
        first.set_series_id(SeriesId::new());
        let read = Arc::new(move || labels.clone());
        let again = SampleBatch::again(3, SeriesId::new(), vec![(2, 1.0); 3], read);
        for batch in [&plain, &plain, &first, &first, &again, &again] {
            let kept = relabeler.relabel_known(batch, Instant::now());
            let new = kept.metadata()[2..].iter();
            assert_eq!(
                Vec::from_iter(new.map(|about| (&*about.family, about.metric_type))),
                [("n", Counter), ("x", Counter), ("y", Histogram)]
            );
        }
        let [one, other] = [(); 2].map(|()| relabeler.relabel_known(&first, Instant::now()));
        let address = |batch: &SampleBatch| batch.shared_metadata().map(Arc::as_ptr);
        assert_eq!(address(&one), address(&other));
    }

    #[test]
    fn known_series_are_kept_or_dropped_as_before() {
        let rules = rules(&["action = \"drop\"\nsource_labels = [\"n\"]\nregex = \"[357]\""])
            .expect("a rule");
        let none = || Labels::new::<&str, &str>([]);
        let relabeler = Arc::new(Relabeler::new(
            rules.clone(),
            none(),
            CacheLimit::Entries(100),
        ));
        let whole = |turn: i64| {
            let mut batch = SampleBatch::new(3);
            (0..9)
                .for_each(|n| batch.push([("n", n.to_string().as_str())], turn, (n * turn) as f64));
            batch
        };
        let text = |batch: &SampleBatch| -> Vec<String> {
            batch
                .iter()
                .map(|one| format!("{} {} {}", one.labels, one.timestamp_ms, one.value))
                .collect()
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
            let points = whole(turn)
                .iter()
                .map(|one| (one.timestamp_ms, one.value))
                .collect();
            let batch = SampleBatch::again(3, id, points, read.clone());
            let again = relabeler.relabel_known(&batch, Instant::now());
            assert_eq!(
                (again.series_id(), again.len(), again.lane()),
                (kept.series_id(), 6, 3)
            );
            assert_eq!(
                reads.load(Ordering::Relaxed),
                turn as usize - 2,
                "nobody has needed the labels"
            );
            assert_eq!(text(&again), expected(turn));
        }
        let processed = relabeler.figures.processed.load(Ordering::Relaxed);
        assert_eq!(processed, 27, "reading the labels later counts nothing");
        assert_eq!(relabeler.counts.by_rule(), [(27, 9), (18, 0)]);
        relabeler.relabel(&whole(4), Instant::now());
        assert_eq!(relabeler.counts.by_rule(), [(36, 12), (24, 0)]);
        let other = SampleBatch::again(3, SeriesId::new(), vec![(9, 1.0); 9], read);
        assert_eq!(
            relabeler.relabel_known(&other, Instant::now()).len(),
            6,
            "another value: the labels are read"
        );
    }
}
