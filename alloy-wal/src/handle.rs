//! [`Handle`]: the file of a segment. Only the newest segments hold theirs open, so that the number
//! of open files does not grow with the backlog.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;

use crate::segment::lock;
use crate::storage::{SegmentFile, Storage};
use crate::sync::Mutex;

/// The number of durable segments whose files stay open. It covers a whole log with the default
/// options, which has 2 GiB in segments of 64 MiB.
pub(crate) const OPEN_SEGMENTS_MAX: usize = 32;

/// The file of a segment. After [`close`](Handle::close), each call opens the file for itself.
pub(crate) struct Handle {
    state: Mutex<State>,
    is_mapped: bool,
    /// True if the file has ever returned a window.
    gave_windows: AtomicBool,
}

#[derive(Clone)]
enum State {
    Open(Arc<Box<dyn SegmentFile>>),
    Closed {
        storage: Arc<dyn Storage>,
        name: Arc<str>,
    },
}

impl Handle {
    pub(crate) fn new(file: Box<dyn SegmentFile>) -> Handle {
        Handle {
            is_mapped: file.is_mapped(),
            state: Mutex::new(State::Open(Arc::new(file))),
            gave_windows: AtomicBool::new(false),
        }
    }

    pub(crate) fn is_open(&self) -> bool {
        matches!(*lock(&self.state), State::Open(_))
    }

    /// Closes the file, which has this name in the storage. IMPORTANT: the running log must have
    /// synced all its writes, because only the file that wrote them is certain to report their loss.
    pub(crate) fn close(&self, storage: &Arc<dyn Storage>, name: &str) {
        *lock(&self.state) = State::Closed {
            storage: storage.clone(),
            name: name.into(),
        };
    }

    /// Takes the file for another use. Returns `None` if a window may still show its bytes, or if
    /// it cannot be opened.
    pub(crate) fn take_for_reuse(
        &mut self,
        storage: &Arc<dyn Storage>,
        name: &str,
    ) -> Option<Box<dyn SegmentFile>> {
        // A file that is opened again need not know the windows that it gave before.
        if !self.is_open() && self.gave_windows.load(Ordering::Relaxed) {
            return None;
        }
        let file = self.file().ok()?;
        self.close(storage, name);
        Arc::into_inner(file).filter(|file| !file.has_windows())
    }

    fn file(&self) -> io::Result<Arc<Box<dyn SegmentFile>>> {
        let state = lock(&self.state).clone();
        match state {
            State::Open(file) => Ok(file),
            State::Closed { storage, name } => storage.open(&name).map(Arc::new),
        }
    }

    /// Returns true if the file was deleted. If its directory is missing too, that may be an outage.
    fn is_deleted(&self, error: &io::Error) -> bool {
        let State::Closed { storage, .. } = lock(&self.state).clone() else {
            return false;
        };
        let has_directory = || storage.list().is_ok_and(|names| !names.is_empty());
        error.kind() == io::ErrorKind::NotFound && has_directory()
    }
}

impl SegmentFile for Handle {
    fn bytes(&self) -> io::Result<u64> {
        self.file()?.bytes()
    }

    /// Reads a deleted file like an empty one, so that its records become a gap.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        match self.file() {
            Err(error) if self.is_deleted(&error) => Ok(0),
            file => file?.read_at(buffer, offset),
        }
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.file()?.write_at(bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        self.file()?.sync()
    }

    fn truncate(&self, bytes: u64) -> io::Result<()> {
        self.file()?.truncate(bytes)
    }

    fn window(&self, range: Range<u64>) -> Option<Bytes> {
        let window = self.file().ok()?.window(range)?;
        self.gave_windows.store(true, Ordering::Relaxed);
        Some(window)
    }

    fn is_mapped(&self) -> bool {
        self.is_mapped
    }
}
