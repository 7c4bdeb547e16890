//! Paths: the fields of each context by name, and where they are in the messages.

use crate::context::Context;
use alloy_formats::proto::otlp::{
    buckets, data_point, event, exponential_point, histogram_point, log_record, metric,
    metric_data, number_point, resource, resource_items, scope, scope_items, span, status,
    summary_point,
};

/// A field that statements can name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Leaf {
    /// The path without the name of its context.
    pub(crate) name: &'static str,
    /// The message that contains the field, if it is not that of the context.
    pub(crate) inner: Option<u64>,
    pub(crate) number: Number,
    pub(crate) kind: Kind,
}

/// The number of a field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Number {
    One(u64),
    /// The numbers in the messages of the kinds of data points. Zero: the kind has no such field.
    PerPoint([u64; 4]),
}

/// The type of a field, which says how it is read and written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Text,
    /// `uint32`, `uint64` and enums.
    Varint,
    Sint,
    Fixed32,
    /// `fixed64` as a whole number; times are nanoseconds since the Unix epoch.
    Fixed64,
    /// `fixed64` as a time.
    Time,
    Double,
    /// Attributes.
    Map,
    /// An `AnyValue`.
    Any,
    /// The text of an `AnyValue`.
    AnyText,
    /// An ID with this number of bytes.
    Id(usize),
    /// The hexadecimal digits of an ID with this number of bytes.
    HexId(usize),
    /// The W3C trace state, whose members are its keys.
    TraceState,
    /// The name of a span's kind: `Server`.
    NameOfSpan,
    /// The old name of a span's kind: `SPAN_KIND_SERVER`.
    OldNameOfSpan,
    /// Lists of numbers.
    Fixed64List,
    VarintList,
    DoubleList,
    /// The number of a data point. The other one of the two types becomes invalid.
    IntPoint,
    DoublePoint,
    /// Messages that can only be copied and counted.
    Messages(&'static str),
    /// The type of a metric's data.
    MetricType,
    /// Fields of a metric's data.
    Temporality,
    Monotonic,
    DataPoints,
    /// The cache of the context.
    Cache,
}

const fn leaf(name: &'static str, number: u64, kind: Kind) -> Leaf {
    Leaf {
        name,
        inner: None,
        number: Number::One(number),
        kind,
    }
}

const fn inside(name: &'static str, inner: u64, number: u64, kind: Kind) -> Leaf {
    Leaf {
        name,
        inner: Some(inner),
        number: Number::One(number),
        kind,
    }
}

const fn point(name: &'static str, numbers: [u64; 4], kind: Kind) -> Leaf {
    Leaf {
        name,
        inner: None,
        number: Number::PerPoint(numbers),
        kind,
    }
}

/// The number of a field that does not exist.
const NONE: u64 = 0;

/// The cache, which exists in every context.
pub(crate) const CACHE: Leaf = leaf("cache", NONE, Kind::Cache);

const RESOURCE: &[Leaf] = &[
    inside(
        "attributes",
        resource_items::RESOURCE,
        resource::ATTRIBUTES,
        Kind::Map,
    ),
    inside(
        "dropped_attributes_count",
        resource_items::RESOURCE,
        resource::DROPPED_ATTRIBUTES_COUNT,
        Kind::Varint,
    ),
    leaf("schema_url", resource_items::SCHEMA_URL, Kind::Text),
];

const SCOPE: &[Leaf] = &[
    inside("name", scope_items::SCOPE, scope::NAME, Kind::Text),
    inside("version", scope_items::SCOPE, scope::VERSION, Kind::Text),
    inside(
        "attributes",
        scope_items::SCOPE,
        scope::ATTRIBUTES,
        Kind::Map,
    ),
    inside(
        "dropped_attributes_count",
        scope_items::SCOPE,
        scope::DROPPED_ATTRIBUTES_COUNT,
        Kind::Varint,
    ),
    leaf("schema_url", scope_items::SCHEMA_URL, Kind::Text),
];

