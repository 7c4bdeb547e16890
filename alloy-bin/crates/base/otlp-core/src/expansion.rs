//! Estimates the memory that components need for a message.

use super::schema::{self, Kind, Message};
use alloy_formats::protobuf_elements;
use alloy_formats::telemetry::{OtlpBatch, Signal};
use alloy_formats::wire::{Field, Fields};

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

/// The memory that components may need for a message, beside the message itself.
#[derive(Debug, Clone, Copy, Default)]
pub struct Expansion {
    /// The bytes for the items and for the copies of the message.
    pub own_bytes: usize,
    /// The size of the resources, scopes and metrics if each of their items gets a copy. Only this shrinks for certain when
    /// a message is split.
    pub repeated_bytes: usize,
}

impl Expansion {
    /// Measures a message, which may be unchecked. It is read only until `own_bytes` exceeds `own_bytes_max`.
    pub fn of(signal: Signal, body: &[u8], own_bytes_max: usize) -> Self {
        let mut measure = Measure {
            own_bytes_max,
            expansion: Expansion::default(),
            largest: 0,
        };
        measure.add(schema::request(signal), body);
        measure.expansion.own_bytes += body.len() * COPIES + measure.largest * ELEMENT_BYTES;
        measure.expansion
    }

    /// Returns the memory for all forms of what the items share.
    pub fn shared_bytes(self) -> usize {
        self.repeated_bytes.saturating_mul(SHARED_COPIES)
    }

    fn bytes(self) -> usize {
        self.own_bytes.saturating_add(self.shared_bytes())
    }
}

/// Returns the bytes that components may need for a message that was checked before, beside the message itself. The resource,
/// the scope and the metric count once for each of their items, because some components copy them into each.
pub fn expanded_otlp_bytes(batch: &OtlpBatch) -> usize {
    Expansion::of(batch.signal, &batch.body, usize::MAX).bytes()
}

/// One pass over a message.
struct Measure {
    own_bytes_max: usize,
    expansion: Expansion,
    /// The highest number of elements in an item, and in what it shares.
    largest: usize,
}

impl Measure {
    /// Adds a message, and returns the number of its items.
    fn add(&mut self, message: &'static Message, bytes: &[u8]) -> usize {
        let (mut items, mut shared, mut shared_elements) = (0_usize, 0, 0);
        self.expansion.own_bytes += ITEM_BYTES;
        for field in Fields::whole(bytes).map_while(|field| field) {
            if self.expansion.own_bytes > self.own_bytes_max {
                break;
            }
            let kind = message.field(field.number).map(|known| known.kind);
            match (kind, field.value) {
                (Some(Kind::Message(inner)), Field::Bytes(inside)) if inner.is_item() => {
                    self.largest = elements(inside).max(self.largest);
                    self.expansion.own_bytes += ITEM_BYTES;
                    items += 1;
                }
                (Some(Kind::Message(inner)), Field::Bytes(inside)) if inner.has_items() => {
                    items += self.add(inner, inside);
                }
                _ => {
                    shared += field.whole.len();
                    shared_elements += elements(field.whole).max(1);
                }
            }
        }
        self.largest = shared_elements.max(self.largest);
        let repeated = items.saturating_sub(1).saturating_mul(shared);
        self.expansion.repeated_bytes = self.expansion.repeated_bytes.saturating_add(repeated);
        items
    }
}

fn elements(bytes: &[u8]) -> usize {
    if bytes.len() > SMALL_BYTES {
        protobuf_elements(bytes, super::DEPTH_MAX)
    } else {
        0
    }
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
