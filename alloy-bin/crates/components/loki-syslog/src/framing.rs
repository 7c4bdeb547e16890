//! Splits a stream of bytes into messages (RFC 6587). The first byte of a connection tells how:
//!
//! ```text
//! octet counting   19 <13>1 - - - - - - a19 <13>1 - - - - - - b
//! line ends        <13>1 - - - - - - a\n<13>1 - - - - - - b\n
//! ```
//!
//! With line ends, a line without a priority continues the message before it. So a line is complete
//! only when the next one begins, or after a pause.

use bytes::{Buf, Bytes, BytesMut};

/// The longest message that ends with a line end. `max_message_length` cannot be lower than this
/// there: Alloy has no limit, and Loki's default limit for a line is the same.
pub(crate) const LINE_BYTES_MAX: usize = 256 << 10;
/// The most digits of a length.
const DIGITS_MAX: usize = 10;

/// A part of the stream.
#[derive(Debug, PartialEq)]
pub(crate) enum Frame {
    /// A message without its length or line end.
    Whole(Bytes),
    /// The beginning of a message that was too long.
    Cut(Bytes),
    /// Bytes that belong to no message.
    Stray(Bytes),
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Framing {
    Counted,
    Ended,
}

/// The received bytes that have not been split yet.
#[derive(Debug)]
pub(crate) struct Frames {
    pub(crate) buffer: BytesMut,
    framing: Option<Framing>,
    /// True if the lines need no priority, and so each line is a message.
    is_raw: bool,
    /// The byte that ends a message without a length.
    end: u8,
    bytes_max: usize,
    /// The number of bytes at the beginning of the buffer that contain no end of a message.
    searched: usize,
    skip: Skip,
}

/// The bytes of a message that are ignored, because it was too long.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Skip {
    Nothing,
    Bytes(usize),
    /// Up to the end of the message.
    Message,
}

/// The kind of the bytes that follow.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Rest {
    /// More bytes may come at once.
    Comes,
    /// No byte has come for a while.
    Pauses,
    /// The stream has ended.
    Ended,
}

impl Frames {
    /// Splits messages of up to this length. The byte `end` ends a message that has no length.
    pub(crate) fn new(bytes_max: usize, end: u8, is_raw: bool) -> Self {
        let (buffer, skip) = (BytesMut::new(), Skip::Nothing);
        Frames { buffer, framing: None, is_raw, end, bytes_max, searched: 0, skip }
    }

    /// Returns the next message, or `None` if more bytes are needed.
    pub(crate) fn next(&mut self, rest: Rest) -> Option<Frame> {
        loop {
            match self.skip {
                Skip::Nothing => {}
                Skip::Bytes(count) => {
                    let now = count.min(self.buffer.len());
                    self.buffer.advance(now);
                    self.skip = if now == count { Skip::Nothing } else { Skip::Bytes(count - now) };
                }
                Skip::Message => {
                    let end = self.find_end(rest);
                    self.buffer.advance(end.unwrap_or(self.buffer.len().saturating_sub(1)));
                    self.searched = 0;
                    end?;
                    self.skip = Skip::Nothing;
                }
            }
            let first = *self.buffer.first()?;
            let framing = self.framing(rest)?;
            // Some senders write a line end behind a counted message as well.
            if matches!(first, b'\n' | b'\r' | b'\0') {
                self.buffer.advance(1);
                self.searched = 0;
                continue;
            }
            return match framing {
                Framing::Counted => self.counted(rest),
                Framing::Ended => self.ended(rest),
            };
        }
    }

    /// Returns the framing of the connection, or `None` if more bytes are needed to know it.
    fn framing(&mut self, rest: Rest) -> Option<Framing> {
        if self.framing.is_none() {
            let digits = self.buffer.iter().take_while(|byte| byte.is_ascii_digit()).count();
            self.framing = Some(match self.buffer.get(digits) {
                _ if digits == 0 => Framing::Ended,
                None if rest == Rest::Comes => return None,
                // Raw lines may begin with a date.
                Some(behind) if self.is_raw && *behind != b' ' => Framing::Ended,
                _ => Framing::Counted,
            });
        }
        self.framing
    }

    fn counted(&mut self, rest: Rest) -> Option<Frame> {
        let digits = self.buffer.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let behind = self.buffer.get(digits);
        if behind.is_none() && digits <= DIGITS_MAX && rest != Rest::Ended {
            return None;
        }
        let length = std::str::from_utf8(&self.buffer[..digits]).ok().and_then(|text| text.parse().ok());
        let length =
            length.filter(|length: &usize| behind == Some(&b' ') && digits <= DIGITS_MAX && *length > 0);
        let Some(length) = length else {
            // The length was wrong before, or this is none. The next line may begin with a length.
            return self.stray(rest);
        };
        let taken = length.min(self.bytes_max);
        if self.buffer.len() < digits + 1 + taken && rest != Rest::Ended {
            return None;
        }
        self.buffer.advance(digits + 1);
        let taken = taken.min(self.buffer.len());
        let message = self.buffer.split_to(taken).freeze();
        if taken < length && rest != Rest::Ended {
            self.skip = Skip::Bytes(length - taken);
        }
        Some(if length > self.bytes_max { Frame::Cut(message) } else { Frame::Whole(message) })
    }

    /// Takes the bytes up to the next line end, which belong to no message.
    fn stray(&mut self, rest: Rest) -> Option<Frame> {
        let end = self.buffer.iter().position(|byte| *byte == b'\n').map(|at| at + 1);
        let is_long = self.buffer.len() >= self.bytes_max;
        let end = end.or_else(|| (is_long || rest != Rest::Comes).then_some(self.buffer.len()))?;
        Some(Frame::Stray(self.buffer.split_to(end).freeze()))
    }

