//! `stage.pattern`: the patterns of LogQL, such as `<ip> - <user> [<_>] "<method> <path> <_>"`.

use super::label_sets::LabelSets;
use super::labels::is_label_name;
use super::line::{Line, Value, input, text};

/// The stage's arguments.
#[derive(Debug, Clone)]
pub struct Pattern {
    /// The text before the first capture.
    start: String,
    captures: Vec<Capture>,
    source: Option<String>,
    labels_from_groups: bool,
}

#[derive(Debug, Clone, PartialEq)]
struct Capture {
    /// `None` for `<_>`.
    name: Option<String>,
    /// The text that follows; it is empty only behind the last capture.
    until: String,
}

impl Pattern {
    /// Compiles a pattern. The error is human-readable.
    pub fn new(
        pattern: &str,
        source: Option<String>,
        labels_from_groups: bool,
    ) -> Result<Self, String> {
        let mut start = String::new();
        let mut captures: Vec<Capture> = Vec::new();
        let mut rest = pattern;
        while !rest.is_empty() {
            let (name, behind) = match capture(rest) {
                Some(found) => found,
                None => {
                    let length = rest.chars().next().map_or(1, char::len_utf8);
                    captures
                        .last_mut()
                        .map_or(&mut start, |last| &mut last.until)
                        .push_str(&rest[..length]);
                    rest = &rest[length..];
                    continue;
                }
            };
            if captures.last().is_some_and(|last| last.until.is_empty()) {
                return Err(format!(
                    "<{name}> directly follows another capture: a text between them is missing"
                ));
            }
            let name = (name != "_").then(|| name.to_owned());
            if name.is_some() && captures.iter().any(|other| other.name == name) {
                return Err(format!("<{}> occurs twice", name.unwrap_or_default()));
            }
            captures.push(Capture {
                name,
                until: String::new(),
            });
            rest = behind;
        }
        if captures.iter().all(|capture| capture.name.is_none()) {
            return Err("the pattern has no capture such as <name>".to_owned());
        }
        Ok(Pattern {
            start,
            captures,
            source,
            labels_from_groups,
        })
    }

    /// Extracts the captures. The line must begin with the pattern. If a text between two captures
    /// is missing, the capture before it gets the rest of the line. Returns true if no text is missing.
    pub(super) fn apply<'p>(&'p self, line: &mut Line<'p>, sets: &mut LabelSets) -> bool {
        let Some(input) = input(line, self.source.as_deref()) else {
            return false;
        };
        let whole = text(&input);
        if whole.is_empty() || !whole.starts_with(&self.start) {
            return false;
        }
        let mut at = self.start.len();
        for Capture { name, until } in &self.captures {
            let found = if until.is_empty() {
                None
            } else {
                whole[at..].find(until.as_str())
            };
            let end = found.map_or(whole.len(), |length| at + length);
            if let Some(name) = name {
                if self.labels_from_groups {
                    line.labels = sets.with(&line.labels, name, &whole[at..end]);
                }
                line.extracted
                    .set(name.as_str(), Value::found_in(&input, &whole[at..end]));
            }
            if found.is_none() {
                return until.is_empty();
            }
            at = end + until.len();
        }
        true
    }
}

/// Splits off `<name>` at the beginning.
fn capture(text: &str) -> Option<(&str, &str)> {
    let (name, behind) = text.strip_prefix('<')?.split_once('>')?;
    is_label_name(name).then_some((name, behind))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_wrong_with_a_pattern_is_said() {
        for (pattern, expected) in [
            ("", "has no capture"),
            ("a <_> b", "has no capture"),
            ("<a><b>", "<b> directly follows"),
            ("<a> <a>", "<a> occurs twice"),
            ("< a> <1>", "has no capture"),
        ] {
            let error = Pattern::new(pattern, None, false).unwrap_err();
            assert!(error.contains(expected), "{pattern}: {error}");
        }
    }
}
