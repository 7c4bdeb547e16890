//! From bytes to lines: finds the end of a line in each encoding, and converts its text to UTF-8.
//! The result depends only on the bytes.

use std::borrow::Cow;

use bytes::Bytes;
use encoding_rs::{UTF_8, UTF_16BE, UTF_16LE};
use memchr::memchr;

use super::Ending;

/// The encoding of the files of a component.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Encoding {
    /// The encoding of the file's byte-order mark; UTF-8 without a mark.
    #[default]
    Marked,
    /// UTF-16, with the byte order of the file's byte-order mark; big endian without a mark.
    Utf16,
    /// This encoding.
    Named(&'static encoding_rs::Encoding),
}

impl Encoding {
    /// Returns the encoding with a name of the Encoding Standard, which includes the IANA names
    /// that are in use, or `None` if there is no such encoding.
    pub fn by_name(name: &str) -> Option<Self> {
        match name.trim().to_ascii_lowercase().as_str() {
            "" => Some(Encoding::Marked),
            "utf-16" => Some(Encoding::Utf16),
            name => encoding_rs::Encoding::for_label_no_replacement(name.as_bytes())
                .map(Encoding::Named),
        }
    }

    /// Returns the encoding of a file that begins with these bytes.
    pub(super) fn of_file(self, head: &[u8]) -> Text {
        let marked = encoding_rs::Encoding::for_bom(head).map(|(encoding, _)| encoding);
        Text(match self {
            Encoding::Marked => marked.unwrap_or(UTF_8),
            Encoding::Utf16 => marked.filter(|marked| *marked != UTF_8).unwrap_or(UTF_16BE),
            Encoding::Named(encoding) => encoding,
        })
    }
}

