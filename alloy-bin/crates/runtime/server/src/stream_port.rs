//! A TCP port for messages, with or without TLS.
//!
//! TCP has no acknowledgement that reaches the program, so a sender believes that a message has
//! arrived when the kernel has it. Three things keep messages from being lost:
//!
//! - A connection is read only as fast as the receivers accept its lines.
//! - When the component stops, it ends its own direction of a connection first, and reads on until the
//!   sender has noticed.
//! - Before that, it closes the port. A sender that connects again at once is refused and keeps its
//!   messages. Otherwise its new connection could be in the kernel's queue while the port is closed,
//!   with messages that nobody reads.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::server::TlsStream;
use tokio_util::sync::CancellationToken;

use crate::tls_faults::refuse_tls;
use crate::{Tls, report_handshake};
use alloy_system::memory::Budget;

/// The most connections of a listener; others wait in the kernel's queue. Each takes a file descriptor
/// and, while it is quiet, 4 KiB.
const CONNECTIONS_MAX: usize = 4096;
/// After this time without further bytes, a line is complete.
const PAUSE: Duration = Duration::from_millis(100);
/// After this time, the message of a sender without separators is complete. TCP repeats a lost packet sooner.
const STALL: Duration = Duration::from_secs(1);
/// The time that a stopping component leaves to senders to notice it, and the time without a byte
/// after which none is expected any more.
const FAREWELL: Duration = Duration::from_secs(5);
const QUIET: Duration = Duration::from_millis(500);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(30);
const CERTIFICATES_INTERVAL: Duration = Duration::from_secs(10);
/// The sizes of the room for the next read: small for quiet connections.
const ROOM: std::ops::RangeInclusive<usize> = 4 << 10..=64 << 10;
/// The memory for messages that are being forwarded, as a multiple of their size.
const MEMORY_RATIO: usize = 8;

/// The kind of the bytes that follow.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Rest {
    /// More bytes may come at once.
    Comes,
    /// No byte has come for a while.
    Pauses,
    /// No byte has come for so long that no packet is on its way.
    Stalls,
    /// The stream has ended.
    Ended,
}

/// The reader of one connection.
pub trait Messages: Send + 'static {
    /// Returns the bytes that are no message yet. New bytes are appended to them.
    fn buffer(&mut self) -> &mut BytesMut;

    /// Returns the size of all data that waits for more bytes.
    fn held_bytes(&mut self) -> usize {
        self.buffer().len()
    }

    /// Forwards the complete messages. Returns when the receivers have accepted them.
    fn take(&mut self, rest: Rest) -> impl Future<Output = ()> + Send;
}

/// A port with everything that its connections need.
pub struct StreamPort<M> {
    /// The ID of the component.
    pub id: Arc<str>,
    /// The settings of TLS, if the port has it.
    pub tls: Option<Arc<Tls>>,
    /// The time without a byte after which a connection is ended.
    pub idle_timeout: Duration,
    /// Returns the reader for a connection from the first address to the second.
    pub open: Box<dyn Fn(SocketAddr, SocketAddr) -> M + Send + Sync>,
}

impl<M: Messages> StreamPort<M> {
    /// Accepts connections until `stop` is cancelled, then takes leave of the senders.
    pub async fn serve(self: Arc<Self>, tcp: TcpListener, stop: CancellationToken) {
        let room = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        let mut look = tokio::time::interval(CERTIFICATES_INTERVAL);
        let mut connections = JoinSet::new();
        let closed = CancellationToken::new();
        loop {
            let accepted = tokio::select! {
                accepted = accept(&tcp, &room) => accepted,
                _ = look.tick(), if self.tls.is_some() => {
                    let port = self.clone();
                    tokio::task::spawn_blocking(move || port.tls.as_ref().map(|tls| tls.refresh()));
                    continue;
                }
                () = stop.cancelled() => break,
            };
            match accepted {
                Ok(accepted) => {
                    _ = connections.spawn(alloy_system::inherit(
                        self.clone().connection(accepted, closed.clone()),
                    ))
                }
                Err(error) => {
                    // The usual reason is a lack of file descriptors. The pause keeps the loop from spinning.
                    tracing::warn!(component_id = &*self.id, %error, "cannot accept a connection");
                    tokio::time::sleep(PAUSE).await;
                }
            }
            while connections.try_join_next().is_some() {}
        }
        for accepted in accept_last(tcp, &room) {
            connections.spawn(alloy_system::inherit(
                self.clone().connection(accepted, closed.clone()),
            ));
        }
        closed.cancel();
        while connections.join_next().await.is_some() {}
    }

