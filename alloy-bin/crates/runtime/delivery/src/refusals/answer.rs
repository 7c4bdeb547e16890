//! Decides what an answer that is no success says about the data. `known_answers.rs` has the answers that mean more than
//! their status.

use http::StatusCode;

use super::known_answers;
use crate::Rejection;

/// Maximum number of bytes that are read of an answer. Loki and Mimir first list the data that they
/// refuse, and give the reason at the end.
pub(crate) const ANSWER_BYTES: usize = 16 << 10;
/// The status with which Loki discards the lines of a tenant that is blocked.
const BLOCKED: u16 = 260;

/// The decision about the data of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The data stays in the log and is sent again.
    Keep(Obstacle),
    /// The endpoint will never take the request, and may have stored nothing. Its parts are sent alone.
    Split(Rejection),
    /// The endpoint has stored all that it ever will. Nothing is sent again.
    Partial(Rejection, Count),
}

/// The number of refused items in a request that was stored in part, as far as the answer tells it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Count {
    Exactly(u64),
    AtLeast(u64),
    /// The numbers of series, each of which has one item or more.
    Series {
        refused: u64,
        total: u64,
    },
}

impl Count {
    /// Returns the number of refused items among `items`, and the number of others that may be refused too.
    pub(crate) fn among(self, items: u64) -> (u64, u64) {
        let (refused, is_exact) = match self {
            Count::Exactly(refused) => (refused, true),
            Count::AtLeast(refused) => (refused, false),
            Count::Series { refused, total } => (refused, total == items),
        };
        let refused = refused.min(items);
        (refused, if is_exact { 0 } else { items - refused })
    }
}

/// The reason why an endpoint does not take a request, if the answer does not blame the data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Obstacle {
    /// The endpoint refuses the credentials.
    Credentials,
    /// Nothing at this URL accepts such requests.
    Address,
    /// The endpoint cannot decode the request, so it probably expects another protocol.
    Format,
    /// Another 4xx status, which an operator has to look at.
    Request,
    /// Too much data was sent in too short a time.
    TooManyRequests,
    /// The connection has broken, or the server had an error.
    Unavailable,
    /// There was no answer in time.
    TimedOut,
    /// A gateway or the server says that it has run out of time.
    GatewayTimeout,
    /// The server says that a part of it is down. No item is the reason.
    Outage,
    /// The server has not seen the request.
    Unreachable,
}

impl Obstacle {
    /// The obstacles that do not go away by themselves, each with the value of the metric's label
    /// and a human-readable text.
    pub(crate) const LASTING: [(Obstacle, &'static str, &'static str); 3] = [
        (
            Obstacle::Credentials,
            "credentials",
            "the endpoint refuses the credentials",
        ),
        (
            Obstacle::Address,
            "url",
            "nothing at the endpoint's URL takes the data",
        ),
        (
            Obstacle::Request,
            "request",
            "the endpoint refuses every request",
        ),
    ];

    /// The human-readable text, if the obstacle does not go away by itself.
    pub(crate) fn lasting(self) -> Option<&'static str> {
        Obstacle::LASTING
            .iter()
            .find(|(obstacle, ..)| *obstacle == self.reported())
            .map(|(.., words)| *words)
    }

    /// Returns the obstacle that operators see.
    pub(crate) fn reported(self) -> Obstacle {
        match self {
            Obstacle::Format => Obstacle::Address,
            other => other,
        }
    }
}

/// Returns true if an answer has a status of success, and does not say that the endpoint has dropped the data.
pub(crate) fn is_success(status: StatusCode, body: &[u8]) -> bool {
    let says_more = || {
        let text = String::from_utf8_lossy(body).to_ascii_lowercase();
        known_answers::look_up(status.as_u16(), &text).is_some()
    };
    status.is_success() && status.as_u16() != BLOCKED && (body.is_empty() || !says_more())
}

impl Verdict {
    /// Decides from the status and the beginning of the body.
    pub(crate) fn of(status: StatusCode, text: &str) -> Self {
        let text = text.to_ascii_lowercase();
        known_answers::look_up(status.as_u16(), &text).unwrap_or_else(|| match status.as_u16() {
            400 | 409 | 422 => Verdict::Split(Rejection::of_content(&text)),
            413 => Verdict::Split(Rejection::TooLarge),
            429 => Verdict::Keep(Obstacle::TooManyRequests),
            BLOCKED => Verdict::Partial(Rejection::Tenant, Count::Exactly(u64::MAX)),
            401 | 403 | 407 | 511 => Verdict::Keep(Obstacle::Credentials),
            300..=399 | 404 | 405 | 406 | 410 | 415 | 421 | 426 | 501 | 505 => {
                Verdict::Keep(Obstacle::Address)
            }
            408 | 504 => Verdict::Keep(Obstacle::GatewayTimeout),
            423 | 425 => Verdict::Keep(Obstacle::Unavailable),
            _ if status.is_client_error() => Verdict::Keep(Obstacle::Request),
            _ => Verdict::Keep(Obstacle::Unavailable),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(status: u16, text: &str) -> Verdict {
        Verdict::of(StatusCode::from_u16(status).expect("a status"), text)
    }

    #[test]
    fn only_data_that_is_refused_for_its_content_is_dropped() {
        for status in 300..=599 {
            let is_dropped = !matches!(of(status, "no"), Verdict::Keep(_));
            assert_eq!(
                is_dropped,
                [400, 409, 413, 422].contains(&status),
                "{status}"
            );
        }
    }

    #[test]
    fn an_answer_that_accepts_a_request_and_drops_its_samples_is_a_loss() {
        let lost = Verdict::Partial(Rejection::Other, Count::Exactly(u64::MAX));
        for text in [
            "replicas did not match, rejecting",
            "replicas did not mach,",
        ] {
            assert!(!is_success(StatusCode::ACCEPTED, text.as_bytes()));
            assert_eq!(of(202, text), lost);
        }
        for text in ["", "accepted", "out of order"] {
            assert!(is_success(StatusCode::ACCEPTED, text.as_bytes()));
        }
    }

    #[test]
    fn what_does_not_pass_by_itself_is_told_from_what_does() {
        let check = |statuses: &[u16], obstacle| {
            for status in statuses {
                assert_eq!(of(*status, ""), Verdict::Keep(obstacle), "{status}");
            }
        };
        check(&[401, 403, 407], Obstacle::Credentials);
        check(
            &[301, 303, 307, 404, 405, 410, 415, 426, 501],
            Obstacle::Address,
        );
        check(&[402, 417, 431, 451], Obstacle::Request);
        check(&[429], Obstacle::TooManyRequests);
        check(&[408, 504], Obstacle::GatewayTimeout);
        check(&[425, 500, 502, 503, 599], Obstacle::Unavailable);
    }

    #[test]
    fn items_are_uncertain_unless_the_answer_counts_them() {
        assert_eq!(Count::Exactly(3).among(10), (3, 0));
        assert_eq!(Count::AtLeast(3).among(10), (3, 7));
        assert_eq!(Count::AtLeast(1).among(0), (0, 0));
        assert_eq!(
            Count::Series {
                refused: 3,
                total: 10
            }
            .among(10),
            (3, 0)
        );
        assert_eq!(
            Count::Series {
                refused: 3,
                total: 5
            }
            .among(10),
            (3, 7)
        );
    }
}
