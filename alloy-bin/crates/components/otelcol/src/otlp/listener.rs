//! A port that accepts connections, with or without TLS. It stops in two steps. First, clients are
//! asked to disconnect (GOAWAY, or 503 with `Connection: close`), and current requests are
//! answered. Then the remaining connections are closed.

use std::error::Error;
use std::future::Future;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::Context;
use http::{Extensions, Request, Response};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::reply::Reply;
use super::settings::Keepalive;
use alloy_formats::telemetry::RequestHeaders;
use alloy_server::sockets::bind_tcp;
use alloy_server::{
    Limits, Listener, Tls, TlsBlock, UNREAD, count_refusal, gives_up, handshake, refuse_tls,
};
use alloy_system::{Account, Fault, report};
use hyper::StatusCode;

/// Largest number of open connections of a port. Each uses about 20 KiB and a file descriptor.
/// Further connections wait in the kernel's queue.
const CONNECTIONS_MAX: usize = 4096;
/// Largest size of the headers of one request.
const HEADER_BYTES_MAX: u32 = 64 << 10;
/// Time during which clients with open HTTP/1 connections are asked to disconnect. A client that
/// sends a request later finds its connection closed.
const NOTICE: Duration = Duration::from_millis(500);
/// Longest time that current requests may take when the component stops.
const DRAIN: Duration = Duration::from_secs(5);

const NOT_GRPC: Fault = Fault::error(
    "Wrong protocol",
    "a client of the gRPC port does not speak gRPC, so its data is not received",
    "Send OTLP over HTTP to the port of the block `http` (usually 4318), or switch the sender to gRPC.",
);
const NOT_HTTP: Fault = Fault::error(
    "Wrong protocol",
    "a client of the HTTP port does not speak HTTP, so its data is not received",
    "Check the sender's protocol and port.",
);

/// The address of the client, which is an extension of its requests.
#[derive(Debug, Clone, Copy)]
struct Client(IpAddr);

/// Returns the address of the client that has sent the request.
pub(super) fn client_of(extensions: &Extensions) -> Option<IpAddr> {
    extensions.get::<Client>().map(|client| client.0)
}

/// Returns the headers of a request as a message keeps them.
pub(super) fn request_headers(headers: &http::HeaderMap) -> RequestHeaders {
    let texts = headers
        .iter()
        .map(|(name, value)| (name.as_str(), String::from_utf8_lossy(value.as_bytes())));
    let texts = Vec::from_iter(texts);
    RequestHeaders::new(texts.iter().map(|(name, value)| (*name, &**value)))
}

/// The settings of the connections.
#[derive(Debug, Clone)]
pub(super) struct Manners {
    /// True if the port accepts only HTTP/2, without negotiation, as gRPC does.
    pub(super) is_grpc: bool,
    pub(super) header_timeout: Option<Duration>,
    pub(super) keeps_alive: bool,
    pub(super) streams_max: Option<u32>,
    pub(super) keepalive: Keepalive,
}

/// A port that has been bound.
pub(crate) struct Port {
    tcp: Mutex<Option<std::net::TcpListener>>,
    address: SocketAddr,
    tls: Option<Arc<Tls>>,
    manners: Manners,
}

impl Port {
    /// Binds the address.
    pub(super) fn bind(
        endpoint: &str,
        tls: Option<&TlsBlock>,
        manners: Manners,
    ) -> anyhow::Result<Self> {
        let of = || format!("cannot listen on {endpoint}");
        let tcp = bind_tcp(endpoint).with_context(of)?;
        let address = tcp.local_addr().with_context(of)?;
        let protocols: &[&[u8]] = if manners.is_grpc {
            &[b"h2"]
        } else {
            &[b"h2", b"http/1.1"]
        };
        let tls = tls
            .map(|block| Tls::new(block.clone(), protocols))
            .transpose()?
            .map(Arc::new);
        Ok(Port {
            tcp: Mutex::new(Some(tcp)),
            address,
            tls,
            manners,
        })
    }

    /// Returns the address that was bound.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Warns that the port is open for everybody although the configuration does not say so.
    pub(crate) fn warn_of_open(&self, component_id: &str) {
        tracing::warn!(problem = false,
            component_id,
            address = %self.address,
            "everybody who can reach this machine can send data here, because no endpoint is set; \
             endpoint = \"127.0.0.1:PORT\" accepts only programs on this machine"
        );
    }

    /// Serves requests until `stop`, and then stops in the two steps that the module describes.
    pub(super) async fn serve<F>(
        &self,
        answer: impl Fn(Request<Incoming>) -> F + Clone + Send + Sync + 'static,
        stop: CancellationToken,
    ) where
        F: Future<Output = Response<Reply>> + Send + 'static,
    {
        let tcp = self
            .tcp
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        let Some(listener) = tcp.and_then(|tcp| Listener::from_std(tcp).ok()) else {
            return;
        };
        let listener = listener.limited(Limits {
            connections: CONNECTIONS_MAX,
            drain: DRAIN,
            ..Limits::default()
        });
        let closing = CancellationToken::new();
        let notice = async {
            stop.cancelled().await;
            if !self.manners.is_grpc {
                tokio::time::sleep(NOTICE).await;
            }
            closing.cancel();
        };
        let refresh = self.tls.clone().map(|tls| move || tls.refresh());
        let accepting = listener.accept(refresh, notice, |stream, client| {
            // A port for IPv6 shows IPv4 clients as `::ffff:10.0.0.1`.
            let client = Client(client.ip().to_canonical());
            let answer = answer.clone();
            let answer = move |mut request: Request<Incoming>| {
                request.extensions_mut().insert(client);
                answer(request)
            };
            connect(
                stream,
                self.tls.clone(),
                self.manners.clone(),
                answer,
                closing.clone(),
            )
        });
        accepting.await;
    }
}

