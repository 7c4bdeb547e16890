//! Errors and warnings about the original. Their excerpts show its keys but none of its values, which may be secrets.

use std::cell::RefCell;
use std::collections::BTreeSet;

use alloy_config::syntax::{Diagnostic, Diagnostics, Severity, Sources, Span};

use crate::yaml::Place;

/// The maximum number of findings of each level that are kept.
const FINDINGS_MAX: usize = 1000;

/// The effect of a finding on the result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Level {
    /// There is no valid result.
    Fatal,
    /// The result lacks a setting. This is an error unless the user bypasses it.
    LeftOut,
    /// The result collects the same data, except as the message says.
    Warning,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Finding {
    place: Place,
    level: Level,
    message: String,
    hint: String,
}

/// All findings in the order of their lines. A setting that many jobs share is reported once.
#[derive(Default)]
pub(crate) struct Findings {
    all: RefCell<BTreeSet<Finding>>,
    counts: RefCell<[usize; 3]>,
}

impl Findings {
    /// Adds a finding. The hint may be empty.
    pub(crate) fn add(&self, level: Level, place: Place, message: &str, hint: &str) {
        let count = &mut self.counts.borrow_mut()[level as usize];
        if *count < FINDINGS_MAX {
            let is_new = self.all.borrow_mut().insert(Finding {
                place,
                level,
                message: message.to_owned(),
                hint: hint.to_owned(),
            });
            *count += usize::from(is_new);
        }
    }

    pub(crate) fn has(&self, level: Level) -> bool {
        self.counts.borrow()[level as usize] > 0
    }

    /// Returns one line for each setting that the result lacks.
    pub(crate) fn left_out(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for Finding {
            place,
            level,
            message,
            ..
        } in self.all.borrow().iter()
        {
            if *level == Level::LeftOut {
                lines.push(format!("Left out, line {}: {message}", place.line));
            }
        }
        lines
    }

    /// Adds the original to `sources`, and returns messages that point into it.
    pub(crate) fn into_diagnostics(
        self,
        name: &str,
        original: &str,
        left_out: Severity,
        sources: &mut Sources,
    ) -> Diagnostics {
        let (mut shown, mut lines) = (String::new(), Vec::new());
        for line in original.split('\n') {
            let start = shown.len();
            push_without_values(line, &mut shown);
            lines.push(start..shown.len());
            shown.push('\n');
        }
        shown.pop();
        let source = sources.add(name, shown);
        let mut diagnostics = Diagnostics::default();
        for finding in self.all.into_inner() {
            let line = &lines[finding.place.line.clamp(1, lines.len()) - 1];
            let start = (line.start + finding.place.column).min(line.end);
            let word = &sources.text(source)[start..line.end];
            let end = start + word.find([' ', ':']).unwrap_or(word.len());
            diagnostics.push(Diagnostic {
                severity: match finding.level {
                    Level::Fatal => Severity::Error,
                    Level::LeftOut => left_out,
                    Level::Warning => Severity::Warning,
                },
                span: Span { source, start, end },
                message: finding.message,
                hint: Some(finding.hint).filter(|hint| !hint.is_empty()),
            });
        }
        diagnostics
    }
}

/// Appends the indentation and the key of a line, and a star for each other character. The result is ASCII.
fn push_without_values(line: &str, shown: &mut String) {
    let content = line.trim_start_matches([' ', '-']);
    let after_key = content.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || c == '_');
    let value = match after_key.strip_prefix(':') {
        Some(value) if value.is_empty() || value.starts_with(' ') => value.trim_start_matches(' '),
        _ => content,
    };
    shown.push_str(&line[..line.len() - value.len()]);
    shown.extend(value.chars().map(|_| '*'));
}
