//! The one batch that lies in two files: the unfinished lines at the end of a rotated file, and the first lines of the
//! next file. The position stays in the old file until that batch is accepted, so it is repeated like any other.

use std::io;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;

use super::{Begin, Tail};
use crate::content::{Content, Opened};
use crate::follower::{Chunk, Ending, Extent, Follower, Limits};
use crate::position::Span;
use crate::put_off::{Asking, PutOff};
use crate::{Intent, Position, is_cri_part, not_text};

/// The result of an attempt to continue unfinished lines in the next file.
pub(super) enum Seam {
    /// These lines come next.
    Batch(Chunk),
    /// The lines may still be continued.
    Waits,
    /// The lines end with their file.
    Apart,
}

/// The first lines of the next file.
#[derive(Debug)]
pub(super) struct Continuation {
    opened: Opened,
    follower: Follower,
    part: Part,
}

/// Lines, and the bytes from which they were cut.
#[derive(Debug, Default)]
struct Part {
    bytes: Bytes,
    /// The number of bytes that the lines take.
    length: u64,
    lines: Vec<Bytes>,
    cut: usize,
}

impl Part {
    fn new(bytes: Bytes, chunk: Chunk) -> Self {
        Part {
            bytes,
            length: chunk.to - chunk.from,
            lines: chunk.lines,
            cut: chunk.cut,
        }
    }
}

impl Tail {
    /// Joins the lines that are put off with those of the next file that finish them.
    pub(super) fn read_seam(&mut self, asking: Asking<'_>, now_ns: i64) -> io::Result<Seam> {
        let Some(mut next) = self.open_continuation()? else {
            return Ok(Seam::Apart);
        };
        let identity = next.opened.seen.identity;
        // The first file of the queue may have been deleted since, and comes first nevertheless. If it is still at the
        // path, it may have been copied and truncated.
        let is_at_path =
            |first: &Opened| *first.path == *self.claims.path && first.content.has_name();
        let first = self.pending.waiting.front();
        let is_in_line = first.is_none_or(|(first, _)| next.is(first) || is_at_path(first));
        if !is_in_line
            || self
                .claims
                .is_read_elsewhere(identity.inode, &next.opened.head)
        {
            return Ok(Seam::Apart);
        }
        loop {
            next.read()?;
            self.confirm_continuation(&next)?;
            // IMPORTANT: the old file is read after the new one, because the program has written in the opposite order.
            let Some(rest) = self.read_rest()? else {
                return Ok(if self.state.is_closed() {
                    Seam::Waits
                } else {
                    Seam::Apart
                });
            };
            let Some(position) = self.offered() else {
                return Ok(Seam::Waits);
            };
            let base_ns = now_ns.max(position.last_ns.saturating_add(1));
            let both = self.join(&position, &rest, &next.part, base_ns);
            let count = match (asking.ask)(&both) {
                None => both.lines.len(),
                Some(unfinished) if unfinished.from >= rest.lines.len() => unfinished.from,
                Some(_) if !next.follower.has_room_behind(&next.part.bytes) => {
                    if next.follower.grow_block() {
                        continue;
                    }
                    both.lines.len()
                }
                Some(unfinished) => {
                    if self.waits_for_more(&both, unfinished.wait, asking) {
                        return Ok(Seam::Waits);
                    }
                    both.lines.len()
                }
            };
            if count == rest.lines.len() {
                return Ok(Seam::Apart);
            }
            next.shorten(count - rest.lines.len());
            return Ok(self
                .offer(&rest, next, base_ns)
                .map_or(Seam::Apart, Seam::Batch));
        }
    }

