//! `aggregate_on_attributes`: joins the data points of a metric that have the same attributes.

use std::collections::HashMap;

use crate::fields::{read_double, read_integer};
use crate::histograms;
use crate::message::{Message, pair_field};
use crate::metric::data_field;
use crate::problem::Fault;
use crate::value::Value;
use alloy_formats::proto::otlp::{
    data_point, exponential_point, histogram_point, metric, metric_data, number_point, temporality,
};

/// The way in which several values become one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Aggregation {
    Sum,
    Max,
    Min,
    Mean,
    Median,
    Count,
}

impl Aggregation {
    /// Returns the aggregation with this name.
    pub(crate) fn named(name: &str) -> Result<Self, String> {
        Ok(match name {
            "sum" => Aggregation::Sum,
            "max" => Aggregation::Max,
            "min" => Aggregation::Min,
            "mean" => Aggregation::Mean,
            "median" => Aggregation::Median,
            "count" => Aggregation::Count,
            other => {
                let names = "\"sum\", \"max\", \"min\", \"mean\", \"median\" or \"count\"";
                return Err(format!("expected {names}, got {other:?}"));
            }
        })
    }

    fn ints(self, values: &mut [i64]) -> i64 {
        let count = values.len();
        let sum = || {
            values
                .iter()
                .fold(0, |sum: i64, value| sum.wrapping_add(*value))
        };
        match self {
            Aggregation::Sum => sum(),
            Aggregation::Mean => sum() / count as i64,
            Aggregation::Max => values.iter().copied().max().unwrap_or_default(),
            Aggregation::Min => values.iter().copied().min().unwrap_or_default(),
            Aggregation::Count => count as i64,
            Aggregation::Median => {
                values.sort_unstable();
                let half = count / 2;
                if count % 2 == 1 {
                    values[half]
                } else {
                    values[half - 1].wrapping_add(values[half]) / 2
                }
            }
        }
    }

    fn doubles(self, values: &mut [f64]) -> f64 {
        let count = values.len();
        match self {
            Aggregation::Sum => values.iter().sum(),
            Aggregation::Mean => values.iter().sum::<f64>() / count as f64,
            Aggregation::Max => values.iter().copied().fold(f64::NEG_INFINITY, f64::max),
            Aggregation::Min => values.iter().copied().fold(f64::INFINITY, f64::min),
            Aggregation::Count => count as f64,
            Aggregation::Median => {
                values.sort_unstable_by(f64::total_cmp);
                let half = count / 2;
                if count % 2 == 1 {
                    values[half]
                } else {
                    f64::midpoint(values[half - 1], values[half])
                }
            }
        }
    }
}

/// Joins the data points that have the same attributes and the same time. Only the attributes `kept` are compared and
/// kept; `None` is all of them. Histograms are added up, whatever the aggregation is, if their buckets fit together.
pub(crate) fn aggregate(
    metric: &mut Message<'_>,
    aggregation: Aggregation,
    kept: Option<&[&str]>,
) -> Result<(), Fault> {
    let (data, attributes_field) = match data_field(metric) {
        Some(data @ (metric::GAUGE | metric::SUM)) => (data, number_point::ATTRIBUTES),
        Some(data @ metric::HISTOGRAM) => (data, histogram_point::ATTRIBUTES),
        Some(data @ metric::EXPONENTIAL_HISTOGRAM) => (data, exponential_point::ATTRIBUTES),
        _ => return Err("only gauges, sums and histograms can be aggregated".into()),
    };
    let temporality = metric.look(data, |data| {
        data.read(metric_data::AGGREGATION_TEMPORALITY, read_integer)
    });
    let is_delta =
        matches!(temporality, Some(Value::Int(value)) if value as u64 == temporality::DELTA);
    let mut groups: Vec<Vec<Message<'_>>> = Vec::new();
    let mut places = HashMap::new();
    for mut point in metric.inner(data).take(metric_data::DATA_POINTS) {
        if let Some(kept) = kept {
            let mut attributes = point.entries(attributes_field);
            attributes.retain(|key| kept.contains(&key));
            if attributes.is_changed() {
                point.set_entries(attributes_field, &attributes);
            }
        }
        let int = |number| match point.read(number, read_integer) {
            Some(Value::Int(value)) => value,
            _ => 0,
        };
        let start = if is_delta {
            int(data_point::START_TIME_UNIX_NANO)
        } else {
            0
        };
        let buckets = match data {
            metric::HISTOGRAM => histograms::bounds(&point),
            metric::EXPONENTIAL_HISTOGRAM => histograms::resolution(&point),
            _ => Vec::new(),
        };
        let key = (
            series(&point, attributes_field),
            buckets,
            int(data_point::TIME_UNIX_NANO),
            start,
        );
        let place = *places.entry(key).or_insert_with(|| {
            groups.push(Vec::new());
            groups.len() - 1
        });
        groups[place].push(point);
    }
    let mut joined = Vec::new();
    for points in groups {
        match data {
            metric::GAUGE | metric::SUM => joined.push(join(points, aggregation)),
            _ => joined.extend(add_up(points, data)),
        }
    }
    metric.inner(data).put(metric_data::DATA_POINTS, joined);
    Ok(())
}

