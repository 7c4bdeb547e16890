//! The trait [`Wal`] and the types it uses.
//!
//! Invariant: this module knows no file, no clock and no async runtime. The disk is behind
//! [`Storage`](crate::Storage); the time is passed as an argument.

use std::ops::Range;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;

use crate::wakers::thread_waker;
use crate::{Error, Result};

/// The number of a record: 64 bits, without gaps, in the order of appending. A position stays valid
/// across restarts and rotation. It is never used again for another record once any reader has seen
/// it.
pub type Position = u64;

/// The progress of the log. Every field is an exclusive end: it covers all records below that
/// position.
///
/// `released <= durable <= written <= staged` always holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Watermarks {
    /// Records below this are gone: every consumer has passed them, or a limit dropped them.
    pub released: Position,
    /// Records below this are synced to the device: they survive a power loss.
    pub durable: Position,
    /// Records below this are in the file: they survive the death of the process.
    pub written: Position,
    /// Records below this have been appended; those from `written` on are only in memory.
    pub staged: Position,
}

/// A record that was read from the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// The position of the record.
    pub position: Position,
    /// The time of appending as given by the caller, in milliseconds since the Unix epoch.
    pub stamp_ms: u64,
    /// The bytes of the record, without a copy. They stay valid when their segment is deleted.
    pub payload: Bytes,
}

/// One result of reading: a record or a gap.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Item {
    /// A record.
    Record(Record),
    /// Records that can no longer be read. A gap is data, not the end: reading continues after it.
    Gap(Gap),
}

impl Item {
    /// Returns the position at which reading continues after this item.
    pub fn next(&self) -> Position {
        match self {
            Item::Record(record) => record.position + 1,
            Item::Gap(gap) => gap.positions.end,
        }
    }
}

/// Positions that hold no readable record, with the reason.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Gap {
    /// The positions without a readable record.
    pub positions: Range<Position>,
    /// The reason for the gap.
    pub reason: GapReason,
}

/// The reason why records are gone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum GapReason {
    /// The checksum did not match, or the bytes were missing: the device lost or changed them.
    Damaged,
    /// A limit of bytes or age dropped the records before this reader reached them.
    Dropped,
    /// Every consumer had passed the records, so they were freed.
    Released,
}

/// The limits of one call to [`Wal::read`]. At least one item is returned if there is one.
#[derive(Debug, Clone, Copy)]
pub struct Read {
    /// The maximum number of items.
    pub items: usize,
    /// The maximum number of payload bytes.
    pub bytes: usize,
}

impl Default for Read {
    /// Returns limits of 256 items and 1 MiB.
    fn default() -> Self {
        Read {
            items: 256,
            bytes: 1 << 20,
        }
    }
}

/// The position at which a new consumer begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    /// The oldest record that the log holds.
    Oldest,
    /// The end of the log, after the newest record.
    Newest,
}

/// A consumer's handle in its log. It is cheap to copy, and valid until the consumer is removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct ConsumerId(pub(crate) u32);

impl ConsumerId {
    /// Returns the handle with this number, for an implementation of [`Wal`].
    pub const fn new(number: u32) -> ConsumerId {
        ConsumerId(number)
    }

    /// Returns the number of the handle.
    pub const fn number(self) -> u32 {
        self.0
    }
}

/// The progress of a consumer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Cursor {
    /// Every record below this is acknowledged. Records from here on are delivered again after a
    /// crash, except those that were acknowledged out of order and saved.
    pub acknowledged: Position,
    /// The value of `acknowledged` that is saved on disk.
    pub saved: Position,
    /// The number of records after `acknowledged` that are acknowledged out of order.
    pub ahead: u64,
    /// The number of records that this consumer has lost to a limit ([`GapReason::Dropped`]) since
    /// it was created.
    pub dropped: u64,
    /// The number of written records that are not acknowledged.
    pub lag_records: u64,
    /// The bytes on disk from `acknowledged` to the end of the log.
    pub lag_bytes: u64,
    /// The `stamp_ms` of the oldest record that is not acknowledged, if there is one. If that
    /// record is not in memory, this is the stamp of a record up to about 64 KiB before it. A read
    /// that begins at the cursor usually makes it exact to a second.
    pub oldest_stamp_ms: Option<u64>,
}

