//! Replaces the deltas of an OTLP message by the totals of `deltas.rs`. All other metrics keep their bytes.

use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::time::Instant;

use super::deltas::{Additions, Deltas, Explicit, Total, Writer};
use super::exponential::Exponential;
use crate::attributes::{AnyValue, put_pair, read_attributes};
use crate::build::{ExponentialValue, NewPoint, NewValue, put_point};
use crate::edit::attributes_at;
use crate::group::{attributes_of, put_around};
use crate::regroup::{put_without, sorted};
use crate::value::{all, fields, last};
use alloy_formats::proto::otlp::{
    data_point, data_point_flags, exponential_point, export_request, histogram_point, metric,
    metric_data, number_point, resource_items, scope_items, temporality,
};
use alloy_formats::protobuf::tag::{delimited, varint};
use alloy_formats::protobuf::{put_bytes, put_message};
use alloy_formats::telemetry::OtlpBatch;
use alloy_formats::wire::{Field, Fields};

/// The attribute that becomes the label for the writer of a total.
const WRITER: &str = "collector.instance.id";

/// A message with totals in place of its deltas.
pub struct Cumulated {
    /// The new message.
    pub batch: OtlpBatch,
    /// The changes to commit when the consumers have taken the message.
    pub additions: Additions,
    /// The number of points that were left out, and the last reason for that.
    pub dropped: (u64, &'static str),
}

/// Returns true if a message with metrics has deltas.
pub fn has_otlp_deltas(batch: &OtlpBatch) -> bool {
    let resources = all(&batch.body, export_request::RESOURCES);
    let scopes = resources.flat_map(|resource| all(resource, resource_items::SCOPES));
    let mut metrics = scopes.flat_map(|scope| all(scope, scope_items::ITEMS));
    metrics.any(|metric| deltas_of(metric).is_some())
}

/// Adds the deltas of a message to their totals. Messages with different values of `tenant` share no total.
pub fn cumulate_otlp(
    batch: &OtlpBatch,
    deltas: &Deltas,
    tenant: impl Hash,
    now: Instant,
) -> Cumulated {
    let mut adding = Adding {
        deltas,
        now,
        additions: Additions::default(),
        zeros: 0,
        dropped: (0, ""),
    };
    let mut out = Vec::new();
    for resource in all(&batch.body, export_request::RESOURCES) {
        let of_resource = hash((&tenant, sorted(&attributes_of(resource))));
        let outer = (resource, resource_items::SCOPES);
        put_around(
            &mut out,
            export_request::RESOURCES,
            outer,
            resource.len(),
            |out| {
                for scope in all(resource, resource_items::SCOPES) {
                    let of_scope = hash((of_resource, last(scope, scope_items::SCOPE)));
                    let outer = (scope, scope_items::ITEMS);
                    put_around(out, resource_items::SCOPES, outer, scope.len(), |out| {
                        all(scope, scope_items::ITEMS)
                            .for_each(|metric| adding.put_metric(out, metric, of_scope));
                    });
                }
            },
        );
    }
    Cumulated {
        batch: OtlpBatch {
            body: out.into(),
            items: (batch.items + adding.zeros).saturating_sub(adding.dropped.0 as u32),
            ..batch.clone()
        },
        additions: adding.additions,
        dropped: adding.dropped,
    }
}

/// Returns the number and the content of a metric's field with the data, if that consists of deltas.
fn deltas_of(metric: &[u8]) -> Option<(u64, &[u8])> {
    fields(metric).find_map(|field| match field {
        (
            kind @ (metric::SUM | metric::HISTOGRAM | metric::EXPONENTIAL_HISTOGRAM),
            Field::Bytes(data),
        ) => {
            let is_delta =
                integer(data, metric_data::AGGREGATION_TEMPORALITY) == Some(temporality::DELTA);
            is_delta.then_some((kind, data))
        }
        _ => None,
    })
}

struct Adding<'d> {
    deltas: &'d Deltas,
    now: Instant,
    additions: Additions,
    zeros: u32,
    dropped: (u64, &'static str),
}

impl Adding<'_> {
    fn put_metric(&mut self, out: &mut Vec<u8>, metric: &[u8], of_scope: u64) {
        let Some((kind, data)) = deltas_of(metric) else {
            return put_bytes(out, delimited(scope_items::ITEMS), metric);
        };
        let is_monotonic = integer(data, metric_data::IS_MONOTONIC).is_some_and(|flag| flag != 0);
        let of_metric = hash((
            of_scope,
            last(metric, metric::NAME),
            last(metric, metric::UNIT),
            kind,
            is_monotonic,
        ));
        let mut points = Vec::with_capacity(data.len());
        for point in all(data, metric_data::DATA_POINTS) {
            if let Err(reason) = self.put_total(&mut points, kind, point, of_metric) {
                self.dropped = (self.dropped.0 + 1, reason);
            }
        }
        if points.is_empty() {
            return;
        }
        points.extend([
            varint(metric_data::AGGREGATION_TEMPORALITY),
            temporality::CUMULATIVE as u8,
        ]);
        if is_monotonic {
            points.extend([varint(metric_data::IS_MONOTONIC), 1]);
        }
        put_message(out, delimited(scope_items::ITEMS), metric.len(), |out| {
            put_without(out, metric, kind);
            put_bytes(out, delimited(kind), &points);
        });
    }

