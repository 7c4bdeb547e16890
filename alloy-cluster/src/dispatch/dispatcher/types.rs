//! The types that a [`Dispatcher`](super::machine::Dispatcher) takes and returns.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use alloy_wal::{ConsumerId, Position, Wal};
use bytes::Bytes;

use super::wire::POSITIONS_MAX;
use crate::dispatch::backlogs::BacklogStatus;
use crate::membership::NodeName;
use crate::sharding::Key;

/// The settings of delivery. All members should use the same values.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeliveryOptions {
    /// The longest time for which newer records wait for those of a member that is gone. Default 5 minutes.
    pub backlog_wait: Duration,
    /// True if a log that is behind has a copy on another member. Default true.
    pub copies: bool,
}

impl Default for DeliveryOptions {
    fn default() -> Self {
        DeliveryOptions {
            backlog_wait: Duration::from_secs(300),
            copies: true,
        }
    }
}

/// The properties of the caller's logs and of its way to send them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogSettings {
    /// The time for which a record may wait until a request is full.
    pub batch_wait: Duration,
    /// The time for which a record may wait for a sync.
    pub sync_interval: Duration,
    /// The space that a further log takes at least.
    pub segment_bytes: u64,
    /// False if the destination takes records in any order.
    pub is_ordered: bool,
    /// The [window](alloy_wal::Options::window) of the logs: the most records by which delivery can pass one that waits.
    pub window: u64,
}

impl LogSettings {
    /// Returns the settings of ordered logs that are sent and synced without delay.
    pub fn new(segment_bytes: u64) -> Self {
        LogSettings {
            batch_wait: Duration::ZERO,
            sync_interval: Duration::ZERO,
            segment_bytes,
            is_ordered: true,
            window: alloy_wal::Options::default().window,
        }
    }
}

/// The name of a copy of another member's log. As text, it is a valid name for a folder.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct CopyName {
    pub(super) id: u64,
    /// The position in the original of the copy's first record.
    pub(super) first: Option<Position>,
}

impl CopyName {
    /// Returns the name of a log that the caller has got by other means.
    pub fn without_original(id: u64) -> Self {
        CopyName { id, first: None }
    }

    /// Reads a name from its text.
    pub fn parse(text: &str) -> Option<Self> {
        let (id, first) = match text.split_once('-') {
            Some((id, first)) => (id, Some(first.parse().ok()?)),
            None => (text, None),
        };
        let id = u64::from_str_radix(id, 16).ok()?;
        Some(CopyName { id, first }).filter(|name| name.to_string() == text)
    }
}

impl fmt::Display for CopyName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:016x}", self.id)?;
        match self.first {
            Some(first) => write!(formatter, "-{first}"),
            None => Ok(()),
        }
    }
}

/// A log that this member has to deliver.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogName {
    /// The log to which this member appends.
    Own,
    /// A former copy, whose owner has left or died.
    Adopted(CopyName),
}

/// An open log, and the consumer that stands for the destination. A dispatcher makes no call that uses the disk.
#[derive(Clone)]
pub struct OpenLog {
    /// The log.
    pub wal: Arc<dyn Wal>,
    /// The consumer that acknowledges delivered records.
    pub consumer: ConsumerId,
}

impl fmt::Debug for OpenLog {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "OpenLog({:?})", self.wal.watermarks())
    }
}

impl OpenLog {
    /// Returns the first position, from `position` on, that is not acknowledged.
    pub(crate) fn next_undelivered(&self, position: Position) -> Position {
        self.wal
            .next_unacknowledged(self.consumer, position)
            .unwrap_or(position)
    }

    pub(crate) fn is_delivered(&self, position: Position) -> bool {
        self.next_undelivered(position) != position
    }

    pub(crate) fn end(&self) -> Position {
        self.wal.watermarks().written
    }

    pub(super) fn is_empty(&self) -> bool {
        self.next_undelivered(0) >= self.end()
    }

    pub(crate) fn cursor(&self) -> alloy_wal::Cursor {
        self.wal.cursor(self.consumer).unwrap_or_default()
    }

