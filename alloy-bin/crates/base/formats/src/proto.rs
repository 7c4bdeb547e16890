//! The numbers of protobuf fields and enum values, under the names that the `.proto` files give them.
//!
//! Each message is a module and each field a constant, so readers can match on them:
//!
//! ```
//! use alloy_formats::proto::otlp::span;
//! use alloy_formats::protobuf::{put_bytes, tag::delimited};
//! use alloy_formats::wire::{Field, Fields};
//!
//! let mut message = Vec::new();
//! put_bytes(&mut message, delimited(span::NAME), b"GET");
//! assert!(matches!(Fields::of(&message).next(), Some(Ok((span::NAME, Field::Bytes(b"GET"))))));
//! ```

/// Defines a module with the constants of each message or enum.
#[macro_export]
macro_rules! proto_numbers {
    ($($(#[$doc:meta])* $visibility:vis $message:ident { $($field:ident = $number:literal),+ $(,)? })+) => {
        $($(#[$doc])* #[allow(unreachable_pub)] $visibility mod $message {
            $(#[doc = concat!("Number ", $number, ".")] pub const $field: u64 = $number;)+
        })+
    };
}

pub mod otlp;

proto_numbers! {
    /// `google.protobuf.Timestamp` and `google.protobuf.Duration`.
    pub timestamp { SECONDS = 1, NANOS = 2 }
    /// The entry of a `map` field.
    pub map_entry { KEY = 1, VALUE = 2 }
}

/// `metrics.proto` of <https://github.com/prometheus/client_model>.
pub(crate) mod exposition {
    proto_numbers! {
        pub metric_family { NAME = 1, HELP = 2, TYPE = 3, METRIC = 4, UNIT = 5 }
        pub metric_type { COUNTER = 0, GAUGE = 1, SUMMARY = 2, UNTYPED = 3, HISTOGRAM = 4, GAUGE_HISTOGRAM = 5 }
        pub metric { LABEL = 1, GAUGE = 2, COUNTER = 3, SUMMARY = 4, UNTYPED = 5, TIMESTAMP_MS = 6, HISTOGRAM = 7 }
        pub label_pair { NAME = 1, VALUE = 2 }
        /// `Gauge` and `Untyped` have their value in the same field.
        pub counter { VALUE = 1, EXEMPLAR = 2, CREATED_TIMESTAMP = 3 }
        pub summary { SAMPLE_COUNT = 1, SAMPLE_SUM = 2, QUANTILE = 3, CREATED_TIMESTAMP = 4 }
        pub quantile { QUANTILE = 1, VALUE = 2 }
        pub histogram {
            SAMPLE_COUNT = 1, SAMPLE_SUM = 2, BUCKET = 3, SAMPLE_COUNT_FLOAT = 4, SCHEMA = 5, ZERO_THRESHOLD = 6,
            ZERO_COUNT = 7, ZERO_COUNT_FLOAT = 8, NEGATIVE_SPAN = 9, NEGATIVE_DELTA = 10, NEGATIVE_COUNT = 11,
            POSITIVE_SPAN = 12, POSITIVE_DELTA = 13, POSITIVE_COUNT = 14, CREATED_TIMESTAMP = 15, EXEMPLARS = 16,
        }
        pub bucket { CUMULATIVE_COUNT = 1, UPPER_BOUND = 2, EXEMPLAR = 3, CUMULATIVE_COUNT_FLOAT = 4 }
        pub bucket_span { OFFSET = 1, LENGTH = 2 }
        pub exemplar { LABEL = 1, VALUE = 2, TIMESTAMP = 3 }
    }
}

/// Remote write 1.0: `prompb/remote.proto` and `prompb/types.proto` of Prometheus.
pub(crate) mod write_v1 {
    proto_numbers! {
        pub write_request { TIMESERIES = 1, METADATA = 3 }
        pub time_series { LABELS = 1, SAMPLES = 2, EXEMPLARS = 3, HISTOGRAMS = 4 }
        pub label { NAME = 1, VALUE = 2 }
        pub sample { VALUE = 1, TIMESTAMP = 2 }
        pub exemplar { LABELS = 1, VALUE = 2, TIMESTAMP = 3 }
        pub metric_metadata { TYPE = 1, METRIC_FAMILY_NAME = 2, HELP = 4, UNIT = 5 }
        pub histogram {
            COUNT_INT = 1, COUNT_FLOAT = 2, SUM = 3, SCHEMA = 4, ZERO_THRESHOLD = 5, ZERO_COUNT_INT = 6,
            ZERO_COUNT_FLOAT = 7, NEGATIVE_SPANS = 8, NEGATIVE_DELTAS = 9, NEGATIVE_COUNTS = 10, POSITIVE_SPANS = 11,
            POSITIVE_DELTAS = 12, POSITIVE_COUNTS = 13, RESET_HINT = 14, TIMESTAMP = 15, CUSTOM_VALUES = 16,
        }
        pub bucket_span { OFFSET = 1, LENGTH = 2 }
    }
}

/// Remote write 2.0: `prompb/io/prometheus/write/v2/types.proto` of Prometheus. Samples and histograms are as in 1.0.
pub(crate) mod write_v2 {
    proto_numbers! {
        pub request { SYMBOLS = 4, TIMESERIES = 5 }
        pub time_series { LABELS_REFS = 1, SAMPLES = 2, HISTOGRAMS = 3, EXEMPLARS = 4, METADATA = 5 }
        pub exemplar { LABELS_REFS = 1, VALUE = 2, TIMESTAMP = 3 }
        pub metadata { TYPE = 1, HELP_REF = 3, UNIT_REF = 4 }
    }
}

/// `pkg/push/push.proto` of Loki.
pub(crate) mod loki {
    proto_numbers! {
        pub push_request { STREAMS = 1 }
        pub stream_adapter { LABELS = 1, ENTRIES = 2 }
        pub entry_adapter { TIMESTAMP = 1, LINE = 2, STRUCTURED_METADATA = 3 }
        pub label_pair_adapter { NAME = 1, VALUE = 2 }
    }
}
