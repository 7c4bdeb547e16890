//! The numbers of OTLP's fields and enum values. Messages that have the same numbers share a module.
//!
//! Source: `opentelemetry/proto` of <https://github.com/open-telemetry/opentelemetry-proto>, 1.9.

proto_numbers! {
    /// `Export…ServiceRequest`. `RESOURCES` is `resource_spans`, `resource_logs` or `resource_metrics`.
    pub export_request { RESOURCES = 1 }
    /// `Export…ServiceResponse`.
    pub export_response { PARTIAL_SUCCESS = 1 }
    /// `Export…PartialSuccess`. `REJECTED` is `rejected_spans`, `rejected_log_records` or `rejected_data_points`.
    pub partial_success { REJECTED = 1, ERROR_MESSAGE = 2 }
    /// `ResourceSpans`, `ResourceLogs` and `ResourceMetrics`. `SCOPES` is `scope_spans`, `scope_logs` or `scope_metrics`.
    pub resource_items { RESOURCE = 1, SCOPES = 2, SCHEMA_URL = 3 }
    /// `ScopeSpans`, `ScopeLogs` and `ScopeMetrics`. `ITEMS` is `spans`, `log_records` or `metrics`.
    pub scope_items { SCOPE = 1, ITEMS = 2, SCHEMA_URL = 3 }
    /// `Resource`.
    pub resource { ATTRIBUTES = 1, DROPPED_ATTRIBUTES_COUNT = 2, ENTITY_REFS = 3 }
    /// `EntityRef`.
    pub entity_ref { SCHEMA_URL = 1, TYPE = 2, ID_KEYS = 3, DESCRIPTION_KEYS = 4 }
    /// `InstrumentationScope`.
    pub scope { NAME = 1, VERSION = 2, ATTRIBUTES = 3, DROPPED_ATTRIBUTES_COUNT = 4 }
    /// `KeyValue`.
    pub key_value { KEY = 1, VALUE = 2 }
    /// `AnyValue`.
    pub any_value {
        STRING_VALUE = 1, BOOL_VALUE = 2, INT_VALUE = 3, DOUBLE_VALUE = 4, ARRAY_VALUE = 5, KVLIST_VALUE = 6,
        BYTES_VALUE = 7,
    }
    /// `ArrayValue`.
    pub array_value { VALUES = 1 }
    /// `KeyValueList`.
    pub key_value_list { VALUES = 1 }

    /// `Metric`.
    pub metric {
        NAME = 1, DESCRIPTION = 2, UNIT = 3, GAUGE = 5, SUM = 7, HISTOGRAM = 9, EXPONENTIAL_HISTOGRAM = 10,
        SUMMARY = 11, METADATA = 12,
    }
    /// `Gauge`, `Sum`, `Histogram`, `ExponentialHistogram` and `Summary`. Gauges and summaries have only data points,
    /// and only sums are monotonic.
    pub metric_data { DATA_POINTS = 1, AGGREGATION_TEMPORALITY = 2, IS_MONOTONIC = 3 }
    /// The enum `AggregationTemporality`.
    pub temporality { UNSPECIFIED = 0, DELTA = 1, CUMULATIVE = 2 }
    /// The fields that the four kinds of data points share. Number points have no count and no sum.
    pub data_point { START_TIME_UNIX_NANO = 2, TIME_UNIX_NANO = 3, COUNT = 4, SUM = 5 }
    /// The enum `DataPointFlags`.
    pub data_point_flags { NO_RECORDED_VALUE = 1 }
    /// The other fields of `NumberDataPoint`.
    pub number_point { AS_DOUBLE = 4, EXEMPLARS = 5, AS_INT = 6, ATTRIBUTES = 7, FLAGS = 8 }
    /// The other fields of `HistogramDataPoint`.
    pub histogram_point {
        BUCKET_COUNTS = 6, EXPLICIT_BOUNDS = 7, EXEMPLARS = 8, ATTRIBUTES = 9, FLAGS = 10, MIN = 11, MAX = 12,
    }
    /// The other fields of `ExponentialHistogramDataPoint`.
    pub exponential_point {
        ATTRIBUTES = 1, SCALE = 6, ZERO_COUNT = 7, POSITIVE = 8, NEGATIVE = 9, FLAGS = 10, EXEMPLARS = 11, MIN = 12,
        MAX = 13, ZERO_THRESHOLD = 14,
    }
    /// `ExponentialHistogramDataPoint.Buckets`.
    pub buckets { OFFSET = 1, BUCKET_COUNTS = 2 }
    /// The other fields of `SummaryDataPoint`.
    pub summary_point { QUANTILE_VALUES = 6, ATTRIBUTES = 7, FLAGS = 8 }
    /// `SummaryDataPoint.ValueAtQuantile`.
    pub value_at_quantile { QUANTILE = 1, VALUE = 2 }
    /// `Exemplar`.
    pub exemplar { TIME_UNIX_NANO = 2, AS_DOUBLE = 3, SPAN_ID = 4, TRACE_ID = 5, AS_INT = 6, FILTERED_ATTRIBUTES = 7 }

    /// `LogRecord`.
    pub log_record {
        TIME_UNIX_NANO = 1, SEVERITY_NUMBER = 2, SEVERITY_TEXT = 3, BODY = 5, ATTRIBUTES = 6,
        DROPPED_ATTRIBUTES_COUNT = 7, FLAGS = 8, TRACE_ID = 9, SPAN_ID = 10, OBSERVED_TIME_UNIX_NANO = 11,
        EVENT_NAME = 12,
    }

    /// `Span`.
    pub span {
        TRACE_ID = 1, SPAN_ID = 2, TRACE_STATE = 3, PARENT_SPAN_ID = 4, NAME = 5, KIND = 6, START_TIME_UNIX_NANO = 7,
        END_TIME_UNIX_NANO = 8, ATTRIBUTES = 9, DROPPED_ATTRIBUTES_COUNT = 10, EVENTS = 11, DROPPED_EVENTS_COUNT = 12,
        LINKS = 13, DROPPED_LINKS_COUNT = 14, STATUS = 15, FLAGS = 16,
    }
    /// The enum `Span.SpanKind`.
    pub span_kind { UNSPECIFIED = 0, INTERNAL = 1, SERVER = 2, CLIENT = 3, PRODUCER = 4, CONSUMER = 5 }
    /// `Span.Event`.
    pub event { TIME_UNIX_NANO = 1, NAME = 2, ATTRIBUTES = 3, DROPPED_ATTRIBUTES_COUNT = 4 }
    /// `Span.Link`.
    pub link { TRACE_ID = 1, SPAN_ID = 2, TRACE_STATE = 3, ATTRIBUTES = 4, DROPPED_ATTRIBUTES_COUNT = 5, FLAGS = 6 }
    /// `Status`.
    pub status { MESSAGE = 2, CODE = 3 }
    /// The enum `Status.StatusCode`.
    pub status_code { UNSET = 0, OK = 1, ERROR = 2 }
}
