//! The interface to the disk, and its implementations: a directory of files that are written at offsets, synced,
//! renamed and removed. [`Log::open_on`](crate::Log::open_on) takes any [`Storage`].

// A directory of the operating system.
pub(crate) mod file;
// The same, with segments that are written and read through memory mappings.
#[cfg(feature = "mmap")]
pub(crate) mod mapped;
// The mappings; the crate's only unsafe code.
#[cfg(feature = "mmap")]
mod mmap;
// The calls that differ between operating systems.
pub(crate) mod system;

use std::io;
use std::ops::Range;

use bytes::Bytes;

pub use self::file::{Access, FileStorage};
#[cfg(feature = "mmap")]
pub use self::mapped::MappedStorage;
#[cfg(feature = "testing")]
pub use crate::faulty_storage::{Crash, FaultyStorage, Operation};
pub use crate::memory::MemoryLog;

/// A flat directory that belongs to one log.
///
/// # Contract
/// 1. Bytes for which a file's [`sync`](SegmentFile::sync) has returned `Ok` survive a power loss, under the names that
///    the last [`sync_directory`](Storage::sync_directory) made durable. Nothing else is certain to survive.
/// 2. Written bytes are visible to later reads of this process, and to later processes while the machine is running.
/// 3. `rename` replaces the target atomically.
pub trait Storage: Send + Sync + 'static {
    /// Returns the location of the storage, for messages.
    fn location(&self) -> String;

    /// Returns the names of all files.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Creates a file of `bytes` bytes and reserves its space, so that later writes within the file
    /// do not fail for lack of space, if the file system can guarantee that. An existing file of
    /// that name is replaced.
    fn create(&self, name: &str, bytes: u64, fill: Fill) -> io::Result<Box<dyn SegmentFile>>;

    /// Opens a file for reading and writing.
    fn open(&self, name: &str) -> io::Result<Box<dyn SegmentFile>>;

    /// Renames a file. An open file stays valid.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Removes a file. An open file, and windows into it, stay valid.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Makes the current names of all files durable.
    fn sync_directory(&self) -> io::Result<()>;

    /// Returns a number that is never returned twice. It salts the checksums of a segment.
    fn salt(&self) -> u64;
}

/// The way in which a new file reserves its space.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fill {
    /// Reserves the space as fast as possible; the first write to each block may cost more later.
    Reserve,
    /// Writes zeros, so that later writes do not change the file system's metadata.
    Zeros,
}

/// An open file of a [`Storage`]. Several threads may use it at once.
pub trait SegmentFile: Send + Sync {
    /// Returns the length of the file in bytes.
    fn bytes(&self) -> io::Result<u64>;

    /// Reads up to `buffer.len()` bytes at `offset`, and returns their number. It is smaller only
    /// at the end of the file.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;

    /// Writes all of `bytes` at `offset`. After an error, any part of them may have been written.
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;

    /// Makes all bytes written so far, and the length, durable. After an error the log never calls
    /// this method again: the operating system may have discarded the bytes that it could not
    /// write, and return `Ok` the next time.
    fn sync(&self) -> io::Result<()>;

    /// Shortens the file. No window that is alive reaches beyond the new end.
    fn truncate(&self, bytes: u64) -> io::Result<()>;

    /// Returns the bytes of `range` without a copy, if the storage supports it and the file is long
    /// enough. The bytes never change: the log asks only for bytes that it will not write again
    /// while the window is alive.
    fn window(&self, range: Range<u64>) -> Option<Bytes> {
        let _ = range;
        None
    }

    /// Returns true if a window of this file is alive, so that the file must not be reused.
    fn has_windows(&self) -> bool {
        false
    }

    /// Returns true if the log should read all durable records of this file through
    /// [`window`](SegmentFile::window), whatever [`Options::map`](crate::Options::map) says, and also while
    /// it appends to the file. The method must not wait for the disk.
    fn is_mapped(&self) -> bool {
        false
    }
}