    fn ended(&mut self, rest: Rest) -> Option<Frame> {
        let most = self.bytes_max.max(LINE_BYTES_MAX);
        match self.find_end(rest) {
            Some(end) if end <= most => {
                self.searched = 0;
                let message = self.buffer.split_to(end).freeze();
                let is_message = self.is_raw || message.starts_with(b"<");
                Some(if is_message { Frame::Whole(message) } else { Frame::Stray(message) })
            }
            None if self.buffer.len() <= most => None,
            _ => {
                self.searched = 0;
                self.skip = Skip::Message;
                Some(Frame::Cut(self.buffer.split_to(most).freeze()))
            }
        }
    }

    /// Returns the position of the byte that ends the first message.
    fn find_end(&mut self, rest: Rest) -> Option<usize> {
        while let Some(found) = self.buffer[self.searched..].iter().position(|byte| *byte == self.end) {
            let at = self.searched + found;
            match self.buffer.get(at + 1) {
                _ if self.is_raw => return Some(at),
                // The next line tells whether this one is complete.
                None if rest == Rest::Comes => {
                    self.searched = at;
                    return None;
                }
                None | Some(b'<') => return Some(at),
                Some(_) => self.searched = at + 1,
            }
        }
        self.searched = self.buffer.len();
        (rest == Rest::Ended).then_some(self.buffer.len())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Returns the messages of a stream that comes in pieces of this size: `!` marks one that was
    /// cut, `?` bytes that belong to none.
    fn split(stream: &[u8], size: usize, bytes_max: usize) -> Vec<String> {
        let mut frames = Frames::new(bytes_max, b'\n', false);
        let mut all = Vec::new();
        let mut take = |frames: &mut Frames, rest| {
            while let Some(frame) = frames.next(rest) {
                let (mark, bytes) = match frame {
                    Frame::Whole(bytes) => ("", bytes),
                    Frame::Cut(bytes) => ("!", bytes),
                    Frame::Stray(bytes) => ("?", bytes),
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
                assert_eq!(split(stream.as_bytes(), size, 20), expected, "{stream:?} in pieces of {size}");
            };
            check("<1>a\n<1>b\n", &["<1>a", "<1>b"]);
            check("<1>a\r\n<1>b", &["<1>a\r", "<1>b"]);
            check("<1>a\nb\n\n<1>c\n", &["<1>a\nb\n", "<1>c"]);
            check("4 <1>a4 <1>b", &["<1>a", "<1>b"]);
            check("4 <1>a\n4 <1>b\n", &["<1>a", "<1>b"]);
            check("6 <1>a\nb4 <1>b", &["<1>a\nb", "<1>b"]);
            check("25 <1>0123456789012345678901 4 <1>b", &["!<1>01234567890123456", "? 4 <1>b"]);
            check("25 <1>01234567890123456789014 <1>b", &["!<1>01234567890123456", "<1>b"]);
            check("4 <1>aold\n4 <1>b", &["<1>a", "?old\n", "<1>b"]);
            check("0 x\n4 <1>b", &["?0 x\n", "<1>b"]);
            check("9 <1>a", &["<1>a"]);
            check("hello\n<1>b\n", &["?hello", "<1>b"]);
            check("", &[]);
        }
    }

    #[test]
    fn a_line_is_complete_after_a_pause() {
        let mut frames = Frames::new(20, b'\n', false);
        frames.buffer.extend_from_slice(b"<1>a\n");
        assert_eq!(frames.next(Rest::Comes), None);
        assert_eq!(frames.next(Rest::Pauses), Some(Frame::Whole(Bytes::from_static(b"<1>a"))));
        frames.buffer.extend_from_slice(b"<1>b");
        assert_eq!(frames.next(Rest::Pauses), None);
        frames.buffer.extend_from_slice(b"c\n");
        assert_eq!(frames.next(Rest::Pauses), Some(Frame::Whole(Bytes::from_static(b"<1>bc"))));
        assert_eq!(frames.next(Rest::Ended), None);
    }

    #[test]
    fn a_long_line_is_cut_and_the_next_one_is_whole() {
        let line = "<1>".to_owned() + &"x".repeat(LINE_BYTES_MAX + 100_000);
        for size in [1000, 65536] {
            let all = split(format!("{line}\n<1>b\n").as_bytes(), size, 100);
            assert_eq!((all.len(), all[0].len(), all[1].as_str()), (2, LINE_BYTES_MAX + 1, "<1>b"));
        }
    }

    #[test]
    fn raw_lines_need_no_priority() {
        let check = |stream: &[u8], end: u8, expected: &[&str]| {
            let mut frames = Frames::new(100, end, true);
            frames.buffer.extend_from_slice(stream);
            let all: Vec<Frame> = std::iter::from_fn(|| frames.next(Rest::Ended)).collect();
            let expected: Vec<Frame> =
                expected.iter().map(|text| Frame::Whole(Bytes::copy_from_slice(text.as_bytes()))).collect();
            assert_eq!(all, expected);
        };
        check(b"CEF:0|a\n<1>b\nc", b'\n', &["CEF:0|a", "<1>b", "c"]);
        check(b"2024-01-01 a\n2024-01-02 b\n", b'\n', &["2024-01-01 a", "2024-01-02 b"]);
        check(b"a\nb\0c\0", 0, &["a\nb", "c"]);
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
