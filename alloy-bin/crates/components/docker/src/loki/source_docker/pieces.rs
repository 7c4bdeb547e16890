//! Splits the stream of an engine into pieces. No I/O.
//!
//! ```text
//!  without a terminal: frames             with a terminal: plain text
//!  source u8 │ 0 0 0 │ length u32 BE      2026-01-01T00:00:00.000000001Z the line \r \n
//!  2026-01-01T00:00:00.000000001Z text
//! ```
//!
//! Docker splits a long line into chunks. Each chunk is a frame with the same timestamp and, except
//! the last one, without a line break. In plain text the timestamp stands again between the chunks.
//! A container can end in the middle of a line. In plain text the timestamp of its next run then
//! follows without a line break.

use std::borrow::Cow;

use bytes::{Buf, Bytes, BytesMut};

use alloy_docker_client::Problem;

/// The size of the chunks in which Docker splits a line.
pub(super) const CHUNK_BYTES: usize = 16 << 10;
/// The maximum size of a frame. Docker's have 16 KiB; plugins for logs may use larger ones.
const FRAME_BYTES_MAX: usize = 16 << 20;
/// The length of a timestamp of Docker, which always has nine digits after the dot, and the space
/// after it.
const STAMP_BYTES: usize = "2026-01-01T00:00:00.000000001Z ".len();
/// The number of bytes after which a line of plain text is cut: a multiple of a chunk with its
/// timestamp, so that the rest begins with a timestamp.
const TEXT_BYTES_MAX: usize = 64 * (STAMP_BYTES + CHUNK_BYTES);

/// The beginning of Docker's message in plain text. Lines of a container begin with a timestamp.
const ERROR: &[u8] = b"Error grabbing logs";

/// The stream of the container that a piece comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    /// Also the output of a terminal.
    Stdout,
    Stderr,
}

/// A part of a log with one timestamp: usually a line.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Piece {
    pub(super) source: Source,
    pub(super) time_ns: i64,
    /// The text without its line break.
    pub(super) text: Bytes,
    /// True if the text ends with a line break.
    pub(super) is_whole: bool,
}

/// Something in the stream.
#[derive(Debug, PartialEq)]
pub(super) enum StreamItem {
    Piece(Piece),
    /// Text without a timestamp.
    Unreadable(Bytes),
}

/// The received part of the stream that is not split yet.
#[derive(Debug)]
pub(super) struct Pieces {
    buffer: BytesMut,
    /// The number of bytes at the start of the buffer that contain no line break.
    searched: usize,
    has_terminal: bool,
    /// The time of a line that was cut.
    cut_ns: Option<i64>,
    /// The time at which bytes were last received. No timestamp of the engine is later.
    now_ns: i64,
}

impl Pieces {
    pub(super) fn new(has_terminal: bool) -> Self {
        Pieces {
            buffer: BytesMut::new(),
            searched: 0,
            has_terminal,
            cut_ns: None,
            now_ns: 0,
        }
    }

    /// Adds bytes that were received at this time.
    pub(super) fn push(&mut self, bytes: &[u8], now_ns: i64) {
        self.buffer.extend_from_slice(bytes);
        self.now_ns = now_ns;
    }

    pub(super) fn is_empty(&self) -> bool {
        self.buffer.is_empty()
    }

    /// Puts text back that belongs to the next piece.
    pub(super) fn put_back(&mut self, text: &[u8], is_whole: bool) {
        let rest = std::mem::take(&mut self.buffer);
        let line_break: &[u8] = if is_whole { b"\n" } else { b"" };
        [text, line_break, &rest]
            .into_iter()
            .for_each(|part| self.buffer.extend_from_slice(part));
        self.searched = 0;
    }

    /// Returns the next piece, or `None` if it is not complete yet.
    pub(super) fn next(&mut self) -> Result<Option<StreamItem>, Problem> {
        if !self.has_terminal {
            return self.next_frame();
        }
        match self.next_text() {
            Some(StreamItem::Unreadable(text)) if text.starts_with(ERROR) => Err(problem(&text)),
            found => Ok(found),
        }
    }

