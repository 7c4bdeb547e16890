//! Saves cursors, frees segments and prepares spares.

use std::sync::Arc;

use crate::commit::Baton;
use crate::cursors::{CursorFile, Saved, durable_part, remove_notes};
use crate::log::{Log, State};
use crate::recovery::{SPARE_PREFIX, Spare};
use crate::segment::{HEADER_BLOCK, Segment, lock};
use crate::storage::{Fill, SegmentFile};
use crate::wakers;
use crate::{Error, Options, Policy, Position, Result, Watermarks};

impl Log {
    /// Returns the options with which the log was opened, with the size of segments that it uses.
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// Returns the number of bytes that still fit into the segment that is written to, or 0 if the next
    /// write opens a segment. A caller that calls [`prepare`](crate::Wal::prepare) only when this gets low gives
    /// a segment that is released meanwhile the chance to be reused: that saves writing a new one.
    pub fn segment_room(&self) -> u64 {
        let state = self.lock();
        let room = |active: &Arc<Segment>| {
            active
                .header
                .file_bytes
                .saturating_sub(active.extent().bytes)
        };
        state.active.as_ref().map_or(0, room)
    }

    /// Returns true if there was no space for the last segment that was needed or prepared. Until there is,
    /// [`release`](crate::Wal::release) also reuses the only segment, as soon as all consumers have passed it.
    pub fn lacks_space(&self) -> bool {
        self.lock().lacks_space
    }

    /// Writes the cursors even if they are unchanged.
    pub(crate) fn save_all_cursors(&self) -> Result<()> {
        self.sync_acknowledged()?;
        if let Some(file) = lock(&self.cursor_file).as_mut() {
            file.forget_last_save();
        }
        self.save_durable_cursors()
    }

    /// Makes all acknowledged records durable. They are already written, so this needs no space,
    /// unless an earlier sync has failed.
    fn sync_acknowledged(&self) -> Result<()> {
        let (acknowledged, now) = {
            let state = self.lock();
            state.check()?;
            (state.consumers.acknowledged_end(), state.watermarks)
        };
        if acknowledged > now.written {
            // A new consumer begins after the staged records.
            self.write_up_to(acknowledged)?;
        }
        if acknowledged > now.durable {
            self.sync_written(acknowledged)?;
        }
        Ok(())
    }

    /// Saves the part of the cursors that is not ahead of the durable log. Copy-on-write file
    /// systems need space to overwrite a file. If there is no other space, the prepared segments
    /// are removed for it.
    fn save_durable_cursors(&self) -> Result<()> {
        match self.try_save_durable_cursors() {
            Err(error) if error.is_full() && self.remove_spares() => {
                self.try_save_durable_cursors()
            }
            done => done,
        }
    }

    /// Removes the prepared segments. Returns true if any was removed.
    fn remove_spares(&self) -> bool {
        let spares = std::mem::take(&mut self.lock().spares);
        let (removed, kept): (Vec<_>, Vec<_>) = spares
            .into_iter()
            .partition(|spare| self.storage().remove(&spare.name).is_ok());
        self.lock().spares.extend(kept);
        !removed.is_empty()
    }

    fn try_save_durable_cursors(&self) -> Result<()> {
        let mut file = lock(&self.cursor_file);
        let Some(file) = file.as_mut() else {
            return Err(Error::Closed);
        };
        let (snapshot, saved) = {
            let state = self.lock();
            (
                state.consumers.clone(),
                self.cursors_up_to(&state, state.watermarks.durable),
            )
        };
        let durable = saved.hint.durable;
        if file.save_changes(&*self.storage(), saved)? {
            self.count_file_sync();
        }
        let mut state = self.lock();
        state.consumers.saved(&snapshot, durable);
        state.cursor_bytes = file.bytes();
        Ok(())
    }

    /// Returns the cursors to be saved, without anything at or beyond `end`.
    fn cursors_up_to(&self, state: &State, end: Position) -> Saved {
        Saved {
            generation: 0,
            log_id: self.log_id,
            hint: state.hint,
            dropped_below: state.dropped_below,
            consumers: durable_part(&state.consumers, end),
            released: Some(state.watermarks.released),
            newest: state.segments.back().map(|last| last.header.summary()),
        }
    }

