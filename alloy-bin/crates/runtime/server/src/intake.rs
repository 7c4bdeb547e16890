//! The common part of components that receive data over HTTP: bodies within a memory limit,
//! refusals, and metrics.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use http_body_util::{BodyExt, LengthLimitError, Limited};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use alloy_formats::telemetry::{Histogram, Page};

/// The number of seconds after which a refused sender should try again.
const RETRY_AFTER: &str = "2";

/// The reason why a request was refused.
#[derive(Debug)]
pub struct Refusal {
    status: StatusCode,
    reason: String,
}

impl Refusal {
    /// Refuses a request for good.
    pub fn new(status: StatusCode, reason: impl Into<String>) -> Self {
        Refusal { status, reason: reason.into() }
    }

    /// Asks the sender to keep the data and to send it again.
    pub fn later(reason: impl Into<String>) -> Self {
        Refusal::new(StatusCode::SERVICE_UNAVAILABLE, reason)
    }

    /// Returns the status of the answer.
    pub fn status(&self) -> StatusCode {
        self.status
    }

    /// Returns the human-readable reason.
    pub fn reason(&self) -> &str {
        &self.reason
    }

    fn too_large(bytes_max: usize) -> Self {
        Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, format!("the request has more than {bytes_max} bytes"))
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        tracing::debug!(status = self.status.as_u16(), reason = self.reason, "a request was refused");
        let mut response = (self.status, self.reason + "\n").into_response();
        if matches!(self.status, StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS) {
            let after = header::HeaderValue::from_static(RETRY_AFTER);
            response.headers_mut().insert(header::RETRY_AFTER, after);
        }
        response
    }
}

/// A limit for memory that several requests share. Requests wait until there is room for them.
#[derive(Clone)]
pub struct Room(Arc<Semaphore>);

impl Room {
    /// Creates room for this number of bytes.
    pub fn new(bytes: usize) -> Self {
        Room(Arc::new(Semaphore::new(kibibytes(bytes) as usize)))
    }

    /// Waits until there is room for `bytes`, which must not be more than the whole room.
    pub async fn take(&self, bytes: usize) -> OwnedSemaphorePermit {
        self.0.clone().acquire_many_owned(kibibytes(bytes)).await.expect("never closed")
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
    let length = headers.get(header::CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
    let length: usize = length.unwrap_or(bytes_max);
    if length > bytes_max {
        return Err(Refusal::too_large(bytes_max));
    }
    let read = async {
        let permit = room.take(length).await;
        (Limited::new(body, bytes_max).collect().await, permit)
    };
    match timeout(patience, read).await {
        Ok((Ok(body), permit)) => Ok((body.to_bytes(), permit)),
        Ok((Err(error), _)) if error.is::<LengthLimitError>() => Err(Refusal::too_large(bytes_max)),
        Ok((Err(error), _)) => Err(Refusal::new(StatusCode::BAD_REQUEST, error.to_string())),
        // The status is not 408, because senders discard data that was refused with any 4xx status
        // except 429.
        Err(_) => Err(Refusal::later("the body did not come in time (server_read_timeout)")),
    }
}

/// The metrics of requests.
#[derive(Default)]
pub struct RequestFigures {
    seconds: Mutex<BTreeMap<u16, Histogram>>,
    in_flight: AtomicU64,
}

impl RequestFigures {
    /// Measures the time of an answer.
    pub async fn measure(&self, answer: impl Future<Output = Response>) -> Response {
        let begun = Instant::now();
        self.in_flight.fetch_add(1, Relaxed);
        // The future is dropped if the sender closes the connection.
        let _in_flight = InFlight(&self.in_flight);
        let response = answer.await;
        let mut all = self.seconds.lock().unwrap_or_else(PoisonError::into_inner);
        let seconds = all.entry(response.status().as_u16());
        seconds.or_insert_with(|| Histogram::new(Histogram::SECONDS)).observe(begun.elapsed());
        response
    }

    /// Writes the metrics. Their names begin with `prefix`.
    pub fn collect(&self, page: &mut Page, prefix: &str) {
        let name = format!("{prefix}_request_duration_seconds");
        for (status, seconds) in &*self.seconds.lock().unwrap_or_else(PoisonError::into_inner) {
            page.histogram(&name, "Time of one request.", &[("status_code", &status.to_string())], seconds);
        }
        let name = format!("{prefix}_inflight_requests");
        page.gauge(&name, "Requests that are being answered.", &[], self.in_flight.load(Relaxed) as f64);
    }
}

struct InFlight<'f>(&'f AtomicU64);

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}
