//! The refusals and the metrics of requests to components that receive data over HTTP.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use axum::extract::Request;
use axum::http::{StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use alloy_formats::telemetry::{Histogram, Page, write_metrics};
use alloy_system::memory::Shortage;
use alloy_system::{Reason, discard};

/// The number of seconds after which a refused sender should try again.
const RETRY_AFTER: &str = "2";

const BAD_REQUEST: Reason = Reason::refused(
    "bad_request",
    "a sender's request was refused for good",
    "Correct the sender's URL, credentials or data, or raise the limit. Most senders drop the data.",
);
const BUSY: Reason = Reason::refused(
    "try_later",
    "a sender was asked to repeat its request",
    "Remove this cause before the sender gives up.",
);

/// [Discards](discard) a request that is answered with an error. All receivers count their refusals here.
pub fn count_refusal(status: StatusCode, detail: impl std::fmt::Display) {
    let may_pass = status.is_server_error()
        || matches!(
            status,
            StatusCode::TOO_MANY_REQUESTS | StatusCode::REQUEST_TIMEOUT
        );
    discard(
        if may_pass { &BUSY } else { &BAD_REQUEST },
        0,
        format_args!("{status}: {detail}"),
    );
}

/// The reason of a refusal, as an extension of its response.
#[derive(Clone)]
struct Why(String);

/// Counts the requests with data that a component's port refuses, whichever route or check does so.
pub(super) async fn count_refusals(request: Request, next: Next) -> Response {
    let (method, uri) = (request.method().clone(), request.uri().clone());
    let response = next.run(request).await;
    if !method.is_safe() && response.status().as_u16() >= 400 {
        let why = response
            .extensions()
            .get()
            .map(|Why(why)| format!(": {why}"))
            .unwrap_or_default();
        count_refusal(
            response.status(),
            format_args!("{method} {}{why}", uri.path()),
        );
    }
    response
}

/// The reason why a request was refused.
#[derive(Debug)]
pub struct Refusal {
    status: StatusCode,
    reason: String,
}

impl Refusal {
    /// Refuses a request for good.
    pub fn new(status: StatusCode, reason: impl Into<String>) -> Self {
        Refusal {
            status,
            reason: reason.into(),
        }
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

impl From<Shortage> for Refusal {
    fn from(shortage: Shortage) -> Self {
        match shortage {
            Shortage::TooLarge(_) => {
                Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, shortage.to_string())
            }
            _ => Refusal::later(shortage.to_string()),
        }
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        tracing::debug!(
            status = self.status.as_u16(),
            reason = self.reason,
            "a request was refused"
        );
        let mut response = (self.status, format!("{}\n", self.reason)).into_response();
        response.extensions_mut().insert(Why(self.reason));
        if matches!(
            self.status,
            StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS
        ) {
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
    pub(crate) async fn measure(&self, answer: impl Future<Output = Response>) -> Response {
        let begun = Instant::now();
        self.in_flight.fetch_add(1, Relaxed);
        // The future is dropped if the sender closes the connection.
        let _in_flight = InFlight(&self.in_flight);
        let response = answer.await;
        let mut all = self.seconds.lock().unwrap_or_else(PoisonError::into_inner);
        all.entry(response.status().as_u16())
            .or_default()
            .observe(begun.elapsed());
        response
    }

    /// Returns the number of requests that are being answered.
    pub(crate) fn in_flight(&self) -> usize {
        self.in_flight.load(Relaxed) as usize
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
