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
    /// The name and the text of each file.
    files: RefCell<Vec<(String, String)>>,
}

impl Findings {
    /// Adds a file that findings can point into, and returns its number.
    pub(crate) fn add_file(&self, name: &str, text: &str) -> usize {
        let mut files = self.files.borrow_mut();
        files.push((name.to_owned(), text.to_owned()));
        files.len() - 1
    }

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
                let file = match place.file {
                    0 => String::new(),
                    file => format!(" of {:?}", self.files.borrow()[file].0),
                };
                lines.push(format!("Left out, line {}{file}: {message}", place.line));
            }
        }
        lines
    }

    /// Adds the files to `sources`, and returns messages that point into them.
    pub(crate) fn into_diagnostics(self, left_out: Severity, sources: &mut Sources) -> Diagnostics {
        self.name_odd_spaces();
        let mut files = Vec::new();
        for (name, text) in self.files.into_inner() {
            let (mut shown, mut lines) = (String::new(), Vec::new());
            for line in text.split('\n') {
                let start = shown.len();
                push_without_values(&line.replace(is_odd_space, " "), &mut shown);
                lines.push(start..shown.len());
                shown.push('\n');
            }
            shown.pop();
            files.push((sources.add_harmless(name, shown), lines));
        }
        let mut diagnostics = Diagnostics::default();
        for finding in self.all.into_inner() {
            let (source, lines) = &files[finding.place.file];
            let source = *source;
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

    /// Names the first space of each file with errors that looks like indentation, and is none for YAML.
    fn name_odd_spaces(&self) {
        for (file, (_, text)) in self.files.borrow().iter().enumerate() {
            let is_error = |one: &Finding| one.place.file == file && one.level != Level::Warning;
            if !self.all.borrow().iter().any(is_error) {
                continue;
            }
            for (line, text) in (1..).zip(text.split('\n')) {
                let rest = text
                    .trim_start_matches(|c: char| c.is_ascii_alphanumeric() || " -_:".contains(c));
                let before = &text[..text.len() - rest.len()];
                let is_layout = !before.contains(": ") && !before.ends_with(char::is_alphanumeric);
                if let Some(space) = rest
                    .chars()
                    .next()
                    .filter(|c| is_layout && is_odd_space(*c))
                {
                    let message = format!(
                        "this is a no-break or other special space (U+{:04X})",
                        u32::from(space)
                    );
                    let place = Place {
                        file,
                        line,
                        column: before.len(),
                    };
                    self.add(
                        Level::Warning,
                        place,
                        &message,
                        "replace all of them by plain spaces",
                    );
                    break;
                }
            }
        }
    }
}

fn is_odd_space(c: char) -> bool {
    c.is_whitespace() && !c.is_ascii()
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
