//! A connection of any type.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Instant;

use bytes::Bytes;
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncReadExt, AsyncWrite, Take};

use super::lenient::Lenient;

/// The most bytes that one read returns. hyper doubles its buffer whenever a read has filled it,
/// and keeps the buffer as long as the connection exists. The buffers have 8 and 16 KiB, and with
/// this limit no read fills the latter. So an idle connection takes about 34 KiB instead of about
/// 80 KiB.
const READ_BYTES_MAX: u64 = (16 << 10) - 1;

/// A connection of any type. A plain connection has no TLS state.
pub(super) struct Stream {
    io: TokioIo<Take<Lenient<AnyIo>>>,
    is_proxied: bool,
    replay: Option<Box<Replay>>,
}

/// The start of a response that was read before hyper got the connection.
struct Replay {
    unread: Bytes,
    /// True once hyper has written a request, which is discarded. It takes an earlier response for an error.
    is_requested: bool,
}

/// The time at which the connection was opened, stored in the extensions of each response.
#[derive(Debug, Clone, Copy)]
pub(super) struct Opened(pub(super) Instant);

type AnyIo = TokioIo<Box<dyn Io>>;

pub(super) trait Io: Read + Write + Connection + Send + Unpin {}

impl<T: Read + Write + Connection + Send + Unpin> Io for T {}

impl Stream {
    pub(super) fn new(io: impl Io + 'static) -> Self {
        let io: Box<dyn Io> = Box::new(io);
        Stream {
            io: TokioIo::new(Lenient::for_requests(TokioIo::new(io)).take(READ_BYTES_MAX)),
            is_proxied: false,
            replay: None,
        }
    }

    /// Wraps a connection to a proxy that gets requests with complete URLs.
    pub(super) fn proxied(io: impl Io + 'static) -> Self {
        Stream {
            is_proxied: true,
            ..Stream::new(io)
        }
    }

    /// True if the connection leads to a proxy that gets requests with complete URLs.
    pub(super) fn is_proxied(&self) -> bool {
        self.is_proxied
    }

    /// Returns true if client and server have agreed on HTTP/2.
    pub(super) fn is_http2(&self) -> bool {
        let io = self.io.inner().get_ref().inner().inner();
        io.connected().is_negotiated_h2()
    }

    /// Discards the next request, and begins its response with these bytes.
    pub(super) fn replay(&mut self, read: Vec<u8>) {
        self.replay = Some(Box::new(Replay {
            unread: read.into(),
            is_requested: false,
        }));
    }

    /// Returns true if a write has to be discarded, and then lets the task read the response.
    fn discards_write(&mut self, turn: &Context<'_>) -> bool {
        let Some(replay) = &mut self.replay else {
            return false;
        };
        replay.is_requested = true;
        turn.waker().wake_by_ref();
        true
    }

    fn io(&mut self) -> Pin<&mut impl AsyncWrite> {
        Pin::new(self.io.inner_mut().get_mut())
    }
}

impl Connection for Stream {
    fn connected(&self) -> Connected {
        let connected = Connected::new()
            .proxy(self.is_proxied)
            .extra(Opened(Instant::now()));
        if self.is_http2() {
            connected.negotiated_h2()
        } else {
            connected
        }
    }
}

impl Read for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        turn: &mut Context<'_>,
        mut buffer: ReadBufCursor<'_>,
    ) -> Poll<std::io::Result<()>> {
        if let Some(replay) = &mut self.replay {
            if !replay.is_requested {
                return Poll::Pending;
            }
            let length = replay.unread.len().min(buffer.remaining());
            buffer.put_slice(&replay.unread.split_to(length));
            self.replay.take_if(|replay| replay.unread.is_empty());
            return Poll::Ready(Ok(()));
        }
        self.io.inner_mut().set_limit(READ_BYTES_MAX);
        Pin::new(&mut self.io).poll_read(turn, buffer)
    }
}

impl Write for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        turn: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<std::io::Result<usize>> {
        if self.discards_write(turn) {
            return Poll::Ready(Ok(bytes.len()));
        }
        self.io().poll_write(turn, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, turn: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        self.io().poll_flush(turn)
    }

    fn poll_shutdown(
        mut self: Pin<&mut Self>,
        turn: &mut Context<'_>,
    ) -> Poll<std::io::Result<()>> {
        self.io().poll_shutdown(turn)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.inner().get_ref().is_write_vectored()
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        turn: &mut Context<'_>,
        parts: &[std::io::IoSlice<'_>],
    ) -> Poll<std::io::Result<usize>> {
        if self.discards_write(turn) {
            return Poll::Ready(Ok(parts.iter().map(|part| part.len()).sum()));
        }
        self.io().poll_write_vectored(turn, parts)
    }
}
