//! Splits a stream of bytes into messages (RFC 6587). The first bytes of a connection tell how:
//!
//! ```text
//! octet counting   19 <13>1 - - - - - - a19 <13>1 - - - - - - b
//! line ends, NUL   <13>1 - - - - - - a\n<13>1 - - - - - - b\0
//! no separator     <13>Oct 11 22:14:15 host a<13>Oct 11 22:14:15 host b
//! ```
//!
//! With line ends, a line without a priority continues a message that has one. So a line is complete
//! only when the next one begins, or after a pause. Every byte of text ends up in a frame, unless a message is too long.

use alloy_go_compat::time::MONTHS;
use bytes::{Buf, Bytes, BytesMut};

use crate::message::priority;
pub(crate) use alloy_server::streams::Rest;

/// The longest message that ends with a line end. `max_message_length` cannot be lower than this
/// there: Alloy has no limit, and Loki's default limit for a line is the same.
pub(crate) const LINE_BYTES_MAX: usize = 256 << 10;
/// The most digits of a length.
const DIGITS_MAX: usize = 10;
/// The bytes that show whether a priority begins, and whether a time follows it.
const PRIORITY_BYTES: usize = "<191>".len();
const HEADER_BYTES: usize = "<191>Oct 11 22:".len();
/// The bytes of a message that are kept for lines that continue it after a pause.
const HEAD_BYTES_MAX: usize = 1024;

/// A part of the stream.
#[derive(Debug, PartialEq)]
pub(crate) enum Frame {
    /// A message without its length or line end.
    Whole(Bytes),
    /// The beginning of a message that was too long.
    Cut(Bytes),
    /// A line that continues a message after a pause. `head` is the beginning of that message.
    Late { head: Bytes, line: Bytes },
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Framing {
    Counted,
    /// No message has ended yet.
    Unknown,
    Separated,
    /// A message ends where the next header begins. Log4j 2 sends this by default.
    Unseparated,
}

/// The received bytes that have not been split yet.
#[derive(Debug)]
pub(crate) struct Frames {
    pub(crate) buffer: BytesMut,
    framing: Option<Framing>,
    /// True if each line is a message.
    is_raw: bool,
    /// The byte that ends a message without a length. NUL always does.
    end: u8,
    bytes_max: usize,
    /// The number of bytes at the beginning of the buffer that contain no end of a message.
    searched: usize,
    skip: Skip,
    /// The beginning of the last message, if only a pause has ended it.
    head: Option<Bytes>,
}

/// The bytes of a message that are ignored, because it was too long.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Skip {
    Nothing,
    Bytes(usize),
    /// Up to the end of the message.
    Message {
        has_priority: bool,
    },
}

impl Frames {
    /// Splits messages of up to this length. The byte `end` ends a message that has no length.
    pub(crate) fn new(bytes_max: usize, end: u8, is_raw: bool) -> Self {
        let (buffer, skip) = (BytesMut::new(), Skip::Nothing);
        Frames {
            buffer,
            framing: None,
            is_raw,
            end,
            bytes_max,
            searched: 0,
            skip,
            head: None,
        }
    }

    /// Returns the messages of a datagram, which is not a part of a stream.
    pub(crate) fn of_datagram(mut self, datagram: &[u8]) -> Vec<Frame> {
        self.buffer.extend_from_slice(datagram);
        let is_counted = self.is_counted(Rest::Ended) == Some(true);
        self.framing = Some(if is_counted {
            Framing::Counted
        } else {
            Framing::Separated
        });
        std::iter::from_fn(|| self.next(Rest::Ended)).collect()
    }

    /// Returns the next message, or `None` if more bytes are needed.
    pub(crate) fn next(&mut self, rest: Rest) -> Option<Frame> {
        loop {
            match self.skip {
                Skip::Nothing => {}
                Skip::Bytes(count) => {
                    let now = count.min(self.buffer.len());
                    self.buffer.advance(now);
                    self.skip = if now == count {
                        Skip::Nothing
                    } else {
                        Skip::Bytes(count - now)
                    };
                }
                Skip::Message { has_priority } => {
                    let end = self.find_end(has_priority, rest);
                    self.buffer
                        .advance(end.unwrap_or(self.searched.saturating_sub(1)));
                    self.searched = 0;
                    end?;
                    self.skip = Skip::Nothing;
                }
            }
            // Some senders write a line end behind a counted message as well.
            if matches!(self.buffer.first()?, b'\n' | b'\r' | b'\0') {
                self.buffer.advance(1);
                self.searched = 0;
                continue;
            }
            if self.framing.is_none() {
                self.framing = Some(if self.is_counted(rest)? {
                    Framing::Counted
                } else {
                    Framing::Unknown
                });
            }
            return if self.framing == Some(Framing::Counted) {
                self.counted(rest)
            } else {
                self.ended(rest)
            };
        }
    }

