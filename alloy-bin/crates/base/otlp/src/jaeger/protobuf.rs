//! Reads `jaeger.api_v2.PostSpansRequest`.
//!
//! Source: `model.proto` and `collector.proto` of <https://github.com/jaegertracing/jaeger-idl>.

use bytes::Bytes;
use prost::Message;

use super::JaegerError;
use super::model::{Batch, Process, Reference, Span, Tag, TagValue};

/// The messages, as far as they are read.
///
/// NOTE: Spans and tags stay encoded until they are converted, one at a time. An empty one has two bytes on the wire,
/// and its struct would take up to a hundred times as much memory.
mod api {
    use bytes::Bytes;
    use prost::{Enumeration, Message};

    #[derive(Message)]
    pub(super) struct PostSpansRequest {
        #[prost(message, required, tag = "1")]
        pub(super) batch: Batch,
    }

    #[derive(Message)]
    pub(super) struct Batch {
        #[prost(bytes = "bytes", repeated, tag = "1")]
        pub(super) spans: Vec<Bytes>,
        #[prost(message, required, tag = "2")]
        pub(super) process: Process,
    }

    #[derive(Message)]
    pub(super) struct Span {
        #[prost(bytes = "bytes", tag = "1")]
        pub(super) trace_id: Bytes,
        #[prost(bytes = "bytes", tag = "2")]
        pub(super) span_id: Bytes,
        #[prost(string, tag = "3")]
        pub(super) operation_name: String,
        #[prost(message, repeated, tag = "4")]
        pub(super) references: Vec<SpanRef>,
        #[prost(uint32, tag = "5")]
        pub(super) flags: u32,
        #[prost(message, required, tag = "6")]
        pub(super) start_time: Time,
        #[prost(message, required, tag = "7")]
        pub(super) duration: Time,
        #[prost(bytes = "bytes", repeated, tag = "8")]
        pub(super) tags: Vec<Bytes>,
        #[prost(message, repeated, tag = "9")]
        pub(super) logs: Vec<Log>,
        #[prost(message, optional, tag = "10")]
        pub(super) process: Option<Process>,
    }

    #[derive(Message)]
    pub(super) struct SpanRef {
        #[prost(bytes = "vec", tag = "1")]
        pub(super) trace_id: Vec<u8>,
        #[prost(bytes = "vec", tag = "2")]
        pub(super) span_id: Vec<u8>,
        #[prost(enumeration = "SpanRefType", tag = "3")]
        pub(super) ref_type: i32,
    }

    #[derive(Debug, Clone, Copy, PartialEq, Enumeration)]
    pub(super) enum SpanRefType {
        ChildOf = 0,
        FollowsFrom = 1,
    }

    /// A `Timestamp` or a `Duration`. OTLP has no negative times, so the numbers are read as unsigned.
    #[derive(Message)]
    pub(super) struct Time {
        #[prost(uint64, tag = "1")]
        pub(super) seconds: u64,
        #[prost(uint64, tag = "2")]
        pub(super) nanos: u64,
    }

    #[derive(Message)]
    pub(super) struct Process {
        #[prost(string, tag = "1")]
        pub(super) service_name: String,
        #[prost(bytes = "bytes", repeated, tag = "2")]
        pub(super) tags: Vec<Bytes>,
    }

    #[derive(Message)]
    pub(super) struct Log {
        #[prost(message, required, tag = "1")]
        pub(super) timestamp: Time,
        #[prost(bytes = "bytes", repeated, tag = "2")]
        pub(super) fields: Vec<Bytes>,
    }

    #[derive(Message)]
    pub(super) struct KeyValue {
        #[prost(string, tag = "1")]
        pub(super) key: String,
        #[prost(enumeration = "ValueType", tag = "2")]
        pub(super) v_type: i32,
        #[prost(string, tag = "3")]
        pub(super) v_str: String,
        #[prost(bool, tag = "4")]
        pub(super) v_bool: bool,
        #[prost(int64, tag = "5")]
        pub(super) v_int64: i64,
        #[prost(double, tag = "6")]
        pub(super) v_float64: f64,
        #[prost(bytes = "vec", tag = "7")]
        pub(super) v_binary: Vec<u8>,
    }

    #[derive(Debug, Clone, Copy, Enumeration)]
    pub(super) enum ValueType {
        String = 0,
        Bool = 1,
        Int64 = 2,
        Float64 = 3,
        Binary = 4,
    }
}

pub(super) fn read(message: &[u8]) -> Result<Batch, JaegerError> {
    let request = api::PostSpansRequest::decode(Bytes::copy_from_slice(message));
    let batch = request
        .map_err(|_| JaegerError::Protobuf("a valid Batch"))?
        .batch;
    let mut spans = Vec::new();
    for encoded in batch.spans {
        spans.push(span(encoded)?.identified()?);
    }
    Ok(Batch {
        process: process(batch.process)?,
        spans,
    })
}

fn span(encoded: Bytes) -> Result<Span, JaegerError> {
    let span = api::Span::decode(encoded).map_err(|_| JaegerError::Protobuf("a valid Span"))?;
    let mut logs = Vec::with_capacity(span.logs.len());
    for log in span.logs {
        logs.push((nanoseconds(&log.timestamp), tags(log.fields)?));
    }
    Ok(Span {
        trace: id(&span.trace_id),
        id: u64::from_be_bytes(id(&span.span_id)),
        parent: 0,
        name: span.operation_name,
        references: span.references.into_iter().map(reference).collect(),
        flags: span.flags,
        start_ns: nanoseconds(&span.start_time),
        duration_ns: nanoseconds(&span.duration),
        tags: tags(span.tags)?,
        logs,
        process: span.process.map(process).transpose()?,
    })
}

/// Returns an ID with its whole length. A shorter one has leading zeros.
fn id<const N: usize>(bytes: &[u8]) -> [u8; N] {
    let mut id = [0; N];
    let bytes = &bytes[bytes.len().saturating_sub(N)..];
    id[N - bytes.len()..].copy_from_slice(bytes);
    id
}

fn reference(reference: api::SpanRef) -> Reference {
    Reference {
        trace: id(&reference.trace_id),
        span: u64::from_be_bytes(id(&reference.span_id)),
        follows: reference.ref_type() == api::SpanRefType::FollowsFrom,
    }
}

fn nanoseconds(time: &api::Time) -> u64 {
    time.seconds
        .saturating_mul(1_000_000_000)
        .saturating_add(time.nanos)
}

fn process(process: api::Process) -> Result<Process, JaegerError> {
    Ok(Process {
        service: process.service_name,
        tags: tags(process.tags)?,
    })
}

fn tags(encoded: Vec<Bytes>) -> Result<Vec<Tag>, JaegerError> {
    let mut tags = Vec::with_capacity(encoded.len());
    for tag in encoded {
        let tag =
            api::KeyValue::decode(tag).map_err(|_| JaegerError::Protobuf("a valid KeyValue"))?;
        let value = match tag.v_type() {
            api::ValueType::String => TagValue::Text(tag.v_str),
            api::ValueType::Bool => TagValue::Bool(tag.v_bool),
            api::ValueType::Int64 => TagValue::Int(tag.v_int64),
            api::ValueType::Float64 => TagValue::Double(tag.v_float64),
            api::ValueType::Binary => TagValue::Bytes(tag.v_binary),
        };
        tags.push((tag.key, value));
    }
    Ok(tags)
}
