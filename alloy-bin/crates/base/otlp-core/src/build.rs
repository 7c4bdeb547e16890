//! Writes new messages, for components that make metrics or logs of other data.

use super::attributes::{AnyValue, put_pair};
use alloy_formats::proto::otlp::{
    any_value, buckets, data_point, data_point_flags, exemplar, exponential_point, export_request,
    histogram_point, log_record, metric, metric_data, number_point, resource, resource_items,
    scope, scope_items, summary_point, temporality, value_at_quantile,
};
use alloy_formats::protobuf::tag::{delimited, fixed64, varint};
use alloy_formats::protobuf::{put_bytes, put_message, put_varint, zigzag};
use alloy_formats::telemetry::{OtlpBatch, Signal};

/// The attributes of something new.
pub type NewAttributes<'m> = Vec<(&'m str, AnyValue<'m>)>;

/// A resource with its metrics.
#[derive(Debug, Clone, Default)]
pub struct NewResource<'m> {
    /// The attributes of the resource.
    pub attributes: NewAttributes<'m>,
    /// The instrumentation scopes.
    pub scopes: Vec<NewScope<'m>>,
}

/// An instrumentation scope with its metrics.
#[derive(Debug, Clone, Default)]
pub struct NewScope<'m> {
    /// The name of the scope.
    pub name: &'m str,
    /// The version of the scope.
    pub version: &'m str,
    /// The attributes of the scope.
    pub attributes: NewAttributes<'m>,
    /// The URL of the schema that the metrics follow.
    pub schema_url: &'m str,
    /// The metrics.
    pub metrics: Vec<NewMetric<'m>>,
}

/// A metric with its data points.
#[derive(Debug, Clone)]
pub struct NewMetric<'m> {
    /// The name of the metric.
    pub name: &'m str,
    /// A human-readable description.
    pub description: &'m str,
    /// The unit in UCUM.
    pub unit: &'m str,
    /// Additional information for receivers.
    pub metadata: NewAttributes<'m>,
    /// The type of the metric.
    pub kind: MetricKind,
    /// The data points. Their values have to fit the type.
    pub points: Vec<NewPoint<'m>>,
}

/// The type of a metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MetricKind {
    /// A value that can rise and fall.
    Gauge,
    /// A sum.
    Sum {
        /// True if the sum never falls.
        is_monotonic: bool,
        /// True if a point has only what was added since the point before.
        is_delta: bool,
    },
    /// Counts in buckets with explicit bounds.
    Histogram {
        /// True if a point has only what was added since the point before.
        is_delta: bool,
    },
    /// Counts in buckets whose width grows exponentially.
    ExponentialHistogram {
        /// True if a point has only what was added since the point before.
        is_delta: bool,
    },
    /// Quantiles.
    Summary,
}

/// A data point.
#[derive(Debug, Clone)]
pub struct NewPoint<'m> {
    /// The attributes, which identify the series.
    pub attributes: NewAttributes<'m>,
    /// The time from which on the value counts, in nanoseconds since the Unix epoch, or 0.
    pub start_ns: u64,
    /// The time of the value, in nanoseconds since the Unix epoch.
    pub time_ns: u64,
    /// The value.
    pub value: NewValue,
    /// Single observations.
    pub exemplars: Vec<NewExemplar<'m>>,
    /// True if the series has ended, and the point has no value.
    pub is_end: bool,
}

/// The value of a data point.
#[derive(Debug, Clone, PartialEq)]
pub enum NewValue {
    /// A number with a fraction.
    Double(f64),
    /// A whole number.
    Int(i64),
    /// The value of a histogram with explicit bounds.
    Histogram {
        /// The number of observations.
        count: u64,
        /// The sum of the observations, if it is known.
        sum: Option<f64>,
        /// The upper bounds of all buckets but the last.
        bounds: Vec<f64>,
        /// The number of observations in each bucket.
        counts: Vec<u64>,
        /// The lowest and the highest observation, if they are known.
        range: Option<(f64, f64)>,
    },
    /// The value of an exponential histogram.
    Exponential(ExponentialValue),
    /// The value of a summary.
    Summary {
        /// The number of observations.
        count: u64,
        /// The sum of the observations.
        sum: f64,
        /// Quantiles and their values.
        quantiles: Vec<(f64, f64)>,
    },
}

