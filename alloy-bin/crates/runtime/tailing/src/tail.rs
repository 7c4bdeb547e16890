//! Follows one path across all its rotations: connects the follower with the disk. The functions
//! block; the pool runs them on blocking threads.

use std::io;
use std::num::NonZeroU64;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use super::content::Content;
use super::disk::{self, Seen};
use super::follower::{Chunk, Ending, Extent, Follower, Limits};
use super::ledger::{Claims, Seat};
use super::packed::Format;
use super::put_off::{Ask, Asking, PutOff};
use super::text::Encoding;
use super::{FileMetrics, Metrics, Position};
use alloy_system::{Fault, Reason, discard, report};
use copies::CopyWait;
pub(crate) use leaving::Whereabouts;
pub(crate) use lingering::{LINGER, SavedLingering, Slot};
use pending::Pending;
use seam::Seam;

const CUT: Fault = Fault::warning(
    "Lines cut",
    "a line is too long, and is sent in pieces",
    "Let the program write shorter lines, and check that the file is a text.",
);
const TRUNCATED: Reason = Reason::lost(
    "file_truncated",
    "a compressed file ends too early, its last lines may be missing",
    "Check the program that compresses the file, and its disk.",
);

/// The time for which a rotated file has to be quiet before the new file is read. Programs continue
/// to write to a rotated file until they receive a signal to open the new one, and this keeps their
/// lines in order. Later lines are read beside the new file (`lingering.rs`).
pub(super) const ROTATION_GRACE: Duration = Duration::from_secs(1);

/// The longest time for which the new file waits for a rotated one that does not become quiet. Some process may never
/// open the new file.
const ROTATION_WAIT_MAX: Duration = Duration::from_secs(5);

/// The time after which a quiet file is closed. An open file uses a descriptor, and a deleted one
/// also keeps its disk space.
pub(super) const CLOSE_AFTER: Duration = Duration::from_secs(300);

/// The place in a file where reading begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Begin {
    /// At a known position, whatever the current name of the file is.
    At(Position),
    /// At the first byte.
    Beginning,
    /// At this byte, or at the first byte if the file is shorter.
    Byte(u64),
    /// At the first line that is not complete yet.
    End,
}

/// The settings for reading a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Reading {
    /// The maximum sizes of lines and blocks.
    pub limits: Limits,
    /// The encoding of the text.
    pub encoding: Encoding,
    /// The compression of the file at the path.
    pub format: Option<Format>,
}

/// The result of a step.
#[derive(Debug)]
pub enum Step {
    /// Lines to deliver. Call [`Tail::handle_accepted`] when they are accepted.
    Batch(Chunk),
    /// There is nothing to read now.
    Idle,
}

/// Follows one path.
#[derive(Debug)]
pub(crate) struct Tail {
    /// All files of a pool share the settings.
    reading: Arc<Reading>,
    state: State,
    /// The hash of the state of the file when it was last read to its end: the state itself would take 32 bytes
    /// more for each of tens of thousands of files.
    read_up: Option<NonZeroU64>,
    quiet_since: Instant,
    pending: Pending,
    /// The number of accepted batches.
    accepted: u64,
    /// True once the position was reported, so that other members know the file.
    is_reported: bool,
    /// This includes the path.
    claims: Claims,
    metrics: Arc<Metrics>,
    file_metrics: Arc<FileMetrics>,
    /// The target of the path when its file was opened, if the path is a link.
    led_to: Option<Box<Path>>,
}

#[derive(Debug)]
enum State {
    /// No file is open. Reading continues at this place, unless a file is waiting.
    Closed(Begin),
    /// A file is open. It is boxed, because most files are idle and closed.
    Open(Box<Open>),
}

impl State {
    fn open(&self) -> Option<&Open> {
        match self {
            State::Closed(_) => None,
            State::Open(open) => Some(open),
        }
    }