    /// Writes all cursors to the file of notes, which is created if it is missing.
    pub(crate) fn note_all_cursors(&self) -> Result<()> {
        let mut notes = lock(&self.notes);
        let saved = {
            let state = self.lock();
            state.check_not_closed()?;
            self.cursors_up_to(&state, state.watermarks.written)
        };
        match notes.as_mut() {
            Some(file) => file.save(&*self.storage(), saved)?,
            None => *notes = Some(CursorFile::create_notes(&*self.storage(), saved)?),
        }
        self.lock().notes_bytes = notes.as_ref().map_or(0, CursorFile::bytes);
        Ok(())
    }

    /// Saves the removal of a consumer, and discards the notes, which still contain it. Otherwise a
    /// later consumer of the same name would begin at the old position.
    pub(crate) fn save_removal(&self) -> Result<()> {
        self.save_all_cursors()?;
        self.forget_notes()
    }

    pub(crate) fn forget_notes(&self) -> Result<()> {
        let mut notes = lock(&self.notes);
        self.lock().check_not_closed()?;
        let Some(file) = notes.as_mut() else {
            return Ok(());
        };
        // Until the file is removed for certain, it is kept but not written to.
        file.distrust();
        remove_notes(&*self.storage())?;
        *notes = None;
        self.lock().notes_bytes = 0;
        Ok(())
    }

    /// Frees the segments that every consumer has passed. This works even if nothing can be
    /// written: staged records stay staged. If a sync fails, the call frees the segments that are
    /// already durable and tries the sync again, because it may have needed that space.
    pub(crate) fn release_passed(&self, now_ms: u64) -> Result<Watermarks> {
        match self.sync_acknowledged() {
            Err(error) if !error.is_failed() => {
                self.free_durable(now_ms)?;
                self.sync_acknowledged()?;
            }
            done => done?,
        }
        self.free_durable(now_ms)
    }

    fn free_durable(&self, now_ms: u64) -> Result<Watermarks> {
        self.save_durable_cursors()?;
        let mut state = self.lock();
        let before = state.watermarks;
        state.free_passed();
        state.shrink_recent(&self.options);
        state.trim_staging();
        let mut seal = false;
        if let Some(max_age_ms) = self.options.max_age_ms {
            state.drop_aged(now_ms, max_age_ms);
            seal = state.active_is_old(now_ms, max_age_ms);
        }
        let woken = if state.watermarks == before {
            Vec::new()
        } else {
            state.wakers.take()
        };
        drop(state);
        wakers::wake(woken);
        if seal && let Some(_held) = self.take_baton(Baton::Write, |_| false)? {
            self.lock().active = None;
        }
        if self.lock().lacks_space
            && let Some(_held) = self.take_baton(Baton::Write, |_| false)?
        {
            self.lock().free_last(&self.options);
        }
        self.free_files()?;
        Ok(self.lock().watermarks)
    }

    /// Frees the files of segments that `append` had to drop. An error must not prevent writing, so
    /// it is ignored: the files are tried again later.
    ///
    /// Other files are left to the release that is under way, unless the write needs their space. Freeing waits for a
    /// sync, and a write must not wait for a slow one.
    pub(crate) fn free_dropped(&self) {
        let state = self.lock();
        let needs_space = self.options.policy != Policy::Refuse || state.plan.opens_segment();
        let is_due = needs_space && !state.freed.is_empty();
        drop(state);
        if is_due {
            let _ = self.free_files();
        }
    }

    /// Frees the files of segments that are no longer part of the log. The cursors are saved first,
    /// so that no saved cursor points to missing records. Then the files are freed, then the
    /// directory is synced.
    fn free_files(&self) -> Result<()> {
        if self.lock().freed.is_empty() {
            return Ok(());
        }
        self.save_durable_cursors()?;
        let freed = std::mem::take(&mut self.lock().freed);
        let mut result = Ok(());
        for segment in freed {
            result = result.and(self.free(segment));
        }
        let synced = self.storage().sync_directory();
        let synced = synced.inspect(|()| self.count_file_sync());
        result.and(synced.map_err(|error| Error::io("sync", self.storage().location(), error)))
    }

