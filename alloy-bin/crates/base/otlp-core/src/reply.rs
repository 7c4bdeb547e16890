//! Replies of OTLP receivers, written and read: `Export...ServiceResponse` and `google.rpc.Status`.

use std::time::Duration;

use alloy_formats::proto::otlp::{export_response, partial_success};
use alloy_formats::proto::timestamp;
use alloy_formats::protobuf::tag::{delimited, varint};
use alloy_formats::protobuf::{put_bytes, put_integer};
use alloy_formats::wire::{Field, Fields};

alloy_formats::proto_numbers! {
    /// `google.rpc.Status`.
    rpc_status { CODE = 1, MESSAGE = 2, DETAILS = 3 }
    /// `google.protobuf.Any`.
    any { TYPE_URL = 1, VALUE = 2 }
    /// `google.rpc.RetryInfo`.
    retry_info { RETRY_DELAY = 1 }
}

const RETRY_INFO: &str = "type.googleapis.com/google.rpc.RetryInfo";

/// Returns the response to a request that was accepted, except for this number of rejected items.
pub fn export_response(rejected: u64, reason: &str) -> Vec<u8> {
    let mut out = Vec::new();
    if rejected > 0 {
        let mut partial = Vec::new();
        put_integer(
            &mut partial,
            varint(partial_success::REJECTED),
            i64::try_from(rejected).unwrap_or(i64::MAX),
        );
        put_bytes(
            &mut partial,
            delimited(partial_success::ERROR_MESSAGE),
            reason.as_bytes(),
        );
        put_bytes(
            &mut out,
            delimited(export_response::PARTIAL_SUCCESS),
            &partial,
        );
    }
    out
}

/// Returns the number of items that the receiver rejected although it accepted the request, and the
/// reason.
pub fn rejected_by_response(response: &[u8]) -> (u64, String) {
    let (mut rejected, mut reason) = (0, String::new());
    for (number, field) in Fields::of(response).flatten() {
        let (export_response::PARTIAL_SUCCESS, Field::Bytes(partial)) = (number, field) else {
            continue;
        };
        for field in Fields::of(partial).flatten() {
            match field {
                (partial_success::REJECTED, Field::Varint(count)) => rejected = count,
                (partial_success::ERROR_MESSAGE, Field::Bytes(text)) => {
                    reason = String::from_utf8_lossy(text).into_owned()
                }
                _ => {}
            }
        }
    }
    (rejected, reason)
}

/// Returns the status of a request that was refused, with the time after which the client may
/// retry.
pub fn status(code: u32, message: &str, retry: Option<Duration>) -> Vec<u8> {
    let mut out = Vec::new();
    put_integer(&mut out, varint(rpc_status::CODE), code.into());
    put_bytes(&mut out, delimited(rpc_status::MESSAGE), message.as_bytes());
    if let Some(delay) = retry {
        let (mut duration, mut info, mut any) = (Vec::new(), Vec::new(), Vec::new());
        put_integer(
            &mut duration,
            varint(timestamp::SECONDS),
            i64::try_from(delay.as_secs()).unwrap_or(i64::MAX),
        );
        put_integer(
            &mut duration,
            varint(timestamp::NANOS),
            delay.subsec_nanos().into(),
        );
        put_bytes(&mut info, delimited(retry_info::RETRY_DELAY), &duration);
        put_bytes(&mut any, delimited(any::TYPE_URL), RETRY_INFO.as_bytes());
        put_bytes(&mut any, delimited(any::VALUE), &info);
        put_bytes(&mut out, delimited(rpc_status::DETAILS), &any);
    }
    out
}

/// Returns the time after which the receiver allows a retry, if its status contains one.
pub fn retry_delay(status: &[u8]) -> Option<Duration> {
    /// Returns the first field with this number that holds bytes.
    fn inside(message: &[u8], number: u64) -> Option<&[u8]> {
        let mut fields = Fields::of(message).flatten();
        fields.find_map(|(found, field)| match field {
            Field::Bytes(bytes) if found == number => Some(bytes),
            _ => None,
        })
    }
    let details = Fields::of(status)
        .flatten()
        .filter_map(|(number, field)| match field {
            Field::Bytes(any) if number == rpc_status::DETAILS => Some(any),
            _ => None,
        });
    let mut infos = details.filter(|any| {
        inside(any, any::TYPE_URL).is_some_and(|url| url.ends_with(b"/google.rpc.RetryInfo"))
    });
    let info = inside(infos.next()?, any::VALUE).unwrap_or_default();
    let (mut seconds, mut nanos) = (0, 0);
    for field in Fields::of(inside(info, retry_info::RETRY_DELAY).unwrap_or_default()).flatten() {
        match field {
            (timestamp::SECONDS, Field::Varint(value)) => seconds = value,
            (timestamp::NANOS, Field::Varint(value)) => nanos = value.min(999_999_999) as u32,
            _ => {}
        }
    }
    // A negative delay counts as zero.
    Some(if i64::try_from(seconds).is_ok() {
        Duration::new(seconds, nanos)
    } else {
        Duration::ZERO
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_answered_is_understood() {
        assert!(export_response(0, "none").is_empty());
        assert_eq!(
            rejected_by_response(&export_response(7, "delta")),
            (7, "delta".to_owned())
        );
        assert_eq!(rejected_by_response(b"\xff"), (0, String::new()));
        for delay in [
            Duration::ZERO,
            Duration::from_secs(5),
            Duration::from_millis(1500),
        ] {
            assert_eq!(retry_delay(&status(8, "full", Some(delay))), Some(delay));
        }
        assert_eq!(retry_delay(&status(8, "full", None)), None);
        // This is the encoding of Go's own library.
        let theirs =
            b"\x08\x0e\x12\x01m\x1a\x2e\x0a\x28type.googleapis.com/google.rpc.RetryInfo\x12\x02\x0a\0";
        assert_eq!(retry_delay(theirs), Some(Duration::ZERO));
    }
}
