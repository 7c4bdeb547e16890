//! Metrics: the field of their data depends on their type.

use crate::message::Message;
use alloy_formats::proto::otlp::metric;

/// The fields of a metric that contain its data, in the order of the numbers of the types.
const DATA: [u64; 5] = [
    metric::GAUGE,
    metric::SUM,
    metric::HISTOGRAM,
    metric::EXPONENTIAL_HISTOGRAM,
    metric::SUMMARY,
];

/// Returns the number of the field with the metric's data.
pub(crate) fn data_field(metric: &Message<'_>) -> Option<u64> {
    DATA.into_iter().find(|number| metric.has(*number))
}

/// Returns the number of the metric's type, as the enum `METRIC_DATA_TYPE_...` has it.
pub(crate) fn type_of(metric: &Message<'_>) -> i64 {
    let at = data_field(metric).and_then(|field| DATA.iter().position(|number| *number == field));
    at.map_or(0, |at| at as i64 + 1)
}
