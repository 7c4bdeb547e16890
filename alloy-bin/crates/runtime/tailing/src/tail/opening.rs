//! Choosing the file that a tail reads next, and the place where reading begins.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::Relaxed;

use tokio::time::Instant;

use super::elsewhere::Elsewhere;
use super::pending::EmptyFiles;
use super::{Begin, Open, ROTATION_GRACE, Reading, State, Tail};
use crate::content::Opened;
use crate::disk;
use crate::follower::{Follower, Growth};
use crate::ledger::Claim;
use crate::locate::{FINGERPRINT_ALONE_BYTES, Located, Search};
use crate::{Fingerprint, Position, not_text, rotated};
use alloy_component::files::text_to_path;

impl Tail {
    pub(super) fn open_next(&mut self) -> io::Result<()> {
        if self.pending.waiting.is_empty() {
            if self.waits_for_member() {
                return Ok(());
            }
            match self.state.begin() {
                Begin::At(position) => self.queue_files_from(position)?,
                begin => {
                    let opened = Opened::open(&self.claims.path, self.reading.format)?;
                    self.pending.waiting.push_back((opened, begin));
                }
            }
        }
        // Files that another tail reads are skipped: that tail soon continues with its own next
        // file.
        while let Some((mut opened, begin)) = self.pending.waiting.pop_front() {
            let left_at = match self.look_elsewhere(&mut opened, begin)? {
                Elsewhere::Free(left_at) => left_at,
                Elsewhere::Held => continue,
                Elsewhere::Unknown => {
                    self.pending.waiting.push_front((opened, begin));
                    break;
                }
            };
            if let Some(open) = self.start(opened, begin, left_at)? {
                self.state = State::Open(open);
                if self.pending.truncated.is_some() {
                    self.pending.truncated = None;
                }
                break;
            }
        }
        if self.pending.waiting.is_empty() {
            // Hardly any of thousands of files has others waiting, so the memory of the queue is
            // released.
            self.pending.waiting = VecDeque::new();
        }
        Ok(())
    }

    /// Puts the file of the position into the queue, and those that follow it.
    fn queue_files_from(&mut self, mut position: Position) -> io::Result<()> {
        let mut located = self.locate_closed(&position)?;
        let is_truncated = self.is_truncated(&position, &located);
        if is_truncated {
            position = self.end_at_truncation(position, located.file.as_ref());
        }
        if let Some(file) = located.file.take() {
            let is_rotated = *file.path != *self.claims.path;
            // Waiting for the tail of the copy would mean a search at each look, as long as the file is empty.
            if is_truncated && is_rotated && self.claims.is_held(file.seen.identity.inode) {
                self.wait_for(located, position.last_ns);
                return Ok(());
            }
            if is_rotated && file.content.size(&file.seen) > position.offset {
                tracing::info!(path = %self.claims.path.display(), rotated = %file.path.display(),
                    "reading the rest of a rotated file");
            }
            self.pending.waiting.push_back((file, Begin::At(position)));
        }
        self.wait_for(located, position.last_ns);
        Ok(())
    }

    /// Returns true if the file of the position was seen truncated, or is still at the path without the position.
    fn is_truncated(&self, position: &Position, located: &Located) -> bool {
        let is_same = |file: &Opened| {
            *file.path == *self.claims.path && file.seen.identity.inode == position.identity.inode
        };
        self.pending.truncated == Some(*position) || located.newer.back().is_some_and(is_same)
    }

    /// Moves the position into the copy of a truncated file, or ends it if there is none. Returns the new position.
    ///
    /// IMPORTANT: the program may write the same text again. The old position would fit it, also after a restart.
    fn end_at_truncation(&mut self, position: Position, copy: Option<&Opened>) -> Position {
        let moved = match copy {
            Some(copy) => Position {
                identity: copy.seen.identity,
                ..position
            },
            None => position.ended(),
        };
        self.state = State::Closed(Begin::At(moved));
        self.pending.truncated = Some(moved);
        self.is_reported &= moved == position;
        moved
    }

    /// Finds the file of that position while none is open. If it is gone, the ledger learns that: a copy may continue
    /// there, and another file may get its inode.
    fn locate_closed(&self, position: &Position) -> io::Result<Located> {
        let located = self.locate(position);
        let is_same = |file: &Opened| file.seen.identity.inode == position.identity.inode;
        let is_gone = match &located {
            Ok(located) => !located.file.as_ref().is_some_and(is_same),
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        };
        if is_gone {
            self.claims.leave_gone(*position);
        }
        located
    }