    /// Returns true if the stream begins with a length, or `None` if more bytes are needed to know it.
    fn is_counted(&self, rest: Rest) -> Option<bool> {
        let undecided = matches!(rest, Rest::Stalls | Rest::Ended).then_some(false);
        let Some((length, message)) = length(&self.buffer) else {
            let may_be =
                self.buffer.len() <= DIGITS_MAX && self.buffer.iter().all(u8::is_ascii_digit);
            return if may_be { undecided } else { Some(false) };
        };
        if priority(message).is_some() {
            return Some(true);
        }
        // A text may begin with a number, too. A length leads exactly to the end, or to the next length.
        let Some(behind) = message.get(length..) else {
            return if message.len() > LINE_BYTES_MAX {
                Some(false)
            } else {
                undecided
            };
        };
        let next = behind.trim_ascii_start();
        if next.len() <= DIGITS_MAX && next.iter().all(u8::is_ascii_digit) {
            return (rest != Rest::Comes).then_some(next.is_empty());
        }
        Some(!behind.starts_with(b" ") && self::length(next).is_some())
    }

    fn counted(&mut self, rest: Rest) -> Option<Frame> {
        let Some((length, message)) = length(&self.buffer) else {
            // The length was wrong before, or this is none. The next line may begin with a length.
            return self.uncounted(rest);
        };
        let (taken, available) = (length.min(self.bytes_max), message.len());
        if available < taken && rest != Rest::Ended {
            return None;
        }
        self.buffer.advance(self.buffer.len() - available);
        let taken = taken.min(available);
        let message = self.buffer.split_to(taken).freeze();
        if taken < length && rest != Rest::Ended {
            self.skip = Skip::Bytes(length - taken);
        }
        Some(if length > self.bytes_max {
            Frame::Cut(message)
        } else {
            Frame::Whole(message)
        })
    }

    /// Takes the bytes up to the next line end, which have no length before them.
    fn uncounted(&mut self, rest: Rest) -> Option<Frame> {
        let may_be_length =
            self.buffer.len() <= DIGITS_MAX && self.buffer.iter().all(u8::is_ascii_digit);
        let is_over = rest == Rest::Ended || rest != Rest::Comes && !may_be_length;
        let end = self
            .buffer
            .iter()
            .position(|byte| *byte == b'\n')
            .map(|at| at + 1);
        let end = end.or_else(|| {
            (is_over || self.buffer.len() >= self.bytes_max).then_some(self.buffer.len())
        })?;
        Some(Frame::Whole(self.buffer.split_to(end).freeze()))
    }

    fn ended(&mut self, rest: Rest) -> Option<Frame> {
        let most = self.bytes_max.max(LINE_BYTES_MAX);
        let has_priority = priority(&self.buffer).is_some();
        let message = match self.find_end(has_priority, rest) {
            Some(end) if end <= most => self.buffer.split_to(end).freeze(),
            None if self.buffer.len() <= most => return None,
            _ => {
                self.searched = 0;
                self.skip = Skip::Message { has_priority };
                return Some(Frame::Cut(self.buffer.split_to(most).freeze()));
            }
        };
        self.searched = 0;
        if has_priority && !self.is_raw {
            let may_go_on = matches!(self.buffer[..], [] | [b'\n']) && rest != Rest::Ended;
            self.head = may_go_on
                .then(|| Bytes::copy_from_slice(&message[..message.len().min(HEAD_BYTES_MAX)]));
        }
        Some(match self.head.clone().filter(|_| !has_priority) {
            Some(head) => Frame::Late {
                head,
                line: message,
            },
            None => Frame::Whole(message),
        })
    }

