//! Functions of metrics.

use alloy_formats::proto::otlp::{
    data_point, exemplar, exponential_point, histogram_point, metric, metric_data, number_point,
    summary_point, temporality, value_at_quantile,
};
use alloy_formats::wire::Field;

use crate::access::Access;
use crate::aggregation::{Aggregation, aggregate};
use crate::call::{Call, Function, Wants, function, may, need};
use crate::context::{Context, Point, Scene};
use crate::fields::{integer, read_double, read_integer, read_text, varint_field};
use crate::message::{Message, put_delimited};
use crate::metric::data_field;
use crate::paths::leaves;
use crate::problem::Fault;
use crate::value::Value;

type Result<'b> = std::result::Result<Value<'b>, Fault>;

const METRIC: &[Context] = &[Context::Metric];

/// The Collector has the functions of summaries in the second context alone.
const SUMMARY: &[Context] = &[Context::Metric, Context::DataPoint];

const fn of_metrics(function: Function) -> Function {
    Function {
        contexts: METRIC,
        ..function
    }
}

pub(super) const ALL: &[Function] = &[
    of_metrics(function("convert_sum_to_gauge", &[], |_, scene| {
        let metric = &mut *scene.places[Context::Metric.place()];
        if data_field(metric) == Some(metric::SUM) {
            metric
                .inner(metric::SUM)
                .set(metric_data::AGGREGATION_TEMPORALITY, None);
            metric
                .inner(metric::SUM)
                .set(metric_data::IS_MONOTONIC, None);
            metric.renumber(metric::SUM, metric::GAUGE);
        }
        Ok(Value::Nil)
    })),
    of_metrics(Function {
        check: |call| temporality(call.constant_text(0)).map(drop),
        ..function(
            "convert_gauge_to_sum",
            &[
                need("aggregation_temporality", Wants::ConstantText),
                need("is_monotonic", Wants::ConstantBool),
            ],
            |call, scene| {
                let metric = &mut *scene.places[Context::Metric.place()];
                if data_field(metric) == Some(metric::GAUGE) {
                    metric.renumber(metric::GAUGE, metric::SUM);
                    metric.inner(metric::SUM).set(
                        metric_data::AGGREGATION_TEMPORALITY,
                        varint_field(
                            metric_data::AGGREGATION_TEMPORALITY,
                            temporality(call.constant_text(0))?,
                        ),
                    );
                    metric.inner(metric::SUM).set(
                        metric_data::IS_MONOTONIC,
                        varint_field(
                            metric_data::IS_MONOTONIC,
                            call.constant_bool(1).unwrap_or_default().into(),
                        ),
                    );
                }
                Ok(Value::Nil)
            },
        )
    }),
    of_metrics(function(
        "extract_count_metric",
        &[
            need("is_monotonic", Wants::ConstantBool),
            may("suffix", Wants::ConstantText),
        ],
        |call, scene| {
            let sum = Some((None, call.constant_bool(0).unwrap_or_default()));
            extract(
                scene,
                call.constant_text(1).unwrap_or("_count"),
                Part::Count,
                sum,
            )
        },
    )),
    of_metrics(function(
        "extract_sum_metric",
        &[
            need("is_monotonic", Wants::ConstantBool),
            may("suffix", Wants::ConstantText),
        ],
        |call, scene| {
            let sum = Some((None, call.constant_bool(0).unwrap_or_default()));
            extract(
                scene,
                call.constant_text(1).unwrap_or("_sum"),
                Part::Sum,
                sum,
            )
        },
    )),
    of_metrics(function(
        "extract_avg_metric",
        &[may("suffix", Wants::ConstantText)],
        |call, scene| {
            extract(
                scene,
                call.constant_text(0).unwrap_or("_avg"),
                Part::Average,
                None,
            )
        },
    )),
    of_metrics(function(
        "convert_summary_quantile_val_to_gauge",
        &[
            may("attribute_key", Wants::ConstantText),
            may("suffix", Wants::ConstantText),
        ],
        |call, scene| {
            let key = call.constant_text(0).unwrap_or("quantile");
            quantiles(scene, key, call.constant_text(1).unwrap_or(".quantiles"))
        },
    )),
    Function {
        contexts: SUMMARY,
        check: |call| temporality(call.constant_text(0)).map(drop),
        ..function(
            "convert_summary_count_val_to_sum",
            &[
                need("aggregation_temporality", Wants::ConstantText),
                need("is_monotonic", Wants::ConstantBool),
                may("suffix", Wants::ConstantText),
            ],
            |call, scene| of_summary(call, scene, "_count", Part::Count),
        )
    },
    Function {
        contexts: SUMMARY,
        check: |call| temporality(call.constant_text(0)).map(drop),
        ..function(
            "convert_summary_sum_val_to_sum",
            &[
                need("aggregation_temporality", Wants::ConstantText),
                need("is_monotonic", Wants::ConstantBool),
                may("suffix", Wants::ConstantText),
            ],
            |call, scene| of_summary(call, scene, "_sum", Part::Sum),
        )
    },
    of_metrics(function(
        "copy_metric",
        &[
            may("name", Wants::Text),
            may("description", Wants::Text),
            may("unit", Wants::Text),
        ],
        |call, scene| {
            let mut copy = scene.places[Context::Metric.place()].new_copy();
            for (at, number) in [
                (0, metric::NAME),
                (1, metric::DESCRIPTION),
                (2, metric::UNIT),
            ] {
                if call.has(at) {
                    set_text(&mut copy, number, &call.text(at, scene)?);
                }
            }
            create(scene, copy)
        },
    )),
    of_metrics(function(
        "scale_metric",
        &[
            need("factor", Wants::ConstantDouble),
            may("unit", Wants::Text),
        ],
        |call, scene| {
            let unit = if call.has(1) {
                Some(call.text(1, scene)?)
            } else {
                None
            };
            let metric = &mut *scene.places[Context::Metric.place()];
            scale(metric, call.constant_double(0).unwrap_or(1.0))?;
            if let Some(unit) = unit {
                set_text(metric, metric::UNIT, &unit);
            }
            Ok(Value::Nil)
        },
    )),
    of_metrics(Function {
        check: |call| Aggregation::named(call.constant_text(0).unwrap_or_default()).map(drop),
        ..function(
            "aggregate_on_attributes",
            &[
                need("aggregation_function", Wants::ConstantText),
                may("attributes", Wants::ConstantTexts),
            ],
            |call, scene| {
                let aggregation = Aggregation::named(call.constant_text(0).unwrap_or_default())?;
                let kept = call.has(1).then(|| call.constant_texts(1));
                let metric = &mut *scene.places[Context::Metric.place()];
                aggregate(
                    metric,
                    aggregation,
                    kept.map(Iterator::collect::<Vec<_>>).as_deref(),
                )?;
                Ok(Value::Nil)
            },
        )
    }),
    of_metrics(function(
        "HasAttrKeyOnDatapoint",
        &[need("key", Wants::ConstantText)],
        |call, scene| {
            Ok(Value::Bool(any_point(
                scene,
                call.constant_text(0).unwrap_or_default(),
                |_| true,
            )))
        },
    )),
    of_metrics(function(
        "HasAttrOnDatapoint",
        &[
            need("key", Wants::ConstantText),
            need("expected_val", Wants::ConstantText),
        ],
        |call, scene| {
            let wanted = call.constant_text(1).unwrap_or_default();
            let is_wanted =
                |value: Value<'_>| matches!(&value, Value::Text(text) if *text == wanted);
            Ok(Value::Bool(any_point(
                scene,
                call.constant_text(0).unwrap_or_default(),
                is_wanted,
            )))
        },
    )),
];

