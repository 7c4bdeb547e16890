//! Reads the scopes of senders from before OTLP 0.15. They have the same content, in another field of the resource.

use super::value::all;
use alloy_formats::proto::otlp::{export_request, resource_items};
use alloy_formats::protobuf::tag::delimited;
use alloy_formats::protobuf::{put_bytes, put_message};
use alloy_formats::wire::{Field, Fields};

/// The field `instrumentation_library_spans`, `instrumentation_library_logs` or `instrumentation_library_metrics`.
const OLD_SCOPES: u64 = 1000;

/// Returns a message that was checked before with its old scopes in today's field, or `None` if it has none. As the
/// specification demands, they count only in a resource without other scopes.
pub(super) fn renewed(body: &[u8]) -> Option<Vec<u8>> {
    let has = |resource, number| all(resource, number).next().is_some();
    let is_old = |resource| has(resource, OLD_SCOPES) && !has(resource, resource_items::SCOPES);
    if !all(body, export_request::RESOURCES).any(is_old) {
        return None;
    }
    let mut out = Vec::with_capacity(body.len());
    for resource in all(body, export_request::RESOURCES) {
        let is_old = is_old(resource);
        put_message(
            &mut out,
            delimited(export_request::RESOURCES),
            resource.len(),
            |out| {
                for field in Fields::whole(resource).flatten() {
                    match field.value {
                        Field::Bytes(scope) if is_old && field.number == OLD_SCOPES => {
                            put_bytes(out, delimited(resource_items::SCOPES), scope);
                        }
                        _ => out.extend_from_slice(field.whole),
                    }
                }
            },
        );
    }
    Some(out)
}

#[cfg(test)]
mod tests {
    use crate::check_received_otlp;
    use alloy_formats::telemetry::Signal;

    #[test]
    fn old_scopes_count_unless_the_resource_has_new_ones() {
        let read = |signal, body: &'static [u8]| check_received_otlp(signal, body.into());
        for signal in [Signal::Traces, Signal::Logs] {
            let old = read(signal, b"\x0a\x07\xc2\x3e\x04\x12\x00\x12\x00").unwrap();
            assert_eq!(
                (&old.body[..], old.items),
                (&b"\x0a\x06\x12\x04\x12\x00\x12\x00"[..], 2)
            );
            let both = read(signal, b"\x0a\x09\xc2\x3e\x02\x12\x00\x12\x02\x12\x00").unwrap();
            assert_eq!(both.items, 1);
            assert!(read(signal, b"\x0a\x05\xc2\x3e\x02\x12\x05").is_err());
        }
    }
}
