//! The rules of the format logfmt for those who write it: `name=value name="two words"`.

/// Returns true if the character cannot be part of a name, or of a value without quotes.
pub fn is_special(character: char) -> bool {
    character <= ' ' || matches!(character, '=' | '"' | '\u{fffd}')
}

/// Returns true if a value has to be written in quotes.
pub fn needs_quotes(value: &str) -> bool {
    value.contains(is_special)
}

/// Returns true if the whole text consists of pairs `name=value`, so that further pairs can follow it.
pub fn is_pairs(text: &str) -> bool {
    let mut rest = text.trim_matches(' ');
    loop {
        let Some((name, value)) = rest.split_once('=') else {
            return false;
        };
        let after = match value.strip_prefix('"') {
            Some(quoted) => after_quotes(quoted),
            None => Some(value.trim_start_matches(|character| !is_special(character))),
        };
        match after.filter(|_| !name.is_empty() && !needs_quotes(name)) {
            Some("") => return true,
            Some(after) if after.starts_with(' ') => rest = after.trim_start_matches(' '),
            _ => return false,
        }
    }
}

/// Returns the text behind the closing quotation mark.
fn after_quotes(quoted: &str) -> Option<&str> {
    let mut characters = quoted.chars();
    loop {
        match characters.next()? {
            '"' => return Some(characters.as_str()),
            '\\' => _ = characters.next(),
            '\n' => return None,
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_text_of_whole_pairs_can_be_continued() {
        for pairs in ["a=1", "a= b=2 ", r#"a="x \" = y"  b=é"#] {
            assert!(is_pairs(pairs), "{pairs}");
        }
        for text in [
            "",
            "a",
            "n = 6",
            "GET /?a=1",
            "a=1&b=2",
            "a=1 b",
            r#"a="x"#,
            r#"a="x"y"#,
            "=1",
            "a=1\nb=2",
        ] {
            assert!(!is_pairs(text), "{text}");
        }
    }
}