fn temporality(name: Option<&str>) -> std::result::Result<u64, String> {
    match name {
        Some("delta") => Ok(temporality::DELTA),
        Some("cumulative") => Ok(temporality::CUMULATIVE),
        other => Err(format!(
            "expected \"delta\" or \"cumulative\", got {:?}",
            other.unwrap_or_default()
        )),
    }
}

fn set_text(metric: &mut Message<'_>, number: u64, text: &str) {
    let mut field = Vec::new();
    put_delimited(&mut field, number, text.as_bytes());
    metric.set(number, (!text.is_empty()).then_some(field));
}

/// Adds a metric behind those of the scope.
fn create<'b>(scene: &mut Scene<'_, 'b>, metric: Message<'b>) -> Result<'b> {
    if scene.room == 0 {
        let message =
            "10,000 metrics of one scope were created; a condition has to leave the new ones out";
        return Err(message.into());
    }
    scene.room -= 1;
    scene.created.push(metric);
    Ok(Value::Nil)
}

/// Returns the number of the attributes in data points of this kind.
pub(crate) fn attributes_of(point: Point) -> u64 {
    match point {
        Point::Number => number_point::ATTRIBUTES,
        Point::Summary => summary_point::ATTRIBUTES,
        Point::Histogram => histogram_point::ATTRIBUTES,
        Point::Exponential => exponential_point::ATTRIBUTES,
    }
}

