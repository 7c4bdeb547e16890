//! Globs for one name of a path: `*`, `?`, `[a-z]`, `[^a-z]`, `[!a-z]`, and `\` before a character
//! that has no special meaning. Globs match characters, not bytes.

use regex::Regex;

use super::PatternError;

/// Compiles the glob to a regular expression that matches whole names.
pub(super) fn compile(glob: &str) -> Result<Regex, PatternError> {
    let error = |reason: &'static str| PatternError::Syntax(glob.to_owned(), reason);
    let mut expression = String::from("(?s)^");
    let mut characters = glob.chars();
    while let Some(character) = characters.next() {
        match character {
            '*' => expression.push_str(".*"),
            '?' => expression.push('.'),
            '[' => set(&mut characters, &mut expression).ok_or_else(|| error("a [ has no ]"))?,
            '\\' => literal(
                characters
                    .next()
                    .ok_or_else(|| error("nothing follows the last \\"))?,
                &mut expression,
            ),
            other => literal(other, &mut expression),
        }
    }
    expression.push('$');
    Regex::new(&expression).map_err(|_| error("a range in [ ] ends before it begins"))
}

/// Translates the set that follows a `[`.
fn set(characters: &mut std::str::Chars<'_>, expression: &mut String) -> Option<()> {
    expression.push('[');
    let mut is_first = true;
    let mut next = characters.next()?;
    if next == '^' || next == '!' {
        expression.push('^');
        next = characters.next()?;
    }
    while next != ']' || is_first {
        match next {
            '-' if !is_first && !characters.as_str().starts_with(']') => expression.push('-'),
            '\\' => literal(characters.next()?, expression),
            other => literal(other, expression),
        }
        is_first = false;
        next = characters.next()?;
    }
    expression.push(']');
    Some(())
}

fn literal(character: char, expression: &mut String) {
    expression.push_str(&regex::escape(character.encode_utf8(&mut [0; 4])));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_match_by_their_characters() {
        let check = |glob: &str, matches: &[&str], others: &[&str]| {
            let compiled = compile(glob).unwrap();
            matches
                .iter()
                .for_each(|name| assert!(compiled.is_match(name), "{glob} {name}"));
            others
                .iter()
                .for_each(|name| assert!(!compiled.is_match(name), "{glob} {name}"));
        };
        check(
            "?.log",
            &["a.log", "\u{e4}.log", "\u{1f600}.log", "\n.log"],
            &["ab.log", ".log", "axlog"],
        );
        check("[\u{e4}-\u{f6}x]*", &["\u{e5}", "xy"], &["a", "\u{1f600}"]);
        check("[!a-c]", &["d", "-", "\u{e4}"], &["a", "b"]);
        check("[^a-c]", &["d"], &["a"]);
        check("[]a-]", &["]", "a", "-"], &["b"]);
        check("[a&&b[]", &["&", "[", "a"], &["c"]);
        check(r"[\]\\]\*\?\{b\}", &[r"]*?{b}", r"\*?{b}"], &["]x?{b}"]);
        check("a.b+(c)|$", &["a.b+(c)|$"], &["axb+(c)|$"]);
        for wrong in ["[a", "[", "a\\", "[z-a]", "[]"] {
            assert!(compile(wrong).is_err(), "{wrong}");
        }
    }
}
