//! Repairs JSON from other programs, so that strict parsers accept it.

/// Parses JSON as Go does: a text that is refused gets a second try as [`mended_json`].
pub fn lenient_json<T: serde::de::DeserializeOwned>(json: &str) -> serde_json::Result<T> {
    serde_json::from_str(json).or_else(|error| match mended_json(json.as_bytes()) {
        Some(mended) => serde_json::from_slice(&mended),
        None => Err(error),
    })
}

/// Returns the text in a form that strict parsers accept, or `None` if there is nothing to repair.
///
/// - A byte-order mark at the start is removed.
/// - Invalid UTF-8 becomes U+FFFD.
/// - Half of a surrogate pair without the other half also becomes U+FFFD. `JSON.stringify` writes
///   such halves if a string was cut inside an emoji.
///
/// Go's parsers accept all of that; serde_json refuses the whole text.
pub fn mended_json(json: &[u8]) -> Option<Vec<u8>> {
    let text = encoding_rs::UTF_8.decode_with_bom_removal(json).0;
    let text = text.as_bytes();
    let mut mended = Vec::new();
    let (mut copied, mut at) = (0, 0);
    while let Some(found) = text.get(at..).and_then(|rest| memchr::memchr(b'\\', rest)) {
        at += found;
        match escaped_unit(text, at) {
            Some(0xd800..0xdc00) if matches!(escaped_unit(text, at + 6), Some(0xdc00..0xe000)) => {
                at += 12
            }
            Some(0xd800..0xe000) => {
                mended.extend_from_slice(&text[copied..at]);
                mended.extend_from_slice(b"\\ufffd");
                at += 6;
                copied = at;
            }
            // The character after the backslash may itself be a backslash.
            _ => at += 2,
        }
    }
    mended.extend_from_slice(&text[copied..]);
    (mended != json).then_some(mended)
}

/// Returns the number in the escape `\uXXXX` at this position.
fn escaped_unit(json: &[u8], at: usize) -> Option<u32> {
    let digits = json.get(at..at + 6)?.strip_prefix(b"\\u")?;
    let digit = |value: u32, byte: &u8| Some(value << 4 | char::from(*byte).to_digit(16)?);
    digits.iter().try_fold(0, digit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn halves_of_an_emoji_and_what_is_not_utf8_are_replaced() {
        for sound in [
            "",
            "\\",
            r"\u",
            r"\ud8",
            r#"{"a":"\ud83d\ude00 \n\\"}"#,
            r#""\\ud83d""#,
            r#""é\u00e9""#,
        ] {
            assert_eq!(mended_json(sound.as_bytes()), None, "{sound}");
        }
        let check = |json: &[u8], expected: &str| {
            let mended = mended_json(json).expect("there is something to mend");
            assert_eq!(String::from_utf8(mended).expect("it is text"), expected);
        };
        check(br#""cut \ud83d""#, r#""cut \ufffd""#);
        check(
            br#""\uDE00\uD83D\uD83D\uDE00\\""#,
            r#""\ufffd\ufffd\uD83D\uDE00\\""#,
        );
        check(br#""\ud83d\n\ud83dx""#, r#""\ufffd\n\ufffdx""#);
        check(b"\"\xe9t\xe9\"", "\"\u{fffd}t\u{fffd}\"");
        check(b"\xef\xbb\xbf{}", "{}");
        assert_eq!(
            lenient_json::<String>(r#""cut \ud83d""#).expect("it is mended"),
            "cut \u{fffd}"
        );
    }
}