fn any_point<'b>(scene: &Scene<'_, 'b>, key: &str, is_wanted: impl Fn(Value<'_>) -> bool) -> bool {
    let metric = &*scene.places[Context::Metric.place()];
    let Some((data, point)) =
        data_field(metric).and_then(|data| Some((data, Point::in_field(data)?)))
    else {
        return false;
    };
    metric.look(data, |data| {
        let attribute =
            |message: &Message<'b>| message.entry(attributes_of(point), key).map(&is_wanted);
        // As in the Collector, the first data point that has the attribute decides.
        data.map_inner(metric_data::DATA_POINTS, attribute)
            .into_iter()
            .flatten()
            .next()
            == Some(true)
    })
}

/// The part of a histogram or a summary that becomes a metric of its own.
#[derive(Clone, Copy, PartialEq)]
enum Part {
    Count,
    Sum,
    /// The sum divided by the count, which is a gauge.
    Average,
}

fn of_summary<'b>(
    call: &'b Call,
    scene: &mut Scene<'_, 'b>,
    suffix: &'b str,
    part: Part,
) -> Result<'b> {
    if data_field(scene.places[Context::Metric.place()]) != Some(metric::SUMMARY) {
        return Ok(Value::Nil);
    }
    let temporality = temporality(call.constant_text(0))?;
    let sum = Some((Some(temporality), call.constant_bool(1).unwrap_or_default()));
    extract(scene, call.constant_text(2).unwrap_or(suffix), part, sum)
}

