//! Rotated files that a program may still write to. When a tail moves on to the next file, the old one lingers: it gets
//! a tail of its own, which reads only that file and has its own saved position.
//!
//! Invariant: a file lingers from the position at which the tail of the path has left it, and is read only while that
//! tail is past it for good. If that tail reads the file again, as after a crash, its end replaces the lingering one.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use twox_hash::XxHash64;

use super::opening::leads_to;
use super::pending::Pending;
use super::{Begin, Open, State, Step, Tail};
use crate::Position;
use crate::content::{COPY_MAX, Content, Opened};
use crate::disk::Seen;
use crate::follower::Ending;
use crate::ledger::Seat;
use crate::pool::WATCHED_POLL;
use crate::put_off::Asking;
use crate::rotated::Rotated;
use alloy_system::{Fault, report};

const TOO_MANY: Fault = Fault::notice(
    "Many rotations",
    "too many files were rotated at once, so lines that are still written to this one are not read",
    "Let the programs open their new files at once, or divide the files among several components.",
);

/// A rotated file is read until it has had no new line for this time. Servers give their old workers some minutes.
pub(crate) const LINGER: Duration = Duration::from_secs(300);

/// The number of rotated files that linger for each path.
const SLOTS: usize = 4;

/// The end of the path under which the position of a lingering file is saved. Nothing takes it for that of the path.
const PATH_END: &str = " (rotated)";

/// The place of a lingering file among those of its path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Slot(usize);

impl Slot {
    pub(crate) fn all() -> impl Iterator<Item = Slot> {
        (0..SLOTS).map(Slot)
    }

    /// Returns the key under which the position is saved, given that of the path.
    pub(crate) fn key(self, key: u64) -> u64 {
        XxHash64::oneshot(self.0 as u64, &key.to_le_bytes())
    }

    /// Returns the path under which the position is saved.
    pub(crate) fn path(path: &str) -> String {
        format!("{path}{PATH_END}")
    }

    /// Returns true if the path is one of [`Slot::path`].
    pub(crate) fn has_path(path: &str) -> bool {
        path.ends_with(PATH_END)
    }
}

/// The lingering files of an earlier run.
#[derive(Debug, Default)]
pub(crate) struct SavedLingering {
    pub(crate) files: Vec<(Slot, Position)>,
    /// True if the path begins before the position that it had in that run.
    pub(crate) is_set_back: bool,
}

/// The lingering files of one path.
#[derive(Debug, Default)]
pub(super) struct Lingering {
    tails: [Option<Tail>; SLOTS],
    /// True for each slot whose file has changed since the last report.
    is_news: [bool; SLOTS],
    /// The ends of the last files that got lines while they lingered. Their times of writing make them look newer than
    /// the files that follow them.
    written_late: Vec<Position>,
    /// True if the cluster has set the path back to an earlier position, so that these files may be newer after all.
    is_set_back: bool,
}

/// The state of a tail that reads a lingering file.
#[derive(Debug)]
pub(super) struct Lingerer {
    slot: Slot,
    _seat: Seat,
    /// The offset at which the file began to linger.
    from: u64,
    /// The time since which a file that was empty has bytes of its own.
    filled_since: Option<Instant>,
    /// True while the ledger gives the file to this tail.
    has_claim: bool,
    /// The time at which the file began to linger.
    since: Instant,
    /// True once the file has had a change after which it is read from its beginning, if it returns to the path.
    is_changed: bool,
    has_ended: bool,
}

impl Lingerer {
    pub(super) fn note_look(&mut self, path: &Path, earlier: Option<Seen>, seen: Seen) {
        self.is_changed = !self.may_continue(path, earlier, seen);
    }

    /// Returns true if the file keeps its position when it is back at the path. A changed file may have been rewritten
    /// with the same first and last bytes. So it may only grow at the path, and so soon that a check of the path could
    /// have missed its absence.
    fn may_continue(&self, path: &Path, earlier: Option<Seen>, seen: Seen) -> bool {
        let has_grown_at_path = |earlier: Seen| {
            seen.size > earlier.size
                && self.since.elapsed() < WATCHED_POLL
                && leads_to(path, seen.identity.inode)
        };
        !self.is_changed && earlier.is_none_or(|one| one == seen || has_grown_at_path(one))
    }
}

