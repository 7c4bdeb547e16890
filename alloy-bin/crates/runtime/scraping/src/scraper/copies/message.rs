//! The message with copies of series. Numbers are little-endian.
//!
//! ```text
//! message: version (1 byte), text (the sender's name), then any number of entries
//! entry:   text (the series), text (the keys of the targets that have them, 8 bytes each)
//! text:    length (4 bytes), content
//! ```
//!
//! An entry without series withdraws the copies of its targets. In the messages of `replaced.rs`, a time follows each key.

use std::collections::HashMap;

use bytes::{Buf as _, Bytes};

const VERSION: u8 = 1;
/// The size after which a message gets no further entry.
const MESSAGE_BYTES: usize = 1 << 20;

/// The series of some targets.
#[derive(Debug, PartialEq)]
pub(super) struct Entry {
    pub(super) series: Bytes,
    pub(super) keys: Vec<u64>,
}

/// Returns the messages for the series of these keys. Targets that run the same program share an entry.
pub(super) fn encode(sender: &str, copies: &HashMap<u64, Bytes>) -> Vec<Vec<u8>> {
    encode_numbers(sender, copies.iter().map(|(key, series)| (*key, series)))
}

/// Does the same for any numbers. Those with the same series keep their order.
pub(super) fn encode_numbers<'a>(
    sender: &str,
    numbers: impl Iterator<Item = (u64, &'a Bytes)>,
) -> Vec<Vec<u8>> {
    let mut keys_of: HashMap<&[u8], Vec<u8>> = HashMap::new();
    for (key, series) in numbers {
        keys_of.entry(series).or_default().extend(key.to_le_bytes());
    }
    let mut messages: Vec<Vec<u8>> = Vec::new();
    for (series, keys) in keys_of {
        let mut message = messages
            .pop_if(|last| last.len() < MESSAGE_BYTES)
            .unwrap_or_else(|| {
                let mut head = vec![VERSION];
                put_text(&mut head, sender.as_bytes());
                head
            });
        put_text(&mut message, series);
        put_text(&mut message, &keys);
        messages.push(message);
    }
    messages
}

/// Returns the sender and the entries, or `None` if the message has another format.
pub(super) fn decode(mut message: Bytes) -> Option<(String, Vec<Entry>)> {
    if message.try_get_u8().ok()? != VERSION {
        return None;
    }
    let sender = String::from_utf8(take_text(&mut message)?.into()).ok()?;
    let mut entries = Vec::new();
    while !message.is_empty() {
        let (series, keys) = (take_text(&mut message)?, take_text(&mut message)?);
        let (keys, _) = keys.as_chunks();
        let keys = keys.iter().copied().map(u64::from_le_bytes).collect();
        entries.push(Entry { series, keys });
    }
    Some((sender, entries))
}

fn put_text(out: &mut Vec<u8>, text: &[u8]) {
    out.extend((text.len() as u32).to_le_bytes());
    out.extend_from_slice(text);
}

fn take_text(message: &mut Bytes) -> Option<Bytes> {
    let length = message.try_get_u32_le().ok()? as usize;
    (length <= message.len()).then(|| message.split_to(length))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_series_are_sent_once_and_a_cut_message_is_refused() {
        let series = Bytes::from_static(b"series");
        let copies = HashMap::from([(7, series.clone()), (8, series.clone())]);
        let message = Bytes::from(encode("anna", &copies).concat());
        let (sender, mut entries) = decode(message.clone()).unwrap();
        entries[0].keys.sort_unstable();
        let keys = vec![7, 8];
        assert_eq!((&*sender, entries), ("anna", vec![Entry { series, keys }]));
        assert!(decode(message.slice(..message.len() - 1)).is_none());
    }
}
