//! The log on disk: its state, and the methods of [`Wal`] that need nothing else.
//!
//! - `commit.rs` writes and syncs, `rewrite.rs` recovers from a failure of either, `read.rs` reads,
//!   `accepting.rs` appends and writes in one call, `housekeeping.rs` saves cursors and frees segments,
//!   `draining.rs` waits for the consumers, `closing.rs` ends the log
//!
//! One lock guards the state. It is never held during disk operations. Three batons, each with one
//! holder at a time, serialise the disk operations: one for writing, one for syncing, and one for
//! saving cursors and freeing files. They are taken in the order cursors, sync, write.

use std::collections::VecDeque;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::sync::{Condvar, Mutex, MutexGuard};
use std::task::{Context, Poll};

use crate::closing::Closing;
use crate::commit::Baton;
use crate::consumer::{ConsumerState, Consumers};
use crate::cursors::{CursorFile, Hint};
use crate::draining::wake_draining;
use crate::frame::{PAYLOAD_BYTES_MAX, frame_bytes};
use crate::handle::OPEN_SEGMENTS_MAX;
use crate::recovery::{self, Recovery, Spare};
use crate::retention::Plan;
use crate::segment::{Segment, lock};
use crate::segment_reader::Resumes;
use crate::staging::{Recent, Staging};
use crate::storage::{Fill, Storage};
use crate::wakers::{self, Wakers};
use crate::{
    Consumer, ConsumerId, Cursor, Error, Item, Options, Position, Read, Result, Start, Stats, Wal,
    Watermarks,
};

/// A log in a directory.
///
/// To end a log in an orderly way, call [`Log::close`], also while other threads use the log.
/// Dropping the log writes nothing: staged records are lost, as they would be if the process died.
///
/// A log without a consumer keeps all records, up to its limits.
pub struct Log {
    pub(crate) options: Options,
    /// Replaced when the log is closed. [`Log::storage`] returns it.
    pub(crate) storage: Mutex<Arc<dyn Storage>>,
    pub(crate) log_id: u64,
    pub(crate) state: Mutex<State>,
    /// Signalled when the write baton is released.
    freed_write: Condvar,
    /// Signalled when the sync baton is released.
    freed_sync: Condvar,
    /// The file of cursors. `None` once the log is closed.
    pub(crate) cursor_file: Mutex<Option<CursorFile>>,
    /// The file of notes. `None` if there was no space for it yet.
    pub(crate) notes: Mutex<Option<CursorFile>>,
    pub(crate) resumes: Resumes,
    recovery: Recovery,
    file_syncs: Arc<AtomicU64>,
}

impl std::fmt::Debug for Log {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Log")
            .field("location", &self.storage().location())
            .field("watermarks", &self.watermarks())
            .finish_non_exhaustive()
    }
}