/// The side of the tail that follows the path.
impl Tail {
    /// Continues to read the rotated files that an earlier run has left.
    pub(crate) fn resume_lingering(&mut self, saved: SavedLingering) {
        for (slot, position) in saved.files {
            self.put_lingering(slot, State::Closed(Begin::At(position)));
            self.pending.lingering.get_or_insert_default().is_set_back = saved.is_set_back;
        }
    }

    /// Continues to read a rotated file that was read to its end.
    pub(super) fn linger(&mut self, mut open: Box<Open>) {
        let position = open.follower.position();
        let same = self.slot_of(position.identity.inode);
        if !matches!(open.content, Content::Plain(_)) || open.is_compressed() {
            same.into_iter().for_each(|slot| self.end_lingering(slot));
            return;
        }
        // Of two saved positions of a slot, the one with the later time counts.
        open.follower.skip_times_to(alloy_system::now_ns());
        (open.previous, open.put_off, open.unended) = (Begin::Beginning, None, None);
        open.follower.handle_waited();
        let quiet_since = |slot: &Slot| self.lingering(*slot).map(|tail| tail.quiet_since);
        let slot = same.or_else(|| Slot::all().min_by_key(quiet_since));
        let slot = slot.expect("there are slots");
        if let (None, Some(oldest)) = (same, self.lingering(slot)) {
            oldest.give_up();
        }
        self.put_lingering(slot, State::Open(open));
    }

    /// Does the same as [`Tail::give_up`] for the lingering files.
    pub(crate) fn give_up_lingering(&self) {
        let tails = Slot::all().filter_map(|slot| self.lingering(slot));
        tails.for_each(Tail::give_up);
    }

    /// Lets files linger that were rotated before they had a line. An empty file that is young may be a copy that has
    /// just begun.
    pub(super) fn linger_empty(&mut self, files: Vec<Rotated>) {
        for file in files {
            let is_old = file.written.elapsed().is_ok_and(|age| age >= COPY_MAX);
            if !is_old || file.format.is_some() || self.slot_of(file.inode).is_some() {
                continue;
            }
            // A file that cannot be opened any more has no lines to lose.
            if let Ok(opened) = Opened::open(&file.path, None)
                && opened.seen.identity.inode == file.inode
            {
                let beginning = Position::beginning(opened.seen.identity, 0);
                let open = Open::new(opened, beginning, &self.reading, Begin::Beginning);
                self.linger(open);
            }
        }
    }

