//! The listener accepts connections, and passes on those that are not HTTP. The streams between the
//! members of a cluster arrive at the same port. They begin with four bytes that neither an HTTP
//! request nor TLS begins with. They need neither TLS nor a password, because the cluster
//! identifies its members itself.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use hyper::body::Incoming;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_io_timeout::TimeoutStream;
use tokio_rustls::{TlsAcceptor, server::TlsStream};
use tokio_util::sync::CancellationToken;

use super::front::{Front, authenticate};
use super::other_sites::PlainAddress;
use super::probes::log_aside;
use super::sockets::listen_tcp;
use super::tls_faults::{refuse_tls, report_handshake, report_plain_client};
use alloy_system::{BoxFuture, inherit, spawn_blocking};

/// The longest time until a connection must have sent its first bytes.
const HEAD_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest time that a client may read nothing of its response. Then its connection is closed
/// to make room for others.
pub const UNREAD: Duration = Duration::from_secs(30);
/// The time that running requests have to finish when the server stops.
const DRAIN: Duration = Duration::from_secs(1);

/// The limits of a port.
#[derive(Debug, Clone, PartialEq)]
pub struct Limits {
    /// The most connections at a time. Each takes about 20 KiB and a file descriptor; others wait
    /// in the kernel's queue.
    pub connections: usize,
    /// The longest time until a connection must have sent the head of its next request.
    pub idle: Duration,
    /// The longest time that a client may read nothing of its response.
    pub unread: Duration,
    /// The time that running requests have to finish when the server stops.
    pub drain: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            connections: 512,
            idle: HEAD_TIMEOUT,
            unread: UNREAD,
            drain: DRAIN,
        }
    }
}

/// The interval at which the certificate files are checked. Certificates are renewed days before
/// they expire.
const CERTIFICATES_INTERVAL: Duration = Duration::from_secs(10);
/// The response to a client that uses plain HTTP on a port with TLS, the same as from Go's server.
const PLAIN_TO_TLS: &[u8] =
    b"HTTP/1.0 400 Bad Request\r\nContent-Type: text/plain\r\n\r\nClient sent an HTTP request to an HTTPS server.\n";

/// The receiver of connections that begin with certain bytes.
#[derive(Clone)]
pub struct Divert {
    /// The first bytes of these connections.
    pub magic: [u8; 4],
    /// Takes over the connection; nothing has been read from it yet.
    pub take: Arc<dyn Fn(TcpStream) + Send + Sync>,
}

/// A bound port.
pub struct Listener {
    tcp: TcpListener,
    limits: Limits,
}

impl Listener {
    /// Binds `address` (`host:port`, or `:port` for all addresses of the machine; port 0 selects a free port).
    pub async fn bind(address: &str) -> anyhow::Result<Self> {
        Ok(Listener {
            tcp: listen_tcp(address).await?,
            limits: Limits::default(),
        })
    }

    /// Takes a port that is bound and does not block.
    pub fn from_std(tcp: std::net::TcpListener) -> std::io::Result<Self> {
        Ok(Listener {
            tcp: TcpListener::from_std(tcp)?,
            limits: Limits::default(),
        })
    }

    /// Replaces the default limits.
    pub fn limited(self, limits: Limits) -> Self {
        Listener { limits, ..self }
    }

    /// Returns the address that was bound.
    pub fn address(&self) -> anyhow::Result<SocketAddr> {
        Ok(self.tcp.local_addr()?)
    }

    /// Serves requests until `stop` is cancelled, then lets running requests finish.
    pub async fn serve(
        self,
        router: Router,
        front: Arc<Front>,
        divert: Option<Divert>,
        stop: CancellationToken,
    ) {
        self.serve_boxed(router, front, divert, stop).await
    }

    fn serve_boxed(
        self,
        router: Router,
        front: Arc<Front>,
        divert: Option<Divert>,
        stop: CancellationToken,
    ) -> BoxFuture<'static, ()> {
        Box::pin(self.serve_http(router, front, divert, stop))
    }

    async fn serve_http(
        self,
        router: Router,
        front: Arc<Front>,
        divert: Option<Divert>,
        stop: CancellationToken,
    ) {
        let Limits { idle, unread, .. } = self.limits;
        let router = router.layer(axum::middleware::from_fn_with_state(
            front.clone(),
            authenticate,
        ));
        let certificates = front.clone();
        self.accept(
            Some(move || certificates.refresh()),
            stop.cancelled(),
            |stream, _| {
                handle(
                    stream,
                    router.clone(),
                    front.tls(),
                    divert.clone(),
                    (idle, unread),
                    stop.clone(),
                )
            },
        )
        .await;
    }

    /// Runs `connect` in a task for each connection until `stop` is ready, then gives the tasks the
    /// time to drain. `refresh_certificates` is called regularly, on a blocking thread.
    pub async fn accept<F: Future<Output = ()> + Send + 'static>(
        self,
        refresh_certificates: Option<impl FnOnce() + Clone + Send + 'static>,
        stop: impl Future<Output = ()>,
        connect: impl Fn(TcpStream, SocketAddr) -> F,
    ) {
        let Listener { tcp, limits } = self;
        let mut stop = std::pin::pin!(stop);
        let mut look = tokio::time::interval(CERTIFICATES_INTERVAL);
        let room = Arc::new(Semaphore::new(limits.connections));
        let mut connections = JoinSet::new();
        loop {
            let next = async { (room.clone().acquire_owned().await, tcp.accept().await) };
            let (permit, accepted) = tokio::select! {
                next = next => next,
                _ = look.tick(), if refresh_certificates.is_some() => {
                    refresh_certificates.clone().map(spawn_blocking);
                    continue;
                }
                () = &mut stop => break,
            };
            match accepted {
                Ok((stream, client)) => {
                    let _ = stream.set_nodelay(true);
                    let connection = connect(stream, client);
                    connections.spawn(inherit(async move {
                        let _permit = permit;
                        connection.await;
                    }));
                }
                Err(error) => {
                    // The usual reason is a lack of file descriptors. The pause keeps the loop
                    // from spinning.
                    log_aside(move || tracing::warn!(%error, "cannot accept a connection"));
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            }
            while connections.try_join_next().is_some() {}
        }
        // Closing the socket refuses new connections at once, so that their clients do not wait in vain.
        drop(tcp);
        let _ = timeout(limits.drain, async {
            while connections.join_next().await.is_some() {}
        })
        .await;
    }
}