/// An entry of the list of consumers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Consumer {
    /// The consumer's handle.
    pub id: ConsumerId,
    /// The consumer's name.
    pub name: String,
    /// The consumer's progress.
    pub cursor: Cursor,
}

/// Counters and gauges for the caller to export. Counters start at zero when the log is opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Stats {
    /// The number of records appended.
    pub appended_records: u64,
    /// The number of payload bytes appended.
    pub appended_bytes: u64,
    /// The number of calls that wrote staged records to the file.
    pub writes: u64,
    /// The number of successful syncs.
    pub syncs: u64,
    /// The number of failed writes and syncs after which the records were rewritten to a new
    /// segment.
    pub storage_failures: u64,
    /// The number of records dropped by a limit, summed over all consumers.
    pub dropped_records: u64,
    /// The number of records found damaged while reading or recovering.
    pub damaged_records: u64,
    /// The number of segments that hold records.
    pub segments: u64,
    /// The bytes on disk, including spare segments and cursors.
    pub disk_bytes: u64,
    /// The maximum number of bytes on disk.
    pub limit_bytes: u64,
    /// The bytes held in memory for staging and for fast reading.
    pub memory_bytes: u64,
}

/// A log of records with durable consumers.
///
/// Three words have the same meaning everywhere: a *staged* record is in memory and is lost with
/// the process, a *written* record is in the file and survives the death of the process, a
/// *durable* record is synced and survives a power loss.
///
/// Only these calls write to the disk: [`write`](Wal::write), [`sync`](Wal::sync),
/// [`note_cursors`](Wal::note_cursors), [`save_cursors`](Wal::save_cursors),
/// [`release`](Wal::release), [`prepare`](Wal::prepare), and those that create or remove consumers.
/// Only [`read`](Wal::read) reads from the disk, and only records that are no longer in memory.
///
/// # Contract
/// 1. Positions have no gaps and follow the order in which the calls to `append` returned; a batch has consecutive
///    positions.
/// 2. `append` never waits for the disk. If a limit refuses the batch, the log is unchanged.
/// 3. When `write` returns `Ok`, every record staged before the call is written. When `sync` returns `Ok`, every record
///    staged before the call is durable.
/// 4. After a crash of the process every written record is kept; after a power loss every durable one. The kept records
///    are a prefix of the appended ones, except for gaps that are reported as such, and a batch is kept as a whole or
///    not at all.
/// 5. `read` returns written records only, in order, exactly as appended; damaged or dropped ones appear as
///    [`Item::Gap`] with their exact positions.
/// 6. A record that some consumer has not acknowledged is dropped only if a declared limit requires it. Each dropped
///    record is counted for each consumer that had not acknowledged it.
/// 7. Acknowledging is idempotent and may come out of order within a bounded window. A noted cursor survives the death
///    of the process, a saved one a power loss. Neither is ever ahead of the acknowledged records, nor of the log.
/// 8. After a failed write or sync, either the log stays usable, or every later `append`, `write` and `sync` fails. No
///    record is called written or durable unless it is.
/// 9. A waker given to `poll_watermarks` is woken when the watermarks differ from `seen`, and when the log fails.
/// 10. A [`Cursor`] has the number of written records that its consumer has not acknowledged, and the stamp of the oldest.
///
/// To implement the trait in your crate, number the consumers with [`ConsumerId::new`], and report a failure of your storage
/// as [`Error::Io`]. With the feature `testing`, `conformance::check` tests all lines but the eighth.
pub trait Wal: Send + Sync + 'static {
    /// Stages the records as one batch (all or nothing after a crash) and returns their positions.
    /// `stamp_ms` is the caller's time, used for the age of records; the log stores it and never
    /// reads a clock.
    fn append(&self, batch: &[&[u8]], stamp_ms: u64) -> Result<Range<Position>>;

    /// Writes all staged records to the file. Concurrent callers share one write. Also syncs if
    /// more bytes are unsynced than the options allow.
    ///
    /// After an error the records stay staged: repeat `write`, not `append`.
    /// [`append_written`](Wal::append_written) makes both calls.
    fn write(&self) -> Result<Watermarks>;

    /// Appends the batch and writes it. If the log or the disk is full, the call frees the records that all consumers have
    /// passed, and tries once more. [`Log::append_written`](crate::Log::append_written) also takes back a batch that it
    /// cannot write.
    ///
    /// # Errors
    /// The errors of [`append`](Wal::append) and [`write`](Wal::write). Only [`Error::StillStaged`] leaves the batch in the log.
    fn append_written(&self, batch: &[&[u8]], stamp_ms: u64) -> Result<Range<Position>> {
        let append = || {
            // While older records cannot be written, no new ones are staged.
            let watermarks = self.watermarks();
            if watermarks.written < watermarks.staged {
                self.write()?;
            }
            self.append(batch, stamp_ms)
        };
        let positions = match append() {
            // At the time 0, no record is too old.
            Err(error) if error.is_full() => self.release(0).and_then(|_| append()),
            appended => appended,
        }?;
        match self.write() {
            Ok(_) => Ok(positions),
            Err(error) => Err(Error::StillStaged {
                positions,
                source: Box::new(error),
            }),
        }
    }

    /// Writes all staged records and syncs them to the device. Concurrent callers share one sync.
    fn sync(&self) -> Result<Watermarks>;

    /// Waits until all records below `end` (the end of the range that [`append`](Wal::append)
    /// returned) are durable. The caller runs the sync for all waiting callers, unless another one
    /// is already running it.
    fn wait_durable(&self, end: Position) -> Result<Watermarks> {
        let now = self.watermarks();
        if now.durable >= end {
            Ok(now)
        } else {
            self.sync()
        }
    }

    /// Appends, and waits for room if a limit refuses the batch. This is for threads that may
    /// block. While the disk limit is reached, the call waits until another thread calls
    /// [`release`](Wal::release). It writes staged records itself, so that consumers see them.
    ///
    /// # Errors
    /// The errors of [`append`](Wal::append) except [`Error::Full`](crate::Error::Full), and those
    /// of [`write`](Wal::write).
    fn append_blocking(&self, batch: &[&[u8]], stamp_ms: u64) -> Result<Range<Position>> {
        let waker = thread_waker();
        loop {
            // Read before the attempt, so that no later change is missed.
            let seen = self.watermarks();
            match self.append(batch, stamp_ms) {
                Err(Error::Full { .. }) => {
                    self.write()?;
                    while self
                        .poll_watermarks(&mut Context::from_waker(&waker), &seen)
                        .is_pending()
                    {
                        std::thread::park();
                    }
                }
                done => return done,
            }
        }
    }

    /// Returns the current watermarks.
    fn watermarks(&self) -> Watermarks;

    /// Returns `Ready` as soon as the watermarks differ from `seen`. It works with any executor,
    /// and with a thread that has its own waker. For a log that has failed it always returns
    /// `Ready`; the next call returns the error.
    fn poll_watermarks(&self, context: &mut Context<'_>, seen: &Watermarks) -> Poll<Watermarks>;

    /// Reads written records from `from` on, up to `limit`. If the log begins after `from`, the
    /// result starts with a gap. At the end of the log the result is empty. The call may read from
    /// the disk. If the device cannot read, the call returns an error and not a gap, so that no
    /// record is given up because of a temporary outage. (`Log::read_over_unreadable` gives such
    /// records up.)
    fn read(&self, from: Position, limit: Read) -> Result<Vec<Item>>;

    /// Finds the consumer of that name, or creates it. A new consumer is durable when the call returns.
    fn consumer(&self, name: &str, start: Start) -> Result<ConsumerId>;

    /// Removes a consumer. The log no longer keeps records for it.
    fn remove_consumer(&self, id: ConsumerId) -> Result<()>;

    /// Returns all consumers.
    fn consumers(&self) -> Vec<Consumer>;

    /// Returns the progress of a consumer.
    fn cursor(&self, id: ConsumerId) -> Result<Cursor>;

    /// Marks these records as processed by the consumer. The change is only in memory until
    /// [`note_cursors`](Wal::note_cursors) or [`save_cursors`](Wal::save_cursors) is called.
    fn acknowledge(&self, id: ConsumerId, positions: Range<Position>) -> Result<()>;

    /// Returns the first position at or after `from` that the consumer has not acknowledged. A
    /// consumer continues reading there after a restart.
    fn next_unacknowledged(&self, id: ConsumerId, from: Position) -> Result<Position>;

    /// Writes all cursors to a file without a sync. They survive the death of the process; after a
    /// power loss the saved cursors may apply instead. This is one small write, cheap enough for
    /// every acknowledgement.
    fn note_cursors(&self) -> Result<()>;

    /// Saves all cursors durably. If a cursor would be ahead of the durable log, the log is synced
    /// first.
    fn save_cursors(&self) -> Result<()>;

    /// Saves the cursors, frees the records that every consumer has passed, and applies the age
    /// limit as of `now_ms`. The call needs no free space, and works while `write` fails because
    /// the disk is full. An idle [`Log`](crate::Log) writes nothing for it.
    fn release(&self, now_ms: u64) -> Result<Watermarks>;

    /// Prepares spare segments in advance. Call it now and then from a thread that may wait for the
    /// disk. After a failed write, [`Log`](crate::Log) also tests a spare, so `Ok` means that the disk takes data again.
    fn prepare(&self) -> Result<()> {
        Ok(())
    }

    /// Returns counters and gauges.
    fn stats(&self) -> Stats;

    /// Returns a number that grows when the sync of a file or directory succeeds. One call can have several of these, so the
    /// number tells a slow disk from one that hangs. The default is [`Stats::syncs`].
    fn file_syncs(&self) -> u64 {
        self.stats().syncs
    }
}

