//! Sends OTLP over HTTP and over gRPC, and interprets the answers
//! (<https://opentelemetry.io/docs/specs/otlp/#failures>).

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderValue, Request, Response, StatusCode, header};
use hyper::body::Incoming;

use super::client::{Posted, Rejected, retry_after, shown};
use crate::Rejection;
use crate::refusals::answer::{Count, Obstacle, Verdict};
use crate::settings::options::{Dialect, Endpoint};
use alloy_formats::wire::varint;
use alloy_formats::{Compression, unpack};
use alloy_http::grpc::{self, Reply};
use alloy_otlp_core::{PackedRequest, retry_delay};

/// Maximum number of bytes that are kept of an answer of gRPC, before and after decompression. This is gRPC's default.
const ANSWER_BYTES: usize = 4 << 20;
/// The names of the status codes of gRPC, in the order of their numbers.
const CODES: [&str; 17] = [
    "OK",
    "CANCELLED",
    "UNKNOWN",
    "INVALID_ARGUMENT",
    "DEADLINE_EXCEEDED",
    "NOT_FOUND",
    "ALREADY_EXISTS",
    "PERMISSION_DENIED",
    "RESOURCE_EXHAUSTED",
    "FAILED_PRECONDITION",
    "ABORTED",
    "OUT_OF_RANGE",
    "UNIMPLEMENTED",
    "INTERNAL",
    "UNAVAILABLE",
    "DATA_LOSS",
    "UNAUTHENTICATED",
];

/// Sets the headers and the body of the request that carries a joined body.
pub(crate) fn prepare(endpoint: &Endpoint, request: &mut Request<Bytes>) {
    let packed = PackedRequest::of(request.body());
    if endpoint.dialect == Dialect::OtlpGrpc {
        grpc::prepare(request, packed.encoding);
        grpc::set_timeout(request, endpoint.timeout);
        *request.body_mut() = packed.grpc;
        return;
    }
    let headers = request.headers_mut();
    if let Some(encoding) = packed.encoding {
        headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static(encoding));
    }
    let protobuf = HeaderValue::from_static("application/x-protobuf");
    headers.entry(header::CONTENT_TYPE).or_insert(protobuf);
    *request.body_mut() = packed.http;
}

/// Reads an answer of gRPC. Its end tells the result, and may take as long as the request.
pub(crate) async fn judge_grpc(response: Response<Incoming>, patience: Duration) -> Posted {
    match tokio::time::timeout(patience, Reply::read_beginning(response, ANSWER_BYTES)).await {
        Ok(Ok(reply)) => judge_reply(&reply),
        Ok(Err(error)) => Posted::unavailable(format!("the answer was broken off: {error}")),
        Err(_) => Posted::Later {
            obstacle: Obstacle::TimedOut,
            why: format!("the answer has not ended within {patience:?}"),
            after: None,
        },
    }
}

/// Interprets the message of a successful answer, or its beginning.
pub(crate) fn taken(response: &[u8]) -> Posted {
    let (rejected, why) = match response.trim_ascii_start() {
        [b'{', ..] if response.first() != Some(&b'\n') => (rejected_in_json(response), response),
        _ => number_and_text(content_of(response, 0x0a).unwrap_or_default()),
    };
    let why = shown(why);
    if rejected == 0 && !why.is_empty() && (!why.starts_with('{') || why.contains("errorMessage")) {
        tracing::warn!(why, "the endpoint has accepted all items, with a warning");
    }
    let rejected = (rejected > 0).then_some(Rejected {
        count: Count::Exactly(rejected),
        reason: Rejection::Partial,
        why,
    });
    Posted::Taken {
        written: None,
        rejected,
    }
}

/// Returns the message of an error that is a `google.rpc.Status`, and any other body as it is.
pub(crate) fn error_text(body: Vec<u8>) -> Vec<u8> {
    match number_and_text(&body).1 {
        [] => body,
        text => text.to_vec(),
    }
}

/// Reads a message with a number in field 1 and a text in field 2, which may be cut off. A status and a partial success
/// both have this form.
fn number_and_text(mut message: &[u8]) -> (u64, &[u8]) {
    let mut number = 0;
    if let [0x08, rest @ ..] = message {
        message = rest;
        number = varint(&mut message).unwrap_or_default();
    }
    (number, content_of(message, 0x12).unwrap_or_default())
}

/// Returns the content of the first field if it has this tag, as far as the message has it.
fn content_of(message: &[u8], tag: u8) -> Option<&[u8]> {
    let mut rest = message.strip_prefix(&[tag])?;
    let length = usize::try_from(varint(&mut rest).ok()?).ok()?;
    Some(&rest[..length.min(rest.len())])
}

/// Reads the number in `"rejectedSpans": "3"`, whatever the signal is.
fn rejected_in_json(response: &[u8]) -> u64 {
    let text = String::from_utf8_lossy(response);
    let value = text
        .split_once("\"rejected")
        .and_then(|(_, rest)| rest.split_once(':'));
    let value = value
        .unwrap_or_default()
        .1
        .trim_start()
        .trim_start_matches('"');
    let digits = value
        .split(|character: char| !character.is_ascii_digit())
        .next();
    digits.unwrap_or_default().parse().unwrap_or_default()
}

