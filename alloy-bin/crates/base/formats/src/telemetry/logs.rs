//! A batch of log lines, grouped by stream.

use std::sync::Arc;

use bytes::Bytes;

use super::Labels;

/// Lines that are delivered together. Batches of the same lane are delivered in the order in which
/// they were created.
#[derive(Debug, Clone, Default)]
pub struct LogBatch {
    /// The lines, grouped by label set.
    pub streams: Vec<LogStream>,
    /// The lane, which determines the order of delivery: the key of the file or target that the
    /// lines come from.
    pub lane: u64,
    /// The time at which the source read the lines, in nanoseconds since the Unix epoch. Components
    /// use it as the current time. A batch of a file that is read again after a crash has the same
    /// time, so the result is the same.
    pub taken_ns: i64,
    /// The origin of the lines, if other nodes may read them, too. Code that creates a new batch
    /// from these lines has to pass it on.
    pub origin: Option<Origin>,
}

/// The origin of lines that another node may have to read again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Origin {
    /// The component that read the lines.
    pub component: Arc<str>,
    /// The key of the file, which determines its owner.
    pub key: u64,
    /// The number of the ownership period in which the lines were read.
    pub tenure: u64,
    /// The number of the batch within the ownership period, counted from 0.
    pub sequence: u64,
    /// The timestamp of the first line. It increases from batch to batch of a key, even if the
    /// reader changes.
    pub base_ns: i64,
    /// The data that is necessary to read the same batch again, in the component's own encoding.
    pub batch: Bytes,
}

/// The lines of one label set, oldest first.
#[derive(Debug, Clone)]
pub struct LogStream {
    /// The labels of the stream.
    pub labels: Labels,
    /// The lines of the stream.
    pub entries: Vec<LogEntry>,
}

/// The label that names the tenant of a stream. It is not sent as a label, but as a header of the
/// request.
pub const TENANT_LABEL: &str = "__tenant_id__";

/// One line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogEntry {
    /// Nanoseconds since the Unix epoch.
    pub timestamp_ns: i64,
    /// The line in UTF-8 without its line break. It is a slice of the buffer into which it was
    /// read.
    pub line: Bytes,
    /// Labels of this line alone: Loki's structured metadata.
    pub metadata: Option<Labels>,
}

impl LogEntry {
    /// Returns a line without metadata.
    pub fn new(timestamp_ns: i64, line: impl Into<Bytes>) -> Self {
        LogEntry {
            timestamp_ns,
            line: line.into(),
            metadata: None,
        }
    }
}

impl LogBatch {
    /// Returns a new batch with lines of this batch.
    pub fn with_streams(&self, streams: Vec<LogStream>) -> LogBatch {
        LogBatch {
            streams,
            lane: self.lane,
            taken_ns: self.taken_ns,
            origin: self.origin.clone(),
        }
    }

    /// Returns the number of lines.
    pub fn len(&self) -> usize {
        self.streams.iter().map(|stream| stream.entries.len()).sum()
    }

    /// Returns true if there are no lines.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}