    /// Returns the size of this log as a copy.
    pub fn size(&self) -> CopySize {
        CopySize {
            records: self.end(),
            disk_bytes: self.wal.stats().disk_bytes,
            #[cfg(feature = "testing")]
            acknowledged: self.next_undelivered(0),
        }
    }
}

/// The size of a copy on the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct CopySize {
    pub(super) records: u64,
    pub(super) disk_bytes: u64,
    /// The number of records before the first one that is not acknowledged.
    #[cfg(feature = "testing")]
    pub(super) acknowledged: u64,
}

/// The records of a log that are delivered in their order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Flow {
    /// The key whose order is kept across members.
    pub key: Key,
    /// A part of the key that the caller sends independently of other parts, such as a tenant.
    pub part: u64,
}

/// The facts about a record that decide when it is sent, and by whom.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordHead {
    /// The record's place in its log.
    pub position: Position,
    /// The result of [`Dispatcher::stamp`](super::machine::Dispatcher::stamp) when a member accepted the record.
    pub stamp_ms: u64,
    /// The record's flow.
    pub flow: Flow,
    /// True if the key moves between members.
    pub is_shared: bool,
    /// True if the next owner of the key reads the content again from its source, so that it needs no copy.
    pub is_read_again: bool,
}

impl RecordHead {
    /// Returns true if the key's high-water mark holds for the record. Other parts of a key are not in order with it.
    pub(super) fn has_mark(&self) -> bool {
        self.is_shared && self.flow.part == 0
    }
}

/// The decision about a record that the caller has read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Admission {
    /// The caller sends the record.
    Send,
    /// The record stays on the disk until [`Dispatcher::release`](super::machine::Dispatcher::release) returns it.
    Hold,
    /// Another member sends the record, so the caller acknowledges it.
    HandedOver,
}

/// The records that a copy has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// The records that are not [read again](RecordHead::is_read_again).
    Unique,
    /// All records, because this member leaves.
    All,
}

/// The records of a log that another member has adopted or delivered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HandedOver {
    /// The position after the last of them.
    pub end: Position,
    pub(super) scope: Scope,
}

impl HandedOver {
    /// Returns true if the other member has this record.
    pub fn covers(&self, head: &RecordHead) -> bool {
        head.position < self.end && (self.scope == Scope::All || !head.is_read_again)
    }
}

/// One position of a log, as it is copied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Copied {
    /// A record, in any format that the caller can store again.
    Record {
        /// The record's stamp, which the copy keeps.
        stamp_ms: u64,
        /// The content.
        bytes: Bytes,
    },
    /// A record that the [`Scope`] leaves out.
    LeftOut,
    /// A record that is delivered or damaged.
    Gone,
}

impl Copied {
    /// Adds entries for a gap in the log, until there are `positions` or a batch is full.
    pub fn fill_gap(entries: &mut Vec<Copied>, positions: u64) {
        entries.resize(positions.min(POSITIONS_MAX as u64) as usize, Copied::Gone);
    }
}

/// A request to the caller. Requests may be carried out at the same time, in any order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Start to send the log from its first undelivered record. Each record needs its
    /// [admission](super::machine::Dispatcher::admit).
    Resume(LogName),
    /// Begin no further request for the log, wait for the answers, and forget the records in memory. Then call
    /// `handle_paused`.
    Pause {
        /// The log.
        log: LogName,
        /// True if slow requests should be given up: other members wait, or this one is cut off.
        is_urgent: bool,
    },
    /// Read some records, and call `handle_indexed`.
    Index {
        /// The log.
        log: LogName,
        /// The first position to read.
        from: Position,
    },
    /// Read about a megabyte of consecutive positions, and call `handle_read`.
    Read {
        /// The log.
        log: LogName,
        /// The first position to read.
        from: Position,
        /// The records that are wanted.
        scope: Scope,
    },
    /// Acknowledge the records that another member has adopted or delivered, as far as the log's window allows. Then call
    /// `handle_released`.
    Release {
        /// The log, which is paused.
        log: LogName,
        /// The records.
        records: HandedOver,
    },
    /// Create a copy unless it exists, write one record for each entry, and acknowledge what is delivered. An entry
    /// without content becomes an empty record, which is never sent. Then call `handle_stored`.
    Store {
        /// The copy.
        copy: CopyName,
        /// The records.
        records: Vec<Copied>,
        /// The positions in the copy of the records that its owner has delivered.
        delivered: Vec<Range<Position>>,
    },
    /// Sync a copy, and move it durably to the adopted logs. Then call `handle_adopted`.
    Adopt(CopyName),
    /// Delete a copy.
    RemoveCopy(CopyName),
    /// Delete an adopted log, which is delivered and paused.
    RemoveLog(CopyName),
    /// Send a request without records, and call `handle_probed`.
    Probe,
    /// Replace the state on the disk, and call `handle_saved`.
    Save(Bytes),
}