/// Returns the encoded attributes of a point, without regard to their order.
fn series(point: &Message<'_>, attributes_field: u64) -> Vec<u8> {
    let attributes = point.entries(attributes_field);
    let mut pairs: Vec<Vec<u8>> = attributes
        .iter()
        .map(|(key, value)| pair_field(number_point::ATTRIBUTES, key, value))
        .collect();
    pairs.sort_unstable();
    pairs.concat()
}

fn earliest_start(points: &[Message<'_>]) -> Option<u64> {
    let starts = points.iter().filter_map(|point| {
        match point.read(data_point::START_TIME_UNIX_NANO, read_integer) {
            Some(Value::Int(value)) => Some(value as u64),
            _ => None,
        }
    });
    starts.min()
}

/// Adds points of a histogram to the first of them. Points that do not fit stay as they are.
fn add_up(mut points: Vec<Message<'_>>, data: u64) -> Vec<Message<'_>> {
    let start = earliest_start(&points);
    let mut total = points.remove(0);
    points.retain_mut(|point| {
        if data == metric::EXPONENTIAL_HISTOGRAM {
            return !histograms::add_exponential(&mut total, point);
        }
        histograms::add(&mut total, point);
        false
    });
    if let Some(start) = start {
        total.set_fixed64(data_point::START_TIME_UNIX_NANO, start);
    }
    points.insert(0, total);
    points
}

/// Joins points to the first of them, whose type the others get.
fn join<'b>(mut points: Vec<Message<'b>>, aggregation: Aggregation) -> Message<'b> {
    if points.len() == 1 {
        return points.remove(0);
    }
    let values = points.iter().map(
        |point| match point.read(number_point::AS_INT, read_integer) {
            Some(value) => value,
            None => point
                .read(number_point::AS_DOUBLE, read_double)
                .unwrap_or(Value::Double(0.0)),
        },
    );
    let values: Vec<Value<'_>> = values.collect();
    let start = earliest_start(&points);
    let mut first = points.swap_remove(0);
    if let Value::Int(_) = values[0] {
        let int = |value: &Value<'_>| match value {
            Value::Int(value) => *value,
            Value::Double(value) => *value as i64,
            _ => 0,
        };
        let mut ints: Vec<i64> = values.iter().map(int).collect();
        first.set_fixed64(number_point::AS_INT, aggregation.ints(&mut ints) as u64);
    } else {
        let double = |value: &Value<'_>| match value {
            Value::Int(value) => *value as f64,
            Value::Double(value) => *value,
            _ => 0.0,
        };
        let mut doubles: Vec<f64> = values.iter().map(double).collect();
        first.set_fixed64(
            number_point::AS_DOUBLE,
            aggregation.doubles(&mut doubles).to_bits(),
        );
    }
    if let Some(start) = start {
        first.set_fixed64(data_point::START_TIME_UNIX_NANO, start);
    }
    first
}