    /// Returns the position after the first message.
    fn find_end(&mut self, has_priority: bool, rest: Rest) -> Option<usize> {
        let has_lines = has_priority && !self.is_raw;
        let may_be_unseparated = has_lines && self.framing != Some(Framing::Separated);
        let end = self.end;
        let may_end = |byte: &u8| *byte == end || *byte == 0 || *byte == b'<' && may_be_unseparated;
        while let Some(found) = self.buffer[self.searched..].iter().position(may_end) {
            let at = self.searched + found;
            let is_end = match self.buffer[at] {
                b'<' => self.begins_message(at, rest),
                b'\n' if has_lines => match &self.buffer[at + 1..] {
                    next if priority(next).is_some() => Some(true),
                    // The next line tells whether this one is complete.
                    [] => (rest != Rest::Comes).then_some(true),
                    next @ [b'<', digits @ ..]
                        if next.len() < PRIORITY_BYTES && digits.iter().all(u8::is_ascii_digit) =>
                    {
                        (rest == Rest::Ended).then_some(false)
                    }
                    _ => Some(false),
                },
                _ => Some(true),
            };
            self.searched = at;
            if is_end? {
                if self.framing == Some(Framing::Unknown) {
                    let is_separator = self.buffer[at] != b'<';
                    self.framing = Some(if is_separator {
                        Framing::Separated
                    } else {
                        Framing::Unseparated
                    });
                }
                return Some(at);
            }
            self.searched = at + 1;
        }
        self.searched = self.buffer.len();
        let is_over =
            rest == Rest::Ended || rest == Rest::Stalls && self.framing != Some(Framing::Separated);
        is_over.then_some(self.buffer.len())
    }

    /// Returns true if the next message begins at this `<`, or `None` if more bytes are needed to know it.
    fn begins_message(&self, at: usize, rest: Rest) -> Option<bool> {
        // A message may quote another one.
        let is_quoted =
            |before: &u8| self.framing == Some(Framing::Unknown) && b" \t\"'=:([".contains(before);
        if self.buffer[..at].last().is_none_or(is_quoted) {
            return Some(false);
        }
        let next = &self.buffer[at..];
        if next.len() < HEADER_BYTES && !next.contains(&b'\n') && !next.contains(&0) {
            return matches!(rest, Rest::Stalls | Rest::Ended).then_some(false);
        }
        Some(match priority(next).map(|(_, header)| header) {
            Some([b'1', b' ', b'1' | b'2', _, _, _, b'-', ..]) => true,
            Some([a, b, c, b' ', _, _, b' ', _, _, b':', ..]) => MONTHS
                .iter()
                .any(|month| month.as_bytes().starts_with(&[*a, *b, *c])),
            _ => false,
        })
    }
}

