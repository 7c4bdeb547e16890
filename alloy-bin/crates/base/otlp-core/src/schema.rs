//! Tables of the OTLP messages. The check of the wire format, the JSON reader and the printer use
//! them.
//!
//! Fields that are missing here are skipped, as is usual in protobuf.

use alloy_formats::proto::otlp::{
    any_value, array_value, buckets, data_point, entity_ref, event, exemplar, exponential_point,
    export_request, histogram_point, key_value, key_value_list, link, log_record, metric,
    metric_data, number_point, resource, resource_items, scope, scope_items, span, status,
    summary_point, value_at_quantile,
};
use alloy_formats::telemetry::Signal;

/// A message type.
pub(super) struct Message {
    pub(super) name: &'static str,
    role: Role,
    pub(super) fields: &'static [Field],
    /// The index of each field plus one, by the number of the field. 0: there is no such field.
    places: [u8; NUMBERS],
    /// The place of each field in the order of the names, by the number of the field.
    pub(super) ranks: [u8; NUMBERS],
}

/// The relation of a message type to the items.
#[derive(Clone, Copy, PartialEq)]
enum Role {
    /// A data point, a log record or a span.
    Item,
    /// A message that has items somewhere inside.
    Holder,
    /// Any other message.
    Detail,
}

/// One more than the largest number of a field.
pub(super) const NUMBERS: usize = 17;
/// The length of the longest name of a field in JSON.
const NAME_BYTES_MAX: usize = 22;

/// A field of a message.
pub(super) struct Field {
    pub(super) number: u64,
    pub(super) name: &'static str,
    pub(super) kind: Kind,
    pub(super) is_repeated: bool,
    /// The name in lowerCamelCase, and its length.
    camel: ([u8; NAME_BYTES_MAX], usize),
}

/// The type of a field.
#[derive(Clone, Copy)]
pub(super) enum Kind {
    Bool,
    /// `int64`.
    Int,
    /// `uint32`.
    Uint,
    /// `uint64`.
    Uint64,
    /// `sint32`.
    Sint,
    /// An enum: the prefix of the value names, and the names from value 0 on.
    Enum(&'static str, &'static [&'static str]),
    /// `fixed32`.
    Fixed32,
    /// `fixed64`.
    Fixed64,
    /// `sfixed64`.
    Sfixed64,
    Double,
    Text,
    /// Binary data, which is base64 in JSON.
    Bytes,
    /// An ID, which is hexadecimal in JSON.
    Id,
    Message(&'static Message),
}

impl Message {
    /// Returns the field with this number.
    #[inline]
    pub(super) fn field(&self, number: u64) -> Option<&'static Field> {
        let place = *self.places.get(usize::try_from(number).ok()?)?;
        self.fields.get(usize::from(place.checked_sub(1)?))
    }

    /// Returns true for the messages that are counted as items: data points, log records and spans.
    pub(super) fn is_item(&self) -> bool {
        self.role == Role::Item
    }

    /// Returns true if items are somewhere inside of such messages.
    pub(super) fn has_items(&self) -> bool {
        self.role == Role::Holder
    }

    /// Returns true for the messages in an item that have IDs of their own.
    pub(super) fn is_link_or_exemplar(&self) -> bool {
        std::ptr::eq(self, &LINK) || std::ptr::eq(self, &EXEMPLAR)
    }

    /// Returns the field with this name, in lowerCamelCase as the specification requires, or in
    /// snake_case as in the definition.
    pub(super) fn named(&self, name: &str) -> Option<&'static Field> {
        let is = |field: &&Field| field.json_name() == name.as_bytes() || field.name == name;
        self.fields.iter().find(is)
    }
}

impl Field {
    /// Returns the name in lowerCamelCase.
    pub(super) fn json_name(&self) -> &[u8] {
        &self.camel.0[..self.camel.1]
    }

    /// Returns true if an ID is empty, or has the length that this field demands.
    pub(super) fn takes_id(&self, id: &[u8]) -> bool {
        let length = if self.name == "trace_id" { 16 } else { 8 };
        id.is_empty() || id.len() == length
    }
}

/// Returns the message type of the signal's requests.
pub(super) fn request(signal: Signal) -> &'static Message {
    match signal {
        Signal::Metrics => &METRICS_REQUEST,
        Signal::Logs => &LOGS_REQUEST,
        Signal::Traces => &TRACES_REQUEST,
    }
}

/// Returns the message type of attributes.
pub(super) fn attribute() -> &'static Message {
    &KEY_VALUE
}

const fn one(number: u64, name: &'static str, kind: Kind) -> Field {
    Field {
        number,
        name,
        kind,
        is_repeated: false,
        camel: camel(name.as_bytes()),
    }
}