    /// Returns the batch in progress again, if it lies in two files. If the second one is gone, the part in the open
    /// file becomes the batch in progress.
    pub(super) fn repeat_seam(&mut self) -> io::Result<Option<Chunk>> {
        let Some(position) = self.offered() else {
            return Ok(None);
        };
        let Some((intent, span)) = position
            .intent
            .and_then(|intent| Some((intent, Span::of(intent)?)))
        else {
            return Ok(None);
        };
        if self.compare()?.is_none() {
            return Ok(None);
        }
        let mut next = self.open_continuation()?;
        if let Some(next) = &mut next {
            next.follower.handle_intent(Intent {
                to: span.next_bytes,
                ..intent
            });
            next.read()?;
            self.confirm_continuation(next)?;
        }
        let next = next.filter(|next| next.part.length == span.next_bytes);
        let Some(open) = self.state.open_mut() else {
            return Ok(None);
        };
        let bytes = open.content.read(position.offset..span.to)?;
        let first_part = Intent {
            to: span.to,
            ..intent
        };
        open.follower.handle_intent(first_part);
        let Some(next) = next else { return Ok(None) };
        let chunk = open
            .follower
            .handle_read(&bytes, Ending::Final, intent.base_ns);
        let Some(chunk) = chunk.filter(|chunk| chunk.to == span.to) else {
            open.follower.handle_intent(first_part);
            return Ok(None);
        };
        Ok(self.offer(&Part::new(bytes, chunk), next, intent.base_ns))
    }

    /// Moves on to the next file, behind its lines of the batch that was accepted.
    pub(super) fn pass_seam(&mut self, batch: Extent) {
        let Some(next) = self.pending.continuation.take() else {
            return;
        };
        let Continuation {
            opened,
            mut follower,
            part,
        } = *next;
        let lines = part.lines.len();
        let extent = Extent {
            from: 0,
            to: part.length,
            base_ns: batch.base_ns.saturating_add((batch.lines - lines) as i64),
            lines,
            cut: part.cut,
        };
        follower.handle_accepted(extent, &opened.head);
        self.file_metrics.read_bytes.fetch_add(part.length, Relaxed);
        let begin = Begin::At(follower.position());
        self.pending.waiting.pop_front();
        self.pending.waiting.push_front((opened, begin));
        self.leave_rotated(begin);
    }

    /// Gives up the claim on the next file, if the batch that reaches into it was not accepted.
    pub(super) fn abandon_seam(&mut self) {
        if let Some(next) = &self.pending.continuation {
            self.claims
                .leave(Position::beginning(next.opened.seen.identity, 0));
            self.pending.continuation = None;
        }
    }

