//! Converts Jaeger's spans to OTLP, with the attribute names of the OpenTelemetry Collector.
//!
//! | file | purpose |
//! | --- | --- |
//! | `model.rs` | spans as both encodings have them |
//! | `protobuf.rs` | the requests of gRPC clients |
//! | `thrift.rs` | the encodings binary and compact of Thrift |
//! | `thrift_model.rs` | Thrift -> spans |

mod model;
mod protobuf;
#[cfg(test)]
mod tests;
mod thrift;
mod thrift_model;

use std::collections::HashMap;

use self::model::{Batch, Process, Reference, Span, Tag, TagValue};
use alloy_formats::proto::otlp::{
    event, export_request, link, resource, resource_items, scope, scope_items, span, span_kind,
    status, status_code,
};
use alloy_formats::protobuf::tag;
use alloy_formats::protobuf::tag::{delimited, fixed64, varint};
use alloy_formats::protobuf::{put_bytes, put_integer, put_message, put_varint};
use alloy_formats::telemetry::{OtlpBatch, Signal};
use alloy_otlp_core::encoded::put_text;
use alloy_otlp_core::{AnyValue, Attributes, Scalar};

pub use thrift::ThriftProtocol;

/// The reason why spans were refused.
#[derive(Debug, thiserror::Error)]
pub enum JaegerError {
    /// The message is not valid Thrift, or has other fields.
    #[error("not a valid batch of Jaeger spans in Thrift: {0}")]
    Thrift(&'static str),
    /// The message is not valid protobuf.
    #[error("not a valid PostSpansRequest of Jaeger: expected {0}")]
    Protobuf(&'static str),
    /// A span has no ID.
    #[error("the span {0:?} has no trace ID or no span ID")]
    NoId(String),
}

/// Converts a `PostSpansRequest` in protobuf.
pub fn jaeger_protobuf_to_otlp(message: &[u8]) -> Result<OtlpBatch, JaegerError> {
    protobuf::read(message).map(to_otlp)
}

/// Does the same in about `bytes_max` bytes of memory beside copies of the texts. Returns `None` if they are not enough.
pub fn jaeger_thrift_within(
    message: &[u8],
    bytes_max: usize,
) -> Option<Result<OtlpBatch, JaegerError>> {
    /// The memory of a value in Thrift, as a part of a span, and in OTLP.
    const VALUE_BYTES: usize = 160;
    match thrift_model::read_batch(message, bytes_max / VALUE_BYTES) {
        Err(JaegerError::Thrift(thrift::TOO_MANY)) => None,
        read => Some(read.map(to_otlp)),
    }
}

/// Converts a call of `emitBatch` in Thrift, as clients send it over UDP.
pub fn jaeger_packet_to_otlp(
    packet: &[u8],
    protocol: ThriftProtocol,
) -> Result<OtlpBatch, JaegerError> {
    thrift_model::read_call(packet, protocol).map(to_otlp)
}

/// The tags with the name and the version of the instrumentation scope. The later names count more.
const SCOPE: [[&str; 2]; 2] = [
    ["otel.library.name", "otel.scope.name"],
    ["otel.library.version", "otel.scope.version"],
];

/// The spans of one process, by instrumentation scope.
struct Resource {
    /// The process as an encoded field `resource`.
    encoded: Vec<u8>,
    scopes: Vec<Scope>,
}

/// The encoded spans of one instrumentation scope.
struct Scope {
    name: String,
    version: String,
    spans: Vec<u8>,
}

fn to_otlp(batch: Batch) -> OtlpBatch {
    let items = batch.spans.len() as u32;
    let encode = |process: &Process| {
        let mut encoded = Vec::new();
        put_message(
            &mut encoded,
            delimited(resource_items::RESOURCE),
            100,
            |out| resource_of(process).write(out, delimited(resource::ATTRIBUTES)),
        );
        encoded
    };
    // Spans of the same process and scope are written together, in the order in which these occur.
    let mut resources: Vec<Resource> = Vec::new();
    let mut places: HashMap<(usize, [String; 2]), usize> = HashMap::new();
    let mut resource_places: HashMap<Vec<u8>, usize> = HashMap::new();
    let mut common_place = None;
    for mut span in batch.spans {
        let mut place_of = |process: &Process| {
            *resource_places
                .entry(encode(process))
                .or_insert_with_key(|encoded| {
                    resources.push(Resource {
                        encoded: encoded.clone(),
                        scopes: Vec::new(),
                    });
                    resources.len() - 1
                })
        };
        let resource = match span.process.take() {
            Some(process) => place_of(&process),
            None => *common_place.get_or_insert_with(|| place_of(&batch.process)),
        };
        let mut attributes = attributes_of(&span.tags);
        let scope = SCOPE.map(|names| {
            let found = names
                .into_iter()
                .filter_map(|name| take_text(&mut attributes, name));
            found.last().unwrap_or_default()
        });
        let scope = *places
            .entry((resource, scope))
            .or_insert_with_key(|(_, scope)| {
                let [name, version] = scope.clone();
                let scopes = &mut resources[resource].scopes;
                scopes.push(Scope {
                    name,
                    version,
                    spans: Vec::new(),
                });
                scopes.len() - 1
            });
        let spans = &mut resources[resource].scopes[scope].spans;
        put_message(spans, delimited(scope_items::ITEMS), 300, |out| {
            put_span(out, &span, attributes)
        });
    }
    let mut out = Vec::new();
    for Resource { encoded, scopes } in resources {
        put_message(
            &mut out,
            delimited(export_request::RESOURCES),
            1 << 14,
            |out| {
                out.extend(encoded);
                for Scope {
                    name,
                    version,
                    spans,
                } in scopes
                {
                    put_message(
                        out,
                        delimited(resource_items::SCOPES),
                        spans.len() + 50,
                        |out| {
                            put_message(out, delimited(scope_items::SCOPE), 50, |out| {
                                put_text(out, delimited(scope::NAME), &name);
                                put_text(out, delimited(scope::VERSION), &version);
                            });
                            out.extend(spans);
                        },
                    );
                }
            },
        );
    }
    OtlpBatch::new(Signal::Traces, out.into(), items)
}

fn attributes_of(tags: &[Tag]) -> Attributes<'static> {
    let mut attributes = Attributes::default();
    attributes.set_all(tags.iter().map(|(name, value)| {
        let value = match value {
            TagValue::Text(text) => AnyValue::text(text),
            TagValue::Bool(value) => AnyValue::of(Scalar::Bool(*value)),
            TagValue::Int(value) => AnyValue::of(Scalar::Int(*value)),
            TagValue::Double(value) => AnyValue::of(Scalar::Double(*value)),
            TagValue::Bytes(bytes) => AnyValue::bytes(bytes),
        };
        (name.as_str(), value)
    }));
    attributes
}

/// Removes an attribute, and returns its text.
fn take_text(attributes: &mut Attributes<'_>, name: &str) -> Option<String> {
    let text = attributes.text(name)?.into_owned();
    attributes.remove(|known| known == name);
    Some(text)
}

fn resource_of(process: &Process) -> Attributes<'static> {
    let mut attributes = Attributes::default();
    if process.service == "OTLPResourceNoServiceName" {
        return attributes;
    }
    if !process.service.is_empty() {
        attributes.set("service.name", AnyValue::text(&process.service));
    }
    let tags = attributes_of(&process.tags);
    let tags: Vec<_> = tags
        .iter()
        .map(|(name, value)| (name, value.clone().into_owned()))
        .collect();
    attributes.set_all(tags.into_iter());
    for (old, new, start) in [
        ("hostname", "host.name", ""),
        ("jaeger.version", "opencensus.exporterversion", "Jaeger-"),
    ] {
        if attributes.get(new).is_none()
            && let Some(text) = take_text(&mut attributes, old)
        {
            attributes.set(new, AnyValue::text(&format!("{start}{text}")));
        }
    }
    attributes
}

