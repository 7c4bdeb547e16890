//! Native histograms: the bounds of their buckets are computed from a schema number, as in remote
//! write.

/// A native histogram. The upper bound of bucket `i` in schema `n` is `2^(i * 2^-n)`. Only buckets
/// in spans are stored, which leaves out long runs of empty ones.
///
/// Specification: <https://prometheus.io/docs/specs/native_histograms/>.
#[derive(Debug, Clone, PartialEq)]
pub struct NativeHistogram {
    /// The schema: -4 to 8, or [`CUSTOM_BUCKETS_SCHEMA`].
    pub schema: i32,
    /// The sum of all observations.
    pub sum: f64,
    /// The width of the zero bucket: it contains the observations whose absolute value is at most
    /// this.
    pub zero_threshold: f64,
    /// The positions of the positive buckets.
    pub positive_spans: Vec<Span>,
    /// The positions of the negative buckets, by their absolute value.
    pub negative_spans: Vec<Span>,
    /// The counts of the buckets.
    pub counts: HistogramCounts,
    /// The source's knowledge about resets of the counts.
    pub reset_hint: ResetHint,
    /// The upper bounds of the buckets with [`CUSTOM_BUCKETS_SCHEMA`], otherwise empty.
    pub custom_values: Vec<f64>,
}

/// The schema of histograms with custom bounds.
pub const CUSTOM_BUCKETS_SCHEMA: i32 = -53;

const SCHEMA_MIN: i32 = -4;
const SCHEMA_MAX: i32 = 8;

/// A run of consecutive buckets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Span {
    /// The number of buckets between the previous span and this one. For the first span, it is the
    /// index of its first bucket.
    pub offset: i32,
    /// The number of buckets in the span.
    pub length: u32,
}

/// The counts of a histogram: integers, each stored as the difference to the previous bucket, or
/// floats, stored as absolute values.
#[derive(Debug, Clone, PartialEq)]
pub enum HistogramCounts {
    /// The histogram counts observations.
    Integer {
        /// The number of all observations.
        count: u64,
        /// The number of observations in the zero bucket.
        zero_count: u64,
        /// The positive buckets, as differences.
        positive: Vec<i64>,
        /// The negative buckets, as differences.
        negative: Vec<i64>,
    },
    /// The histogram is the result of a calculation.
    Float {
        /// The number of all observations.
        count: f64,
        /// The number of observations in the zero bucket.
        zero_count: f64,
        /// The positive buckets, as absolute counts.
        positive: Vec<f64>,
        /// The negative buckets, as absolute counts.
        negative: Vec<f64>,
    },
}

/// The source's knowledge about resets of the counts. The numbers are those of remote write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ResetHint {
    /// Unknown: readers have to compare with the previous histogram.
    #[default]
    Unknown = 0,
    /// The counts were reset since the previous histogram.
    Yes = 1,
    /// The counts were not reset since the previous histogram.
    No = 2,
    /// The counts may decrease at any time.
    Gauge = 3,
}

impl NativeHistogram {
    /// Converts a classic histogram. `buckets` has the finite bounds in rising order, each with the number of
    /// observations up to it. Returns `None` if the bounds do not rise, or if these numbers fall or exceed `count`.
    pub fn of_classic(
        buckets: impl IntoIterator<Item = (f64, f64)>,
        count: f64,
        sum: f64,
    ) -> Option<Self> {
        let (custom_values, mut counts): (Vec<f64>, Vec<f64>) = buckets.into_iter().unzip();
        counts.push(count);
        let mut below = 0.0;
        for bucket in &mut counts {
            *bucket -= std::mem::replace(&mut below, *bucket);
        }
        let is_sound = counts.iter().all(|count| *count >= 0.0)
            && custom_values.is_sorted_by(|lower, upper| lower < upper);
        if !is_sound || !count.is_finite() {
            return None;
        }
        let positive_spans = vec![Span {
            offset: 0,
            length: counts.len() as u32,
        }];
        // Floats are exact up to 2^53.
        let is_whole = count < 2_f64.powi(53) && counts.iter().all(|count| count.fract() == 0.0);
        let counts = if is_whole {
            let mut before = 0;
            let differences = counts
                .iter()
                .map(|count| *count as i64 - std::mem::replace(&mut before, *count as i64));
            HistogramCounts::Integer {
                count: count as u64,
                zero_count: 0,
                positive: differences.collect(),
                negative: Vec::new(),
            }
        } else {
            HistogramCounts::Float {
                count,
                zero_count: 0.0,
                positive: counts,
                negative: Vec::new(),
            }
        };
        Some(NativeHistogram {
            schema: CUSTOM_BUCKETS_SCHEMA,
            sum,
            zero_threshold: 0.0,
            positive_spans,
            negative_spans: Vec::new(),
            counts,
            reset_hint: ResetHint::Unknown,
            custom_values,
        })
    }

