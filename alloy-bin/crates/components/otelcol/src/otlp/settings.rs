//! The blocks `grpc` and `http` of a receiver, with the argument names of Alloy. The documentation
//! of the component lists the defaults that differ.

use std::sync::Arc;
use std::time::Duration;

use super::Handler;
use alloy_config::{Body, Decode};
use alloy_formats::Compression;
use alloy_formats::telemetry::Signal;
use alloy_go_compat::address::is_listen_address;
use alloy_go_compat::size::ByteSize;
use alloy_server::{Cors, TlsBlock};

/// The format in which clients send data over gRPC.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum GrpcProtocol {
    Otlp,
    /// Spans of Jaeger.
    Jaeger,
}

/// A `grpc` block.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct GrpcSettings {
    pub(super) protocol: GrpcProtocol,
    pub(super) endpoint: String,
    /// True if everybody who reaches the machine may send data, and the configuration does not say so.
    pub(crate) is_open_by_default: bool,
    pub(super) message_bytes_max: usize,
    pub(super) streams_max: Option<u32>,
    pub(super) tls: Option<TlsBlock>,
    pub(super) auth: Option<Arc<Handler>>,
    /// True if messages keep the headers of their requests.
    pub(super) keeps_headers: bool,
    pub(super) keepalive: Keepalive,
}

/// The format in which clients send data over HTTP.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum HttpProtocol {
    Otlp,
    /// Spans of Zipkin. With `reads_tags`, tags that look like numbers become numbers.
    Zipkin {
        reads_tags: bool,
    },
    /// Spans of Jaeger, in Thrift.
    Jaeger,
}

/// An `http` block, or the arguments of a receiver that listens to HTTP alone.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct HttpSettings {
    pub(super) protocol: HttpProtocol,
    pub(super) endpoint: String,
    /// True if everybody who reaches the machine may send data, and the configuration does not say so.
    pub(crate) is_open_by_default: bool,
    pub(super) body_bytes_max: usize,
    pub(super) paths: [String; 3],
    pub(super) compressions: Vec<String>,
    pub(super) header_timeout: Duration,
    pub(super) read_timeout: Duration,
    pub(super) write_timeout: Duration,
    pub(super) keeps_alive: bool,
    pub(super) cors: Option<Cors>,
    pub(super) tls: Option<TlsBlock>,
    pub(super) auth: Option<Arc<Handler>>,
    /// True if messages keep the headers of their requests.
    pub(super) keeps_headers: bool,
}

/// The keepalive settings of HTTP/2 connections.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Keepalive {
    pub(super) ping: Duration,
    pub(super) pong: Duration,
    /// The longest lifetime of a connection, and the time that its last requests may take after
    /// that.
    pub(super) age: Option<(Duration, Duration)>,
}

const SIZED: &str = "buffers grow and shrink by themselves";
/// Largest number of concurrent calls on one connection, as in hyper.
const STREAMS_MAX: u32 = 200;
/// The duration that stands for "no limit".
const FOREVER: Duration = Duration::from_secs(u32::MAX as u64);

impl Decode for GrpcSettings {
    fn decode(body: &mut Body<'_>) -> Self {
        GrpcSettings::read(body, GrpcProtocol::Otlp, "0.0.0.0:4317")
    }
}

impl GrpcSettings {
    /// Reads the block `grpc` of `otelcol.receiver.jaeger`.
    pub(crate) fn of_jaeger(body: &mut Body<'_>) -> Self {
        GrpcSettings::read(body, GrpcProtocol::Jaeger, "0.0.0.0:14250")
    }

