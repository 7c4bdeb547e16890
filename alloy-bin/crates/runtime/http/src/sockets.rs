//! Requests that only read, over HTTP/1.1: scrapes, and others without TLS.
//!
//! hyper keeps buffers of some 20 KiB for each connection of its pool, and an agent has connections to tens of thousands of
//! targets. Here a connection that waits for the next request is only a socket.

use std::collections::HashMap;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context as Turn, Poll, Waker};
use std::time::{Duration, Instant};

use anyhow::Context;
use bytes::Bytes;
use foldhash::fast::RandomState;
use http::uri::{Authority, PathAndQuery};
use http::{HeaderValue, Request, Response, Uri, header};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::client::conn::http1::{Connection, SendRequest};
use hyper::rt::{Read, ReadBuf};

use super::lenient::http1_client;
use super::repeat::is_late;
use super::stream::Stream;
use alloy_system::{BoxFuture, open_files};

/// The time after which an unused socket is closed.
const IDLE: Duration = Duration::from_secs(90);
/// The part of the files that the agent may have open which waiting sockets without TLS may take. Each further one is closed
/// after its request.
const OPEN_FILES_PART: usize = 2;

/// The number of waiting sockets without TLS, of all clients.
static KEPT: AtomicUsize = AtomicUsize::new(0);

/// The waiting sockets of a client, by the servers' addresses.
#[derive(Clone, Default)]
pub(super) struct Sockets(Arc<Mutex<Waiting>>);

#[derive(Default)]
struct Waiting {
    /// An address is hashed byte by byte, twice for each scrape, so the hasher has to be fast.
    sockets: HashMap<Authority, Vec<Socket>, RandomState>,
    /// The servers whose connections are in hyper's pool, each with the time of its last request.
    pooled: HashMap<Authority, Instant, RandomState>,
    /// True if the sockets have TLS. They are always kept, because a handshake costs more than many requests.
    is_secure: bool,
    /// True while a task closes unused sockets.
    is_looked_after: bool,
}

/// A waiting socket.
struct Socket {
    stream: Stream,
    since: Instant,
    _kept: Option<Kept>,
}

/// A part of [`KEPT`], until it is dropped.
struct Kept;

impl Kept {
    /// Returns `None` if the waiting sockets take enough of the files that the agent may have open.
    fn one_more() -> Option<Self> {
        static MOST: LazyLock<usize> = LazyLock::new(|| open_files::limit() / OPEN_FILES_PART);
        let (before, kept) = (KEPT.fetch_add(1, Ordering::Relaxed), Kept);
        (before < *MOST).then_some(kept)
    }
}