fn put_span(out: &mut Vec<u8>, span: &Span, mut attributes: Attributes<'_>) {
    put_bytes(out, delimited(span::TRACE_ID), &span.trace);
    put_bytes(out, delimited(span::SPAN_ID), &span.id.to_be_bytes());
    put_text(
        out,
        delimited(span::TRACE_STATE),
        &take_text(&mut attributes, "w3c.tracestate").unwrap_or_default(),
    );
    let parent = span.parent();
    if parent != 0 {
        put_bytes(out, delimited(span::PARENT_SPAN_ID), &parent.to_be_bytes());
    }
    put_text(out, delimited(span::NAME), &span.name);
    let kind = match take_text(&mut attributes, "span.kind").as_deref() {
        Some("internal") => span_kind::INTERNAL,
        Some("server") => span_kind::SERVER,
        Some("client") => span_kind::CLIENT,
        Some("producer") => span_kind::PRODUCER,
        Some("consumer") => span_kind::CONSUMER,
        _ => span_kind::UNSPECIFIED,
    };
    put_integer(out, varint(span::KIND), kind as i64);
    put_time(out, span::START_TIME_UNIX_NANO, span.start_ns);
    put_time(
        out,
        span::END_TIME_UNIX_NANO,
        span.start_ns.saturating_add(span.duration_ns),
    );
    let (code, message) = status(&mut attributes, kind);
    attributes.write(out, delimited(span::ATTRIBUTES));
    for (time_ns, fields) in &span.logs {
        put_message(out, delimited(span::EVENTS), 50, |out| {
            let mut fields = attributes_of(fields);
            put_time(out, event::TIME_UNIX_NANO, *time_ns);
            put_text(
                out,
                delimited(event::NAME),
                &take_text(&mut fields, "event").unwrap_or_default(),
            );
            fields.write(out, delimited(event::ATTRIBUTES));
        });
    }
    for Reference {
        trace,
        span,
        follows,
    } in &span.references
    {
        if *span == parent && !follows {
            continue;
        }
        put_message(out, delimited(span::LINKS), 80, |out| {
            put_bytes(out, delimited(link::TRACE_ID), trace);
            put_bytes(out, delimited(link::SPAN_ID), &span.to_be_bytes());
            let mut attributes = Attributes::default();
            let kind = if *follows { "follows_from" } else { "child_of" };
            attributes.set("opentracing.ref_type", AnyValue::text(kind));
            attributes.write(out, delimited(link::ATTRIBUTES));
        });
    }
    if code != status_code::UNSET || !message.is_empty() {
        put_message(out, delimited(span::STATUS), message.len() + 4, |out| {
            put_text(out, delimited(status::MESSAGE), &message);
            put_integer(out, varint(status::CODE), code as i64);
        });
    }
    if span.flags & 1 == 1 {
        put_varint(out, tag::of(span::FLAGS, tag::I32));
        out.extend(1_u32.to_le_bytes());
    }
}

