//! Reading the open file of a tail, and checking that it is still the same file.

use std::io;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use tokio::time::Instant;

use super::{Begin, Open, State, Tail};
use crate::content::Content;
use crate::disk::Seen;
use crate::follower::{Chunk, Ending, Growth};
use crate::put_off::{Asking, PutOff, finished_in_full_block};
use crate::{Preceding, not_text};

/// The number of bytes before the position that are read. The lines of one second are rarely
/// longer.
const EARLIER_BYTES: u64 = 256 << 10;

impl Tail {
    pub(super) fn read(
        &mut self,
        ending: Ending,
        now_ns: i64,
        asking: Option<Asking<'_>>,
    ) -> io::Result<Option<Chunk>> {
        let Some(seen) = self.compare()? else {
            return Ok(None);
        };
        self.report_not_text();
        if let Some(open) = self.state.open().filter(|open| open.is_compressed()) {
            // The file was claimed if it was empty at first.
            self.claims.leave(open.follower.position());
            return Ok(None);
        }
        self.look_for_original(seen)?;
        if self.waits_for_original() {
            return Ok(None);
        }
        let ending = match (self.state.open(), asking) {
            (Some(open), Some(asking)) if open.is_line_end_overdue(&seen, asking.now) => {
                Ending::Final
            }
            _ => ending,
        };
        self.read_seen(seen, ending, now_ns, asking)
    }

    /// Lists a problem while the bytes of the open file give no lines.
    fn report_not_text(&mut self) {
        match self
            .state
            .open()
            .and_then(|open| not_text::fault(&open.head))
        {
            Some(fault) => {
                let condition = self.pending.not_text.get_or_insert_default();
                condition.raise(fault, self.claims.path.display());
            }
            None if self.pending.not_text.is_some() => self.pending.not_text = None,
            None => {}
        }
    }

    /// Reads the part of the file that `seen` covers. If the file was truncated and written again
    /// in the meantime, no lines are returned, and the next look detects the truncation.
    pub(super) fn read_seen(
        &mut self,
        seen: Seen,
        ending: Ending,
        now_ns: i64,
        asking: Option<Asking<'_>>,
    ) -> io::Result<Option<Chunk>> {
        let Some(open) = self.state.open_mut() else {
            return Ok(None);
        };
        loop {
            let range = match ending {
                Ending::Open => open.follower.poll_read(),
                Ending::Final => open.follower.poll_rest(),
            };
            let Some(range) = range else { return Ok(None) };
            let bytes = open.content.read(range)?;
            if open.content.look()? != seen && !open.continues()? {
                return Ok(None);
            }
            let is_empty = bytes.is_empty();
            let is_repeated = open.follower.is_repeated();
            let chunk = open.follower.handle_read(&bytes, ending, now_ns);
            if chunk.is_none() && !is_empty {
                // The end of a compressed file is known only after it was read. A file that ends
                // before the position is incomplete.
                let size = open.content.size(&seen);
                if size >= open.follower.position().offset {
                    open.follower.handle_size(size);
                }
                if let Some(hole) = open.follower.poll_hole() {
                    let behind = open.content.behind_nuls(hole)?;
                    open.follower.handle_hole(behind);
                    if !std::mem::replace(&mut self.pending.are_nuls_said, true) {
                        tracing::warn!(path = %self.claims.path.display(), from = hole, to = behind,
                            "the file has a hole of NUL bytes, which are left out");
                    }
                }
                continue;
            }
            let Some(chunk) = chunk else { return Ok(None) };
            let Some(asking) = asking.filter(|_| !is_repeated) else {
                open.put_off = None;
                return Ok(Some(chunk));
            };
            if let Some(chunk) = open.finished_part(chunk, &bytes, asking) {
                return Ok(Some(chunk));
            }
            if open.put_off.is_some() {
                return Ok(None);
            }
        }
    }

    /// Makes lines readable again that have waited long enough. They are then delivered as they
    /// are.
    pub(super) fn look_at_put_off(&mut self, now: Instant, may_wait: bool) {
        if let Some(open) = self.state.open_mut()
            && let Some(put_off) = open.put_off
            && (put_off.has_waited(now) || !may_wait)
        {
            open.follower.handle_waited();
        }
    }

