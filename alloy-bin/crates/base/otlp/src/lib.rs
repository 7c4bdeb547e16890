//! Converts the spans of Jaeger and Zipkin to OTLP. Only receivers need this crate; everything else about OTLP is
//! in `alloy-otlp-core`.
#![forbid(unsafe_code)]

mod jaeger;
mod zipkin;

pub use jaeger::{
    JaegerError, ThriftProtocol, jaeger_packet_to_otlp, jaeger_protobuf_to_otlp,
    jaeger_thrift_to_otlp, jaeger_thrift_within,
};
pub use zipkin::{ZipkinError, zipkin_json_to_otlp, zipkin_protobuf_to_otlp};

// Released paths of items that another crate defines.
pub use alloy_otlp_core::{
    Additions, AnyValue, Attributes, Deltas, ExponentialValue, FullRecord, MetricKind,
    NewAttributes, NewExemplar, NewMetric, NewPoint, NewRecord, NewResource, NewScope, NewValue,
    OtlpEditor, OtlpError, OtlpItem, OtlpJsonError, OtlpResource, PackedRequest, Packing,
    PrometheusOptions, RecordGroup, Resource, ResourcePoints, Scalar, Translated, Writer,
    check_otlp, count_otlp_items, edit_otlp, export_response, first_resource, for_each_otlp_item,
    for_each_otlp_resource, group_otlp, group_otlp_metrics, hash_otlp_spans, join_otlp,
    join_packed, loki_to_otlp, new_otlp_logs, new_otlp_metrics, new_otlp_records, otlp_from_json,
    otlp_part, otlp_to_json, otlp_to_loki, packed_plain_bytes, print_otlp, print_start_of_otlp,
    prometheus_to_otlp, rejected_by_response, retry_delay, split_packed, status,
};
