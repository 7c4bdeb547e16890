//! The response to a GET request that is repeated often, such as a scrape.
//!
//! A usual response (`usual.rs`) is read straight from its socket. At the first unusual byte, hyper gets the socket and what
//! was read from it, so no request is sent twice.

use std::future::poll_fn;
use std::pin::pin;
use std::task::{Context as Turn, Poll, ready};

use anyhow::{Context, bail};
use bytes::Bytes;
use http::uri::Authority;
use http::{HeaderValue, Response, StatusCode, header};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::sockets::Sockets;
use super::stream::Stream;
use super::usual::{Framing, Head, Step};

/// The most bytes of one read. The buffer exists only during a response. The allocator caches many buffers of up to this size.
const BUFFER_BYTES: usize = 14 << 10;
/// The head that lets hyper continue a body at the start of a chunk.
const CHUNKED_HEAD: &[u8] = b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n";

/// A response whose body is read piece by piece.
pub struct Download {
    /// The status.
    pub status: StatusCode,
    /// The value of `Content-Type`, if it is ASCII.
    pub content_type: Option<String>,
    /// The value of `Content-Encoding`, if it is ASCII.
    pub content_encoding: Option<String>,
    body: Body,
}

enum Body {
    Usual(UsualBody),
    /// The rest of the body, and the last piece.
    Hyper(Incoming, Bytes),
    Ended,
}

struct UsualBody {
    stream: Stream,
    buffer: Vec<u8>,
    /// The number of bytes of the buffer that have been handled.
    handled: usize,
    framing: Framing,
    /// The place where the socket waits for the next request.
    home: (Sockets, Authority),
}

/// The head of a response.
pub(super) enum Answer {
    Usual(Download),
    Unusual(Response<Incoming>),
}

impl Download {
    /// Sends the bytes of a GET request, and reads the head of the response. After the body, the socket waits in `sockets`.
    pub(super) async fn begin(
        sockets: &Sockets,
        server: &Authority,
        mut stream: Stream,
        request: &[u8],
    ) -> anyhow::Result<Answer> {
        let exchange = async {
            let mut io = TokioIo::new(&mut stream);
            io.write_all(request).await?;
            io.flush().await?;
            poll_fn(|turn| poll_first_bytes(&mut io, turn)).await
        };
        let buffer = exchange.await.context("connection error")?;
        let Some(head) = Head::parse(&buffer) else {
            let response = sockets.continue_with_hyper(server, stream, buffer);
            return response.await.map(Answer::Unusual);
        };
        Ok(Answer::Usual(Download {
            status: StatusCode::OK,
            content_type: head.content_type.and_then(text),
            content_encoding: head.content_encoding.and_then(text),
            body: Body::Usual(UsualBody {
                stream,
                handled: head.bytes,
                framing: head.framing,
                buffer,
                home: (sockets.clone(), server.clone()),
            }),
        }))
    }

    /// Wraps a response that hyper reads.
    pub(super) fn of(response: Response<Incoming>) -> Self {
        let value = |name| response.headers().get(name).map(HeaderValue::as_bytes);
        Download {
            status: response.status(),
            content_type: value(header::CONTENT_TYPE).and_then(text),
            content_encoding: value(header::CONTENT_ENCODING).and_then(text),
            body: Body::Hyper(response.into_body(), Bytes::new()),
        }
    }

    /// Returns the next piece of the body, which is empty only at its end. The call must not be repeated after it was
    /// cancelled or has failed.
    pub async fn next_piece(&mut self) -> anyhow::Result<&[u8]> {
        let mut length = 0;
        if let Body::Usual(body) = &mut self.body {
            match body.next_step().await? {
                Step::Data(bytes) => length = bytes,
                step => self.leave_socket(step).await?,
            }
        }
        match &mut self.body {
            Body::Usual(body) => Ok(&body.buffer[body.handled - length..body.handled]),
            Body::Hyper(rest, piece) => {
                *piece = Bytes::new();
                while piece.is_empty()
                    && let Some(frame) = rest.frame().await
                {
                    *piece = frame?.into_data().unwrap_or_default();
                }
                Ok(piece)
            }
            Body::Ended => Ok(&[]),
        }
    }

    /// Passes the socket on: to hyper after an unusual step, and otherwise to the next request.
    async fn leave_socket(&mut self, last: Step) -> anyhow::Result<()> {
        let Body::Usual(body) = std::mem::replace(&mut self.body, Body::Ended) else {
            return Ok(());
        };
        let ((sockets, server), unread) = (body.home, &body.buffer[body.handled..]);
        if matches!(last, Step::Unusual) {
            let read = [CHUNKED_HEAD, unread].concat();
            let response = sockets.continue_with_hyper(&server, body.stream, read);
            self.body = Body::Hyper(response.await?.into_body(), Bytes::new());
        } else if unread.is_empty() {
            sockets.keep(server, body.stream);
        }
        Ok(())
    }
}

impl UsualBody {
    /// Reads until there is data, the end, or something unusual. Data counts as handled.
    async fn next_step(&mut self) -> anyhow::Result<Step> {
        loop {
            match self.framing.step(&self.buffer[self.handled..]) {
                Step::Data(bytes) => {
                    self.handled += bytes;
                    return Ok(Step::Data(bytes));
                }
                Step::Skip(bytes) => self.handled += bytes,
                Step::Incomplete => {
                    self.buffer.drain(..std::mem::take(&mut self.handled));
                    let mut io = TokioIo::new(&mut self.stream);
                    if io.read_buf(&mut self.buffer).await? == 0 {
                        bail!("the connection was closed before the end of the body");
                    }
                }
                Step::Invalid => bail!("a chunk of the body is longer than its stated size"),
                last @ (Step::End | Step::Unusual) => return Ok(last),
            }
        }
    }
}

/// Reads the start of a response. A request that waits has no buffer, so the requests of a tick use the same memory.
fn poll_first_bytes(
    io: &mut TokioIo<&mut Stream>,
    turn: &mut Turn<'_>,
) -> Poll<std::io::Result<Vec<u8>>> {
    let mut buffer = Vec::with_capacity(BUFFER_BYTES);
    ready!(pin!(io.read_buf(&mut buffer)).poll(turn))?;
    Poll::Ready(Ok(buffer))
}

fn text(value: &[u8]) -> Option<String> {
    let text = str::from_utf8(value).ok().filter(|text| text.is_ascii());
    text.map(str::to_owned)
}
