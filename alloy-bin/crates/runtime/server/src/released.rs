//! Released names that the agent itself does not use.

use std::time::Duration;

use axum::body::Body;
use axum::http::HeaderMap;
use bytes::Bytes;
use tokio::sync::OwnedSemaphorePermit;

pub use super::{ProcessMetrics as ProcessFigures, RequestMetrics as RequestFigures};
use super::{Refusal, RequestLimits, Room};

/// Reads the body of a request as soon as there is room for it, within `patience`.
pub async fn receive(
    headers: &HeaderMap,
    body: Body,
    room: &Room,
    bytes_max: usize,
    patience: Duration,
) -> Result<(Bytes, OwnedSemaphorePermit), Refusal> {
    let limits = RequestLimits::new(bytes_max, patience, patience).with_room(room.clone());
    let (body, reservation) = limits.receive(headers, body).await?;
    Ok((body, reservation.0))
}
