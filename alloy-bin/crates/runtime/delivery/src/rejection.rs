//! The reasons why an endpoint refuses data permanently, as far as its answer shows them.

use http::StatusCode;

/// The reason for a refusal. It is used for counters and for the decision about the next step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rejection {
    /// The data is older than the endpoint's newest data of the series, and older than its
    /// out-of-order window.
    OutOfOrder,
    /// The endpoint has another value for the same timestamp.
    Duplicate,
    /// The data is too large: status 413, or another answer with this meaning, such as for a line
    /// that is too long or for a request that Loki cannot pass on internally.
    TooLarge,
    /// The stream would be new, and the endpoint already has as many streams as it allows.
    StreamLimit,
    /// Status 429, if the configuration does not want the request to be repeated.
    TooManyRequests,
    /// Status 400, 409 or 422 for any other reason, or records that cannot be joined.
    Invalid,
    /// The protocol that the endpoint understands cannot hold the data.
    Unsupported,
    /// The endpoint fails each time it receives this data, and takes other data meanwhile; or the
    /// log has a record that cannot be read.
    Other,
    /// The endpoint refused these items and took the rest of the request.
    Partial,
    /// The endpoint refuses the tenant, and takes data of other tenants.
    Tenant,
}

impl Rejection {
    /// All reasons, in the order of their numbers.
    pub const ALL: [Rejection; 10] = [
        Rejection::OutOfOrder,
        Rejection::Duplicate,
        Rejection::TooLarge,
        Rejection::StreamLimit,
        Rejection::TooManyRequests,
        Rejection::Invalid,
        Rejection::Unsupported,
        Rejection::Other,
        Rejection::Partial,
        Rejection::Tenant,
    ];

    /// The reason as the value of a label.
    pub fn name(self) -> &'static str {
        match self {
            Rejection::OutOfOrder => "out_of_order",
            Rejection::Duplicate => "duplicate",
            Rejection::TooLarge => "too_large",
            Rejection::StreamLimit => "stream_limit",
            Rejection::TooManyRequests => "too_many_requests",
            Rejection::Invalid => "invalid",
            Rejection::Unsupported => "unsupported",
            Rejection::Other => "other",
            Rejection::Partial => "partial_success",
            Rejection::Tenant => "tenant",
        }
    }

    /// Finds the reason from the status and the beginning of the body. The texts are those of the
    /// Prometheus storage (`out of order sample`, `out of bounds`, `too old sample`,
    /// `duplicate sample for timestamp`), Mimir (`err-mimir-sample-out-of-order`,
    /// `err-mimir-sample-timestamp-too-old`, `err-mimir-sample-duplicate-timestamp`) and Loki
    /// (`entry too far behind`).
    pub(super) fn of(status: StatusCode, text: &str) -> Self {
        const LATE: [&str; 6] =
            ["out of order", "out-of-order", "out of bounds", "too old", "too-old", "too far behind"];
        let text = text.to_ascii_lowercase();
        let says = |words: &[&str]| words.iter().any(|word| text.contains(word));
        match status.as_u16() {
            500 if text.trim() == "too old sample" => Rejection::OutOfOrder,
            500 if says(&[TOO_LARGE_INSIDE]) => Rejection::TooLarge,
            400 if says(&["max entry size", "max-write-message-size", TOO_LARGE_INSIDE]) => {
                Rejection::TooLarge
            }
            429 if is_stream_limit(&text) => Rejection::StreamLimit,
            400 | 409 | 422 if says(&LATE) => Rejection::OutOfOrder,
            400 | 409 | 422 if says(&["duplicate sample", "duplicate-timestamp"]) => Rejection::Duplicate,
            400 | 409 | 422 => Rejection::Invalid,
            413 => Rejection::TooLarge,
            429 => Rejection::TooManyRequests,
            _ => Rejection::Other,
        }
    }

    /// True if some of the records may be taken when they are sent one by one.
    pub(super) fn is_about_content(self) -> bool {
        match self {
            Rejection::OutOfOrder
            | Rejection::Duplicate
            | Rejection::TooLarge
            | Rejection::StreamLimit
            | Rejection::Invalid
            | Rejection::Other => true,
            Rejection::TooManyRequests | Rejection::Unsupported | Rejection::Partial | Rejection::Tenant => {
                false
            }
        }
    }
}

/// The gRPC error for a message that is too large, between Loki's distributor and its ingester.
const TOO_LARGE_INSIDE: &str = "received message larger than max";

fn is_stream_limit(text: &str) -> bool {
    text.to_ascii_lowercase().contains("active stream limit exceeded")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Both texts are answers of Loki 3.5.
    const STREAM_LIMIT: &str =
        "Maximum active stream limit exceeded when trying to create stream {a=\"5\"}, reduce the number of";
    const TOO_LARGE: &str = "rpc error: code = ResourceExhausted desc = grpc: received message larger than max (5270056 vs. 4194304)\n";

    #[test]
    fn what_receivers_say_has_a_name() {
        let check = |status: u16, text: &str, expected: Rejection| {
            let status = StatusCode::from_u16(status).expect("a status");
            assert_eq!(Rejection::of(status, text), expected, "{status} {text}");
        };
        check(400, "out of order sample", Rejection::OutOfOrder);
        check(400, "out of bounds", Rejection::OutOfOrder);
        check(400, "too old sample", Rejection::OutOfOrder);
        check(500, "too old sample\n", Rejection::OutOfOrder);
        check(400, "duplicate sample for timestamp", Rejection::Duplicate);
        check(
            400,
            "failed pushing to ingester: the sample has been rejected because another sample with a more recent \
             timestamp has already been ingested and out-of-order samples are not allowed (err-mimir-sample-out-of-order)",
            Rejection::OutOfOrder,
        );
        check(422, "(err-mimir-sample-duplicate-timestamp)", Rejection::Duplicate);
        check(400, "entry too far behind, entry timestamp is: 2026", Rejection::OutOfOrder);
        check(400, "invalid label", Rejection::Invalid);
        check(413, "", Rejection::TooLarge);
        check(429, "out of order", Rejection::TooManyRequests);
        check(429, STREAM_LIMIT, Rejection::StreamLimit);
        check(500, TOO_LARGE, Rejection::TooLarge);
        check(
            400,
            "2 errors like: Max entry size '262144' bytes exceeded for stream '{a=\"b\"}'",
            Rejection::TooLarge,
        );
        check(404, "out of order", Rejection::Other);
    }

    #[test]
    fn every_reason_has_its_own_name_and_number() {
        for (number, reason) in Rejection::ALL.into_iter().enumerate() {
            assert_eq!(reason as usize, number);
            assert!(Rejection::ALL[..number].iter().all(|other| other.name() != reason.name()));
        }
    }
}
