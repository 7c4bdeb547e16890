//! [`Buckets`]: a native histogram with an exponential schema, in a form that can be added and subtracted.
//!
//! Specification: <https://prometheus.io/docs/specs/native_histograms/>, "Compatibility between histograms" and "Counter resets".

use alloy_formats::telemetry::{HistogramCounts, NativeHistogram, ResetHint, Span};

/// The most buckets of a sum. Beyond that, its resolution is halved. A span of 10^4 at the finest schema has 3,400.
const BUCKETS_MAX: usize = 4096;
/// The counts up to which a float holds each whole number.
const EXACT_MAX: f64 = (1_u64 << 53) as f64;

/// The indices and counts of the buckets that are not empty, by their indices.
pub(crate) type Side = Vec<(i32, f64)>;

/// A native histogram. Its count is that of its buckets.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Buckets {
    pub(crate) schema: i32,
    pub(crate) zero_threshold: f64,
    pub(crate) zero_count: f64,
    pub(crate) sum: f64,
    /// The positive and the negative buckets.
    pub(crate) sides: [Side; 2],
}

/// The coarsest schema of some histograms, and their lowest and highest zero threshold.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Resolution {
    schema: i32,
    zero_thresholds: (f64, f64),
}

impl Resolution {
    pub(crate) fn join(&mut self, other: Resolution) {
        let ((narrowest, widest), (low, high)) = (self.zero_thresholds, other.zero_thresholds);
        self.schema = self.schema.min(other.schema);
        self.zero_thresholds = (narrowest.min(low), widest.max(high));
    }
}

impl Buckets {
    pub(crate) fn of(histogram: &NativeHistogram) -> Self {
        let (zero_count, positive, negative) = match &histogram.counts {
            HistogramCounts::Integer {
                zero_count,
                positive,
                negative,
                ..
            } => (*zero_count as f64, absolute(positive), absolute(negative)),
            HistogramCounts::Float {
                zero_count,
                positive,
                negative,
                ..
            } => (*zero_count, positive.clone(), negative.clone()),
        };
        Buckets {
            schema: histogram.schema,
            zero_threshold: histogram.zero_threshold,
            zero_count,
            sum: histogram.sum,
            sides: [
                side(&histogram.positive_spans, positive),
                side(&histogram.negative_spans, negative),
            ],
        }
    }

    /// Returns a histogram without observations that has the same resolution.
    pub(crate) fn emptied(&self) -> Self {
        Buckets {
            zero_count: 0.0,
            sum: 0.0,
            sides: Default::default(),
            ..*self
        }
    }

    pub(crate) fn count(&self) -> f64 {
        let counts = self.sides.iter().flatten().map(|(_, count)| count);
        self.zero_count + counts.sum::<f64>()
    }

    pub(crate) fn bytes(&self) -> usize {
        size_of::<Self>() + self.len() * size_of::<(i32, f64)>()
    }

    /// Adds another histogram. The result has the coarser schema and the wider zero bucket.
    pub(crate) fn add(&mut self, mut other: Buckets) {
        self.coarsen(other.schema);
        other.coarsen(self.schema);
        while self.zero_threshold < other.zero_threshold
            || other.zero_threshold < self.zero_threshold
        {
            self.widen(other.zero_threshold);
            other.widen(self.zero_threshold);
        }
        self.combine(&other, 1.0);
        while self.len() > BUCKETS_MAX && self.schema > -4 {
            self.coarsen(self.schema - 1);
        }
    }

    /// Returns the observations since an earlier sample of the same series. After a reset, these are all.
    pub(crate) fn increase_since(&self, before: Buckets) -> Buckets {
        let mut increase = self.difference_from(before);
        // One observation of NaN would spoil the sum for good.
        if !increase.sum.is_finite() {
            increase.sum = 0.0;
        }
        increase
    }

    pub(crate) fn resolution(&self) -> Resolution {
        Resolution {
            schema: self.schema,
            zero_thresholds: (self.zero_threshold, self.zero_threshold),
        }
    }

    /// Returns an empty histogram with the resolution of some others, if that is finer and its buckets would fit.
    pub(crate) fn refined(&self, others: Resolution) -> Option<Self> {
        let (narrowest, widest) = others.zero_thresholds;
        // The common zero bucket of different ones can be wider than each of them.
        let is_narrower = narrowest == widest && widest < self.zero_threshold;
        let doublings = (others.schema - self.schema).clamp(0, 12);
        let is_finer = doublings > 0 && self.len() << doublings <= BUCKETS_MAX;
        (is_finer || is_narrower && doublings == 0).then(|| Buckets {
            schema: others.schema,
            zero_threshold: widest,
            ..self.emptied()
        })
    }

    fn difference_from(&self, mut before: Buckets) -> Buckets {
        before.coarsen(self.schema);
        before.widen(self.zero_threshold);
        let mut increase = self.clone();
        if before.schema != self.schema || before.zero_threshold > self.zero_threshold {
            return increase;
        }
        increase.combine(&before, -1.0);
        let mut counts = increase.sides.iter().flatten().map(|(_, count)| *count);
        let is_reset = increase.zero_count < 0.0 || counts.any(|count| count < 0.0);
        if is_reset { self.clone() } else { increase }
    }

