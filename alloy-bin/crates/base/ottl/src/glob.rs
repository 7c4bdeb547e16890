//! Patterns with `*`, `?`, `[a-z]` and `{a,b}`, as the function `replace_match` and some components take them.

use regex::Regex;

/// Compiles a pattern that has to match a whole text. If a separator is given, only `**` matches it.
pub fn compile_glob(glob: &str, separator: Option<char>) -> Result<Regex, String> {
    let wrong = |what: &str| format!("{glob:?} is no pattern: {what}");
    let one = separator.map_or(".".to_owned(), |separator| {
        format!("[^{}]", regex::escape(&separator.to_string()))
    });
    let mut out = String::from("^(?s:");
    let mut rest = glob.chars().peekable();
    let mut depth = 0;
    while let Some(c) = rest.next() {
        match c {
            '*' if rest.next_if_eq(&'*').is_some() => out.push_str(".*"),
            '*' => out.extend([&one, "*"]),
            '?' => out.push_str(&one),
            '{' => {
                depth += 1;
                out.push_str("(?:");
            }
            '}' if depth > 0 => {
                depth -= 1;
                out.push(')');
            }
            ',' if depth > 0 => out.push('|'),
            '[' => {
                out.push('[');
                if rest.next_if_eq(&'!').is_some() {
                    out.push('^');
                }
                loop {
                    match rest
                        .next()
                        .ok_or_else(|| wrong("a bracket is not closed"))?
                    {
                        ']' => break,
                        '-' => out.push('-'),
                        c => out.push_str(&regex::escape(&c.to_string())),
                    }
                }
                out.push(']');
            }
            '\\' => {
                let c = rest
                    .next()
                    .ok_or_else(|| wrong("it ends with a backslash"))?;
                out.push_str(&regex::escape(&c.to_string()));
            }
            c => out.push_str(&regex::escape(&c.to_string())),
        }
    }
    if depth > 0 {
        return Err(wrong("a bracket is not closed"));
    }
    Regex::new(&(out + ")$")).map_err(|_| wrong("a range in square brackets is not valid"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_separator_ends_what_a_star_matches() {
        let check = |glob: &str, text: &str, with: bool, without: bool| {
            let matches = |separator| compile_glob(glob, separator).unwrap().is_match(text);
            assert_eq!(
                (matches(Some('.')), matches(None)),
                (with, without),
                "{glob} {text}"
            );
        };
        check("http.*", "http.method", true, true);
        check("http.*", "http.request.method", false, true);
        check("http.**", "http.request.method", true, true);
        check("{http,rpc}.?", "rpc.a", true, true);
        check("a[!b-d]", "ac", false, false);
        check("a[!b-d]", "ae", true, true);
        check("a+b\\*", "a+b*", true, true);
        check("a+b", "aab", false, false);
    }

    #[test]
    fn what_is_no_pattern_is_refused() {
        for (glob, what) in [
            ("a[b", "not closed"),
            ("{a", "not closed"),
            ("a\\", "backslash"),
            ("[z-a]", "range"),
            ("[]", "range"),
        ] {
            let error = compile_glob(glob, None).unwrap_err();
            assert!(error.contains(what), "{glob}: {error}");
        }
    }
}