/// Returns the code and the message of the status. They are in tags, or follow from an HTTP status code.
fn status(attributes: &mut Attributes<'_>, kind: u64) -> (u64, String) {
    const CODE: &str = "otel.status_code";
    const DESCRIPTION: &str = "otel.status_description";
    let http_message = |attributes: &Attributes<'_>| {
        attributes
            .text("http.status_message")
            .unwrap_or_default()
            .into_owned()
    };
    let named = take_text(attributes, CODE);
    if matches!(
        attributes.get("error").map(AnyValue::scalar),
        Some(Scalar::Bool(true))
    ) {
        attributes.remove(|name| name == "error");
        let message =
            take_text(attributes, DESCRIPTION).unwrap_or_else(|| http_message(attributes));
        return (status_code::ERROR, message);
    }
    if let Some(name) = named {
        let code = match name.to_uppercase().as_str() {
            "OK" => status_code::OK,
            "ERROR" => status_code::ERROR,
            _ => status_code::UNSET,
        };
        return (code, take_text(attributes, DESCRIPTION).unwrap_or_default());
    }
    let http = ["http.status_code", "http.response.status_code"];
    let http = http
        .into_iter()
        .find_map(|name| attributes.text(name)?.parse::<i64>().ok());
    match http {
        // Only the client of a request counts 4xx as a failure.
        Some(400..500) if kind == span_kind::SERVER => (status_code::UNSET, String::new()),
        Some(100..400) | None => (status_code::UNSET, String::new()),
        Some(_) => (status_code::ERROR, http_message(attributes)),
    }
}

fn put_time(out: &mut Vec<u8>, field: u64, time_ns: u64) {
    out.push(fixed64(field));
    out.extend(time_ns.to_le_bytes());
}
