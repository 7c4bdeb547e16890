//! The regular expression of a rule: in Go's syntax, and anchored at both ends.

use std::sync::{Arc, LazyLock, Mutex, PoisonError};

use alloy_formats::SharedValues;
use alloy_go_compat::regex::anchored_go_regex;
use regex::{Captures, Regex};

/// The expression that matches everything, and the default of a rule.
pub(super) const ANYTHING: &str = "(.*)";

/// A compiled expression. Two are equal if their texts are equal.
#[derive(Debug, Clone)]
pub(super) struct Pattern(Arc<Compiled>);

/// The expressions that are in use. Thousands of monitors have the same few, and each takes tens of KiB.
static IN_USE: LazyLock<Mutex<SharedValues<Compiled>>> = LazyLock::new(Mutex::default);

#[derive(Debug)]
struct Compiled {
    text: String,
    /// `None` for [`ANYTHING`], which needs no regular expression.
    regex: Option<Regex>,
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.text() == other.text()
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
        let in_use = || IN_USE.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = in_use().get(&text).filter(|known| known.text == text) {
            return Ok(Pattern(known));
        }
        let regex = match text {
            ANYTHING => None,
            text => Some(anchored_go_regex(text)?),
        };
        let compiled = Arc::new(Compiled {
            text: text.to_owned(),
            regex,
        });
        in_use().insert(&text, &compiled);
        Ok(Pattern(compiled))
    }

    /// Returns the original text.
    pub(super) fn text(&self) -> &str {
        &self.0.text
    }

    pub(super) fn is_match(&self, text: &str) -> bool {
        self.0
            .regex
            .as_ref()
            .is_none_or(|regex| regex.is_match(text))
    }

    pub(super) fn find<'t>(&self, text: &'t str) -> Option<Match<'t>> {
        match &self.0.regex {
            None => Some(Match::Anything(text)),
            Some(regex) => regex.captures(text).map(Match::Groups),
        }
    }

    /// Returns the index of the group with that name.
    pub(super) fn group(&self, name: &str) -> Option<usize> {
        self.0
            .regex
            .as_ref()?
            .capture_names()
            .position(|other| other == Some(name))
    }
}