    fn next_frame(&mut self) -> Result<Option<StreamItem>, Problem> {
        let Some((head, rest)) = self.buffer.split_first_chunk::<8>() else {
            return Ok(None);
        };
        let [kind, a, b, c, length @ ..] = *head;
        let length = u32::from_be_bytes(length) as usize;
        if kind > 3 || [a, b, c] != [0; 3] || length > FRAME_BYTES_MAX {
            return Err(Problem::Log(format!(
                "no frame of a log begins with {head:?}"
            )));
        }
        if rest.len() < length {
            return Ok(None);
        }
        self.buffer.advance(8);
        let frame = self.buffer.split_to(length).freeze();
        let source = match kind {
            2 => Source::Stderr,
            // The engine says why it cannot read on.
            3 => return Err(problem(&frame)),
            _ => Source::Stdout,
        };
        let is_whole = frame.ends_with(b"\n");
        let frame = frame.slice(..frame.len() - usize::from(is_whole));
        Ok(Some(match split_stamp(&frame) {
            Some((time_ns, from)) => StreamItem::Piece(Piece {
                source,
                time_ns,
                text: frame.slice(from..),
                is_whole,
            }),
            None => StreamItem::Unreadable(frame),
        }))
    }

    fn next_text(&mut self) -> Option<StreamItem> {
        // IMPORTANT: what is cut must not depend on how much was received at once. Else the pieces
        // would be counted differently when the log is read again.
        let length = self.buffer.len().min(TEXT_BYTES_MAX);
        let line_break = memchr::memchr(b'\n', &self.buffer[self.searched..length]);
        let line_break = line_break.map(|at| self.searched + at);
        if line_break.is_none() && length < TEXT_BYTES_MAX {
            self.searched = length;
            return None;
        }
        self.searched = 0;
        let end = line_break.unwrap_or(length);
        if let Some(next) = self.next_run(&self.buffer[..end]) {
            return Some(self.take_text(next, false));
        }
        let found = self.take_text(end, true);
        if line_break.is_some() {
            self.buffer.advance(1);
        } else if let StreamItem::Piece(piece) = &found {
            self.cut_ns = Some(piece.time_ns);
        }
        Some(found)
    }

    /// Returns the text after the last line break, or `None` if there is no more. The container must
    /// have ended.
    pub(super) fn finish(&mut self) -> Option<StreamItem> {
        self.searched = 0;
        if !self.has_terminal || self.buffer.is_empty() {
            return None;
        }
        let end = self.next_run(&self.buffer).unwrap_or(self.buffer.len());
        Some(self.take_text(end, false))
    }

    /// Returns the place in a line at which the text of the container's next run begins. A timestamp
    /// that the program itself has written is earlier than that of its line, or in the future.
    fn next_run(&self, line: &[u8]) -> Option<usize> {
        let (own_ns, from) = split_stamp(line).or_else(|| Some((self.cut_ns?, 0)))?;
        memchr::memmem::find_iter(&line[from..], b"Z ").find_map(|end| {
            let begin = (from + end + 2)
                .checked_sub(STAMP_BYTES)
                .filter(|begin| *begin >= from)?;
            let (time_ns, length) = split_stamp(&line[begin..])?;
            (length == STAMP_BYTES && own_ns < time_ns && time_ns <= self.now_ns).then_some(begin)
        })
    }

    /// Removes the text up to this place from the buffer.
    fn take_text(&mut self, end: usize, is_whole: bool) -> StreamItem {
        let line = self.buffer.split_to(end).freeze();
        let found = self.text_piece(line, is_whole);
        self.cut_ns = None;
        found
    }

    fn text_piece(&self, line: Bytes, is_whole: bool) -> StreamItem {
        let (time_ns, from) = match (split_stamp(&line), self.cut_ns) {
            (Some(split), _) => split,
            (None, Some(cut_ns)) => (cut_ns, 0),
            (None, None) => return StreamItem::Unreadable(line),
        };
        let text = match without_repeats(&line[from..], &line[..from]) {
            Cow::Borrowed(text) => line.slice_ref(text),
            Cow::Owned(text) => text.into(),
        };
        StreamItem::Piece(Piece {
            source: Source::Stdout,
            time_ns,
            text,
            is_whole,
        })
    }
}