    fn read(body: &mut Body<'_>, protocol: GrpcProtocol, default_endpoint: &str) -> Self {
        alloy_config::ignore_with_warning(
            body,
            &[("read_buffer_size", SIZED), ("write_buffer_size", SIZED)],
        );
        alloy_config::only(
            body,
            "transport",
            "tcp".to_owned(),
            "only \"tcp\" is listened to",
        );
        let keepalive: Option<KeepaliveBlock> = body.block("keepalive");
        let auth = auth(body);
        GrpcSettings {
            protocol,
            endpoint: endpoint(body, default_endpoint),
            is_open_by_default: auth.is_none() && !body.has("endpoint"),
            message_bytes_max: size(body, "max_recv_msg_size", 4 << 20),
            streams_max: body.optional("max_concurrent_streams", Some(STREAMS_MAX)),
            tls: body.block::<ServerTls>("tls").map(|tls| tls.0),
            auth,
            keeps_headers: body.optional("include_metadata", false),
            keepalive: keepalive.and_then(|block| block.0).unwrap_or_default(),
        }
    }
}

impl Decode for HttpSettings {
    fn decode(body: &mut Body<'_>) -> Self {
        let path = |body: &mut Body<'_>, signal: Signal| {
            let name = format!("{}_url_path", signal.name());
            let path: String = body.optional(&name, format!("/v1/{}", signal.name()));
            if path.starts_with('/') {
                path
            } else {
                format!("/{path}")
            }
        };
        let paths = Signal::ALL.map(|signal| path(body, signal));
        HttpSettings {
            paths,
            ..HttpSettings::read(body, HttpProtocol::Otlp, "0.0.0.0:4318")
        }
    }
}

impl HttpSettings {
    /// Reads the arguments of `otelcol.receiver.zipkin`.
    pub(crate) fn of_zipkin(body: &mut Body<'_>) -> Self {
        let reads_tags = body.optional("parse_string_tags", false);
        HttpSettings::read(body, HttpProtocol::Zipkin { reads_tags }, "0.0.0.0:9411")
    }

    /// Reads the block `thrift_http` of `otelcol.receiver.jaeger`.
    pub(crate) fn of_jaeger(body: &mut Body<'_>) -> Self {
        HttpSettings::read(body, HttpProtocol::Jaeger, "0.0.0.0:14268")
    }

    fn read(body: &mut Body<'_>, protocol: HttpProtocol, default_endpoint: &str) -> Self {
        let known = ["", "gzip", "zstd", "zlib", "snappy", "deflate"]
            .map(str::to_owned)
            .to_vec();
        let compressions: Vec<String> = body.optional("compression_algorithms", known);
        for name in &compressions {
            if Compression::named(name).is_none() {
                let message = format!(
                    "{name:?} is not unpacked here; gzip, zstd, zlib, deflate and snappy are"
                );
                body.error_at("compression_algorithms", message);
            }
        }
        let idle = body.optional("idle_timeout", Duration::from_secs(60));
        let idle = body
            .block("keepalive")
            .map_or(idle, |IdleTimeout(idle)| idle);
        let head = body.optional("read_header_timeout", Duration::from_secs(60));
        let auth = auth(body);
        HttpSettings {
            protocol,
            endpoint: endpoint(body, default_endpoint),
            is_open_by_default: auth.is_none() && !body.has("endpoint"),
            body_bytes_max: size(body, "max_request_body_size", 20 << 20),
            paths: Default::default(),
            compressions,
            header_timeout: some(idle).min(some(head)),
            read_timeout: some(body.optional("read_timeout", Duration::from_secs(60))),
            write_timeout: some(body.optional("write_timeout", Duration::from_secs(30))),
            keeps_alive: body.optional("keep_alives_enabled", true),
            cors: body.block("cors"),
            tls: body.block::<ServerTls>("tls").map(|tls| tls.0),
            auth,
            keeps_headers: body.optional("include_metadata", false),
        }
    }
}

/// Returns the time, or a practically unlimited one if the time is zero.
fn some(time: Duration) -> Duration {
    if time.is_zero() { FOREVER } else { time }
}