    /// Returns the finest schema in which the upper bound of a bucket is at least `factor` times
    /// its lower bound. Prometheus selects it in the same way.
    pub fn schema_of(factor: f64) -> i32 {
        if factor <= 1.0 {
            return SCHEMA_MAX;
        }
        (-factor.log2().log2())
            .floor()
            .clamp(f64::from(SCHEMA_MIN), f64::from(SCHEMA_MAX)) as i32
    }

    /// Merges adjacent buckets until the schema is at most `schema` and there are at most `buckets`
    /// buckets. Returns false if there are too many buckets even in the coarsest schema, or with
    /// custom bounds, which can't be merged.
    #[must_use]
    pub fn coarsen(&mut self, schema: i32, buckets: usize) -> bool {
        if self.schema == CUSTOM_BUCKETS_SCHEMA {
            return self.buckets() <= buckets;
        }
        self.merge(schema.max(SCHEMA_MIN));
        while self.buckets() > buckets && self.schema > SCHEMA_MIN {
            self.merge(self.schema - 1);
        }
        self.buckets() <= buckets
    }

    fn buckets(&self) -> usize {
        match &self.counts {
            HistogramCounts::Integer {
                positive, negative, ..
            } => positive.len() + negative.len(),
            HistogramCounts::Float {
                positive, negative, ..
            } => positive.len() + negative.len(),
        }
    }

    fn merge(&mut self, schema: i32) {
        if schema >= self.schema {
            return;
        }
        let halvings = (self.schema - schema) as u32;
        self.schema = schema;
        match &mut self.counts {
            HistogramCounts::Integer {
                positive, negative, ..
            } => {
                for (spans, differences) in [
                    (&mut self.positive_spans, positive),
                    (&mut self.negative_spans, negative),
                ] {
                    let mut count = 0i64;
                    differences.iter_mut().for_each(|difference| {
                        count = count.saturating_add(*difference);
                        *difference = count;
                    });
                    merge(spans, differences, halvings, i64::saturating_add);
                    let mut before = 0;
                    differences
                        .iter_mut()
                        .for_each(|count| before = std::mem::replace(count, *count - before));
                }
            }
            HistogramCounts::Float {
                positive, negative, ..
            } => {
                merge(&mut self.positive_spans, positive, halvings, |a, b| a + b);
                merge(&mut self.negative_spans, negative, halvings, |a, b| a + b);
            }
        }
    }