/// The encoding of one file.
#[derive(Debug, Clone, Copy)]
pub(super) struct Text(&'static encoding_rs::Encoding);

/// A sequence of this many NUL bytes is a hole that no program has written to, in every encoding. A
/// hole ends the line before it.
const HOLE: [u8; 16] = [0; 16];

/// The next line of a block.
#[derive(Debug)]
pub(super) struct NextLine {
    /// The offset of the text. NUL bytes before a line are left out. They appear when a file was
    /// truncated and its program continues to write at the old offset.
    pub(super) begin: usize,
    /// The offset at which the text ends.
    pub(super) text: usize,
    /// The length of the line including the line end, and of the NUL bytes before it.
    pub(super) taken: usize,
    pub(super) is_cut: bool,
}

impl Text {
    /// Returns the first line of `rest`, if it is complete or too long.
    pub(super) fn next_line(
        self,
        rest: &[u8],
        line_bytes_max: usize,
        ending: Ending,
    ) -> Option<NextLine> {
        // NOTE: in all multi-byte encodings except UTF-16, no byte of a longer character is equal
        // to a line feed.
        let unit = self.unit();
        let line_bytes_max = line_bytes_max / unit * unit;
        let begin = self.leading_nuls(rest);
        let rest = &rest[begin..];
        let found = |text, taken, is_cut| {
            Some(NextLine {
                begin,
                text: begin + text,
                taken: begin + taken,
                is_cut,
            })
        };
        let window = &rest[..rest.len().min(line_bytes_max + unit)];
        if let Some(end) = self.line_feed(window) {
            let text = if self.ends_with(&window[..end], b'\r') {
                end - unit
            } else {
                end
            };
            return found(text, end + unit, false);
        }
        if window.len() >= line_bytes_max + unit {
            let text = self.char_boundary(window, line_bytes_max);
            return found(text, text, true);
        }
        match ending {
            Ending::Final if !rest.is_empty() => found(rest.len(), rest.len(), false),
            _ => None,
        }
    }

    /// Returns the number of bytes of the NUL characters at the beginning.
    pub(super) fn leading_nuls(self, bytes: &[u8]) -> usize {
        let nuls = bytes
            .iter()
            .position(|byte| *byte != 0)
            .unwrap_or(bytes.len());
        nuls / self.unit() * self.unit()
    }

    /// Returns the part of the line before its first hole. The text after the hole is another line.
    pub(super) fn before_hole(self, bytes: &[u8], line: NextLine) -> NextLine {
        match memchr::memmem::find(&bytes[line.begin..line.text], &HOLE) {
            Some(at) => {
                let end = line.begin + at.next_multiple_of(self.unit());
                NextLine {
                    text: end,
                    taken: end,
                    is_cut: false,
                    ..line
                }
            }
            None => line,
        }
    }

    /// Returns the offset, or the one before it if it is inside a character of two bytes.
    pub(super) fn whole_characters(self, offset: u64) -> u64 {
        offset - offset % self.unit() as u64
    }

    /// Returns the offset of the line after the last line feed. `bytes` must begin with a whole
    /// character.
    pub(super) fn behind_last_line_feed(self, bytes: &[u8]) -> Option<usize> {
        let unit = self.unit();
        if unit == 1 {
            return memchr::memrchr(b'\n', bytes).map(|at| at + 1);
        }
        let characters = bytes.chunks_exact(unit);
        characters
            .enumerate()
            .rev()
            .find(|(_, unit)| self.ends_with(unit, b'\n'))
            .map(|(at, _)| (at + 1) * unit)
    }

    /// Returns the length of the byte-order mark at the beginning of the bytes.
    pub(super) fn mark_bytes(self, bytes: &[u8]) -> usize {
        match encoding_rs::Encoding::for_bom(bytes) {
            Some((marked, length)) if marked == self.0 => length,
            _ => 0,
        }
    }

    /// Returns the number of bytes at the beginning that are already valid UTF-8.
    pub(super) fn utf8_bytes(self, bytes: &[u8]) -> usize {
        if self.0 != UTF_8 {
            return 0;
        }
        alloy_formats::utf8::valid_bytes(bytes)
    }

    /// Converts lines that follow each other to UTF-8.
    pub(super) fn all_to_utf8(self, lines: &mut [Bytes]) {
        if self.0 == UTF_8 {
            super::cri_parts::join_characters(lines);
        }
        lines
            .iter_mut()
            .for_each(|line| *line = self.to_utf8(std::mem::take(line)));
    }

    /// Converts the line to UTF-8. Invalid bytes are replaced.
    pub(super) fn to_utf8(self, line: Bytes) -> Bytes {
        match self.0.decode_without_bom_handling(&line).0 {
            // The text is borrowed only if it is ASCII or UTF-8, and then its bytes are the same.
            Cow::Borrowed(_) => line,
            Cow::Owned(text) => Bytes::from(text),
        }
    }

    fn unit(self) -> usize {
        if self.0 == UTF_16LE || self.0 == UTF_16BE {
            2
        } else {
            1
        }
    }

    fn ends_with(self, text: &[u8], character: u8) -> bool {
        if self.0 == UTF_16LE {
            text.ends_with(&[character, 0])
        } else if self.0 == UTF_16BE {
            text.ends_with(&[0, character])
        } else {
            text.ends_with(&[character])
        }
    }

    fn line_feed(self, window: &[u8]) -> Option<usize> {
        if self.unit() == 1 {
            return memchr(b'\n', window);
        }
        let low = usize::from(self.0 == UTF_16BE);
        memchr::memchr_iter(b'\n', window)
            .filter(|at| at % 2 == low)
            .map(|at| at - low)
            .find(|at| window.get(at + 1 - low) == Some(&0))
    }

    /// Returns the last boundary between two characters that is not after `end`, or `end` if the
    /// bytes are not valid in this encoding.
    fn char_boundary(self, bytes: &[u8], end: usize) -> usize {
        if self.unit() == 2 {
            let high = if self.0 == UTF_16BE {
                bytes[end - 2]
            } else {
                bytes[end - 1]
            };
            let is_first_of_two = (0xd8..0xdc).contains(&high);
            return if is_first_of_two { end - 2 } else { end };
        }
        let is_continuation = |at: &usize| bytes[*at] & 0xc0 == 0x80;
        match self.0 == UTF_8 {
            true => (end.saturating_sub(3)..=end)
                .rev()
                .find(|at| !is_continuation(at))
                .unwrap_or(end),
            false => end,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the lines of a whole file.
    fn lines(encoding: &str, file: &[u8], line_bytes_max: usize) -> Vec<String> {
        let text = Encoding::by_name(encoding).expect("known").of_file(file);
        let (mut at, mut lines) = (0, Vec::new());
        while let Some(found) = text.next_line(&file[at..], line_bytes_max, Ending::Final) {
            let begin = if at == 0 {
                text.mark_bytes(file)
            } else {
                at + found.begin
            };
            let line = Bytes::copy_from_slice(&file[begin..at + found.text]);
            lines.push(String::from_utf8(text.to_utf8(line).to_vec()).expect("UTF-8"));
            at += found.taken;
        }
        lines
    }

    fn utf16(text: &str, to_bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(to_bytes).collect()
    }

    #[test]
    fn each_encoding_gives_the_same_text() {
        // U+0A0A and U+010A contain bytes that look like line feeds.
        let sample = "a\u{e9}\r\n\n\u{a0a}\u{10a}x\u{1f600}\nend";
        let expected = ["a\u{e9}", "", "\u{a0a}\u{10a}x\u{1f600}", "end"];
        let (little, big) = (
            utf16(sample, u16::to_le_bytes),
            utf16(sample, u16::to_be_bytes),
        );
        let marked = |mark: &[u8], text: &[u8]| [mark, text].concat();
        let check = |encoding: &str, file: &[u8]| {
            assert_eq!(lines(encoding, file, 64), expected, "{encoding:?}")
        };
        check("", sample.as_bytes());
        check("utf-8", &marked(b"\xef\xbb\xbf", sample.as_bytes()));
        check("UTF-16LE", &little);
        check("utf-16le", &marked(b"\xff\xfe", &little));
        check("utf-16be", &big);
        check("utf-16", &big);
        check("utf-16", &marked(b"\xff\xfe", &little));
        check("", &marked(b"\xff\xfe", &little));
        check("", &marked(b"\xfe\xff", &big));
        assert_eq!(
            lines("iso-8859-1", b"a\xe9\r\n\xfc", 64),
            ["a\u{e9}", "\u{fc}"]
        );
        assert_eq!(lines("windows-1252", b"\x80\n", 64), ["\u{20ac}"]);
        assert_eq!(
            lines("shift_jis", b"\x83\x65\x83\x58\x83\x67\nok\n", 64),
            ["\u{30c6}\u{30b9}\u{30c8}", "ok"]
        );
        assert_eq!(Encoding::by_name("utf-17"), None);
    }

    #[test]
    fn long_lines_are_cut_between_characters() {
        let little = utf16("ab\u{1f600}c\n", u16::to_le_bytes);
        assert_eq!(lines("utf-16le", &little, 6), ["ab", "\u{1f600}c"]);
        assert_eq!(
            lines("utf-16le", &little, 7),
            ["ab", "\u{1f600}c"],
            "an odd limit is the even one below"
        );
        assert_eq!(
            lines("utf-8", "1234567\u{e9}\nb".as_bytes(), 8),
            ["1234567", "\u{e9}", "b"]
        );
    }

    #[test]
    fn what_is_no_text_is_replaced() {
        assert_eq!(
            lines("utf-8", b"\xff\xfe\nok\n", 64),
            ["\u{fffd}\u{fffd}", "ok"]
        );
        assert_eq!(
            lines("utf-16le", b"a\0\n\0b", 64),
            ["a", "\u{fffd}"],
            "half a character at the end"
        );
    }
}