/// The reason why a member gives its keys and its backlog to others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Inability {
    /// Records wait for a sync, and none has succeeded for 7 s, because the disk hangs, fails or is full. Syncs that are only slow do not count.
    CannotStore,
    /// The member's records get older and older, or all its jobs keep failing, while other members deliver on time. In a
    /// pipeline, the others may also be idle.
    CannotDeliver,
}

/// The state of a member's delivery, for metrics and for people.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeliveryStatus {
    /// The number of records that wait for older ones in other logs.
    pub held_records: u64,
    /// The number of undelivered records in adopted logs.
    pub adopted_records: u64,
    /// The number of records in logs that are behind which no other member has.
    pub uncopied_records: u64,
    /// The space that the copies of other members' logs take.
    pub copy_bytes: u64,
    /// The members that hold copies of this member's logs.
    pub holders: Vec<NodeName>,
    /// The reason why a log that is behind has no copy, if copies are wanted.
    pub lack_of_copy: Option<String>,
    /// Always false. A member that starts and finds no other holds no records back.
    pub is_in_doubt: bool,
    /// The reason why this member should own no keys.
    pub inability: Option<Inability>,
    /// The other members that have a backlog.
    pub backlogs: Vec<BacklogStatus>,
    /// The number of undelivered records in this member's own and adopted logs.
    pub backlog_records: u64,
    /// The size of these records.
    pub backlog_bytes: u64,
    /// The age of the oldest of them.
    pub backlog_age: Duration,
    /// The number of them that another member has a copy of.
    pub copied_records: u64,
    /// The number of records that the sink has stored since the start. This field and the following ones are set only by a
    /// pipeline or an outbox.
    pub stored_records: u64,
    /// The number of records that the sink has refused for good.
    pub refused_records: u64,
    /// The number of records that were sent after newer ones of their key, as after a split.
    pub late_records: u64,
    /// The number of records that were found damaged, or that a limit of the log has dropped. With replay or positions,
    /// those are read again, and this is the number of records that were undelivered when their key was removed.
    pub lost_records: u64,
    /// With replay or positions, the number of records that have left the log unsent, because their job has ended or the sink
    /// had them. The next start of a job reads its undelivered records again.
    pub discarded_records: u64,
    /// The number of records that are gone with other members and their copies, as of their last reports. Each member that
    /// has had those reports counts them. The number falls if such a member returns with its disk.
    pub missing_records: u64,
    /// The number of keys that this member owns.
    pub owned_keys: u64,
    /// The number of them whose jobs wait, because a member that is out of reach may know their progress.
    pub waiting_keys: u64,
    /// The keys whose last request has failed.
    pub failing_keys: Vec<Key>,
    /// The number of keys whose jobs have returned an error or have panicked, and have not worked since.
    pub failing_jobs: u64,
    /// The longest time between the first and the last failure of such a job. A job that fails before it appends has no
    /// backlog, so alert on this and on `backlog_age`.
    pub jobs_failing_for: Duration,
    /// The number of appends that have failed, except those of jobs whose keys have moved.
    pub failed_appends: u64,
    /// The last error of the sink, of the log, of an append or of a job. It stays after they have recovered.
    pub last_error: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_text_of_a_name_is_read_as_one() {
        for text in ["00000000000000ff", "00000000000000ff-12"] {
            assert_eq!(CopyName::parse(text).unwrap().to_string(), text);
        }
        for text in ["", "ff", "00000000000000ff-", "00000000000000ff-1.old"] {
            assert_eq!(CopyName::parse(text), None, "{text}");
        }
    }
}