    /// Returns true if the file lingers and lines of it are delivered, or if it has got lines while it lingered.
    pub(super) fn has_left(&self, opened: &mut Opened) -> io::Result<bool> {
        let Some(lingering) = self
            .pending
            .lingering
            .as_ref()
            .filter(|lingering| !lingering.is_set_back)
        else {
            return Ok(false);
        };
        let inode = opened.seen.identity.inode;
        let tails = lingering.tails.iter().flatten();
        let known = tails.filter(|tail| tail.was_written_late() || tail.inode() == Some(inode));
        for position in known
            .filter_map(Tail::position)
            .chain(lingering.written_late.iter().copied())
        {
            if position.offset > 0 && opened.holds(&position)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the position of a lingering file that is back at the path, as when a link returns to its earlier target.
    pub(super) fn position_of_returned(&self, opened: &Opened) -> Option<Position> {
        let is_set_back = self.pending.lingering.as_ref()?.is_set_back;
        let tail = self.lingering(self.slot_of(opened.seen.identity.inode)?)?;
        // While the file is open, no other file can get its inode.
        let open = tail.state.open()?;
        let lingerer = tail.pending.lingerer.as_ref()?;
        let may_continue = lingerer.may_continue(&opened.path, Some(open.compared?), opened.seen);
        (*opened.path == *self.claims.path && !is_set_back && may_continue)
            .then(|| open.follower.position())
    }

    /// Returns the slots and the positions of the lingering files.
    pub(crate) fn lingering_positions(&self) -> impl Iterator<Item = (Slot, Position)> {
        Slot::all().filter_map(|slot| Some((slot, self.lingering(slot)?.position()?)))
    }

    /// Returns a slot in which a file has begun or ended to linger, with its position.
    pub(crate) fn poll_lingering(&mut self) -> Option<(Slot, Option<Position>)> {
        let index = self
            .pending
            .lingering
            .as_ref()?
            .is_news
            .iter()
            .position(|is_news| *is_news)?;
        self.pending.lingering.as_mut()?.is_news[index] = false;
        let slot = Slot(index);
        Some((slot, self.lingering(slot).and_then(Tail::position)))
    }

    /// Takes out the tail of a lingering file, if that file may be read now. It has to be given back.
    pub(crate) fn lend(&mut self, slot: Slot) -> Option<Tail> {
        let inode = self.lingering(slot)?.inode();
        let may_go_back = self
            .state
            .open()
            .is_some_and(|open| open.previous_end().is_some());
        let is_behind = !self.pending.waiting.is_empty() || !self.pending.repeats.is_empty();
        if may_go_back || is_behind || self.inode() == inode {
            return None;
        }
        self.pending.lingering.as_mut()?.tails[slot.0].take()
    }

    /// Takes back the tail of [`Tail::lend`].
    pub(crate) fn take_back(&mut self, slot: Slot, tail: Tail) {
        let has_ended = tail
            .pending
            .lingerer
            .as_ref()
            .is_some_and(|lingerer| lingerer.has_ended);
        self.pending.lingering.get_or_insert_default().tails[slot.0] = Some(tail);
        if has_ended {
            self.end_lingering(slot);
        }
    }

    /// Frees the memory for lingering files if there are none, and nothing has to be known of earlier ones.
    pub(super) fn shrink_lingering(&mut self) {
        let is_unused = |lingering: &Lingering| {
            lingering.written_late.is_empty() && !lingering.is_news.contains(&true)
        };
        if self.pending.lingering.as_deref().is_some_and(is_unused)
            && self.lingering_positions().next().is_none()
        {
            self.pending.lingering = None;
        }
    }

    fn lingering(&self, slot: Slot) -> Option<&Tail> {
        self.pending.lingering.as_ref()?.tails[slot.0].as_ref()
    }

    fn slot_of(&self, inode: u64) -> Option<Slot> {
        let mut all = self.lingering_positions();
        all.find(|(_, position)| position.identity.inode == inode)
            .map(|(slot, _)| slot)
    }

    fn inode(&self) -> Option<u64> {
        self.position().map(|position| position.identity.inode)
    }

    fn put_lingering(&mut self, slot: Slot, mut state: State) {
        self.end_lingering(slot);
        let reserved = state.open_mut().and_then(|open| open.seat.take());
        let Some(seat) = reserved.or_else(|| self.claims.take_seat()) else {
            return report(&TOO_MANY, self.claims.path.display());
        };
        let mut tail = Tail {
            reading: Arc::clone(&self.reading),
            // The receivers have just seen the earlier lines of an open file, and need not be shown them.
            accepted: u64::from(!state.is_closed()),
            state,
            read_up: None,
            quiet_since: Instant::now(),
            pending: Pending::default(),
            is_reported: true,
            claims: self.claims.clone(),
            metrics: Arc::clone(&self.metrics),
            file_metrics: Arc::clone(&self.file_metrics),
            led_to: self.led_to.clone(),
        };
        tail.pending.lingerer = Some(Lingerer {
            slot,
            _seat: seat,
            from: tail.position().map_or(0, |position| position.offset),
            filled_since: None,
            has_claim: false,
            since: Instant::now(),
            is_changed: false,
            has_ended: false,
        });
        let lingering = self.pending.lingering.get_or_insert_default();
        lingering.tails[slot.0] = Some(tail);
        lingering.is_news[slot.0] = true;
    }

    fn end_lingering(&mut self, slot: Slot) {
        let lingering = self.pending.lingering.get_or_insert_default();
        lingering.is_news[slot.0] = true;
        let ended = lingering.tails[slot.0]
            .take()
            .filter(Tail::was_written_late);
        lingering
            .written_late
            .extend(ended.and_then(|tail| tail.position()));
        if lingering.written_late.len() > SLOTS {
            lingering.written_late.remove(0);
        }
    }
}

/// The side of the tail that reads a lingering file.
impl Tail {
    /// Returns the slot of a tail that reads a lingering file.
    pub(crate) fn slot(&self) -> Option<Slot> {
        self.pending.lingerer.as_ref().map(|lingerer| lingerer.slot)
    }

    /// Opens the file of an earlier run again, if it is still there.
    pub(super) fn find_lingering(&mut self) -> io::Result<()> {
        let has_ended = self
            .pending
            .lingerer
            .as_ref()
            .is_none_or(|lingerer| lingerer.has_ended);
        let (State::Closed(Begin::At(position)), false) = (&self.state, has_ended) else {
            return Ok(());
        };
        let position = *position;
        let found = match self.locate(&position) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            located => located?.file,
        };
        let is_it = |opened: &Opened| {
            let is_compressed = matches!(opened.content, Content::Packed(_));
            let is_same = is_compressed || opened.seen.identity.inode == position.identity.inode;
            is_same && *opened.path != *self.claims.path
        };
        if let Some(opened) = found.filter(is_it) {
            let position = Position {
                identity: opened.seen.identity,
                ..position
            };
            let mut open = Open::new(opened, position, &self.reading, Begin::Beginning);
            open.compare_preceding()?;
            self.state = State::Open(open);
        }
        Ok(())
    }

    /// Reads the next block of the lingering file, or ends.
    pub(super) fn step_lingering(
        &mut self,
        now: Instant,
        now_ns: i64,
        asking: Option<Asking<'_>>,
    ) -> io::Result<Step> {
        let is_taken = self.state.is_closed() || !self.hold_claim();
        let may_be_copy = !is_taken && self.may_be_copy(now)?;
        let is_over = now.duration_since(self.quiet_since) >= LINGER;
        let mut has_ended = is_taken || is_over;
        if !is_taken && !may_be_copy {
            self.look_at_put_off(now, asking.is_some());
            if let Some(chunk) = self.read(Ending::Open, now_ns, asking)? {
                self.quiet_since = now;
                return Ok(Step::Batch(chunk));
            }
            let is_complete = self
                .state
                .open()
                .is_some_and(|open| open.content.is_complete());
            if (is_over || is_complete)
                && let Some(chunk) = self.read(Ending::Final, now_ns, None)?
            {
                return Ok(Step::Batch(chunk));
            }
            // A file that was truncated is closed. Its new lines are a copy of other ones.
            has_ended |= is_complete || self.state.is_closed();
        }
        self.release_claim();
        if is_over && !is_taken {
            self.give_up();
        }
        if let Some(lingerer) = &mut self.pending.lingerer {
            lingerer.has_ended = has_ended;
        }
        Ok(self.idle(now))
    }

    /// Gives the file back to the ledger, so that the tail of its new name can take it.
    pub(super) fn release_claim(&mut self) {
        let position = self.position();
        if let (Some(lingerer), Some(position)) = (&mut self.pending.lingerer, position)
            && std::mem::take(&mut lingerer.has_claim)
        {
            self.claims.leave(position);
        }
    }

    /// Returns false if the tail of another path has taken the file.
    fn hold_claim(&mut self) -> bool {
        let has_claim = self
            .inode()
            .is_some_and(|inode| self.claims.claim_again(inode));
        if let Some(lingerer) = &mut self.pending.lingerer {
            lingerer.has_claim = has_claim;
        }
        has_claim
    }

    /// Returns true if a file that was empty may have been overwritten with a copy of the file at the path. The tail
    /// of the path reads such a copy, and needs a moment to find it.
    fn may_be_copy(&mut self, now: Instant) -> io::Result<bool> {
        let (Some(open), Some(lingerer)) = (self.state.open_mut(), &mut self.pending.lingerer)
        else {
            return Ok(false);
        };
        if open.follower.position().offset > 0 {
            return Ok(false);
        }
        let head = open.content.read_head()?;
        let is_alike = |original: Opened| {
            !original.head.is_empty()
                && (head.starts_with(&original.head) || original.head.starts_with(&head))
        };
        if head.is_empty() || Opened::open(&self.claims.path, None).is_ok_and(is_alike) {
            lingerer.filled_since = None;
            return Ok(true);
        }
        if lingerer.filled_since.is_none() {
            self.quiet_since = now;
        }
        Ok(now.duration_since(*lingerer.filled_since.get_or_insert(now)) < COPY_MAX)
    }

    fn was_written_late(&self) -> bool {
        match (&self.pending.lingerer, self.position()) {
            (Some(lingerer), Some(position)) => position.offset > lingerer.from,
            _ => false,
        }
    }
}
