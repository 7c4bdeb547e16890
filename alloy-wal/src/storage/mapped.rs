//! A log's directory whose segments are written and read through memory mappings, and the check that
//! its file system allows this.

use std::fs::File;
use std::io::{self, Seek, SeekFrom};
use std::ops::Range;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;

use super::file::{FileStorage, OpenFile};
use super::mmap::{self, Pages, Region};
use super::{Fill, SegmentFile, Storage};
use crate::cursors::{CURSORS, NOTES};
use crate::{Error, Result};

/// The number of bytes that are mapped at once for writing. Mapped pages count as resident memory of
/// the process, so this is far less than a segment.
const REGION_BYTES: u64 = 2 << 20;
/// Smaller writes turn read-ahead off. It loads large folios, and a store makes a whole folio dirty: with a
/// sync after each 8 KiB, the device would write 65 times as much.
const SMALL_WRITE_BYTES: usize = 256 << 10;

/// A directory whose preallocated segments are written and read through memory mappings. Records
/// that are read are slices of the page cache: nothing is copied.
///
/// The files are those of [`FileStorage`], and either storage continues the log of the other. Pages are
/// populated before they are touched, so a full disk, a block that cannot be read and a shortened
/// file cause an error or a gap.
///
/// # Risks
/// The process ends with SIGBUS if, during a write or while it holds a record that it has read,
/// another program shortens the segment, the device fails or the file system shuts down. A held record
/// changes if another program overwrites its segment. `FileStorage` has none of these risks.
///
/// ```
/// use std::sync::Arc;
/// use alloy_wal::{Error, Log, MappedStorage, Options};
///
/// # let directory = tempfile::tempdir()?;
/// let log = match MappedStorage::open(directory.path()) {
///     Ok(storage) => Log::open_on(Arc::new(storage), Options::default())?,
///     Err(Error::CannotMap { .. }) => Log::open(directory.path(), Options::default())?,
///     Err(error) => return Err(error.into()),
/// };
/// log.append_written(&[b"one"], 0)?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct MappedStorage(FileStorage);

impl MappedStorage {
    /// Creates the directory if it is missing, and locks it, like [`FileStorage::open`].
    ///
    /// # Errors
    /// The errors of [`FileStorage::open`] and [`new`](MappedStorage::new).
    pub fn open(directory: impl AsRef<Path>) -> Result<MappedStorage> {
        MappedStorage::new(FileStorage::open(directory)?)
    }

    /// Maps the segments of a directory that is already open.
    ///
    /// # Errors
    /// [`Error::CannotMap`] unless the directory is on ext4, XFS or tmpfs, under Linux 5.14 or later.
    pub fn new(files: FileStorage) -> Result<MappedStorage> {
        match check_system(files.handle()) {
            Ok(()) => Ok(MappedStorage(files)),
            Err(reason) => Err(Error::CannotMap {
                directory: files.location(),
                reason,
            }),
        }
    }
}

impl Storage for MappedStorage {
    fn location(&self) -> String {
        self.0.location()
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.0.list()
    }

