//! The regular expression of a rule: in Go's syntax, and anchored at both ends.

use alloy_go_compat::regex::anchored_go_regex;
use regex::{Captures, Regex};

/// The expression that matches everything, and the default of a rule.
pub(super) const ANYTHING: &str = "(.*)";

/// A compiled expression. Two are equal if their texts are equal.
#[derive(Debug, Clone)]
pub(super) struct Pattern {
    text: String,
    /// `None` for [`ANYTHING`], which needs no regular expression.
    regex: Option<Regex>,
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

/// The result of a match.
pub(super) enum Match<'t> {
    Anything(&'t str),
    Groups(Captures<'t>),
}

impl<'t> Match<'t> {
    pub(super) fn group(&self, index: usize) -> Option<&'t str> {
        match self {
            Match::Anything(text) => (index <= 1).then_some(text),
            Match::Groups(groups) => Some(groups.get(index)?.as_str()),
        }
    }
}

impl Pattern {
    /// Compiles the expression. The error is human-readable.
    pub(super) fn new(text: &str) -> Result<Self, String> {
        let regex = match text {
            ANYTHING => None,
            text => Some(anchored_go_regex(text)?),
        };
        Ok(Pattern {
            text: text.to_owned(),
            regex,
        })
    }

    /// Returns the original text.
    pub(super) fn text(&self) -> &str {
        &self.text
    }

    pub(super) fn is_match(&self, text: &str) -> bool {
        self.regex.as_ref().is_none_or(|regex| regex.is_match(text))
    }

    pub(super) fn find<'t>(&self, text: &'t str) -> Option<Match<'t>> {
        match &self.regex {
            None => Some(Match::Anything(text)),
            Some(regex) => regex.captures(text).map(Match::Groups),
        }
    }

    /// Returns the index of the group with that name.
    pub(super) fn group(&self, name: &str) -> Option<usize> {
        self.regex
            .as_ref()?
            .capture_names()
            .position(|other| other == Some(name))
    }
}