const SPAN: &[Leaf] = &[
    leaf("attributes", span::ATTRIBUTES, Kind::Map),
    leaf("name", span::NAME, Kind::Text),
    leaf("kind", span::KIND, Kind::Varint),
    leaf("kind.string", span::KIND, Kind::NameOfSpan),
    leaf("kind.deprecated_string", span::KIND, Kind::OldNameOfSpan),
    inside("status.code", span::STATUS, status::CODE, Kind::Varint),
    inside("status.message", span::STATUS, status::MESSAGE, Kind::Text),
    leaf("trace_id", span::TRACE_ID, Kind::Id(16)),
    leaf("trace_id.string", span::TRACE_ID, Kind::HexId(16)),
    leaf("span_id", span::SPAN_ID, Kind::Id(8)),
    leaf("span_id.string", span::SPAN_ID, Kind::HexId(8)),
    leaf("trace_state", span::TRACE_STATE, Kind::TraceState),
    leaf("parent_span_id", span::PARENT_SPAN_ID, Kind::Id(8)),
    leaf(
        "parent_span_id.string",
        span::PARENT_SPAN_ID,
        Kind::HexId(8),
    ),
    leaf(
        "start_time_unix_nano",
        span::START_TIME_UNIX_NANO,
        Kind::Fixed64,
    ),
    leaf(
        "end_time_unix_nano",
        span::END_TIME_UNIX_NANO,
        Kind::Fixed64,
    ),
    leaf("start_time", span::START_TIME_UNIX_NANO, Kind::Time),
    leaf("end_time", span::END_TIME_UNIX_NANO, Kind::Time),
    leaf(
        "dropped_attributes_count",
        span::DROPPED_ATTRIBUTES_COUNT,
        Kind::Varint,
    ),
    leaf("events", span::EVENTS, Kind::Messages("events")),
    leaf(
        "dropped_events_count",
        span::DROPPED_EVENTS_COUNT,
        Kind::Varint,
    ),
    leaf("links", span::LINKS, Kind::Messages("links")),
    leaf(
        "dropped_links_count",
        span::DROPPED_LINKS_COUNT,
        Kind::Varint,
    ),
    leaf("flags", span::FLAGS, Kind::Fixed32),
];

const SPAN_EVENT: &[Leaf] = &[
    leaf("attributes", event::ATTRIBUTES, Kind::Map),
    leaf("name", event::NAME, Kind::Text),
    leaf("time_unix_nano", event::TIME_UNIX_NANO, Kind::Fixed64),
    leaf("time", event::TIME_UNIX_NANO, Kind::Time),
    leaf(
        "dropped_attributes_count",
        event::DROPPED_ATTRIBUTES_COUNT,
        Kind::Varint,
    ),
];

const LOG: &[Leaf] = &[
    leaf("attributes", log_record::ATTRIBUTES, Kind::Map),
    leaf("body", log_record::BODY, Kind::Any),
    leaf("body.string", log_record::BODY, Kind::AnyText),
    leaf("severity_number", log_record::SEVERITY_NUMBER, Kind::Varint),
    leaf("severity_text", log_record::SEVERITY_TEXT, Kind::Text),
    leaf("time_unix_nano", log_record::TIME_UNIX_NANO, Kind::Fixed64),
    leaf(
        "observed_time_unix_nano",
        log_record::OBSERVED_TIME_UNIX_NANO,
        Kind::Fixed64,
    ),
    leaf("time", log_record::TIME_UNIX_NANO, Kind::Time),
    leaf(
        "observed_time",
        log_record::OBSERVED_TIME_UNIX_NANO,
        Kind::Time,
    ),
    leaf(
        "dropped_attributes_count",
        log_record::DROPPED_ATTRIBUTES_COUNT,
        Kind::Varint,
    ),
    leaf("flags", log_record::FLAGS, Kind::Fixed32),
    leaf("trace_id", log_record::TRACE_ID, Kind::Id(16)),
    leaf("trace_id.string", log_record::TRACE_ID, Kind::HexId(16)),
    leaf("span_id", log_record::SPAN_ID, Kind::Id(8)),
    leaf("span_id.string", log_record::SPAN_ID, Kind::HexId(8)),
    leaf("event_name", log_record::EVENT_NAME, Kind::Text),
];

const METRIC: &[Leaf] = &[
    leaf("name", metric::NAME, Kind::Text),
    leaf("description", metric::DESCRIPTION, Kind::Text),
    leaf("unit", metric::UNIT, Kind::Text),
    leaf("type", NONE, Kind::MetricType),
    leaf(
        "aggregation_temporality",
        metric_data::AGGREGATION_TEMPORALITY,
        Kind::Temporality,
    ),
    leaf("is_monotonic", metric_data::IS_MONOTONIC, Kind::Monotonic),
    leaf("data_points", metric_data::DATA_POINTS, Kind::DataPoints),
    leaf("metadata", metric::METADATA, Kind::Map),
];

