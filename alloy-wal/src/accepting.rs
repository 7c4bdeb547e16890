//! Appends and writes a batch in one call that the caller can repeat, and withdraws records that
//! could not be written.

use std::ops::Range;

use crate::commit::Baton;
use crate::log::{Log, State};
use crate::wakers;
use crate::{Error, Options, Position, Result, Wal};

impl Log {
    /// Appends the batch and writes it, or does neither. After `Ok` the batch survives the death of
    /// the process; [`wait_durable`](Wal::wait_durable) makes it survive a power loss. After an error
    /// the batch is not in the log, so repeating the call does not double it.
    ///
    /// If the log or the disk is full, the call frees the segments that all consumers have passed,
    /// and tries once more. The call may wait for the disk, so async tasks use an
    /// [`Appender`](crate::Appender).
    ///
    /// # Errors
    /// The errors of [`append`](Wal::append) and [`write`](Wal::write). [`Error::StillStaged`] is the
    /// only one that leaves the batch in the log, and needs another thread that calls `append`.
    ///
    /// ```
    /// use std::time::Duration;
    /// use alloy_wal::{Log, Options};
    ///
    /// # let directory = tempfile::tempdir()?;
    /// let log = Log::open(directory.path(), Options::default())?;
    /// let positions = loop {
    ///     match log.append_written(&[b"one", b"two"], 0) {
    ///         Err(error) if error.is_full() => std::thread::sleep(Duration::from_millis(100)),
    ///         done => break done?,
    ///     }
    /// };
    /// assert_eq!(positions, 0..2);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn append_written(&self, batch: &[&[u8]], stamp_ms: u64) -> Result<Range<Position>> {
        match self.try_append_written(batch, stamp_ms) {
            // The stamp need not be the current time. At the time 0, no record is too old.
            Err(error) if error.is_full() => self
                .release(0)
                .and_then(|_| self.try_append_written(batch, stamp_ms)),
            done => done,
        }
    }

    fn try_append_written(&self, batch: &[&[u8]], stamp_ms: u64) -> Result<Range<Position>> {
        // While older records cannot be written or synced, no new ones are staged.
        if self.has_work_before_append() {
            self.write()?;
        }
        // With the write baton, no other thread writes the batch between a failure and its withdrawal.
        let held = self.take_baton(Baton::Write, |_| false)?;
        let positions = self.append(batch, stamp_ms)?;
        if let Err(error) = self.lead_write() {
            self.undo_append(&positions, batch, error)?;
        }
        drop(held);
        // The batch is accepted. If the sync fails, the next call repeats it and returns its error.
        let _ = self.sync_if_due();
        Ok(positions)
    }

    /// Returns true if `write` may have something to do. It takes the lock several times, which small appends would notice.
    fn has_work_before_append(&self) -> bool {
        let state = self.lock();
        state.watermarks.written < state.watermarks.staged
            || !state.freed.is_empty()
            || state.recent.unsynced_bytes() as u64 > self.options.unsynced_bytes_max()
    }

    /// Withdraws a batch after a write has failed, and returns the error for the caller. Returns `Ok`
    /// if the write failed after this batch. Needs the write baton.
    fn undo_append(
        &self,
        positions: &Range<Position>,
        batch: &[&[u8]],
        error: Error,
    ) -> Result<()> {
        let mut state = self.lock();
        if positions.is_empty() || state.watermarks.written >= positions.end {
            return Ok(());
        }
        if state.watermarks.staged > positions.end && !error.is_failed() {
            // Positions have no gaps, and those after the batch are given to another caller.
            return Err(Error::StillStaged {
                positions: positions.clone(),
                source: Box::new(error),
            });
        }
        state.withdraw_from(positions.start, &self.options);
        state.stats.appended_records -= batch.len() as u64;
        state.stats.appended_bytes -= batch.iter().map(|record| record.len() as u64).sum::<u64>();
        let woken = state.wakers.take();
        drop(state);
        wakers::wake(woken);
        Err(error)
    }

    /// Withdraws the records that are appended but not written, and returns their positions, which
    /// will be used again. This is for callers that cannot wait until the disk has space again, and
    /// that tell their source that nothing was accepted. Without this call the log writes these
    /// records as soon as it can.
    ///
    /// # Errors
    /// [`Error::Failed`].
    pub fn withdraw_staged(&self) -> Result<Range<Position>> {
        // With the write baton, no other thread writes: all records to be withdrawn are in the
        // staging area.
        let _held = self.take_baton(Baton::Write, |_| false)?;
        let mut state = self.lock();
        let withdrawn = state.watermarks.written..state.watermarks.staged;
        if withdrawn.is_empty() {
            return Ok(withdrawn);
        }
        state.withdraw_from(withdrawn.start, &self.options);
        let woken = state.wakers.take();
        drop(state);
        wakers::wake(woken);
        Ok(withdrawn)
    }
}

impl State {
    /// Discards the staged records from `start` on, where a batch begins. Needs the write baton.
    fn withdraw_from(&mut self, start: Position, options: &Options) {
        self.staging.truncate(start);
        self.watermarks.staged = start;
        self.consumers.withdraw(start);
        if std::mem::take(&mut self.has_torn_write) {
            // IMPORTANT: other records will get the same positions, and the torn write must not
            // follow them.
            self.active = None;
        }
        self.plan_anew(options);
    }
}