/// Creates a metric from the counts, sums or averages of a histogram or a summary. `sum` says that it is a
/// sum, its temporality, if it is not that of the metric, and whether it is monotonic.
fn extract<'b>(
    scene: &mut Scene<'_, 'b>,
    suffix: &str,
    part: Part,
    sum: Option<(Option<u64>, bool)>,
) -> Result<'b> {
    let metric = &*scene.places[Context::Metric.place()];
    let data = data_field(metric).filter(|data| {
        matches!(
            *data,
            metric::HISTOGRAM | metric::EXPONENTIAL_HISTOGRAM | metric::SUMMARY
        )
    });
    let data = data.ok_or("the metric is neither a histogram nor a summary")?;
    let point = Point::in_field(data).expect("a field with data");
    let (own, mut points) = metric.look(data, |data| {
        (
            data.read(metric_data::AGGREGATION_TEMPORALITY, read_integer),
            data.map_inner(metric_data::DATA_POINTS, |message| {
                extracted(message, point, part)
            }),
        )
    });
    if scene.point == Point::Summary {
        // A data point is being worked on, and becomes a metric of its own.
        points = vec![extracted(
            scene.places[Context::DataPoint.place()],
            point,
            part,
        )];
    }
    let mut new = named_after(metric, suffix);
    if part == Part::Count && matches!(sum, Some((None, _))) {
        // The unit of the observations is not that of their number. The functions of summaries keep it.
        set_text(&mut new, metric::UNIT, "1");
    }
    let points: Vec<Vec<u8>> = points.into_iter().flatten().collect();
    if points.is_empty() {
        return Ok(Value::Nil);
    }
    let Some((temporality, is_monotonic)) = sum else {
        new.inner(metric::GAUGE)
            .set_all(metric_data::DATA_POINTS, points);
        return create(scene, new);
    };
    let temporality = temporality.unwrap_or(match (data, own) {
        (metric::SUMMARY, _) => temporality::CUMULATIVE,
        (_, Some(Value::Int(value))) => value as u64,
        _ => temporality::UNSPECIFIED,
    });
    if temporality == temporality::UNSPECIFIED {
        return Err("the metric has no aggregation temporality".into());
    }
    let sum = new.inner(metric::SUM);
    sum.set_all(metric_data::DATA_POINTS, points);
    sum.set(
        metric_data::AGGREGATION_TEMPORALITY,
        varint_field(metric_data::AGGREGATION_TEMPORALITY, temporality),
    );
    sum.set(
        metric_data::IS_MONOTONIC,
        varint_field(metric_data::IS_MONOTONIC, is_monotonic.into()),
    );
    create(scene, new)
}

/// Returns a metric without data that has the description and the unit of another one.
fn named_after<'b>(metric: &Message<'b>, suffix: &str) -> Message<'b> {
    let read = |number| match metric.read(number, read_text) {
        Some(Value::Text(text)) => text.into_owned(),
        _ => String::new(),
    };
    let mut new = Message::default();
    set_text(
        &mut new,
        metric::NAME,
        &format!("{}{suffix}", read(metric::NAME)),
    );
    set_text(&mut new, metric::DESCRIPTION, &read(metric::DESCRIPTION));
    set_text(&mut new, metric::UNIT, &read(metric::UNIT));
    new
}

/// Returns a number point with the times and attributes of another point.
fn number_point<'b>(message: &Message<'b>, point: Point) -> Message<'b> {
    let mut new = Message::default();
    for number in [data_point::START_TIME_UNIX_NANO, data_point::TIME_UNIX_NANO] {
        if let Some(Value::Int(nanos)) = message.read(number, read_integer) {
            new.set_fixed64(number, nanos as u64);
        }
    }
    for (key, value) in message.entries(attributes_of(point)).iter() {
        new.set_entry(number_point::ATTRIBUTES, key, Some(value));
    }
    new
}

/// Returns a data point as a field.
fn point_field(point: &Message<'_>) -> Vec<u8> {
    let mut content = Vec::new();
    point.write_content(&mut content);
    let mut field = Vec::new();
    put_delimited(&mut field, metric_data::DATA_POINTS, &content);
    field
}

/// Returns a number point as a field, or `None` if the point has no such value.
fn extracted(message: &Message<'_>, point: Point, part: Part) -> Option<Vec<u8>> {
    let mut new = number_point(message, point);
    let count = match message.read(data_point::COUNT, read_integer) {
        Some(Value::Int(count)) => count as u64,
        _ => 0,
    };
    let sum = match message.read(data_point::SUM, read_double) {
        Some(Value::Double(sum)) => Some(sum),
        // The sum of a summary is always there; zero is not written.
        _ => (point == Point::Summary).then_some(0.0),
    };
    match part {
        Part::Count => new.set_fixed64(number_point::AS_INT, count),
        Part::Sum => new.set_fixed64(number_point::AS_DOUBLE, sum?.to_bits()),
        Part::Average if count == 0 => return None,
        Part::Average => new.set_fixed64(number_point::AS_DOUBLE, (sum? / count as f64).to_bits()),
    }
    Some(point_field(&new))
}

