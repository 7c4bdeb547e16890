//! Follows one file without any I/O: the caller passes in the size and the bytes of the file, and
//! the follower answers which range to read next and returns the complete lines in it.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;

use super::text::{Encoding, Text};
use super::{Fingerprint, Intent, Position, Preceding};

/// The limits for the amount of data that is read at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    line_bytes_max: usize,
    /// The usual size of a block.
    block_bytes: usize,
    /// The size to which a block grows while it has no finished line.
    block_bytes_max: usize,
    line_end_wait: Option<Duration>,
}

impl Limits {
    /// Creates limits for lines of at most `line_bytes_max` bytes (at least 8) and blocks of at
    /// most `block_bytes` bytes. A block always has room for the longest line and its end.
    pub fn new(line_bytes_max: usize, block_bytes: usize) -> Self {
        // A piece of a long line may be up to three bytes shorter than the limit, because it ends
        // between two characters. With a limit of at least eight, two pieces together are longer
        // than one piece may be. So a batch that ends after a piece is cut in the same way again,
        // although the bytes after it are not read again.
        let line_bytes_max = line_bytes_max.max(8);
        let block_bytes = block_bytes.max(line_bytes_max + 2);
        Limits {
            line_bytes_max,
            block_bytes,
            block_bytes_max: block_bytes,
            line_end_wait: None,
        }
    }

    /// Allows lines of this length. Blocks keep their size, and grow only for such a line.
    pub fn with_long_lines(self, line_bytes_max: usize) -> Self {
        let long = Limits::new(line_bytes_max, self.block_bytes);
        Limits {
            line_bytes_max: long.line_bytes_max,
            block_bytes_max: long.block_bytes_max,
            ..self
        }
    }

    /// Sets the time after which a last line without a line end is complete, if its file has not grown. Zero means never.
    pub fn with_line_end_wait(self, wait: Duration) -> Self {
        Limits {
            line_end_wait: Some(wait).filter(|wait| !wait.is_zero()),
            ..self
        }
    }

    pub(super) fn line_end_wait(&self) -> Option<Duration> {
        self.line_end_wait
    }

    /// Returns the maximum length of a line in bytes.
    pub(crate) fn line_bytes_max(&self) -> usize {
        self.line_bytes_max
    }
}

impl Default for Limits {
    /// 256 KiB is the longest line that Loki accepts by default; a block has the same size.
    fn default() -> Self {
        Limits::new(256 << 10, 256 << 10)
    }
}

/// The number of lines whose length tells how many the block has.
const MEASURED_LINES: usize = 16;

/// Lines to be delivered together: the range `[from, to)` of the file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chunk {
    /// The offset of the first line.
    pub from: u64,
    /// The offset of the line after the last one.
    pub to: u64,
    /// The timestamp of the first line. Each further line is one nanosecond later.
    pub base_ns: i64,
    /// The lines without their line ends, as UTF-8.
    pub lines: Vec<Bytes>,
    /// The number of pieces among them that were cut off lines longer than the limit.
    pub cut: usize,
}

/// A chunk without its lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Extent {
    /// See [`Chunk::from`].
    pub from: u64,
    /// See [`Chunk::to`].
    pub to: u64,
    /// See [`Chunk::base_ns`].
    pub base_ns: i64,
    /// The number of lines.
    pub lines: usize,
    /// See [`Chunk::cut`].
    pub cut: usize,
}

impl From<&Chunk> for Extent {
    fn from(chunk: &Chunk) -> Self {
        let Chunk {
            from,
            to,
            base_ns,
            ref lines,
            cut,
        } = *chunk;
        Extent {
            from,
            to,
            base_ns,
            lines: lines.len(),
            cut,
        }
    }
}

/// The completeness of the bytes that were read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    /// More may follow: the last line may not be complete yet.
    Open,
    /// Nothing will follow: text without a line end is the last line.
    Final,
}

/// The result of comparing the file with the part that was read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Growth {
    /// The file continues after the bytes that were read.
    Continues,
    /// The file is shorter than the part that was read, or its bytes have changed. It counts as
    /// truncated and is read from its beginning.
    Truncated,
}

/// Follows one file.
#[derive(Debug)]
pub struct Follower {
    limits: Limits,
    encoding: Encoding,
    text: Text,
    position: Position,
    size: u64,
    /// The size of the next block.
    block_bytes: usize,
    /// Everything before this byte was read, and it has no complete line after the position.
    tried: u64,
    /// There are only NUL bytes from the position to this byte. The position passes them only when
    /// other bytes follow, because a program may still write in their place.
    nuls_to: u64,
    /// The offset of a hole, if it is not known yet whether data follows it.
    hole: Option<u64>,
    /// True if data follows the hole, so that the next line ends at the hole.
    ends_at_hole: bool,
    /// The last bytes before the position. There are fewer than [`Preceding::BYTES`] if the file
    /// does not have so many, or if they are not known.
    before: Vec<u8>,
    /// The value of `before` once the last returned chunk is accepted.
    before_next: Vec<u8>,
}