fn problem(message: &[u8]) -> Problem {
    Problem::Log(String::from_utf8_lossy(message).trim().to_owned())
}

/// Returns the time at the start of the text, and the offset of the rest.
fn split_stamp(text: &[u8]) -> Option<(i64, usize)> {
    let end = memchr::memchr(b' ', &text[..text.len().min(64)])?;
    let time: jiff::Timestamp = std::str::from_utf8(&text[..end]).ok()?.parse().ok()?;
    Some((i64::try_from(time.as_nanosecond()).ok()?, end + 1))
}

/// Removes the timestamps that the engine has written inside a line.
fn without_repeats<'t>(text: &'t [u8], stamp: &[u8]) -> Cow<'t, [u8]> {
    if stamp.len() != STAMP_BYTES {
        return Cow::Borrowed(without_last_stamp(text, stamp.len()));
    }
    // Docker writes the line's own timestamp between two chunks.
    if !text[CHUNK_BYTES.min(text.len())..].starts_with(stamp) {
        return Cow::Borrowed(text);
    }
    let (first, mut rest) = text.split_at(CHUNK_BYTES);
    let mut whole = first.to_vec();
    while let Some(chunk) = rest.strip_prefix(stamp) {
        let (chunk, behind) = chunk.split_at(CHUNK_BYTES.min(chunk.len()));
        whole.extend_from_slice(chunk);
        rest = behind;
    }
    whole.extend_from_slice(rest);
    Cow::Owned(whole)
}

