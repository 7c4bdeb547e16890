//! The records of an [`Outbox`](super::Outbox) in its logs. Integers are little-endian.
//!
//! ```text
//! | version (1) | kind | key (u64) | content ... |
//! | version (2) | kind | key (u64) | epoch (u64) | sequence (u64) | content ... |
//! | version (3) | kind | key (u64) | epoch (u64) | sequence (u64) | position (u64) | content ... |
//! ```
//! A record without an epoch has version 1. One of version 3 is never copied, so no older member reads it.
//! An empty record stands in a copy for one that needs no delivery.

use alloy_wal::Record;
use bytes::{Buf, BufMut, Bytes};

use crate::dispatch::backlogs::marks::Slot;
use crate::dispatch::dispatcher::{Flow, RecordHead};
use crate::sharding::Key;

/// A record on its way to the destination.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Outgoing {
    /// The key for which the record was appended.
    pub key: Key,
    /// The content.
    pub bytes: Bytes,
    /// The record's place in its source, if the job has used `Output::append_at`. A sink stores each record exactly once if
    /// it keeps the highest position of each key, and skips the records up to it.
    pub position: Option<u64>,
    /// The number of the key's records before this one, over all its owners. A record that is sent again has the same
    /// number.
    ///
    /// The sequence goes back with the job's progress: after a crash to the last saved one, and to 0 if no member has one,
    /// as after the loss of all folders or ten minutes without the key. Unless the source then gives the same records again,
    /// new ones get old numbers, and only their epoch tells them apart. So use the position as a mark, not the sequence.
    ///
    /// The sequence and the epoch are 0 in the records of a bare [`Outbox`](super::Outbox), and in those that `Pipeline::new` of
    /// the previous release has stored.
    pub sequence: u64,
    /// The number of the job's start that has appended the record: its time in milliseconds since 1970 plus up to
    /// a second, but always above the epoch from which it continues. After a split, records of a lower epoch can follow
    /// those of a higher one.
    pub epoch: u64,
}

impl Outgoing {
    /// Returns a record for the test of a sink. It has no position, and its sequence and epoch are 0 until you set them.
    pub fn new(key: Key, bytes: impl Into<Bytes>) -> Self {
        Header::new(Kind::Shared, key).outgoing(bytes.into())
    }
}

/// The treatment of a record when its key moves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// The key does not move.
    Unshared = 0,
    /// The records of the next owner wait for this one.
    Shared = 1,
    /// The next owner reads the record again, so only the job that has appended it has it sent.
    Replayed = 2,
    /// The record is shared, and its sequence is the time of a slot.
    Slot = 3,
}

/// The fields before the content.
#[derive(Debug, Clone, Copy)]
pub(super) struct Header {
    pub(super) kind: Kind,
    pub(super) key: Key,
    pub(super) epoch: u64,
    pub(super) sequence: u64,
    pub(super) position: Option<u64>,
}

impl Header {
    pub(super) fn new(kind: Kind, key: Key) -> Self {
        Header {
            kind,
            key,
            epoch: 0,
            sequence: 0,
            position: None,
        }
    }

    pub(super) fn encode(self, content: &[u8]) -> Vec<u8> {
        let mut record = Vec::with_capacity(34 + content.len());
        record.put_u8(1 + u8::from(self.epoch != 0) + u8::from(self.position.is_some()));
        record.put_u8(self.kind as u8);
        record.put_u64_le(self.key);
        if self.epoch != 0 {
            record.put_u64_le(self.epoch);
            record.put_u64_le(self.sequence);
        }
        if let Some(position) = self.position {
            record.put_u64_le(position);
        }
        record.put_slice(content);
        record
    }

    /// Returns the header and the content of a record, or `None` if it has none.
    pub(super) fn decode(mut bytes: &[u8]) -> Option<(Header, &[u8])> {
        let [version @ 1..=3, kind] = bytes.try_get_u16().ok()?.to_be_bytes() else {
            return None;
        };
        let kinds = [Kind::Unshared, Kind::Shared, Kind::Replayed, Kind::Slot];
        let mut header = Header::new(*kinds.get(usize::from(kind))?, bytes.try_get_u64_le().ok()?);
        if version >= 2 {
            header.epoch = bytes.try_get_u64_le().ok()?;
            header.sequence = bytes.try_get_u64_le().ok()?;
        }
        if version == 3 {
            header.position = Some(bytes.try_get_u64_le().ok()?);
        }
        Some((header, bytes))
    }

    pub(super) fn head(self, record: &Record) -> RecordHead {
        RecordHead {
            position: record.position,
            stamp_ms: record.stamp_ms,
            flow: Flow {
                key: self.key,
                part: 0,
            },
            is_shared: matches!(self.kind, Kind::Shared | Kind::Slot),
            is_read_again: false,
        }
    }

    pub(super) fn slot(self) -> Option<Slot> {
        (self.kind == Kind::Slot).then_some(Slot {
            time: self.sequence,
            items: 1,
        })
    }

    pub(super) fn outgoing(self, bytes: Bytes) -> Outgoing {
        Outgoing {
            key: self.key,
            bytes,
            position: self.position,
            sequence: self.sequence,
            epoch: self.epoch,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_of_0_3_0_is_read_and_written() {
        let record = b"\x01\x01\x07\0\0\0\0\0\0\0row";
        let (header, content) = Header::decode(record).unwrap();
        assert_eq!(
            (header.kind, header.key, content),
            (Kind::Shared, 7, &b"row"[..])
        );
        assert_eq!(header.encode(content), record);
    }
}
