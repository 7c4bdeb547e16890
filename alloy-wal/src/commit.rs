//! Group commit: if no thread is writing or syncing, the next caller that needs it becomes the
//! leader, and writes or syncs for all earlier callers.
//!
//! A follower waits until the leader has finished, and checks again. Then either its records are
//! included, or it becomes the leader itself, for everything that was staged meanwhile. So no
//! caller waits for more than two rounds, and a leader that fails leaves no follower waiting.
//! Writing continues while a sync runs.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::sync::{PoisonError, yield_now};

use crate::cursors::Hint;
use crate::frame::{self, Header};
use crate::log::Log;
use crate::recovery::SEGMENT_NEW;
use crate::segment::{Extent, HEADER_BLOCK, IndexEntry, Segment, SegmentHeader, file_name};
use crate::staging::{Chunk, MARK_BYTES};
use crate::storage::{Fill, SegmentFile};
use crate::wakers;
use crate::{Error, Position, Result, Wal, Watermarks};

/// The number of times that a leader yields to callers that are expected to join its group. Each
/// time costs a microsecond if nobody comes.
const GATHER_YIELDS: u32 = 4;
/// A group of this many bytes keeps the device busy for longer than the fixed cost of a sync, so
/// the leader does not wait for more callers.
const GATHER_BYTES: usize = 256 << 10;

/// The right to write or to sync, which only one thread holds at a time.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Baton {
    Write,
    Sync,
}

/// A held baton. It is released on drop, also after a panic.
pub(crate) struct Held<'a> {
    log: &'a Log,
    baton: Baton,
}

impl Drop for Held<'_> {
    fn drop(&mut self) {
        let mut state = self.log.lock();
        let queue = match self.baton {
            Baton::Write => &mut state.write_queue,
            Baton::Sync => &mut state.sync_queue,
        };
        queue.held = false;
        let waiting = queue.waiting > 0;
        drop(state);
        if waiting {
            self.log.freed(self.baton).notify_all();
        }
    }
}