    fn open_mut(&mut self) -> Option<&mut Open> {
        match self {
            State::Closed(_) => None,
            State::Open(open) => Some(open),
        }
    }

    fn is_closed(&self) -> bool {
        matches!(self, State::Closed(_))
    }

    /// Returns the place at which the tail was when it last had no open file.
    fn begin(&self) -> Begin {
        match self {
            State::Closed(begin) => *begin,
            State::Open(open) => open.previous,
        }
    }
}

#[derive(Debug)]
struct Open {
    /// The place of the tail before this file was opened, which may be in an earlier file.
    previous: Begin,
    /// The last lines, if they stay in the file until the next ones are written.
    put_off: Option<PutOff>,
    /// The text at the end of the file, if it has no line end and its wait is limited.
    unended: Option<Unended>,
    /// The wait for the original, if the file may be a copy.
    copy_wait: Option<Box<CopyWait>>,
    /// The time since which a later file waits for this one to become quiet.
    superseded_since: Option<Instant>,
    /// The right to linger, from the end of that wait until the file is left.
    seat: Option<Seat>,
    content: Content,
    follower: Follower,
    /// The first bytes, as many as a fingerprint covers. They are kept only while there is
    /// something to read.
    head: Bytes,
    /// The state of the file when its first bytes were last compared.
    compared: Option<Seen>,
}

/// Text without a line end.
#[derive(Debug, Clone, Copy)]
struct Unended {
    /// The size of the file.
    size: u64,
    /// The time at which the text counts as a line, unless the file grows.
    until: Instant,
}

impl Open {
    /// Begins the wait for the end of the last line, unless the same text waits already.
    fn wait_for_line_end(&mut self, wait: Option<Duration>, now: Instant) {
        let has_rest = self.follower.poll_rest().is_some();
        let (Some(seen), Some(wait), true) = (self.compared, wait, has_rest) else {
            self.unended = None;
            return;
        };
        if self.unended.is_none_or(|unended| unended.size != seen.size) {
            self.unended = Some(Unended {
                size: seen.size,
                until: now + wait,
            });
        }
    }

    /// Returns the position from which a search finds all lines that are not delivered.
    fn position(&self) -> Position {
        self.previous_end().unwrap_or(self.follower.position())
    }

    /// Returns the position in the file before this one, as long as this one cannot be distinguished from others.
    fn previous_end(&self) -> Option<Position> {
        let Begin::At(last) = self.previous else {
            return None;
        };
        (self.follower.position().is_ambiguous() && !last.is_ambiguous()).then_some(last)
    }
}

impl Tail {
    /// Creates a tail for the path of the claims. It does not open a file yet.
    pub(super) fn new(
        begin: Begin,
        reading: impl Into<Arc<Reading>>,
        now: Instant,
        claims: Claims,
        metrics: Arc<Metrics>,
    ) -> Self {
        let file_metrics = metrics.open(&claims.path);
        Tail {
            reading: reading.into(),
            state: State::Closed(begin),
            read_up: None,
            quiet_since: now,
            pending: Pending::default(),
            accepted: 0,
            is_reported: false,
            claims,
            metrics,
            file_metrics,
            led_to: None,
        }
    }

    /// Returns the position at which the current batch begins, with its intent.
    pub(super) fn offered(&self) -> Option<Position> {
        self.state.open().map(|open| open.follower.position())
    }

    /// Returns the number of the current or next batch, starting at 0.
    pub(crate) fn sequence(&self) -> u64 {
        self.accepted
    }

    /// Returns the path.
    pub(crate) fn path(&self) -> &Path {
        &self.claims.path
    }

    pub(super) fn shared_path(&self) -> Arc<Path> {
        Arc::clone(&self.claims.path)
    }

    /// Returns the position up to which the file is delivered, or `None` if no file was opened yet.
    pub(crate) fn position(&self) -> Option<Position> {
        match &self.state {
            State::Open(open) => Some(open.position()),
            State::Closed(Begin::At(position)) => Some(*position),
            State::Closed(_) => None,
        }
    }

