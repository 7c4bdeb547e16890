//! A segmented write-ahead log with durable consumers: accept, survive, deliver.
//!
#![doc = include_str!("../README.md")]
//!
//! # Where to begin
//!
//! | type | purpose |
//! | --- | --- |
//! | [`Log`] | the log in a directory. Threads append with [`Log::append_written`] |
//! | [`Options`] | its sizes and limits |
//! | [`Appender`] | appends from async tasks |
//! | [`Reader`] | hands out the records for one consumer |
//! | [`Batch`] | some records and gaps, which the consumer acknowledges together |
//! | [`Wal`] | the trait with the remaining calls of a log, such as `sync` and `release` |
//!
//! The modules [`writing`] and [`reading`] have the arguments and results of these types, [`storage`] has the ways to the
//! disk, and [`tools`] shows what a log holds. Each of their items can also be imported from the root.
//!
//! # What survives what
//!
//! | event | staged | written | durable | noted cursors | saved cursors |
//! | --- | --- | --- | --- | --- | --- |
//! | the process dies | lost | kept | kept | kept | kept |
//! | power fails or the system crashes | lost | partly kept, in whole batches | kept | kept, older, or lost | kept |
//! | a write or sync fails | kept | kept, rewritten elsewhere | kept | kept | kept |
//! | the disk is full, read-only or fails for a while | kept, written later | kept | kept | kept | kept |
//! | bytes of a file change | kept | the record becomes a gap | the record becomes a gap | older copy | older copy |
//! | a segment is deleted, cut or zeroed | kept | its lost records become a gap | its lost records become a gap | kept | kept |
//! | `CURSORS` is lost | kept | kept | kept | lost | lost: all records are delivered again |
//!
//! After any such damage the log opens and goes on. A lost header is restored from its summary in
//! the next segment or in the cursors. If that is lost too, the file is kept as `*.damaged`.
//! [`Log::recovery`] tells what happened. Damage has two limits:
//! - If no file shows that the last records were durable, their loss looks like a torn write. Their
//!   batches are cut, no gap is reported, and their positions are used again.
//! - An older copy of `CURSORS` or `NOTES` is believed. It does not know newer consumers, nor that
//!   positions were used again after a power loss.
//!
//! Out of scope: other programs that write to the files of an open log, and two logs on one
//! directory across machines.
//!
//! # Durability levels
//!
//! The log has no clock and starts no thread, so a durability level is only a choice of which
//! methods the caller calls, and when. Nothing else changes: a record is called durable only after
//! its sync has returned.
//!
//! | level | after `append`, call | who syncs | at risk in a power loss |
//! | --- | --- | --- | --- |
//! | `None` | [`write`](Wal::write) | the operating system, or `write` | [`Options::max_unsynced_bytes`] |
//! | `Interval` | `write` | the caller's timer, with [`sync`](Wal::sync) | the records since the last sync |
//! | `Commit` | `sync` | the first caller, for all | nothing that was acknowledged |
//!
//! With `None`, `write` syncs as soon as more than [`Options::max_unsynced_bytes`] (at most a
//! segment) are unsynced, because unsynced records are kept in memory. With `Commit`, a caller can
//! also wait until [`poll_watermarks`](Wal::poll_watermarks) shows that `durable` has reached the
//! end of its batch. These calls may wait for the disk. Async tasks use an [`Appender`] instead,
//! which has the level `Commit`.
//!
//! # When the log is full
//!
//! The log itself applies [`Policy::Refuse`] and [`Policy::DropOldest`]. To block instead, a thread
//! calls [`append_blocking`](Wal::append_blocking). Async code repeats [`Appender::append`] after
//! a pause, while [`is_full`](Error::is_full) is true for its error (`examples/durable_queue_tokio.rs`
//! in this package).
//!
//! # When the disk is full, read-only or fails
//!
//! Nothing is lost, and the log need not be opened again: records that one call could not write are
//! written by the next call that can. [`is_full`](Error::is_full) tells whether missing space is
//! the reason for an error. Opening, reading, acknowledging, noting and saving cursors and
//! [`release`](Wal::release) need no free byte. So call `release` even while `write` fails: it may
//! free the space that `write` needs. The log fails permanently only if its directory is gone
//! ([`Error::Failed`]).
//!
//! A failed `write` leaves its records staged, so repeat only the `write`, or take them back with
//! [`Log::withdraw_staged`]. [`Log::append_written`] appends and writes or does neither, so it can be
//! repeated after any failure of the disk.
//!
//! # Memory
//!
//! The log's use of memory does not depend on its length, except for 24 bytes for each 64 KiB that
//! were read or written since it was opened (0.04 % of them, so at most 0.8 MiB for a log of 2
//! GiB):
//! - staged records: [`Options::max_staged_bytes`];
//! - written records, and memory kept for new ones: [`Options::max_unsynced_bytes`] +
//!   [`Options::cache_bytes`], and 24 bytes for each record in both;
//! - readers that are behind the cache: 3 MiB each for the last eight, and the records that the
//!   caller still holds;
//! - consumers: 16 bytes for each range acknowledged out of order, at most `window` / 2 ranges
//!   each.
//!
//! # Files that change below a running log
//!
//! The log holds the newest 32 segments open, and those with records that are not durable. It opens
//! an older one for each read. So a deleted segment stays readable if it is open, and becomes a
//! [`Gap`] otherwise. A segment that is shortened or overwritten becomes a gap too, because reads
//! copy and check the bytes. Only with
//! `MappedStorage` or [`Options::map`] can a file that is shortened while it is in use end the process
//! with SIGBUS, so neither is the default.
//!
//! # The files
//!
//! ```text
//! LOCK                       held while the log is open
//! CURSORS                    two slots: the position of every consumer, and the end of the durable log
//! NOTES                      the same, newer but never synced: survives the process, but not a power loss
//! 00000000000000000007.wal   a segment; the name is its number
//! segment.new                a segment that has no name yet
//! 00000000000000000005.wal.damaged   a segment without a header; the log neither reads nor removes it
//! spare-3                    a prepared segment without records
//!
//! a segment:   | header block | frame | frame | ...                     | unused |
//!              0           4096
//! a frame:     | crc32 | length, kind | ordinal | stamp | payload, padded to 8 |
//!              0       4              8         12      16
//!
//! a torn tail: | frame | frame | fra.... | 000000    a write that a power loss interrupted
//!                              ^ the log ends here: the file is shortened, the next write opens a new segment
//! rot:         | frame | fr#me | frame   | 000000    bytes that changed later
//!                      ^ a gap of one position: intact frames follow, or a mark or CURSORS shows that it was durable
//! ```
//!
//! A batch lies in one segment; its frames tell which record is the first and which the last. Every
//! write begins with a *mark*, which holds the durable watermark of that moment. It distinguishes a
//! durable record that has rotted from a write that was torn.
//!
//! # The crate
//!
//! | file | purpose |
//! | --- | --- |
//! | `wal.rs` | the trait, and the types it uses |
//! | `reader.rs` | the loop of a consumer: read a batch, acknowledge it, wait for the next |
//! | `appender.rs` | appending from async tasks, through a thread of the caller |
//! | `log.rs`, `accepting.rs`, `commit.rs`, `rewrite.rs`, `read.rs`, `housekeeping.rs`, `draining.rs`, `closing.rs` | the log on disk |
//! | `staging.rs`, `pool.rs` | records that are not yet on disk, recently written records, and their memory |
//! | `segment.rs`, `frame.rs`, `segment_reader.rs`, `segment_reader/seek.rs` | the format on disk, and its reader |
//! | `handle.rs` | the file of a segment, which is closed when the segment is old |
//! | `recovery.rs`, `recovery/headers.rs` | opening the files of a directory as a log |
//! | `consumer.rs`, `cursors.rs`, `cursors/notes.rs` | consumers, and their two files |
//! | `retention.rs` | limits by size and age |
//! | `options.rs`, `builder.rs`, `error.rs`, `wakers.rs`, `sync.rs` | options, errors, waiting tasks, locks |
//! | `inspection.rs` | a read-only view of a log for tools, whether the log is open or not |
//! | `memory.rs` | an implementation of the trait without a disk |
//! | `storage.rs`, `storage/` | the interface to the disk, with system calls or memory mappings |
//! | `faulty_storage.rs`, `conformance.rs` | feature `testing`: a disk with seeded faults, and tests of the contract |
#![cfg_attr(docsrs, feature(doc_cfg))]
#![warn(missing_debug_implementations)]
#![cfg_attr(not(feature = "mmap"), forbid(unsafe_code))]
#![cfg_attr(feature = "mmap", deny(unsafe_code))]

