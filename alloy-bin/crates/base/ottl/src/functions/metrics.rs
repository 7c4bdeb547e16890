//! Functions of metrics.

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
    Function { contexts: METRIC, ..function }
}

pub(super) const ALL: &[Function] = &[
    of_metrics(function("convert_sum_to_gauge", &[], |_, scene| {
        let metric = &mut *scene.places[Context::Metric.place()];
        if data_field(metric) == Some(7) {
            metric.inner(7).set(2, None);
            metric.inner(7).set(3, None);
            metric.renumber(7, 5);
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
                if data_field(metric) == Some(5) {
                    metric.renumber(5, 7);
                    metric.inner(7).set(2, varint_field(2, temporality(call.constant_text(0))?));
                    metric.inner(7).set(3, varint_field(3, call.constant_bool(1).unwrap_or_default().into()));
                }
                Ok(Value::Nil)
            },
        )
    }),
    of_metrics(function(
        "extract_count_metric",
        &[need("is_monotonic", Wants::ConstantBool), may("suffix", Wants::ConstantText)],
        |call, scene| {
            let sum = Some((None, call.constant_bool(0).unwrap_or_default()));
            extract(scene, call.constant_text(1).unwrap_or("_count"), Part::Count, sum)
        },
    )),
    of_metrics(function(
        "extract_sum_metric",
        &[need("is_monotonic", Wants::ConstantBool), may("suffix", Wants::ConstantText)],
        |call, scene| {
            let sum = Some((None, call.constant_bool(0).unwrap_or_default()));
            extract(scene, call.constant_text(1).unwrap_or("_sum"), Part::Sum, sum)
        },
    )),
    of_metrics(function("extract_avg_metric", &[may("suffix", Wants::ConstantText)], |call, scene| {
        extract(scene, call.constant_text(0).unwrap_or("_avg"), Part::Average, None)
    })),
    of_metrics(function(
        "convert_summary_quantile_val_to_gauge",
        &[may("attribute_key", Wants::ConstantText), may("suffix", Wants::ConstantText)],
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
        &[may("name", Wants::Text), may("description", Wants::Text), may("unit", Wants::Text)],
        |call, scene| {
            let mut copy = scene.places[Context::Metric.place()].new_copy();
            for (at, number) in [(0, 1), (1, 2), (2, 3)] {
                if call.has(at) {
                    set_text(&mut copy, number, &call.text(at, scene)?);
                }
            }
            create(scene, copy)
        },
    )),
    of_metrics(function(
        "scale_metric",
        &[need("factor", Wants::ConstantDouble), may("unit", Wants::Text)],
        |call, scene| {
            let unit = if call.has(1) { Some(call.text(1, scene)?) } else { None };
            let metric = &mut *scene.places[Context::Metric.place()];
            scale(metric, call.constant_double(0).unwrap_or(1.0))?;
            if let Some(unit) = unit {
                set_text(metric, 3, &unit);
            }
            Ok(Value::Nil)
        },
    )),
    of_metrics(Function {
        check: |call| Aggregation::named(call.constant_text(0).unwrap_or_default()).map(drop),
        ..function(
            "aggregate_on_attributes",
            &[need("aggregation_function", Wants::ConstantText), may("attributes", Wants::ConstantTexts)],
            |call, scene| {
                let aggregation = Aggregation::named(call.constant_text(0).unwrap_or_default())?;
                let kept = call.has(1).then(|| call.constant_texts(1));
                let metric = &mut *scene.places[Context::Metric.place()];
                aggregate(metric, aggregation, kept.map(Iterator::collect::<Vec<_>>).as_deref())?;
                Ok(Value::Nil)
            },
        )
    }),
    of_metrics(function("HasAttrKeyOnDatapoint", &[need("key", Wants::ConstantText)], |call, scene| {
        Ok(Value::Bool(any_point(scene, call.constant_text(0).unwrap_or_default(), |_| true)))
    })),
    of_metrics(function(
        "HasAttrOnDatapoint",
        &[need("key", Wants::ConstantText), need("expected_val", Wants::ConstantText)],
        |call, scene| {
            let wanted = call.constant_text(1).unwrap_or_default();
            let is_wanted = |value: Value<'_>| matches!(&value, Value::Text(text) if *text == wanted);
            Ok(Value::Bool(any_point(scene, call.constant_text(0).unwrap_or_default(), is_wanted)))
        },
    )),
];

