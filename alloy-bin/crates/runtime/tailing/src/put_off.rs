//! Lines that stay in the file until later, because a receiver joins them with the lines that
//! follow.

use std::time::Duration;

use tokio::time::Instant;

use super::follower::Chunk;
use alloy_component::Unfinished;
use alloy_component::log_source::Question;

/// A function that returns the lines of a chunk that the receivers prefer to get later.
pub(crate) type Ask<'a> = &'a dyn Fn(&Chunk) -> Option<Unfinished>;

/// The number of lines at the end of a full block that the receivers see first. Asking about all lines would run the
/// stages twice for a whole backlog.
const LAST_LINES: usize = 128;

/// The receivers of a source that can wait, and the current time.
#[derive(Clone, Copy)]
pub(super) struct Asking<'a> {
    pub(super) ask: Ask<'a>,
    pub(super) now: Instant,
}

/// Returns the number of lines of a full block that are finished. The others are read again with the next block.
pub(super) fn finished_in_full_block(chunk: &Chunk, ask: Ask<'_>) -> usize {
    let all = chunk.lines.len();
    let first = all.saturating_sub(LAST_LINES);
    if first > 0 {
        let excerpt = Chunk {
            lines: chunk.lines[first..].to_vec(),
            ..*chunk
        };
        match Question::FirstLineOfExcerpt.scope(|| ask(&excerpt)) {
            None => return all,
            Some(unfinished) if unfinished.from > 0 => return first + unfinished.from,
            Some(_) => {}
        }
    }
    ask(chunk).map_or(all, |unfinished| unfinished.from)
}

/// Lines that stay in the file until later, because the next lines may continue them.
#[derive(Debug, Clone, Copy)]
pub(super) struct PutOff {
    /// The offset of the first of these lines.
    from: u64,
    /// The number of the line among them from which the wait counts.
    last_line: usize,
    /// The time until which they wait.
    until: Instant,
}

impl PutOff {
    /// Returns true if the lines have waited long enough.
    pub(super) fn has_waited(&self, now: Instant) -> bool {
        now >= self.until
    }

    /// Returns the wait of a chunk whose first line is unfinished. It begins again with each line that continues an
    /// unfinished one, but not with the lines of other streams.
    pub(super) fn of(
        chunk: &Chunk,
        wait: Duration,
        before: Option<PutOff>,
        asking: Asking<'_>,
    ) -> Self {
        let last = Question::LastLine.scope(|| (asking.ask)(chunk));
        let last_line = last.map_or(0, |last| last.from);
        match before {
            Some(before) if before.from == chunk.from && before.last_line >= last_line => before,
            _ => PutOff {
                from: chunk.from,
                last_line,
                until: asking.now + wait,
            },
        }
    }
}
