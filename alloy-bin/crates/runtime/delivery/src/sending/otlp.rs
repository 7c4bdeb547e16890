//! Sends OTLP over HTTP and over gRPC, and interprets the answers
//! (<https://opentelemetry.io/docs/specs/otlp/#failures>).

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderValue, Request, Response, StatusCode, header};
use hyper::body::Incoming;

use super::client::{Outcome, Rejected, retry_after, shown};
use crate::Rejection;
use crate::refusals::answer::{Count, Obstacle, Verdict};
use crate::settings::options::Dialect;
use alloy_http::grpc::{self, Reply};
use alloy_otlp_core::{PackedRequest, rejected_by_response, retry_delay};

/// Maximum number of bytes that are read of an answer.
const ANSWER_BYTES: usize = 64 << 10;

/// Sets the headers and the body of the request that carries a joined body.
pub(crate) fn prepare(dialect: Dialect, request: &mut Request<Bytes>) {
    let packed = PackedRequest::of(request.body());
    if dialect == Dialect::OtlpGrpc {
        grpc::prepare(request, packed.encoding);
        *request.body_mut() = packed.grpc;
        return;
    }
    let headers = request.headers_mut();
    if let Some(encoding) = packed.encoding {
        headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static(encoding));
    }
    headers.insert(
        header::CONTENT_TYPE,
        HeaderValue::from_static("application/x-protobuf"),
    );
    *request.body_mut() = packed.http;
}

/// Reads an answer of gRPC. Its end tells the result, and may take as long as the request.
pub(crate) async fn judge_grpc(response: Response<Incoming>, patience: Duration) -> Outcome {
    match tokio::time::timeout(patience, Reply::read(response, ANSWER_BYTES)).await {
        Ok(Ok(reply)) => judge_reply(&reply),
        Ok(Err(error)) => Outcome::unavailable(format!("the answer was broken off: {error}")),
        Err(_) => Outcome::unavailable(format!("the answer has not ended within {patience:?}")),
    }
}

/// Interprets the message of a successful answer.
pub(crate) fn taken(response: &[u8]) -> Outcome {
    let (rejected, why) = rejected_by_response(response);
    if rejected == 0 && !why.is_empty() {
        tracing::warn!(why, "the endpoint took everything and has a warning");
    }
    let rejected = (rejected > 0).then_some(Rejected {
        count: Count::Exactly(rejected),
        reason: Rejection::Partial,
        why,
    });
    Outcome::Taken {
        written: None,
        rejected,
    }
}

fn judge_reply(reply: &Reply) -> Outcome {
    let Some(code) = reply.code() else {
        let head = reply.head();
        let body = reply.body();
        // An intermediary such as a proxy has answered. It has not looked at the data, only at its
        // size.
        let why = format!("status {} and none of gRPC: {}", head.status, shown(body));
        let verdict = match Verdict::of(head.status, &String::from_utf8_lossy(body)) {
            verdict @ (Verdict::Split(Rejection::TooLarge) | Verdict::Keep(_))
                if !head.status.is_success() =>
            {
                verdict
            }
            _ => Verdict::Keep(Obstacle::Address),
        };
        return Outcome::of(
            verdict,
            why,
            retry_after(&head.headers, std::time::SystemTime::now()),
            None,
        );
    };
    let message = reply.description();
    let after = reply.details().and_then(|details| retry_delay(&details));
    let why = format!("gRPC status {code}: {}", shown(message.as_bytes()));
    match grpc_verdict(code, &message, after.is_some()) {
        None => taken(reply.message().unwrap_or_default()),
        Some(verdict) => Outcome::of(verdict, why, after, None),
    }
}

/// Interprets a gRPC status code as the corresponding status of HTTP. `None`: the data was taken.
fn grpc_verdict(code: u32, message: &str, has_delay: bool) -> Option<Verdict> {
    const TOO_LARGE: [&str; 4] = ["larger than", "too large", "too_large", "exceeds maximum"];
    let message = message.to_ascii_lowercase();
    let status = match code {
        0 => return None,
        // INVALID_ARGUMENT, FAILED_PRECONDITION.
        3 | 9 => StatusCode::BAD_REQUEST,
        // ALREADY_EXISTS.
        6 => StatusCode::CONFLICT,
        // RESOURCE_EXHAUSTED: a quota, or the size of the message.
        8 if !has_delay && TOO_LARGE.iter().any(|words| message.contains(words)) => {
            StatusCode::PAYLOAD_TOO_LARGE
        }
        8 => StatusCode::TOO_MANY_REQUESTS,
        // PERMISSION_DENIED, UNAUTHENTICATED.
        7 | 16 => StatusCode::UNAUTHORIZED,
        // NOT_FOUND, UNIMPLEMENTED.
        5 | 12 => StatusCode::NOT_FOUND,
        // CANCELLED, DEADLINE_EXCEEDED, ABORTED, OUT_OF_RANGE, UNAVAILABLE, DATA_LOSS.
        1 | 4 | 10 | 11 | 14 | 15 => StatusCode::SERVICE_UNAVAILABLE,
        // UNKNOWN, INTERNAL.
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    };
    Some(Verdict::of(status, &message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_grpc_code_that_says_nothing_about_the_data_keeps_it() {
        let check = |codes: &[u32], expected| {
            for code in codes {
                assert_eq!(grpc_verdict(*code, "no", false), expected, "{code}");
            }
        };
        check(&[0], None);
        check(&[3, 6, 9], Some(Verdict::Split(Rejection::Invalid)));
        check(&[7, 16], Some(Verdict::Keep(Obstacle::Credentials)));
        check(&[5, 12], Some(Verdict::Keep(Obstacle::Address)));
        check(&[8], Some(Verdict::Keep(Obstacle::TooManyRequests)));
        check(
            &[1, 4, 10, 11, 14, 15],
            Some(Verdict::Keep(Obstacle::Unavailable)),
        );
        check(&[2, 13, 99], Some(Verdict::Keep(Obstacle::Unclear)));
    }

    #[test]
    fn an_exhausted_quota_passes_and_a_message_that_is_too_large_does_not() {
        let too_large = "grpc: received message larger than max (5270056 vs. 4194304)";
        assert_eq!(
            grpc_verdict(8, too_large, false),
            Some(Verdict::Split(Rejection::TooLarge))
        );
        let quota = "RATE_LIMITED: ingestion rate limit (local: 15000000 bytes) exceeded while adding 10 bytes";
        assert_eq!(
            grpc_verdict(8, quota, false),
            Some(Verdict::Keep(Obstacle::TooManyRequests))
        );
    }
}