/// The mutable state of the log, behind its lock.
pub(crate) struct State {
    pub(crate) watermarks: Watermarks,
    pub(crate) failed: Option<Arc<Error>>,
    pub(crate) closing: Closing,
    pub(crate) staging: Staging,
    pub(crate) recent: Recent,
    /// All segments, oldest first.
    pub(crate) segments: VecDeque<Arc<Segment>>,
    /// The segment that is written to. If there is none, the next write opens a new one.
    pub(crate) active: Option<Arc<Segment>>,
    /// The segments with records that are not synced, oldest first.
    pub(crate) dirty: Vec<Arc<Segment>>,
    /// The number of segments that were given a name. The directory is synced up to `names_synced`
    /// of them.
    pub(crate) names: u64,
    pub(crate) names_synced: u64,
    /// True if the active segment cannot be trusted: records that are not durable must be written
    /// again, elsewhere.
    pub(crate) rewrite_due: bool,
    /// True if the last write into the active segment failed. It may have left whole frames after
    /// the end of the segment.
    pub(crate) has_torn_write: bool,
    /// True from a failed write or rewrite until the disk has taken data again.
    pub(crate) has_failed_write: bool,
    /// True if there was no space for the last segment that was needed or prepared.
    pub(crate) lacks_space: bool,
    /// The end of the durable records: recovery begins to scan there.
    pub(crate) hint: Hint,
    pub(crate) cursor_bytes: u64,
    pub(crate) notes_bytes: u64,
    /// The number of rewrites.
    pub(crate) generation: u64,
    pub(crate) write_queue: Queue,
    pub(crate) sync_queue: Queue,
    /// The number of calls to sync since the last group began; `last_group` is the size of that
    /// group.
    pub(crate) sync_callers: u64,
    pub(crate) last_group: u64,
    pub(crate) spares: Vec<Spare>,
    /// The number of spares that are being created.
    pub(crate) spares_coming: usize,
    /// Segments that are no longer part of the log, but whose files are still to be freed.
    pub(crate) freed: Vec<Arc<Segment>>,
    /// The current value of [`Options::max_bytes`].
    pub(crate) max_bytes: u64,
    pub(crate) plan: Plan,
    pub(crate) consumers: Consumers,
    pub(crate) dropped_below: Position,
    pub(crate) next_number: u64,
    /// The format version of new segments.
    pub(crate) version: u32,
    pub(crate) next_spare: u64,
    pub(crate) stats: Stats,
    pub(crate) wakers: Wakers,
    /// The tasks that wait for the consumers.
    pub(crate) drain_wakers: Wakers,
}

/// The holder of a baton, and the number of threads that wait for it.
#[derive(Debug, Default)]
pub(crate) struct Queue {
    pub(crate) held: bool,
    pub(crate) waiting: u32,
}

impl State {
    pub(crate) fn queue(&mut self, baton: Baton) -> &mut Queue {
        match baton {
            Baton::Write => &mut self.write_queue,
            Baton::Sync => &mut self.sync_queue,
        }
    }

    /// Moves the durable watermark.
    pub(crate) fn set_durable(&mut self, durable: Position) {
        self.watermarks.durable = durable;
        self.recent.handle_synced(durable);
    }

    /// Discards records that need not be in memory any more.
    pub(crate) fn shrink_recent(&mut self, options: &Options) {
        self.shrink_recent_to(self.consumers.lowest().unwrap_or(0), options);
    }

    fn shrink_recent_to(&mut self, passed: Position, options: &Options) {
        self.recent.shrink(
            self.watermarks.durable,
            passed,
            options,
            &mut self.staging.pool,
        );
    }

    /// Frees the memory for new records that was not needed since the last call.
    pub(crate) fn trim_staging(&mut self) {
        self.staging.trim(&self.recent);
    }

    /// Closes the files of the durable segments that are no longer among the newest.
    pub(crate) fn close_old_files(&self, storage: &Arc<dyn Storage>) {
        let old = self.segments.iter().rev().skip(OPEN_SEGMENTS_MAX);
        for segment in old.take_while(|segment| segment.file.is_open()) {
            if segment.extent().end <= self.watermarks.durable {
                segment.file.close(storage, &segment.name);
            }
        }
    }

    /// Returns the segment that holds `position`, or the first one after it.
    pub(crate) fn segment_at(&self, position: Position) -> Option<&Arc<Segment>> {
        let after = self
            .segments
            .partition_point(|segment| segment.extent().end <= position);
        self.segments.get(after)
    }
}

impl Log {
    /// Opens the log in a directory, and recovers the existing files. Creates the directory if it
    /// is missing.
    ///
    /// # Errors
    /// [`Error::Locked`], [`Error::NewerVersion`], [`Error::Foreign`], [`Error::InvalidOptions`], or [`Error::Io`].
    pub fn open(directory: impl AsRef<Path>, options: Options) -> Result<Log> {
        Log::builder(options).open(directory)
    }