impl Log {
    /// Waits for the baton. Returns `None` as soon as `done` returns true.
    pub(crate) fn take_baton(
        &self,
        baton: Baton,
        done: impl Fn(&Watermarks) -> bool,
    ) -> Result<Option<Held<'_>>> {
        let mut state = self.lock();
        loop {
            state.check()?;
            if done(&state.watermarks) {
                return Ok(None);
            }
            let queue = state.queue(baton);
            if !queue.held {
                queue.held = true;
                return Ok(Some(Held { log: self, baton }));
            }
            queue.waiting += 1;
            state = self
                .freed(baton)
                .wait(state)
                .unwrap_or_else(PoisonError::into_inner);
            state.queue(baton).waiting -= 1;
        }
    }

    /// Waits until everything up to `target` is written, or leads the write. Does not wait for
    /// records that are withdrawn meanwhile.
    pub(crate) fn write_up_to(&self, target: Position) -> Result<()> {
        while let Some(_held) =
            self.take_baton(Baton::Write, |now| now.written >= target.min(now.staged))?
        {
            self.lead_write()?;
        }
        Ok(())
    }

    pub(crate) fn write_staged(&self) -> Result<Watermarks> {
        self.free_dropped();
        let target = self.watermarks().staged;
        self.write_up_to(target)?;
        self.sync_if_due()
    }

    /// Syncs if more bytes are unsynced than the options allow.
    pub(crate) fn sync_if_due(&self) -> Result<Watermarks> {
        let state = self.lock();
        let (unsynced, watermarks) = (state.recent.unsynced_bytes(), state.watermarks);
        drop(state);
        if unsynced as u64 > self.options.unsynced_bytes_max() {
            return self.sync_staged();
        }
        Ok(watermarks)
    }

    pub(crate) fn sync_staged(&self) -> Result<Watermarks> {
        let target = {
            let mut state = self.lock();
            state.sync_callers += 1;
            state.watermarks.staged
        };
        // Write without holding the sync baton, so that this group is written while another one is
        // being synced.
        self.write_up_to(target)?;
        while let Some(_held) =
            self.take_baton(Baton::Sync, |now| now.durable >= target.min(now.staged))?
        {
            self.gather();
            let gathered = self.watermarks().staged;
            self.write_up_to(gathered)?;
            self.lead_sync()?;
        }
        Ok(self.lock().watermarks)
    }

    /// Syncs the written records up to `target`, but writes no staged ones: that may need a new
    /// segment, for which there may be no space.
    pub(crate) fn sync_written(&self, target: Position) -> Result<()> {
        while let Some(_held) =
            self.take_baton(Baton::Sync, |now| now.durable >= target.min(now.written))?
        {
            self.lead_sync()?;
        }
        Ok(())
    }

    /// Gives the callers of the last group time to join this one. Otherwise the first of them to
    /// return would sync alone, and the others would wait for two syncs instead of one.
    fn gather(&self) {
        for _ in 0..GATHER_YIELDS {
            let state = self.lock();
            let enough = state.sync_callers >= state.last_group
                || state.recent.unsynced_bytes() >= GATHER_BYTES;
            drop(state);
            if enough {
                break;
            }
            yield_now();
        }
        let mut state = self.lock();
        state.last_group = std::mem::take(&mut state.sync_callers);
    }

    /// Writes all staged records. Records that cannot be written stay staged. Needs the write baton.
    pub(crate) fn lead_write(&self) -> Result<()> {
        self.rewrite_if_due()?;
        let mut chunks = self.lock().staging.take();
        let mut failures = 0;
        let mut result = Ok(());
        while result.is_ok() && !chunks.is_empty() {
            result = self
                .write_front(&mut chunks)
                .or_else(|error| self.survive(error, &mut failures));
        }
        let mut state = self.lock();
        state.staging.put_back(chunks);
        state.plan_anew(&self.options);
        state.stats.writes += u64::from(result.is_ok());
        state.has_failed_write = result.is_err();
        result
    }

    /// Handles a failed write by continuing in a new segment. If that fails as well, the next call
    /// tries again, because the records are still in memory.
    fn survive(&self, error: Error, failures: &mut u32) -> Result<()> {
        if error.is_scarcity() || error.is_failed() {
            return Err(error);
        }
        if error.is_directory_lost() {
            return Err(self.fail(error));
        }
        *failures += 1;
        self.lock().rewrite_due = true;
        if *failures > 1 {
            Err(error)
        } else {
            self.rewrite_if_due()
        }
    }

    /// Writes as many batches of the first chunk as fit into the active segment. Opens a new
    /// segment if none fits.
    fn write_front(&self, chunks: &mut VecDeque<Chunk>) -> Result<()> {
        let Some(front) = chunks.front() else {
            return Ok(());
        };
        let (active, durable) = {
            let state = self.lock();
            (state.active.clone(), state.watermarks.durable)
        };
        let count = active.as_ref().map_or(0, |active| fitting(front, active));
        let Some(active) = active.filter(|_| count > 0) else {
            return self.rotate(front.first, front.entries[0].stamp_ms);
        };
        let Some(mut chunk) = chunks.pop_front() else {
            return Ok(());
        };
        if let Some(rest) = chunk.split_off(count) {
            chunks.push_front(rest);
        }
        let offset = active.extent().bytes;
        seal_chunk(&mut chunk, &active, offset, durable);
        if let Err(error) = active.file.write_at(&chunk.buffer, offset) {
            chunks.push_front(chunk);
            self.lock().has_torn_write = true;
            return Err(Error::io("write to", &active.name, error));
        }
        self.publish_written(&active, offset, chunk);
        Ok(())
    }

    fn publish_written(&self, active: &Arc<Segment>, offset: u64, chunk: Chunk) {
        let extent = Extent {
            end: chunk.end(),
            bytes: offset + chunk.buffer.len() as u64,
        };
        let entry = chunk.entries[0];
        active.note(IndexEntry {
            position: chunk.first,
            offset: offset + u64::from(entry.offset),
            stamp_ms: entry.stamp_ms,
        });
        let mut state = self.lock();
        active.set_extent(extent);
        state.has_torn_write = false;
        state.recent.push(chunk.freeze());
        state.watermarks.written = extent.end;
        if !state.dirty.iter().any(|dirty| Arc::ptr_eq(dirty, active)) {
            state.dirty.push(active.clone());
        }
        let woken = state.wakers.take();
        drop(state);
        wakers::wake(woken);
    }

    /// Opens the next segment. It uses a prepared file if there is one, or creates a new one.
    fn rotate(&self, base: Position, stamp_ms: u64) -> Result<()> {
        let (spare, header) = {
            let mut state = self.lock();
            (
                state.spares.pop(),
                self.next_header(&state, base, stamp_ms, self.options.segment_bytes),
            )
        };
        let name = file_name(header.number);
        let prepared = spare.and_then(|spare| {
            let written = spare
                .file
                .write_at(&header.encode(), 0)
                .and_then(|()| self.storage().rename(&spare.name, &name));
            if written.is_ok() {
                return Some(spare.file);
            }
            // A spare that cannot be used is removed to free its space. Creating a new segment
            // shows whether the disk works.
            if self.storage().remove(&spare.name).is_err() {
                self.lock().spares.push(spare);
            }
            None
        });
        let file = match prepared {
            Some(file) => file,
            None => {
                let created = self.create_segment(SEGMENT_NEW, &header);
                self.lock().lacks_space = created.as_ref().is_err_and(Error::is_full);
                let file = created?;
                let renamed = self.storage().rename(SEGMENT_NEW, &name);
                renamed.map_err(|error| Error::io("rename", SEGMENT_NEW, error))?;
                file
            }
        };
        let extent = Extent {
            end: base,
            bytes: HEADER_BLOCK,
        };
        let segment = Arc::new(Segment::new(
            header,
            file,
            self.options.segment_bytes,
            extent,
        ));
        let mut state = self.lock();
        state.next_number = header.number + 1;
        state.lacks_space = false;
        state.has_torn_write = false;
        state.names += 1;
        state.segments.push_back(segment.clone());
        state.active = Some(segment);
        Ok(())
    }

    /// Gives format version 2 to all segments that are created from now on. Nothing else changes in
    /// them, but versions of this crate that know only version 1 refuse to open the log
    /// ([`Error::NewerVersion`]). Call this after opening the log, if earlier versions of your program
    /// would misunderstand the records that follow.
    pub fn refuse_version_1(&self) {
        self.lock().version = 2;
    }

    /// Returns the header of the next segment. Its number counts as used only when the segment has
    /// its name. A failed attempt is repeated with the same number, so that it replaces any file
    /// that is left.
    pub(crate) fn next_header(
        &self,
        state: &crate::log::State,
        base: Position,
        created_ms: u64,
        file_bytes: u64,
    ) -> SegmentHeader {
        let durable = state.watermarks.durable;
        let mut newest_first = state.segments.iter().rev();
        let previous = newest_first.find(|segment| segment.base() < base);
        SegmentHeader {
            previous: previous.map(|segment| segment.header.summary()),
            version: state.version,
            log_id: self.log_id,
            number: state.next_number,
            base,
            created_ms,
            file_bytes,
            salt: self.storage().salt(),
            durable,
        }
    }

    /// Creates a file and writes its header block.
    pub(crate) fn create_segment(
        &self,
        name: &str,
        header: &SegmentHeader,
    ) -> Result<Box<dyn SegmentFile>> {
        let created = self
            .storage()
            .create(name, header.file_bytes, Fill::Reserve);
        let file = created.map_err(|error| Error::io("create", name, error))?;
        file.write_at(&header.encode(), 0).map_err(|error| {
            // Free the space again. If removing fails too, nothing changes.
            let _ = self.storage().remove(name);
            Error::io("write to", name, error)
        })?;
        Ok(file)
    }

    /// Syncs all records that are written at this moment: first the segments, then the directory
    /// with their names.
    fn lead_sync(&self) -> Result<()> {
        if self.lock().rewrite_due {
            let Some(_held) = self.take_baton(Baton::Write, |_| false)? else {
                return Ok(());
            };
            return self.rewrite_if_due();
        }
        let (dirty, hint, names, names_synced, generation) = {
            let state = self.lock();
            let durable = state.watermarks.written;
            let hint = state.dirty.last().map_or(
                Hint {
                    durable,
                    ..Hint::default()
                },
                |last| Hint {
                    durable,
                    segment: last.header.number,
                    offset: last.extent().bytes,
                },
            );
            (
                state.dirty.clone(),
                hint,
                state.names,
                state.names_synced,
                state.generation,
            )
        };
        let synced = self.sync_files(&dirty, names > names_synced);
        let mut state = self.lock();
        if let Err(error) = synced {
            if state.generation == generation {
                // It is unknown which of these bytes the device has kept, and a second sync would
                // not report the error again.
                state.rewrite_due = true;
            }
            drop(state);
            if error.is_directory_lost() {
                return Err(self.fail(error));
            }
            let Some(_held) = self.take_baton(Baton::Write, |_| false)? else {
                return Ok(());
            };
            return self.rewrite_if_due();
        }
        let durable = state.watermarks.durable.max(hint.durable);
        state.set_durable(durable);
        if state.generation == generation {
            state.hint = hint;
            state.names_synced = names;
            state.dirty.retain(|segment| segment.extent().end > durable);
        }
        state.stats.syncs += 1;
        state.close_old_files(&self.storage());
        state.shrink_recent(&self.options);
        let woken = state.wakers.take();
        drop(state);
        wakers::wake(woken);
        Ok(())
    }

    fn sync_files(&self, dirty: &[Arc<Segment>], names: bool) -> Result<()> {
        for segment in dirty {
            segment
                .file
                .sync()
                .map_err(|error| Error::io("sync", &segment.name, error))?;
            self.count_file_sync();
        }
        if names {
            self.storage()
                .sync_directory()
                .map_err(|error| Error::io("sync", self.storage().location(), error))?;
            self.count_file_sync();
        }
        Ok(())
    }
}