async fn connect<F>(
    stream: TcpStream,
    tls: Option<Arc<Tls>>,
    manners: Manners,
    answer: impl Fn(Request<Incoming>) -> F + Clone + Send + 'static,
    closing: CancellationToken,
) where
    F: Future<Output = Response<Reply>> + Send + 'static,
{
    let Some(tls) = tls else {
        if let Some(stream) = refuse_tls(stream).await {
            let stream = gives_up(stream, UNREAD);
            talk(TokioIo::new(stream), &manners, answer, closing).await;
        }
        return;
    };
    if let Some(stream) = handshake(gives_up(stream, UNREAD), tls.config()).await {
        talk(TokioIo::new(stream), &manners, answer, closing).await;
    }
}

/// Returns the status of a request that was refused before its message was read: for its credentials, path or type.
fn early_refusal(response: &Response<Reply>) -> Option<StatusCode> {
    match response
        .headers()
        .get("grpc-status")
        .map(|code| code.as_bytes())
    {
        Some(b"7" | b"16") => Some(StatusCode::UNAUTHORIZED),
        Some(b"12") => Some(StatusCode::NOT_FOUND),
        _ => Some(response.status())
            .filter(|status| matches!(status.as_u16(), 401 | 403..=405 | 415)),
    }
}

/// Reports a connection that has ended because the client uses another protocol. A client that only disconnects, such as
/// a check of the port, is no fault.
fn report_wrong_protocol(manners: &Manners, error: &(dyn Error + 'static)) {
    let is_wrong_protocol = |cause: &(dyn Error + 'static)| {
        if let Some(error) = cause.downcast_ref::<h2::Error>() {
            return error.is_library() && error.reason() == Some(h2::Reason::PROTOCOL_ERROR);
        }
        cause
            .downcast_ref::<hyper::Error>()
            .is_some_and(|error| error.is_parse() && !error.is_parse_too_large())
    };
    if std::iter::successors(Some(error), |&cause| cause.source()).any(is_wrong_protocol) {
        report(
            if manners.is_grpc {
                &NOT_GRPC
            } else {
                &NOT_HTTP
            },
            error,
        );
    }
}

async fn talk<F>(
    io: impl hyper::rt::Read + hyper::rt::Write + Unpin + Send + 'static,
    manners: &Manners,
    answer: impl Fn(Request<Incoming>) -> F + Clone + Send + 'static,
    closing: CancellationToken,
) where
    F: Future<Output = Response<Reply>> + Send + 'static,
{
    // The requests of HTTP/2 run in tasks of the library.
    let account = Account::current();
    let service = service_fn(move |request: Request<Incoming>| {
        let uri = (!request.method().is_safe()).then(|| request.uri().clone());
        let answering = answer(request);
        account.scope(async move {
            let response = answering.await;
            if let (Some(uri), Some(status)) = (uri, early_refusal(&response)) {
                count_refusal(status, uri.path());
            }
            Ok::<_, std::convert::Infallible>(response)
        })
    });
    let mut builder = auto::Builder::new(TokioExecutor::new());
    if manners.is_grpc {
        builder = builder.http2_only();
    }
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(manners.header_timeout)
        .keep_alive(manners.keeps_alive)
        .max_headers(alloy_http::HEADERS_MAX)
        .max_buf_size(HEADER_BYTES_MAX as usize);
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(manners.streams_max)
        .max_header_list_size(HEADER_BYTES_MAX)
        .keep_alive_interval(Some(manners.keepalive.ping))
        .keep_alive_timeout(manners.keepalive.pong);
    let mut connection = std::pin::pin!(builder.serve_connection(io, service));
    let (age, grace) = manners.keepalive.age.unzip();
    let grace = grace.unwrap_or(DRAIN);
    let aged = async {
        match age {
            Some(age) => tokio::time::sleep(age).await,
            None => std::future::pending().await,
        }
    };
    let patience = tokio::select! {
        ended = connection.as_mut() => {
            if let Err(error) = ended {
                report_wrong_protocol(manners, &*error);
            }
            return;
        }
        () = closing.cancelled() => DRAIN,
        () = aged => grace,
    };
    connection.as_mut().graceful_shutdown();
    tokio::select! {
        _ = timeout(patience, connection) => {}
        // If the agent stops, it does not wait for the whole grace period of an old connection.
        () = async { closing.cancelled().await; tokio::time::sleep(DRAIN).await } => {}
    }
}