/// Returns the message of a reply. Servers compress it as the request was.
fn plain_message(reply: &Reply) -> Bytes {
    let message = Bytes::copy_from_slice(reply.message().unwrap_or_default());
    if reply.body().first() != Some(&1) {
        return message;
    }
    let encoding = reply.head().headers.get("grpc-encoding");
    let compression = encoding.and_then(|name| Compression::named(name.to_str().ok()?));
    let plain = compression.and_then(|compression| unpack(message, compression, ANSWER_BYTES).ok());
    plain.unwrap_or_default()
}

fn judge_reply(reply: &Reply) -> Posted {
    let head = reply.head();
    // The code `OK` does not override an error of HTTP.
    let code = reply
        .code()
        .filter(|code| *code != 0 || head.status.is_success());
    let Some(code) = code else {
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
        return Posted::of(
            verdict,
            why,
            retry_after(&head.headers, std::time::SystemTime::now()),
            None,
        );
    };
    let message = reply.description();
    let after = reply.details().and_then(|details| retry_delay(&details));
    let name = CODES.get(code as usize).unwrap_or(&"unknown");
    let why = format!("gRPC status {code} {name}: {}", shown(message.as_bytes()));
    match grpc_verdict(code, &message, after.is_some()) {
        None => taken(&plain_message(reply)),
        Some(verdict) => Posted::of(verdict, why, after, None),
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
        // RESOURCE_EXHAUSTED is about a quota, or the size of the message. Servers in Rust use OUT_OF_RANGE for that.
        8 | 11 if !has_delay && TOO_LARGE.iter().any(|words| message.contains(words)) => {
            StatusCode::PAYLOAD_TOO_LARGE
        }
        8 => StatusCode::TOO_MANY_REQUESTS,
        // DEADLINE_EXCEEDED.
        4 => StatusCode::GATEWAY_TIMEOUT,
        // PERMISSION_DENIED, UNAUTHENTICATED.
        7 | 16 => StatusCode::UNAUTHORIZED,
        // NOT_FOUND, UNIMPLEMENTED.
        5 | 12 => StatusCode::NOT_FOUND,
        _ => StatusCode::SERVICE_UNAVAILABLE,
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
        check(&[4], Some(Verdict::Keep(Obstacle::GatewayTimeout)));
        check(
            &[1, 2, 10, 11, 13, 14, 15, 99],
            Some(Verdict::Keep(Obstacle::Unavailable)),
        );
    }

    #[test]
    fn a_partial_success_is_counted_in_json_and_if_it_is_cut_off() {
        let rejected = |response: &[u8]| match taken(response) {
            Posted::Taken { rejected, .. } => rejected.map(|rejected| rejected.count),
            other => panic!("{other:?}"),
        };
        // With 119 bytes of text, the message begins with a line feed and a brace.
        for length in [5, 119, 100_000] {
            let response = alloy_otlp_core::export_response(7, &"x".repeat(length));
            let beginning = &response[..response.len().min(1000)];
            assert_eq!(rejected(beginning), Some(Count::Exactly(7)), "{length}");
        }
        for json in [
            r#"{"partialSuccess":{"rejectedSpans":"7","errorMessage":"no"}}"#,
            r#" {"partial_success": {"rejected_data_points": 7, "error_mess"#,
        ] {
            assert_eq!(rejected(json.as_bytes()), Some(Count::Exactly(7)), "{json}");
        }
        for all in ["", "{}", r#"{"partialSuccess":{}}"#, "\n\0", "OK"] {
            assert_eq!(rejected(all.as_bytes()), None, "{all}");
        }
    }

    #[test]
    fn an_error_is_shown_as_text() {
        let status = alloy_otlp_core::status(3, "no such tenant", Some(Duration::ZERO));
        assert_eq!(error_text(status), b"no such tenant");
        assert_eq!(error_text(b"\x12\x09cut".to_vec()), b"cut");
        assert_eq!(error_text(b"plain text".to_vec()), b"plain text");
    }

    #[test]
    fn an_exhausted_quota_passes_and_a_message_that_is_too_large_does_not() {
        let too_large = "grpc: received message larger than max (5270056 vs. 4194304)";
        assert_eq!(
            grpc_verdict(8, too_large, false),
            Some(Verdict::Split(Rejection::TooLarge))
        );
        assert_eq!(
            grpc_verdict(11, "decoded message length too large", false),
            Some(Verdict::Split(Rejection::TooLarge))
        );
        let quota = "RATE_LIMITED: ingestion rate limit (local: 15000000 bytes) exceeded while adding 10 bytes";
        assert_eq!(
            grpc_verdict(8, quota, false),
            Some(Verdict::Keep(Obstacle::TooManyRequests))
        );
    }
}