/// The value of an exponential histogram.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ExponentialValue {
    /// The number of observations.
    pub count: u64,
    /// The sum of the observations, if it is known.
    pub sum: Option<f64>,
    /// The resolution: the bounds are powers of 2^(2^-scale).
    pub scale: i32,
    /// The number of observations in the zero bucket.
    pub zero_count: u64,
    /// The width of the zero bucket.
    pub zero_threshold: f64,
    /// The index of the first bucket and the counts, for positive observations.
    pub positive: (i32, Vec<u64>),
    /// The index of the first bucket and the counts, for negative observations.
    pub negative: (i32, Vec<u64>),
    /// The lowest and the highest observation, if they are known.
    pub range: Option<(f64, f64)>,
}

/// A single observation.
#[derive(Debug, Clone)]
pub struct NewExemplar<'m> {
    /// Attributes that the data point does not have.
    pub attributes: NewAttributes<'m>,
    /// The time of the observation, in nanoseconds since the Unix epoch.
    pub time_ns: u64,
    /// The observed value.
    pub value: f64,
    /// The ID of the trace, or an empty list.
    pub trace_id: Vec<u8>,
    /// The ID of the span, or an empty list.
    pub span_id: Vec<u8>,
}

/// Returns a message with these metrics.
pub fn new_otlp_metrics(resources: &[NewResource<'_>]) -> OtlpBatch {
    let (mut out, mut items) = (Vec::new(), 0);
    for resource in resources {
        put_message(
            &mut out,
            delimited(export_request::RESOURCES),
            1 << 14,
            |out| {
                if !resource.attributes.is_empty() {
                    put_message(out, delimited(resource_items::RESOURCE), 200, |out| {
                        put_attributes(out, delimited(resource::ATTRIBUTES), &resource.attributes)
                    });
                }
                for scope in &resource.scopes {
                    put_message(out, delimited(resource_items::SCOPES), 1 << 14, |out| {
                        put_message(out, delimited(scope_items::SCOPE), 100, |out| {
                            put_text(out, delimited(scope::NAME), scope.name);
                            put_text(out, delimited(scope::VERSION), scope.version);
                            put_attributes(out, delimited(scope::ATTRIBUTES), &scope.attributes);
                        });
                        for metric in &scope.metrics {
                            items += metric.points.len() as u32;
                            put_message(out, delimited(scope_items::ITEMS), 200, |out| {
                                put_metric(out, metric)
                            });
                        }
                        put_text(out, delimited(scope_items::SCHEMA_URL), scope.schema_url);
                    });
                }
            },
        );
    }
    OtlpBatch::new(Signal::Metrics, out.into(), items)
}

/// A log record.
#[derive(Debug, Clone, Default)]
pub struct NewRecord<'m> {
    /// The attributes of the record.
    pub attributes: NewAttributes<'m>,
    /// The line.
    pub body: String,
}

