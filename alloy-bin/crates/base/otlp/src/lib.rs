//! Converts the spans of Jaeger and Zipkin to OTLP. Only receivers need this crate; everything else about OTLP is
//! in `alloy-otlp-core`.
#![forbid(unsafe_code)]

mod jaeger;
mod zipkin;

pub use jaeger::{
    JaegerError, ThriftProtocol, jaeger_packet_to_otlp, jaeger_protobuf_to_otlp,
    jaeger_thrift_within,
};
pub use zipkin::{ZipkinError, zipkin_json_to_otlp, zipkin_protobuf_to_otlp};
