//! Regular expressions in Go's syntax (RE2), executed by the crate `regex`.
//!
//! | file | content |
//! | --- | --- |
//! | `translate.rs` | from Go's syntax to the syntax of the crate |
//! | `replacement.rs` | `$1` and `${name}`, as Go expands them |
//!
//! Syntax: <https://github.com/google/re2/wiki/Syntax>.

mod replacement;
mod translate;

use regex::Regex;

pub use self::replacement::{Replacement, expand, replace_all};
use self::translate::translate;

/// Compiles a regular expression in Go's syntax without anchoring it. The error is human-readable.
pub fn go_regex(text: &str) -> Result<Regex, String> {
    compile(text, &translate(text)?)
}

/// Compiles an expression as Prometheus does: it must match the whole text, and `.` also matches a line break.
pub fn anchored_go_regex(text: &str) -> Result<Regex, String> {
    compile(text, &format!("^(?s:{})$", translate(text)?))
}

fn compile(text: &str, translated: &str) -> Result<Regex, String> {
    Regex::new(translated).map_err(|error| {
        let error = error.to_string();
        // The first lines of the error show the translated text; the last one states the problem.
        format!(
            "{text:?} is not a regular expression: {}",
            error.lines().last().unwrap_or_default()
        )
    })
}

#[cfg(test)]
mod tests;
