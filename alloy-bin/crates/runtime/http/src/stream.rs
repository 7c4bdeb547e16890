//! A connection of any type.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Instant;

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

    fn io(&mut self) -> Pin<&mut impl AsyncWrite> {
        Pin::new(self.io.inner_mut().get_mut())
    }
}

impl Connection for Stream {
    fn connected(&self) -> Connected {
        let connected = Connected::new()
            .proxy(self.is_proxied)
            .extra(Opened(Instant::now()));
        let is_http2 = self
            .io
            .inner()
            .get_ref()
            .inner()
            .inner()
            .connected()
            .is_negotiated_h2();
        if is_http2 {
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
        buffer: ReadBufCursor<'_>,
    ) -> Poll<std::io::Result<()>> {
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
        self.io().poll_write_vectored(turn, parts)
    }
}