    /// Compares the open file with the part that was read. Returns `None` if the file was
    /// truncated; the tail then has to search for the next file.
    pub(super) fn compare(&mut self) -> io::Result<Option<Seen>> {
        let Some(open) = self.state.open_mut() else {
            return Ok(None);
        };
        let (before, position) = (open.follower.position(), open.position());
        let seen = open.content.look()?;
        match &mut self.pending.lingerer {
            Some(lingerer) => lingerer.note_look(&self.claims.path, open.compared, seen),
            None => self.file_metrics.file_bytes.store(seen.size, Relaxed),
        }
        let is_changed = open.compared.is_some_and(|compared| compared != seen);
        if is_changed {
            open.content.handle_change()?;
        }
        if is_changed || open.head.is_empty() {
            open.head = open.content.read_head()?;
        }
        // IMPORTANT: the search follows the read of the head, so that it finds every copy of earlier bytes.
        if is_changed && self.return_to_skipped_files()? {
            return Ok(None);
        }
        let Some(open) = self.state.open_mut() else {
            return Ok(None);
        };
        let mut growth = Growth::Continues;
        if open.compared != Some(seen) {
            growth = open.follower.handle_head(&open.head);
        }
        if growth == Growth::Continues
            && open.content.size(&seen) < before.offset
            && !open.content.is_torn()
        {
            growth = Growth::Truncated;
        } else if growth == Growth::Continues && open.content.size(&seen) >= before.offset {
            growth = open.follower.handle_size(open.content.size(&seen));
            if growth == Growth::Continues && is_changed {
                growth = open.handle_change(&seen)?;
            }
        }
        open.compared = Some(seen);
        if growth == Growth::Continues {
            return Ok(Some(seen));
        }
        self.metrics.truncations.fetch_add(1, Relaxed);
        tracing::info!(path = %self.claims.path.display(), "file was truncated, reading from its beginning");
        // Lines that were written to the file since the last look are in its copy, if a copy was
        // made.
        self.claims.leave_truncated(before);
        self.pending.waiting.clear();
        if self.pending.lingerer.is_none() {
            self.pending.truncated = Some(position);
        }
        self.state = State::Closed(Begin::At(position));
        Ok(None)
    }

    /// Leaves the open file if others have appeared between it and the file before it. A file that was empty or very
    /// short may have been written, copied and truncated since the last look, even several times.
    fn return_to_skipped_files(&mut self) -> io::Result<bool> {
        let Some(open) = self.state.open() else {
            return Ok(false);
        };
        let Some(last) = open.previous_end() else {
            return Ok(false);
        };
        let (own, located) = (open.follower.position(), self.locate(&last)?);
        let is_next = located
            .newer
            .front()
            .is_none_or(|next| next.seen.identity == own.identity);
        // If the file before it is gone, the next file may still be the same one.
        if is_next || located.file.is_none() {
            return Ok(false);
        }
        self.claims.leave(own);
        self.state = State::Closed(Begin::At(last));
        self.pending.waiting.clear();
        Ok(true)
    }

    /// Returns the last lines before the current batch, or `None` if none were delivered or the
    /// file is compressed. Some receivers compare lines with earlier ones.
    pub(crate) fn read_earlier(&mut self) -> io::Result<Option<Chunk>> {
        let Some(open) = self.state.open_mut() else {
            return Ok(None);
        };
        let position = open.follower.position();
        if position.last_ns == 0
            || position.offset == 0
            || !matches!(open.content, Content::Plain(_))
        {
            return Ok(None);
        }
        let from = position.offset.saturating_sub(EARLIER_BYTES);
        let bytes = open.content.read(from..position.offset)?;
        let text = self.reading.encoding.of_file(&open.head);
        let line_bytes_max = self.reading.limits.line_bytes_max();
        let (mut at, mut lines) = (0, Vec::new());
        while let Some(found) = text.next_line(&bytes[at..], line_bytes_max, Ending::Final) {
            let begin = if from == 0 && at == 0 {
                text.mark_bytes(&bytes)
            } else {
                at
            };
            let end = at + found.text;
            lines.push(text.to_utf8(bytes.slice(begin.min(end)..end)));
            at += found.taken;
        }
        if from > 0 {
            // The beginning of the first line may be missing.
            lines.drain(..1.min(lines.len()));
        }
        let base_ns = position.last_ns.saturating_sub(lines.len() as i64);
        Ok(Some(Chunk {
            from,
            to: position.offset,
            base_ns,
            lines,
            cut: 0,
        }))
    }
}

