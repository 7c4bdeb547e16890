//! Joins the pieces of a log to lines, and skips what was read before. No I/O.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};

use super::pieces::{CHUNK_BYTES, Piece, Pieces, Source, StreamItem};
use super::position::Position;
use super::repeats::Repeats;
use alloy_component::log_source::EqualTimes;
use alloy_docker_client::Problem;

/// The length at which a line is cut; the rest is another line.
const LINE_BYTES_MAX: usize = 64 * CHUNK_BYTES;

/// A line of a container.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Line {
    pub(super) source: Source,
    pub(super) time_ns: i64,
    pub(super) text: Bytes,
    /// The position after the line, or `None` if reading cannot continue between this line and the
    /// next one.
    pub(super) behind: Option<Position>,
    /// False if the line was read before.
    pub(super) is_new: bool,
}

/// The lines of one stream from the engine.
#[derive(Debug)]
pub(super) struct Lines {
    pieces: Pieces,
    times: EqualTimes,
    /// The position up to which the log was read before; `None` after it was reached.
    until: Option<Position>,
    /// The last piece: its timestamp, its number among those with this timestamp, and its length.
    last: Option<(i64, u32, usize)>,
    max_ns: i64,
    /// The begun lines of stdout and stderr.
    begun: [Option<Begun>; 2],
    ready: VecDeque<Line>,
    /// True if a piece continues a begun line whatever its timestamp is. Podman writes a line in
    /// pieces with different timestamps.
    pub(super) joins_all: bool,
    /// Set if the engine may send a piece twice.
    pub(super) repeats: Option<Repeats>,
    /// The number of pieces without a timestamp.
    pub(super) unreadable: u64,
}

/// A line without its end.
#[derive(Debug)]
struct Begun {
    time_ns: i64,
    text: BytesMut,
    /// The timestamp and the length of the last piece.
    last: (i64, usize),
}

impl Lines {
    /// Reads a stream that begins before this position.
    pub(super) fn new(until: Option<Position>, has_terminal: bool) -> Self {
        Lines {
            pieces: Pieces::new(has_terminal),
            times: EqualTimes::default(),
            until,
            last: None,
            max_ns: until.map_or(i64::MIN, |until| until.max_ns),
            begun: [None, None],
            ready: VecDeque::new(),
            joins_all: false,
            repeats: None,
            unreadable: 0,
        }
    }

    /// Adds bytes that were received at this time.
    pub(super) fn push(&mut self, bytes: &[u8], now_ns: i64) {
        self.pieces.push(bytes, now_ns);
    }

    /// Returns the next line, or `None` if more bytes are needed.
    pub(super) fn next(&mut self) -> Result<Option<Line>, Problem> {
        while self.ready.is_empty() {
            match self.pieces.next()? {
                None => return Ok(None),
                Some(found) => self.handle(found),
            }
        }
        Ok(self.ready.pop_front())
    }

    /// True if reading can continue after the line that was returned last.
    pub(super) fn is_between(&self) -> bool {
        self.ready.is_empty()
    }

    /// True if [`Lines::finish`] may return lines.
    pub(super) fn has_unended(&self) -> bool {
        self.begun.iter().any(Option::is_some) || !self.pieces.is_empty()
    }

    /// Returns the lines without a line break at the end of the log. The container must have ended.
    pub(super) fn finish(&mut self) -> Vec<Line> {
        while let Some(found) = self.pieces.finish() {
            self.handle(found);
        }
        let is_new = self.until.is_none();
        for source in [Source::Stdout, Source::Stderr] {
            self.end(source, is_new);
        }
        let position = self.position().map(|position| {
            let end = self.last.map(|(_, _, length)| length);
            Position {
                from_ns: position.last_ns,
                end,
                ..position
            }
        });
        let mut lines: Vec<Line> = self.ready.drain(..).collect();
        if let Some(last) = lines.last_mut() {
            last.behind = position;
        }
        lines
    }

    fn handle(&mut self, found: StreamItem) {
        let mut piece = match found {
            StreamItem::Piece(piece) => piece,
            StreamItem::Unreadable(text) => {
                self.unreadable += 1;
                tracing::debug!(text = %String::from_utf8_lossy(&text), "a line without a time");
                return;
            }
        };
        if self
            .repeats
            .as_mut()
            .is_some_and(|repeats| repeats.has(&piece))
        {
            return;
        }
        let nth = self.times.count(piece.time_ns);
        if self.until.is_some_and(|until| piece.time_ns > until.max_ns) {
            // The last piece that was read no longer exists, because the log was rotated.
            self.until = None;
        }
        let is_new = self.until.is_none();
        let reached = self
            .until
            .filter(|until| (piece.time_ns, nth) == (until.last_ns, until.nth));
        if let Some(end) = reached.and_then(|until| until.end)
            && piece.text.len() > end
        {
            // A terminal's text has gone on behind the end of the container's last run.
            self.pieces.put_back(&piece.text[end..], piece.is_whole);
            piece.text.truncate(end);
        }
        self.last = Some((piece.time_ns, nth, piece.text.len()));
        self.max_ns = self.max_ns.max(piece.time_ns);
        self.join(piece, is_new);
        if let Some(until) = reached {
            self.until = None;
            if until.end.is_some() {
                self.begun = [None, None];
            }
        }
    }

    fn join(&mut self, piece: Piece, is_new: bool) {
        let Piece {
            source,
            time_ns,
            text,
            is_whole,
        } = piece;
        let continues = |begun: &Begun| {
            let (last_ns, length) = begun.last;
            self.joins_all || last_ns == time_ns || length >= CHUNK_BYTES
        };
        if self.begun[source as usize]
            .as_ref()
            .is_some_and(|begun| !continues(begun))
        {
            // The container had ended in the middle of a line.
            self.end(source, is_new);
        }
        let last = (time_ns, text.len());
        let is_cut = match &mut self.begun[source as usize] {
            Some(begun) => {
                begun.text.extend_from_slice(&text);
                begun.last = last;
                begun.text.len() >= LINE_BYTES_MAX
            }
            None if is_whole => {
                self.ready.push_back(Line {
                    source,
                    time_ns,
                    text,
                    behind: None,
                    is_new,
                });
                false
            }
            begun => {
                *begun = Some(Begun {
                    time_ns,
                    text: text.as_ref().into(),
                    last,
                });
                text.len() >= LINE_BYTES_MAX
            }
        };
        if is_whole || is_cut {
            self.end(source, is_new);
        }
        let position = self.position();
        if let Some(last) = self.ready.back_mut() {
            last.behind = position;
        }
    }

    /// Ends a begun line.
    fn end(&mut self, source: Source, is_new: bool) {
        if let Some(Begun { time_ns, text, .. }) = self.begun[source as usize].take() {
            self.ready.push_back(Line {
                source,
                time_ns,
                text: text.freeze(),
                behind: None,
                is_new,
            });
        }
    }

    fn position(&self) -> Option<Position> {
        let (last_ns, nth, _) = self.last?;
        let begun = self.begun.iter().flatten().map(|begun| begun.time_ns);
        let from_ns = begun.chain([last_ns]).min()?;
        Some(Position {
            last_ns,
            nth,
            max_ns: self.max_ns,
            from_ns,
            end: None,
        })
    }
}

#[cfg(test)]
mod tests;
