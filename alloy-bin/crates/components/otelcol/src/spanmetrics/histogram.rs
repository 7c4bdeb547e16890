//! Durations in buckets: with explicit bounds, or of exponential width.

use super::arguments::Buckets;
use alloy_otlp_core::{ExponentialValue, MetricKind, NewValue};

/// The finest resolution of an exponential histogram, with which every one begins.
const SCALE_MAX: i32 = 20;

/// The durations of one series.
#[derive(Debug, Clone)]
pub(crate) enum Histogram {
    Explicit {
        counts: Vec<u64>,
        count: u64,
        sum: f64,
    },
    Exponential(Exponential),
}

impl Histogram {
    pub(crate) fn new(buckets: &Buckets) -> Option<Self> {
        match buckets {
            Buckets::None => None,
            Buckets::Explicit(bounds) => Some(Histogram::Explicit {
                counts: vec![0; bounds.len() + 1],
                count: 0,
                sum: 0.0,
            }),
            Buckets::Exponential(most) => Some(Histogram::Exponential(Exponential::new(*most))),
        }
    }

    /// Adds a duration that stands for several spans.
    pub(crate) fn observe(&mut self, value: f64, times: u64, buckets: &Buckets) {
        match (self, buckets) {
            (Histogram::Explicit { counts, count, sum }, Buckets::Explicit(bounds)) => {
                let bucket = &mut counts[bounds.partition_point(|bound| *bound < value)];
                (*bucket, *count) = (bucket.saturating_add(times), count.saturating_add(times));
                *sum += value * times as f64;
            }
            (Histogram::Exponential(histogram), _) => histogram.observe(value, times),
            (Histogram::Explicit { .. }, _) => {}
        }
    }

    /// Returns the value of the data point.
    pub(crate) fn value(&self, buckets: &Buckets) -> NewValue {
        match self {
            Histogram::Explicit { counts, count, sum } => {
                let bounds = if let Buckets::Explicit(bounds) = buckets {
                    bounds.clone()
                } else {
                    Vec::new()
                };
                let (counts, sum) = (counts.clone(), Some(*sum));
                NewValue::Histogram {
                    count: *count,
                    sum,
                    bounds,
                    counts,
                    range: None,
                }
            }
            Histogram::Exponential(histogram) => histogram.value(),
        }
    }
}

impl Buckets {
    /// Returns the type of the metric.
    pub(crate) fn kind(&self, is_delta: bool) -> MetricKind {
        match self {
            Buckets::Exponential(_) => MetricKind::ExponentialHistogram { is_delta },
            Buckets::None | Buckets::Explicit(_) => MetricKind::Histogram { is_delta },
        }
    }
}

/// A histogram whose buckets become wider when there are too many
/// (<https://opentelemetry.io/docs/specs/otel/metrics/data-model/#exponentialhistogram>). Durations are
/// never negative.
#[derive(Debug, Clone)]
pub(crate) struct Exponential {
    buckets_max: usize,
    scale: i32,
    /// The index of the first bucket.
    offset: i32,
    counts: Vec<u64>,
    zero_count: u64,
    sum: f64,
    range: (f64, f64),
}

impl Exponential {
    fn new(buckets_max: usize) -> Self {
        let range = (f64::INFINITY, 0.0);
        Exponential {
            buckets_max,
            scale: SCALE_MAX,
            offset: 0,
            counts: Vec::new(),
            zero_count: 0,
            sum: 0.0,
            range,
        }
    }

    fn observe(&mut self, value: f64, times: u64) {
        self.range = (self.range.0.min(value), self.range.1.max(value));
        self.sum += value * times as f64;
        if value <= 0.0 {
            self.zero_count = self.zero_count.saturating_add(times);
            return;
        }
        let mut index = index(value, self.scale);
        if self.counts.is_empty() {
            self.offset = index;
        }
        while self.length_with(index) > self.buckets_max {
            self.widen();
            index >>= 1;
        }
        if index < self.offset {
            let missing = (self.offset - index) as usize;
            self.counts.splice(0..0, std::iter::repeat_n(0, missing));
            self.offset = index;
        }
        let place = (index - self.offset) as usize;
        if place >= self.counts.len() {
            self.counts.resize(place + 1, 0);
        }
        self.counts[place] = self.counts[place].saturating_add(times);
    }

