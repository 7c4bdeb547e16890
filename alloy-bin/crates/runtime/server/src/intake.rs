//! The refusals and the metrics of requests to components that receive data over HTTP.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};

use alloy_formats::telemetry::{Histogram, Page, write_metrics};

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

    /// Refuses a request that cannot be read.
    pub fn malformed(reason: impl Into<String>) -> Self {
        Refusal::new(StatusCode::BAD_REQUEST, reason)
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

/// The metrics of requests.
#[derive(Default)]
pub struct RequestMetrics {
    seconds: Mutex<BTreeMap<u16, Histogram>>,
    in_flight: AtomicU64,
}

impl RequestMetrics {
    /// Measures the time of an answer.
    pub async fn measure(&self, answer: impl Future<Output = Response>) -> Response {
        let begun = Instant::now();
        self.in_flight.fetch_add(1, Relaxed);
        // The future is dropped if the sender closes the connection.
        let _in_flight = InFlight(&self.in_flight);
        let response = answer.await;
        let mut all = self.seconds.lock().unwrap_or_else(PoisonError::into_inner);
        all.entry(response.status().as_u16()).or_default().observe(begun.elapsed());
        response
    }

    /// Writes the metrics. Their names begin with `prefix`.
    pub fn collect(&self, page: &mut Page, prefix: &str) {
        write_metrics! { page,
            /// Time of one request.
            histogram(&format!("{prefix}_request_duration_seconds"), status_code) = self.seconds,
            /// Requests that are being answered.
            gauge(&format!("{prefix}_inflight_requests")) = self.in_flight,
        }
    }
}

struct InFlight<'f>(&'f AtomicU64);

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}
