//! The entry of the fuzz target.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::uri::Authority;
use http::{Request, StatusCode};
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_util::client::legacy::connect::{Connected, Connection};

use super::download::{Answer, Download};
use super::sockets::Sockets;
use super::stream::Stream;

/// The status, the content type, the content encoding, and the body unless it is broken.
type Outcome = (StatusCode, Option<String>, Option<String>, Option<Vec<u8>>);

/// Reads the bytes as a response, cut in several ways. The result must be the same as that of hyper alone.
pub fn check_response(response: &[u8]) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()
        .expect("a runtime without sockets needs no resources");
    let server = Authority::from_static("server");
    let head_bytes = response.windows(4).position(|end| end == b"\r\n\r\n");
    let head_bytes = head_bytes.map_or(1, |start| start + 4);
    for (first, later) in [
        (usize::MAX, usize::MAX),
        (head_bytes, 1),
        (head_bytes + 2, 7),
        (9, 64),
    ] {
        let stream = || {
            Stream::new(Script {
                rest: Bytes::copy_from_slice(response),
                piece_bytes: first,
                later_bytes: later,
            })
        };
        runtime.block_on(async {
            let sockets = Sockets::default();
            let own = Download::begin(&sockets, &server, stream(), b"GET").await;
            let own = own.map(|answer| match answer {
                Answer::Usual(download) => download,
                Answer::Unusual(response) => Download::of(response),
            });
            let hyper = sockets.exchange(&server, stream(), Request::default());
            let hyper = hyper.await.map(Download::of);
            assert_eq!(outcome(own).await, outcome(hyper).await, "{first}, {later}");
        });
    }
}

async fn outcome(download: anyhow::Result<Download>) -> Option<Outcome> {
    let (mut download, mut read) = (download.ok()?, Vec::new());
    let body = loop {
        match download.next_piece().await {
            Ok([]) => break Some(read),
            Ok(piece) => read.extend_from_slice(piece),
            Err(_) => break None,
        }
    };
    let (kind, encoding) = (download.content_type, download.content_encoding);
    Some((download.status, kind, encoding, body))
}

/// A connection that returns its bytes in pieces, and then ends.
struct Script {
    rest: Bytes,
    piece_bytes: usize,
    later_bytes: usize,
}

impl Read for Script {
    fn poll_read(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        mut buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        let length = self.piece_bytes.min(self.rest.len());
        buffer.put_slice(&self.rest.split_to(length.min(buffer.remaining())));
        self.piece_bytes = self.later_bytes;
        Poll::Ready(Ok(()))
    }
}

impl Write for Script {
    fn poll_write(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

impl Connection for Script {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}
