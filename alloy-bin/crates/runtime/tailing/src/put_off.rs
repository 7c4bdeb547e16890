//! Lines that stay in the file until later, because a receiver joins them with the lines that
//! follow.

use bytes::Bytes;
use tokio::time::Instant;

use super::follower::{Chunk, Ending, Follower};
use alloy_component::Unfinished;

/// A function that returns the lines of a chunk that the receivers prefer to get later.
pub type Ask<'a> = &'a dyn Fn(&Chunk) -> Option<Unfinished>;

/// The number of lines at the end of a full block that may be unfinished: the default `max_lines` of `stage.multiline`.
/// Asking about all lines would run the stages twice for a whole backlog.
const LAST_LINES: usize = 128;

/// Returns the last lines of a full block that are better read again with the next block. The first line is never among
/// them, because the next block would then be the same one.
pub(super) fn unfinished_in_full_block(chunk: &Chunk, ask: Ask<'_>) -> Option<Unfinished> {
    let first = chunk.lines.len().saturating_sub(LAST_LINES);
    let unfinished = ask(&Chunk {
        lines: chunk.lines[first..].to_vec(),
        ..*chunk
    })?;
    Some(Unfinished {
        from: first + unfinished.from,
        ..unfinished
    })
    .filter(|unfinished| unfinished.from > 0)
}

/// Lines that stay in the file until later, because the next lines may continue them.
#[derive(Debug, Clone, Copy)]
pub(super) struct PutOff {
    /// The offset of the first of these lines.
    from: u64,
    /// The time until which they wait.
    until: Instant,
}

impl PutOff {
    /// Returns true if the lines have waited long enough.
    pub(super) fn has_waited(&self, now: Instant) -> bool {
        now >= self.until
    }

    /// Removes the lines from the chunk that are better delivered together with the next ones,
    /// unless they have waited long enough.
    pub(super) fn shorten(
        put_off: &mut Option<PutOff>,
        follower: &mut Follower,
        chunk: Chunk,
        bytes: &Bytes,
        now: Instant,
        unfinished: Unfinished,
    ) -> Option<Chunk> {
        let count = unfinished.from;
        let (ending, now_ns) = (Ending::Open, chunk.base_ns);
        let shorter = (count > 0)
            .then(|| follower.handle_read_of(bytes, ending, now_ns, count))
            .flatten();
        let from = shorter.as_ref().map_or(chunk.from, |shorter| shorter.to);
        match put_off {
            Some(waiting) if waiting.from == from && waiting.has_waited(now) => {
                *put_off = None;
                return follower.handle_read_of(bytes, ending, now_ns, usize::MAX);
            }
            Some(waiting) if waiting.from == from => {}
            _ => {
                *put_off = Some(PutOff {
                    from,
                    until: now + unfinished.wait,
                })
            }
        }
        if shorter.is_none() {
            follower.handle_put_off(bytes);
        }
        shorter
    }
}