    /// Returns true if there is something to read after the open file.
    pub(super) fn is_superseded(&mut self, now: Instant) -> io::Result<bool> {
        let Some(open) = self.state.open() else {
            return Ok(false);
        };
        if !self.pending.waiting.is_empty() {
            return Ok(true);
        }
        let position = open.follower.position();
        let seen = disk::look(&self.claims.path).ok();
        if seen.is_some_and(|seen| seen.identity == position.identity) {
            return Ok(false);
        }
        // A copy must be older than the end of its original. So that end is noted as late as possible, but no line waits for it.
        let is_leaving = seen.is_some_and(|seen| seen.size > 0)
            && now.duration_since(self.quiet_since) >= ROTATION_GRACE;
        if is_leaving || !self.is_being_copied(position.identity.inode) {
            self.claims.note_end(position);
        }
        let Some(seen) = seen else {
            return Ok(false);
        };
        if seen.size > 0 {
            return Ok(true);
        }
        let is_known = self
            .pending
            .empty
            .as_ref()
            .is_some_and(|empty| empty.are_unchanged(&seen));
        // A search could take an older file for an open one that is empty or very short.
        if is_known || open.previous_end().is_some() {
            return Ok(false);
        }
        // The program may still write to the old file, or there may have been another file between
        // the two.
        let located = self.locate(&position)?;
        self.pending.empty = Some(EmptyFiles {
            at_path: seen,
            rotated: located.empty.iter().map(|file| file.path.clone()).collect(),
        });
        let has_lines = located.newer.iter().any(|opened| opened.seen.size > 0);
        if has_lines {
            self.wait_for(located, position.last_ns);
        }
        Ok(has_lines)
    }

    /// Finishes the open file, which was read to its end and has been replaced at its path.
    pub(super) fn finish_file(&mut self) -> io::Result<()> {
        let Some(open) = self.state.open() else {
            return Ok(());
        };
        let position = open.position();
        if !self.pending.waiting.is_empty() {
            self.leave_rotated(Begin::At(position));
            return Ok(());
        }
        // There may have been several rotations since the file was opened.
        let located = self.locate(&position)?;
        if located.newer.is_empty() {
            // A new version has replaced the file, and continues it.
            self.leave_open(Begin::At(position));
        } else {
            self.leave_rotated(Begin::At(position));
        }
        self.wait_for(located, position.last_ns);
        Ok(())
    }

    /// Leaves the open file for the next one, and lets it linger.
    pub(super) fn leave_rotated(&mut self, next: Begin) {
        if let Some(open) = self.leave_open(next) {
            self.linger(open);
        }
    }

    fn leave_open(&mut self, next: Begin) -> Option<Box<Open>> {
        let State::Open(open) = std::mem::replace(&mut self.state, State::Closed(next)) else {
            return None;
        };
        let position = open.follower.position();
        self.metrics.rotations.fetch_add(1, Relaxed);
        tracing::debug!(path = %self.claims.path.display(), inode = position.identity.inode, "file was rotated");
        self.claims.leave(position);
        Some(open)
    }

    /// Finds the file of that position, and those that follow it.
    pub(super) fn locate(&self, position: &Position) -> io::Result<Located> {
        let open = self
            .state
            .open()
            .filter(|open| open.follower.position() == *position);
        let search = Search {
            path: &self.claims.path,
            format: self.reading.format,
            position,
            led_to: self.led_to.as_deref(),
            open: open.map(|open| &open.content),
            birth: self
                .claims
                .birth(position.identity.inode)
                .filter(|_| open.is_none()),
            is_truncated: self.pending.truncated == Some(*position),
        };
        let mut located = search.locate()?;
        // A late line makes an old file look new.
        for mut opened in std::mem::take(&mut located.newer) {
            if *opened.path == *self.claims.path || !self.has_left(&mut opened)? {
                located.newer.push_back(opened);
            }
        }
        Ok(located)
    }

    /// Puts the newer files into the queue.
    fn wait_for(&mut self, located: Located, last_ns: i64) {
        if located.newer.iter().any(|opened| opened.seen.size > 0) {
            self.linger_empty(located.empty);
        }
        for opened in located.newer {
            let beginning = Position::beginning(opened.seen.identity, last_ns);
            self.pending
                .waiting
                .push_back((opened, Begin::At(beginning)));
        }
        // A new empty file does not end the file before it, because the program may not have opened
        // the new one yet.
        let is_first = self.state.is_closed() && self.pending.waiting.len() == 1;
        if !is_first
            && self
                .pending
                .waiting
                .back()
                .is_some_and(|(last, _)| last.seen.size == 0)
        {
            self.pending.waiting.pop_back();
        }
    }

    /// Returns the position at which reading begins, if no other tail has read the file.
    pub(super) fn first_position(&self, opened: &mut Opened, begin: Begin) -> io::Result<Position> {
        let identity = opened.seen.identity;
        let renamed = self.position_before_renaming(opened)?;
        let is_new = || {
            opened
                .content
                .created()
                .is_some_and(|time| self.claims.is_new(time))
        };
        let offset = match (begin, renamed) {
            (Begin::At(position), _) | (_, Some(position)) => {
                return Ok(Position {
                    identity,
                    ..position
                });
            }
            (Begin::Byte(offset), _) if offset <= opened.content.size(&opened.seen) => offset,
            (Begin::End, _) if !is_new() => {
                let text = self.reading.encoding.of_file(&opened.head);
                let bytes_max = self.reading.limits.line_bytes_max();
                opened
                    .content
                    .last_line_begin(&opened.seen, text, bytes_max)?
            }
            _ => 0,
        };
        let covered = offset.min(opened.head.len() as u64) as usize;
        Ok(Position {
            fingerprint: Fingerprint::of(&opened.head[..covered]),
            offset,
            ..Position::beginning(identity, 0)
        })
    }

