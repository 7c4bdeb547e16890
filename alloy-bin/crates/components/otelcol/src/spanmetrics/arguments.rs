//! The arguments of `otelcol.connector.spanmetrics`, except for `output`.

use std::time::Duration;

use super::dimensions::{Dimension, Dimensions};
use crate::summaries::read_has_instance;
use alloy_config::{Body, ConversionError, Decode, FromValue, Value};

/// The settings of the metrics.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Settings {
    /// Dimensions of all metrics, of the number of calls alone, of durations alone, and of events alone.
    pub(super) dimensions: Dimensions,
    pub(super) calls_dimensions: Dimensions,
    pub(super) duration_dimensions: Dimensions,
    /// `None` if events are not counted.
    pub(super) event_dimensions: Option<Dimensions>,
    pub(super) excluded: Vec<String>,
    pub(super) scopes: Vec<String>,
    /// True if the series have `collector.instance.id`.
    pub(super) has_instance: bool,
    pub(super) namespace: String,
    pub(super) is_delta: bool,
    pub(super) buckets: Buckets,
    pub(super) unit: Unit,
    /// The largest number of exemplars of a data point, or 0.
    pub(super) exemplars_max: usize,
    /// The largest number of series of a resource, or 0 for no limit of its own.
    pub(super) series_max: usize,
    /// The largest number of resources that are remembered between two messages.
    pub(super) resources_max: usize,
    pub(super) resource_key: Vec<String>,
    pub(super) resource_age_max: Duration,
    pub(super) series_age_max: Duration,
    pub(super) times_max: usize,
    /// The interval at which metrics are sent.
    pub(crate) interval: Duration,
}

/// The buckets of durations.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Buckets {
    /// Durations are not measured.
    None,
    /// The upper bounds, in the unit of the metric.
    Explicit(Vec<f64>),
    /// The largest number of buckets.
    Exponential(usize),
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Unit {
    Milliseconds,
    Seconds,
}

impl Unit {
    pub(super) fn name(self) -> &'static str {
        match self {
            Unit::Milliseconds => "ms",
            Unit::Seconds => "s",
        }
    }

    /// Converts nanoseconds.
    pub(super) fn of_nanoseconds(self, time_ns: u64) -> f64 {
        match self {
            Unit::Milliseconds => time_ns as f64 / 1e6,
            Unit::Seconds => time_ns as f64 / 1e9,
        }
    }
}

impl FromValue for Unit {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        ConversionError::one_of(value, &[("ms", Unit::Milliseconds), ("s", Unit::Seconds)])
    }

    fn told(&self) -> Option<String> {
        Some(format!("{:?}", self.name()))
    }
}

#[derive(Clone, Copy, PartialEq)]
struct Temporality {
    is_delta: bool,
}

impl FromValue for Temporality {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        let choices = [
            ("CUMULATIVE", Temporality { is_delta: false }),
            ("DELTA", Temporality { is_delta: true }),
        ];
        ConversionError::one_of(value, &choices)
    }

    fn told(&self) -> Option<String> {
        Some(
            if self.is_delta {
                "\"DELTA\""
            } else {
                "\"CUMULATIVE\""
            }
            .to_owned(),
        )
    }
}