    /// Writes the total after a delta, and before that its zero if it begins.
    fn put_total(
        &mut self,
        out: &mut Vec<u8>,
        kind: u64,
        point: &[u8],
        of_metric: u64,
    ) -> Result<(), &'static str> {
        let attributes_at = attributes_at(kind).expect("the kinds of deltas have attributes");
        let (exemplars_at, flags_at, range_at) = match kind {
            metric::SUM => (number_point::EXEMPLARS, number_point::FLAGS, None),
            metric::HISTOGRAM => (
                histogram_point::EXEMPLARS,
                histogram_point::FLAGS,
                Some([histogram_point::MIN, histogram_point::MAX]),
            ),
            _ => (
                exponential_point::EXEMPLARS,
                exponential_point::FLAGS,
                Some([exponential_point::MIN, exponential_point::MAX]),
            ),
        };
        if integer(point, flags_at)
            .is_some_and(|flags| flags & data_point_flags::NO_RECORDED_VALUE != 0)
        {
            return Err("a delta has no value");
        }
        let float = |number| integer(point, number).map(f64::from_bits);
        let whole = integer(point, number_point::AS_INT).filter(|_| kind == metric::SUM);
        let delta = match kind {
            metric::SUM => {
                let value = whole
                    .map(|value| value as i64 as f64)
                    .or(float(number_point::AS_DOUBLE));
                Total::Sum(value.ok_or("a delta has no value")?)
            }
            metric::HISTOGRAM => Total::Explicit(Explicit::read(point)?),
            _ => Total::Exponential(Exponential::read(point).checked()?),
        };
        let attributes = read_attributes(point, attributes_at);
        let key = hash((of_metric, sorted(&attributes)));
        let [start_ns, time_ns] = [data_point::START_TIME_UNIX_NANO, data_point::TIME_UNIX_NANO]
            .map(|number| integer(point, number).unwrap_or(0));
        let (deltas, additions) = (self.deltas, &mut self.additions);
        let writer = deltas
            .label(additions, key, time_ns)
            .filter(|_| attributes.get(WRITER).is_none());
        let (total, zero_ns) = deltas.add(
            additions,
            (key, start_ns..time_ns),
            delta,
            (Writer::Single, self.now),
        )?;
        let range = range_at.and_then(|[min, max]| float(min).zip(float(max)));
        let (start_ns, range) = additions.widen(
            key,
            zero_ns.map(|zero_ns| start_ns.clamp(1, zero_ns.max(1))),
            range,
        );
        let mut put = |total: Total, time_ns, range, copied: &[u64]| {
            put_message(
                out,
                delimited(metric_data::DATA_POINTS),
                point.len() + 64,
                |out| {
                    let new = NewPoint {
                        attributes: Vec::new(),
                        start_ns,
                        time_ns,
                        value: value_of(total, whole.is_some(), range),
                        exemplars: Vec::new(),
                        is_end: false,
                    };
                    put_point(out, &new);
                    let kept = Fields::whole(point)
                        .flatten()
                        .filter(|field| copied.contains(&field.number));
                    kept.for_each(|field| out.extend_from_slice(field.whole));
                    if let Some(writer) = writer {
                        put_pair(
                            out,
                            delimited(attributes_at),
                            WRITER,
                            &AnyValue::text(writer),
                        );
                    }
                },
            );
        };
        if let Some(zero_ns) = zero_ns {
            put(total.zero(), zero_ns, None, &[attributes_at]);
            self.zeros += 1;
        }
        put(total, time_ns, range, &[attributes_at, exemplars_at]);
        Ok(())
    }
}

fn value_of(total: Total, is_whole: bool, range: Option<(f64, f64)>) -> NewValue {
    match total {
        Total::Sum(sum) if is_whole && sum.fract() == 0.0 => NewValue::Int(sum as i64),
        Total::Sum(sum) => NewValue::Double(sum),
        Total::Explicit(Explicit {
            count,
            sum,
            counts,
            bounds,
        }) => NewValue::Histogram {
            count,
            sum,
            bounds,
            counts,
            range,
        },
        Total::Exponential(total) => {
            let [positive, negative] = total.buckets.map(|side| (side.offset as i32, side.counts));
            NewValue::Exponential(ExponentialValue {
                count: total.count,
                sum: total.sum,
                scale: total.scale as i32,
                zero_count: total.zero_count,
                zero_threshold: total.zero_threshold,
                positive,
                negative,
                range,
            })
        }
    }
}

