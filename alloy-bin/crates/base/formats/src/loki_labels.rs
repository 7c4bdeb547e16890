//! Parser for the labels of a stream in push requests: `{app="nginx", path="C:\\x"}`, with names
//! and strings as in PromQL.

use alloy_go_compat::quote::unescape;

/// Reads the labels. The error is a human-readable text.
pub(super) fn read_labels(text: &str) -> Result<Vec<(String, String)>, String> {
    let mut reader = Reader { rest: text };
    reader.labels().map_err(|reason| {
        let at = text[..text.len() - reader.rest.len()].chars().count() + 1;
        let shown: String = text.chars().take(SHOWN_CHARACTERS).collect();
        format!("{shown:?} are no labels: {reason}, at character {at}")
    })
}

/// The number of characters of the invalid text that the error message shows.
const SHOWN_CHARACTERS: usize = 200;

struct Reader<'t> {
    rest: &'t str,
}

impl Reader<'_> {
    fn labels(&mut self) -> Result<Vec<(String, String)>, &'static str> {
        let mut labels = Vec::new();
        self.expect('{', "a brace is expected")?;
        while !self.take('}') {
            if !labels.is_empty() {
                self.expect(',', "a comma or the closing brace is expected")?;
                // A comma after the last label is allowed.
                if self.take('}') {
                    break;
                }
            }
            let name = self.name()?;
            self.expect('=', "a = is expected")?;
            labels.push((name, self.string()?));
        }
        self.blanks();
        if self.rest.is_empty() {
            Ok(labels)
        } else {
            Err("the end is expected")
        }
    }

    fn name(&mut self) -> Result<String, &'static str> {
        self.blanks();
        let is_word = |c: char| c.is_ascii_alphanumeric() || c == '_';
        let end = self.rest.find(|c| !is_word(c)).unwrap_or(self.rest.len());
        if end == 0 || self.rest.starts_with(|first: char| first.is_ascii_digit()) {
            return Err("a label's name is expected");
        }
        let (name, rest) = self.rest.split_at(end);
        self.rest = rest;
        Ok(name.to_owned())
    }

    /// Reads a string: in double or single quotes with Go's escapes, or in backquotes without
    /// escapes. Escapes may write single bytes; if the result is not valid UTF-8, the invalid bytes
    /// become U+FFFD.
    fn string(&mut self) -> Result<String, &'static str> {
        const OPEN: &str = "a quote is missing";
        self.blanks();
        let quote = self
            .rest
            .chars()
            .next()
            .filter(|c| matches!(c, '"' | '\'' | '`'));
        let quote = quote.ok_or("a text in quotes is expected")?;
        self.rest = &self.rest[1..];
        if quote == '`' {
            let (text, rest) = self.rest.split_once('`').ok_or(OPEN)?;
            self.rest = rest;
            return Ok(text.to_owned());
        }
        let mut value = Vec::new();
        loop {
            let end = self.rest.find([quote, '\\', '\n']).ok_or(OPEN)?;
            value.extend_from_slice(&self.rest.as_bytes()[..end]);
            let escape = &self.rest[end..];
            let (found, behind) = escape.split_at(1);
            self.rest = behind;
            match found {
                "\\" => {
                    // Only the quote around the text can be escaped.
                    let is_other_quote =
                        behind.starts_with(['"', '\'']) && !behind.starts_with(quote);
                    let length = unescape(escape, &mut value)
                        .ok()
                        .filter(|_| !is_other_quote);
                    self.rest = &escape[length.ok_or("an escape is not known")?..];
                }
                "\n" => return Err(OPEN),
                _ => return Ok(String::from_utf8_lossy(&value).into_owned()),
            }
        }
    }

    fn expect(&mut self, token: char, error: &'static str) -> Result<(), &'static str> {
        if self.take(token) { Ok(()) } else { Err(error) }
    }

    fn take(&mut self, token: char) -> bool {
        self.blanks();
        let rest = self.rest.strip_prefix(token);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn blanks(&mut self) {
        self.rest = self.rest.trim_start_matches([' ', '\t', '\n', '\r']);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_read_as_promql_writes_them() {
        let check = |text: &str, expected: &[(&str, &str)]| {
            let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
            assert_eq!(
                read_labels(text),
                Ok(expected.iter().map(owned).collect()),
                "{text}"
            );
        };
        check("{}", &[]);
        check(" { } ", &[]);
        check(r#"{a="b"}"#, &[("a", "b")]);
        check(
            r#"{ a = "b" ,c='d"', e=`f\`, }"#,
            &[("a", "b"), ("c", "d\""), ("e", "f\\")],
        );
        check(
            r#"{a="\\\"\n\t\r\a\b\f\v\x7f\101\u00e9\U0001f600é"}"#,
            &[("a", "\\\"\n\t\r\x07\x08\x0c\x0b\x7fAé😀é")],
        );
        check(r#"{a="\xc3\xa9 \xff"}"#, &[("a", "é \u{fffd}")]);
        check(r#"{a='\''}"#, &[("a", "'")]);
    }

    #[test]
    fn what_are_no_labels_is_refused_with_its_place() {
        for (text, expected) in [
            ("", "a brace is expected, at character 1"),
            ("app", "a brace is expected, at character 1"),
            ("{", "a label's name is expected, at character 2"),
            (r#"{1="b"}"#, "a label's name is expected, at character 2"),
            (r#"{,}"#, "a label's name is expected, at character 2"),
            (r#"{a=b}"#, "a text in quotes is expected, at character 4"),
            (r#"{a="b}"#, "a quote is missing, at character 5"),
            ("{a=`b}", "a quote is missing, at character 5"),
            ("{a=\"b\n\"}", "a quote is missing, at character 7"),
            (
                r#"{a="b" c="d"}"#,
                "a comma or the closing brace is expected, at character 8",
            ),
            (r#"{a="b"} x"#, "the end is expected, at character 9"),
            (r#"{a="\q"}"#, "an escape is not known, at character 6"),
            (r#"{a="\'"}"#, "an escape is not known, at character 6"),
            (r#"{a="\x+1"}"#, "an escape is not known, at character 6"),
            (r#"{a="\400"}"#, "an escape is not known"),
            (r#"{a="\ud800"}"#, "an escape is not known"),
            (r#"{a="\xé"}"#, "an escape is not known"),
        ] {
            let error = read_labels(text).expect_err(text);
            assert!(error.contains(expected), "{text}: {error}");
        }
        assert!(
            read_labels(&"é".repeat(100_000))
                .expect_err("no labels")
                .len()
                < 1000
        );
    }
}