impl Follower {
    /// Creates a follower that continues at that position.
    pub fn new(limits: Limits, encoding: Encoding, position: Position) -> Self {
        let (size, tried, nuls_to) = (position.offset, position.offset, position.offset);
        let (before, before_next) = (Vec::new(), Vec::new());
        let text = encoding.of_file(b"");
        Follower {
            limits,
            encoding,
            text,
            position,
            size,
            block_bytes: limits.block_bytes,
            tried,
            nuls_to,
            hole: None,
            ends_at_hole: false,
            before,
            before_next,
        }
    }

    /// Returns the position up to which the file is delivered.
    pub fn position(&self) -> Position {
        self.position
    }

    /// Makes the next batch repeat an earlier one: it gets the same end and the same timestamps.
    pub(crate) fn handle_intent(&mut self, intent: Intent) {
        self.position.intent = Some(intent);
    }

    /// Makes the timestamps of further lines later than this one.
    pub(super) fn skip_times_to(&mut self, time_ns: i64) {
        self.position.last_ns = self.position.last_ns.max(time_ns);
    }

    /// Handles the current size of the file.
    pub fn handle_size(&mut self, size: u64) -> Growth {
        self.size = size;
        if size < self.position.offset {
            self.restart();
            return Growth::Truncated;
        }
        (self.tried, self.nuls_to) = (self.tried.min(size), self.nuls_to.min(size));
        Growth::Continues
    }

    /// Handles the current first bytes of the file: as many as the fingerprint covers, or more.
    pub fn handle_head(&mut self, head: &[u8]) -> Growth {
        self.text = self.encoding.of_file(head);
        let growth = if self.position.fingerprint.matches(head) {
            Growth::Continues
        } else {
            self.restart();
            Growth::Truncated
        };
        if self.position.offset == 0 {
            // Nothing of the file is delivered yet. The existing bytes already distinguish it from
            // other files if it is rotated before more are written.
            self.position.fingerprint = Fingerprint::of(head);
        }
        growth
    }

    /// Returns true if the bytes before the position have to be compared, because more is delivered
    /// than the fingerprint covers.
    pub(crate) fn has_preceding(&self) -> bool {
        self.position.offset > Fingerprint::BYTES_MAX as u64
    }

    /// Handles the current last bytes before the position, [`Preceding::BYTES`] of them.
    pub(crate) fn handle_preceding(&mut self, bytes: &[u8]) -> Growth {
        let preceding = Preceding::of(bytes);
        if self
            .position
            .preceding
            .is_some_and(|known| Some(known) != preceding)
        {
            self.restart();
            return Growth::Truncated;
        }
        self.position.preceding = preceding;
        self.before = bytes.to_vec();
        Growth::Continues
    }

    /// Handles a write to a place where the file had other bytes before: everything after the
    /// position is read again.
    pub(crate) fn handle_overwritten(&mut self) {
        (self.tried, self.nuls_to) = (self.position.offset, self.position.offset);
    }

    /// Returns true if NUL bytes follow the position.
    pub(crate) fn has_nuls(&self) -> bool {
        self.nuls_to > self.position.offset
    }

    /// Returns the offset of the hole that was read last, if the caller has to find out what
    /// follows it. The answer goes to [`Follower::handle_hole`].
    pub(crate) fn poll_hole(&self) -> Option<u64> {
        self.hole
    }

    /// Handles the offset of the first byte after the hole that is not NUL. `None` means that there
    /// is none, so that a program may still write into the hole.
    pub(crate) fn handle_hole(&mut self, behind: Option<u64>) {
        let to = self
            .text
            .whole_characters(behind.unwrap_or(self.size).min(self.size));
        let hole = self.hole.take();
        if hole == Some(self.nuls_to) {
            self.nuls_to = self.nuls_to.max(to);
        } else if hole.is_some() && behind.is_some() {
            (self.ends_at_hole, self.tried) = (true, self.position.offset);
        }
    }

    /// Returns true if a file that begins with these bytes may be the one that was read so far.
    pub(crate) fn continues(&self, head: &[u8]) -> bool {
        self.position.fingerprint.matches(head)
    }