impl Drop for Kept {
    fn drop(&mut self) {
        KEPT.fetch_sub(1, Ordering::Relaxed);
    }
}

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The reason is the source, so that callers find the kind of an error of the system.
#[derive(Debug, thiserror::Error)]
#[error("cannot connect")]
pub(super) struct CannotConnect(#[source] pub(super) BoxError);

impl Sockets {
    /// Creates the place for sockets with TLS.
    pub(super) fn secure() -> Self {
        let sockets = Sockets::default();
        sockets.lock().is_secure = true;
        sockets
    }

    /// Sends the request that `make` creates for this URL, and returns the head of the response. `connect` opens a connection
    /// if none is waiting, or if the server has closed those that are.
    pub(super) async fn send<E: Into<BoxError>>(
        &self,
        uri: Uri,
        mut make: impl FnMut() -> Request<Full<Bytes>>,
        connect: impl AsyncFnOnce(Uri) -> Result<Stream, E>,
    ) -> anyhow::Result<Response<Incoming>> {
        let server = uri.authority().context("the URL has no host")?;
        while let Some(stream) = self.take(server) {
            let request = addressed(make(), &stream)?;
            if let Ok(response) = self.exchange(server, stream, request).await
                && !is_late(&response)
            {
                return Ok(response);
            }
        }
        let stream = connect(uri.clone())
            .await
            .map_err(|error| CannotConnect(error.into()))?;
        let request = addressed(make(), &stream)?;
        self.exchange(server, stream, request).await
    }

    /// Lets hyper read the response to a GET request that was sent without it. `read` is the start of the response, and is
    /// empty only if the connection has ended.
    pub(super) fn continue_with_hyper<'a>(
        &'a self,
        server: &'a Authority,
        mut stream: Stream,
        read: Vec<u8>,
    ) -> BoxFuture<'a, anyhow::Result<Response<Incoming>>> {
        stream.replay(read);
        Box::pin(self.exchange(server, stream, Request::default()))
    }

    /// Sends the request. The socket waits for the next one when the response is read.
    pub(super) async fn exchange(
        &self,
        server: &Authority,
        stream: Stream,
        request: Request<Full<Bytes>>,
    ) -> anyhow::Result<Response<Incoming>> {
        let (mut sender, mut connection) = http1_client().handshake(stream).await?;
        let response = {
            let mut response = pin!(sender.send_request(request));
            let mut is_open = true;
            poll_fn(|turn| {
                is_open = is_open && connection.poll_without_shutdown(turn).is_pending();
                match response.as_mut().poll(turn) {
                    // Nothing more can come.
                    Poll::Pending if !is_open => Poll::Ready(None),
                    response => response.map(Some),
                }
            })
            .await
        };
        let response = response.context("the connection was closed before the answer")??;
        // A short response has come with its head, and needs no task that reads the rest.
        let mut turn = Turn::from_waker(Waker::noop());
        match poll_free(&mut connection, &mut sender, &mut turn) {
            Poll::Ready(true) => self.keep_socket_of(server.clone(), connection),
            Poll::Ready(false) => {}
            Poll::Pending => {
                let (sockets, server) = (self.clone(), server.clone());
                alloy_system::spawn(async move {
                    if poll_fn(|turn| poll_free(&mut connection, &mut sender, turn)).await {
                        sockets.keep_socket_of(server, connection);
                    }
                });
            }
        }
        Ok(response)
    }

    /// Removes and returns a socket that the server has not closed.
    pub(super) fn take(&self, server: &Authority) -> Option<Stream> {
        loop {
            // An empty list stays for the socket's return, or until unused sockets are closed.
            let mut socket = self.lock().sockets.get_mut(server)?.pop()?;
            if is_quiet(&mut socket.stream) {
                return Some(socket.stream);
            }
        }
    }

    /// Keeps the socket of a connection whose response is read.
    fn keep_socket_of(&self, server: Authority, connection: Connection<Stream, Full<Bytes>>) {
        let parts = connection.into_parts();
        if parts.read_buf.is_empty() {
            self.keep(server, parts.io);
        }
    }

    /// Keeps a socket whose response is read.
    pub(super) fn keep(&self, server: Authority, stream: Stream) {
        let mut waiting = self.lock();
        let kept = match waiting.is_secure {
            true if waiting.pooled.contains_key(&server) => return,
            true => None,
            false => match Kept::one_more() {
                None => return,
                kept => kept,
            },
        };
        let socket = Socket {
            stream,
            since: Instant::now(),
            _kept: kept,
        };
        waiting
            .sockets
            .entry(server)
            .or_insert_with(|| Vec::with_capacity(1))
            .push(socket);
        self.look_after(&mut waiting);
    }

    /// Closes the sockets of a server, and notes that hyper's pool has its connections from now on.
    pub(super) fn leave_to_pool(&self, server: &Authority) {
        let mut waiting = self.lock();
        waiting.sockets.remove(server);
        waiting.pooled.insert(server.clone(), Instant::now());
        self.look_after(&mut waiting);
    }

    /// Returns true if hyper's pool has the connections of this server, which is about to get a request.
    pub(super) fn is_left_to_pool(&self, server: &Authority) -> bool {
        let mut waiting = self.lock();
        let last_request = waiting.pooled.get_mut(server);
        last_request.map(|last| *last = Instant::now()).is_some()
    }

    fn look_after(&self, waiting: &mut Waiting) {
        if !std::mem::replace(&mut waiting.is_looked_after, true) {
            alloy_system::spawn(close_unused(Arc::downgrade(&self.0)));
        }
    }

    fn lock(&self) -> MutexGuard<'_, Waiting> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Reads the rest of a response. The result is true if the connection can take another request.
fn poll_free(
    connection: &mut Connection<Stream, Full<Bytes>>,
    sender: &mut SendRequest<Full<Bytes>>,
    turn: &mut Turn<'_>,
) -> Poll<bool> {
    match connection.poll_without_shutdown(turn) {
        Poll::Ready(_) => Poll::Ready(false),
        Poll::Pending => sender.poll_ready(turn).map(|ready| ready.is_ok()),
    }
}

/// Closes sockets that are not used any more, until none is waiting.
async fn close_unused(waiting: Weak<Mutex<Waiting>>) {
    loop {
        tokio::time::sleep(IDLE / 3).await;
        let Some(waiting) = waiting.upgrade() else {
            return;
        };
        let mut waiting = waiting.lock().unwrap_or_else(PoisonError::into_inner);
        waiting.sockets.retain(|_, sockets| {
            sockets
                .retain_mut(|socket| socket.since.elapsed() < IDLE && is_quiet(&mut socket.stream));
            !sockets.is_empty()
        });
        waiting.pooled.retain(|_, last| last.elapsed() < IDLE);
        if waiting.sockets.is_empty() && waiting.pooled.is_empty() {
            waiting.is_looked_after = false;
            return;
        }
    }
}

/// True if the server has neither closed the connection nor sent anything without being asked.
fn is_quiet(stream: &mut Stream) -> bool {
    let mut byte = [0];
    let mut buffer = ReadBuf::new(&mut byte);
    Pin::new(stream)
        .poll_read(&mut Turn::from_waker(Waker::noop()), buffer.unfilled())
        .is_pending()
}

/// Adds the header `Host`, and leaves the server out of the URL, except for a proxy.
fn addressed(
    mut request: Request<Full<Bytes>>,
    stream: &Stream,
) -> anyhow::Result<Request<Full<Bytes>>> {
    let uri = request.uri();
    let host = uri.host().context("the URL has no host")?;
    let host = match uri.port_u16().filter(|port| *port != 80) {
        Some(port) => HeaderValue::from_bytes(format!("{host}:{port}").as_bytes())?,
        None => HeaderValue::from_bytes(host.as_bytes())?,
    };
    let path = uri
        .path_and_query()
        .cloned()
        .unwrap_or_else(|| PathAndQuery::from_static("/"));
    request.headers_mut().entry(header::HOST).or_insert(host);
    if !stream.is_proxied() {
        *request.uri_mut() = path.into();
    }
    Ok(request)
}