const fn many(number: u64, name: &'static str, kind: Kind) -> Field {
    Field {
        is_repeated: true,
        ..one(number, name, kind)
    }
}

const fn camel(name: &[u8]) -> ([u8; NAME_BYTES_MAX], usize) {
    let (mut camel, mut length, mut at) = ([0; NAME_BYTES_MAX], 0, 0);
    while at < name.len() {
        camel[length] = name[at];
        if name[at] == b'_' {
            at += 1;
            camel[length] = name[at].to_ascii_uppercase();
        }
        (length, at) = (length + 1, at + 1);
    }
    (camel, length)
}

const fn ranks(fields: &[Field]) -> [u8; NUMBERS] {
    let mut ranks = [0; NUMBERS];
    let mut pair = 0;
    while pair < fields.len() * fields.len() {
        let (field, other) = (&fields[pair / fields.len()], &fields[pair % fields.len()]);
        let mut at = 0;
        while at + 1 < NAME_BYTES_MAX && other.camel.0[at] == field.camel.0[at] {
            at += 1;
        }
        ranks[field.number as usize] += (other.camel.0[at] < field.camel.0[at]) as u8;
        pair += 1;
    }
    ranks
}

const fn places(fields: &[Field]) -> [u8; NUMBERS] {
    let mut places = [0; NUMBERS];
    let mut index = 0;
    while index < fields.len() {
        places[fields[index].number as usize] = index as u8 + 1;
        index += 1;
    }
    places
}

macro_rules! messages {
    ($($id:ident $name:literal $role:ident { $($field:expr),* $(,)? })*) => {
        $(static $id: Message = {
            // Messages contain one another: only a static can refer to them before they are complete.
            static FIELDS: [Field; [$(stringify!($field)),*].len()] = [$($field),*];
            Message { name: $name, role: Role::$role, fields: &FIELDS, places: places(&FIELDS), ranks: ranks(&FIELDS) }
        };)*
    };
}

use Kind::{
    Bool, Bytes, Double, Enum, Fixed32, Fixed64, Id, Int, Message as Of, Sfixed64, Sint, Text,
    Uint, Uint64,
};

const TEMPORALITY: Kind = Enum(
    "AGGREGATION_TEMPORALITY_",
    &["UNSPECIFIED", "DELTA", "CUMULATIVE"],
);
/// The names of the severities; the index is the severity's number.
pub(super) const SEVERITIES: &[&str] = &[
    "UNSPECIFIED",
    "TRACE",
    "TRACE2",
    "TRACE3",
    "TRACE4",
    "DEBUG",
    "DEBUG2",
    "DEBUG3",
    "DEBUG4",
    "INFO",
    "INFO2",
    "INFO3",
    "INFO4",
    "WARN",
    "WARN2",
    "WARN3",
    "WARN4",
    "ERROR",
    "ERROR2",
    "ERROR3",
    "ERROR4",
    "FATAL",
    "FATAL2",
    "FATAL3",
    "FATAL4",
];
const SEVERITY: Kind = Enum("SEVERITY_NUMBER_", SEVERITIES);
const SPAN_KIND: Kind = Enum(
    "SPAN_KIND_",
    &[
        "UNSPECIFIED",
        "INTERNAL",
        "SERVER",
        "CLIENT",
        "PRODUCER",
        "CONSUMER",
    ],
);
const STATUS_CODE: Kind = Enum("STATUS_CODE_", &["UNSET", "OK", "ERROR"]);