mod builder;
mod error;
mod options;
mod wal;

mod accepting;
mod appender;
mod closing;
mod commit;
mod draining;
mod housekeeping;
mod log;
mod read;
mod rewrite;

mod frame;
mod handle;
mod pool;
mod recovery;
mod segment;
mod segment_reader;
mod staging;

mod consumer;
mod cursors;
mod reader;
mod retention;
mod sync;
mod wakers;

mod inspection;
mod memory;
pub mod storage;

#[cfg(feature = "testing")]
pub mod conformance;
#[cfg(feature = "testing")]
mod faulty_storage;

pub use appender::Appender;
pub use error::{Error, Result};
pub use log::Log;
pub use options::Options;
pub use reader::{Batch, Reader};
pub use wal::Wal;

#[doc(no_inline)]
pub use self::{reading::*, storage::*, tools::*, writing::*};

/// The details of opening a log and appending to it.
pub mod writing {
    pub use crate::appender::Writer;
    pub use crate::builder::LogBuilder;
    pub use crate::error::Limit;
    pub use crate::options::Policy;
    pub use crate::wal::{Position, Watermarks};
}

/// Records, gaps, and the places of consumers.
pub mod reading {
    pub use crate::wal::{Consumer, ConsumerId, Cursor, Gap, GapReason, Item, Read, Record, Start};
}

/// The counters of a log, the report of its recovery, and a read-only view of its files.
pub mod tools {
    pub use crate::inspection::{
        ConsumerEntry, CursorsState, Inspection, SegmentEntry, SegmentReport, SegmentState,
    };
    pub use crate::recovery::Recovery;
    pub use crate::wal::Stats;
}