    /// Opens the log on a storage that the caller provides.
    ///
    /// # Errors
    /// The errors of [`Log::open`].
    pub fn open_on(storage: Arc<dyn Storage>, options: Options) -> Result<Log> {
        let options = options.fitted()?;
        let found = recovery::recover(&storage, &options)?;
        let next = found.end.durable;
        let released = found.report.positions.start;
        let next_spare = found
            .spares
            .iter()
            .filter_map(|spare| spare_number(&spare.name))
            .max()
            .unwrap_or(0)
            + 1;
        let damaged = found
            .report
            .damaged
            .iter()
            .map(|range| range.end - range.start)
            .sum();
        let state = State {
            watermarks: Watermarks {
                released,
                durable: next,
                written: next,
                staged: next,
            },
            failed: None,
            closing: Closing::Open,
            staging: Staging::default(),
            recent: Recent::default(),
            segments: found.segments.into_iter().map(Arc::new).collect(),
            active: None,
            dirty: Vec::new(),
            names: 0,
            names_synced: 0,
            rewrite_due: false,
            has_torn_write: false,
            has_failed_write: false,
            lacks_space: false,
            hint: found.end,
            cursor_bytes: found.cursor_file.bytes(),
            notes_bytes: found.notes.as_ref().map_or(0, CursorFile::bytes),
            generation: 0,
            write_queue: Queue::default(),
            sync_queue: Queue::default(),
            sync_callers: 0,
            last_group: 0,
            spares: found.spares,
            spares_coming: 0,
            freed: Vec::new(),
            max_bytes: options.max_bytes,
            plan: Plan::new(None, &options),
            consumers: found.consumers,
            dropped_below: found.dropped_below,
            next_number: found.next_number,
            version: 1,
            next_spare,
            stats: Stats {
                damaged_records: damaged,
                ..Stats::default()
            },
            wakers: Wakers::default(),
            drain_wakers: Wakers::default(),
        };
        Ok(Log {
            options,
            storage: Mutex::new(storage),
            log_id: found.log_id,
            state: Mutex::new(state),
            freed_write: Condvar::new(),
            freed_sync: Condvar::new(),
            cursor_file: Mutex::new(Some(found.cursor_file)),
            notes: Mutex::new(found.notes),
            resumes: Resumes::default(),
            recovery: found.report,
            file_syncs: Arc::default(),
        })
    }

    /// Returns the counter of [`Wal::file_syncs`], for a thread that watches the calls of this log.
    #[doc(hidden)]
    pub fn file_sync_counter(&self) -> Arc<AtomicU64> {
        self.file_syncs.clone()
    }

    /// Removes the durable records before `end` from the cache, although a consumer has not passed them. This is for a
    /// consumer that keeps records on the disk, and rarely reads them.
    #[doc(hidden)]
    pub fn uncache(&self, end: Position) {
        self.lock().shrink_recent_to(end, &self.options);
    }

