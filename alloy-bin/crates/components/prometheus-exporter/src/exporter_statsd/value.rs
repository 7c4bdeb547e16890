//! The value of one series.

use std::collections::VecDeque;
use std::time::Duration;

use alloy_formats::telemetry::Page;
use sketches_ddsketch::{Config, DDSketch};

use super::line::{Amount, Kind};
use super::mapping::{Observer, Treatment};
use crate::metric::{put_buckets, put_quantiles};

/// The relative error of a quantile.
const ERROR: f64 = 0.01;
/// The most bins of a sketch. With that error, they span nine orders of magnitude.
const BINS_MAX: u32 = 1024;
/// The smallest value that is not zero.
const SMALLEST: f64 = 1e-9;
/// The most events for which one sample stands in a sketch. This keeps its counts from overflowing.
const WEIGHT_MAX: f64 = 1e6;

pub(super) enum Value {
    Counter(f64),
    Gauge(f64),
    Observed(Box<Observed>),
}

/// A summary or a histogram.
#[derive(Default)]
pub(super) struct Observed {
    sum: f64,
    count: f64,
    /// The observations in each bucket of a histogram.
    buckets: Vec<f64>,
    /// The observations of a summary, with the numbers of their steps in time.
    sketches: VecDeque<(u128, DDSketch)>,
}

impl Value {
    pub(super) fn new(kind: Kind, treatment: &Treatment) -> Self {
        match (kind, &treatment.observer) {
            (Kind::Counter, _) => Value::Counter(0.0),
            (Kind::Gauge, _) => Value::Gauge(0.0),
            (Kind::Observer, Observer::Summary { .. }) => Value::Observed(Box::default()),
            (Kind::Observer, Observer::Histogram(bounds)) => Value::Observed(Box::new(Observed {
                buckets: vec![0.0; bounds.len()],
                ..Observed::default()
            })),
        }
    }

    /// Returns the type on the page, and the number of lines there.
    pub(super) fn shape(kind: Kind, treatment: &Treatment) -> (&'static str, usize) {
        match (kind, &treatment.observer) {
            (Kind::Counter, _) => ("counter", 1),
            (Kind::Gauge, _) => ("gauge", 1),
            (Kind::Observer, Observer::Summary { quantiles, .. }) => {
                ("summary", quantiles.len() + 2)
            }
            (Kind::Observer, Observer::Histogram(bounds)) => ("histogram", bounds.len() + 3),
        }
    }

    /// Returns the memory of the sketches.
    pub(super) fn sketch_bytes(&self) -> usize {
        let Value::Observed(observed) = self else {
            return 0;
        };
        let bytes = |(_, sketch): &(u128, DDSketch)| size_of::<DDSketch>() + 8 * sketch.length();
        observed.sketches.iter().map(bytes).sum()
    }

    /// Adds a sample at this time. Without `has_room`, the quantiles of a summary leave it out.
    pub(super) fn add(
        &mut self,
        amount: Amount,
        treatment: &Treatment,
        now: Duration,
        has_room: bool,
    ) {
        let Amount {
            value,
            weight,
            is_relative,
        } = amount;
        let observed = match self {
            Value::Counter(total) => return *total += value * weight,
            Value::Gauge(level) if is_relative => return *level += value,
            Value::Gauge(level) => return *level = value,
            Value::Observed(observed) => observed,
        };
        observed.sum += value * weight;
        observed.count += weight;
        match &treatment.observer {
            Observer::Histogram(bounds) => {
                if let Some(bucket) = observed
                    .buckets
                    .get_mut(bounds.partition_point(|bound| *bound < value))
                {
                    *bucket += weight;
                }
            }
            Observer::Summary { steps, .. } => {
                let step = observed.forget(*steps, now);
                if has_room {
                    observed
                        .sketch_of(step)
                        .add_with_count(value, weight.round().clamp(1.0, WEIGHT_MAX) as u64);
                }
            }
        }
    }

    pub(super) fn write(
        &mut self,
        (name, labels): (&str, &[(&str, &str)]),
        treatment: &Treatment,
        now: Duration,
        page: &mut Page,
    ) {
        let help = treatment.help.as_str();
        let observed = match self {
            Value::Counter(total) => {
                return page.put((name, ""), ("counter", help), labels, *total);
            }
            Value::Gauge(level) => return page.put((name, ""), ("gauge", help), labels, *level),
            Value::Observed(observed) => observed,
        };
        let totals = (observed.sum, observed.count);
        match &treatment.observer {
            Observer::Histogram(bounds) => {
                let below = observed.buckets.iter().scan(0.0, |sum, count| {
                    *sum += count;
                    Some(*sum)
                });
                put_buckets(
                    page,
                    (name, help),
                    labels,
                    bounds.iter().copied().zip(below),
                    totals,
                );
            }
            Observer::Summary { quantiles, steps } => {
                observed.forget(*steps, now);
                let mut all = new_sketch();
                for (_, sketch) in &observed.sketches {
                    all.merge(sketch)
                        .expect("all sketches have the same settings");
                }
                let quantiles = quantiles
                    .iter()
                    .map(|rank| (*rank, quantile(&all, *rank).unwrap_or(f64::NAN)));
                put_quantiles(page, (name, help), labels, quantiles, totals);
            }
        }
    }
}

impl Observed {
    /// Removes the sketches that are too old, and returns the number of the present step.
    fn forget(&mut self, (time, count): (Duration, u32), now: Duration) -> u128 {
        let step = now.as_millis() / time.as_millis().max(1);
        while self
            .sketches
            .pop_front_if(|(first, _)| *first + u128::from(count) <= step)
            .is_some()
        {}
        step
    }

    fn sketch_of(&mut self, step: u128) -> &mut DDSketch {
        if self.sketches.back().is_none_or(|(last, _)| *last < step) {
            self.sketches.reserve_exact(1);
            self.sketches.push_back((step, new_sketch()));
        }
        &mut self.sketches.back_mut().expect("it is added").1
    }
}

fn new_sketch() -> DDSketch {
    DDSketch::new(Config::new(ERROR, BINS_MAX, SMALLEST))
}

/// Returns the smallest observation that has this part of all at or below it, as Prometheus' clients do.
fn quantile(sketch: &DDSketch, part: f64) -> Option<f64> {
    let count = sketch.count() as f64;
    // The crate rounds a rank down, so the 99th percentile of few observations would never be the largest one.
    let index = ((part * count).ceil() - 1.0).max(0.0);
    let part = if index == 0.0 {
        0.0
    } else {
        ((index + 0.5) / (count - 1.0)).min(1.0)
    };
    let value = sketch.quantile(part).ok()??;
    Some(value.clamp(sketch.min()?, sketch.max()?))
}
