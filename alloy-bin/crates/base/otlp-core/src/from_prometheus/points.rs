//! The samples of one series -> a data point.

use super::super::attributes::AnyValue;
use super::super::build::{ExponentialValue, NewExemplar, NewPoint, NewValue};
use super::NOT_ATTRIBUTES;
use super::families::{Role, Shape};
use alloy_formats::telemetry::{
    CUSTOM_BUCKETS_SCHEMA, Exemplar, HistogramCounts, LabelsRef, NativeHistogram, STALE_NAN,
    Sample, Span,
};

/// The data of a point, as far as its samples have been read. They have the same time.
pub(super) struct Point<'b> {
    labels: LabelsRef<'b>,
    shape: Shape,
    time_ms: i64,
    /// The value of a point that has only one sample.
    value: Option<f64>,
    histogram: Option<&'b NativeHistogram>,
    /// The samples of a classic histogram or a summary.
    parts: Vec<(Role, Sample<'b>)>,
    exemplars: Vec<&'b Exemplar>,
}

impl<'b> Point<'b> {
    pub(super) fn new(sample: &Sample<'b>, shape: Shape) -> Self {
        Point {
            labels: sample.labels,
            shape,
            time_ms: sample.timestamp_ms,
            value: None,
            histogram: None,
            parts: Vec::new(),
            exemplars: Vec::new(),
        }
    }

    pub(super) fn add(&mut self, role: Role, sample: Sample<'b>) {
        if role == Role::Value {
            (self.value, self.histogram) = (Some(sample.value), sample.histogram());
        } else {
            self.parts.push((role, sample));
        }
        let extras = sample.extras.into_iter();
        self.exemplars
            .extend(extras.flat_map(|extras| &extras.exemplars));
    }

    /// Returns true for a classic histogram or a summary without a count.
    pub(super) fn is_incomplete(&self) -> bool {
        self.value.is_none() && self.count().is_none()
    }

