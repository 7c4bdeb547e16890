//! The format in which traces under decision, and decisions, move to another member.
//!
//! ```text
//! entry: state (1 byte), ID (16), age in ms (4), length of the spans (4), spans as an OTLP message
//! ```

use std::time::Duration;

use bytes::{Buf, Bytes};

use crate::TraceId;
use crate::kept::Kept;
use alloy_formats::telemetry::{OtlpBatch, Signal};
use alloy_otlp_core::check_otlp;

/// The size of an entry without its spans.
const HEAD_BYTES: usize = 25;

/// The state of a trace that moves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    /// There is no decision.
    Undecided = 0,
    /// The trace is sampled. Its spans have been passed on.
    Sampled = 1,
    /// The trace is not sampled.
    NotSampled = 2,
}

impl State {
    pub(crate) fn of(number: u8) -> Option<Self> {
        [State::Undecided, State::Sampled, State::NotSampled]
            .get(usize::from(number))
            .copied()
    }
}

/// A message to another member.
#[derive(Debug, Default)]
pub struct Moving {
    /// The member that owns the content.
    pub member: usize,
    /// The content.
    pub content: Vec<u8>,
    /// The part of the log that belongs to it.
    pub kept: Kept,
}

/// A trace or a decision that another member has sent.
#[derive(Debug, Clone)]
pub struct Entry {
    /// The ID of the trace.
    pub id: TraceId,
    /// The decision.
    pub state: State,
    /// The time since the first span.
    pub age: Duration,
    /// The spans, if there is no decision.
    pub spans: OtlpBatch,
}

/// A trace that moves.
pub(crate) struct Moved<'m> {
    pub(crate) id: TraceId,
    pub(crate) state: State,
    /// The time since its first span.
    pub(crate) age: Duration,
    pub(crate) spans: &'m [u8],
}

/// Appends an entry.
pub(crate) fn put_moved(out: &mut Vec<u8>, moved: &Moved<'_>) {
    out.push(moved.state as u8);
    out.extend(moved.id.0);
    out.extend(
        u32::try_from(moved.age.as_millis())
            .unwrap_or(u32::MAX)
            .to_le_bytes(),
    );
    out.extend((moved.spans.len() as u32).to_le_bytes());
    out.extend_from_slice(moved.spans);
}

/// Reads and checks all entries.
pub fn read_moved(message: &Bytes) -> Result<Vec<Entry>, String> {
    let mut rest = message.clone();
    let mut all = Vec::new();
    while !rest.is_empty() {
        if rest.len() < HEAD_BYTES {
            return Err("an entry ends too early".to_owned());
        }
        let state = rest.get_u8();
        let state = State::of(state).ok_or_else(|| format!("the state {state} is unknown"))?;
        let id = TraceId::of(&rest.split_to(16));
        let age = Duration::from_millis(rest.get_u32_le().into());
        let length = rest.get_u32_le() as usize;
        if rest.len() < length {
            return Err("an entry ends too early".to_owned());
        }
        let spans =
            check_otlp(Signal::Traces, rest.split_to(length)).map_err(|error| error.to_string())?;
        all.push(Entry {
            id,
            state,
            age,
            spans,
        });
    }
    Ok(all)
}
