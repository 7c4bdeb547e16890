//! Converts Zipkin's spans to OTLP, with the attribute names of the OpenTelemetry Collector.

mod model;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use self::model::{Annotation, Endpoint, Span};
use alloy_formats::proto::otlp::{
    event, export_request, link, resource, resource_items, scope, scope_items, span, span_kind,
    status, status_code,
};
use alloy_formats::protobuf::tag::{delimited, fixed64, varint};
use alloy_formats::protobuf::{put_bytes, put_integer, put_message};
use alloy_formats::telemetry::{OtlpBatch, Signal};
use alloy_otlp_core::encoded::{put_pair, put_text};
use alloy_otlp_core::{AnyValue, Scalar};

/// The reason why spans were refused.
#[derive(Debug, thiserror::Error)]
pub enum ZipkinError {
    /// The JSON cannot be read.
    #[error("not a list of Zipkin spans, version 2: {0}")]
    Json(serde_json::Error),
    /// The protobuf message cannot be read.
    #[error("not a valid ListOfSpans of Zipkin: expected {0}")]
    Protobuf(&'static str),
    /// A span has no ID.
    #[error("the span {0:?} has no traceId or no id")]
    NoId(String),
    /// The message would have more bytes than this. The client has to send smaller lists.
    #[error("the spans have more than {0} bytes in OTLP; send fewer at once")]
    TooLarge(usize),
}

/// The tags that describe a resource, by the start of their names.
const RESOURCE: [(&str, &[&str]); 16] = [
    (
        "aws.ecs.",
        &[
            "container.arn",
            "cluster.arn",
            "launchtype",
            "task.arn",
            "task.family",
            "task.revision",
        ],
    ),
    ("aws.eks.", &["cluster.arn"]),
    (
        "aws.log.",
        &["group.names", "group.arns", "stream.names", "stream.arns"],
    ),
    (
        "cloud.",
        &[
            "provider",
            "account.id",
            "region",
            "availability_zone",
            "platform",
            "resource_id",
        ],
    ),
    (
        "container.",
        &["name", "id", "runtime", "image.name", "image.tag"],
    ),
    ("deployment.", &["environment"]),
    (
        "device.",
        &["id", "model.identifier", "model.name", "manufacturer"],
    ),
    (
        "faas.",
        &["name", "id", "version", "instance", "max_memory"],
    ),
    (
        "host.",
        &[
            "id",
            "name",
            "type",
            "arch",
            "image.name",
            "image.id",
            "image.version",
        ],
    ),
    (
        "k8s.",
        &[
            "cluster.name",
            "node.name",
            "node.uid",
            "namespace.name",
            "pod.uid",
            "pod.name",
            "container.name",
            "container.restart_count",
            "replicaset.uid",
            "replicaset.name",
            "deployment.uid",
            "deployment.name",
            "statefulset.uid",
            "statefulset.name",
            "daemonset.uid",
            "daemonset.name",
            "job.uid",
            "job.name",
            "cronjob.uid",
            "cronjob.name",
        ],
    ),
    (
        "opencensus.",
        &["starttime", "exporterversion", "resourcetype"],
    ),
    ("os.", &["type", "description", "name", "version"]),
    (
        "process.",
        &[
            "pid",
            "executable.name",
            "executable.path",
            "command",
            "command_line",
            "command_args",
            "owner",
            "runtime.name",
            "runtime.version",
            "runtime.description",
        ],
    ),
    ("service.", &["name", "namespace", "instance.id", "version"]),
    (
        "telemetry.",
        &["sdk.name", "sdk.language", "sdk.version", "auto.version"],
    ),
    ("webengine.", &["name", "version", "description"]),
];

/// The tags with the name and the version of the instrumentation scope. The later names count more.
const SCOPE: [[&str; 2]; 2] = [
    ["otel.library.name", "otel.scope.name"],
    ["otel.library.version", "otel.scope.version"],
];

/// Converts a list of spans in JSON. The message has at most about `bytes_max` bytes: a short span is longer
/// in OTLP.
///
/// If `reads_tags`, tags such as `5` and `true` become numbers and truth values.
pub fn zipkin_json_to_otlp(
    text: &[u8],
    reads_tags: bool,
    bytes_max: usize,
) -> Result<OtlpBatch, ZipkinError> {
    let mut collected = Collected::new(reads_tags, bytes_max);
    let mended = alloy_formats::mended_json(text);
    model::each_in_json(mended.as_deref().unwrap_or(text), |span| {
        collected.add(span)
    })?;
    Ok(collected.finish())
}

/// Converts a list of spans in protobuf. See [`zipkin_json_to_otlp`].
pub fn zipkin_protobuf_to_otlp(
    bytes: &[u8],
    reads_tags: bool,
    bytes_max: usize,
) -> Result<OtlpBatch, ZipkinError> {
    let mut collected = Collected::new(reads_tags, bytes_max);
    model::each_in_protobuf(bytes, |span| collected.add(span))?;
    Ok(collected.finish())
}

type Tags = BTreeMap<String, String>;

/// The spans that were converted so far.
struct Collected {
    reads_tags: bool,
    bytes_max: usize,
    bytes: usize,
    items: u32,
    /// The encoded spans by resource and scope.
    resources: BTreeMap<Tags, BTreeMap<[String; 2], Vec<u8>>>,
}

impl Collected {
    fn new(reads_tags: bool, bytes_max: usize) -> Self {
        Collected {
            reads_tags,
            bytes_max,
            bytes: 0,
            items: 0,
            resources: BTreeMap::new(),
        }
    }