    /// Returns the position that an earlier run had in this file, under a name that it no longer has.
    fn position_before_renaming(&self, opened: &mut Opened) -> io::Result<Option<Position>> {
        let inode = opened.seen.identity.inode;
        let Some(former) = self.claims.former(inode) else {
            return Ok(None);
        };
        let position = former.position;
        let is_renamed = is_file_of(opened, &position)
            && !leads_to(&text_to_path(&former.path), inode)
            && opened.holds(&position)?;
        Ok(is_renamed.then_some(position))
    }

    /// Asks the ledger for a file. A file with two names is read under both. A rotated file belongs to the tail of its
    /// new name, if that tail has claimed it.
    pub(super) fn claim(&self, inode: u64) -> Claim {
        let is_at_own_path = leads_to(&self.claims.path, inode);
        self.claims
            .claim(inode, |path| is_at_own_path && leads_to(path, inode))
    }

    /// Opens a file for reading. Returns `None` if another tail reads it, or if it no longer has the position.
    /// `left_at` is the position up to which another member has read it.
    fn start(
        &mut self,
        mut opened: Opened,
        begin: Begin,
        left_at: Option<Position>,
    ) -> io::Result<Option<Box<Open>>> {
        if *opened.path == *self.claims.path {
            let chain = rotated::chain(&opened.path);
            self.led_to = chain
                .into_iter()
                .skip(1)
                .last()
                .map(PathBuf::into_boxed_path);
        }
        let own = self.first_position(&mut opened, begin)?;
        let Opened {
            content,
            seen,
            head,
            ..
        } = &opened;
        if *opened.path != *self.claims.path && self.claims.is_taken(&own, head) {
            return Ok(None);
        }
        let (birth, known_birth) = (content.birth(), self.claims.birth(seen.identity.inode));
        let is_further = |other: &Position| {
            other.offset > own.offset
                && other.offset <= content.size(seen)
                && other.fingerprint.matches(head)
                && known_birth.is_none_or(|known| Some(known) == birth)
        };
        // IMPORTANT: a compressed file is left out here, and the tail of its log has to be able to read it.
        let claim = match not_text::is_compressed(head) {
            true => Claim::Granted,
            false => self.claim(seen.identity.inode),
        };
        // A file that returns may also begin with the lines of the one in between, if that was an older copy of it.
        let is_other =
            matches!(begin, Begin::At(last) if last.identity.inode != seen.identity.inode);
        let read_to = match claim {
            Claim::Held => return Ok(None),
            Claim::ReadTo(other) => Some(other),
            Claim::Granted if own.offset == 0 || is_other => self.position_of_returned(&opened),
            Claim::Granted => None,
        };
        let read_to = read_to.filter(is_further).into_iter().chain(left_at);
        let mut position = read_to
            .max_by_key(|other| other.offset)
            .map_or(own, |other| Position {
                identity: seen.identity,
                last_ns: own.last_ns.max(other.last_ns),
                ..other
            });
        // The next owner of the path may not find out how far the file was read under its earlier name.
        self.is_reported &= !self.claims.is_shared() || position.offset == own.offset;
        self.claims.note_birth(seen.identity.inode, birth);
        let previous = self.state.begin();
        if let Begin::At(last) = previous {
            // Files are put into the queue before the ones in front of them are read, so their last
            // timestamp may be too old.
            position.last_ns = position.last_ns.max(last.last_ns);
        }
        let mut open = Open::new(opened, position, &self.reading, previous);
        if open.compare_preceding()? == Growth::Truncated && position.offset == own.offset {
            // The file was truncated since the search. The next search finds its copy.
            self.claims.leave(own);
            self.pending.waiting.clear();
            return Ok(None);
        }
        self.claims.note_content(&open.follower.position());
        Ok(Some(open))
    }
}

impl Open {
    pub(super) fn new(
        opened: Opened,
        position: Position,
        reading: &Reading,
        previous: Begin,
    ) -> Box<Self> {
        let mut follower = Follower::new(reading.limits, reading.encoding, position);
        // These are the first bytes from the time when the file was put into the queue. It may have
        // been truncated since.
        follower.handle_head(&opened.head);
        Box::new(Open {
            previous,
            put_off: None,
            unended: None,
            copy_wait: None,
            superseded_since: None,
            seat: None,
            content: opened.content,
            follower,
            head: opened.head,
            compared: Some(opened.seen),
        })
    }
}

/// Returns false if the file may be a later one that has got the inode of the position, and begins with the same line.
pub(super) fn is_file_of(opened: &Opened, position: &Position) -> bool {
    match opened.content.created() {
        Some(created) => position.read_at().is_some_and(|read_at| created <= read_at),
        None => position.fingerprint.bytes >= FINGERPRINT_ALONE_BYTES,
    }
}

pub(super) fn leads_to(path: &Path, inode: u64) -> bool {
    disk::look(path).is_ok_and(|seen| seen.identity.inode == inode)
}
