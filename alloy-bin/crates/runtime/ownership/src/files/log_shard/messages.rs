//! The questions and answers of [lookups](super::lookups), and their bytes.
//!
//! ```text
//! question: | 0 | round (u64) | key (u64) | source (u64) | has a position (u8) | delivered (i64) | announced (i64) ...
//!                             | component (u64) | component (u64) | 2 | 0 (i64) | 0 (i64) ...
//! answer:   | 1 | round (u64) | key (u64) | 0 (ask again)
//!                                         | 1 (is read)  | other key (u64)
//!                                         | 2 (state)    | its key (u64) | term (u64) | sequence (u64) | u32 + state ...
//!                                         | 3 or 4 (state of another component, which reads the file or not) | as 2
//! ```
//!
//! The previous release takes the entry of a component for a question about an unknown file. It sends none, and gets no answers
//! of the kinds 3 and 4.

use alloy_cluster::handovers::Version;
use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::saved_states::Record;
use crate::intents::Progress;

/// The most bytes of states in one answer. Further keys are asked about again.
pub(super) const ANSWER_BYTES_MAX: usize = 1 << 20;

/// A question about the source of a key that is about to start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Question {
    pub(super) key: u64,
    pub(super) source: u64,
    /// The progress of the state that the asking member has, if it has one.
    pub(super) progress: Option<Progress>,
}

/// Something that a member knows about the source of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Finding {
    /// The member cannot answer now.
    AskAgain,
    /// The member reads the source under this other key.
    IsRead(u64),
    /// The member has a state of the source.
    State(Record),
    /// The member lacks the component, and has a state of the source in one that the asking member lacks.
    Former { is_read: bool, record: Record },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Message {
    Questions {
        round: u64,
        questions: Vec<Question>,
        /// The hashes of the components of the asking member that share logs.
        components: Vec<u64>,
    },
    /// The findings by the key that was asked about. Most keys have none.
    Answer {
        round: u64,
        findings: Vec<(u64, Finding)>,
    },
}

impl Message {
    pub(super) fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        match self {
            Message::Questions {
                round,
                questions,
                components,
            } => {
                out.put_u8(0);
                out.put_u64_le(*round);
                for Question {
                    key,
                    source,
                    progress,
                } in questions
                {
                    out.put_u64_le(*key);
                    out.put_u64_le(*source);
                    out.put_u8(u8::from(progress.is_some()));
                    out.put_i64_le(progress.map_or(0, |progress| progress.delivered_ns));
                    out.put_i64_le(progress.map_or(0, |progress| progress.announced_ns));
                }
                for component in components {
                    out.put_u64_le(*component);
                    out.put_u64_le(*component);
                    out.put_u8(2);
                    out.put_bytes(0, 16);
                }
            }
            Message::Answer { round, findings } => {
                out.put_u8(1);
                out.put_u64_le(*round);
                for (key, finding) in findings {
                    out.put_u64_le(*key);
                    put_finding(&mut out, finding);
                }
            }
        }
        out.freeze()
    }

    /// Returns `None` for a message that is damaged or of an unknown kind.
    pub(super) fn decode(mut bytes: &[u8]) -> Option<Self> {
        let kind = bytes.try_get_u8().ok()?;
        let round = bytes.try_get_u64_le().ok()?;
        let mut questions = Vec::new();
        let mut components = Vec::new();
        let mut findings = Vec::new();
        while !bytes.is_empty() {
            let key = bytes.try_get_u64_le().ok()?;
            if kind == 0 {
                let source = bytes.try_get_u64_le().ok()?;
                let entry_kind = bytes.try_get_u8().ok()?;
                let delivered_ns = bytes.try_get_i64_le().ok()?;
                let announced_ns = bytes.try_get_i64_le().ok()?;
                if entry_kind == 2 {
                    components.push(key);
                    continue;
                }
                let progress = (entry_kind == 1).then_some(Progress {
                    delivered_ns,
                    announced_ns,
                });
                questions.push(Question {
                    key,
                    source,
                    progress,
                });
            } else {
                findings.push((key, take_finding(&mut bytes)?));
            }
        }
        match kind {
            0 => Some(Message::Questions {
                round,
                questions,
                components,
            }),
            1 => Some(Message::Answer { round, findings }),
            _ => None,
        }
    }
}

fn put_finding(out: &mut BytesMut, finding: &Finding) {
    match finding {
        Finding::AskAgain => out.put_u8(0),
        Finding::IsRead(key) => {
            out.put_u8(1);
            out.put_u64_le(*key);
        }
        Finding::State(record) => put_record(out, 2, record),
        Finding::Former { is_read, record } => {
            put_record(out, if *is_read { 3 } else { 4 }, record)
        }
    }
}

fn put_record(out: &mut BytesMut, kind: u8, record: &Record) {
    out.put_u8(kind);
    out.put_u64_le(record.key);
    out.put_u64_le(record.version.term);
    out.put_u64_le(record.version.sequence);
    out.put_u32_le(record.state.len() as u32);
    out.put_slice(&record.state);
}

fn take_finding(bytes: &mut &[u8]) -> Option<Finding> {
    match bytes.try_get_u8().ok()? {
        0 => Some(Finding::AskAgain),
        1 => Some(Finding::IsRead(bytes.try_get_u64_le().ok()?)),
        2 => Some(Finding::State(take_record(bytes)?)),
        kind @ (3 | 4) => Some(Finding::Former {
            is_read: kind == 3,
            record: take_record(bytes)?,
        }),
        _ => None,
    }
}

fn take_record(bytes: &mut &[u8]) -> Option<Record> {
    let key = bytes.try_get_u64_le().ok()?;
    let version = Version {
        term: bytes.try_get_u64_le().ok()?,
        sequence: bytes.try_get_u64_le().ok()?,
    };
    let length = bytes.try_get_u32_le().ok()? as usize;
    let state = Bytes::copy_from_slice(bytes.split_off(..length)?);
    Some(Record {
        key,
        version,
        state,
    })
}
