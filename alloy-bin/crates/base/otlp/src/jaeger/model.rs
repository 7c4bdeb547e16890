//! Spans of Jaeger, as both encodings have them.

use super::JaegerError;

/// Spans of one process.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Batch {
    pub(super) process: Process,
    pub(super) spans: Vec<Span>,
}

#[derive(Debug, Default, Clone, PartialEq)]
pub(super) struct Process {
    pub(super) service: String,
    pub(super) tags: Vec<Tag>,
}

pub(super) type Tag = (String, TagValue);

#[derive(Debug, Clone, PartialEq)]
pub(super) enum TagValue {
    Text(String),
    Bool(bool),
    Int(i64),
    Double(f64),
    Bytes(Vec<u8>),
}

#[derive(Debug, Default, PartialEq)]
pub(super) struct Span {
    pub(super) trace: [u8; 16],
    pub(super) id: u64,
    /// The parent in Thrift. In protobuf, it is a reference.
    pub(super) parent: u64,
    pub(super) name: String,
    pub(super) references: Vec<Reference>,
    pub(super) flags: u32,
    pub(super) start_ns: u64,
    pub(super) duration_ns: u64,
    pub(super) tags: Vec<Tag>,
    /// Events, each with its time.
    pub(super) logs: Vec<(u64, Vec<Tag>)>,
    /// The process, if it is not that of the batch.
    pub(super) process: Option<Process>,
}

/// Another span that the span refers to.
#[derive(Debug, Default, Clone, PartialEq)]
pub(super) struct Reference {
    pub(super) trace: [u8; 16],
    pub(super) span: u64,
    /// True if the span follows the other one, which does not wait for it.
    pub(super) follows: bool,
}

impl Span {
    /// Returns the span if it has IDs.
    pub(super) fn identified(self) -> Result<Self, JaegerError> {
        let has_ids = self.id != 0 && self.trace != [0; 16];
        if has_ids {
            Ok(self)
        } else {
            Err(JaegerError::NoId(self.name))
        }
    }

    /// Returns the ID of the parent, or 0: the first span of the same trace that this one is a child of, or else
    /// follows.
    pub(super) fn parent(&self) -> u64 {
        let of = |follows| {
            let mut references = self.references.iter();
            references.find(|other| other.trace == self.trace && other.follows == follows)
        };
        if self.parent != 0 {
            self.parent
        } else {
            of(false).or_else(|| of(true)).map_or(0, |other| other.span)
        }
    }
}