/// Returns a message with these log records, which were made at the given time. Each has a resource of its own.
pub fn new_otlp_logs(records: &[NewRecord<'_>], observed_ns: u64) -> OtlpBatch {
    let mut out = Vec::new();
    for NewRecord { attributes, body } in records {
        put_lone_record(&mut out, body.len() + 100, |out| {
            put_message(out, delimited(log_record::BODY), body.len() + 4, |out| {
                put_bytes(out, delimited(any_value::STRING_VALUE), body.as_bytes());
            });
            put_attributes(out, delimited(log_record::ATTRIBUTES), attributes);
            put_count(out, log_record::OBSERVED_TIME_UNIX_NANO, observed_ns);
        });
    }
    OtlpBatch::new(Signal::Logs, out.into(), records.len() as u32)
}

/// Writes a log record of about `bytes` bytes with an empty resource and an empty scope of its own.
///
/// IMPORTANT: rules copy values of a record to its resource. If records shared one, all would get the last value.
pub(super) fn put_lone_record(out: &mut Vec<u8>, bytes: usize, put: impl FnOnce(&mut Vec<u8>)) {
    put_message(out, delimited(export_request::RESOURCES), bytes, |out| {
        put_message(out, delimited(resource_items::SCOPES), bytes, |out| {
            put_message(out, delimited(scope_items::ITEMS), bytes, put);
        });
    });
}

fn put_attributes(out: &mut Vec<u8>, tag: u8, attributes: &NewAttributes<'_>) {
    attributes
        .iter()
        .for_each(|(name, value)| put_pair(out, tag, name, value));
}

/// Writes a text field, unless the text is empty.
#[inline]
pub fn put_text(out: &mut Vec<u8>, tag: u8, text: &str) {
    if !text.is_empty() {
        put_bytes(out, tag, text.as_bytes());
    }
}

/// Writes a field of eight bytes, even if it is zero.
fn put_fixed(out: &mut Vec<u8>, field: u64, bits: u64) {
    out.push(fixed64(field));
    out.extend_from_slice(&bits.to_le_bytes());
}

/// Writes a field of eight bytes unless it is zero.
fn put_count(out: &mut Vec<u8>, field: u64, count: u64) {
    if count != 0 {
        put_fixed(out, field, count);
    }
}

fn put_metric(out: &mut Vec<u8>, metric: &NewMetric<'_>) {
    put_text(out, delimited(metric::NAME), metric.name);
    put_text(out, delimited(metric::DESCRIPTION), metric.description);
    put_text(out, delimited(metric::UNIT), metric.unit);
    let (field, is_delta) = match metric.kind {
        MetricKind::Gauge => (metric::GAUGE, None),
        MetricKind::Sum { is_delta, .. } => (metric::SUM, Some(is_delta)),
        MetricKind::Histogram { is_delta } => (metric::HISTOGRAM, Some(is_delta)),
        MetricKind::ExponentialHistogram { is_delta } => {
            (metric::EXPONENTIAL_HISTOGRAM, Some(is_delta))
        }
        MetricKind::Summary => (metric::SUMMARY, None),
    };
    put_message(out, delimited(field), 100 * metric.points.len(), |out| {
        for point in &metric.points {
            put_message(out, delimited(metric_data::DATA_POINTS), 100, |out| {
                put_point(out, point)
            });
        }
        if let Some(is_delta) = is_delta {
            let temporality = if is_delta {
                temporality::DELTA
            } else {
                temporality::CUMULATIVE
            };
            out.extend([
                varint(metric_data::AGGREGATION_TEMPORALITY),
                temporality as u8,
            ]);
        }
        if matches!(
            metric.kind,
            MetricKind::Sum {
                is_monotonic: true,
                ..
            }
        ) {
            out.extend([varint(metric_data::IS_MONOTONIC), 1]);
        }
    });
    put_attributes(out, delimited(metric::METADATA), &metric.metadata);
}

pub(super) fn put_point(out: &mut Vec<u8>, point: &NewPoint<'_>) {
    let (attributes_at, exemplars_at, flags_at) = match point.value {
        NewValue::Histogram { .. } => (
            histogram_point::ATTRIBUTES,
            Some(histogram_point::EXEMPLARS),
            histogram_point::FLAGS,
        ),
        NewValue::Exponential(_) => (
            exponential_point::ATTRIBUTES,
            Some(exponential_point::EXEMPLARS),
            exponential_point::FLAGS,
        ),
        NewValue::Summary { .. } => (summary_point::ATTRIBUTES, None, summary_point::FLAGS),
        NewValue::Double(_) | NewValue::Int(_) => (
            number_point::ATTRIBUTES,
            Some(number_point::EXEMPLARS),
            number_point::FLAGS,
        ),
    };
    put_count(out, data_point::START_TIME_UNIX_NANO, point.start_ns);
    put_count(out, data_point::TIME_UNIX_NANO, point.time_ns);
    match &point.value {
        NewValue::Double(_) | NewValue::Int(_) if point.is_end => {}
        NewValue::Double(value) => put_fixed(out, number_point::AS_DOUBLE, value.to_bits()),
        NewValue::Int(value) => put_fixed(out, number_point::AS_INT, *value as u64),
        NewValue::Histogram {
            count,
            sum,
            bounds,
            counts,
            range,
        } => {
            put_count(out, data_point::COUNT, *count);
            sum.iter()
                .for_each(|sum| put_fixed(out, data_point::SUM, sum.to_bits()));
            put_packed(out, histogram_point::BUCKET_COUNTS, counts.iter().copied());
            put_packed(
                out,
                histogram_point::EXPLICIT_BOUNDS,
                bounds.iter().map(|bound| bound.to_bits()),
            );
            put_range(out, [histogram_point::MIN, histogram_point::MAX], *range);
        }
        NewValue::Exponential(value) => put_exponential(out, value),
        NewValue::Summary {
            count,
            sum,
            quantiles,
        } => {
            put_count(out, data_point::COUNT, *count);
            put_count(out, data_point::SUM, sum.to_bits());
            for (quantile, value) in quantiles {
                put_message(out, delimited(summary_point::QUANTILE_VALUES), 18, |out| {
                    put_count(out, value_at_quantile::QUANTILE, quantile.to_bits());
                    put_count(out, value_at_quantile::VALUE, value.to_bits());
                });
            }
        }
    }
    put_attributes(out, delimited(attributes_at), &point.attributes);
    for exemplar in exemplars_at.iter().flat_map(|_| &point.exemplars) {
        put_message(
            out,
            delimited(exemplars_at.unwrap_or_default()),
            80,
            |out| {
                put_count(out, exemplar::TIME_UNIX_NANO, exemplar.time_ns);
                put_fixed(out, exemplar::AS_DOUBLE, exemplar.value.to_bits());
                for (field, id) in [
                    (exemplar::SPAN_ID, &exemplar.span_id),
                    (exemplar::TRACE_ID, &exemplar.trace_id),
                ] {
                    if !id.is_empty() {
                        put_bytes(out, delimited(field), id);
                    }
                }
                put_attributes(
                    out,
                    delimited(exemplar::FILTERED_ATTRIBUTES),
                    &exemplar.attributes,
                );
            },
        );
    }
    if point.is_end {
        out.extend([varint(flags_at), data_point_flags::NO_RECORDED_VALUE as u8]);
    }
}

fn put_exponential(out: &mut Vec<u8>, value: &ExponentialValue) {
    put_count(out, data_point::COUNT, value.count);
    value
        .sum
        .iter()
        .for_each(|sum| put_fixed(out, data_point::SUM, sum.to_bits()));
    if value.scale != 0 {
        out.push(varint(exponential_point::SCALE));
        put_varint(out, zigzag(value.scale.into()));
    }
    put_count(out, exponential_point::ZERO_COUNT, value.zero_count);
    for (field, (offset, counts)) in [
        (exponential_point::POSITIVE, &value.positive),
        (exponential_point::NEGATIVE, &value.negative),
    ] {
        if counts.is_empty() {
            continue;
        }
        put_message(out, delimited(field), counts.len() + 8, |out| {
            if *offset != 0 {
                out.push(varint(buckets::OFFSET));
                put_varint(out, zigzag((*offset).into()));
            }
            put_message(
                out,
                delimited(buckets::BUCKET_COUNTS),
                counts.len(),
                |out| {
                    counts.iter().for_each(|count| put_varint(out, *count));
                },
            );
        });
    }
    put_range(
        out,
        [exponential_point::MIN, exponential_point::MAX],
        value.range,
    );
    put_count(
        out,
        exponential_point::ZERO_THRESHOLD,
        value.zero_threshold.to_bits(),
    );
}

fn put_range(out: &mut Vec<u8>, [min_at, max_at]: [u64; 2], range: Option<(f64, f64)>) {
    if let Some((min, max)) = range {
        put_fixed(out, min_at, min.to_bits());
        put_fixed(out, max_at, max.to_bits());
    }
}

fn put_packed(out: &mut Vec<u8>, field: u64, values: impl ExactSizeIterator<Item = u64>) {
    if values.len() > 0 {
        put_message(out, delimited(field), 8 * values.len(), |out| {
            values.for_each(|value| out.extend_from_slice(&value.to_le_bytes()));
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{check_otlp, otlp_from_json, print_otlp};

    #[test]
    fn points_of_every_type_are_as_the_protocol_has_them() {
        let point = |value| NewPoint {
            attributes: vec![("a", AnyValue::text("b"))],
            start_ns: 1,
            time_ns: 2,
            value,
            exemplars: Vec::new(),
            is_end: false,
        };
        let metric = |kind, points| NewMetric {
            name: "m",
            description: "d",
            unit: "s",
            metadata: Vec::new(),
            kind,
            points,
        };
        let exponential = ExponentialValue {
            count: 3,
            sum: Some(1.5),
            scale: -1,
            positive: (-2, vec![1, 300]),
            range: Some((0.0, 2.0)),
            ..ExponentialValue::default()
        };
        let histogram = NewValue::Histogram {
            count: 2,
            sum: Some(0.0),
            bounds: vec![1.0],
            counts: vec![1, 1],
            range: None,
        };
        let summary = NewValue::Summary {
            count: 2,
            sum: 1.0,
            quantiles: vec![(0.5, 1.0)],
        };
        let exemplar = NewExemplar {
            attributes: Vec::new(),
            time_ns: 5,
            value: 7.0,
            trace_id: vec![1; 16],
            span_id: vec![2; 8],
        };
        let mut counter = point(NewValue::Int(-3));
        counter.exemplars.push(exemplar);
        let metrics = vec![
            metric(
                MetricKind::Gauge,
                vec![
                    point(NewValue::Double(0.0)),
                    NewPoint {
                        is_end: true,
                        ..point(NewValue::Double(1.0))
                    },
                ],
            ),
            metric(
                MetricKind::Sum {
                    is_monotonic: true,
                    is_delta: false,
                },
                vec![counter],
            ),
            metric(
                MetricKind::Histogram { is_delta: true },
                vec![point(histogram)],
            ),
            metric(
                MetricKind::ExponentialHistogram { is_delta: false },
                vec![point(NewValue::Exponential(exponential))],
            ),
            metric(MetricKind::Summary, vec![point(summary)]),
        ];
        let scope = NewScope {
            name: "s",
            metrics,
            ..NewScope::default()
        };
        let resource = NewResource {
            attributes: vec![("r", AnyValue::text("x"))],
            scopes: vec![scope],
        };
        let seen = new_otlp_metrics(&[resource]);
        let common = r#""startTimeUnixNano":"1","timeUnixNano":"2""#;
        let attributes = r#""attributes":[{"key":"a","value":{"stringValue":"b"}}]"#;
        let head = r#""name":"m","description":"d","unit":"s""#;
        let expected = format!(
            r#"{{"resourceMetrics":[{{"resource":{{"attributes":[{{"key":"r","value":{{"stringValue":"x"}}}}]}},"scopeMetrics":[{{"scope":{{"name":"s"}},"metrics":[
              {{{head},"gauge":{{"dataPoints":[{{{common},"asDouble":0,{attributes}}},{{{common},{attributes},"flags":1}}]}}}},
              {{{head},"sum":{{"dataPoints":[{{{common},"asInt":"-3",{attributes},"exemplars":[{{"timeUnixNano":"5","asDouble":7,
                 "spanId":"0202020202020202","traceId":"01010101010101010101010101010101"}}]}}],"aggregationTemporality":2,"isMonotonic":true}}}},
              {{{head},"histogram":{{"dataPoints":[{{{common},"count":"2","sum":0,"bucketCounts":["1","1"],"explicitBounds":[1],{attributes}}}],
                 "aggregationTemporality":1}}}},
              {{{head},"exponentialHistogram":{{"dataPoints":[{{{common},"count":"3","sum":1.5,"scale":-1,
                 "positive":{{"offset":-2,"bucketCounts":["1","300"]}},"min":0,"max":2,{attributes}}}],"aggregationTemporality":2}}}},
              {{{head},"summary":{{"dataPoints":[{{{common},"count":"2","sum":1,"quantileValues":[{{"quantile":0.5,"value":1}}],{attributes}}}]}}}}
            ]}}]}}]}}"#
        );
        let expected =
            otlp_from_json(Signal::Metrics, expected.as_bytes(), 1 << 20).expect("valid");
        assert_eq!(values(&seen), values(&expected));
        assert_eq!(
            check_otlp(Signal::Metrics, seen.body.clone())
                .expect("sound")
                .items,
            seen.items
        );
    }

    /// Returns the printed values. The reader of JSON does not pack repeated fields, so their names are
    /// repeated there.
    fn values(batch: &OtlpBatch) -> Vec<String> {
        let printed = print_otlp(batch);
        let mut values: Vec<String> = Vec::new();
        for line in printed.lines().map(str::trim) {
            let (name, value) = line.split_once(':').unwrap_or((line, ""));
            match values.last_mut() {
                Some(last)
                    if last.starts_with(&format!("{name}:"))
                        && ["bucket_counts", "explicit_bounds"].contains(&name) =>
                {
                    last.push_str(value);
                }
                _ => values.push(line.to_owned()),
            }
        }
        values
    }
}
