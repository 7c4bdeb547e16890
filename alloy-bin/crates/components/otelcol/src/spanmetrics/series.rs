//! One series of a metric, and the table of all series.

use std::collections::HashMap;
use std::time::{Duration, Instant};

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
    all: HashMap<Key, Series>,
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

    pub(crate) fn has(&self, key: &[u8]) -> bool {
        self.all.contains_key(key)
    }

    /// Returns the series with this key, or a new one. If there are too many, it is the one that takes
    /// all others, and the second value is false. A new series gets `instance` as its attribute [`INSTANCE`].
    pub(crate) fn series(
        &mut self,
        key: &[u8],
        has_room: bool,
        now: ArrivalTime,
        instance: Option<&str>,
        attributes: impl FnOnce() -> Owned,
    ) -> (&mut Series, bool) {
        let is_known = self.all.contains_key(key);
        let (key, fits) = if is_known || has_room {
            (key, true)
        } else {
            (OVERFLOW.as_bytes(), false)
        };
        if !self.all.contains_key(key) {
            let mut attributes = if fits { attributes() } else { overflow() };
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
            self.all.insert(key.to_vec(), series);
            self.long_bytes += excess(key);
        }
        let series = self
            .all
            .get_mut(key)
            .expect("it was inserted if it was not there");
        series.seen = now.instant;
        (series, fits)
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
        self.all.keys()
    }

    /// Handles that all series were sent.
    pub(crate) fn sent(&mut self) {
        for series in self.all.values_mut() {
            series.is_new = false;
            series.examples.clear();
        }
    }

    /// Forgets the series without a span for the given time; zero means that none is.
    pub(crate) fn forget(&mut self, age_max: Duration, now: Instant) {
        self.all
            .retain(|_, series| age_max.is_zero() || now.duration_since(series.seen) < age_max);
        self.long_bytes = self.all.keys().map(|key| excess(key)).sum();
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

    /// Adds an example if there is room for one.
    pub(crate) fn show(&mut self, example: Option<&Example>, most: usize) {
        if let Some(example) = example.filter(|_| self.examples.len() < most) {
            self.examples.push(example.clone());
        }
    }
}