    /// Returns the range to read next, or `None` if there is nothing to read until the file grows.
    pub fn poll_read(&mut self) -> Option<Range<u64>> {
        let from = self.nuls_to.max(self.position.offset);
        if let Some(intent) = self.position.intent {
            if from < intent.to
                && intent.to <= self.size
                && intent.to - from <= self.limits.block_bytes_max as u64
            {
                return Some(from..intent.to);
            }
            // The file no longer contains the whole range of the batch that was in progress, so the
            // batch cannot be repeated exactly.
            self.position.intent = None;
        }
        let to = self.size.min(from + self.block_bytes as u64);
        (to > self.tried.max(from)).then_some(from..to)
    }

    /// Returns the range of the last line if it has no line end, or else `None`.
    pub fn poll_rest(&self) -> Option<Range<u64>> {
        let from = self.nuls_to.max(self.position.offset);
        (self.size > from).then_some(from..self.size.min(from + self.block_bytes as u64))
    }

    /// Takes the bytes that were read from the position on and returns the lines in them, or `None`
    /// if there is no complete line yet. Only [`Follower::handle_accepted`] moves the position;
    /// until then the same lines are returned again.
    pub fn handle_read(&mut self, bytes: &Bytes, ending: Ending, now_ns: i64) -> Option<Chunk> {
        self.handle_read_of(bytes, ending, now_ns, usize::MAX)
    }

    /// Works like [`Follower::handle_read`], but returns at most `lines_max` lines. The rest is
    /// read again.
    pub(crate) fn handle_read_of(
        &mut self,
        bytes: &Bytes,
        ending: Ending,
        now_ns: i64,
        lines_max: usize,
    ) -> Option<Chunk> {
        let from = self.nuls_to.max(self.position.offset);
        let nuls = if ending == Ending::Final && is_hole(bytes) {
            bytes.len()
        } else {
            self.text.leading_nuls(bytes)
        };
        if nuls > 0 {
            // The bytes after the NUL bytes are read next: the rest of this block may be too small
            // for the longest line.
            (self.nuls_to, self.tried) = (from + nuls as u64, from + nuls as u64);
            self.hole = (nuls == bytes.len()).then_some(self.nuls_to);
            return None;
        }
        let repeated = self
            .position
            .intent
            .filter(|intent| intent.to == from + bytes.len() as u64);
        // The range of a repeated batch ended where its last line did, with a line end or without
        // one.
        let is_full = !self.has_room_behind(bytes) && from + (bytes.len() as u64) < self.size;
        let may_go_on = ending == Ending::Open && repeated.is_none() && !self.ends_at_hole;
        let ending = match repeated {
            Some(_) => Ending::Final,
            None if is_full => Ending::Open,
            None => ending,
        };
        let is_utf8 = self.text.utf8_bytes(bytes);
        let has_nuls = memchr::memchr(0, bytes).is_some();
        let mut lines = Vec::new();
        let (mut cut, mut valid_lines) = (0, 0);
        let mut at = 0;
        while lines.len() < lines_max
            && let Some(found) =
                self.text
                    .next_line(&bytes[at..], self.limits.line_bytes_max, ending)
        {
            let taken = found.taken;
            let found = if has_nuls {
                self.text.before_hole(&bytes[at..], found)
            } else {
                found
            };
            if found.taken < taken && may_go_on && is_hole(&bytes[at + found.taken..]) {
                // The program may have reserved space for the text that it is writing, so this may
                // be the first half of a line.
                self.hole = lines.is_empty().then_some(from + (at + found.taken) as u64);
                break;
            }
            let begin = if from == 0 && at == 0 && found.begin == 0 {
                self.text.mark_bytes(bytes)
            } else {
                at + found.begin
            };
            let end = at + found.text;
            lines.push(bytes.slice(begin.min(end)..end));
            valid_lines += usize::from(end <= is_utf8);
            cut += usize::from(found.is_cut);
            at += found.taken;
            if lines.len() == MEASURED_LINES {
                lines.reserve(expected_lines(at, bytes.len()));
            }
        }
        if lines.is_empty() {
            if !self.has_room_behind(bytes) && self.hole.is_none() {
                self.grow_block();
            }
            // No bytes mean that the file shrank between the two calls: the next size will show it.
            self.tried = if bytes.is_empty() {
                self.size
            } else {
                from + bytes.len() as u64
            };
            return None;
        }
        self.text.all_to_utf8(&mut lines[valid_lines..]);
        if from > self.position.offset {
            self.pass_nuls(from);
        }
        self.before_next = last_bytes(&self.before, &bytes[..at]);
        let base_ns = repeated.map_or(now_ns.max(self.position.last_ns.saturating_add(1)), |r| {
            r.base_ns
        });
        let to = from + at as u64;
        self.position.intent = Some(Intent { to, base_ns });
        Some(Chunk {
            from,
            to,
            base_ns,
            lines,
            cut,
        })
    }

