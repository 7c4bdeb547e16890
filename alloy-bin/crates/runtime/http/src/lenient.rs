//! A connection that tolerates the same servers as Go's libraries.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::tls_mix_up::check_first_bytes;

/// A connection that may end without the `close_notify` of TLS. Python's `http.server` and many devices send none. An answer
/// that is shorter than its announced length is still an error.
#[derive(Debug)]
pub struct Lenient<S> {
    stream: S,
    /// False until a client has begun its first request.
    may_read: bool,
    reader: Option<Waker>,
    /// True until the first bytes of an answer over HTTP have come.
    awaits_answer: bool,
}

impl<S> Lenient<S> {
    /// Wraps a connection on which either side may speak first.
    pub fn new(stream: S) -> Self {
        Lenient {
            stream,
            may_read: true,
            awaits_answer: false,
            reader: None,
        }
    }

    /// Wraps a connection for HTTP, which reads nothing before the first request. Some servers answer at once, and hyper
    /// takes an answer that comes before its request for an error.
    pub fn for_requests(stream: S) -> Self {
        Lenient {
            stream,
            may_read: false,
            awaits_answer: true,
            reader: None,
        }
    }

    pub(super) fn inner(&self) -> &S {
        &self.stream
    }

    fn begin_writing(&mut self) -> Pin<&mut S>
    where
        S: Unpin,
    {
        self.may_read = true;
        self.reader.take().into_iter().for_each(Waker::wake);
        Pin::new(&mut self.stream)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Lenient<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        turn: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.may_read {
            self.reader = Some(turn.waker().clone());
            return Poll::Pending;
        }
        let before = buffer.filled().len();
        match Pin::new(&mut self.stream).poll_read(turn, buffer) {
            Poll::Ready(Ok(())) if self.awaits_answer => {
                self.awaits_answer = false;
                Poll::Ready(check_first_bytes(&buffer.filled()[before..]))
            }
            Poll::Ready(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => {
                Poll::Ready(Ok(()))
            }
            other => other,
        }
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Lenient<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        turn: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.begin_writing().poll_write(turn, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        turn: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.begin_writing().poll_write_vectored(turn, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, turn: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(turn)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, turn: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(turn)
    }
}

/// The maximum size of a response's head, for HTTP/1 and HTTP/2. Only a connection that receives
/// such a head uses this memory.
pub(super) const HEAD_BYTES_MAX: usize = 1 << 20;

/// The most headers of a request or a response. hyper allocates 64 bytes for each of them while it reads a head:
/// with 1,000 headers, that takes 2 % of the CPU time of scraping.
pub const HEADERS_MAX: usize = 256;

/// Returns the settings for a client's connection with HTTP/1. The pool in `transport.rs` has the same ones.
pub fn http1_client() -> hyper::client::conn::http1::Builder {
    let mut builder = hyper::client::conn::http1::Builder::new();
    // Some devices and scripts write headers by hand. Go and curl accept these headers, too.
    builder
        .max_buf_size(HEAD_BYTES_MAX)
        .max_headers(HEADERS_MAX)
        .ignore_invalid_headers_in_responses(true)
        .allow_spaces_after_header_name_in_responses(true)
        .allow_obsolete_multiline_headers_in_responses(true);
    builder
}
