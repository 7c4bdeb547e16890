//! The samples of one series -> a data point.

use super::super::attributes::AnyValue;
use super::super::build::{ExponentialValue, NewExemplar, NewPoint, NewValue};
use super::NOT_ATTRIBUTES;
use super::families::{Role, Shape};
use alloy_formats::telemetry::{
    CUSTOM_BUCKETS_SCHEMA, Exemplar, HistogramCounts, LabelsRef, NativeHistogram, STALE_NAN,
    Sample, Span,
};
use alloy_formats::unhex;

/// The data of a point, as far as its samples have been read.
pub(super) struct Point<'b> {
    labels: LabelsRef<'b>,
    /// The label that is not an attribute, or an empty string.
    bound: &'static str,
    time_ms: i64,
    value: f64,
    sum: Option<f64>,
    count: Option<f64>,
    created: f64,
    /// Bounds with counts, or quantiles with values.
    parts: Vec<(f64, f64)>,
    histogram: Option<&'b NativeHistogram>,
    exemplars: Vec<&'b Exemplar>,
}

impl<'b> Point<'b> {
    pub(super) fn new(sample: &Sample<'b>, bound: &'static str) -> Self {
        Point {
            labels: sample.labels,
            bound,
            time_ms: sample.timestamp_ms,
            value: 0.0,
            sum: None,
            count: None,
            created: 0.0,
            parts: Vec::new(),
            histogram: None,
            exemplars: Vec::new(),
        }
    }

    /// Adds a sample. Returns false if it does not belong to the others.
    pub(super) fn add(&mut self, role: Role, sample: &Sample<'b>) -> bool {
        if sample.timestamp_ms != self.time_ms {
            return false;
        }
        match role {
            Role::Value => {
                self.value = sample.value;
                self.histogram = sample.histogram();
            }
            Role::Sum => self.sum = Some(sample.value),
            Role::Count => self.count = Some(sample.value),
            Role::Created => self.created = sample.value,
            Role::Part => {
                let bound = sample
                    .labels
                    .get(self.bound)
                    .and_then(|bound| bound.parse().ok());
                let Some(bound) = bound else { return false };
                self.parts.push((bound, sample.value));
            }
        }
        self.exemplars.extend(
            sample
                .extras
                .into_iter()
                .flat_map(|extras| &extras.exemplars),
        );
        true
    }

    /// Returns the data point, or `None` if an important part is missing.
    pub(super) fn finish(&self, shape: Shape) -> Option<NewPoint<'_>> {
        let is_stale = |value: f64| value.to_bits() == STALE_NAN.to_bits();
        let is_end = is_stale(self.value)
            || self.sum.is_some_and(is_stale)
            || self.count.is_some_and(is_stale);
        let value = match (shape, self.histogram) {
            (Shape::Gauge | Shape::Sum { .. }, _) => NewValue::Double(self.value),
            (Shape::Histogram, Some(histogram)) => custom(histogram)?,
            (Shape::Histogram, None) => self.explicit(is_end)?,
            (Shape::Exponential, Some(histogram)) => NewValue::Exponential(exponential(histogram)?),
            (Shape::Exponential, None) => NewValue::Exponential(ExponentialValue::default()),
            (Shape::Summary, _) => self.summary(is_end)?,
        };
        let is_attribute =
            |(name, _): &(&str, &str)| !NOT_ATTRIBUTES.contains(name) && *name != self.bound;
        let attributes = self.labels.iter().filter(is_attribute);
        let exemplars = if shape == Shape::Summary {
            &[][..]
        } else {
            &self.exemplars
        };
        Some(NewPoint {
            attributes: attributes
                .map(|(name, value)| (name, AnyValue::text(value)))
                .collect(),
            start_ns: (self.created * 1e9) as u64,
            time_ns: nanoseconds(self.time_ms),
            value,
            exemplars: exemplars
                .iter()
                .map(|exemplar| example(exemplar, self.time_ms))
                .collect(),
            is_end,
        })
    }

    /// Returns the parts in the order of their bounds.
    fn sorted(&self) -> Vec<(f64, f64)> {
        let mut parts = self.parts.clone();
        parts.sort_by(|one, other| one.0.total_cmp(&other.0));
        parts
    }

    fn explicit(&self, is_end: bool) -> Option<NewValue> {
        let total = self.count?;
        let mut parts = self.sorted();
        parts.retain(|(bound, _)| *bound != f64::INFINITY);
        let mut below = 0.0;
        let ends = parts.iter().map(|(_, count)| *count).chain([total]);
        // Prometheus counts what is below a bound, and OTLP what is between two.
        let counts = ends
            .map(|count| (count - std::mem::replace(&mut below, count)) as u64)
            .collect();
        let bounds: Vec<f64> = parts.iter().map(|(bound, _)| *bound).collect();
        Some(if is_end {
            NewValue::Histogram {
                count: 0,
                sum: None,
                counts: vec![0; bounds.len() + 1],
                bounds,
                range: None,
            }
        } else {
            NewValue::Histogram {
                count: total as u64,
                sum: self.sum,
                bounds,
                counts,
                range: None,
            }
        })
    }

    fn summary(&self, is_end: bool) -> Option<NewValue> {
        let count = self.count?;
        let quantiles = self.sorted();
        Some(if is_end {
            let quantiles = quantiles
                .into_iter()
                .map(|(quantile, _)| (quantile, 0.0))
                .collect();
            NewValue::Summary {
                count: 0,
                sum: 0.0,
                quantiles,
            }
        } else {
            NewValue::Summary {
                count: count as u64,
                sum: self.sum.unwrap_or_default(),
                quantiles,
            }
        })
    }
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
    let digits = unhex(text.get(..text.len().min(2 * length))?)?;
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
    fn of(counts: &HistogramCounts) -> Self {
        match counts {
            HistogramCounts::Integer {
                count,
                zero_count,
                positive,
                negative,
            } => {
                let absolute = |differences: &[i64]| {
                    let sums = differences.iter().scan(0_i64, |sum, difference| {
                        *sum = sum.saturating_add(*difference);
                        Some(u64::try_from(*sum).unwrap_or_default())
                    });
                    sums.collect()
                };
                let (positive, negative) = (absolute(positive), absolute(negative));
                Counts {
                    count: *count,
                    zero_count: *zero_count,
                    positive,
                    negative,
                }
            }
            HistogramCounts::Float {
                count,
                zero_count,
                positive,
                negative,
            } => {
                let whole = |counts: &[f64]| counts.iter().map(|count| *count as u64).collect();
                let (positive, negative) = (whole(positive), whole(negative));
                Counts {
                    count: *count as u64,
                    zero_count: *zero_count as u64,
                    positive,
                    negative,
                }
            }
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
    if bounds.is_empty() {
        return None;
    }
    let counts = Counts::of(&histogram.counts);
    let (first, found) = dense(&histogram.positive_spans, &counts.positive)?;
    let mut all = vec![0; usize::try_from(first).unwrap_or_default().min(bounds.len())];
    all.extend(found);
    all.resize(bounds.len() + 1, 0);
    Some(NewValue::Histogram {
        count: counts.count,
        sum: Some(histogram.sum),
        bounds,
        counts: all,
        range: None,
    })
}