/// Creates a gauge with a data point for each quantile of a summary.
fn quantiles<'b>(scene: &mut Scene<'_, 'b>, key: &str, suffix: &str) -> Result<'b> {
    let metric = &*scene.places[Context::Metric.place()];
    if data_field(metric) != Some(metric::SUMMARY) {
        return Ok(Value::Nil);
    }
    let of_point = |message: &Message<'b>| {
        message.map_inner(summary_point::QUANTILE_VALUES, |quantile| {
            let mut new = number_point(message, Point::Summary);
            let double = |number| {
                quantile
                    .read(number, read_double)
                    .unwrap_or(Value::Double(0.0))
            };
            new.set_entry(
                number_point::ATTRIBUTES,
                key,
                Some(&double(value_at_quantile::QUANTILE)),
            );
            if let Value::Double(value) = double(value_at_quantile::VALUE) {
                new.set_fixed64(number_point::AS_DOUBLE, value.to_bits());
            }
            point_field(&new)
        })
    };
    let points = metric
        .look(metric::SUMMARY, |data| {
            data.map_inner(metric_data::DATA_POINTS, of_point)
        })
        .concat();
    let mut new = named_after(metric, suffix);
    new.inner(metric::GAUGE)
        .set_all(metric_data::DATA_POINTS, points);
    create(scene, new)
}

/// Multiplies the values of all data points.
fn scale(metric: &mut Message<'_>, factor: f64) -> std::result::Result<(), Fault> {
    let data = data_field(metric).ok_or("the metric has no data")?;
    let point = Point::in_field(data).expect("a field with data");
    let doubles: &[u64] = match point {
        Point::Number => &[number_point::AS_DOUBLE],
        Point::Histogram => &[data_point::SUM, histogram_point::MIN, histogram_point::MAX],
        Point::Summary => &[data_point::SUM],
        Point::Exponential => return Err("an exponential histogram cannot be scaled".into()),
    };
    let mut points = metric.inner(data).take(metric_data::DATA_POINTS);
    for message in &mut points {
        for number in doubles {
            if let Some(Value::Double(value)) = message.read(*number, read_double) {
                message.set_fixed64(*number, (value * factor).to_bits());
            }
        }
        match point {
            Point::Number => {
                if let Some(Value::Int(value)) = message.read(number_point::AS_INT, read_integer) {
                    message
                        .set_fixed64(number_point::AS_INT, (value as f64 * factor) as i64 as u64);
                }
            }
            Point::Histogram => {
                let bounds = leaves(Context::DataPoint)
                    .iter()
                    .find(|leaf| leaf.name == "explicit_bounds");
                let access = Access {
                    place: 0,
                    leaf: *bounds.expect("it is in the table"),
                };
                access.scale_list(message, factor);
                scale_inner(
                    message,
                    histogram_point::EXEMPLARS,
                    &[exemplar::AS_DOUBLE],
                    &[exemplar::AS_INT],
                    factor,
                );
            }
            _ => scale_inner(
                message,
                summary_point::QUANTILE_VALUES,
                &[value_at_quantile::VALUE],
                &[],
                factor,
            ),
        }
    }
    metric.inner(data).put(metric_data::DATA_POINTS, points);
    Ok(())
}

/// Multiplies doubles and ints of inner messages, such as exemplars.
fn scale_inner(message: &mut Message<'_>, number: u64, doubles: &[u64], ints: &[u64], factor: f64) {
    if !message.has(number) {
        return;
    }
    let mut all = message.take(number);
    for inner in &mut all {
        for number in doubles {
            if let Some(Value::Double(value)) = inner.read(*number, read_double) {
                inner.set_fixed64(*number, (value * factor).to_bits());
            }
        }
        for number in ints {
            if let Some(Value::Int(value)) =
                inner.read(*number, |field: Field<'_>| Value::Int(integer(field)))
            {
                inner.set_fixed64(*number, (value as f64 * factor) as i64 as u64);
            }
        }
    }
    message.put(number, all);
}
