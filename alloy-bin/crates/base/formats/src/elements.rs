//! Counts the elements of a message before it is decoded. An element may have two bytes in the message and a hundred in
//! memory, so the size of the message says little.

use crate::wire::{Field, Fields};

/// Returns an upper bound for the number of values in a JSON text.
pub fn json_elements(text: &[u8]) -> usize {
    let (mut elements, mut rest) = (1, text);
    loop {
        let quote = memchr::memchr(b'"', rest).unwrap_or(rest.len());
        elements += rest[..quote]
            .iter()
            .filter(|byte| matches!(byte, b',' | b'[' | b'{'))
            .count();
        rest = rest.get(quote + 1..).unwrap_or_default();
        loop {
            let Some(at) = memchr::memchr2(b'"', b'\\', rest) else {
                return elements;
            };
            let is_end = rest[at] == b'"';
            rest = rest
                .get(at + if is_end { 1 } else { 2 }..)
                .unwrap_or_default();
            if is_end {
                break;
            }
        }
    }
}

/// Returns an upper bound for the number of strings and messages in the first `levels` levels of a protobuf message.
pub fn protobuf_elements(message: &[u8], levels: usize) -> usize {
    if levels == 0 {
        return 0;
    }
    let inside = |(_, field)| match field {
        Field::Bytes(content) => 1 + protobuf_elements(content, levels - 1),
        _ => 0,
    };
    Fields::of(message).map_while(Result::ok).map(inside).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_counted_and_the_content_of_strings_is_not() {
        assert_eq!(
            json_elements(br#"{"a": [1, 2], "b": "x,\"{[,\\", "c": 3}"#),
            6
        );
        assert_eq!(json_elements(br#"["a,\"#), 2);
        let nested = b"\x0a\x04\x0a\x00\x0a\x00\x10\x01\x0a\x01\xff";
        assert_eq!(
            [0, 1, 2].map(|levels| protobuf_elements(nested, levels)),
            [0, 2, 4]
        );
    }
}