fn endpoint(body: &mut Body<'_>, default: &str) -> String {
    let endpoint: String = body.optional("endpoint", default.to_owned());
    if !is_listen_address(&endpoint) {
        body.error_at(
            "endpoint",
            format!("{endpoint:?} is not an address such as \"0.0.0.0:4317\""),
        );
    }
    endpoint
}

fn auth(body: &mut Body<'_>) -> Option<Arc<Handler>> {
    let handler: Option<Arc<Handler>> = body.optional("auth", None);
    if handler
        .as_ref()
        .is_some_and(|handler| !handler.identifies())
    {
        body.error_at(
            "auth",
            "headers that are added to requests say nothing of who a client is",
        );
    }
    handler
}

fn size(body: &mut Body<'_>, name: &str, default: u64) -> usize {
    let size = body.optional(name, ByteSize(default)).0;
    let most = 64 << 20;
    if size == 0 || size > most {
        body.error_at(
            name,
            format!("must be above zero and at most {}", ByteSize(most)),
        );
    }
    size as usize
}

/// The block `keepalive` of an HTTP server.
struct IdleTimeout(Duration);

impl Decode for IdleTimeout {
    fn decode(body: &mut Body<'_>) -> Self {
        IdleTimeout(body.optional("idle_timeout", Duration::from_secs(60)))
    }
}

/// The block `tls` of a port.
pub(crate) struct ServerTls(pub(crate) TlsBlock);

impl Decode for ServerTls {
    fn decode(body: &mut Body<'_>) -> Self {
        ServerTls(TlsBlock::read_otel(body))
    }
}

impl Default for Keepalive {
    /// Returns the defaults of gRPC for Go.
    fn default() -> Self {
        Keepalive {
            ping: Duration::from_secs(7200),
            pong: Duration::from_secs(20),
            age: None,
        }
    }
}

struct KeepaliveBlock(Option<Keepalive>);

impl Decode for KeepaliveBlock {
    fn decode(body: &mut Body<'_>) -> Self {
        alloy_config::ignore_with_warning(
            body,
            &[(
                "enforcement_policy",
                "clients may ping as often as they like",
            )],
        );
        KeepaliveBlock(body.block("server_parameters"))
    }
}

impl Decode for Keepalive {
    fn decode(body: &mut Body<'_>) -> Self {
        let idle = "connections without a request are kept; max_connection_age limits them";
        alloy_config::ignore_with_warning(body, &[("max_connection_idle", idle)]);
        let default = Keepalive::default();
        let age: Option<Duration> = body.optional("max_connection_age", None);
        let grace = body
            .optional("max_connection_age_grace", None)
            .unwrap_or(FOREVER);
        Keepalive {
            ping: body.optional("time", default.ping),
            pong: body.optional("timeout", default.pong),
            age: age.filter(|age| !age.is_zero()).map(|age| (age, grace)),
        }
    }
}

#[cfg(test)]
mod tests {
    use alloy_config::decode_foreign;
    use serde_json::{Value as Json, json};

    use super::*;

    #[test]
    fn without_an_endpoint_it_listens_where_alloy_listens_and_knows_that_it_is_open() {
        let grpc = |given: Json| {
            let settings: GrpcSettings =
                decode_foreign(given.as_object().expect("fields"), &[]).expect("nothing is wrong");
            (settings.endpoint, settings.is_open_by_default)
        };
        let http: HttpSettings =
            decode_foreign(&serde_json::Map::new(), &[]).expect("nothing is wrong");
        assert_eq!(
            (http.endpoint.as_str(), http.is_open_by_default),
            ("0.0.0.0:4318", true)
        );
        assert_eq!(grpc(json!({})), ("0.0.0.0:4317".to_owned(), true));
        assert_eq!(grpc(json!({"endpoint": ":1"})), (":1".to_owned(), false));
        assert_eq!(
            grpc(json!({"endpoint": "127.0.0.1:1"})),
            ("127.0.0.1:1".to_owned(), false)
        );
    }
}