impl<W: Wal + ?Sized> Wal for Arc<W> {
    fn append(&self, batch: &[&[u8]], stamp_ms: u64) -> Result<Range<Position>> {
        (**self).append(batch, stamp_ms)
    }
    fn write(&self) -> Result<Watermarks> {
        (**self).write()
    }
    fn append_written(&self, batch: &[&[u8]], stamp_ms: u64) -> Result<Range<Position>> {
        (**self).append_written(batch, stamp_ms)
    }
    fn wait_durable(&self, end: Position) -> Result<Watermarks> {
        (**self).wait_durable(end)
    }
    fn sync(&self) -> Result<Watermarks> {
        (**self).sync()
    }
    fn watermarks(&self) -> Watermarks {
        (**self).watermarks()
    }
    fn poll_watermarks(&self, context: &mut Context<'_>, seen: &Watermarks) -> Poll<Watermarks> {
        (**self).poll_watermarks(context, seen)
    }
    fn read(&self, from: Position, limit: Read) -> Result<Vec<Item>> {
        (**self).read(from, limit)
    }
    fn consumer(&self, name: &str, start: Start) -> Result<ConsumerId> {
        (**self).consumer(name, start)
    }
    fn remove_consumer(&self, id: ConsumerId) -> Result<()> {
        (**self).remove_consumer(id)
    }
    fn consumers(&self) -> Vec<Consumer> {
        (**self).consumers()
    }
    fn cursor(&self, id: ConsumerId) -> Result<Cursor> {
        (**self).cursor(id)
    }
    fn acknowledge(&self, id: ConsumerId, positions: Range<Position>) -> Result<()> {
        (**self).acknowledge(id, positions)
    }
    fn next_unacknowledged(&self, id: ConsumerId, from: Position) -> Result<Position> {
        (**self).next_unacknowledged(id, from)
    }
    fn note_cursors(&self) -> Result<()> {
        (**self).note_cursors()
    }
    fn save_cursors(&self) -> Result<()> {
        (**self).save_cursors()
    }
    fn release(&self, now_ms: u64) -> Result<Watermarks> {
        (**self).release(now_ms)
    }
    fn prepare(&self) -> Result<()> {
        (**self).prepare()
    }
    fn stats(&self) -> Stats {
        (**self).stats()
    }
    fn file_syncs(&self) -> u64 {
        (**self).file_syncs()
    }
}
