//! Texts in quotes with the escapes of Go, as its `strconv` writes and reads them.

use std::io::Write as _;
use std::sync::LazyLock;

use regex::Regex;

/// Returns a text in double quotes, like Go's `strconv.Quote`.
pub fn quote(text: &str) -> String {
    quote_if(text, |c| !is_printable(c))
}

/// Returns a text in double quotes, with escapes for the characters that `needs_escape` selects.
pub(crate) fn quote_if(text: &str, needs_escape: impl Fn(char) -> bool) -> String {
    let mut out = Vec::with_capacity(text.len() + 2);
    put_quoted(&mut out, text, needs_escape);
    String::from_utf8(out).expect("it consists of whole characters")
}

/// Appends a text in double quotes. It escapes `"`, `\` and the characters that `needs_escape` selects.
pub fn put_quoted(out: &mut Vec<u8>, text: &str, needs_escape: impl Fn(char) -> bool) {
    out.push(b'"');
    let mut plain_from = 0;
    for (at, c) in text.char_indices() {
        if needs_escape(c) || matches!(c, '"' | '\\') {
            out.extend_from_slice(&text.as_bytes()[plain_from..at]);
            plain_from = at + c.len_utf8();
            put_escape(out, c);
        }
    }
    out.extend_from_slice(&text.as_bytes()[plain_from..]);
    out.push(b'"');
}

/// The characters that have an escape of one letter, each with its letter.
const LETTERS: [(u8, u8); 9] = [
    (0x07, b'a'),
    (0x08, b'b'),
    (b'\t', b't'),
    (b'\n', b'n'),
    (0x0b, b'v'),
    (0x0c, b'f'),
    (b'\r', b'r'),
    (b'"', b'"'),
    (b'\\', b'\\'),
];

fn put_escape(out: &mut Vec<u8>, c: char) {
    let code = u32::from(c);
    let written = match LETTERS.iter().find(|(byte, _)| u32::from(*byte) == code) {
        Some((_, letter)) => out.write_all(&[b'\\', *letter]),
        None if c.is_ascii() => write!(out, "\\x{code:02x}"),
        None if code <= 0xffff => write!(out, "\\u{code:04x}"),
        None => write!(out, "\\U{code:08x}"),
    };
    written.expect("a Vec takes every write");
}

/// As in Go, letters, marks, numbers, punctuation, symbols and the ASCII space are printable.
fn is_printable(c: char) -> bool {
    static PRINTABLE: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"[\pL\pM\pN\pP\pS]").expect("it is valid"));
    if c.is_ascii() {
        return !c.is_ascii_control();
    }
    PRINTABLE.is_match(c.encode_utf8(&mut [0; 4]))
}

/// An escape that Go refuses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct BadEscape {
    /// The bytes that an escape of this kind has, with its backslash. The text may be shorter.
    pub length: usize,
    /// The human-readable reason.
    pub message: &'static str,
}

/// Appends the bytes for the escape at the beginning of `text`, and returns its length with the backslash. The bytes
/// need not be valid UTF-8. Unlike Go, it accepts both `\"` and `\'` whatever the quotes around the text are.
pub fn unescape(text: &str, out: &mut Vec<u8>) -> Result<usize, BadEscape> {
    const UNKNOWN: &str = "unknown escape sequence";
    let Some(kind) = text.chars().nth(1) else {
        return Err(BadEscape {
            length: 1,
            message: UNKNOWN,
        });
    };
    let (digits, radix, message) = match kind {
        'x' => (2..4, 16, "\\x needs two hexadecimal digits"),
        '0'..='7' => (1..4, 8, "an octal escape needs three digits up to \\377"),
        'u' => (2..6, 16, "escape is not a Unicode code point"),
        'U' => (2..10, 16, "escape is not a Unicode code point"),
        _ => {
            let known = LETTERS
                .iter()
                .chain(&[(b'\'', b'\'')])
                .find(|(_, letter)| char::from(*letter) == kind);
            out.push(
                known
                    .ok_or(BadEscape {
                        length: 1 + kind.len_utf8(),
                        message: UNKNOWN,
                    })?
                    .0,
            );
            return Ok(2);
        }
    };
    let bad = BadEscape {
        length: digits.end,
        message,
    };
    // `from_str_radix` would also accept a sign.
    let digits = text
        .get(digits)
        .filter(|digits| !digits.starts_with('+'))
        .ok_or(bad)?;
    let code = u32::from_str_radix(digits, radix).map_err(|_| bad)?;
    if matches!(kind, 'u' | 'U') {
        out.extend_from_slice(
            char::from_u32(code)
                .ok_or(bad)?
                .encode_utf8(&mut [0; 4])
                .as_bytes(),
        );
    } else {
        out.push(u8::try_from(code).map_err(|_| bad)?);
    }
    Ok(bad.length)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tables;

    #[test]
    fn texts_are_quoted_as_in_go() {
        tables::check(
            include_str!("../fixtures/quote.jsonl"),
            |(text, go): (String, String)| (quote(&text), go),
        );
    }

    /// A row has a text that begins with an escape and, unless Go refuses it, its bytes and its length.
    #[test]
    fn escapes_are_read_as_in_go() {
        let table = include_str!("../fixtures/escape.jsonl");
        tables::check(table, |(text, go): (String, Option<(Vec<u8>, usize)>)| {
            let mut bytes = Vec::new();
            (
                unescape(&text, &mut bytes)
                    .ok()
                    .map(|length| (bytes, length)),
                go,
            )
        });
    }
}