    /// Moves the position to `to`, the end of the NUL bytes after it.
    pub(crate) fn pass_nuls(&mut self, to: u64) {
        let passed = usize::try_from(to - self.position.offset)
            .unwrap_or(usize::MAX)
            .min(Preceding::BYTES);
        self.before = last_bytes(&self.before, &[0; Preceding::BYTES][..passed]);
        if self.position.offset == 0 {
            // The old fingerprint also covered the bytes after the NUL bytes.
            let covered = usize::try_from(to)
                .unwrap_or(usize::MAX)
                .min(Fingerprint::BYTES_MAX);
            self.position.fingerprint = Fingerprint::of(&[0; Fingerprint::BYTES_MAX][..covered]);
        }
        self.position.offset = to;
        self.note_preceding();
    }

    fn note_preceding(&mut self) {
        self.position.preceding = Preceding::of(&self.before).filter(|_| self.has_preceding());
    }

    /// Returns true if the range that was read can grow with the file, because the block has room
    /// for more.
    pub(crate) fn has_room_behind(&self, bytes: &Bytes) -> bool {
        bytes.len() < self.block_bytes
    }

    /// Returns the most bytes that the next read returns.
    pub(super) fn block_bytes(&self) -> usize {
        self.block_bytes
    }

    /// Doubles the size of the block until a batch is accepted. Returns false if it is at its limit.
    pub(super) fn grow_block(&mut self) -> bool {
        let before = self.block_bytes;
        self.block_bytes = before.saturating_mul(2).min(self.limits.block_bytes_max);
        self.block_bytes > before
    }

    /// Returns true if the next batch was offered before the agent or the file's owner changed, and
    /// has to be offered again unchanged.
    pub(crate) fn is_repeated(&self) -> bool {
        self.position.intent.is_some()
    }

    /// Handles lines that the receivers want later: all of them are read again when the file has
    /// grown.
    pub(crate) fn handle_put_off(&mut self, bytes: &Bytes) {
        self.position.intent = None;
        self.tried = self.position.offset + bytes.len() as u64;
    }

    /// Makes the lines that were put off readable again although the file has not grown.
    pub(crate) fn handle_waited(&mut self) {
        self.tried = self.position.offset;
    }

    /// Handles a chunk that the receivers have accepted. `head` contains the first bytes of the
    /// file, as many as a fingerprint covers, or the whole file if it is shorter.
    pub fn handle_accepted(&mut self, chunk: impl Into<Extent>, head: &[u8]) {
        let chunk = chunk.into();
        let position = &mut self.position;
        debug_assert_eq!(position.offset, chunk.from, "chunks are accepted in order");
        position.offset = chunk.to;
        position.last_ns = chunk.base_ns.saturating_add(chunk.lines as i64 - 1);
        position.intent = None;
        self.ends_at_hole = false;
        self.block_bytes = self.limits.block_bytes;
        self.before = std::mem::take(&mut self.before_next);
        if chunk.from == 0 || (position.fingerprint.bytes as usize) < Fingerprint::BYTES_MAX {
            let delivered = usize::try_from(chunk.to).unwrap_or(usize::MAX);
            position.fingerprint = Fingerprint::of(&head[..head.len().min(delivered)]);
        }
        self.note_preceding();
    }

    fn restart(&mut self) {
        self.position = Position::beginning(self.position.identity, self.position.last_ns);
        (self.tried, self.nuls_to, self.before) = (0, 0, Vec::new());
    }
}

/// Estimates how many lines follow the first [`MEASURED_LINES`], which have `measured` of the `total` bytes, and
/// adds an eighth. A list that grows step by step would become almost twice as long. The limit is for a block
/// whose first lines are far shorter than the others.
fn expected_lines(measured: usize, total: usize) -> usize {
    const MOST: usize = 4096;
    let rest = (total - measured) * MEASURED_LINES / measured.max(1);
    (rest + rest / 8).min(MOST)
}

/// Returns true if there are only NUL bytes.
fn is_hole(bytes: &[u8]) -> bool {
    bytes.iter().all(|byte| *byte == 0)
}

/// Returns the last bytes of both slices together, as many as [`Preceding`] covers.
fn last_bytes(before: &[u8], read: &[u8]) -> Vec<u8> {
    let read = &read[read.len().saturating_sub(Preceding::BYTES)..];
    let kept = before.len().min(Preceding::BYTES - read.len());
    [&before[before.len() - kept..], read].concat()
}

#[cfg(test)]
mod tests;