/// Podman sometimes writes the line end of a terminal separately, with a timestamp before it.
fn without_last_stamp(text: &[u8], stamp_bytes: usize) -> &[u8] {
    let line_end = text.len() - usize::from(text.ends_with(b"\r"));
    match line_end.checked_sub(stamp_bytes) {
        Some(at)
            if split_stamp(&text[at..line_end])
                .is_some_and(|(_, length)| length == stamp_bytes) =>
        {
            &text[..at]
        }
        _ => text,
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Returns a frame of an engine.
    pub(in super::super) fn frame(kind: u8, text: &str) -> Vec<u8> {
        let length = u32::try_from(text.len()).unwrap().to_be_bytes();
        [&[kind, 0, 0, 0], &length[..], text.as_bytes()].concat()
    }

    const STAMP: &str = "2023-11-14T22:13:20.000000001Z ";

    /// The time at which the tests receive everything, long after the stamps.
    pub(in super::super) const NOW_NS: i64 = 1_800_000_000_000_000_000;

    /// Splits a stream that comes byte by byte or at once, and shows its pieces.
    fn check(has_terminal: bool, stream: &[u8], expected: &[&str]) {
        for size in [1, 7, usize::MAX] {
            let mut pieces = Pieces::new(has_terminal);
            let mut found = Vec::new();
            for part in stream.chunks(size.min(stream.len())) {
                pieces.push(part, NOW_NS);
                while let Some(next) = pieces.next().transpose() {
                    found.push(next);
                }
            }
            found.extend(std::iter::from_fn(|| pieces.finish()).map(Ok));
            let found: Vec<String> = found.into_iter().map(show).collect();
            assert_eq!(found, expected, "{size}");
        }
    }

    fn show(found: Result<StreamItem, Problem>) -> String {
        let text = |text: Bytes| String::from_utf8(text.to_vec()).unwrap();
        match found {
            Err(problem) => problem.to_string(),
            Ok(StreamItem::Unreadable(line)) => format!("? {}", text(line)),
            Ok(StreamItem::Piece(piece)) => {
                let (source, end) = (piece.source, if piece.is_whole { "" } else { "+" });
                format!(
                    "{source:?} {} {}{end}",
                    piece.time_ns % 1000,
                    text(piece.text)
                )
            }
        }
    }

    #[test]
    fn frames_have_a_source_and_a_time() {
        let stream = [
            frame(1, &format!("{STAMP}a\n")),
            frame(2, &format!("{STAMP}b c\r\n")),
            frame(1, "2023-11-14T23:13:20+01:00 \n"),
            frame(0, &format!("{STAMP}begun")),
            frame(1, "no time\n"),
        ];
        let expected = [
            "Stdout 1 a",
            "Stderr 1 b c\r",
            "Stdout 0 ",
            "Stdout 1 begun+",
            "? no time",
        ];
        check(false, &stream.concat(), &expected);
    }

    #[test]
    fn what_the_engine_says_ends_the_stream() {
        let show_next = |stream: &[u8]| {
            let mut pieces = Pieces::new(false);
            pieces.push(stream, NOW_NS);
            show(pieces.next().transpose().unwrap())
        };
        let said = show_next(&frame(3, "Error grabbing logs: invalid character\n"));
        assert_eq!(
            said,
            "the engine cannot read the log: Error grabbing logs: invalid character"
        );
        assert!(show_next(b"2023-11-14T").contains("no frame"));
        assert!(show_next(&[1, 0, 0, 0, 255, 0, 0, 0]).contains("no frame"));
    }

    #[test]
    fn a_terminal_has_lines_without_frames() {
        let stream = format!("{STAMP}a\r\n{STAMP}b {STAMP}c\nno time\n{STAMP}$ ");
        let expected = [
            "Stdout 1 a\r",
            &format!("Stdout 1 b {STAMP}c"),
            "? no time",
            "Stdout 1 $ +",
        ];
        check(true, stream.as_bytes(), &expected);
    }

    #[test]
    fn the_next_run_of_a_terminal_begins_a_new_line() {
        let next = "2023-11-14T22:13:20.000000002Z ";
        let stream = format!("{STAMP}$ {next}a\r\n{next}$ 2023-11-14T22:13:20.000000003Z # ");
        let expected = [
            "Stdout 1 $ +",
            "Stdout 2 a\r",
            "Stdout 2 $ +",
            "Stdout 3 # +",
        ];
        check(true, stream.as_bytes(), &expected);
        // The program has written a time of its own.
        for own in [
            "2023-11-14T22:13:19.999999999Z ",
            "2033-11-14T22:13:20.000000001Z ",
            "2023-11-14T23:00:00Z ",
        ] {
            let stream = format!("{STAMP}a {own}b\n");
            check(true, stream.as_bytes(), &[&format!("Stdout 1 a {own}b")]);
        }
    }

    #[test]
    fn podman_writes_a_second_timestamp_before_the_line_end_of_a_terminal() {
        let stamp = "2023-11-14T22:13:20Z ";
        let stream = format!("{stamp}a{stamp}\r\n{stamp}{stamp}b\r\n{stamp}\r\n");
        check(
            true,
            stream.as_bytes(),
            &["Stdout 0 a", &format!("Stdout 0 {stamp}b\r"), "Stdout 0 \r"],
        );
    }

    #[test]
    fn a_long_line_of_a_terminal_has_one_timestamp() {
        let chunk = "x".repeat(CHUNK_BYTES);
        let stream = format!("{STAMP}{chunk}{STAMP}{chunk}{STAMP}end\r\n{STAMP}next\r\n");
        check(
            true,
            stream.as_bytes(),
            &[&format!("Stdout 1 {chunk}{chunk}end\r"), "Stdout 1 next\r"],
        );
        // After 64 chunks the line is cut.
        let stream = format!("{STAMP}{chunk}").repeat(65) + "\n";
        let mut pieces = Pieces::new(true);
        pieces.push(stream.as_bytes(), NOW_NS);
        let lengths: Vec<usize> = std::iter::from_fn(|| pieces.next().unwrap())
            .map(|found| {
                if let StreamItem::Piece(piece) = found {
                    piece.text.len()
                } else {
                    0
                }
            })
            .collect();
        assert_eq!(lengths, [64 * CHUNK_BYTES, CHUNK_BYTES]);
        // Podman's timestamps are shorter, so the rest does not begin with one.
        let stream = format!("2023-11-14T22:13:20Z {}\n", "y".repeat(TEXT_BYTES_MAX));
        let mut pieces = Pieces::new(true);
        pieces.push(stream.as_bytes(), NOW_NS);
        let found: Vec<StreamItem> = std::iter::from_fn(|| pieces.next().unwrap()).collect();
        assert!(
            matches!(&found[..], [StreamItem::Piece(_), StreamItem::Piece(rest)] if rest.text.len() == 21)
        );
    }
}
