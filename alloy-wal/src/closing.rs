//! Ends a log in an orderly way, while other threads may still use it.

use std::io;
use std::sync::Arc;

use crate::commit::Baton;
use crate::log::{Log, State};
use crate::segment::lock;
use crate::storage::{Fill, SegmentFile, Storage};
use crate::wakers;
use crate::{Error, Result, Wal};

/// How far a log has been closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Closing {
    /// The log accepts records.
    Open,
    /// The log accepts no more records, and writes those that it has.
    Finishing,
    /// The log has given its directory back.
    Closed,
}

impl State {
    /// Checks that the log can write.
    pub(crate) fn check(&self) -> Result<()> {
        self.check_not_closed()?;
        self.failed
            .as_ref()
            .map_or(Ok(()), |error| Err(Error::Failed(error.clone())))
    }

    /// Checks that the log accepts new records.
    pub(crate) fn check_open(&self) -> Result<()> {
        if self.closing != Closing::Open {
            return Err(Error::Closed);
        }
        self.check()
    }

    /// Checks that the directory still belongs to this log. A log that has failed passes.
    pub(crate) fn check_not_closed(&self) -> Result<()> {
        if self.closing == Closing::Closed {
            Err(Error::Closed)
        } else {
            Ok(())
        }
    }
}

impl Log {
    /// Syncs all records, saves the cursors, and frees the unused part of the last segment, so that
    /// the next opening has nothing to scan. The log can still be used; the next write opens a new
    /// segment.
    ///
    /// # Errors
    /// The errors of [`sync`](Wal::sync) and [`save_cursors`](Wal::save_cursors).
    pub fn finish(&self) -> Result<()> {
        self.sync()?;
        self.save_cursors()?;
        self.shorten_active()
    }

    /// [Finishes](Log::finish) the log and gives its directory back, so that it can be opened again.
    ///
    /// Other threads may still use the log. Those that wait for a change are woken, and every later
    /// call that needs the disk returns [`Error::Closed`]. Closing a closed log does nothing.
    ///
    /// # Errors
    /// The errors of [`finish`](Log::finish); the log is closed nevertheless.
    pub fn close(&self) -> Result<()> {
        {
            let mut state = self.lock();
            if state.closing == Closing::Closed {
                return Ok(());
            }
            state.closing = Closing::Finishing;
        }
        let finished = self.finish();
        self.give_directory_back();
        finished
    }

    /// Waits for the calls that write, and lets no other one begin.
    fn give_directory_back(&self) {
        let mut cursors = lock(&self.cursor_file);
        let mut notes = lock(&self.notes);
        // A log that has failed has no batons to give, and nobody writes to it.
        let sync = self.take_baton(Baton::Sync, |_| false);
        let write = self.take_baton(Baton::Write, |_| false);
        let mut state = self.lock();
        state.closing = Closing::Closed;
        state.active = None;
        state.segments.clear();
        state.dirty.clear();
        state.spares.clear();
        state.freed.clear();
        let woken = state.wakers.take();
        drop(state);
        self.resumes.clear();
        // No file stays open, so that the file system can be unmounted.
        (*cursors, *notes) = (None, None);
        let location = self.storage().location();
        // The directory is unlocked when the last call that still uses it has returned.
        *lock(&self.storage) = Arc::new(NoStorage { location });
        drop((write, sync, notes, cursors));
        wakers::wake(woken);
    }

    /// Returns the storage, or one that refuses everything after the log was closed.
    pub(crate) fn storage(&self) -> Arc<dyn Storage> {
        lock(&self.storage).clone()
    }

    /// Seals the active segment and frees its unused part, unless records were written to it after
    /// the last sync.
    fn shorten_active(&self) -> Result<()> {
        let Some(_held) = self.take_baton(Baton::Write, |_| false)? else {
            return Ok(());
        };
        let active = {
            let mut state = self.lock();
            if state.watermarks.written > state.watermarks.durable {
                return Ok(());
            }
            let active = state.active.take();
            state.plan_anew(&self.options);
            active
        };
        // If this fails, the next opening only takes longer.
        let _ = active.map(|active| active.shorten());
        Ok(())
    }
}

/// The storage of a closed log.
struct NoStorage {
    location: String,
}

impl NoStorage {
    fn refuse<T>() -> io::Result<T> {
        Err(io::Error::other("the log is closed"))
    }
}

impl Storage for NoStorage {
    fn location(&self) -> String {
        self.location.clone()
    }
    fn list(&self) -> io::Result<Vec<String>> {
        Self::refuse()
    }
    fn create(&self, _name: &str, _bytes: u64, _fill: Fill) -> io::Result<Box<dyn SegmentFile>> {
        Self::refuse()
    }
    fn open(&self, _name: &str) -> io::Result<Box<dyn SegmentFile>> {
        Self::refuse()
    }
    fn rename(&self, _from: &str, _to: &str) -> io::Result<()> {
        Self::refuse()
    }
    fn remove(&self, _name: &str) -> io::Result<()> {
        Self::refuse()
    }
    fn sync_directory(&self) -> io::Result<()> {
        Self::refuse()
    }
    fn salt(&self) -> u64 {
        0
    }
}
