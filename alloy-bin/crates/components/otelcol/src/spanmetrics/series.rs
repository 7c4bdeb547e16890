//! One series of a metric, and the table of all series.

use std::hash::{BuildHasher as _, RandomState};
use std::time::{Duration, Instant};

use hashbrown::HashTable;

use super::arguments::Buckets;
use super::histogram::Histogram;
use alloy_otlp_core::{
    AnyValue, ExponentialValue, NewExemplar, NewPoint, NewValue, Scalar, time_of_zero,
};

/// The attribute of the series that takes the spans for which there is no room.
pub(super) const OVERFLOW: &str = "otel.metric.overflow";

/// The attribute that tells the series of different agents apart.
pub(crate) const INSTANCE: &str = "collector.instance.id";

/// Returns the attributes of what has no room of its own.
pub(super) fn overflow() -> Owned {
    vec![(OVERFLOW.to_owned(), AnyValue::of(Scalar::Bool(true)))]
}

/// The limit for the [`excess`] of all keys of a component. Each key exists a second time as attributes, and again in each
/// message.
pub(crate) const LONG_KEYS_BYTES_MAX: usize = 8 << 20;

/// Returns the bytes of a key that the limit for the number of series does not account for.
pub(crate) fn excess(key: &[u8]) -> usize {
    key.len().saturating_sub(1 << 10)
}

/// The key of a series: the values of its attributes, joined.
pub(crate) type Key = Vec<u8>;
/// The attributes of a series.
pub(crate) type Owned = Vec<(String, AnyValue<'static>)>;

/// The total of the spans with the same attributes.
#[derive(Debug)]
pub(crate) struct Series {
    attributes: Owned,
    pub(crate) count: u64,
    pub(crate) histogram: Option<Histogram>,
    pub(crate) examples: Vec<Example>,
    /// The time from which on it counts.
    since_ns: u64,
    /// True until it was sent for the first time.
    is_new: bool,
    seen: Instant,
}

/// A span that a data point refers to.
#[derive(Debug, Clone)]
pub(crate) struct Example {
    pub(crate) trace_id: Vec<u8>,
    pub(crate) span_id: Vec<u8>,
    pub(crate) value: f64,
}

/// The series of a metric.
#[derive(Debug, Default)]
pub(crate) struct Table {
    all: HashTable<(Key, Series)>,
    hasher: RandomState,
    /// The sum of [`excess`] over all keys.
    long_bytes: usize,
}

/// The first data point of a new series.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Start {
    /// The first data point has the first value. This is for deltas.
    Value,
    /// The first data point is a zero after this time, which is that of the last message. Otherwise `rate` would miss
    /// what a series has counted before its first data point.
    ZeroAfter(u64),
}

/// The time at which a span arrives.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ArrivalTime {
    pub(crate) unix_ns: u64,
    pub(crate) instant: Instant,
}

impl Table {
    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    pub(crate) fn long_bytes(&self) -> usize {
        self.long_bytes
    }

    /// Returns the series with this key, or a new one if `has_room` allows it. Otherwise it is the one that takes all
    /// others, and the second value is false. A new series gets `instance` as its attribute [`INSTANCE`].
    pub(crate) fn series(
        &mut self,
        key: &[u8],
        has_room: impl FnOnce() -> bool,
        now: ArrivalTime,
        instance: Option<&str>,
        attributes: impl FnOnce() -> Owned,
    ) -> (&mut Series, bool) {
        let (index, fits) = match self.index(key) {
            Some(index) => (index, true),
            None if has_room() => (self.insert(key, attributes(), now, instance), true),
            None => {
                let key = OVERFLOW.as_bytes();
                let known = self.index(key);
                (
                    known.unwrap_or_else(|| self.insert(key, overflow(), now, instance)),
                    false,
                )
            }
        };
        let (_, series) = self
            .all
            .get_bucket_mut(index)
            .expect("it was found or inserted");
        series.seen = now.instant;
        (series, fits)
    }

    fn index(&self, key: &[u8]) -> Option<usize> {
        self.all
            .find_bucket_index(self.hasher.hash_one(key), |(other, _)| other == key)
    }

