//! Paths: the fields of each context by name, and where they are in the messages.
//!
//! Source of the field numbers: <https://github.com/open-telemetry/opentelemetry-proto>, 1.9.

use crate::context::Context;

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
    Leaf { name, inner: None, number: Number::One(number), kind }
}

const fn inside(name: &'static str, inner: u64, number: u64, kind: Kind) -> Leaf {
    Leaf { name, inner: Some(inner), number: Number::One(number), kind }
}

const fn point(name: &'static str, numbers: [u64; 4], kind: Kind) -> Leaf {
    Leaf { name, inner: None, number: Number::PerPoint(numbers), kind }
}

/// The cache, which exists in every context.
pub(crate) const CACHE: Leaf = leaf("cache", 0, Kind::Cache);

const RESOURCE: &[Leaf] = &[
    inside("attributes", 1, 1, Kind::Map),
    inside("dropped_attributes_count", 1, 2, Kind::Varint),
    leaf("schema_url", 3, Kind::Text),
];

const SCOPE: &[Leaf] = &[
    inside("name", 1, 1, Kind::Text),
    inside("version", 1, 2, Kind::Text),
    inside("attributes", 1, 3, Kind::Map),
    inside("dropped_attributes_count", 1, 4, Kind::Varint),
    leaf("schema_url", 3, Kind::Text),
];

const SPAN: &[Leaf] = &[
    leaf("attributes", 9, Kind::Map),
    leaf("name", 5, Kind::Text),
    leaf("kind", 6, Kind::Varint),
    leaf("kind.string", 6, Kind::NameOfSpan),
    leaf("kind.deprecated_string", 6, Kind::OldNameOfSpan),
    inside("status.code", 15, 3, Kind::Varint),
    inside("status.message", 15, 2, Kind::Text),
    leaf("trace_id", 1, Kind::Id(16)),
    leaf("trace_id.string", 1, Kind::HexId(16)),
    leaf("span_id", 2, Kind::Id(8)),
    leaf("span_id.string", 2, Kind::HexId(8)),
    leaf("trace_state", 3, Kind::TraceState),
    leaf("parent_span_id", 4, Kind::Id(8)),
    leaf("parent_span_id.string", 4, Kind::HexId(8)),
    leaf("start_time_unix_nano", 7, Kind::Fixed64),
    leaf("end_time_unix_nano", 8, Kind::Fixed64),
    leaf("start_time", 7, Kind::Time),
    leaf("end_time", 8, Kind::Time),
    leaf("dropped_attributes_count", 10, Kind::Varint),
    leaf("events", 11, Kind::Messages("events")),
    leaf("dropped_events_count", 12, Kind::Varint),
    leaf("links", 13, Kind::Messages("links")),
    leaf("dropped_links_count", 14, Kind::Varint),
    leaf("flags", 16, Kind::Fixed32),
];

const SPAN_EVENT: &[Leaf] = &[
    leaf("attributes", 3, Kind::Map),
    leaf("name", 2, Kind::Text),
    leaf("time_unix_nano", 1, Kind::Fixed64),
    leaf("time", 1, Kind::Time),
    leaf("dropped_attributes_count", 4, Kind::Varint),
];

const LOG: &[Leaf] = &[
    leaf("attributes", 6, Kind::Map),
    leaf("body", 5, Kind::Any),
    leaf("body.string", 5, Kind::AnyText),
    leaf("severity_number", 2, Kind::Varint),
    leaf("severity_text", 3, Kind::Text),
    leaf("time_unix_nano", 1, Kind::Fixed64),
    leaf("observed_time_unix_nano", 11, Kind::Fixed64),
    leaf("time", 1, Kind::Time),
    leaf("observed_time", 11, Kind::Time),
    leaf("dropped_attributes_count", 7, Kind::Varint),
    leaf("flags", 8, Kind::Fixed32),
    leaf("trace_id", 9, Kind::Id(16)),
    leaf("trace_id.string", 9, Kind::HexId(16)),
    leaf("span_id", 10, Kind::Id(8)),
    leaf("span_id.string", 10, Kind::HexId(8)),
    leaf("event_name", 12, Kind::Text),
];

const METRIC: &[Leaf] = &[
    leaf("name", 1, Kind::Text),
    leaf("description", 2, Kind::Text),
    leaf("unit", 3, Kind::Text),
    leaf("type", 0, Kind::MetricType),
    leaf("aggregation_temporality", 2, Kind::Temporality),
    leaf("is_monotonic", 3, Kind::Monotonic),
    leaf("data_points", 1, Kind::DataPoints),
    leaf("metadata", 12, Kind::Map),
];

const DATA_POINT: &[Leaf] = &[
    point("attributes", [7, 9, 1, 7], Kind::Map),
    point("start_time_unix_nano", [2, 2, 2, 2], Kind::Fixed64),
    point("time_unix_nano", [3, 3, 3, 3], Kind::Fixed64),
    point("start_time", [2, 2, 2, 2], Kind::Time),
    point("time", [3, 3, 3, 3], Kind::Time),
    point("value_double", [4, 0, 0, 0], Kind::DoublePoint),
    point("value_int", [6, 0, 0, 0], Kind::IntPoint),
    point("exemplars", [5, 8, 11, 0], Kind::Messages("exemplars")),
    point("flags", [8, 10, 10, 8], Kind::Varint),
    point("count", [0, 4, 4, 4], Kind::Fixed64),
    point("sum", [0, 5, 5, 5], Kind::Double),
    point("bucket_counts", [0, 6, 0, 0], Kind::Fixed64List),
    point("explicit_bounds", [0, 7, 0, 0], Kind::DoubleList),
    point("scale", [0, 0, 6, 0], Kind::Sint),
    point("zero_count", [0, 0, 7, 0], Kind::Fixed64),
    Leaf { inner: Some(8), ..point("positive.offset", [0, 0, 1, 0], Kind::Sint) },
    Leaf { inner: Some(8), ..point("positive.bucket_counts", [0, 0, 2, 0], Kind::VarintList) },
    Leaf { inner: Some(9), ..point("negative.offset", [0, 0, 1, 0], Kind::Sint) },
    Leaf { inner: Some(9), ..point("negative.bucket_counts", [0, 0, 2, 0], Kind::VarintList) },
    point("quantile_values", [0, 0, 0, 6], Kind::Messages("quantile values")),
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
        &["UNSPECIFIED", "INTERNAL", "SERVER", "CLIENT", "PRODUCER", "CONSUMER"],
    ),
    (&[Context::Span, Context::SpanEvent], "STATUS_CODE_", &["UNSET", "OK", "ERROR"]),
    (
        &[Context::Metric, Context::DataPoint],
        "AGGREGATION_TEMPORALITY_",
        &["UNSPECIFIED", "DELTA", "CUMULATIVE"],
    ),
    (
        &[Context::Metric, Context::DataPoint],
        "METRIC_DATA_TYPE_",
        &["NONE", "GAUGE", "SUM", "HISTOGRAM", "EXPONENTIAL_HISTOGRAM", "SUMMARY"],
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
        return ["NONE", "NO_RECORDED_VALUE"].iter().position(|known| *known == flag).map(|at| at as i64);
    }
    SYMBOLS.iter().find_map(|(contexts, prefix, names)| {
        let rest = name.strip_prefix(prefix).filter(|_| contexts.contains(&context))?;
        names.iter().position(|known| *known == rest).map(|at| at as i64)
    })
}
