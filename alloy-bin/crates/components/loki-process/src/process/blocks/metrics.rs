//! The `metric.TYPE` blocks of `stage.metrics`.

use std::sync::Arc;
use std::time::Duration;

use super::text;
use crate::stages::{CounterAction, GaugeAction, Measure, Metric};
use alloy_config::{Body, ConversionError, FromValue, Value};

/// The start of a metric's name, unless the block has another one.
const PREFIX: &str = "loki_process_custom_";
/// The time after which series that do not change are removed, unless the block has another one.
const IDLE: Duration = Duration::from_mins(5);
/// The buckets of a histogram whose list is empty, as in Prometheus' client library.
const BUCKETS: [f64; 11] = [
    0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0,
];

pub(super) fn metrics(body: &mut Body<'_>) -> Vec<Arc<Metric>> {
    body.blocks_of(
        &["metric.counter", "metric.gauge", "metric.histogram"],
        |kind, body| {
            let metric = metric(kind, body);
            let reason = check(&metric);
            if let Some(reason) = reason {
                body.error(format!("{kind}: {reason}"));
            }
            Arc::new(metric)
        },
    )
}

fn metric(kind: &str, body: &mut Body<'_>) -> Metric {
    let some = |text: String| (!text.is_empty()).then_some(text);
    let name: String = body.required("name");
    let help = text(body, "description");
    let prefix =
        some(body.optional("prefix", PREFIX.to_owned())).unwrap_or_else(|| PREFIX.to_owned());
    let source = some(text(body, "source")).unwrap_or_else(|| name.clone());
    let value = some(text(body, "value"));
    let idle = body.optional("max_idle_duration", IDLE);
    let measure = match kind {
        "metric.counter" => counter(body, value.is_some()),
        "metric.gauge" => Measure::Gauge(body.required("action")),
        _ => {
            let buckets: Vec<f64> = body.required("buckets");
            Measure::Histogram(if buckets.is_empty() {
                BUCKETS.to_vec()
            } else {
                buckets
            })
        }
    };
    Metric {
        name: prefix + &name,
        help,
        source,
        value,
        idle,
        measure,
    }
}

fn counter(body: &mut Body<'_>, has_value: bool) -> Measure {
    let action = body.required("action");
    let all_lines = body.optional("match_all", false);
    let bytes = body.optional("count_entry_bytes", false);
    if all_lines && has_value {
        body.error_at("match_all", "a counter has either match_all or a value");
    }
    match (action, all_lines, bytes) {
        (CounterAction::Inc, true, false) => Measure::Lines,
        (CounterAction::Add, true, true) => Measure::Bytes,
        (_, false, false) => Measure::Counter(action),
        (CounterAction::Add, true, false) => {
            let message = "match_all with action \"add\" has nothing to add; set count_entry_bytes or \"inc\"";
            body.error_at("action", message);
            Measure::Lines
        }
        _ => {
            let message = "count_entry_bytes needs match_all = true and action = \"add\"";
            body.error_at("count_entry_bytes", message);
            Measure::Bytes
        }
    }
}

/// Returns what is wrong with a metric.
fn check(metric: &Metric) -> Option<String> {
    let is_word = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | ':');
    let is_name =
        metric.name.chars().all(is_word) && !metric.name.starts_with(|c: char| c.is_ascii_digit());
    if !is_name {
        return Some(format!("{:?} is no name of a metric", metric.name));
    }
    if metric.idle < Duration::from_secs(1) {
        return Some("max_idle_duration must be at least 1s".to_owned());
    }
    match &metric.measure {
        Measure::Histogram(buckets) if !buckets.is_sorted_by(|one, next| one < next) => {
            Some("the buckets must be in ascending order".to_owned())
        }
        _ => None,
    }
}

impl FromValue for CounterAction {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        ConversionError::one_of(
            value,
            &[("inc", CounterAction::Inc), ("add", CounterAction::Add)],
        )
    }
}

impl FromValue for GaugeAction {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        let choices = [
            ("inc", GaugeAction::Inc),
            ("dec", GaugeAction::Dec),
            ("set", GaugeAction::Set),
            ("add", GaugeAction::Add),
            ("sub", GaugeAction::Sub),
        ];
        ConversionError::one_of(value, &choices)
    }
}