    /// Returns the number of buckets if there is one with this index, too.
    fn length_with(&self, index: i32) -> usize {
        let last = (self.offset + self.counts.len().max(1) as i32 - 1).max(index);
        (i64::from(last) - i64::from(self.offset.min(index)) + 1) as usize
    }

    /// Joins pairs of buckets.
    fn widen(&mut self) {
        let offset = self.offset >> 1;
        let mut counts: Vec<u64> = Vec::with_capacity(self.counts.len() / 2 + 1);
        for (index, count) in (self.offset..).zip(&self.counts) {
            let place = ((index >> 1) - offset) as usize;
            match counts.get_mut(place) {
                Some(joined) => *joined = joined.saturating_add(*count),
                None => counts.push(*count),
            }
        }
        (self.scale, self.offset, self.counts) = (self.scale - 1, offset, counts);
    }

    fn value(&self) -> NewValue {
        let count = self
            .counts
            .iter()
            .fold(self.zero_count, |sum, count| sum.saturating_add(*count));
        NewValue::Exponential(ExponentialValue {
            count,
            sum: Some(self.sum),
            scale: self.scale,
            zero_count: self.zero_count,
            positive: (self.offset, self.counts.clone()),
            range: (count > 0).then_some(self.range),
            ..ExponentialValue::default()
        })
    }
}

/// Returns the index of the bucket of a positive value: its upper bound is `2^((index + 1) * 2^-scale)`.
fn index(value: f64, scale: i32) -> i32 {
    let bits = value.to_bits();
    let (exponent, fraction) = (((bits >> 52) & 0x7ff) as i32 - 1023, bits & ((1 << 52) - 1));
    // A power of two is the upper bound of its bucket.
    if fraction == 0 {
        return if scale >= 0 {
            (exponent << scale) - 1
        } else {
            (exponent - 1) >> -scale
        };
    }
    if scale <= 0 {
        return exponent >> -scale;
    }
    let index = (value.log2() * f64::from(1 << scale)).ceil() as i32 - 1;
    index.clamp(exponent << scale, ((exponent + 1) << scale) - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_in_the_bucket_whose_bounds_are_around_it() {
        for scale in [-3, -1, 0, 1, 5, 20] {
            for value in [1e-3, 0.5, 1.0, 1.5, 2.0, 3.0, 4.0, 1000.0, 1e6 + 0.1] {
                let index = index(value, scale);
                let bound = |index: i32| (f64::from(index) * 2_f64.powi(-scale)).exp2();
                let (low, high) = (bound(index), bound(index + 1));
                assert!(
                    low * (1.0 - 1e-12) < value && value <= high * (1.0 + 1e-12),
                    "{value} {scale}: {low} {high}"
                );
            }
        }
    }

    #[test]
    fn buckets_become_wider_instead_of_more() {
        let mut histogram = Exponential::new(4);
        for value in [1.0, 2.0, 4.0, 8.0, 0.0, 3.0] {
            histogram.observe(value, 2);
            assert!(histogram.counts.len() <= 4, "{histogram:?}");
        }
        assert_eq!(histogram.scale, 0);
        // The upper bounds are 1, 2, 4 and 8.
        assert_eq!(
            (histogram.offset, histogram.counts.as_slice()),
            (-1, [2, 2, 4, 2].as_slice())
        );
        let NewValue::Exponential(value) = histogram.value() else {
            panic!("it is one")
        };
        assert_eq!(
            (value.count, value.zero_count, value.sum),
            (12, 2, Some(36.0))
        );
        assert_eq!(value.range, Some((0.0, 8.0)));
    }
}