impl Open {
    /// Returns true if the content is compressed, although the file was not opened as such.
    pub(super) fn is_compressed(&self) -> bool {
        not_text::is_compressed(&self.head)
    }

    /// Returns true if the text without a line end counts as a line, because it has not grown for long enough.
    fn is_line_end_overdue(&self, seen: &Seen, now: Instant) -> bool {
        match self.unended {
            Some(unended) => unended.size == seen.size && now >= unended.until,
            None => false,
        }
    }

    /// Returns the lines of the chunk that need not wait for later ones. If there are none, the lines are put off, or
    /// the next block is larger.
    fn finished_part(&mut self, chunk: Chunk, bytes: &Bytes, asking: Asking<'_>) -> Option<Chunk> {
        let before = self.put_off.take();
        if !self.follower.has_room_behind(bytes) {
            let count = finished_in_full_block(&chunk, asking.ask);
            if count > 0 {
                return self.first_lines(chunk, bytes, count);
            }
            if !self.follower.grow_block() {
                return Some(chunk);
            }
            self.follower.handle_put_off(bytes);
            self.follower.handle_waited();
            return None;
        }
        let Some(unfinished) = (asking.ask)(&chunk) else {
            return Some(chunk);
        };
        if unfinished.from > 0 {
            return self.first_lines(chunk, bytes, unfinished.from);
        }
        let put_off = PutOff::of(&chunk, unfinished.wait, before, asking);
        if put_off.has_waited(asking.now) {
            return Some(chunk);
        }
        self.put_off = Some(put_off);
        self.follower.handle_put_off(bytes);
        None
    }

    /// Shortens the chunk, which was cut from these bytes, to `count` lines.
    fn first_lines(&mut self, chunk: Chunk, bytes: &Bytes, count: usize) -> Option<Chunk> {
        if count >= chunk.lines.len() {
            return Some(chunk);
        }
        self.follower
            .handle_read_of(bytes, Ending::Open, chunk.base_ns, count)
    }

    /// Returns true if the file is still the one that was read so far.
    fn continues(&mut self) -> io::Result<bool> {
        let position = self.follower.position();
        if !self.follower.continues(&self.content.read_head()?) {
            return Ok(false);
        }
        Ok(position.preceding.is_none()
            || position.preceding == Preceding::of(&self.content.read_before(position.offset)?))
    }

    /// Compares the bytes before the position with those that were delivered.
    pub(super) fn compare_preceding(&mut self) -> io::Result<Growth> {
        if !self.follower.has_preceding() {
            return Ok(Growth::Continues);
        }
        let bytes = self.content.read_before(self.follower.position().offset)?;
        Ok(self.follower.handle_preceding(&bytes))
    }

    /// Handles a change of a file whose first bytes are the same as before.
    fn handle_change(&mut self, seen: &Seen) -> io::Result<Growth> {
        let offset = self.follower.position().offset;
        if self.compare_preceding()? == Growth::Truncated {
            return Ok(Growth::Truncated);
        }
        let is_as_long = self
            .compared
            .is_some_and(|compared| compared.size == seen.size);
        if is_as_long || self.follower.has_nuls() && !self.has_nuls_at(offset)? {
            self.follower.handle_overwritten();
        }
        Ok(Growth::Continues)
    }

    fn has_nuls_at(&mut self, offset: u64) -> io::Result<bool> {
        const PROBE_BYTES: u64 = 64;
        let bytes = self.content.read(offset..offset + PROBE_BYTES)?;
        Ok(!bytes.is_empty() && bytes.iter().all(|byte| *byte == 0))
    }

    /// Returns true if the position of the file is `offset`. The previous owner may have skipped
    /// NUL bytes before the batch, so they are skipped here first.
    pub(super) fn passes_nuls_to(&mut self, offset: u64) -> bool {
        let position = self.follower.position();
        if position.offset < offset
            && self
                .has_nuls_at(position.offset)
                .is_ok_and(|has_nuls| has_nuls)
        {
            self.follower.pass_nuls(offset);
        }
        self.follower.position().offset == offset
    }
}