/// Returns the number of records of the chunk that fit into the rest of the segment, in whole
/// batches.
fn fitting(chunk: &Chunk, active: &Segment) -> usize {
    let room = active
        .header
        .file_bytes
        .saturating_sub(active.extent().bytes);
    if chunk.buffer.len() as u64 <= room && active.can_stamp_all(chunk.stamps) {
        return chunk.entries.len();
    }
    let mut count = 0;
    for (index, entry) in chunk.entries.iter().enumerate() {
        if entry.frame_end() as u64 > room || !active.can_stamp(entry.stamp_ms) {
            break;
        }
        if entry.kind.ends_batch() {
            count = index + 1;
        }
    }
    count
}

/// Fills in the frame headers of a chunk that will be written at `offset`.
pub(crate) fn seal_chunk(chunk: &mut Chunk, segment: &Segment, offset: u64, durable: Position) {
    if chunk.has_mark() {
        segment.seal_mark(
            &mut chunk.buffer[..MARK_BYTES],
            offset,
            chunk.first,
            durable,
        );
    }
    for (position, entry) in (chunk.first..).zip(&chunk.entries) {
        let at = entry.offset as usize;
        let delta_ms = segment.delta(entry.stamp_ms);
        let header = Header {
            kind: entry.kind,
            length: entry.length as usize,
            ordinal: segment.ordinal(position),
            delta_ms,
        };
        frame::seal(
            &mut chunk.buffer[at..entry.frame_end()],
            segment.header.salt,
            offset + at as u64,
            header,
        );
    }
}
