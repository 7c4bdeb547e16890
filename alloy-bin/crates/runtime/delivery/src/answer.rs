//! Decides what happens to the data of a request that was not successful. There is one rule for all
//! endpoints: data is dropped only if it was refused for its content; after any other answer, the
//! data stays in the log and is sent again.

use http::StatusCode;

use super::Rejection;

/// The decision about the data of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The data stays in the log and is sent again.
    Keep(Obstacle),
    /// The data is dropped, since the endpoint will never take it.
    Drop(Rejection),
}

/// The reason why an endpoint does not take a request although nothing is wrong with the data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Obstacle {
    /// The endpoint refuses the credentials.
    Credentials,
    /// Nothing at this URL accepts such requests.
    Address,
    /// Another 4xx status, which an operator has to look at.
    Request,
    /// Too much data was sent in too short a time.
    TooManyRequests,
    /// There was no answer, or the server had an error.
    Unavailable,
    /// An answer that OTLP receivers give both when they fail and for data that they can never
    /// take.
    #[cfg_attr(not(feature = "otelcol"), allow(dead_code))]
    Unclear,
}

impl Obstacle {
    /// The obstacles that do not go away by themselves, each with the value of the metric's label
    /// and a human-readable text.
    pub(super) const LASTING: [(Obstacle, &'static str, &'static str); 3] = [
        (Obstacle::Credentials, "credentials", "the endpoint refuses the credentials"),
        (Obstacle::Address, "url", "nothing at the endpoint's URL takes the data"),
        (Obstacle::Request, "request", "the endpoint refuses every request"),
    ];

    /// The human-readable text, if the obstacle does not go away by itself.
    pub(super) fn lasting(self) -> Option<&'static str> {
        Obstacle::LASTING.iter().find(|(obstacle, ..)| *obstacle == self).map(|(.., words)| *words)
    }
}

/// Texts of status 400 that are about the connection, the certificate or the path. They come from
/// Go, nginx, Apache and VictoriaMetrics.
const NOT_ABOUT_CONTENT: [(&str, Obstacle); 8] = [
    ("http request to an https server", Obstacle::Address),
    ("plain http request was sent to https port", Obstacle::Address),
    ("speaking plain http to an ssl-enabled server port", Obstacle::Address),
    ("unsupported path requested", Obstacle::Address),
    ("missing route for", Obstacle::Address),
    ("no required ssl certificate was sent", Obstacle::Credentials),
    ("the ssl certificate error", Obstacle::Credentials),
    ("request header or cookie too large", Obstacle::Request),
];

impl Verdict {
    /// Decides from the status and the beginning of the body.
    ///
    /// Some errors that are usually temporary are permanent in special cases. A Prometheus with an
    /// out-of-order window answers 500 to data that is older than the window (version 2.42 does).
    /// Loki answers 500 to data that is too large for its internal messages (4 MiB by default), and
    /// 429 to a stream beyond its limit, although it takes the other streams of the request. Later
    /// data in the log must not wait for such data.
    pub(super) fn of(status: StatusCode, text: &str) -> Self {
        let lower = text.to_ascii_lowercase();
        let reason = Rejection::of(status, text);
        match status.as_u16() {
            400 => match NOT_ABOUT_CONTENT.iter().find(|(words, _)| lower.contains(words)) {
                Some((_, obstacle)) => Verdict::Keep(*obstacle),
                None => Verdict::Drop(reason),
            },
            409 | 413 | 422 => Verdict::Drop(reason),
            429 if reason == Rejection::StreamLimit => Verdict::Drop(reason),
            429 => Verdict::Keep(Obstacle::TooManyRequests),
            500 if matches!(reason, Rejection::OutOfOrder | Rejection::TooLarge) => Verdict::Drop(reason),
            401 | 403 | 407 | 511 => Verdict::Keep(Obstacle::Credentials),
            300..=399 | 404 | 405 | 406 | 410 | 415 | 421 | 426 | 501 | 505 => {
                Verdict::Keep(Obstacle::Address)
            }
            408 | 423 | 425 => Verdict::Keep(Obstacle::Unavailable),
            _ if status.is_client_error() => Verdict::Keep(Obstacle::Request),
            _ => Verdict::Keep(Obstacle::Unavailable),
        }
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
            let is_dropped = matches!(of(status, "no"), Verdict::Drop(_));
            assert_eq!(is_dropped, [400, 409, 413, 422].contains(&status), "{status}");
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
        check(&[301, 303, 307, 404, 405, 410, 415, 426, 501], Obstacle::Address);
        check(&[402, 417, 431, 451], Obstacle::Request);
        check(&[429], Obstacle::TooManyRequests);
        check(&[408, 425, 500, 502, 503, 504, 599], Obstacle::Unavailable);
    }

    #[test]
    fn a_400_about_the_connection_or_the_path_says_nothing_about_the_data() {
        let check = |text: &str, obstacle| assert_eq!(of(400, text), Verdict::Keep(obstacle), "{text}");
        check("Client sent an HTTP request to an HTTPS server.\n", Obstacle::Address);
        check("<center>The plain HTTP request was sent to HTTPS port</center>", Obstacle::Address);
        check("<center>No required SSL certificate was sent</center>", Obstacle::Credentials);
        check(
            "remoteAddr: \"10.0.0.1:42\"; unsupported path requested: \"/api/v1/wirte\"",
            Obstacle::Address,
        );
    }

    /// The texts are those of Prometheus 2.42 and Loki 3.5.
    #[test]
    fn an_error_that_usually_passes_is_final_if_it_says_so() {
        let check = |status, text: &str, expected| assert_eq!(of(status, text), expected, "{status} {text}");
        let (unavailable, too_many) =
            (Verdict::Keep(Obstacle::Unavailable), Verdict::Keep(Obstacle::TooManyRequests));
        let too_large = "rpc error: code = ResourceExhausted desc = grpc: received message larger than max (5270056 vs. 4194304)\n";
        check(500, "too old sample\n", Verdict::Drop(Rejection::OutOfOrder));
        check(500, "out of order sample", unavailable);
        check(503, "too old sample", unavailable);
        check(500, too_large, Verdict::Drop(Rejection::TooLarge));
        check(503, too_large, unavailable);
        let streams = "Maximum active stream limit exceeded when trying to create stream {a=\"5\"}, reduce the number of";
        check(429, streams, Verdict::Drop(Rejection::StreamLimit));
        check(429, "Ingestion rate limit exceeded for user a (limit: 4194304 bytes/sec)", too_many);
    }
}
