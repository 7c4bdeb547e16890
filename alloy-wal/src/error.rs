//! The errors of a log. Each one documents the state of the log after it, and the remedy.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use crate::Position;

/// The result type of this crate.
pub type Result<T> = std::result::Result<T, Error>;

/// The reason why an operation on the log failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A call to the storage failed. Staged records are still staged, and written records are still
    /// written. Repeat the call that failed, and not an `append` before it. [`Error::is_full`] tells
    /// whether missing space is the reason.
    #[error("cannot {operation} {name:?}: {source}")]
    Io {
        /// The operation that failed, as a verb.
        operation: &'static str,
        /// The file or directory of the operation.
        name: String,
        /// The error of the storage.
        source: io::Error,
    },
    /// Another process, or another log in this process, has the directory open. Nothing was
    /// changed. Stop the other one, or give this log its own directory.
    #[error("the log directory {directory:?} is in use by another log, of this or another process")]
    Locked {
        /// The directory.
        directory: String,
    },
    /// A file was written by a newer version of this crate. Nothing was changed. Run the newer
    /// version, or empty the directory if its records may be lost.
    #[error("{name:?} has format version {found}, this program reads up to version {supported}")]
    NewerVersion {
        /// The file.
        name: String,
        /// The format version of the file.
        found: u32,
        /// The newest format version that this program supports.
        supported: u32,
    },
    /// A file has the name of a file of this log, but belongs to another log. Nothing was changed.
    /// Move the file away. The log has the id in `CURSORS`, so that file may be the foreign one.
    #[error(
        "{name:?} belongs to another log (its id is {found:016x}, this log's is {expected:016x}): move it out of the \
         log's directory, or move \"CURSORS\" out if that file is the one from elsewhere"
    )]
    Foreign {
        /// The file.
        name: String,
        /// The id in the file.
        found: u64,
        /// The log's id.
        expected: u64,
    },
    /// The options contradict each other. Nothing was changed.
    #[error("invalid options: {reason}")]
    InvalidOptions {
        /// The affected options, and the condition that they must satisfy.
        reason: String,
    },
    /// A limit refused the batch, and the log is unchanged. Release records (acknowledge them, then
    /// call [`release`](crate::Wal::release)) or call [`write`](crate::Wal::write), then append
    /// again.
    #[error("the log is full: {limit} of {bytes} bytes is reached")]
    Full {
        /// The limit that was reached.
        limit: Limit,
        /// The limit in bytes.
        bytes: u64,
    },
    /// The record or batch is too large to be accepted at any time. Nothing was staged. Split it.
    #[error("{bytes} bytes are too large: at most {limit} fit")]
    TooLarge {
        /// The size of the record or batch.
        bytes: u64,
        /// The largest accepted size.
        limit: u64,
    },
    /// No consumer has this handle, or the consumer was removed.
    #[error("unknown consumer")]
    UnknownConsumer,
    /// A consumer cannot be created under this name: the name is empty or longer than 255 bytes, or
    /// there are too many consumers.
    #[error("cannot create a consumer named {name:?}: {reason}")]
    Consumer {
        /// The name.
        name: String,
        /// The reason for the refusal.
        reason: &'static str,
    },
    /// The acknowledgement is too far ahead of the oldest record that is not acknowledged. Nothing
    /// was acknowledged. Acknowledge the older records first.
    #[error("position {position} is outside of the acknowledgement window, which ends at {end}")]
    Window {
        /// The last position of the acknowledgement.
        position: Position,
        /// The exclusive end of the window.
        end: Position,
    },
    /// The acknowledgement covers records that are not written yet, so no consumer can have read
    /// them.
    #[error("position {position} is not written yet: the log ends at {written}")]
    NotWritten {
        /// The last position of the acknowledgement.
        position: Position,
        /// The written watermark.
        written: Position,
    },
    /// The log's directory is gone, or another directory is in its place, so that new records would
    /// not join the existing ones. The log accepts no more records; written records can still be
    /// read. Open the log again when the directory is back. Every other failure of the storage is
    /// temporary: the next call repeats the failed operation.
    #[error("the log has failed and must be opened again")]
    Failed(#[source] Arc<Error>),
    /// [`Log::close`](crate::Log::close) was called. Nothing was accepted. Open the log again.
    #[error("the log is closed")]
    Closed,
    /// [`Log::append_written`](crate::Log::append_written) could neither write the batch nor withdraw
    /// it, because another thread has called [`append`](crate::Wal::append) meanwhile. The batch is
    /// staged. Do not append it again: repeat [`write`](crate::Wal::write). Other logs return this
    /// whenever that write fails.
    #[error("the records {positions:?} are staged, and the next write repeats them: {source}")]
    StillStaged {
        /// The positions of the batch.
        positions: Range<Position>,
        /// The error of the write.
        source: Box<Error>,
    },
    /// `MappedStorage` refuses the directory, because a full disk could end the process with SIGBUS there.
    /// No segment was opened. Use [`FileStorage`](crate::FileStorage), or another volume.
    #[error("cannot map the segments in {directory:?}: {reason}")]
    CannotMap {
        /// The directory.
        directory: String,
        /// The promise that the file system or the kernel does not make.
        reason: String,
    },
    /// [`Appender::append`](crate::Appender::append) has put the batch into the log, but could not
    /// sync it. The next successful sync makes it durable, and appending it again doubles it. Do not
    /// save progress that depends on it before that.
    #[error("the records {positions:?} are in the log, but not durable: {source}")]
    #[non_exhaustive]
    NotDurable {
        /// The positions of the batch.
        positions: Range<Position>,
        /// The error of the sync.
        source: Box<Error>,
    },
    /// The [`Writer`](crate::Writer) of an appender was dropped, or its thread has panicked. The batch
    /// may be in the log only after a panic. Create a new appender, and run its writer.
    #[error("the writer of the appender is gone: run it on a thread (Writer::run)")]
    WriterGone,
}