fn temporality(name: Option<&str>) -> std::result::Result<u64, String> {
    match name {
        Some("delta") => Ok(1),
        Some("cumulative") => Ok(2),
        other => Err(format!("expected \"delta\" or \"cumulative\", got {:?}", other.unwrap_or_default())),
    }
}

fn set_text(metric: &mut Message<'_>, number: u64, text: &str) {
    let mut field = Vec::new();
    put_delimited(&mut field, number, text.as_bytes());
    metric.set(number, Some(field).filter(|_| !text.is_empty()));
}

/// Adds a metric behind those of the scope.
fn create<'b>(scene: &mut Scene<'_, 'b>, metric: Message<'b>) -> Result<'b> {
    if scene.room == 0 {
        let message = "10,000 metrics of one scope were created; a condition has to leave the new ones out";
        return Err(message.into());
    }
    scene.room -= 1;
    scene.created.push(metric);
    Ok(Value::Nil)
}

/// Returns the number of the attributes in data points of this kind.
pub(crate) fn attributes_of(point: Point) -> u64 {
    match point {
        Point::Number | Point::Summary => 7,
        Point::Histogram => 9,
        Point::Exponential => 1,
    }
}

fn any_point<'b>(scene: &Scene<'_, 'b>, key: &str, is_wanted: impl Fn(Value<'_>) -> bool) -> bool {
    let metric = &*scene.places[Context::Metric.place()];
    let Some((data, point)) = data_field(metric).and_then(|data| Some((data, Point::in_field(data)?))) else {
        return false;
    };
    metric.look(data, |data| {
        let attribute = |message: &Message<'b>| message.entry(attributes_of(point), key).map(&is_wanted);
        // As in the Collector, the first data point that has the attribute decides.
        data.map_inner(1, attribute).into_iter().flatten().next() == Some(true)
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

fn of_summary<'b>(call: &'b Call, scene: &mut Scene<'_, 'b>, suffix: &'b str, part: Part) -> Result<'b> {
    if data_field(scene.places[Context::Metric.place()]) != Some(11) {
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
    let data = data_field(metric).filter(|data| matches!(data, 9..=11));
    let data = data.ok_or("the metric is neither a histogram nor a summary")?;
    let point = Point::in_field(data).expect("a field with data");
    let (own, mut points) = metric.look(data, |data| {
        (data.read(2, read_integer), data.map_inner(1, |message| extracted(message, point, part)))
    });
    if scene.point == Point::Summary {
        // A data point is being worked on, and becomes a metric of its own.
        points = vec![extracted(scene.places[Context::DataPoint.place()], point, part)];
    }
    let mut new = named_after(metric, suffix);
    if part == Part::Count && matches!(sum, Some((None, _))) {
        // The unit of the observations is not that of their number. The functions of summaries keep it.
        set_text(&mut new, 3, "1");
    }
    let points: Vec<Vec<u8>> = points.into_iter().flatten().collect();
    if points.is_empty() {
        return Ok(Value::Nil);
    }
    let Some((temporality, is_monotonic)) = sum else {
        new.inner(5).set_all(1, points);
        return create(scene, new);
    };
    let temporality = temporality.unwrap_or(match (data, own) {
        (11, _) => 2,
        (_, Some(Value::Int(value))) => value as u64,
        _ => 0,
    });
    if temporality == 0 {
        return Err("the metric has no aggregation temporality".into());
    }
    let sum = new.inner(7);
    sum.set_all(1, points);
    sum.set(2, varint_field(2, temporality));
    sum.set(3, varint_field(3, is_monotonic.into()));
    create(scene, new)
}

/// Returns a metric without data that has the description and the unit of another one.
fn named_after<'b>(metric: &Message<'b>, suffix: &str) -> Message<'b> {
    let read = |number| match metric.read(number, read_text) {
        Some(Value::Text(text)) => text.into_owned(),
        _ => String::new(),
    };
    let mut new = Message::default();
    set_text(&mut new, 1, &format!("{}{suffix}", read(1)));
    set_text(&mut new, 2, &read(2));
    set_text(&mut new, 3, &read(3));
    new
}

/// Returns a number point with the times and attributes of another point.
fn number_point<'b>(message: &Message<'b>, point: Point) -> Message<'b> {
    let mut new = Message::default();
    for number in [2, 3] {
        if let Some(Value::Int(nanos)) = message.read(number, read_integer) {
            new.set_fixed64(number, nanos as u64);
        }
    }
    for (key, value) in message.entries(attributes_of(point)).iter() {
        new.set_entry(7, key, Some(value));
    }
    new
}

