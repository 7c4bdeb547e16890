//! The header `Retry-After` (RFC 9110, section 10.2.3).

use std::time::{Duration, SystemTime};

use http::{HeaderMap, Response, StatusCode, header};
use tokio::time::Instant;

use alloy_system::{note_asked_pause, with_asked_pause};

/// The pause after a failed request for credentials. So a server in trouble does not get a request for every target.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// The longest pause that a server of credentials can ask for. It is the limit for endpoints, whose requests fail meanwhile.
const PAUSE_MAX: Duration = Duration::from_secs(600);

/// Reads `Retry-After` as seconds or as a date. A date in the past gives `None`.
pub fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(header::RETRY_AFTER)?.to_str().ok()?.trim();
    if let Ok(seconds) = text.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let date = httpdate::parse_http_date(text).ok()?;
    date.duration_since(SystemTime::now()).ok()
}

/// Tells the loop that has made the request about the pause that a busy server asks for.
pub(super) fn note<B>(response: &Response<B>) {
    if let StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE = response.status()
        && let Some(pause) = retry_after(response.headers())
    {
        note_asked_pause(pause);
    }
}

/// Runs a request for credentials. Also returns the time before which it must not be repeated if it has failed.
pub(super) async fn with_next_try<F: Future>(request: F) -> (F::Output, Instant) {
    let (output, asked) = with_asked_pause(Box::pin(request)).await;
    // The loop that needs the credentials pauses, too.
    note_asked_pause(asked);
    (output, Instant::now() + asked.clamp(PAUSE_MIN, PAUSE_MAX))
}