    pub(super) fn into_parts(self) -> impl Iterator<Item = Sample<'b>> {
        self.parts.into_iter().map(|(_, sample)| sample)
    }

    /// Returns the data point, or `None` if OTLP cannot express it.
    pub(super) fn finish(&self) -> Option<NewPoint<'_>> {
        let value = match (self.shape, self.histogram) {
            (Shape::Gauge | Shape::Sum { .. }, _) => NewValue::Double(self.value?),
            (Shape::Histogram, Some(histogram)) => custom(histogram)?,
            (Shape::Histogram, None) => self.explicit()?,
            (Shape::Exponential, Some(histogram)) => NewValue::Exponential(exponential(histogram)?),
            (Shape::Exponential, None) => NewValue::Exponential(ExponentialValue::default()),
            (Shape::Summary, _) => self.summary()?,
        };
        let is_attribute = |(name, _): &(&str, &str)| {
            !NOT_ATTRIBUTES.contains(name) && *name != self.shape.bound()
        };
        let attributes = self.labels.iter().filter(is_attribute);
        let exemplars = if self.shape == Shape::Summary {
            &[][..]
        } else {
            &self.exemplars
        };
        let time_ns = nanoseconds(self.time_ms);
        let start_ns = self.part(Role::Created).map(|at| (at * 1e9) as u64);
        Some(NewPoint {
            attributes: attributes
                .map(|(name, value)| (name, AnyValue::text(value)))
                .collect(),
            // A series may be created after the beginning of its scrape.
            start_ns: start_ns.unwrap_or(0).min(time_ns),
            time_ns,
            value,
            exemplars: exemplars
                .iter()
                .map(|exemplar| example(exemplar, self.time_ms))
                .collect(),
            is_end: self.is_end(),
        })
    }

    /// Returns true if all series of the point have ended.
    fn is_end(&self) -> bool {
        let mut parts = self.parts.iter();
        self.value
            .map_or_else(|| parts.all(|(_, part)| is_stale(part.value)), is_stale)
    }

    /// Returns the samples with a role and their values. A series that has ended is left out, or is zero if all have.
    fn values(&self, role: Role) -> impl Iterator<Item = (&Sample<'b>, f64)> {
        let is_end = self.is_end();
        let parts = self.parts.iter().filter(move |(own, _)| *own == role);
        parts.filter_map(move |(_, sample)| match is_end {
            true => Some((sample, 0.0)),
            false => (!is_stale(sample.value)).then_some((sample, sample.value)),
        })
    }

    fn part(&self, role: Role) -> Option<f64> {
        self.values(role).last().map(|(_, value)| value)
    }

    /// Returns the number of observations, which the last bucket has, too.
    fn count(&self) -> Option<u64> {
        let of_last_bucket = || self.sorted().pop().filter(|last| last.0 == f64::INFINITY);
        let count = self
            .part(Role::Count)
            .or_else(|| Some(of_last_bucket()?.1))?;
        (0.0..u64::MAX as f64)
            .contains(&count)
            .then_some(count as u64)
    }

    /// Returns the bounds with their counts, or the quantiles with their values. Each bound is higher than the last.
    fn sorted(&self) -> Vec<(f64, f64)> {
        let with_bound = |(sample, value)| Some((self.shape.bound_of(sample)?, value));
        let mut parts = Vec::from_iter(self.values(Role::Part).filter_map(with_bound));
        parts.sort_by(|one, other| one.0.total_cmp(&other.0));
        parts.dedup_by_key(|(bound, _)| *bound);
        parts
    }

    fn explicit(&self) -> Option<NewValue> {
        let (count, mut parts) = (self.count()?, self.sorted());
        parts.retain(|(bound, _)| bound.is_finite());
        let ends = parts.iter().map(|(_, end)| *end as u64).chain([count]);
        // Prometheus counts what is below a bound, and OTLP what is between two. If a client writes its page while it counts,
        // a bucket can have less than the one before it, or more than the count.
        let counts = ends.scan(0, |below, end| {
            let end = end.clamp(*below, count);
            Some(end - std::mem::replace(below, end))
        });
        Some(NewValue::Histogram {
            count,
            // An end has a sum, too. Otherwise a receiver would not end the series `_sum`.
            sum: self.part(Role::Sum),
            counts: counts.collect(),
            bounds: parts.iter().map(|(bound, _)| *bound).collect(),
            range: None,
        })
    }

    fn summary(&self) -> Option<NewValue> {
        Some(NewValue::Summary {
            count: self.count()?,
            sum: self.part(Role::Sum).unwrap_or_default(),
            quantiles: self.sorted(),
        })
    }
}

fn is_stale(value: f64) -> bool {
    value.to_bits() == STALE_NAN.to_bits()
}

fn nanoseconds(time_ms: i64) -> u64 {
    time_ms.saturating_mul(1_000_000) as u64
}

fn example(exemplar: &Exemplar, time_ms: i64) -> NewExemplar<'_> {
    let (mut attributes, mut trace_id, mut span_id) = (Vec::new(), Vec::new(), Vec::new());
    for (name, value) in exemplar.labels.iter() {
        let id = match name.to_lowercase().as_str() {
            "trace_id" => id_of(value, 16).map(|id| trace_id = id),
            "span_id" => id_of(value, 8).map(|id| span_id = id),
            _ => None,
        };
        if id.is_none() {
            attributes.push((name, AnyValue::text(value)));
        }
    }
    let time_ns = nanoseconds(exemplar.timestamp_ms.unwrap_or(time_ms));
    NewExemplar {
        attributes,
        time_ns,
        value: exemplar.value,
        trace_id,
        span_id,
    }
}

/// Returns an ID of this many bytes. A shorter one gets zeros in front.
fn id_of(text: &str, length: usize) -> Option<Vec<u8>> {
    let digits = hex::decode(text.get(..text.len().min(2 * length))?).ok()?;
    Some([vec![0; length - digits.len()], digits].concat())
}