    /// Turns the file into a spare, or removes it. If that fails, the segment returns to the list
    /// of files to free.
    fn free(&self, mut segment: Arc<Segment>) -> Result<()> {
        self.resumes.forget(segment.header.number);
        // If no reader uses the segment any more, its file can be reused. Its old frames need no
        // erasing, because they are valid only with the old salt.
        if let Some(unused) = Arc::get_mut(&mut segment)
            && unused.file_bytes() == self.options.segment_bytes
            && let Some(name) = self.begin_spare()
        {
            let storage = self.storage();
            let file = unused.file.take_for_reuse(&storage, &unused.name);
            let renamed = file.filter(|_| storage.rename(&unused.name, &name).is_ok());
            let is_reused = renamed.is_some();
            self.end_spare(renamed.map(|file| Spare { name, file }));
            if is_reused {
                return Ok(());
            }
        }
        self.remove_segment(segment)
    }

    fn remove_segment(&self, segment: Arc<Segment>) -> Result<()> {
        match self.storage().remove(&segment.name) {
            // A file that somebody else has deleted needs no second attempt.
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                let error = Error::io("remove", &segment.name, error);
                self.lock().freed.push(segment);
                Err(error)
            }
            _ => Ok(()),
        }
    }

    /// Returns a name for one more spare, if one is needed. The caller must then call `end_spare`.
    fn begin_spare(&self) -> Option<String> {
        let mut state = self.lock();
        if state.spares.len() + state.spares_coming >= self.options.spares {
            return None;
        }
        state.spares_coming += 1;
        state.next_spare += 1;
        Some(format!("{SPARE_PREFIX}{}", state.next_spare))
    }

    fn end_spare(&self, spare: Option<Spare>) {
        let mut state = self.lock();
        state.spares_coming -= 1;
        state.spares.extend(spare);
    }

    /// Prepares spare segments like [`prepare`](crate::Wal::prepare), but fills them in this way. With
    /// [`Fill::Reserve`], the device writes only records, and no zeros before them. In return, the first
    /// sync of each place takes longer. A segment that is used again has no such cost.
    ///
    /// # Errors
    /// The errors of `prepare`.
    pub fn prepare_with(&self, fill: Fill) -> Result<()> {
        self.lock().check()?;
        while let Some(name) = self.begin_spare() {
            let created = self.create_spare(&name, fill);
            self.lock().lacks_space = created.as_ref().is_err_and(Error::is_full);
            let (spare, result) = match created {
                Ok(file) => (Some(Spare { name, file }), Ok(())),
                Err(error) => (None, Err(error)),
            };
            self.end_spare(spare);
            result?;
        }
        self.test_spare()
    }

    /// After a failed write or sync, tests whether a spare takes data. That it exists proves nothing on a disk that is
    /// read-only, broken, or full with a copy-on-write file system.
    fn test_spare(&self) -> Result<()> {
        let mut state = self.lock();
        let has_failed = state.has_failed_write;
        let Some(spare) = state.spares.pop_if(|_| has_failed) else {
            return Ok(());
        };
        state.spares_coming += 1;
        drop(state);
        let block = [0; HEADER_BLOCK as usize];
        let written = spare.file.write_at(&block, HEADER_BLOCK);
        if let Err(error) = written.and_then(|()| spare.file.sync()) {
            // A file is never synced again after a failure.
            let _ = self.storage().remove(&spare.name);
            self.end_spare(None);
            return Err(Error::io("write to", &spare.name, error));
        }
        self.lock().has_failed_write = false;
        self.end_spare(Some(spare));
        Ok(())
    }

    fn create_spare(&self, name: &str, fill: Fill) -> Result<Box<dyn SegmentFile>> {
        let created = self
            .storage()
            .create(name, self.options.segment_bytes, fill);
        let file = created.map_err(|error| Error::io("prepare", name, error))?;
        if let Err(error) = file.sync() {
            // It is unknown how much of the file the device has kept, so free its space.
            let _ = self.storage().remove(name);
            return Err(Error::io("sync", name, error));
        }
        self.count_file_sync();
        Ok(file)
    }
}