    /// Returns the first error in the histogram. A receiver would refuse an invalid histogram
    /// together with the whole request.
    pub fn fault(&self) -> Option<&'static str> {
        let (positive, negative, sound) = match &self.counts {
            HistogramCounts::Integer {
                positive, negative, ..
            } => (
                positive.len(),
                negative.len(),
                never_negative(positive) && never_negative(negative),
            ),
            HistogramCounts::Float {
                count,
                zero_count,
                positive,
                negative,
            } => {
                let all = [count, zero_count]
                    .into_iter()
                    .chain(positive)
                    .chain(negative);
                (
                    positive.len(),
                    negative.len(),
                    all.into_iter().all(|count| *count >= 0.0),
                )
            }
        };
        let is_custom = self.schema == CUSTOM_BUCKETS_SCHEMA;
        if !is_custom && !(-4..=8).contains(&self.schema) {
            Some("its schema is not one from -4 to 8")
        } else if !fit(&self.positive_spans, positive) || !fit(&self.negative_spans, negative) {
            Some("its spans and its buckets do not fit")
        } else if !sound {
            Some("a bucket has a negative count")
        } else if !self.has_count_of_buckets() {
            Some("its count is not the sum of its buckets")
        } else if is_custom && !self.has_sound_bounds() {
            Some("its custom bounds do not grow, or do not fit its buckets")
        } else {
            None
        }
    }

    /// Returns true if the buckets hold all observations. Those of NaN are in no bucket, and make the sum NaN. Fractions
    /// are not compared, because they are rounded.
    fn has_count_of_buckets(&self) -> bool {
        let HistogramCounts::Integer {
            count,
            zero_count,
            positive,
            negative,
        } = &self.counts
        else {
            return true;
        };
        let held = i128::from(*zero_count) + observations(positive) + observations(negative);
        held == i128::from(*count) || held < i128::from(*count) && self.sum.is_nan()
    }

    /// Returns true if the custom bounds grow, and each bucket has one or is the bucket above them all.
    fn has_sound_bounds(&self) -> bool {
        let bounds = &self.custom_values;
        let grow = bounds.is_sorted_by(|lower, upper| lower < upper)
            && bounds.last().is_none_or(|last| *last < f64::INFINITY);
        let mut end = 0;
        for span in &self.positive_spans {
            if span.offset < 0 {
                return false;
            }
            end += i64::from(span.offset) + i64::from(span.length);
        }
        let has_negative = self.negative_spans.iter().any(|span| span.length > 0);
        grow && !has_negative && end <= bounds.len() as i64 + 1
    }
}

/// Merges groups of `2^halvings` buckets. The upper bound of bucket `i` is the base to the power of
/// `i`, so with one halving buckets 1 and 2 become 1, and buckets 3 and 4 become 2.
fn merge<T: Copy>(
    spans: &mut Vec<Span>,
    counts: &mut Vec<T>,
    halvings: u32,
    add: impl Fn(T, T) -> T,
) {
    let mut next = 0i64;
    let indices = spans.iter().flat_map(|span| {
        let first = next + i64::from(span.offset);
        next = first + i64::from(span.length);
        first..next
    });
    let (mut merged_spans, mut merged): (Vec<Span>, Vec<T>) = (Vec::new(), Vec::new());
    // The index after the last merged bucket, from which the next offset is counted.
    let mut behind = 0i64;
    for (index, count) in indices.zip(counts.iter()) {
        let index = ((index - 1) >> halvings) + 1;
        match (merged.last_mut(), merged_spans.last_mut()) {
            (Some(last), _) if index < behind => {
                *last = add(*last, *count);
                continue;
            }
            (_, Some(span)) if index == behind => span.length += 1,
            _ => {
                let offset =
                    (index - behind).clamp(i64::from(i32::MIN), i64::from(i32::MAX)) as i32;
                merged_spans.push(Span { offset, length: 1 });
            }
        }
        merged.push(*count);
        behind = index + 1;
    }
    (*spans, *counts) = (merged_spans, merged);
}

/// Returns the sum of buckets that are given as differences.
fn observations(differences: &[i64]) -> i128 {
    let (mut bucket, mut sum) = (0_i128, 0_i128);
    for difference in differences {
        bucket += i128::from(*difference);
        sum = sum.saturating_add(bucket);
    }
    sum
}

fn never_negative(differences: &[i64]) -> bool {
    let mut count = 0i64;
    differences.iter().all(|difference| {
        count = count.saturating_add(*difference);
        count >= 0
    })
}

