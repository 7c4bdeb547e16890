//! The byte format of the messages between the owner of a log and the holder of its copy. Integers are little-endian.
//!
//! ```text
//! | version (1) | kind | copy (u64) | ...
//!   16 batch   | sequence (u64) | intent | first (u64) | from (u64) | backlog bytes (u64)
//!              | ranges (u32) | start (u64) | end (u64) ... | entry ... |
//!   17 stored  | sequence (u64) |
//!   18 refused | reason |
//!   19 inquiry |
//! entry: | 0 | for a position without a record, or | 1 | stamp (u64 ms) | length (u32) | bytes |
//! ```
//! The kinds below 16 are reports about backlogs, which use the same channel.

use std::ops::Range;

use alloy_wal::Position;
use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::types::Copied;
use crate::dispatch::backlogs::sender_state::CopyId;

const VERSION: u8 = 1;
const BATCH: u8 = 16;
const STORED: u8 = 17;
const REFUSED: u8 = 18;
const INQUIRY: u8 = 19;

/// The most positions in a batch.
pub(super) const POSITIONS_MAX: usize = 65_536;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Message {
    Batch(RecordBatch),
    Stored {
        id: CopyId,
        sequence: u64,
    },
    Refused {
        id: CopyId,
        reason: String,
    },
    /// An owner that has restarted waits for the outcome of this copy.
    Inquiry {
        id: CopyId,
    },
}

/// The next records of a log, and the progress of its delivery. Positions are those of the original.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RecordBatch {
    pub(super) id: CopyId,
    pub(super) sequence: u64,
    pub(super) intent: Intent,
    /// The positions of the copy's first record, and of the first one in this batch.
    pub(super) first: Position,
    pub(super) from: Position,
    /// The space that the undelivered records take on the owner's disk.
    pub(super) backlog_bytes: u64,
    pub(super) delivered: Vec<Range<Position>>,
    pub(super) records: Vec<Copied>,
}

/// The owner's plan for a copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Intent {
    /// The holder keeps the copy, in case the owner dies.
    Keep = 0,
    /// The holder will have to deliver the copy. More records follow.
    Give = 1,
    /// The holder adopts the copy now.
    Adopt = 2,
    /// The holder deletes the copy.
    Remove = 3,
}

impl Message {
    /// Returns true if the bytes are no report about backlogs.
    pub(super) fn is_in(bytes: &[u8]) -> bool {
        matches!(bytes, [VERSION, BATCH..=INQUIRY, ..])
    }

    pub(super) fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        let (kind, id) = match self {
            Message::Batch(batch) => (BATCH, batch.id),
            Message::Stored { id, .. } => (STORED, *id),
            Message::Refused { id, .. } => (REFUSED, *id),
            Message::Inquiry { id } => (INQUIRY, *id),
        };
        out.put_slice(&[VERSION, kind]);
        out.put_u64_le(id);
        match self {
            Message::Batch(batch) => batch.encode(&mut out),
            Message::Stored { sequence, .. } => out.put_u64_le(*sequence),
            Message::Refused { reason, .. } => out.put_slice(reason.as_bytes()),
            Message::Inquiry { .. } => {}
        }
        out.freeze()
    }

    pub(super) fn decode(mut bytes: Bytes) -> Option<Message> {
        let [_, kind] = bytes.try_get_u16().ok()?.to_be_bytes();
        let id = take(&mut bytes)?;
        match kind {
            BATCH => RecordBatch::decode(id, bytes).map(Message::Batch),
            STORED => take(&mut bytes).map(|sequence| Message::Stored { id, sequence }),
            REFUSED => {
                let reason = String::from_utf8_lossy(&bytes).into_owned();
                Some(Message::Refused { id, reason })
            }
            INQUIRY => Some(Message::Inquiry { id }),
            _ => None,
        }
    }
}

impl RecordBatch {
    /// Returns the position after the last record.
    pub(super) fn end(&self) -> Position {
        self.from + self.records.len() as u64
    }

    /// Returns the delivered positions in a copy with this many records.
    pub(super) fn delivered_in_copy(&self, records: u64) -> Vec<Range<Position>> {
        let in_copy = |position: Position| position.saturating_sub(self.first).min(records);
        let mut ranges = Vec::with_capacity(self.delivered.len());
        for range in &self.delivered {
            ranges.push(in_copy(range.start)..in_copy(range.end));
        }
        ranges.retain(|range| !range.is_empty());
        ranges
    }

    fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.sequence);
        out.put_u8(self.intent as u8);
        out.put_u64_le(self.first);
        out.put_u64_le(self.from);
        out.put_u64_le(self.backlog_bytes);
        out.put_u32_le(self.delivered.len() as u32);
        for range in &self.delivered {
            out.put_u64_le(range.start);
            out.put_u64_le(range.end);
        }
        for record in &self.records {
            let Copied::Record { stamp_ms, bytes } = record else {
                out.put_u8(0);
                continue;
            };
            out.put_u8(1);
            out.put_u64_le(*stamp_ms);
            out.put_u32_le(bytes.len() as u32);
            out.put_slice(bytes);
        }
    }

    fn decode(id: CopyId, mut bytes: Bytes) -> Option<RecordBatch> {
        let bytes = &mut bytes;
        let intents = [Intent::Keep, Intent::Give, Intent::Adopt, Intent::Remove];
        let mut batch = RecordBatch {
            id,
            sequence: take(bytes)?,
            intent: *intents.get(usize::from(bytes.try_get_u8().ok()?))?,
            first: take(bytes)?,
            from: take(bytes)?,
            backlog_bytes: take(bytes)?,
            delivered: Vec::new(),
            records: Vec::new(),
        };
        for _ in 0..bytes.try_get_u32_le().ok()? {
            batch.delivered.push(take(bytes)?..take(bytes)?);
        }
        while let Ok(tag) = bytes.try_get_u8() {
            if batch.records.len() == POSITIONS_MAX {
                return None;
            }
            if tag == 0 {
                batch.records.push(Copied::Gone);
                continue;
            }
            let stamp_ms = take(bytes)?;
            let length = bytes.try_get_u32_le().ok()? as usize;
            let bytes = (length <= bytes.len()).then(|| bytes.split_to(length))?;
            batch.records.push(Copied::Record { stamp_ms, bytes });
        }
        (batch.first <= batch.from && batch.from < u64::MAX / 2).then_some(batch)
    }
}

fn take(bytes: &mut Bytes) -> Option<u64> {
    bytes.try_get_u64_le().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::wire::recorded::{
        SESSION_0_3_0, SESSION_0_4_0, SESSION_0_5_0, SESSION_0_6_0, session,
    };

    #[test]
    fn messages_of_releases_are_read_and_written() {
        let mut messages = session(SESSION_0_3_0);
        messages.extend(session(SESSION_0_4_0));
        messages.extend(session(SESSION_0_5_0));
        messages.extend(session(SESSION_0_6_0));
        messages.retain(|received| received.kind.ends_with("#backlogs"));
        messages.retain(|received| Message::is_in(&received.bytes));
        assert_eq!(messages.len(), 61 + 44 + 74 + 47);
        for received in messages {
            let message = Message::decode(received.bytes.clone().into()).expect("readable");
            assert_eq!(message.encode(), received.bytes, "{message:?}");
        }
    }

    #[test]
    fn messages_survive_the_wire_and_a_cut_one_is_never_the_whole() {
        let record = Copied::Record {
            stamp_ms: 9,
            bytes: Bytes::from_static(b"record"),
        };
        let batch = RecordBatch {
            id: 1,
            sequence: 2,
            intent: Intent::Give,
            first: 10,
            from: 20,
            backlog_bytes: 5,
            delivered: vec![0..12, 14..40],
            records: vec![record.clone(), Copied::Gone, record],
        };
        assert_eq!(batch.delivered_in_copy(13), [0..2, 4..13]);
        let reason = "no room".to_owned();
        for message in [
            Message::Batch(batch),
            Message::Stored { id: 1, sequence: 2 },
            Message::Refused { id: 1, reason },
            Message::Inquiry { id: 1 },
        ] {
            let bytes = message.encode();
            assert!(Message::is_in(&bytes));
            assert_eq!(Message::decode(bytes.clone()).as_ref(), Some(&message));
            for length in 0..bytes.len() {
                assert_ne!(
                    Message::decode(bytes.slice(..length)).as_ref(),
                    Some(&message)
                );
            }
        }
    }
}
