//! Estimates the memory that components need for a message.

use super::schema::{self, Kind, Message};
use alloy_formats::protobuf_elements;
use alloy_formats::telemetry::{OtlpBatch, Signal};
use alloy_formats::wire::{Field, Fields, WholeField};

/// The copies of a message: changed by a processor, converted, and compressed.
const COPIES: usize = 3;
/// The copies of what items share: a line, a series or a trace of each item, and its encoded form.
const SHARED_COPIES: usize = 3;
/// The memory for a resource, a scope, a metric or an item beside its bytes.
const ITEM_BYTES: usize = 384;
/// The memory of a decoded attribute.
const ELEMENT_BYTES: usize = 192;
/// The size up to which the attributes of an item are not counted. Components decode one item at a time.
const SMALL_BYTES: usize = 16 << 10;

/// Returns the bytes that components may need for a message that was checked before, beside the message itself. The resource,
/// the scope and the metric count once for each of their items, because some components copy them into each.
pub fn expanded_otlp_bytes(batch: &OtlpBatch) -> usize {
    expanded(batch.signal, &batch.body, usize::MAX)
}

/// Returns true if these bytes are more than `bytes_max`. The message may be unchecked, and is read only as far as necessary.
pub fn otlp_expands_beyond(signal: Signal, body: &[u8], bytes_max: usize) -> bool {
    expanded(signal, body, bytes_max) > bytes_max
}

fn expanded(signal: Signal, body: &[u8], bytes_max: usize) -> usize {
    let mut largest = 0;
    let (_, bytes) = measure(schema::request(signal), body, bytes_max, &mut largest);
    bytes
        .saturating_add(body.len() * COPIES)
        .saturating_add(largest * ELEMENT_BYTES)
}

/// Returns the number of items in a message, and the memory for them. `largest` becomes the highest number of elements in an
/// item and in what it shares.
fn measure(
    message: &'static Message,
    bytes: &[u8],
    bytes_max: usize,
    largest: &mut usize,
) -> (usize, usize) {
    let elements = |bytes: &[u8]| {
        if bytes.len() > SMALL_BYTES {
            protobuf_elements(bytes, super::DEPTH_MAX)
        } else {
            0
        }
    };
    let (mut items, mut memory, mut shared, mut shared_elements) = (0, ITEM_BYTES, 0, 0);
    for WholeField {
        number,
        whole,
        value,
    } in Fields::whole(bytes).map_while(|field| field)
    {
        if memory > bytes_max {
            break;
        }
        match (message.field(number).map(|field| field.kind), value) {
            (Some(Kind::Message(inner)), Field::Bytes(inside)) if inner.is_item => {
                *largest = elements(inside).max(*largest);
                (items, memory) = (items + 1, memory.saturating_add(ITEM_BYTES));
            }
            (Some(Kind::Message(inner)), Field::Bytes(inside)) if inner.has_items() => {
                let (more, more_memory) = measure(inner, inside, bytes_max, largest);
                (items, memory) = (items + more, memory.saturating_add(more_memory));
            }
            _ => {
                (shared, shared_elements) = (
                    shared + whole.len(),
                    shared_elements + elements(whole).max(1),
                )
            }
        }
    }
    *largest = shared_elements.max(*largest);
    (
        items,
        memory.saturating_add(
            items
                .saturating_sub(1)
                .saturating_mul(shared * SHARED_COPIES),
        ),
    )
}

#[cfg(test)]
mod tests {
    use alloy_formats::put_bytes;

    use super::*;

    fn field(tag: u8, content: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        put_bytes(&mut out, tag, content);
        out
    }

    fn expanded(signal: Signal, resource: &[u8], items: &[u8]) -> usize {
        let body = field(0x0a, &[field(0x0a, resource), field(0x12, items)].concat());
        expanded_otlp_bytes(&crate::check_otlp(signal, body.into()).unwrap())
    }

    #[test]
    fn shared_bytes_count_for_each_item_and_empty_elements_count_too() {
        let long = field(0x0a, &[b'a'; 10_000]);
        for signal in [Signal::Logs, Signal::Traces] {
            assert!(expanded(signal, &field(0x0a, &long), b"\x12\x00") < 50_000);
            assert!(expanded(signal, &field(0x0a, &long), &b"\x12\x00".repeat(1000)) > 10_000_000);
            assert!((100_000..1_000_000).contains(&expanded(
                signal,
                b"",
                &b"\x12\x00".repeat(1000)
            )));
        }
        let metric = [long, field(0x2a, &b"\x0a\x00".repeat(1000))].concat();
        assert!(expanded(Signal::Metrics, b"", &field(0x12, &metric)) > 10_000_000);
        assert!(
            expanded(
                Signal::Logs,
                b"",
                &field(0x12, &b"\x32\x00".repeat(100_000))
            ) > 10_000_000
        );
    }
}