    pub(crate) fn count_file_sync(&self) {
        self.file_syncs.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the report of recovery.
    pub fn recovery(&self) -> &Recovery {
        &self.recovery
    }

    /// Changes [`Options::max_bytes`] from the next `append` on. Existing records stay: a log that
    /// is larger than its new limit refuses batches or drops segments until it is small enough.
    ///
    /// # Errors
    /// [`Error::InvalidOptions`] if the value is less than a log needs. Nothing has changed then.
    pub fn set_max_bytes(&self, max_bytes: u64) -> Result<()> {
        Options {
            max_bytes,
            ..self.options.clone()
        }
        .check()?;
        self.lock().max_bytes = max_bytes;
        Ok(())
    }

    /// Returns the current value of [`Options::max_bytes`].
    pub fn max_bytes(&self) -> u64 {
        self.lock().max_bytes
    }

    /// Waits until the watermarks differ from `seen`, and returns them. It works with any async
    /// runtime. It also returns when the log has failed or is closed; then the next call returns the
    /// error.
    pub async fn changed(&self, seen: &Watermarks) -> Watermarks {
        std::future::poll_fn(|context| self.poll_watermarks(context, seen)).await
    }

    /// Does the same as [`Wal::poll_watermarks`], but an append does not wake the task. Use it to wait for a write or
    /// a sync: otherwise each of many appending tasks wakes all those that wait already.
    pub fn poll_progress(&self, context: &mut Context<'_>, seen: &Watermarks) -> Poll<Watermarks> {
        let mut state = self.lock();
        if state.watermarks != *seen || state.check().is_err() {
            return Poll::Ready(state.watermarks);
        }
        state.wakers.register_for_progress(context);
        Poll::Pending
    }

    #[inline]
    pub(crate) fn lock(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Returns the condition that is signalled when the baton is released.
    pub(crate) fn freed(&self, baton: Baton) -> &Condvar {
        match baton {
            Baton::Write => &self.freed_write,
            Baton::Sync => &self.freed_sync,
        }
    }

    /// Marks the log as permanently failed, so that it accepts no more records. Returns the first
    /// error as [`Error::Failed`].
    pub(crate) fn fail(&self, error: Error) -> Error {
        let mut state = self.lock();
        let error = Arc::new(error);
        let first = state.failed.get_or_insert(error).clone();
        let woken = state.wakers.take();
        drop(state);
        wakers::wake(woken);
        Error::Failed(first)
    }
}

fn spare_number(name: &str) -> Option<u64> {
    name.strip_prefix(recovery::SPARE_PREFIX)?.parse().ok()
}

/// Checks a batch against the limits that waiting cannot change. Returns the bytes of its frames.
pub(crate) fn check_batch(batch: &[&[u8]], options: &Options) -> Result<usize> {
    let largest = options.max_record_bytes.min(PAYLOAD_BYTES_MAX);
    let mut bytes = 0;
    for record in batch {
        if record.len() > largest {
            return Err(Error::TooLarge {
                bytes: record.len() as u64,
                limit: largest as u64,
            });
        }
        bytes += frame_bytes(record.len());
    }
    if bytes as u64 > options.segment_room() {
        return Err(Error::TooLarge {
            bytes: bytes as u64,
            limit: options.segment_room(),
        });
    }
    Ok(bytes)
}

impl Wal for Log {
    fn append_written(&self, batch: &[&[u8]], stamp_ms: u64) -> Result<Range<Position>> {
        Log::append_written(self, batch, stamp_ms)
    }

    fn append(&self, batch: &[&[u8]], stamp_ms: u64) -> Result<Range<Position>> {
        let batch_bytes = check_batch(batch, &self.options)?;
        let mut state = self.lock();
        state.check_open()?;
        let first = state.watermarks.staged;
        if batch.is_empty() {
            return Ok(first..first);
        }
        let cost = state.staging.cost(batch_bytes) as u64;
        state.make_room(cost, &self.options)?;
        state.staging.push(first, batch, batch_bytes, stamp_ms);
        let end = first + batch.len() as u64;
        state.watermarks.staged = end;
        state.stats.appended_records += batch.len() as u64;
        state.stats.appended_bytes += batch.iter().map(|record| record.len() as u64).sum::<u64>();
        if !state.wakers.waits_for_append() {
            return Ok(first..end);
        }
        let woken = state.wakers.take_after_append();
        drop(state);
        wakers::wake(woken);
        Ok(first..end)
    }

    fn write(&self) -> Result<Watermarks> {
        self.write_staged()
    }

    fn sync(&self) -> Result<Watermarks> {
        self.sync_staged()
    }

    fn watermarks(&self) -> Watermarks {
        self.lock().watermarks
    }

    fn poll_watermarks(&self, context: &mut Context<'_>, seen: &Watermarks) -> Poll<Watermarks> {
        let mut state = self.lock();
        if state.watermarks != *seen || state.check().is_err() {
            return Poll::Ready(state.watermarks);
        }
        state.wakers.register(context);
        Poll::Pending
    }

    fn read(&self, from: Position, limit: Read) -> Result<Vec<Item>> {
        self.read_items(from, limit)
    }

    fn consumer(&self, name: &str, start: Start) -> Result<ConsumerId> {
        let mut state = self.lock();
        let begin = match start {
            Start::Newest if !self.recovery.cursors_lost => state.watermarks.staged,
            _ => state.watermarks.released,
        };
        let (id, new) = state
            .consumers
            .find_or_create(name, begin, self.options.max_consumers)?;
        wake_draining(state);
        // A new consumer goes into both slots, so that damage to one of them does not remove it.
        if new && let Err(error) = self.save_cursors().and_then(|()| self.save_cursors()) {
            // The consumer may have been removed meanwhile; then there is nothing to undo.
            let _ = self.lock().consumers.remove(id);
            self.forget_notes()?;
            return Err(error);
        }
        Ok(id)
    }

    fn remove_consumer(&self, id: ConsumerId) -> Result<()> {
        let removed = self.lock().consumers.remove(id)?;
        self.save_removal()
            .inspect_err(|_| self.lock().consumers.put_back(id, removed))?;
        wake_draining(self.lock());
        Ok(())
    }

    fn consumers(&self) -> Vec<Consumer> {
        let state = self.lock();
        state.consumers.list(|consumer| state.cursor_of(consumer))
    }

    fn cursor(&self, id: ConsumerId) -> Result<Cursor> {
        let state = self.lock();
        Ok(state.cursor_of(state.consumers.find(id)?))
    }

    fn acknowledge(&self, id: ConsumerId, positions: Range<Position>) -> Result<()> {
        let mut state = self.lock();
        state.check_not_closed()?;
        let written = state.watermarks.written;
        state
            .consumers
            .acknowledge(id, positions, written, self.options.window)?;
        wake_draining(state);
        Ok(())
    }

    fn next_unacknowledged(&self, id: ConsumerId, from: Position) -> Result<Position> {
        let state = self.lock();
        let from = from.max(state.watermarks.released);
        Ok(state.consumers.find(id)?.next_unacknowledged(from))
    }

    fn note_cursors(&self) -> Result<()> {
        self.note_all_cursors()
    }

    fn save_cursors(&self) -> Result<()> {
        self.save_all_cursors()
    }

    fn release(&self, now_ms: u64) -> Result<Watermarks> {
        self.release_passed(now_ms)
    }

    fn prepare(&self) -> Result<()> {
        self.prepare_with(Fill::Zeros)
    }

    fn stats(&self) -> Stats {
        let state = self.lock();
        let spares = state.spares.len() as u64 * self.options.segment_bytes;
        let freed: u64 = state.freed.iter().map(|segment| segment.file_bytes()).sum();
        Stats {
            segments: state.segments.len() as u64,
            disk_bytes: state.segment_bytes()
                + spares
                + freed
                + state.cursor_bytes
                + state.notes_bytes,
            limit_bytes: state.max_bytes,
            memory_bytes: state.memory_bytes(),
            ..state.stats
        }
    }

    fn file_syncs(&self) -> u64 {
        self.file_syncs.load(Ordering::Relaxed)
    }
}

impl State {
    fn memory_bytes(&self) -> u64 {
        (self.staging.bytes() + self.staging.pool.bytes() + self.recent.memory()) as u64
    }

    fn cursor_of(&self, consumer: &ConsumerState) -> Cursor {
        let low = consumer.acknowledged;
        let written = self.watermarks.written;
        let ahead = consumer.ahead_count();
        let unread = self
            .segments
            .iter()
            .filter(|segment| segment.extent().end > low);
        let lag_bytes = unread
            .map(|segment| {
                let entry = segment.find(low.max(segment.base()));
                segment.extent().bytes.saturating_sub(entry.offset)
            })
            .sum();
        let behind = low < written;
        let stamp = || {
            let known = self.recent.stamp(low);
            known.or_else(|| {
                self.segment_at(low)
                    .map(|segment| segment.find(low.max(segment.base())).stamp_ms)
            })
        };
        Cursor {
            acknowledged: low,
            saved: consumer.saved,
            ahead,
            dropped: consumer.dropped,
            lag_records: written.saturating_sub(low).saturating_sub(ahead),
            lag_bytes: if behind { lag_bytes } else { 0 },
            oldest_stamp_ms: behind.then(stamp).flatten(),
        }
    }
}