    /// Serves a connection, which holds its permit until it ends. It ends after `closed`, the end of the port.
    async fn connection(self: Arc<Self>, (stream, _permit): Accepted, closed: CancellationToken) {
        let (Ok(peer), Ok(local)) = (stream.peer_addr(), stream.local_addr()) else {
            return;
        };
        let messages = (self.open)(peer, local);
        match self.tls.as_ref().map(|tls| acceptor(&tls.config())) {
            None => {
                if let Some(stream) = refuse_tls(stream).await {
                    self.read(Stream::Plain(stream), messages, closed).await;
                }
            }
            Some(tls) => {
                let stopped = async {
                    closed.cancelled().await;
                    tokio::time::sleep(QUIET).await;
                };
                let accepted = tokio::select! {
                    accepted = timeout(HANDSHAKE_TIMEOUT, tls.accept(stream)) => accepted.ok(),
                    () = stopped => None,
                };
                match accepted {
                    Some(Ok(stream)) => {
                        self.read(Stream::Tls(Box::new(stream)), messages, closed)
                            .await
                    }
                    // The sender was informed by an alert.
                    Some(Err(error)) => report_handshake(&error),
                    None => {}
                }
            }
        }
    }

    async fn read(&self, mut stream: Stream, mut messages: M, closed: CancellationToken) {
        let mut room = *ROOM.start();
        let mut last = Instant::now();
        let mut memory = Budget::shared().reservation();
        loop {
            let wait = if messages.held_bytes() == 0 {
                self.idle_timeout
            } else {
                PAUSE
            };
            messages.buffer().reserve(room);
            let read = tokio::select! {
                read = timeout(wait, stream.read(messages.buffer())) => read,
                () = closed.cancelled() => break,
            };
            match read {
                Ok(Ok(0) | Err(_)) => return messages.take(Rest::Ended).await,
                Ok(Ok(count)) => {
                    room = if count >= room {
                        *ROOM.end()
                    } else {
                        *ROOM.start()
                    };
                    // Without memory, the connection ends as after the idle time, which loses nothing.
                    let reserved = memory
                        .resize_soon(messages.held_bytes() * MEMORY_RATIO)
                        .await;
                    memory.process(Box::pin(messages.take(Rest::Comes))).await;
                    last = Instant::now();
                    if reserved.is_err() {
                        break;
                    }
                }
                Err(_) if last.elapsed() >= self.idle_timeout => break,
                Err(_) if last.elapsed() >= STALL => messages.take(Rest::Stalls).await,
                Err(_) => messages.take(Rest::Pauses).await,
            }
            // A reservation can always shrink.
            let _ = memory.resize(messages.held_bytes());
        }
        Self::farewell(stream, messages).await;
    }

    /// Ends the connection without losing messages that are on their way.
    async fn farewell(mut stream: Stream, mut messages: M) {
        let begun = Instant::now();
        stream.end().await;
        while begun.elapsed() < FAREWELL {
            messages.buffer().reserve(*ROOM.end());
            match timeout(QUIET, stream.read(messages.buffer())).await {
                Ok(Ok(count)) if count > 0 => messages.take(Rest::Comes).await,
                Ok(_) => return messages.take(Rest::Ended).await,
                Err(_) => break,
            }
        }
        // The sender has not noticed the end, as syslog-ng over TLS. With a reset, its next write fails.
        // Otherwise that would seem to succeed, and the message would be lost.
        let _ = rustix::net::sockopt::set_socket_linger(stream.tcp(), Some(Duration::ZERO));
        messages.take(Rest::Ended).await;
    }
}

/// A connection to a sender.
enum Stream {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
}

impl Stream {
    async fn read(&mut self, buffer: &mut BytesMut) -> std::io::Result<usize> {
        match self {
            Stream::Plain(stream) => stream.read_buf(buffer).await,
            Stream::Tls(stream) => stream.read_buf(buffer).await,
        }
    }

    fn tcp(&mut self) -> &mut TcpStream {
        match self {
            Stream::Plain(stream) => stream,
            Stream::Tls(stream) => stream.get_mut().0,
        }
    }

    /// Ends this direction of the connection.
    ///
    /// IMPORTANT: TLS sends nothing here, not even its own notice of the end. Before each message,
    /// rsyslog looks whether the connection has ended, and unread bytes hide the end from it.
    async fn end(&mut self) {
        // An error means that the sender has already ended the connection.
        let _ = self.tcp().shutdown().await;
    }
}

/// Returns the acceptor of TLS connections. Senders never read, so they get no session tickets: see
/// [`Stream::end`].
fn acceptor(config: &ServerConfig) -> TlsAcceptor {
    let mut config = config.clone();
    config.send_tls13_tickets = 0;
    TlsAcceptor::from(Arc::new(config))
}

/// A new connection, and its permit.
type Accepted = (TcpStream, OwnedSemaphorePermit);

async fn accept(tcp: &TcpListener, room: &Arc<Semaphore>) -> std::io::Result<Accepted> {
    let permit = room.clone().acquire_owned().await.expect("never closed");
    Ok((tcp.accept().await?.0, permit))
}

/// Accepts the connections in the kernel's queue, which may have sent messages already, and closes the port.
fn accept_last(tcp: TcpListener, room: &Arc<Semaphore>) -> Vec<Accepted> {
    // Tokio may not have learned of the latest ones yet, so the kernel is asked.
    let Ok(tcp) = tcp.into_std() else {
        return Vec::new();
    };
    let next = || {
        let permit = room.clone().try_acquire_owned().ok()?;
        let (stream, _) = tcp.accept().ok()?;
        stream.set_nonblocking(true).ok()?;
        Some((TcpStream::from_std(stream).ok()?, permit))
    };
    std::iter::from_fn(next).collect()
}