const DATA_POINT: &[Leaf] = &[
    point(
        "attributes",
        [
            number_point::ATTRIBUTES,
            histogram_point::ATTRIBUTES,
            exponential_point::ATTRIBUTES,
            summary_point::ATTRIBUTES,
        ],
        Kind::Map,
    ),
    point(
        "start_time_unix_nano",
        [data_point::START_TIME_UNIX_NANO; 4],
        Kind::Fixed64,
    ),
    point(
        "time_unix_nano",
        [data_point::TIME_UNIX_NANO; 4],
        Kind::Fixed64,
    ),
    point(
        "start_time",
        [data_point::START_TIME_UNIX_NANO; 4],
        Kind::Time,
    ),
    point("time", [data_point::TIME_UNIX_NANO; 4], Kind::Time),
    point(
        "value_double",
        [number_point::AS_DOUBLE, NONE, NONE, NONE],
        Kind::DoublePoint,
    ),
    point(
        "value_int",
        [number_point::AS_INT, NONE, NONE, NONE],
        Kind::IntPoint,
    ),
    point(
        "exemplars",
        [
            number_point::EXEMPLARS,
            histogram_point::EXEMPLARS,
            exponential_point::EXEMPLARS,
            NONE,
        ],
        Kind::Messages("exemplars"),
    ),
    point(
        "flags",
        [
            number_point::FLAGS,
            histogram_point::FLAGS,
            exponential_point::FLAGS,
            summary_point::FLAGS,
        ],
        Kind::Varint,
    ),
    point(
        "count",
        [
            NONE,
            data_point::COUNT,
            data_point::COUNT,
            data_point::COUNT,
        ],
        Kind::Fixed64,
    ),
    point(
        "sum",
        [NONE, data_point::SUM, data_point::SUM, data_point::SUM],
        Kind::Double,
    ),
    point(
        "bucket_counts",
        [NONE, histogram_point::BUCKET_COUNTS, NONE, NONE],
        Kind::Fixed64List,
    ),
    point(
        "explicit_bounds",
        [NONE, histogram_point::EXPLICIT_BOUNDS, NONE, NONE],
        Kind::DoubleList,
    ),
    point(
        "scale",
        [NONE, NONE, exponential_point::SCALE, NONE],
        Kind::Sint,
    ),
    point(
        "zero_count",
        [NONE, NONE, exponential_point::ZERO_COUNT, NONE],
        Kind::Fixed64,
    ),
    Leaf {
        inner: Some(exponential_point::POSITIVE),
        ..point(
            "positive.offset",
            [NONE, NONE, buckets::OFFSET, NONE],
            Kind::Sint,
        )
    },
    Leaf {
        inner: Some(exponential_point::POSITIVE),
        ..point(
            "positive.bucket_counts",
            [NONE, NONE, buckets::BUCKET_COUNTS, NONE],
            Kind::VarintList,
        )
    },
    Leaf {
        inner: Some(exponential_point::NEGATIVE),
        ..point(
            "negative.offset",
            [NONE, NONE, buckets::OFFSET, NONE],
            Kind::Sint,
        )
    },
    Leaf {
        inner: Some(exponential_point::NEGATIVE),
        ..point(
            "negative.bucket_counts",
            [NONE, NONE, buckets::BUCKET_COUNTS, NONE],
            Kind::VarintList,
        )
    },
    point(
        "quantile_values",
        [NONE, NONE, NONE, summary_point::QUANTILE_VALUES],
        Kind::Messages("quantile values"),
    ),
];

/// Returns the fields of a context, the most used ones first.
pub(crate) fn leaves(context: Context) -> &'static [Leaf] {
    match context {
        Context::Resource => RESOURCE,
        Context::Scope => SCOPE,
        Context::Span => SPAN,
        Context::SpanEvent => SPAN_EVENT,
        Context::Metric => METRIC,
        Context::DataPoint => DATA_POINT,
        Context::Log => LOG,
    }
}

const SEVERITIES: [&str; 6] = ["TRACE", "DEBUG", "INFO", "WARN", "ERROR", "FATAL"];
const SYMBOLS: [(&[Context], &str, &[&str]); 4] = [
    (
        &[Context::Span, Context::SpanEvent],
        "SPAN_KIND_",
        &[
            "UNSPECIFIED",
            "INTERNAL",
            "SERVER",
            "CLIENT",
            "PRODUCER",
            "CONSUMER",
        ],
    ),
    (
        &[Context::Span, Context::SpanEvent],
        "STATUS_CODE_",
        &["UNSET", "OK", "ERROR"],
    ),
    (
        &[Context::Metric, Context::DataPoint],
        "AGGREGATION_TEMPORALITY_",
        &["UNSPECIFIED", "DELTA", "CUMULATIVE"],
    ),
    (
        &[Context::Metric, Context::DataPoint],
        "METRIC_DATA_TYPE_",
        &[
            "NONE",
            "GAUGE",
            "SUM",
            "HISTOGRAM",
            "EXPONENTIAL_HISTOGRAM",
            "SUMMARY",
        ],
    ),
];

/// Returns the number of an enum's value, such as `STATUS_CODE_OK`.
pub(crate) fn symbol(context: Context, name: &str) -> Option<i64> {
    if let (Context::Log, Some(severity)) = (context, name.strip_prefix("SEVERITY_NUMBER_")) {
        let text = severity.trim_end_matches(['2', '3', '4']);
        let step = severity[text.len()..].parse::<i64>().unwrap_or(1);
        let at = SEVERITIES.iter().position(|known| *known == text);
        return match at {
            Some(at) if step <= 4 => Some(at as i64 * 4 + step),
            _ => (severity == "UNSPECIFIED").then_some(0),
        };
    }
    if let (Context::DataPoint, Some(flag)) = (context, name.strip_prefix("FLAG_")) {
        return ["NONE", "NO_RECORDED_VALUE"]
            .iter()
            .position(|known| *known == flag)
            .map(|at| at as i64);
    }
    SYMBOLS.iter().find_map(|(contexts, prefix, names)| {
        let rest = name
            .strip_prefix(prefix)
            .filter(|_| contexts.contains(&context))?;
        names
            .iter()
            .position(|known| *known == rest)
            .map(|at| at as i64)
    })
}
