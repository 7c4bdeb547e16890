//! The values of string and number tokens.

use std::ops::Range;

use alloy_go_compat::quote::unescape;

/// An error inside a string: its range of bytes, relative to the literal, and the message.
pub(super) struct BadEscape {
    pub(super) range: Range<usize>,
    pub(super) message: String,
}

/// Returns the value of a raw string. Carriage returns are removed, so that a file has the same
/// meaning with either kind of line end.
pub(super) fn unquote_raw(literal: &str) -> String {
    literal.trim_matches('`').replace('\r', "")
}

/// Returns the value of a string in double quotes, with the escapes of Go. The closing quote may be
/// missing, because the lexer has already reported that.
pub(super) fn unquote(literal: &str) -> Result<String, BadEscape> {
    let mut bytes = Vec::with_capacity(literal.len());
    let mut at = literal.len().min(1);
    while let Some(c) = literal[at..].chars().next() {
        match c {
            '"' => break,
            '\\' => at += escape(literal, at, &mut bytes)?,
            _ => {
                bytes.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
                at += c.len_utf8();
            }
        }
    }
    // Go strings may hold any bytes, but these strings are text: invalid bytes become a replacement
    // character.
    Ok(String::from_utf8(bytes)
        .unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into_owned()))
}

/// Appends the character of the escape that begins at `at`. Returns the length of the escape in the
/// literal.
fn escape(literal: &str, at: usize, bytes: &mut Vec<u8>) -> Result<usize, BadEscape> {
    unescape(&literal[at..], bytes).map_err(|bad| {
        let end = literal.floor_char_boundary(at + bad.length);
        BadEscape {
            range: at..end,
            message: bad.message.to_owned(),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(literal: &str, expected: &str) {
        match unquote(literal) {
            Ok(value) => assert_eq!(value, expected, "{literal}"),
            Err(bad) => assert_eq!(
                format!("{:?} {}", bad.range, bad.message),
                expected,
                "{literal}"
            ),
        }
    }

    #[test]
    fn escapes_are_those_of_go() {
        check(r#""""#, "");
        check(r#""a\n\t\\\"b""#, "a\n\t\\\"b");
        check(r#""\x41\101\u00e4\U0001F600""#, "AA\u{e4}\u{1f600}");
        check(r#""\xc3\xa4""#, "\u{e4}");
        check(r#""\xff""#, "\u{fffd}");
        check(r#""a\d""#, "2..4 unknown escape sequence");
        check(r#""\x4""#, "1..5 \\x needs two hexadecimal digits");
        check(
            r#""\400""#,
            "1..5 an octal escape needs three digits up to \\377",
        );
        check(r#""\ud800""#, "1..7 escape is not a Unicode code point");
        check("\"open", "open");
        check("\"open\\", "5..6 unknown escape sequence");
        check("\"", "");
    }

    #[test]
    fn raw_strings_keep_everything_but_carriage_returns() {
        assert_eq!(unquote_raw("`a\\n\r\nb`"), "a\\n\nb");
        assert_eq!(unquote_raw("`open"), "open");
    }
}
