//! A cache of the result for each series, so that the rules run only once per series.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use super::known_series::KnownSeries;
use super::{Drops, LabelSet, NewRenames, RuleCounts, Rules};
use alloy_formats::ByHash;
use alloy_formats::telemetry::{Labels, LabelsRef, STALE_NAN, SampleBatch, metrics};

/// The number of locks. Batches of different targets seldom wait for each other. A series always
/// arrives with the same target's key.
const SHARDS: usize = 16;

/// The limit for the series in the cache.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CacheLimit {
    /// At most this many series; those not seen for the longest time are removed first.
    Entries(usize),
    /// The series that were seen within about this time.
    Age(Duration),
}

/// Rules with a cache. A hit costs one hash and one look-up, without an allocation.
///
/// A series is identified by the 64-bit hash of its labels: among a million series, the chance that
/// any two have the same hash is 3 in 10^8.
pub struct Relabeler {
    rules: Rules,
    /// Labels that are added to each series before the rules run, unless the series has a label of
    /// that name.
    added: Labels,
    limit: CacheLimit,
    shards: [Mutex<Shard>; SHARDS],
    entries: AtomicUsize,
    pub(super) known: KnownSeries,
    /// The counters.
    pub figures: RelabelMetrics,
    /// The samples that each rule has dropped.
    pub counts: RuleCounts,
}

metrics! {
    /// The counters of a relabeler.
    #[derive(Debug, Default)]
    pub struct RelabelMetrics {
        /// Samples that the component has got.
        pub processed: AtomicU64 = counter("prometheus_relabel_metrics_processed"),
        /// Samples that the rules have kept.
        pub written: AtomicU64 = counter("prometheus_relabel_metrics_written"),
        /// Samples whose new labels were in the cache.
        pub hits: AtomicU64 = counter("prometheus_relabel_cache_hits"),
        /// Samples for which the rules had to run.
        pub misses: AtomicU64 = counter("prometheus_relabel_cache_misses"),
        /// Series forgotten because they were not seen for cache_ttl.
        pub expired: AtomicU64 = counter("prometheus_relabel_cache_ttl_evictions_total"),
    }
}

impl RelabelMetrics {
    /// Counts the samples of a batch, those whose results were known, and those that were kept.
    pub(super) fn count(&self, processed: usize, hits: usize, written: usize) {
        self.processed.fetch_add(processed as u64, Relaxed);
        self.hits.fetch_add(hits as u64, Relaxed);
        self.misses.fetch_add((processed - hits) as u64, Relaxed);
        self.written.fetch_add(written as u64, Relaxed);
    }
}

/// The result of the rules for a series.
#[derive(Debug)]
pub enum Outcome {
    /// The series keeps its labels.
    Same,
    /// The rule with this index drops the series; see [`Drops`].
    Dropped(usize),
    /// The series gets these labels.
    Changed(Labels),
}

impl Outcome {
    /// Returns the labels of the series that had those of `before`. `None`: it is dropped.
    pub fn labels<'a>(&'a self, before: LabelsRef<'a>) -> Option<LabelsRef<'a>> {
        match self {
            Outcome::Same => Some(before),
            Outcome::Changed(labels) => Some(labels.as_ref()),
            Outcome::Dropped(_) => None,
        }
    }
}

/// One part of the cache, with the CLOCK algorithm: a hand goes round, passes over entries that
/// were seen since its last visit, and removes one that was not.
#[derive(Default)]
struct Shard {
    places: ByHash<u32>,
    slots: Vec<Slot>,
    hand: usize,
    swept: Option<Instant>,
}

struct Slot {
    series: u64,
    seen: bool,
    outcome: Outcome,
}

impl Relabeler {
    /// Creates a relabeler with an empty cache.
    pub fn new(rules: Rules, added: Labels, limit: CacheLimit) -> Self {
        let entries = AtomicUsize::new(0);
        let known = KnownSeries::default();
        Relabeler {
            counts: RuleCounts::new(&rules),
            rules,
            added,
            limit,
            shards: Default::default(),
            entries,
            known,
            figures: RelabelMetrics::default(),
        }
    }

    /// Returns the rules.
    pub fn rules(&self) -> &Rules {
        &self.rules
    }

    /// Returns the number of series whose results are known.
    pub fn remembered(&self) -> usize {
        self.entries.load(Relaxed) + self.known.series()
    }

    /// Returns the samples whose series are kept, with their new labels. A series without any
    /// labels left is dropped. A staleness marker, which ends a series, is treated like the other
    /// samples of the series; then the series is removed from the cache.
    pub fn relabel(&self, batch: &SampleBatch, now: Instant) -> SampleBatch {
        let (mut kept, hits, drops) = self.relabel_cached(batch, now);
        for (series, exemplars) in batch.late_exemplars() {
            if let Some(labels) = self.outcome(series.as_ref()).labels(series.as_ref()) {
                kept.add_late_exemplars(labels.to_owned(), exemplars.clone());
            }
        }
        self.figures.count(batch.len(), hits, kept.len());
        self.counts.add(batch.len(), &drops);
        kept
    }