messages! {
    METRICS_REQUEST "ExportMetricsServiceRequest" Holder {
        many(export_request::RESOURCES, "resource_metrics", Of(&RESOURCE_METRICS)),
    }
    LOGS_REQUEST "ExportLogsServiceRequest" Holder {
        many(export_request::RESOURCES, "resource_logs", Of(&RESOURCE_LOGS)),
    }
    TRACES_REQUEST "ExportTraceServiceRequest" Holder {
        many(export_request::RESOURCES, "resource_spans", Of(&RESOURCE_SPANS)),
    }
    RESOURCE_METRICS "ResourceMetrics" Holder {
        one(resource_items::RESOURCE, "resource", Of(&RESOURCE)),
        many(resource_items::SCOPES, "scope_metrics", Of(&SCOPE_METRICS)),
        one(resource_items::SCHEMA_URL, "schema_url", Text),
    }
    RESOURCE_LOGS "ResourceLogs" Holder {
        one(resource_items::RESOURCE, "resource", Of(&RESOURCE)),
        many(resource_items::SCOPES, "scope_logs", Of(&SCOPE_LOGS)),
        one(resource_items::SCHEMA_URL, "schema_url", Text),
    }
    RESOURCE_SPANS "ResourceSpans" Holder {
        one(resource_items::RESOURCE, "resource", Of(&RESOURCE)),
        many(resource_items::SCOPES, "scope_spans", Of(&SCOPE_SPANS)),
        one(resource_items::SCHEMA_URL, "schema_url", Text),
    }
    RESOURCE "Resource" Detail {
        many(resource::ATTRIBUTES, "attributes", Of(&KEY_VALUE)),
        one(resource::DROPPED_ATTRIBUTES_COUNT, "dropped_attributes_count", Uint),
        many(resource::ENTITY_REFS, "entity_refs", Of(&ENTITY_REF)),
    }
    ENTITY_REF "EntityRef" Detail {
        one(entity_ref::SCHEMA_URL, "schema_url", Text),
        one(entity_ref::TYPE, "type", Text),
        many(entity_ref::ID_KEYS, "id_keys", Text),
        many(entity_ref::DESCRIPTION_KEYS, "description_keys", Text),
    }
    SCOPE "InstrumentationScope" Detail {
        one(scope::NAME, "name", Text),
        one(scope::VERSION, "version", Text),
        many(scope::ATTRIBUTES, "attributes", Of(&KEY_VALUE)),
        one(scope::DROPPED_ATTRIBUTES_COUNT, "dropped_attributes_count", Uint),
    }
    KEY_VALUE "KeyValue" Detail {
        one(key_value::KEY, "key", Text),
        one(key_value::VALUE, "value", Of(&ANY_VALUE)),
    }
    ANY_VALUE "AnyValue" Detail {
        one(any_value::STRING_VALUE, "string_value", Text),
        one(any_value::BOOL_VALUE, "bool_value", Bool),
        one(any_value::INT_VALUE, "int_value", Int),
        one(any_value::DOUBLE_VALUE, "double_value", Double),
        one(any_value::ARRAY_VALUE, "array_value", Of(&ARRAY_VALUE)),
        one(any_value::KVLIST_VALUE, "kvlist_value", Of(&KEY_VALUE_LIST)),
        one(any_value::BYTES_VALUE, "bytes_value", Bytes),
    }
    ARRAY_VALUE "ArrayValue" Detail {
        many(array_value::VALUES, "values", Of(&ANY_VALUE)),
    }
    KEY_VALUE_LIST "KeyValueList" Detail {
        many(key_value_list::VALUES, "values", Of(&KEY_VALUE)),
    }
    SCOPE_METRICS "ScopeMetrics" Holder {
        one(scope_items::SCOPE, "scope", Of(&SCOPE)),
        many(scope_items::ITEMS, "metrics", Of(&METRIC)),
        one(scope_items::SCHEMA_URL, "schema_url", Text),
    }
    METRIC "Metric" Holder {
        one(metric::NAME, "name", Text),
        one(metric::DESCRIPTION, "description", Text),
        one(metric::UNIT, "unit", Text),
        one(metric::GAUGE, "gauge", Of(&GAUGE)),
        one(metric::SUM, "sum", Of(&SUM)),
        one(metric::HISTOGRAM, "histogram", Of(&HISTOGRAM)),
        one(metric::EXPONENTIAL_HISTOGRAM, "exponential_histogram", Of(&EXPONENTIAL_HISTOGRAM)),
        one(metric::SUMMARY, "summary", Of(&SUMMARY)),
        many(metric::METADATA, "metadata", Of(&KEY_VALUE)),
    }
    GAUGE "Gauge" Holder {
        many(metric_data::DATA_POINTS, "data_points", Of(&NUMBER_POINT)),
    }
    SUM "Sum" Holder {
        many(metric_data::DATA_POINTS, "data_points", Of(&NUMBER_POINT)),
        one(metric_data::AGGREGATION_TEMPORALITY, "aggregation_temporality", TEMPORALITY),
        one(metric_data::IS_MONOTONIC, "is_monotonic", Bool),
    }
    HISTOGRAM "Histogram" Holder {
        many(metric_data::DATA_POINTS, "data_points", Of(&HISTOGRAM_POINT)),
        one(metric_data::AGGREGATION_TEMPORALITY, "aggregation_temporality", TEMPORALITY),
    }
    EXPONENTIAL_HISTOGRAM "ExponentialHistogram" Holder {
        many(metric_data::DATA_POINTS, "data_points", Of(&EXPONENTIAL_POINT)),
        one(metric_data::AGGREGATION_TEMPORALITY, "aggregation_temporality", TEMPORALITY),
    }
    SUMMARY "Summary" Holder {
        many(metric_data::DATA_POINTS, "data_points", Of(&SUMMARY_POINT)),
    }
    NUMBER_POINT "NumberDataPoint" Item {
        one(data_point::START_TIME_UNIX_NANO, "start_time_unix_nano", Fixed64),
        one(data_point::TIME_UNIX_NANO, "time_unix_nano", Fixed64),
        one(number_point::AS_DOUBLE, "as_double", Double),
        one(number_point::AS_INT, "as_int", Sfixed64),
        many(number_point::ATTRIBUTES, "attributes", Of(&KEY_VALUE)),
        many(number_point::EXEMPLARS, "exemplars", Of(&EXEMPLAR)),
        one(number_point::FLAGS, "flags", Uint),
    }
    HISTOGRAM_POINT "HistogramDataPoint" Item {
        one(data_point::START_TIME_UNIX_NANO, "start_time_unix_nano", Fixed64),
        one(data_point::TIME_UNIX_NANO, "time_unix_nano", Fixed64),
        one(data_point::COUNT, "count", Fixed64),
        one(data_point::SUM, "sum", Double),
        many(histogram_point::BUCKET_COUNTS, "bucket_counts", Fixed64),
        many(histogram_point::EXPLICIT_BOUNDS, "explicit_bounds", Double),
        many(histogram_point::EXEMPLARS, "exemplars", Of(&EXEMPLAR)),
        many(histogram_point::ATTRIBUTES, "attributes", Of(&KEY_VALUE)),
        one(histogram_point::FLAGS, "flags", Uint),
        one(histogram_point::MIN, "min", Double),
        one(histogram_point::MAX, "max", Double),
    }
    EXPONENTIAL_POINT "ExponentialHistogramDataPoint" Item {
        many(exponential_point::ATTRIBUTES, "attributes", Of(&KEY_VALUE)),
        one(data_point::START_TIME_UNIX_NANO, "start_time_unix_nano", Fixed64),
        one(data_point::TIME_UNIX_NANO, "time_unix_nano", Fixed64),
        one(data_point::COUNT, "count", Fixed64),
        one(data_point::SUM, "sum", Double),
        one(exponential_point::SCALE, "scale", Sint),
        one(exponential_point::ZERO_COUNT, "zero_count", Fixed64),
        one(exponential_point::POSITIVE, "positive", Of(&BUCKETS)),
        one(exponential_point::NEGATIVE, "negative", Of(&BUCKETS)),
        one(exponential_point::FLAGS, "flags", Uint),
        many(exponential_point::EXEMPLARS, "exemplars", Of(&EXEMPLAR)),
        one(exponential_point::MIN, "min", Double),
        one(exponential_point::MAX, "max", Double),
        one(exponential_point::ZERO_THRESHOLD, "zero_threshold", Double),
    }
    BUCKETS "Buckets" Detail {
        one(buckets::OFFSET, "offset", Sint),
        many(buckets::BUCKET_COUNTS, "bucket_counts", Uint64),
    }
    SUMMARY_POINT "SummaryDataPoint" Item {
        one(data_point::START_TIME_UNIX_NANO, "start_time_unix_nano", Fixed64),
        one(data_point::TIME_UNIX_NANO, "time_unix_nano", Fixed64),
        one(data_point::COUNT, "count", Fixed64),
        one(data_point::SUM, "sum", Double),
        many(summary_point::QUANTILE_VALUES, "quantile_values", Of(&QUANTILE)),
        many(summary_point::ATTRIBUTES, "attributes", Of(&KEY_VALUE)),
        one(summary_point::FLAGS, "flags", Uint),
    }
    QUANTILE "ValueAtQuantile" Detail {
        one(value_at_quantile::QUANTILE, "quantile", Double),
        one(value_at_quantile::VALUE, "value", Double),
    }
    EXEMPLAR "Exemplar" Detail {
        one(exemplar::TIME_UNIX_NANO, "time_unix_nano", Fixed64),
        one(exemplar::AS_DOUBLE, "as_double", Double),
        one(exemplar::SPAN_ID, "span_id", Id),
        one(exemplar::TRACE_ID, "trace_id", Id),
        one(exemplar::AS_INT, "as_int", Sfixed64),
        many(exemplar::FILTERED_ATTRIBUTES, "filtered_attributes", Of(&KEY_VALUE)),
    }
    SCOPE_LOGS "ScopeLogs" Holder {
        one(scope_items::SCOPE, "scope", Of(&SCOPE)),
        many(scope_items::ITEMS, "log_records", Of(&LOG_RECORD)),
        one(scope_items::SCHEMA_URL, "schema_url", Text),
    }
    LOG_RECORD "LogRecord" Item {
        one(log_record::TIME_UNIX_NANO, "time_unix_nano", Fixed64),
        one(log_record::SEVERITY_NUMBER, "severity_number", SEVERITY),
        one(log_record::SEVERITY_TEXT, "severity_text", Text),
        one(log_record::BODY, "body", Of(&ANY_VALUE)),
        many(log_record::ATTRIBUTES, "attributes", Of(&KEY_VALUE)),
        one(log_record::DROPPED_ATTRIBUTES_COUNT, "dropped_attributes_count", Uint),
        one(log_record::FLAGS, "flags", Fixed32),
        one(log_record::TRACE_ID, "trace_id", Id),
        one(log_record::SPAN_ID, "span_id", Id),
        one(log_record::OBSERVED_TIME_UNIX_NANO, "observed_time_unix_nano", Fixed64),
        one(log_record::EVENT_NAME, "event_name", Text),
    }
    SCOPE_SPANS "ScopeSpans" Holder {
        one(scope_items::SCOPE, "scope", Of(&SCOPE)),
        many(scope_items::ITEMS, "spans", Of(&SPAN)),
        one(scope_items::SCHEMA_URL, "schema_url", Text),
    }
    SPAN "Span" Item {
        one(span::TRACE_ID, "trace_id", Id),
        one(span::SPAN_ID, "span_id", Id),
        one(span::TRACE_STATE, "trace_state", Text),
        one(span::PARENT_SPAN_ID, "parent_span_id", Id),
        one(span::NAME, "name", Text),
        one(span::KIND, "kind", SPAN_KIND),
        one(span::START_TIME_UNIX_NANO, "start_time_unix_nano", Fixed64),
        one(span::END_TIME_UNIX_NANO, "end_time_unix_nano", Fixed64),
        many(span::ATTRIBUTES, "attributes", Of(&KEY_VALUE)),
        one(span::DROPPED_ATTRIBUTES_COUNT, "dropped_attributes_count", Uint),
        many(span::EVENTS, "events", Of(&EVENT)),
        one(span::DROPPED_EVENTS_COUNT, "dropped_events_count", Uint),
        many(span::LINKS, "links", Of(&LINK)),
        one(span::DROPPED_LINKS_COUNT, "dropped_links_count", Uint),
        one(span::STATUS, "status", Of(&STATUS)),
        one(span::FLAGS, "flags", Fixed32),
    }
    EVENT "Event" Detail {
        one(event::TIME_UNIX_NANO, "time_unix_nano", Fixed64),
        one(event::NAME, "name", Text),
        many(event::ATTRIBUTES, "attributes", Of(&KEY_VALUE)),
        one(event::DROPPED_ATTRIBUTES_COUNT, "dropped_attributes_count", Uint),
    }
    LINK "Link" Detail {
        one(link::TRACE_ID, "trace_id", Id),
        one(link::SPAN_ID, "span_id", Id),
        one(link::TRACE_STATE, "trace_state", Text),
        many(link::ATTRIBUTES, "attributes", Of(&KEY_VALUE)),
        one(link::DROPPED_ATTRIBUTES_COUNT, "dropped_attributes_count", Uint),
        one(link::FLAGS, "flags", Fixed32),
    }
    STATUS "Status" Detail {
        one(status::MESSAGE, "message", Text),
        one(status::CODE, "code", STATUS_CODE),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_message_knows_whether_it_has_items() {
        let mut messages = [Signal::Metrics, Signal::Logs, Signal::Traces]
            .map(request)
            .to_vec();
        let mut next = 0;
        while let Some(message) = messages.get(next).copied() {
            next += 1;
            for field in message.fields {
                if let Kind::Message(inner) = field.kind
                    && !messages.iter().any(|known| known.name == inner.name)
                {
                    messages.push(inner);
                }
            }
        }
        for message in &messages {
            let leads_to_items = |field: &Field| match field.kind {
                Kind::Message(inner) => inner.is_item() || inner.has_items(),
                _ => false,
            };
            let has_items = message.fields.iter().any(leads_to_items);
            assert_eq!(message.has_items(), has_items, "{}", message.name);
        }
        messages.retain(|message| message.has_items());
        let names: Vec<&str> = messages.iter().map(|message| message.name).collect();
        // Each signal has a request, resources and scopes. A metric has one of five kinds of data.
        assert_eq!(names.len(), 3 * 3 + 1 + 5, "{names:?}");
        assert!(names.contains(&"Metric") && !names.contains(&"KeyValue"));
    }
}