    /// Adds a series, and returns its index.
    fn insert(
        &mut self,
        key: &[u8],
        mut attributes: Owned,
        now: ArrivalTime,
        instance: Option<&str>,
    ) -> usize {
        if let Some(instance) =
            instance.filter(|_| attributes.iter().all(|(name, _)| name != INSTANCE))
        {
            attributes.push((INSTANCE.to_owned(), AnyValue::text(instance)));
        }
        let series = Series {
            attributes,
            count: 0,
            histogram: None,
            examples: Vec::new(),
            since_ns: now.unix_ns,
            is_new: true,
            seen: now.instant,
        };
        self.long_bytes += excess(key);
        let hash = |key: &[u8]| self.hasher.hash_one(key);
        let entry = self
            .all
            .insert_unique(hash(key), (key.to_vec(), series), |(key, _)| hash(key));
        entry.bucket_index()
    }

    /// Returns the data points. `since` gives the start of a series, and `value` its value.
    pub(crate) fn points(
        &self,
        time_ns: u64,
        start: Start,
        since: impl Fn(&Key, u64) -> u64,
        value: impl Fn(&Series) -> Option<NewValue>,
    ) -> Vec<NewPoint<'_>> {
        let mut points = Vec::with_capacity(self.all.len());
        for (key, series) in &self.all {
            let Some(value) = value(series) else { continue };
            let attributes = series
                .attributes
                .iter()
                .map(|(name, value)| (name.as_str(), value.clone()));
            let attributes: Vec<_> = attributes.collect();
            let start_ns = since(key, series.since_ns);
            if series.is_new
                && let Start::ZeroAfter(sent_ns) = start
            {
                let time_ns = time_of_zero(sent_ns, time_ns);
                points.push(NewPoint {
                    attributes: attributes.clone(),
                    start_ns: start_ns.min(time_ns),
                    time_ns,
                    value: zero(&value),
                    exemplars: Vec::new(),
                    is_end: false,
                });
            }
            let exemplars = series.examples.iter().map(|example| NewExemplar {
                attributes: Vec::new(),
                time_ns,
                value: example.value,
                trace_id: example.trace_id.clone(),
                span_id: example.span_id.clone(),
            });
            points.push(NewPoint {
                attributes,
                start_ns,
                time_ns,
                value,
                exemplars: exemplars.collect(),
                is_end: false,
            });
        }
        points
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &Key> {
        self.all.iter().map(|(key, _)| key)
    }

    /// Handles that all series were sent.
    pub(crate) fn sent(&mut self) {
        for (_, series) in &mut self.all {
            series.is_new = false;
            series.examples.clear();
        }
    }

    /// Forgets the series without a span for the given time; zero means that none is.
    pub(crate) fn forget(&mut self, age_max: Duration, now: Instant) {
        self.all
            .retain(|(_, series)| age_max.is_zero() || now.duration_since(series.seen) < age_max);
        self.long_bytes = self.keys().map(|key| excess(key)).sum();
    }
}

/// Returns a value of the same kind without observations.
fn zero(value: &NewValue) -> NewValue {
    match value {
        NewValue::Histogram { bounds, counts, .. } => {
            let (bounds, counts) = (bounds.clone(), vec![0; counts.len()]);
            NewValue::Histogram {
                count: 0,
                sum: Some(0.0),
                bounds,
                counts,
                range: None,
            }
        }
        NewValue::Exponential(value) => NewValue::Exponential(ExponentialValue {
            scale: value.scale,
            sum: Some(0.0),
            ..ExponentialValue::default()
        }),
        _ => NewValue::Int(0),
    }
}

impl Series {
    /// Returns the count.
    pub(crate) fn total(&self) -> NewValue {
        NewValue::Int(i64::try_from(self.count).unwrap_or(i64::MAX))
    }

    /// Adds a duration that stands for several spans.
    pub(crate) fn observe(&mut self, duration: f64, times: u64, buckets: &Buckets) {
        if self.histogram.is_none() {
            self.histogram = Histogram::new(buckets);
        }
        if let Some(histogram) = &mut self.histogram {
            histogram.observe(duration, times, buckets);
        }
    }
}