/// Returns a data point as a field.
fn point_field(point: &Message<'_>) -> Vec<u8> {
    let mut content = Vec::new();
    point.write_content(&mut content);
    let mut field = Vec::new();
    put_delimited(&mut field, 1, &content);
    field
}

/// Returns a number point as a field, or `None` if the point has no such value.
fn extracted(message: &Message<'_>, point: Point, part: Part) -> Option<Vec<u8>> {
    let mut new = number_point(message, point);
    let count = match message.read(4, read_integer) {
        Some(Value::Int(count)) => count as u64,
        _ => 0,
    };
    let sum = match message.read(5, read_double) {
        Some(Value::Double(sum)) => Some(sum),
        // The sum of a summary is always there; zero is not written.
        _ => (point == Point::Summary).then_some(0.0),
    };
    match part {
        Part::Count => new.set_fixed64(6, count),
        Part::Sum => new.set_fixed64(4, sum?.to_bits()),
        Part::Average if count == 0 => return None,
        Part::Average => new.set_fixed64(4, (sum? / count as f64).to_bits()),
    }
    Some(point_field(&new))
}

/// Creates a gauge with a data point for each quantile of a summary.
fn quantiles<'b>(scene: &mut Scene<'_, 'b>, key: &str, suffix: &str) -> Result<'b> {
    let metric = &*scene.places[Context::Metric.place()];
    if data_field(metric) != Some(11) {
        return Ok(Value::Nil);
    }
    let of_point = |message: &Message<'b>| {
        message.map_inner(6, |quantile| {
            let mut new = number_point(message, Point::Summary);
            let double = |number| quantile.read(number, read_double).unwrap_or(Value::Double(0.0));
            new.set_entry(7, key, Some(&double(1)));
            if let Value::Double(value) = double(2) {
                new.set_fixed64(4, value.to_bits());
            }
            point_field(&new)
        })
    };
    let points = metric.look(11, |data| data.map_inner(1, of_point)).concat();
    let mut new = named_after(metric, suffix);
    new.inner(5).set_all(1, points);
    create(scene, new)
}

/// Multiplies the values of all data points.
fn scale(metric: &mut Message<'_>, factor: f64) -> std::result::Result<(), Fault> {
    let data = data_field(metric).ok_or("the metric has no data")?;
    let point = Point::in_field(data).expect("a field with data");
    let doubles: &[u64] = match point {
        Point::Number => &[4],
        Point::Histogram => &[5, 11, 12],
        Point::Summary => &[5],
        Point::Exponential => return Err("an exponential histogram cannot be scaled".into()),
    };
    let mut points = metric.inner(data).take(1);
    for message in &mut points {
        for number in doubles {
            if let Some(Value::Double(value)) = message.read(*number, read_double) {
                message.set_fixed64(*number, (value * factor).to_bits());
            }
        }
        match point {
            Point::Number => {
                if let Some(Value::Int(value)) = message.read(6, read_integer) {
                    message.set_fixed64(6, (value as f64 * factor) as i64 as u64);
                }
            }
            Point::Histogram => {
                let bounds = leaves(Context::DataPoint).iter().find(|leaf| leaf.name == "explicit_bounds");
                let access = Access { place: 0, leaf: *bounds.expect("it is in the table") };
                access.scale_list(message, factor);
                scale_inner(message, 8, &[3], &[6], factor);
            }
            _ => scale_inner(message, 6, &[2], &[], factor),
        }
    }
    metric.inner(data).put(1, points);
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