/// Returns true if the spans contain exactly this number of buckets, and no span begins before the
/// end of the previous one.
fn fit(spans: &[Span], buckets: usize) -> bool {
    let length: u64 = spans.iter().map(|span| u64::from(span.length)).sum();
    length == buckets as u64 && spans.iter().skip(1).all(|span| span.offset >= 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_histogram_that_a_receiver_would_refuse_is_told() {
        let check = |schema, spans: &[(i32, u32)], positive: &[i64], expected: Option<&str>| {
            let histogram = NativeHistogram {
                schema,
                sum: 0.0,
                zero_threshold: 0.0,
                positive_spans: spans
                    .iter()
                    .map(|(offset, length)| Span {
                        offset: *offset,
                        length: *length,
                    })
                    .collect(),
                negative_spans: Vec::new(),
                counts: HistogramCounts::Integer {
                    count: observations(positive) as u64,
                    zero_count: 0,
                    positive: positive.into(),
                    negative: Vec::new(),
                },
                reset_hint: ResetHint::Unknown,
                custom_values: Vec::new(),
            };
            assert_eq!(histogram.fault(), expected, "{histogram:?}");
        };
        check(3, &[(-5, 2), (3, 1)], &[4, -4, 1], None);
        check(8, &[(0, 0)], &[], None);
        check(9, &[], &[], Some("its schema is not one from -4 to 8"));
        check(
            0,
            &[(0, u32::MAX), (0, u32::MAX)],
            &[1],
            Some("its spans and its buckets do not fit"),
        );
        check(
            0,
            &[(0, 1), (-1, 1)],
            &[1, 1],
            Some("its spans and its buckets do not fit"),
        );
        check(
            0,
            &[(0, 2)],
            &[1, -2],
            Some("a bucket has a negative count"),
        );
        let too_many = Some("its count is not the sum of its buckets");
        check(0, &[(0, 2)], &[i64::MAX, i64::MAX], too_many);
    }

    #[test]
    fn the_count_is_that_of_the_buckets_unless_nan_was_observed() {
        let is_sound = |count, sum| {
            let counts = HistogramCounts::Integer {
                count,
                zero_count: 1,
                positive: vec![2, -1],
                negative: vec![2],
            };
            let shape = histogram(0, &[(0, 2)], &[2, -1], &[2]);
            NativeHistogram {
                counts,
                sum,
                ..shape
            }
            .fault()
            .is_none()
        };
        assert_eq!(
            [2, 6, 7].map(|count| is_sound(count, 1.0)),
            [false, true, false]
        );
        assert_eq!(
            [2, 6, 7].map(|count| is_sound(count, f64::NAN)),
            [false, true, true]
        );
    }

    #[test]
    fn custom_bounds_grow_and_cover_the_buckets() {
        let is_sound = |offset, bounds: &[f64]| {
            let mut listed = histogram(CUSTOM_BUCKETS_SCHEMA, &[(offset, 2)], &[1, 1], &[]);
            listed.custom_values = bounds.to_vec();
            listed.fault().is_none()
        };
        assert!(is_sound(0, &[1.0]) && is_sound(1, &[1.0, 2.0]));
        assert!(!is_sound(1, &[1.0]) && !is_sound(-1, &[1.0]));
        assert!(!is_sound(0, &[2.0, 1.0]) && !is_sound(0, &[1.0, f64::INFINITY]));
        assert!(!is_sound(0, &[f64::NAN]));
    }

    fn histogram(
        schema: i32,
        spans: &[(i32, u32)],
        positive: &[i64],
        negative: &[i64],
    ) -> NativeHistogram {
        let spans: Vec<Span> = spans
            .iter()
            .map(|(offset, length)| Span {
                offset: *offset,
                length: *length,
            })
            .collect();
        let length = negative.len() as u32;
        NativeHistogram {
            schema,
            sum: 1.0,
            zero_threshold: 0.0,
            positive_spans: spans,
            negative_spans: vec![Span { offset: 0, length }],
            counts: HistogramCounts::Integer {
                count: (observations(positive) + observations(negative)) as u64,
                zero_count: 0,
                positive: positive.into(),
                negative: negative.into(),
            },
            reset_hint: ResetHint::Unknown,
            custom_values: Vec::new(),
        }
    }

    /// Returns each bucket's upper bound and count, with negative bounds for negative buckets. This
    /// is the meaning of a histogram, independent of its spans.
    fn bounds(histogram: &NativeHistogram) -> Vec<(f64, i64)> {
        let HistogramCounts::Integer {
            positive, negative, ..
        } = &histogram.counts
        else {
            panic!("whole counts")
        };
        let mut bounds = Vec::new();
        for (sign, spans, differences) in [
            (1.0, &histogram.positive_spans, positive),
            (-1.0, &histogram.negative_spans, negative),
        ] {
            let (mut index, mut count, mut differences) = (0, 0, differences.iter());
            for span in spans {
                index += span.offset;
                for _ in 0..span.length {
                    count += differences.next().expect("as many as the spans say");
                    bounds.push((
                        sign * 2f64.powf(f64::from(index) * 2f64.powi(-histogram.schema)),
                        count,
                    ));
                    index += 1;
                }
            }
        }
        bounds
    }

    #[test]
    fn buckets_are_merged_into_those_that_hold_them() {
        // The counts 1, 2, 5 and 4 have the upper bounds 2^-1, 2^0, 2^2 and 2^3. The negative
        // counts 7 and 8 have the bounds -2^0 and -2^1.
        let mut coarse = histogram(0, &[(-1, 2), (1, 1), (0, 1)], &[1, 1, 3, -1], &[7, 1]);
        assert_eq!(
            bounds(&coarse),
            [(0.5, 1), (1.0, 2), (4.0, 5), (8.0, 4), (-1.0, 7), (-2.0, 8)]
        );
        assert!(coarse.coarsen(-1, usize::MAX));
        assert_eq!(
            bounds(&coarse),
            [(1.0, 3), (4.0, 5), (16.0, 4), (-1.0, 7), (-4.0, 8)]
        );
        assert_eq!((coarse.fault(), coarse.schema), (None, -1));
        assert!(coarse.coarsen(8, 4), "a limit of buckets alone");
        assert_eq!(
            bounds(&coarse),
            [(1.0, 3), (16.0, 9), (-1.0, 7), (-16.0, 8)]
        );
        assert_eq!(coarse.fault(), None);
        assert!(!coarse.coarsen(8, 1), "no schema has so few");
        assert_eq!(coarse.schema, SCHEMA_MIN);

        let mut fine = histogram(3, &[(0, 2)], &[1, 1], &[]);
        let same = fine.clone();
        assert!(fine.coarsen(8, 2) && fine == same, "nothing to do");
        let mut listed = NativeHistogram {
            schema: CUSTOM_BUCKETS_SCHEMA,
            ..same
        };
        assert!(listed.coarsen(0, 2) && !listed.coarsen(0, 1));
    }

    #[test]
    fn fractions_are_merged_too_and_far_indices_stay_where_they_are() {
        let counts = HistogramCounts::Float {
            count: 4.0,
            zero_count: 0.5,
            positive: vec![1.5, 2.5],
            negative: vec![],
        };
        let mut far = NativeHistogram {
            counts,
            ..histogram(8, &[(i32::MAX - 1, 2)], &[], &[])
        };
        assert!(
            far.coarsen(7, 1),
            "not at 7 yet, where one ends at an odd power"
        );
        let HistogramCounts::Float { positive, .. } = &far.counts else {
            panic!("still fractions")
        };
        assert_eq!(
            (positive.as_slice(), far.positive_spans[0].offset),
            ([4.0].as_slice(), 1 << 29)
        );
    }

    #[test]
    fn a_schema_follows_from_a_factor() {
        for (factor, schema) in [
            (0.0, 8),
            (1.0, 8),
            (1.002, 8),
            (1.003, 7),
            (1.1, 2),
            (1.5, 0),
            (2.0, 0),
            (2.1, -1),
            (4.0, -1),
            (65536.0, -4),
            (1e300, -4),
        ] {
            assert_eq!(NativeHistogram::schema_of(factor), schema, "{factor}");
        }
    }
}
