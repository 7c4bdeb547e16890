//! The part of a log that belongs to traces under decision. A killed agent finds them there again.
//!
//! Spans are in the log until all traces of their record are decided, so some of them are read again although their
//! trace is done. *Marks* in the log tell which:
//!
//! ```text
//! mark: state (1 byte), ID of the trace (16), end (8, little-endian)
//! ```
//!
//! A mark is about the spans in records before `end`. The states are those of `moving.rs`; `Undecided` means here that
//! another member has the spans.

use std::any::Any;
use std::sync::Arc;

use crate::TraceId;
use crate::moving::{Entry, State};

/// The size of a mark.
pub const MARK_BYTES: usize = 25;

/// A record of the log with spans.
#[derive(Debug, Clone)]
pub struct Record {
    /// The position after the record.
    pub end: u64,
    /// The log needs the record as long as a clone of this exists.
    pub hold: Arc<dyn Any + Send + Sync>,
}

impl Default for Record {
    /// Returns the record of spans that are in no log.
    fn default() -> Self {
        Record {
            end: 0,
            hold: Arc::new(()),
        }
    }
}

/// The records of spans that leave the sampler. When the next owner has the spans, the marks have to be in the log before
/// this is dropped.
#[derive(Debug, Default)]
pub struct Kept {
    pub(crate) records: Vec<Record>,
    /// The marks of the traces.
    pub marks: Vec<u8>,
}

impl Kept {
    pub(crate) fn join(&mut self, other: Kept) {
        self.records.extend(other.records);
        self.marks.extend(other.marks);
    }
}

/// Returns the marks for the decisions that another member has sent.
pub fn marks_of(entries: &[Entry]) -> Vec<u8> {
    let mut marks = Vec::new();
    for entry in entries
        .iter()
        .filter(|entry| entry.state != State::Undecided)
    {
        put_mark(&mut marks, entry.state, entry.id, 0);
    }
    marks
}

/// Appends a mark.
pub(crate) fn put_mark(out: &mut Vec<u8>, state: State, id: TraceId, end: u64) {
    out.push(state as u8);
    out.extend(id.0);
    out.extend(end.to_le_bytes());
}

/// Reads the marks of a record. What is no mark is skipped: the spans are then decided once more.
pub(crate) fn read_marks(marks: &[u8]) -> impl Iterator<Item = (State, TraceId, u64)> {
    marks.as_chunks::<MARK_BYTES>().0.iter().filter_map(|mark| {
        let (state, rest) = mark.split_first()?;
        let (id, end) = rest.split_at(16);
        Some((
            State::of(*state)?,
            TraceId::of(id),
            u64::from_le_bytes(end.try_into().ok()?),
        ))
    })
}