    /// Opens the file after the open one.
    fn next_file(&self) -> io::Result<Option<Opened>> {
        let Some(position) = self.offered() else {
            return Ok(None);
        };
        match self.locate(&position) {
            Ok(mut located) => Ok(located.newer.pop_front()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn open_continuation(&self) -> io::Result<Option<Continuation>> {
        let opened = self
            .next_file()?
            .filter(|opened| !not_text::is_compressed(&opened.head));
        Ok(opened.map(|opened| {
            let beginning = Position::beginning(opened.seen.identity, 0);
            let mut follower = Follower::new(self.reading.limits, self.reading.encoding, beginning);
            follower.handle_head(&opened.head);
            follower.handle_size(opened.content.size(&opened.seen));
            Continuation {
                opened,
                follower,
                part: Part::default(),
            }
        }))
    }

    /// Fails if the next file was copied or truncated while it was read, so that its lines may not be the next ones.
    fn confirm_continuation(&self, next: &Continuation) -> io::Result<()> {
        let Opened { seen, head, .. } = &next.opened;
        let read = &next.part.bytes[..next.part.bytes.len().min(head.len())];
        let is_same = |again: Opened| {
            again.seen.identity == seen.identity
                && again.head.starts_with(head)
                && head.starts_with(read)
        };
        if self.next_file()?.is_some_and(is_same) {
            return Ok(());
        }
        Err(io::Error::new(
            io::ErrorKind::ResourceBusy,
            "it is being rotated at this moment",
        ))
    }

    /// Reads the open file from the position to its end. Returns `None` if that is not one block.
    fn read_rest(&mut self) -> io::Result<Option<Part>> {
        let Some(seen) = self.compare()? else {
            return Ok(None);
        };
        let Some(open) = self.state.open_mut() else {
            return Ok(None);
        };
        let Some(range) = open.follower.poll_rest() else {
            return Ok(None);
        };
        let whole = open.follower.position().offset..open.content.size(&seen);
        if range != whole {
            return Ok(None);
        }
        let bytes = open.content.read(range)?;
        let chunk = open.follower.handle_read(&bytes, Ending::Final, 0);
        open.follower.handle_put_off(&bytes);
        let chunk = chunk.filter(|chunk| (chunk.from..chunk.to) == whole);
        Ok(chunk.map(|chunk| Part::new(bytes, chunk)))
    }

    /// Returns true if lines that are still unfinished have not waited long enough.
    fn waits_for_more(&mut self, both: &Chunk, wait: Duration, asking: Asking<'_>) -> bool {
        let Some(open) = self.state.open_mut() else {
            return false;
        };
        let put_off = PutOff::of(both, wait, open.put_off, asking);
        open.put_off = Some(put_off);
        !put_off.has_waited(asking.now)
    }

    /// Makes the two parts the batch in progress.
    fn offer(&mut self, rest: &Part, next: Continuation, base_ns: i64) -> Option<Chunk> {
        let chunk = self.join(&self.offered()?, rest, &next.part, base_ns);
        let span = Span {
            to: chunk.to,
            next_bytes: next.part.length,
        };
        let open = self.state.open_mut()?;
        open.follower.handle_intent(span.intent(base_ns)?);
        open.put_off = None;
        self.claim(next.opened.seen.identity.inode);
        self.pending.continuation = Some(Box::new(next));
        Some(chunk)
    }

    /// Returns the lines of both parts as a chunk of the old file.
    fn join(&self, position: &Position, rest: &Part, next: &Part, base_ns: i64) -> Chunk {
        let mut lines = [&rest.lines[..], &next.lines[..]].concat();
        if rest.lines.iter().any(|line| is_cri_part(line)) {
            // A character may begin in one file and end in the other, so the bytes are decoded together.
            let bytes =
                Bytes::from([&rest.bytes[..], &next.bytes[..next.length as usize]].concat());
            let limits = Limits::new(self.reading.limits.line_bytes_max(), usize::MAX);
            let mut follower = Follower::new(limits, self.reading.encoding, Position::default());
            let together = follower.handle_read(&bytes, Ending::Final, base_ns);
            if let Some(together) = together.filter(|together| together.lines.len() == lines.len())
            {
                lines = together.lines;
            }
        }
        Chunk {
            from: position.offset,
            to: position.offset + rest.length,
            base_ns,
            lines,
            cut: rest.cut + next.cut,
        }
    }
}

impl Continuation {
    /// Returns true if this is the file that was opened earlier, or its compressed form.
    fn is(&self, earlier: &Opened) -> bool {
        let is_compressed = matches!(self.opened.content, Content::Packed(_));
        self.opened.seen.identity == earlier.seen.identity
            || is_compressed && self.opened.head.starts_with(&earlier.head)
    }

    /// Reads the first block. It has no lines if none is complete, or if the file begins with a hole.
    fn read(&mut self) -> io::Result<()> {
        if !self.part.lines.is_empty() {
            self.follower.handle_put_off(&self.part.bytes);
            self.follower.handle_waited();
        }
        while let Some(range) = self.follower.poll_read().filter(|range| range.start == 0) {
            let bytes = self.opened.content.read(range)?;
            if bytes.is_empty() {
                break;
            }
            let is_last = !self.follower.is_repeated() && self.follower.has_room_behind(&bytes);
            if let Some(chunk) = self.follower.handle_read(&bytes, Ending::Open, 0) {
                self.part = Part::new(bytes, chunk);
                break;
            }
            if is_last {
                break;
            }
        }
        Ok(())
    }

    /// Keeps only the first lines.
    fn shorten(&mut self, count: usize) {
        let bytes = self.part.bytes.clone();
        self.follower.handle_put_off(&bytes);
        if let Some(chunk) = self.follower.handle_read_of(&bytes, Ending::Open, 0, count) {
            self.part = Part::new(bytes, chunk);
        }
    }
}