impl Decode for Settings {
    fn decode(body: &mut Body<'_>) -> Self {
        let why = "aggregation_cardinality_limit limits memory";
        alloy_config::ignore_with_warning(body, &[("dimensions_cache_size", why)]);
        let histogram: Histogram = body.required_block("histogram");
        let exemplars = body.block_or_empty("exemplars", |body| {
            let most = body.optional("max_per_data_point", 5);
            if body.optional("enabled", false) {
                most
            } else {
                0
            }
        });
        let event_dimensions = body.block_or_empty("events", |body| {
            let dimensions = Dimensions::read(body, "dimension");
            let is_enabled = body.optional("enabled", false);
            if is_enabled && dimensions.is_empty() {
                body.error("events need at least one block \"dimension\"");
            }
            is_enabled.then_some(dimensions)
        });
        let interval = body.optional("metrics_flush_interval", Duration::from_secs(60));
        if interval.is_zero() {
            body.error_at("metrics_flush_interval", "must be above zero");
        }
        let resources_max: usize = body.optional("resource_metrics_cache_size", 1000);
        if resources_max == 0 {
            body.error_at("resource_metrics_cache_size", "must be above zero");
        }
        Settings {
            dimensions: Dimensions::read(body, "dimension"),
            calls_dimensions: Dimensions::read(body, "calls_dimension"),
            duration_dimensions: histogram.dimensions,
            event_dimensions,
            excluded: body.optional("exclude_dimensions", Vec::new()),
            scopes: body.optional("include_instrumentation_scope", Vec::new()),
            has_instance: read_has_instance(body),
            namespace: body.optional("namespace", "traces.span.metrics".to_owned()),
            is_delta: body
                .optional("aggregation_temporality", Temporality { is_delta: false })
                .is_delta,
            buckets: histogram.buckets,
            unit: histogram.unit,
            exemplars_max: exemplars,
            series_max: body.optional("aggregation_cardinality_limit", 0),
            resources_max,
            resource_key: body.optional("resource_metrics_key_attributes", Vec::new()),
            resource_age_max: body.optional("metrics_expiration", Duration::ZERO),
            series_age_max: body.optional("series_expiration", Duration::ZERO),
            times_max: body.optional("metric_timestamp_cache_size", 1000),
            interval,
        }
    }
}

/// The block `histogram`.
struct Histogram {
    dimensions: Dimensions,
    buckets: Buckets,
    unit: Unit,
}

/// The default upper bounds in milliseconds.
pub(crate) const BOUNDS_MS: [u64; 16] = [
    2, 4, 6, 8, 10, 50, 100, 200, 400, 800, 1000, 1400, 2000, 5000, 10_000, 15_000,
];

impl Decode for Histogram {
    fn decode(body: &mut Body<'_>) -> Self {
        let unit = body.optional("unit", Unit::Milliseconds);
        let explicit: Option<Explicit> = body.block("explicit");
        let exponential: Option<Exponential> = body.block("exponential");
        let is_disabled = body.optional("disable", false);
        if explicit.is_some() == exponential.is_some() {
            body.error("either a block \"explicit\" or a block \"exponential\" is necessary");
        }
        let buckets = match (explicit, exponential) {
            _ if is_disabled => Buckets::None,
            (Some(Explicit(bounds)), _) => {
                let bounds = bounds
                    .iter()
                    .map(|bound| unit.of_nanoseconds(bound.as_nanos() as u64));
                Buckets::Explicit(bounds.collect())
            }
            (None, Some(Exponential(most))) => Buckets::Exponential(most),
            (None, None) => Buckets::None,
        };
        Histogram {
            dimensions: Dimensions::read(body, "dimension"),
            buckets,
            unit,
        }
    }
}

struct Explicit(Vec<Duration>);

impl Decode for Explicit {
    fn decode(body: &mut Body<'_>) -> Self {
        let default = BOUNDS_MS.map(Duration::from_millis).to_vec();
        let bounds: Vec<Duration> = body.optional("buckets", default);
        if !bounds.is_sorted_by(|one, other| one < other) {
            body.error_at(
                "buckets",
                "every duration has to be longer than the one before",
            );
        }
        Explicit(bounds)
    }
}

struct Exponential(usize);

impl Decode for Exponential {
    fn decode(body: &mut Body<'_>) -> Self {
        let most: usize = body.optional("max_size", 160);
        if !(2..=16_384).contains(&most) {
            body.error_at("max_size", "must be from 2 to 16384");
        }
        Exponential(most)
    }
}

impl Dimensions {
    fn read(body: &mut Body<'_>, name: &str) -> Self {
        let all: Vec<Dimension> = body.blocks(name);
        Dimensions::new(all).unwrap_or_else(|error| {
            body.error(format!("block {name:?}: {error}"));
            Dimensions::default()
        })
    }
}
