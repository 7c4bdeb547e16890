//! Decodes small text files that users write with any editor: lists of targets, passwords, keys,
//! certificates.

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_8};

/// Returns the text without its byte-order mark. The text is UTF-16 if the mark says so, and UTF-8
/// otherwise. Returns `None` if the bytes are not valid text in that encoding.
pub fn decode_text(bytes: &[u8]) -> Option<Cow<'_, str>> {
    let (encoding, mark_bytes) = Encoding::for_bom(bytes).unwrap_or((UTF_8, 0));
    encoding.decode_without_bom_handling_and_without_replacement(&bytes[mark_bytes..])
}

/// Decodes the text like [`decode_text`], but replaces invalid bytes by U+FFFD. This is for files
/// in which only the ASCII characters matter, such as PEM.
pub fn decode_text_lossy(bytes: &[u8]) -> Cow<'_, str> {
    Encoding::for_bom(bytes)
        .map_or(UTF_8, |(encoding, _)| encoding)
        .decode(bytes)
        .0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_order_mark_says_how_the_text_is_written_and_is_no_part_of_it() {
        let check = |bytes: &[u8], expected: Option<&str>| {
            assert_eq!(decode_text(bytes).as_deref(), expected)
        };
        check(b"", Some(""));
        check("aé\r\n".as_bytes(), Some("aé\r\n"));
        check(b"\xef\xbb\xbfa", Some("a"));
        check(b"\xff\xfea\0\xe9\0", Some("aé"));
        check(b"\xfe\xff\0a", Some("a"));
        check(b"\xe9", None);
        check(b"\xff\xfea", None);
        assert_eq!(decode_text_lossy(b"\xff\xfea\0"), "a");
        assert_eq!(decode_text_lossy(b"\xef\xbb\xbfa\xe9"), "a\u{fffd}");
    }
}
