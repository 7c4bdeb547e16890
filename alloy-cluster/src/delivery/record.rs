//! The records of an [`Outbox`](super::Outbox) in its logs.
//!
//! ```text
//! | version (1) | 1 if the key is shared, or 0 | key (u64, little-endian) | content ... |
//! ```
//! An empty record stands in a copy for one that needs no delivery.

use alloy_wal::Record;
use bytes::Bytes;

use super::types::{Flow, RecordHead};
use crate::Key;

const VERSION: u8 = 1;
const HEADER_BYTES: usize = 10;

/// A record on its way to the destination.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Outgoing {
    /// The key for which the record was appended.
    pub key: Key,
    /// The content.
    pub bytes: Bytes,
}

pub(super) fn encode(key: Key, is_shared: bool, content: &[u8]) -> Vec<u8> {
    [
        &[VERSION, u8::from(is_shared)],
        &key.to_le_bytes()[..],
        content,
    ]
    .concat()
}

/// Returns the head and the content of a record, or `None` if it has none.
pub(super) fn decode(record: &Record) -> Option<(RecordHead, Outgoing)> {
    let [VERSION, is_shared, key @ ..] = *record.payload.first_chunk::<HEADER_BYTES>()? else {
        return None;
    };
    let key = Key::from_le_bytes(key);
    let head = RecordHead {
        position: record.position,
        stamp_ms: record.stamp_ms,
        flow: Flow { key, part: 0 },
        is_shared: is_shared != 0,
        is_read_again: false,
    };
    let bytes = record.payload.slice(HEADER_BYTES..);
    Some((head, Outgoing { key, bytes }))
}