    fn create(&self, name: &str, bytes: u64, fill: Fill) -> io::Result<Box<dyn SegmentFile>> {
        Ok(map_segment(name, self.0.create_file(name, bytes, fill)?))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn SegmentFile>> {
        Ok(map_segment(name, self.0.open_file(name)?))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.0.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.0.remove(name)
    }

    fn sync_directory(&self) -> io::Result<()> {
        self.0.sync_directory()
    }

    fn salt(&self) -> u64 {
        self.0.salt()
    }
}

/// Wraps every file except those of the cursors, whose small writes would gain nothing.
fn map_segment(name: &str, plain: OpenFile) -> Box<dyn SegmentFile> {
    if name.starts_with(CURSORS) || name.starts_with(NOTES) {
        return Box::new(plain);
    }
    Box::new(MappedFile {
        plain,
        region: Mutex::new(None),
    })
}

struct MappedFile {
    plain: OpenFile,
    /// The mapping of the last write, until the next sync. So only segments with unsynced records have one.
    region: Mutex<Option<Region>>,
}

impl MappedFile {
    fn region(&self) -> MutexGuard<'_, Option<Region>> {
        self.region.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Copies the bytes into the mapping. After an error no page was touched.
    fn store(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let mut region = self.region();
        let end = offset.saturating_add(bytes.len() as u64);
        // IMPORTANT: the file may have been shortened. The kernel discards bytes that are stored in the
        // rest of its last page, without a signal.
        let file_bytes = (&self.plain.file).seek(SeekFrom::End(0))?;
        if end > file_bytes {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let region = match region.take().filter(|last| last.covers(offset..end)) {
            Some(last) => region.insert(last),
            None => {
                let range = offset..end.max(offset + REGION_BYTES).min(file_bytes);
                let next = Region::map(&self.plain.file, range)?;
                region.insert(if bytes.len() < SMALL_WRITE_BYTES {
                    next.without_read_ahead()?
                } else {
                    next
                })
            }
        };
        region.store(bytes, offset)
    }
}

impl SegmentFile for MappedFile {
    fn bytes(&self) -> io::Result<u64> {
        self.plain.bytes()
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.plain.read_at(buffer, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        // A mapping does not tell why it has no page. A write does: the disk is full, read-only or fails.
        self.store(bytes, offset)
            .or_else(|_| self.plain.write_at(bytes, offset))
    }

    fn sync(&self) -> io::Result<()> {
        // The sync protects the written pages again, so their mapping would save the next write nothing.
        *self.region() = None;
        self.plain.sync()
    }

    fn truncate(&self, bytes: u64) -> io::Result<()> {
        let mut region = self.region();
        *region = None;
        self.plain.truncate(bytes)
    }

    fn window(&self, range: Range<u64>) -> Option<Bytes> {
        self.plain
            .windows
            .map(&self.plain.file, range, Pages::Evictable)
    }

    fn has_windows(&self) -> bool {
        self.plain.has_windows()
    }

    fn is_mapped(&self) -> bool {
        true
    }
}

/// Checks that a full disk is an error before a page is touched. Otherwise returns the reason.
#[cfg(target_os = "linux")]
fn check_system(directory: &File) -> std::result::Result<(), String> {
    let found = rustix::fs::fstatfs(directory);
    check_file_system(
        found
            .map_err(|error| format!("its file system is unknown: {error}"))?
            .f_type as u32,
    )?;
    mmap::check_populating().map_err(|error| {
        format!(
            "the kernel cannot populate pages before they are written, as Linux 5.14 and later do: {error}"
        )
    })
}

#[cfg(not(target_os = "linux"))]
fn check_system(_directory: &File) -> std::result::Result<(), String> {
    mmap::check_populating()
        .map_err(|_| "only Linux can populate pages before they are written".into())
}

/// Accepts the file systems that overwrite preallocated blocks in place. Others need new space for
/// each write, also for a page that was written back just after it was populated. The numbers are those
/// of statfs(2).
#[cfg(target_os = "linux")]
fn check_file_system(magic: u32) -> std::result::Result<(), String> {
    const EXT4: u32 = 0xef53;
    const XFS: u32 = 0x5846_5342;
    const TMPFS: u32 = 0x0102_1994;
    let name = match magic {
        EXT4 | XFS | TMPFS => return Ok(()),
        0x9123_683e => "Btrfs".into(),
        0x2fc1_2fc1 => "ZFS".into(),
        0x794c_7630 => "overlayfs".into(),
        0x6969 => "NFS".into(),
        0x6573_5546 => "FUSE".into(),
        other => format!("type {other:#x}"),
    };
    Err(format!(
        "its file system ({name}) cannot promise space for a write to a preallocated file; ext4, XFS and tmpfs can"
    ))
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn file_systems_that_may_copy_on_write_are_refused_by_name() {
        assert_eq!(check_file_system(0xef53), Ok(()));
        for (magic, name) in [
            (0x9123_683e, "Btrfs"),
            (0x794c_7630, "overlayfs"),
            (0x1234, "type 0x1234"),
        ] {
            assert!(check_file_system(magic).expect_err(name).contains(name));
        }
    }

    #[test]
    fn writes_go_through_a_bounded_mapping_that_ends_with_a_sync() {
        let plain = OpenFile::new(tempfile::tempfile().expect("a temporary file"));
        plain.truncate(3 * REGION_BYTES).expect("writable");
        let file = MappedFile {
            plain,
            region: Mutex::new(None),
        };
        for offset in [4099, REGION_BYTES + 4090, 17, 3 * REGION_BYTES - 20] {
            file.write_at(&[7; 20], offset).expect("writable");
            let covers = |range| file.region().as_ref().expect("mapped").covers(range);
            assert!(covers(offset..offset + 20) && !covers(offset..offset + REGION_BYTES + 1));
            let mut read = [1; 21];
            assert_eq!(file.read_at(&mut read, offset - 1).expect("readable"), 21);
            assert_eq!((read[0], &read[1..]), (0, &[7; 20][..]));
        }
        file.sync().expect("the disk works");
        assert!(file.region().is_none());
    }
}