/// The counts of a native histogram as absolute numbers.
struct Counts {
    count: u64,
    zero_count: u64,
    positive: Vec<u64>,
    negative: Vec<u64>,
}

impl Counts {
    /// OTLP wants the count to be that of the buckets. So it has neither their fractions, nor observations of NaN.
    fn of(counts: &HistogramCounts) -> Self {
        let (zero_count, [positive, negative]): (u64, [Vec<u64>; 2]) = match counts {
            HistogramCounts::Integer {
                zero_count,
                positive,
                negative,
                ..
            } => {
                let absolute = |differences: &Vec<i64>| {
                    let sums = differences.iter().scan(0_i64, |sum, difference| {
                        *sum = sum.saturating_add(*difference);
                        Some(u64::try_from(*sum).unwrap_or_default())
                    });
                    sums.collect()
                };
                (*zero_count, [positive, negative].map(absolute))
            }
            HistogramCounts::Float {
                zero_count,
                positive,
                negative,
                ..
            } => {
                let whole = |counts: &Vec<f64>| counts.iter().map(|count| *count as u64).collect();
                (*zero_count as u64, [positive, negative].map(whole))
            }
        };
        let buckets = positive.iter().chain(&negative).copied();
        Counts {
            count: buckets.fold(zero_count, u64::saturating_add),
            zero_count,
            positive,
            negative,
        }
    }
}

/// The maximum number of buckets on each side, including the empty ones. At the highest resolution, this
/// is enough for values from a nanosecond to a thousand years.
const BUCKETS_MAX: usize = 1 << 16;

/// Returns the index of the first bucket and all counts, with the empty buckets between the spans.
/// Returns `None` if there are too many.
fn dense(spans: &[Span], counts: &[u64]) -> Option<(i32, Vec<u64>)> {
    let mut counts = counts.iter();
    let mut all = Vec::new();
    for (index, span) in spans.iter().enumerate() {
        let gap = if index == 0 {
            0
        } else {
            usize::try_from(span.offset).ok()?
        };
        if all
            .len()
            .saturating_add(gap)
            .saturating_add(span.length as usize)
            > BUCKETS_MAX
        {
            return None;
        }
        all.resize(all.len() + gap, 0);
        all.extend(counts.by_ref().take(span.length as usize));
    }
    Some((spans.first().map_or(0, |span| span.offset), all))
}

fn exponential(histogram: &NativeHistogram) -> Option<ExponentialValue> {
    let Counts {
        count,
        zero_count,
        positive,
        negative,
    } = Counts::of(&histogram.counts);
    // The same bucket has an index that is one higher in Prometheus.
    let side = |spans: &[Span], counts: &[u64]| {
        let (first, counts) = dense(spans, counts)?;
        Some((
            if counts.is_empty() {
                0
            } else {
                first.saturating_sub(1)
            },
            counts,
        ))
    };
    Some(ExponentialValue {
        count,
        sum: Some(histogram.sum),
        scale: histogram.schema,
        zero_count,
        zero_threshold: histogram.zero_threshold,
        positive: side(&histogram.positive_spans, &positive)?,
        negative: side(&histogram.negative_spans, &negative)?,
        range: None,
    })
}

/// Returns a histogram with custom bounds as one with explicit bounds.
fn custom(histogram: &NativeHistogram) -> Option<NewValue> {
    debug_assert_eq!(histogram.schema, CUSTOM_BUCKETS_SCHEMA);
    let bounds = histogram.custom_values.clone();
    let counts = Counts::of(&histogram.counts);
    let (first, found) = dense(&histogram.positive_spans, &counts.positive)?;
    let mut all = vec![0; usize::try_from(first).unwrap_or_default().min(bounds.len())];
    all.extend(found);
    all.resize(bounds.len() + 1, 0);
    Some(NewValue::Histogram {
        count: all.iter().copied().fold(0, u64::saturating_add),
        sum: Some(histogram.sum),
        bounds,
        counts: all,
        range: None,
    })
}
