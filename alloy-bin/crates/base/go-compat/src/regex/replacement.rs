//! Replacements with `$1` and `${name}`, in the syntax of Go's `regexp.Expand`.

use std::borrow::Cow;

use regex::{Captures, NoExpand, Regex};

/// Replaces all matches in `text`, like Go's `ReplaceAllString`.
pub fn replace_all<'t>(regex: &Regex, text: &'t str, replacement: &str) -> Cow<'t, str> {
    // The search is much faster if it need not find the groups.
    if !replacement.contains('$') {
        return regex.replace_all(text, NoExpand(replacement));
    }
    regex.replace_all(text, |groups: &Captures<'_>| expand(groups, replacement))
}

/// Returns `replacement` with the groups of a match in place of its references.
pub fn expand(groups: &Captures<'_>, replacement: &str) -> String {
    let mut out = String::new();
    let mut rest = replacement;
    while let Some(piece) = next_piece(&mut rest) {
        match piece {
            Piece::Text(text) => out.push_str(text),
            Piece::Group(name) => {
                let group =
                    number(name).map_or_else(|| groups.name(name), |index| groups.get(index));
                out.push_str(group.map_or("", |group| group.as_str()));
            }
        }
    }
    out
}

/// A replacement that is parsed once, for many matches of one expression.
#[derive(Debug, Clone, PartialEq)]
pub struct Replacement {
    text: String,
    parts: Vec<Part>,
}

#[derive(Debug, Clone, PartialEq)]
enum Part {
    Text(String),
    Group(usize),
}

impl Replacement {
    /// Parses a replacement. `index` returns the index of a group with a name. A group that does not
    /// exist becomes an empty text, and a `$` without a name stands for itself.
    pub fn new(text: &str, index: impl Fn(&str) -> Option<usize>) -> Self {
        let mut parts = Vec::new();
        let mut rest = text;
        while let Some(piece) = next_piece(&mut rest) {
            match (piece, parts.last_mut()) {
                (Piece::Text(text), Some(Part::Text(last))) => last.push_str(text),
                (Piece::Text(text), _) => parts.push(Part::Text(text.to_owned())),
                (Piece::Group(name), _) => {
                    parts.extend(number(name).or_else(|| index(name)).map(Part::Group))
                }
            }
        }
        Replacement {
            text: text.to_owned(),
            parts,
        }
    }

    /// Returns the original text.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns the text if it contains no group.
    pub fn fixed(&self) -> Option<&str> {
        match self.parts.as_slice() {
            [] => Some(""),
            [Part::Text(text)] => Some(text),
            _ => None,
        }
    }

    /// Replaces the references by the groups of a match.
    pub fn expand<'m>(&self, group: impl Fn(usize) -> Option<&'m str>) -> String {
        let texts = self.parts.iter().map(|part| match part {
            Part::Text(text) => text,
            Part::Group(index) => group(*index).unwrap_or_default(),
        });
        texts.collect()
    }
}

/// A piece of a replacement's text.
enum Piece<'t> {
    Text(&'t str),
    /// The name or number of a group.
    Group(&'t str),
}

fn next_piece<'t>(rest: &mut &'t str) -> Option<Piece<'t>> {
    let Some(reference) = rest.strip_prefix('$') else {
        let (text, behind) = rest.split_at(rest.find('$').unwrap_or(rest.len()));
        *rest = behind;
        return (!text.is_empty()).then_some(Piece::Text(text));
    };
    if let Some((name, behind)) = name(reference) {
        *rest = behind;
        return Some(Piece::Group(name));
    }
    *rest = reference.strip_prefix('$').unwrap_or(reference);
    Some(Piece::Text("$"))
}

/// Splits off the name at the start, which is in braces or as long as possible. Returns the name
/// and the rest.
fn name(text: &str) -> Option<(&str, &str)> {
    let (inside, is_braced) = text
        .strip_prefix('{')
        .map_or((text, false), |inside| (inside, true));
    let end = inside
        .find(|c: char| !c.is_alphanumeric() && c != '_')
        .unwrap_or(inside.len());
    let (name, behind) = inside.split_at(end);
    let behind = if is_braced {
        behind.strip_prefix('}')?
    } else {
        behind
    };
    (!name.is_empty()).then_some((name, behind))
}

/// Parses a number below 10^8 without leading zeros.
fn number(name: &str) -> Option<usize> {
    let is_number =
        name.bytes().all(|byte| byte.is_ascii_digit()) && (name == "0" || !name.starts_with('0'));
    if is_number && name.len() <= 8 {
        name.parse().ok()
    } else {
        None
    }
}