    /// Relabels the samples without counting them. The result also contains the number of hits, and the dropped samples.
    pub(super) fn relabel_cached(
        &self,
        batch: &SampleBatch,
        now: Instant,
    ) -> (SampleBatch, usize, Drops) {
        let mut drops = Drops::default();
        let mut kept = SampleBatch::with_room_of(batch);
        let (mut hits, mut change) = (0, 0);
        let (metadata, mut renames) = (batch.metadata(), NewRenames::default());
        let index = batch.lane() % SHARDS as u64;
        let mut shard = self.shards[index as usize]
            .lock()
            .expect("no code panics while holding it");
        if let CacheLimit::Age(age) = self.limit {
            let expired = shard.sweep(age, now);
            self.figures.expired.fetch_add(expired as u64, Relaxed);
            change -= expired as isize;
        }
        for sample in batch.iter() {
            let series = sample.labels.fingerprint();
            let place = match shard.places.get(&series) {
                Some(place) => {
                    hits += 1;
                    *place as usize
                }
                None => {
                    let others = self.entries.load(Relaxed).saturating_add_signed(change);
                    let is_full = matches!(self.limit, CacheLimit::Entries(max) if others >= max);
                    change += 1 - isize::from(is_full && shard.evict());
                    shard.insert(series, self.outcome(sample.labels))
                }
            };
            let slot = &mut shard.slots[place];
            slot.seen = true;
            if let Some(labels) = slot.outcome.labels(sample.labels) {
                kept.push_as(labels, &sample);
                if !metadata.is_empty() && matches!(slot.outcome, Outcome::Changed(_)) {
                    renames.note_series(sample.labels, labels);
                }
            } else if let Outcome::Dropped(rule) = slot.outcome {
                drops.add(rule, 1);
            }
            if sample.value.to_bits() == STALE_NAN.to_bits() {
                shard.remove(place);
                change -= 1;
            }
        }
        drop(shard);
        // The sum over all shards never goes below zero, because each shard subtracts only entries
        // that it has added.
        self.entries.fetch_add(change as usize, Relaxed);
        if let Some(metadata) = renames.applied_to(metadata) {
            kept.set_metadata(metadata);
        }
        (kept, hits, drops)
    }

    /// Runs the rules on one series, without the cache.
    pub fn outcome(&self, series: LabelsRef<'_>) -> Outcome {
        let added = self
            .added
            .iter()
            .filter(|(name, _)| series.get(name).is_none());
        let mut labels = LabelSet::new(series.iter().chain(added));
        if let Err(rule) = self.rules.try_apply(&mut labels) {
            return Outcome::Dropped(rule);
        }
        let labels = Labels::new(labels.into_pairs());
        if labels.as_ref() == series {
            Outcome::Same
        } else if labels.iter().next().is_none() {
            Outcome::Dropped(self.rules.len())
        } else {
            Outcome::Changed(labels)
        }
    }
}

impl Shard {
    fn insert(&mut self, series: u64, outcome: Outcome) -> usize {
        let place = self.slots.len();
        self.slots.push(Slot {
            series,
            seen: true,
            outcome,
        });
        self.places.insert(
            series,
            u32::try_from(place).expect("four billion series do not fit into memory"),
        );
        place
    }

    fn remove(&mut self, place: usize) {
        self.places.remove(&self.slots.swap_remove(place).series);
        if let Some(moved) = self.slots.get(place) {
            self.places.insert(moved.series, place as u32);
        }
    }

    /// Makes room for one entry. Returns false if this shard is empty.
    fn evict(&mut self) -> bool {
        while !self.slots.is_empty() {
            self.hand %= self.slots.len();
            if !std::mem::take(&mut self.slots[self.hand].seen) {
                self.remove(self.hand);
                return true;
            }
            self.hand += 1;
        }
        false
    }

    /// Once in `age`, removes the series that were not seen since the last time. Returns their number.
    fn sweep(&mut self, age: Duration, now: Instant) -> usize {
        let swept = *self.swept.get_or_insert(now);
        if now.saturating_duration_since(swept) < age {
            return 0;
        }
        self.swept = Some(now);
        let before = self.slots.len();
        for place in (0..before).rev() {
            if !std::mem::take(&mut self.slots[place].seen) {
                self.remove(place);
            }
        }
        self.slots.shrink_to(self.slots.len() * 2);
        self.places.shrink_to(self.slots.len() * 2);
        before - self.slots.len()
    }
}
