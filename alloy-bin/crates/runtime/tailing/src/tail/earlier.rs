//! Reads lines that were delivered before the position, for receivers that compare lines with
//! earlier ones.

use std::io;

use super::{Chunk, Ending, Tail};
use crate::content::Content;

/// The number of bytes before the position that are read. The lines of one second are rarely
/// longer.
const BYTES: u64 = 256 << 10;

impl Tail {
    /// Returns the last lines before the current batch, or `None` if none were delivered or the
    /// file is compressed.
    pub(crate) fn read_earlier(&mut self) -> io::Result<Option<Chunk>> {
        let Some(open) = self.open.as_mut() else { return Ok(None) };
        let position = open.follower.position();
        if position.last_ns == 0 || position.offset == 0 || !matches!(open.content, Content::Plain(_)) {
            return Ok(None);
        }
        let from = position.offset.saturating_sub(BYTES);
        let bytes = open.content.read(from..position.offset)?;
        let (text, line_bytes_max) =
            (self.reading.encoding.of_file(&open.head), self.reading.limits.line_bytes_max());
        let (mut at, mut lines) = (0, Vec::new());
        while let Some(found) = text.next_line(&bytes[at..], line_bytes_max, Ending::Final) {
            let begin = if from == 0 && at == 0 { text.mark_bytes(&bytes) } else { at };
            let end = at + found.text;
            lines.push(text.to_utf8(bytes.slice(begin.min(end)..end)));
            at += found.taken;
        }
        if from > 0 {
            // The beginning of the first line may be missing.
            lines.drain(..1.min(lines.len()));
        }
        let base_ns = position.last_ns.saturating_sub(lines.len() as i64);
        Ok(Some(Chunk { from, to: position.offset, base_ns, lines, cut: 0 }))
    }
}