    /// Returns the histogram with whole numbers if it has no others, because stores keep those in less space.
    pub(crate) fn to_native(&self, reset_hint: ResetHint) -> NativeHistogram {
        let [positive, negative] = self
            .sides
            .each_ref()
            .map(|side| side.iter().map(|(_, count)| *count).collect::<Vec<f64>>());
        let (count, zero_count) = (self.count(), self.zero_count);
        let is_whole = |count: &f64| count.fract() == 0.0;
        let are_whole = is_whole(&zero_count) && positive.iter().chain(&negative).all(is_whole);
        let counts = if are_whole && count < EXACT_MAX {
            HistogramCounts::Integer {
                count: count as u64,
                zero_count: zero_count as u64,
                positive: differences(&positive),
                negative: differences(&negative),
            }
        } else {
            HistogramCounts::Float {
                count,
                zero_count,
                positive,
                negative,
            }
        };
        NativeHistogram {
            schema: self.schema,
            sum: self.sum,
            zero_threshold: self.zero_threshold,
            positive_spans: spans(&self.sides[0]),
            negative_spans: spans(&self.sides[1]),
            counts,
            reset_hint,
            custom_values: Vec::new(),
        }
    }

    fn len(&self) -> usize {
        self.sides[0].len() + self.sides[1].len()
    }

    /// Adds a multiple of a histogram that has the same resolution.
    fn combine(&mut self, other: &Buckets, factor: f64) {
        self.zero_count += factor * other.zero_count;
        self.sum += factor * other.sum;
        for (own, added) in self.sides.iter_mut().zip(&other.sides) {
            own.extend(added.iter().map(|(index, count)| (*index, factor * count)));
            // This sort merges the two sorted runs.
            own.sort_by_key(|(index, _)| *index);
            join_equal_indices(own);
        }
    }

    /// Joins buckets until the schema is at most this one.
    fn coarsen(&mut self, schema: i32) {
        if schema >= self.schema {
            return;
        }
        let halvings = self.schema - schema;
        for side in &mut self.sides {
            for (index, _) in side.iter_mut() {
                *index = (index.saturating_sub(1) >> halvings) + 1;
            }
            join_equal_indices(side);
        }
        self.schema = schema;
    }

    /// Widens the zero bucket to at least this threshold. If that lies within a bucket, the whole bucket joins it.
    fn widen(&mut self, mut threshold: f64) {
        if threshold <= self.zero_threshold {
            return;
        }
        let schema = self.schema;
        let upper_bound = |index: i32| (f64::from(index) * f64::from(-schema).exp2()).exp2();
        for (index, _) in self.sides.iter().flatten() {
            if upper_bound(index.saturating_sub(1)) < threshold {
                threshold = threshold.max(upper_bound(*index));
            }
        }
        for side in &mut self.sides {
            let joined = side.partition_point(|(index, _)| upper_bound(*index) <= threshold);
            self.zero_count += side.drain(..joined).map(|(_, count)| count).sum::<f64>();
        }
        self.zero_threshold = threshold;
    }
}

fn absolute(differences: &[i64]) -> Vec<f64> {
    let mut count = 0.0;
    let add = |difference: &i64| {
        count += *difference as f64;
        count
    };
    differences.iter().map(add).collect()
}

fn differences(counts: &[f64]) -> Vec<i64> {
    let mut before = 0;
    let difference = |count: &f64| *count as i64 - std::mem::replace(&mut before, *count as i64);
    counts.iter().map(difference).collect()
}

fn side(spans: &[Span], counts: Vec<f64>) -> Side {
    let mut next = 0_i64;
    let indices = spans.iter().flat_map(|span| {
        let first = next + i64::from(span.offset);
        next = first + i64::from(span.length);
        first..next
    });
    // A float has no bucket beyond 2^19 in any schema.
    let indices = indices.map(|index| index.clamp(-1 << 20, 1 << 20) as i32);
    let mut side: Side = indices
        .zip(counts)
        .filter(|(_, count)| count.is_finite())
        .collect();
    join_equal_indices(&mut side);
    side
}

fn spans(side: &Side) -> Vec<Span> {
    let (mut spans, mut next) = (Vec::<Span>::new(), 0);
    for (index, _) in side {
        match spans.last_mut() {
            Some(last) if *index == next => last.length += 1,
            _ => spans.push(Span {
                offset: index - next,
                length: 1,
            }),
        }
        next = index + 1;
    }
    spans
}