    /// Returns true once, as soon as there is a position. Other members have to know the file even
    /// if it has no line yet, because it may be rotated before they look at it.
    pub(super) fn poll_beginning(&mut self) -> bool {
        let is_new = !self.is_reported && self.position().is_some();
        self.is_reported |= is_new;
        is_new
    }

    /// Returns true if the file at the path was read to its end and has no new data.
    pub(super) fn is_caught_up(&self, seen: &Seen) -> bool {
        let is_read_up = self.read_up.is_some() && self.read_up == seen.digest();
        let has_lingering = self.lingering_positions().next().is_some();
        is_read_up && !self.is_waiting() && !has_lingering
    }

    /// Returns the number of bytes that the open file had after the position when it was last checked.
    pub(super) fn unread_bytes(&self) -> u64 {
        let unread = |open: &Open| {
            open.compared?
                .size
                .checked_sub(open.follower.position().offset)
        };
        self.state.open().and_then(unread).unwrap_or(0)
    }

    /// Returns true if lines are put off or wait for their end, or if files wait to be read.
    fn is_waiting(&self) -> bool {
        self.state
            .open()
            .is_some_and(|open| open.put_off.is_some() || open.unended.is_some())
            || !self.pending.waiting.is_empty()
            || self.waits_for_original()
    }

    /// Returns true if the open file was read to its end and has not changed for that time.
    pub(super) fn has_rested(&self, time: Duration) -> bool {
        let seen = self
            .state
            .open()
            .and_then(|open| open.compared)
            .filter(|_| self.read_up.is_some());
        seen.is_some_and(|seen| seen.modified.elapsed().is_ok_and(|age| age >= time))
    }

    /// Closes a file that has been quiet for `after`. Its position is kept.
    pub(super) fn close_if_quiet(&mut self, now: Instant, after: Duration) {
        if now.duration_since(self.quiet_since) >= after && !self.is_waiting() {
            self.close();
        }
    }

    fn close(&mut self) {
        if !self.pending.waiting.is_empty() {
            self.pending.waiting.clear();
        }
        if let Some(position) = self.position() {
            self.state = State::Closed(Begin::At(position));
        }
        self.shrink_lingering();
        self.pending.shrink();
    }

    /// Reads the next block that contains a line. Until a batch is accepted, the same lines are
    /// returned again. If later lines may continue the last ones, `ask` returns which ones are left
    /// for later; without `ask`, none are.
    ///
    /// # Errors
    /// Fails if the system reports an error for the file. Delivered lines are not affected, and the
    /// next step tries again.
    pub(crate) fn step(
        &mut self,
        now: Instant,
        now_ns: i64,
        ask: Option<Ask<'_>>,
    ) -> io::Result<Step> {
        let step = self.try_step(now, now_ns, ask);
        self.close_if_stale(step)
    }

    /// Opens the next file if none is open. Returns the number of bytes that the next step reads: more only if
    /// the file is replaced or grows in the meantime.
    ///
    /// # Errors
    /// See [`Tail::step`].
    pub(super) fn open(&mut self, now: Instant) -> io::Result<u64> {
        let opened = self.try_open(now);
        self.close_if_stale(opened)
    }

    fn try_open(&mut self, now: Instant) -> io::Result<u64> {
        self.open_if_none(now)?;
        let Some(open) = self.state.open() else {
            return Ok(0);
        };
        let rest = open
            .content
            .size(&open.content.look()?)
            .saturating_sub(open.follower.position().offset);
        Ok(rest.min(open.follower.block_bytes() as u64))
    }

    fn open_if_none(&mut self, now: Instant) -> io::Result<()> {
        self.read_up = None;
        self.abandon_seam();
        self.begin_repeat();
        if self.state.is_closed() {
            if self.slot().is_some() {
                self.find_lingering()?;
            } else {
                self.open_next()?;
                self.skip_gone_repeats()?;
            }
            self.quiet_since = now;
        }
        Ok(())
    }