async fn handle(
    mut stream: TcpStream,
    router: Router,
    tls: Option<Arc<ServerConfig>>,
    divert: Option<Divert>,
    (idle, unread): (Duration, Duration),
    stop: CancellationToken,
) {
    if divert.is_some() || tls.is_some() {
        let Ok(Ok(head)) = timeout(
            HEAD_TIMEOUT,
            head(&stream, divert.as_ref().map(|divert| divert.magic)),
        )
        .await
        else {
            return;
        };
        match (divert, &tls) {
            (Some(divert), _) if head == divert.magic => return (divert.take)(stream),
            // The first byte tells them apart: HTTP methods are upper-case words, and TLS begins
            // with byte 22.
            (_, Some(_)) if head[0].is_ascii_uppercase() => {
                report_plain_client();
                // Closing with unread bytes would reset the connection before the client has read the response.
                let refuse = async {
                    let _ = stream.read(&mut [0; 4096]).await?;
                    stream.write_all(PLAIN_TO_TLS).await
                };
                let _ = timeout(HEAD_TIMEOUT, refuse).await;
                return;
            }
            _ => {}
        }
    }
    let Some(tls) = tls else {
        if let Some(stream) = refuse_tls(stream).await {
            let address = stream.local_addr().ok().map(PlainAddress);
            answer(gives_up(stream, unread), address, router, idle, stop).await;
        }
        return;
    };
    if let Some(stream) = handshake(gives_up(stream, unread), tls).await {
        answer(stream, None, router, idle, stop).await;
    }
}

/// Makes the TLS handshake with a client. Returns `None` if it fails or takes too long.
pub async fn handshake<S: AsyncRead + AsyncWrite + Unpin>(
    stream: S,
    tls: Arc<ServerConfig>,
) -> Option<TlsStream<S>> {
    let accepted = timeout(HEAD_TIMEOUT, TlsAcceptor::from(tls).accept(stream))
        .await
        .ok()?;
    // The cause is the client's version, certificate or timeout. The client was informed by an alert.
    accepted.inspect_err(report_handshake).ok()
}

/// Wraps a connection so that writing fails if the client reads nothing for this time.
pub fn gives_up(stream: TcpStream, unread: Duration) -> Pin<Box<TimeoutStream<TcpStream>>> {
    let mut stream = TimeoutStream::new(stream);
    stream.set_write_timeout(Some(unread));
    Box::pin(stream)
}

async fn answer(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    address: Option<PlainAddress>,
    router: Router,
    idle: Duration,
    stop: CancellationToken,
) {
    let mut builder = hyper::server::conn::http1::Builder::new();
    builder
        .timer(TokioTimer::new())
        .header_read_timeout(idle)
        .max_buf_size(64 << 10)
        .max_headers(alloy_http::HEADERS_MAX);
    let routes = TowerToHyperService::new(router);
    let service = service_fn(move |mut request: hyper::Request<Incoming>| {
        if let Some(address) = address {
            request.extensions_mut().insert(address);
        }
        routes.call(request)
    });
    let connection = builder.serve_connection(TokioIo::new(stream), service);
    let mut connection = std::pin::pin!(connection);
    // An error here is caused by the client: a broken connection, or a request that is not HTTP.
    tokio::select! {
        _ = connection.as_mut() => {}
        () = stop.cancelled() => {
            connection.as_mut().graceful_shutdown();
            let _ = connection.await;
        }
    }
}

/// Returns the first bytes of the connection without removing them. Waits for all four bytes only
/// as long as they can still be `magic`.
async fn head(stream: &TcpStream, magic: Option<[u8; 4]>) -> std::io::Result<[u8; 4]> {
    let mut head = [0; 4];
    loop {
        let seen = stream.peek(&mut head).await?;
        if seen == 0 {
            return Err(std::io::ErrorKind::UnexpectedEof.into());
        }
        if seen == head.len() || magic.is_none_or(|magic| head[..seen] != magic[..seen]) {
            return Ok(head);
        }
        // A peek returns at once while there are any bytes, so this waits for the rest of the four.
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}
