//! Released names that the agent itself does not use.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderMap, StatusCode, header};
use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::{BodyError, Refusal, RequestLimits};
pub use super::{ProcessMetrics as ProcessFigures, RequestMetrics as RequestFigures};

/// A limit for memory that several requests share.
#[derive(Clone)]
pub struct Room {
    kibibytes: Arc<Semaphore>,
}

impl Room {
    /// Creates room for this number of bytes.
    pub fn new(bytes: usize) -> Self {
        Room {
            kibibytes: Arc::new(Semaphore::new(kibibytes(bytes) as usize)),
        }
    }

    /// Waits until there is room for `bytes`, which must not be more than the whole room.
    pub async fn take(&self, bytes: usize) -> OwnedSemaphorePermit {
        self.kibibytes
            .clone()
            .acquire_many_owned(kibibytes(bytes))
            .await
            .expect("never closed")
    }
}

/// Converts bytes to KiB, at least 1, so that every request has to wait in the queue.
fn kibibytes(bytes: usize) -> u32 {
    u32::try_from(bytes.div_ceil(1024).max(1)).unwrap_or(u32::MAX)
}

/// Reads the body of a request as soon as there is room for it, within `patience`.
pub async fn receive(
    headers: &HeaderMap,
    body: Body,
    room: &Room,
    bytes_max: usize,
    patience: Duration,
) -> Result<(Bytes, OwnedSemaphorePermit), Refusal> {
    let length = headers
        .get(header::CONTENT_LENGTH)
        .and_then(|length| length.to_str().ok()?.parse().ok());
    let length: usize = length.unwrap_or(bytes_max);
    if length > bytes_max {
        return Err(Refusal::new(
            StatusCode::PAYLOAD_TOO_LARGE,
            BodyError::TooLarge(bytes_max).to_string(),
        ));
    }
    let read = async {
        let permit = room.take(length).await;
        Ok((
            RequestLimits::new(bytes_max, patience, patience)
                .receive(body)
                .await?
                .0,
            permit,
        ))
    };
    let late = |_| Refusal::later("the body did not come in time (server_read_timeout)");
    tokio::time::timeout(patience, read).await.map_err(late)?
}
