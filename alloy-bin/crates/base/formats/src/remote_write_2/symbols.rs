//! A table of the strings in one message, without duplicates.

use std::hash::{BuildHasher, RandomState};

use twox_hash::XxHash3_64;

use crate::proto::write_v2::request;
use crate::protobuf::put_bytes;
use crate::protobuf::tag::delimited;

/// The initial number of hash slots. It is enough for a small message, and the table grows when
/// necessary.
const SLOTS_MIN: usize = 256;

/// A symbol table that is being built. The reference of a string is its index in the table.
pub(crate) struct Symbols {
    /// The encoded field, string by string.
    encoded: Vec<u8>,
    /// The start of each string in `encoded`, and its length.
    spans: Vec<(u32, u32)>,
    /// A hash table with open addressing. A slot contains a reference plus one, or 0 if it is free.
    /// At most half of the slots are used.
    slots: Vec<u32>,
    /// A random seed, so that nobody can choose labels that collide.
    seed: u64,
}

impl Symbols {
    /// Returns a table with the empty string, whose reference is 0.
    pub(crate) fn new() -> Self {
        let (slots, seed) = (vec![0; SLOTS_MIN], RandomState::new().hash_one(0));
        let mut symbols = Symbols {
            encoded: Vec::new(),
            spans: Vec::new(),
            slots,
            seed,
        };
        symbols.reference(b"");
        symbols
    }

    /// Returns the reference of the string, and adds the string if it is new.
    pub(crate) fn reference(&mut self, text: &[u8]) -> u32 {
        let mut slot = self.slot(text);
        while let Some(reference) = self.slots[slot].checked_sub(1) {
            if self.text(reference) == text {
                return reference;
            }
            slot = (slot + 1) & (self.slots.len() - 1);
        }
        let reference = self.spans.len() as u32;
        put_bytes(&mut self.encoded, delimited(request::SYMBOLS), text);
        self.spans
            .push(((self.encoded.len() - text.len()) as u32, text.len() as u32));
        self.slots[slot] = reference + 1;
        if self.spans.len() * 2 > self.slots.len() {
            self.grow();
        }
        reference
    }

    /// Returns the number of strings.
    pub(crate) fn len(&self) -> usize {
        self.spans.len()
    }

    /// Returns the string with this reference.
    pub(crate) fn text(&self, reference: u32) -> &[u8] {
        let (start, length) = self.spans[reference as usize];
        &self.encoded[start as usize..][..length as usize]
    }

    /// Returns the encoded table.
    pub(super) fn into_encoded(self) -> Vec<u8> {
        self.encoded
    }

    fn slot(&self, text: &[u8]) -> usize {
        XxHash3_64::oneshot_with_seed(self.seed, text) as usize & (self.slots.len() - 1)
    }

    fn grow(&mut self) {
        self.slots = vec![0; self.slots.len() * 2];
        for reference in 0..self.spans.len() as u32 {
            let mut slot = self.slot(self.text(reference));
            while self.slots[slot] != 0 {
                slot = (slot + 1) & (self.slots.len() - 1);
            }
            self.slots[slot] = reference + 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::Fields;

    #[test]
    fn each_text_is_there_once_and_keeps_its_reference() {
        let mut symbols = Symbols::new();
        let texts: Vec<String> = (0..5_000).map(|number| format!("text {number}")).collect();
        let first: Vec<u32> = texts
            .iter()
            .map(|text| symbols.reference(text.as_bytes()))
            .collect();
        assert_eq!(first, Vec::from_iter(1..=5_000));
        let again: Vec<u32> = texts
            .iter()
            .map(|text| symbols.reference(text.as_bytes()))
            .collect();
        assert_eq!((first, symbols.reference(b"")), (again, 0));
        let encoded = symbols.into_encoded();
        let written: Vec<&[u8]> = Fields::of(&encoded)
            .map(|field| field.and_then(|(_, text)| text.bytes()).expect("a text"))
            .collect();
        assert_eq!(written.len(), 5_001);
        assert!(
            written[0].is_empty()
                && written[1..]
                    .iter()
                    .copied()
                    .eq(texts.iter().map(String::as_bytes))
        );
    }
}