    fn close_if_stale<T>(&mut self, result: io::Result<T>) -> io::Result<T> {
        if result
            .as_ref()
            .is_err_and(|error| error.kind() == io::ErrorKind::StaleNetworkFileHandle)
        {
            // The file server no longer knows the open file. It can be found again by its path or
            // by a rotated name.
            self.close();
        }
        result
    }

    fn try_step(&mut self, now: Instant, now_ns: i64, ask: Option<Ask<'_>>) -> io::Result<Step> {
        let asking = ask.map(|ask| Asking { ask, now });
        if self.slot().is_some() {
            self.open_if_none(now)?;
            return self.step_lingering(now, now_ns, asking);
        }
        loop {
            self.open_if_none(now)?;
            if self.state.is_closed() {
                return Ok(Step::Idle);
            }
            if let Some(chunk) = self.repeat_seam()? {
                return Ok(Step::Batch(chunk));
            }
            if let Some(chunk) = self.read_finished_lines(now, now_ns, asking)? {
                return Ok(Step::Batch(chunk));
            }
            if self.waits_for_original() {
                return Ok(Step::Idle);
            }
            self.say_trouble();
            let is_superseded = self.is_superseded(now)?;
            // The file was truncated or replaced, so the next one is opened.
            let Some(open) = self.state.open_mut() else {
                continue;
            };
            open.superseded_since = is_superseded.then(|| open.superseded_since.unwrap_or(now));
            // A program that has opened two newer files no longer writes to this one.
            let is_abandoned = self.pending.waiting.len() > 1
                || now.duration_since(self.quiet_since) >= ROTATION_GRACE;
            let has_ended = open.content.is_complete() || is_superseded && is_abandoned;
            if !has_ended {
                if !self.reserve_seat_after_wait(now) {
                    return Ok(self.idle(now));
                }
                // Its writer will finish the last lines, so they stay in the file.
                self.finish_file()?;
                continue;
            }
            if !open.content.is_torn() {
                match self.read_last_lines(now_ns, asking.filter(|_| is_superseded))? {
                    Seam::Batch(chunk) => return Ok(Step::Batch(chunk)),
                    Seam::Waits => return Ok(self.idle(now)),
                    Seam::Apart => {}
                }
            }
            if !is_superseded || self.waits_for_original() {
                return Ok(self.idle(now));
            }
            self.finish_file()?;
        }
    }

    /// Returns true if the next file has waited long enough for the open one, and that has got a seat to linger.
    fn reserve_seat_after_wait(&mut self, now: Instant) -> bool {
        // The next owner of a shared file does not read on in a rotated one, so a server's old workers get their time.
        let wait = match self.claims.is_shared() {
            true => LINGER,
            false => ROTATION_WAIT_MAX,
        };
        let is_over = |open: &&mut Open| open.superseded_since.is_some_and(|at| now >= at + wait);
        let Some(open) = self.state.open_mut().filter(is_over) else {
            return false;
        };
        open.seat = open.seat.take().or_else(|| self.claims.take_seat());
        open.seat.is_some()
    }

    /// Reads the lines that no later line can continue, or that have waited long enough.
    fn read_finished_lines(
        &mut self,
        now: Instant,
        now_ns: i64,
        asking: Option<Asking<'_>>,
    ) -> io::Result<Option<Chunk>> {
        // The next file may continue the lines that are put off, so their wait ends only after a look at it.
        let waits_for_next_file =
            self.has_put_off() && asking.is_some() && self.is_superseded(now)?;
        if !waits_for_next_file {
            self.look_at_put_off(now, asking.is_some());
        }
        let chunk = self.read(Ending::Open, now_ns, asking)?;
        if chunk.is_some() {
            self.quiet_since = now;
        }
        Ok(chunk)
    }