/// Returns the last field with this number, if that is a number or the bits of one.
fn integer(message: &[u8], wanted: u64) -> Option<u64> {
    let values = fields(message).filter_map(|field| match field {
        (number, Field::Varint(value) | Field::Fixed64(value)) if number == wanted => Some(value),
        _ => None,
    });
    values.last()
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::{count_otlp_items, otlp_from_json, otlp_to_json};
    use alloy_formats::telemetry::Signal;

    /// Adds a point of the second that ends at this one, and returns the data of the metric.
    fn add(
        deltas: &mut Deltas,
        tenant: &str,
        (kind, temporality): (&str, u8),
        second: u64,
        mut point: Value,
    ) -> Value {
        point["startTimeUnixNano"] = json!((second - 1) * 1_000_000_000);
        point["timeUnixNano"] = json!(second * 1_000_000_000);
        let metric = json!({"name": "m", kind: {"aggregationTemporality": temporality, "dataPoints": [point]}});
        let text =
            json!({"resourceMetrics": [{"scopeMetrics": [{"metrics": [metric]}]}]}).to_string();
        let batch = otlp_from_json(Signal::Metrics, text.as_bytes(), 1 << 20).expect("valid");
        assert_eq!(has_otlp_deltas(&batch), temporality == 1);
        let Cumulated {
            batch, additions, ..
        } = cumulate_otlp(&batch, deltas, tenant, Instant::now());
        assert_eq!(batch.items, count_otlp_items(Signal::Metrics, &batch.body));
        deltas.commit(additions);
        let message: Value = serde_json::from_str(&otlp_to_json(&batch)).expect("JSON");
        message["resourceMetrics"][0]["scopeMetrics"][0]["metrics"][0][kind].clone()
    }

    #[test]
    fn a_total_begins_with_zero_and_counts_each_delta_of_its_tenant_once() {
        let mut deltas = Deltas::default();
        deltas.label_with("me".to_owned(), 0);
        let rounds = [
            ("a", 10, &["0", "3"][..]),
            ("a", 11, &["6"]),
            ("a", 11, &["6"]),
            ("b", 11, &["0", "3"]),
            ("a", 9, &[]),
        ];
        for (tenant, second, totals) in rounds {
            let sum = add(&mut deltas, tenant, ("sum", 1), second, json!({"asInt": 3}));
            let points = sum["dataPoints"].as_array().cloned().unwrap_or_default();
            assert_eq!(
                Vec::from_iter(points.iter().map(|point| &point["asInt"])),
                totals
            );
            for point in points.iter().filter(|_| tenant == "a") {
                assert_eq!(
                    (&sum["aggregationTemporality"], &point["startTimeUnixNano"]),
                    (&json!(2), &json!("9000000000"))
                );
                assert_eq!(
                    point["attributes"],
                    json!([{"key": WRITER, "value": {"stringValue": "me"}}])
                );
            }
        }
        let total = add(&mut deltas, "a", ("sum", 2), 12, json!({"asInt": 3}));
        assert_eq!(
            (
                &total["dataPoints"][0]["asInt"],
                total["dataPoints"][0].get("attributes")
            ),
            (&json!("3"), None)
        );
    }

    #[test]
    fn histograms_keep_their_buckets_and_their_range() {
        let explicit = |value| json!({"count": 1, "min": value, "max": value, "bucketCounts": [1, 0], "explicitBounds": [9]});
        let exponential = |value| json!({"count": 1, "min": value, "max": value, "scale": 12, "positive": {"offset": -3, "bucketCounts": [1]}});
        let kinds = [
            (
                "histogram",
                &explicit as &dyn Fn(f64) -> Value,
                "/bucketCounts/0",
            ),
            (
                "exponentialHistogram",
                &exponential,
                "/positive/bucketCounts/0",
            ),
        ];
        for (kind, point, bucket) in kinds {
            let mut deltas = Deltas::default();
            add(&mut deltas, "", (kind, 1), 10, point(2.5));
            let total = &add(&mut deltas, "", (kind, 1), 11, point(1.5))["dataPoints"][0];
            assert_eq!(
                [&total["count"], &total["min"], &total["max"]],
                [&json!("2"), &json!(1.5), &json!(2.5)],
                "{kind}"
            );
            assert_eq!(total.pointer(bucket), Some(&json!("2")), "{kind}");
        }
    }
}
