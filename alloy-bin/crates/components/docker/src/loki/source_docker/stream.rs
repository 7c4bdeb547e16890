//! The body of an answer with a log.

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::Incoming;

use super::follow::End;

/// The body of an answer.
pub(super) struct Stream {
    body: Incoming,
    /// The part that was received last.
    pub(super) received: Bytes,
    /// Set when the stream has ended.
    pub(super) end: Option<End>,
}

impl Stream {
    pub(super) fn new(body: Incoming) -> Self {
        Stream {
            body,
            received: Bytes::new(),
            end: None,
        }
    }

    /// Waits until there is something in `received`, or the stream has ended. This function is
    /// cancel-safe.
    pub(super) async fn wait(&mut self) {
        while self.received.is_empty() && self.end.is_none() {
            match self.body.frame().await {
                Some(Ok(frame)) => self.received = frame.into_data().unwrap_or_default(),
                Some(Err(error)) => {
                    tracing::debug!(%error, "the stream has broken off, it is opened again");
                    self.end = Some(End::Later);
                }
                None => self.end = Some(End::Finished),
            }
        }
    }
}