    /// Reads the rest of a file that has ended. With `asking`, unfinished lines may go on in the next file.
    fn read_last_lines(&mut self, now_ns: i64, asking: Option<Asking<'_>>) -> io::Result<Seam> {
        if let Some(asking) = asking {
            // The program may have written more lines just before the rotation.
            if let Some(chunk) = self.read(Ending::Open, now_ns, Some(asking))? {
                return Ok(Seam::Batch(chunk));
            }
            if self.has_put_off() {
                match self.read_seam(asking, now_ns)? {
                    Seam::Apart => {}
                    seam => return Ok(seam),
                }
            }
        }
        Ok(self
            .read(Ending::Final, now_ns, None)?
            .map_or(Seam::Apart, Seam::Batch))
    }

    fn has_put_off(&self) -> bool {
        self.state.open().is_some_and(|open| open.put_off.is_some())
    }

    /// Ends a step without lines. Only the data for the next look is kept.
    fn idle(&mut self, now: Instant) -> Step {
        if let Some(open) = self.state.open_mut() {
            if matches!(open.content, Content::Plain(_)) {
                let wait = self.reading.limits.line_end_wait();
                open.wait_for_line_end(wait.filter(|_| !open.is_compressed()), now);
                open.head = Bytes::new();
            }
            self.read_up = open.compared.and_then(|seen| seen.digest());
        }
        Step::Idle
    }

    fn say_trouble(&mut self) {
        if let Some(trouble) = self
            .state
            .open_mut()
            .and_then(|open| open.content.poll_trouble())
        {
            self.metrics.read_errors.fetch_add(1, Relaxed);
            discard(
                &TRUNCATED,
                0,
                format_args!("{}: {trouble}", self.claims.path.display()),
            );
        }
    }

    /// Returns the last line of a file that is gone from its path. This is the last step before the
    /// tail is dropped.
    ///
    /// # Errors
    /// See [`Tail::step`].
    pub(crate) fn last_step(&mut self, now_ns: i64) -> io::Result<Step> {
        if self.state.is_closed() || self.slot().is_some() || disk::look(&self.claims.path).is_ok()
        {
            return Ok(Step::Idle);
        }
        Ok(self
            .read(Ending::Final, now_ns, None)?
            .map_or(Step::Idle, Step::Batch))
    }

    /// Handles a chunk that the receivers have accepted.
    pub(crate) fn handle_accepted(&mut self, chunk: impl Into<Extent>) {
        let chunk = chunk.into();
        let open = self
            .state
            .open_mut()
            .expect("a chunk comes from an open file, which stays open");
        open.follower.handle_accepted(chunk, &open.head);
        if self.pending.lingerer.is_none() && self.pending.continuation.is_none() {
            self.claims.note_content(&open.follower.position());
        }
        self.accepted += 1;
        self.is_reported = true;
        if chunk.cut > 0 {
            self.metrics.cut_lines.fetch_add(chunk.cut as u64, Relaxed);
            report(&CUT, self.claims.path.display());
        }
        self.file_metrics
            .read_bytes
            .fetch_add(chunk.to - chunk.from, Relaxed);
        self.file_metrics
            .read_lines
            .fetch_add(chunk.lines as u64, Relaxed);
        if self.pending.continuation.is_some() {
            self.pass_seam(chunk);
        }
    }
}

impl Drop for Tail {
    fn drop(&mut self) {
        if self.slot().is_some() {
            return self.release_claim();
        }
        self.abandon_seam();
        match self.state.open() {
            Some(open) => self.claims.leave(open.follower.position()),
            None => self
                .position()
                .into_iter()
                .for_each(|position| self.claims.leave(position)),
        }
        self.metrics.close(&self.claims.path);
    }
}

mod copies;
mod elsewhere;
mod leaving;
mod lingering;
mod opening;
mod pending;
mod reading;
mod repeats;
mod seam;
#[cfg(test)]
mod tests;