/// The limit that refused a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Limit {
    /// [`Options::max_bytes`](crate::Options::max_bytes).
    Disk,
    /// [`Options::max_staged_bytes`](crate::Options::max_staged_bytes).
    Staging,
}

impl std::fmt::Display for Limit {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(match self {
            Limit::Disk => "the disk limit",
            Limit::Staging => "the staging limit",
        })
    }
}

impl Error {
    pub(crate) fn io(operation: &'static str, name: impl Into<String>, source: io::Error) -> Error {
        Error::Io {
            operation,
            name: name.into(),
            source,
        }
    }

    /// Returns true if missing space is the reason: a limit of the log is reached, or the disk or a
    /// quota is full. The same call may succeed once there is space. If it was a `write` or a `sync`, the
    /// records stay staged, and appending them again would double them.
    pub fn is_full(&self) -> bool {
        match self {
            Error::Full { .. } => true,
            Error::Io { source, .. } => {
                matches!(
                    source.kind(),
                    io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
                )
            }
            _ => false,
        }
    }

    /// Returns true if the log has failed permanently or is closed, so that it must be opened again.
    pub fn is_failed(&self) -> bool {
        matches!(self, Error::Failed(_) | Error::Closed)
    }

    /// Returns true if the directory is gone, or another file system is in its place.
    pub(crate) fn is_directory_lost(&self) -> bool {
        use io::ErrorKind::{NotADirectory, NotFound, StaleNetworkFileHandle};
        matches!(self, Error::Io { source, .. } if matches!(source.kind(), NotFound | NotADirectory | StaleNetworkFileHandle))
    }

    /// Returns true if the system lacks a resource that a new segment needs as well: space, file
    /// handles, or memory.
    pub(crate) fn is_scarcity(&self) -> bool {
        match self {
            Error::Io { source, .. } => {
                self.is_full()
                    || source.kind() == io::ErrorKind::OutOfMemory
                    || crate::storage::system::is_out_of_handles(source)
            }
            _ => false,
        }
    }
}