/// Splits off the length of a message, and the blank after it.
fn length(bytes: &[u8]) -> Option<(usize, &[u8])> {
    let digits = bytes
        .iter()
        .take(DIGITS_MAX)
        .take_while(|byte| byte.is_ascii_digit())
        .count();
    let length = std::str::from_utf8(&bytes[..digits])
        .ok()?
        .parse()
        .ok()
        .filter(|length| *length > 0)?;
    Some((length, bytes[digits..].strip_prefix(b" ")?))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Returns the messages of a stream that comes in pieces of this size: `!` marks one that was
    /// cut, `+` a late line.
    fn split(stream: &[u8], size: usize, bytes_max: usize) -> Vec<String> {
        let mut frames = Frames::new(bytes_max, b'\n', false);
        let mut all = Vec::new();
        let mut take = |frames: &mut Frames, rest| {
            while let Some(frame) = frames.next(rest) {
                let (mark, bytes) = match frame {
                    Frame::Whole(bytes) => ("", bytes),
                    Frame::Cut(bytes) => ("!", bytes),
                    Frame::Late { line, .. } => ("+", line),
                };
                all.push(format!("{mark}{}", String::from_utf8_lossy(&bytes)));
            }
        };
        for piece in stream.chunks(size) {
            frames.buffer.extend_from_slice(piece);
            take(&mut frames, Rest::Comes);
        }
        take(&mut frames, Rest::Ended);
        all
    }

    #[test]
    fn messages_are_split_however_they_arrive() {
        for size in [1, 2, 3, 7, 1000] {
            let check = |stream: &str, expected: &[&str]| {
                assert_eq!(
                    split(stream.as_bytes(), size, 20),
                    expected,
                    "{stream:?} in pieces of {size}"
                );
            };
            check("<1>a\n<1>b\n", &["<1>a", "<1>b"]);
            check("<1>a\r\n<1>b", &["<1>a\r", "<1>b"]);
            check("<1>a\nb\n\n<1>c\n", &["<1>a\nb\n", "<1>c"]);
            check("4 <1>a4 <1>b", &["<1>a", "<1>b"]);
            check("4 <1>a\n4 <1>b\n", &["<1>a", "<1>b"]);
            check("6 <1>a\nb4 <1>b", &["<1>a\nb", "<1>b"]);
            check(
                "25 <1>0123456789012345678901 4 <1>b",
                &["!<1>01234567890123456", " 4 <1>b"],
            );
            check(
                "25 <1>01234567890123456789014 <1>b",
                &["!<1>01234567890123456", "<1>b"],
            );
            check("4 <1>aold\n4 <1>b", &["<1>a", "old\n", "<1>b"]);
            check("0 x\n4 <1>b", &["0 x", "4 <1>b"]);
            check("9 <1>a", &["<1>a"]);
            check("hello\n<1>b\n", &["hello", "<1>b"]);
            check("<1>a\0<1>b\nc\0", &["<1>a", "<1>b\nc"]);
            check("<1>a\n<b/>\n<2 c\n<1>d\n", &["<1>a\n<b/>\n<2 c", "<1>d"]);
            check(
                "25 Dec 2026 one\n26 Dec 2026 two three\n",
                &["25 Dec 2026 one", "26 Dec 2026 two three"],
            );
            check("237: a\n238: b\n", &["237: a", "238: b"]);
            let (old, new) = (
                "<14>Oct 11 22:14:15 h a",
                "<14>1 2026-01-01T00:00:00Z h a - - - b ",
            );
            check(
                &format!("{old}{new}{old}\n at c\n{old}"),
                &[old, new, &format!("{old}\n at c"), old],
            );
            check(
                &format!("<1>got {old}\n<1>x{old}\n"),
                &[&format!("<1>got {old}"), &format!("<1>x{old}")],
            );
            check("", &[]);
        }
    }

    #[test]
    fn a_line_is_complete_after_a_pause() {
        let mut frames = Frames::new(20, b'\n', false);
        frames.buffer.extend_from_slice(b"<1>a\n");
        assert_eq!(frames.next(Rest::Comes), None);
        assert_eq!(
            frames.next(Rest::Pauses),
            Some(Frame::Whole(Bytes::from_static(b"<1>a")))
        );
        frames.buffer.extend_from_slice(b"<1>b");
        assert_eq!(frames.next(Rest::Pauses), None);
        frames.buffer.extend_from_slice(b"c\n");
        assert_eq!(
            frames.next(Rest::Pauses),
            Some(Frame::Whole(Bytes::from_static(b"<1>bc")))
        );
        frames.buffer.extend_from_slice(b"d\n");
        assert_eq!(
            frames.next(Rest::Comes),
            Some(Frame::Late {
                head: "<1>bc".into(),
                line: "d".into()
            })
        );
        assert_eq!(frames.next(Rest::Ended), None);
    }

    #[test]
    fn a_sender_without_separators_need_not_send_another_message() {
        let mut frames = Frames::new(20, b'\n', false);
        frames.buffer.extend_from_slice(b"<1>a");
        assert_eq!(frames.next(Rest::Pauses), None);
        assert_eq!(frames.next(Rest::Stalls), Some(Frame::Whole("<1>a".into())));
    }

    #[test]
    fn a_long_line_is_cut_and_the_next_one_is_whole() {
        let line = "<1>".to_owned() + &"x".repeat(LINE_BYTES_MAX + 100_000);
        for size in [1000, 65536] {
            let all = split(format!("{line}\n<1>b\n").as_bytes(), size, 100);
            assert_eq!(
                (all.len(), all[0].len(), all[1].as_str()),
                (2, LINE_BYTES_MAX + 1, "<1>b")
            );
        }
    }

    #[test]
    fn raw_lines_need_no_priority() {
        let check = |stream: &[u8], end: u8, expected: &[&str]| {
            let mut frames = Frames::new(100, end, true);
            frames.buffer.extend_from_slice(stream);
            let all: Vec<Frame> = std::iter::from_fn(|| frames.next(Rest::Ended)).collect();
            let expected: Vec<Frame> = expected
                .iter()
                .map(|text| Frame::Whole(Bytes::copy_from_slice(text.as_bytes())))
                .collect();
            assert_eq!(all, expected);
        };
        check(b"CEF:0|a\n<1>b\nc", b'\n', &["CEF:0|a", "<1>b", "c"]);
        check(
            b"2024-01-01 a\n2024-01-02 b\n",
            b'\n',
            &["2024-01-01 a", "2024-01-02 b"],
        );
        check(b"a\nb\0c\0", 0, &["a\nb", "c"]);
        check(
            b"25 Dec 2026 is a day with a long text\n",
            b'\n',
            &["25 Dec 2026 is a day with a long text"],
        );
        check(b"5 CEF:05 CEF:1", b'\n', &["CEF:0", "CEF:1"]);
    }

    proptest! {
        #[test]
        fn any_bytes_are_split_to_the_end(
            stream in prop::collection::vec(prop::sample::select(b"<>13 \n\0a".to_vec()), 0..200),
            size in 1usize..50,
        ) {
            let all = split(&stream, size, 20);
            prop_assert!(all.len() <= stream.len());
        }
    }
}
