//! Memory mappings of parts of a file: windows for reading, returned as [`Bytes`], and regions for
//! writing. This is the only unsafe code of the crate.
//!
//! Invariant: pages are populated before they are touched, because `madvise` returns an error where
//! an access would raise SIGBUS.
#![allow(unsafe_code)]

use std::fs::{File, TryLockError};
use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use memmap2::{Mmap, MmapOptions, MmapRaw};

/// The treatment of a window's pages after they were read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Pages {
    /// They stay in memory. There is no window beyond the process's limit of locked memory.
    Locked,
    /// The kernel may evict them, and reads them again at the next access.
    Evictable,
}

/// A counter of the living windows of one file.
#[derive(Default)]
pub(super) struct Windows {
    token: Arc<()>,
}

/// A mapped window; dropping the last `Bytes` over it unmaps it.
struct Window {
    map: Mmap,
    _token: Arc<()>,
}

impl AsRef<[u8]> for Window {
    fn as_ref(&self) -> &[u8] {
        &self.map
    }
}

impl Windows {
    /// Maps `range`, and reads its pages. Returns `None` if that is not possible (the file is shorter,
    /// the device cannot read it, or there is no memory to lock). The caller then reads a copy, which
    /// reports the reason.
    pub(super) fn map(&self, file: &File, range: Range<u64>, pages: Pages) -> Option<Bytes> {
        let length = usize::try_from(range.end.checked_sub(range.start)?).ok()?;
        // Windows enforces file locks, so the lock below would stop the log's own writes.
        if cfg!(windows) || length == 0 || file.metadata().ok()?.len() < range.end {
            return None;
        }
        // The mapping keeps the lock after the file is closed: a record may outlive its log.
        file.try_lock_shared().ok()?;
        // SAFETY: the bytes behind a `&[u8]` must not change or vanish while it lives. The log asks
        // only for bytes that it has written. It never writes them again or cuts them off, and neither it
        // nor a later log recycles the file while `alive` returns true. The pages are read before they are
        // used, so a failing device causes an error here. Two risks remain. Another program may ignore
        // the locks, and overwrite the file (wrong bytes, which no checksum detects once the record was
        // returned) or shorten it (SIGBUS). And the device may fail to read an evicted page again
        // (SIGBUS). `FileStorage` without `Options::map` excludes both.
        let map = unsafe {
            MmapOptions::new()
                .offset(range.start)
                .len(length)
                .map(file)
                .ok()?
        };
        #[cfg(target_os = "linux")]
        map.advise(memmap2::Advice::PopulateRead).ok()?;
        if pages == Pages::Locked {
            #[cfg(unix)]
            map.lock().ok()?;
        }
        Some(Bytes::from_owner(Window {
            map,
            _token: self.token.clone(),
        }))
    }

    /// Returns true if a window of the file is alive, also one of a log that had it open earlier.
    pub(super) fn alive(&self, file: &File) -> bool {
        if Arc::strong_count(&self.token) > 1 {
            return true;
        }
        let is_held = matches!(file.try_lock(), Err(TryLockError::WouldBlock));
        // A lock that stays only keeps a later log from mapping the file.
        let _ = file.unlock();
        is_held
    }
}

/// A writable mapping of a part of a file.
pub(super) struct Region {
    map: MmapRaw,
    start: u64,
}

impl Region {
    /// Maps `range`, which must lie within the file.
    pub(super) fn map(file: &File, range: Range<u64>) -> io::Result<Region> {
        let length = usize::try_from(range.end - range.start).map_err(io::Error::other)?;
        let map = MmapOptions::new()
            .offset(range.start)
            .len(length)
            .map_raw(file)?;
        Ok(Region {
            map,
            start: range.start,
        })
    }

    /// Makes the kernel load only the pages that are written, each on its own.
    pub(super) fn without_read_ahead(self) -> io::Result<Region> {
        #[cfg(unix)]
        self.map.advise(memmap2::Advice::Random)?;
        Ok(self)
    }

    /// Returns true if these bytes of the file are mapped.
    pub(super) fn covers(&self, range: Range<u64>) -> bool {
        self.start <= range.start && range.end <= self.start + self.map.len() as u64
    }

    /// Copies the bytes to this offset of the file. After an error no page was touched.
    pub(super) fn store(&mut self, bytes: &[u8], offset: u64) -> io::Result<()> {
        assert!(
            self.covers(offset..offset + bytes.len() as u64),
            "the caller has mapped the bytes"
        );
        let at = (offset - self.start) as usize;
        populate_for_writing(&self.map, at, bytes.len())?;
        // SAFETY: the target lies within the mapping, as asserted, and `&mut self` excludes other writers.
        // No reference points to it: the log never writes to the bytes of a window. The pages are present
        // and have their space on disk. If another program shortens the file during the copy, or the file
        // system shuts down, the process gets SIGBUS.
        unsafe {
            std::ptr::copy_nonoverlapping(
                bytes.as_ptr(),
                self.map.as_mut_ptr().add(at),
                bytes.len(),
            )
        };
        Ok(())
    }
}

/// Checks that the system can populate pages for writing.
pub(super) fn check_populating() -> io::Result<()> {
    populate_for_writing(&MmapOptions::new().len(1).map_anon()?.into(), 0, 1)
}

#[cfg(target_os = "linux")]
fn populate_for_writing(map: &MmapRaw, at: usize, length: usize) -> io::Result<()> {
    map.advise_range(memmap2::Advice::PopulateWrite, at, length)
}

#[cfg(not(target_os = "linux"))]
fn populate_for_writing(_map: &MmapRaw, _at: usize, _length: usize) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_shows_the_file_and_counts_as_alive_until_its_last_slice_is_dropped() {
        let file = tempfile::tempfile().expect("a temporary file");
        std::io::Write::write_all(&mut &file, &[7; 10_000]).expect("writable");
        let windows = Windows::default();
        // Without the right to lock memory there is no window, and the log reads copies.
        let Some(window) = windows.map(&file, 4100..9000, Pages::Locked) else {
            return;
        };
        assert_eq!(window, [7; 4900][..]);
        let slice = window.slice(10..20);
        drop(window);
        assert!(windows.alive(&file));
        drop(slice);
        assert!(!windows.alive(&file));
    }

    #[test]
    fn there_is_no_window_beyond_the_end_of_the_file() {
        let file = tempfile::tempfile().expect("a temporary file");
        file.set_len(100).expect("writable");
        assert!(
            Windows::default()
                .map(&file, 0..101, Pages::Evictable)
                .is_none()
        );
        assert!(
            Windows::default()
                .map(&file, 50..50, Pages::Evictable)
                .is_none()
        );
    }
}