/// Adds up neighbours with the same index, and removes empty buckets.
fn join_equal_indices(side: &mut Side) {
    side.dedup_by(|later, first| {
        let is_same = later.0 == first.0;
        if is_same {
            first.1 += later.1;
        }
        is_same
    });
    side.retain(|(_, count)| *count != 0.0);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn buckets(schema: i32, zero: (f64, f64), positive: &[(i32, f64)]) -> Buckets {
        Buckets {
            schema,
            zero_threshold: zero.0,
            zero_count: zero.1,
            sum: 0.0,
            sides: [positive.to_vec(), vec![(1, 1.0)]],
        }
    }

    fn positive(buckets: &Buckets) -> (i32, f64, f64, &[(i32, f64)]) {
        (
            buckets.schema,
            buckets.zero_threshold,
            buckets.zero_count,
            &buckets.sides[0],
        )
    }

    #[test]
    fn a_sum_has_the_coarser_schema_and_the_wider_zero_bucket() {
        let mut sum = buckets(1, (0.0, 1.0), &[(-5, 2.0), (1, 1.0), (2, 1.0), (3, 4.0)]);
        // The threshold lies within the bucket from 0.125 to 0.25.
        sum.add(buckets(0, (0.2, 3.0), &[(1, 5.0)]));
        assert_eq!(positive(&sum), (0, 0.25, 6.0, &[(1, 7.0), (2, 4.0)][..]));
        assert_eq!(sum.sides[1], [(1, 2.0)]);
    }

    #[test]
    fn only_a_lower_count_or_a_finer_resolution_is_a_reset() {
        let before = buckets(1, (0.0, 1.0), &[(1, 2.0), (2, 3.0)]);
        let check = |now: Buckets, expected: &[(i32, f64)]| {
            assert_eq!(now.increase_since(before.clone()).sides[0], expected);
        };
        check(
            buckets(1, (0.0, 1.0), &[(1, 2.0), (2, 4.0), (7, 1.0)]),
            &[(2, 1.0), (7, 1.0)],
        );
        check(buckets(0, (0.0, 1.0), &[(1, 6.0)]), &[(1, 1.0)]);
        check(
            buckets(1, (0.0, 1.0), &[(1, 1.0), (2, 9.0)]),
            &[(1, 1.0), (2, 9.0)],
        );
        check(buckets(1, (0.0, 1.0), &[(2, 9.0)]), &[(2, 9.0)]);
        check(
            buckets(2, (0.0, 1.0), &[(2, 9.0), (4, 9.0)]),
            &[(2, 9.0), (4, 9.0)],
        );
    }

    #[test]
    fn an_observation_of_nan_adds_nothing_to_the_sum_of_observations() {
        let with_sum = |sum, count| Buckets {
            sum,
            ..buckets(0, (0.0, 0.0), &[(1, count)])
        };
        for (before, now, expected) in [
            (300.0, f64::NAN, 0.0),
            (f64::NAN, f64::NAN, 0.0),
            (300.0, 303.0, 3.0),
        ] {
            let increase = with_sum(now, 9.0).increase_since(with_sum(before, 5.0));
            assert_eq!((increase.sum, increase.count()), (expected, 4.0));
        }
    }

    #[test]
    fn a_total_begins_anew_only_if_all_its_series_are_finer_and_would_fit() {
        let refined = |total: &Buckets, inputs: &[(i32, f64)]| {
            let mut all = inputs
                .iter()
                .map(|(schema, zero)| buckets(*schema, (*zero, 0.0), &[]).resolution());
            let mut common = all.next().unwrap();
            all.for_each(|one| common.join(one));
            total
                .refined(common)
                .map(|new| (new.schema, new.zero_threshold, new.count()))
        };
        let total = buckets(0, (0.25, 1.0), &[(1, 5.0)]);
        assert_eq!(
            refined(&total, &[(3, 0.25), (2, 0.25)]),
            Some((2, 0.25, 0.0))
        );
        assert_eq!(refined(&total, &[(0, 0.1), (3, 0.1)]), Some((0, 0.1, 0.0)));
        assert_eq!(refined(&total, &[(3, 0.25), (0, 0.25)]), None);
        assert_eq!(refined(&total, &[(0, 0.0), (0, 0.2)]), None);
        let wide = Vec::from_iter((0..3000).map(|index| (index, 1.0)));
        assert_eq!(refined(&buckets(7, (0.0, 0.0), &wide), &[(8, 0.0)]), None);
    }

    #[test]
    fn the_written_form_is_valid_and_has_the_same_buckets() {
        for count in [3.0, 0.5] {
            let sum = buckets(3, (0.0, 2.0), &[(-4, 7.0), (-3, count), (9, 1.0)]);
            let native = sum.to_native(ResetHint::Unknown);
            assert_eq!(native.fault(), None);
            assert_eq!(
                matches!(native.counts, HistogramCounts::Integer { .. }),
                count == 3.0
            );
            assert_eq!(Buckets::of(&native), sum);
        }
    }

    #[test]
    fn a_sum_with_too_many_buckets_loses_resolution_and_no_observation() {
        let many: Side = (0..5000).map(|index| (index, 1.0)).collect();
        let mut sum = buckets(8, (0.0, 0.0), &[]);
        sum.add(buckets(8, (0.0, 0.0), &many));
        assert_eq!((sum.schema, sum.count()), (7, 5002.0));
    }
}
