//! Receives and decompresses the reply to a list request, no faster than its pages are taken.

use std::io::Write;
use std::time::Duration;

use anyhow::{Context, ensure};
use bytes::Bytes;
use flate2::write::MultiGzDecoder;
use http::{Response, header};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use super::api::PATIENCE;
use super::list_decoder::{ListDecoder, Page};

/// The number of received bytes that are handled at once. gzip makes at most 4 MiB of them.
const PIECE_BYTES: usize = 4 << 10;
/// The maximum size of a reply after decompression: a million pods of 8 KiB.
const TEXT_BYTES_MAX: u64 = 8 << 30;
/// The time for a whole reply. By default, the server itself gives up after a minute.
const DURATION_MAX: Duration = Duration::from_secs(600);

/// A reply whose head has arrived.
pub(super) struct ListReply {
    body: Incoming,
    /// The part of the last frame that is not handled yet.
    received: Bytes,
    gzip: Option<MultiGzDecoder<Vec<u8>>>,
    decoder: ListDecoder,
    text_bytes: u64,
    deadline: Instant,
}

impl ListReply {
    pub(super) fn new(response: Response<Incoming>) -> Self {
        // The server does not compress small replies.
        let encoding = response.headers().get(header::CONTENT_ENCODING);
        let is_gzip = encoding.is_some_and(|name| name.as_bytes().eq_ignore_ascii_case(b"gzip"));
        ListReply {
            body: response.into_body(),
            received: Bytes::new(),
            gzip: is_gzip.then(|| MultiGzDecoder::new(Vec::new())),
            decoder: ListDecoder::default(),
            text_bytes: 0,
            deadline: Instant::now() + DURATION_MAX,
        }
    }

    /// Returns the next page. Only the last one can be empty. This function is cancel-safe.
    pub(super) async fn next<T: DeserializeOwned>(&mut self) -> anyhow::Result<Page<T>> {
        loop {
            // One frame can hold many pages, and other tasks must run between them.
            tokio::task::yield_now().await;
            while self.decoder.wants_text() {
                if self.received.is_empty() {
                    self.receive().await?;
                } else {
                    self.unpack()?;
                }
            }
            let page = self.decoder.poll_page()?;
            if !page.items.is_empty() || page.end.is_some() {
                return Ok(page);
            }
        }
    }

    /// Waits for the next frame, or for the end of the reply.
    async fn receive(&mut self) -> anyhow::Result<()> {
        ensure!(
            Instant::now() < self.deadline,
            "the list takes longer than {DURATION_MAX:?}"
        );
        let frame = tokio::time::timeout(PATIENCE, self.body.frame()).await;
        if let Some(frame) = frame.context("the API server has stopped sending the list")? {
            self.received = frame?.into_data().unwrap_or_default();
            return Ok(());
        }
        if let Some(gzip) = self.gzip.take() {
            self.decoder.handle_text(&gzip.finish()?);
        }
        self.decoder.handle_end();
        Ok(())
    }

    /// Passes a piece of the last frame to the decoder.
    fn unpack(&mut self) -> anyhow::Result<()> {
        let piece = self.received.split_to(self.received.len().min(PIECE_BYTES));
        let text = match &mut self.gzip {
            Some(gzip) => {
                gzip.write_all(&piece)?;
                std::mem::take(gzip.get_mut()).into()
            }
            None => piece,
        };
        self.text_bytes += text.len() as u64;
        ensure!(
            self.text_bytes <= TEXT_BYTES_MAX,
            "the list is longer than {TEXT_BYTES_MAX} bytes"
        );
        self.decoder.handle_text(&text);
        Ok(())
    }
}
