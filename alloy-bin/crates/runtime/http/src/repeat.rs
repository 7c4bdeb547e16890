//! Rules for repeating a request that got no response, as in Go's HTTP client. A server may close a
//! kept connection at the very moment at which the next request is sent.

use std::time::{Duration, Instant};

use http::header::CONNECTION;
use http::{Extensions, Method, Response, StatusCode};
use hyper::body::Incoming;
use hyper_util::client::legacy::Error;

use super::stream::Opened;

/// The most repetitions of one request. Each failure removes a closed connection from the pool. This
/// number equals the connections that are kept for a host, so the last attempt has a new connection.
pub(super) const REPEATS_MAX: u32 = 10;
/// The pause before a request that an HTTP/2 server has refused is sent again. It doubles each
/// time, up to 10 s in total.
const REFUSED_PAUSE: Duration = Duration::from_millis(10);

/// Determines whether a request may reach the server twice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Repeat {
    /// The request may be repeated: it changes nothing, or a repetition has no further effect.
    Harmless,
    /// The request may be repeated only if the server reports that it has not processed the first one.
    IfUnread,
}

impl Repeat {
    /// Decides by the method alone: RFC 9110, section 9.2.1.
    pub(super) fn of(method: &Method) -> Self {
        if method.is_safe() {
            Repeat::Harmless
        } else {
            Repeat::IfUnread
        }
    }

    /// Returns the pause before the request is sent again, or `None` if this result is final. The
    /// request was sent at `sent`, and has been repeated `repeats` times.
    pub(super) fn pause(
        self,
        answer: &Result<Response<Incoming>, Error>,
        sent: Instant,
        repeats: u32,
    ) -> Option<Duration> {
        if repeats == REPEATS_MAX {
            return None;
        }
        let is_closed = match answer {
            Ok(response) => is_late(response) && is_older(response.extensions(), sent),
            Err(error) => match http2_error(error) {
                Some(error) if is_refused(error) => {
                    return Some(REFUSED_PAUSE * 2_u32.pow(repeats));
                }
                // The connection still works, so this is the server's response to the request.
                Some(error) if error.is_reset() => false,
                // If there was no connection, this information is missing. If a new connection is
                // closed at once, that is a problem of the server, and repeating does not help.
                _ => error.connect_info().is_some_and(|connection| {
                    let mut extensions = Extensions::new();
                    connection.get_extras(&mut extensions);
                    is_older(&extensions, sent)
                }),
            },
        };
        (self == Repeat::Harmless && is_closed).then_some(Duration::ZERO)
    }
}

/// True if the server reports a timeout and closes the connection. Some servers send this on idle
/// connections: RFC 9110, section 15.5.9.
pub(super) fn is_late(response: &Response<Incoming>) -> bool {
    let is_closing = response
        .headers()
        .get(CONNECTION)
        .is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"close"));
    response.status() == StatusCode::REQUEST_TIMEOUT && is_closing
}

/// True if the connection was opened before the request was sent.
fn is_older(extensions: &Extensions, sent: Instant) -> bool {
    extensions.get().is_some_and(|Opened(at)| *at < sent)
}

fn http2_error(error: &Error) -> Option<&h2::Error> {
    let mut causes =
        std::iter::successors(std::error::Error::source(error), |cause| cause.source());
    causes.find_map(|cause| cause.downcast_ref())
}

/// True if an HTTP/2 server reports that it has not processed the request, because it has too many
/// requests or is about to close the connection (RFC 9113, section 8.7).
fn is_refused(error: &h2::Error) -> bool {
    let is_unread = match error.reason() {
        Some(h2::Reason::REFUSED_STREAM) => error.is_reset(),
        // The server still answers the requests that it has accepted before it ends such a connection.
        Some(h2::Reason::NO_ERROR) => error.is_go_away(),
        _ => false,
    };
    is_unread && error.is_remote()
}