    fn add(&mut self, mut span: Span) -> Result<(), ZipkinError> {
        if span.trace_id == 0 || span.id as u64 == 0 {
            return Err(ZipkinError::NoId(span.name.unwrap_or_default()));
        }
        let mut tags = span.tags.take().unwrap_or_default();
        let resource = resource(&span, &mut tags);
        let scope = SCOPE.map(|names| {
            let found = names.into_iter().filter_map(|name| tags.remove(name));
            found.last().unwrap_or_default()
        });
        let resource_bytes: usize = resource
            .iter()
            .map(|(name, value)| name.len() + value.len())
            .sum();
        let scopes = self.resources.entry(resource).or_insert_with(|| {
            self.bytes += resource_bytes;
            BTreeMap::new()
        });
        let out = scopes.entry(scope).or_default();
        let before = out.len();
        put_message(out, delimited(scope_items::ITEMS), 300, |out| {
            put_span(out, &span, tags, self.reads_tags)
        });
        (self.items, self.bytes) = (self.items + 1, self.bytes + out.len() - before);
        if self.bytes > self.bytes_max {
            Err(ZipkinError::TooLarge(self.bytes_max))
        } else {
            Ok(())
        }
    }

    fn finish(self) -> OtlpBatch {
        let mut out = Vec::with_capacity(self.bytes + self.bytes / 8);
        for (resource, scopes) in self.resources {
            put_message(
                &mut out,
                delimited(export_request::RESOURCES),
                1 << 14,
                |out| {
                    put_message(out, delimited(resource_items::RESOURCE), 100, |out| {
                        let pairs = resource.iter();
                        pairs.for_each(|(name, value)| {
                            put_pair(
                                out,
                                delimited(resource::ATTRIBUTES),
                                name,
                                &AnyValue::text(value),
                            )
                        });
                    });
                    for ([name, version], spans) in scopes {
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
        OtlpBatch::new(Signal::Traces, out.into(), self.items)
    }
}

/// Moves the attributes of the resource out of the tags.
fn resource(span: &Span, tags: &mut Tags) -> Tags {
    let mut resource = Tags::new();
    let service = span
        .local_endpoint
        .as_ref()
        .and_then(|endpoint| endpoint.service_name.as_ref());
    let attribute = tags
        .remove("otlp.service.name.source")
        .filter(|name| !name.is_empty());
    if let Some(service) = service.filter(|name| !name.is_empty()) {
        resource.insert(
            attribute.unwrap_or_else(|| "service.name".to_owned()),
            service.clone(),
        );
    }
    let is_about_resource = |name: &str| {
        RESOURCE.iter().any(|(start, ends)| {
            name.strip_prefix(start)
                .is_some_and(|end| ends.contains(&end))
        })
    };
    let names: Vec<String> = tags
        .keys()
        .filter(|name| is_about_resource(name))
        .cloned()
        .collect();
    resource.extend(names.iter().filter_map(|name| tags.remove_entry(name)));
    resource
}

fn put_span(out: &mut Vec<u8>, span: &Span, mut tags: Tags, reads_tags: bool) {
    put_bytes(out, delimited(span::TRACE_ID), &span.trace_id.to_be_bytes());
    put_bytes(
        out,
        delimited(span::SPAN_ID),
        &(span.id as u64).to_be_bytes(),
    );
    put_text(
        out,
        delimited(span::TRACE_STATE),
        &tags.remove("w3c.tracestate").unwrap_or_default(),
    );
    if span.parent_id != 0 && span.parent_id != span.id {
        put_bytes(
            out,
            delimited(span::PARENT_SPAN_ID),
            &(span.parent_id as u64).to_be_bytes(),
        );
    }
    put_text(
        out,
        delimited(span::NAME),
        span.name.as_deref().unwrap_or_default(),
    );
    put_integer(out, varint(span::KIND), kind(span, &mut tags) as i64);
    let start = span.timestamp.unwrap_or_default();
    put_time(out, span::START_TIME_UNIX_NANO, start);
    put_time(
        out,
        span::END_TIME_UNIX_NANO,
        start.saturating_add(span.duration.unwrap_or_default()),
    );
    put_status(out, &mut tags);
    put_links(out, &mut tags);
    let endpoints = [
        (&span.local_endpoint, ["", "net.host.ip", "net.host.port"]),
        (
            &span.remote_endpoint,
            ["peer.service", "net.peer.ip", "net.peer.port"],
        ),
    ];
    for (name, value) in endpoints
        .into_iter()
        .flat_map(|(endpoint, names)| endpoint_values(endpoint.as_ref(), names))
    {
        tags.remove(name);
        put_pair(out, delimited(span::ATTRIBUTES), name, &value);
    }
    for (name, text) in &tags {
        put_pair(
            out,
            delimited(span::ATTRIBUTES),
            name,
            &if reads_tags {
                read(text)
            } else {
                AnyValue::text(text)
            },
        );
    }
    if start == 0 {
        put_pair(
            out,
            delimited(span::ATTRIBUTES),
            "otel.zipkin.absentField.startTime",
            &AnyValue::of(Scalar::Bool(true)),
        );
    }
    for annotation in span.annotations.iter().flatten() {
        put_message(out, delimited(span::EVENTS), 50, |out| {
            put_event(out, annotation)
        });
    }
}

fn kind(span: &Span, tags: &mut Tags) -> u64 {
    match span.kind.as_deref() {
        Some("SERVER") => span_kind::SERVER,
        Some("CLIENT") => span_kind::CLIENT,
        Some("PRODUCER") => span_kind::PRODUCER,
        Some("CONSUMER") => span_kind::CONSUMER,
        _ if tags.remove("span.kind").as_deref() == Some("internal") => span_kind::INTERNAL,
        _ => span_kind::UNSPECIFIED,
    }
}

fn put_status(out: &mut Vec<u8>, tags: &mut Tags) {
    let (mut code, mut message) = (status_code::UNSET, String::new());
    if let Some(name) = tags.remove("otel.status_code") {
        code = match name.as_str() {
            "STATUS_CODE_OK" | "OK" | "Ok" => status_code::OK,
            "STATUS_CODE_ERROR" | "ERROR" | "Error" => status_code::ERROR,
            _ => status_code::UNSET,
        };
        message = tags.remove("otel.status_description").unwrap_or_default();
    }
    if let Some(error) = tags.get("error") {
        code = status_code::ERROR;
        if error == "true" {
            tags.remove("error");
        }
    }
    if code != status_code::UNSET || !message.is_empty() {
        put_message(out, delimited(span::STATUS), message.len() + 4, |out| {
            put_text(out, delimited(status::MESSAGE), &message);
            put_integer(out, varint(status::CODE), code as i64);
        });
    }
}

/// Writes the links that OpenTelemetry's exporters put into tags: `trace|span|state|{attributes}|dropped`.
fn put_links(out: &mut Vec<u8>, tags: &mut Tags) {
    for number in 0..128 {
        let name = format!("otlp.link.{number}");
        let Some(text) = tags.get(&name) else { return };
        let mut parts = text.splitn(4, '|');
        let mut next = || parts.next().unwrap_or_default();
        let ids = (
            u128::from_str_radix(next(), 16),
            u64::from_str_radix(next(), 16),
        );
        let (state, rest) = (next(), next());
        let (Ok(trace), Ok(span)) = ids else { continue };
        let Some((attributes, dropped)) = details(rest) else {
            continue;
        };
        put_message(out, delimited(span::LINKS), 60, |out| {
            put_bytes(out, delimited(link::TRACE_ID), &trace.to_be_bytes());
            put_bytes(out, delimited(link::SPAN_ID), &span.to_be_bytes());
            put_text(out, delimited(link::TRACE_STATE), state);
            put_json(out, link::ATTRIBUTES, &attributes);
            put_integer(out, varint(link::DROPPED_ATTRIBUTES_COUNT), dropped as i64);
        });
        tags.remove(&name);
    }
}

/// Writes an event. Exporters of OpenTelemetry append its attributes: `name|{attributes}|dropped`.
fn put_event(out: &mut Vec<u8>, annotation: &Annotation) {
    put_time(out, event::TIME_UNIX_NANO, annotation.timestamp);
    let parts = annotation
        .value
        .split_once('|')
        .and_then(|(name, rest)| Some((name, details(rest)?)));
    let Some((name, (attributes, dropped))) = parts else {
        return put_text(out, delimited(event::NAME), &annotation.value);
    };
    put_text(out, delimited(event::NAME), name);
    put_json(out, event::ATTRIBUTES, &attributes);
    put_integer(out, varint(event::DROPPED_ATTRIBUTES_COUNT), dropped as i64);
}

type Json = serde_json::Map<String, serde_json::Value>;

/// Reads `{attributes}|dropped`.
fn details(text: &str) -> Option<(Json, u64)> {
    let (attributes, dropped) = text.rsplit_once('|')?;
    Some((
        serde_json::from_str(attributes).ok()?,
        dropped.parse::<u32>().ok()?.into(),
    ))
}

fn put_json(out: &mut Vec<u8>, field: u64, attributes: &Json) {
    for (name, value) in attributes {
        let value = match value {
            serde_json::Value::String(text) => AnyValue::text(text),
            serde_json::Value::Bool(value) => AnyValue::of(Scalar::Bool(*value)),
            serde_json::Value::Number(number) => {
                let number = number.as_f64().unwrap_or_default();
                let is_whole = number.fract() == 0.0;
                AnyValue::of(if is_whole {
                    Scalar::Int(number as i64)
                } else {
                    Scalar::Double(number)
                })
            }
            other => AnyValue::text(&other.to_string()),
        };
        put_pair(out, delimited(field), name, &value);
    }
}

/// Returns the attributes for the name of the service, its address and its port.
fn endpoint_values<'n>(
    endpoint: Option<&Endpoint>,
    [service_key, ip_key, port_key]: [&'n str; 3],
) -> Vec<(&'n str, AnyValue<'static>)> {
    let Some(endpoint) = endpoint else {
        return Vec::new();
    };
    let service = endpoint
        .service_name
        .as_ref()
        .filter(|name| !name.is_empty() && !service_key.is_empty());
    let ipv4 = endpoint.ipv4.map(|address| address.to_string());
    let ip = endpoint.ipv6.map(|address| address.to_string()).or(ipv4);
    let port = endpoint.port.filter(|port| *port != 0);
    let texts = [(service_key, service), (ip_key, ip.as_ref())];
    let texts = texts
        .into_iter()
        .filter_map(|(name, text)| Some((name, AnyValue::text(text?))));
    texts
        .chain(port.map(|port| (port_key, AnyValue::of(Scalar::Int(port.into())))))
        .collect()
}

/// Returns the value that a text stands for.
fn read(text: &str) -> AnyValue<'static> {
    let digits = text.strip_prefix('-').unwrap_or(text);
    let are_digits =
        |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    let is_fraction = || {
        digits
            .split_once('.')
            .is_some_and(|(whole, part)| are_digits(whole) && are_digits(part))
    };
    let scalar = match text {
        "true" | "false" => Some(Scalar::Bool(text == "true")),
        _ if are_digits(digits) => text.parse().ok().map(Scalar::Int),
        _ if is_fraction() => text.parse().ok().map(Scalar::Double),
        _ => None,
    };
    AnyValue::of(scalar.unwrap_or(Scalar::Text(text)))
}

/// Writes a time in microseconds as nanoseconds.
fn put_time(out: &mut Vec<u8>, field: u64, time_us: u64) {
    out.push(fixed64(field));
    out.extend(time_us.saturating_mul(1000).to_le_bytes());
}
