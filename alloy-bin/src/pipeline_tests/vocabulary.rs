//! The words of a test's configuration and data. An expectation of no items holds for any misspelt `select`, so its words
//! are looked up here.

use std::collections::BTreeSet;

use alloy_config::did_you_mean;

use alloy_relabel::Selector;

/// The words of some texts.
#[derive(Default)]
pub(super) struct Vocabulary(BTreeSet<String>);

/// A word of a selector that occurs nowhere.
pub(super) struct Unknown {
    pub(super) word: String,
    /// A question that names a similar word, if there is one.
    pub(super) suggestion: Option<String>,
}

impl Vocabulary {
    pub(super) fn add(&mut self, text: &str) {
        for word in words(text) {
            if !self.0.contains(word) {
                self.0.insert(word.to_owned());
            }
        }
    }

    /// Returns the first word that a selected item must have, and that is not known.
    pub(super) fn unknown(&self, selector: &Selector) -> Option<Unknown> {
        for (label, value) in selector.required() {
            let mut whole = words(label).filter(|word| *word != "__name__");
            if let Some(word) = whole.find(|word| !self.0.contains(*word)) {
                return Some(Unknown::among(word, self.0.iter().map(String::as_str)));
            }
            if let Some(unknown) = words(value).find_map(|word| self.unknown_beginning(word)) {
                return Some(unknown);
            }
        }
        None
    }

    fn unknown_beginning(&self, word: &str) -> Option<Unknown> {
        if self.0.iter().any(|known| known.starts_with(word)) {
            return None;
        }
        // A letter may be missing or too many.
        let lengths = word.len().saturating_sub(1)..=word.len() + 1;
        let mut candidates = BTreeSet::new();
        for known in &self.0 {
            candidates.insert(known.as_str());
            candidates.extend(
                lengths
                    .clone()
                    .filter_map(|length| known.get(..length))
                    .filter(|_| word.ends_with('_')),
            );
        }
        Some(Unknown::among(word, candidates.into_iter()))
    }
}

impl Unknown {
    fn among<'a>(word: &str, known: impl Iterator<Item = &'a str>) -> Self {
        let letters = |text: &str| {
            let mut all: Vec<char> = text.chars().collect();
            all.sort_unstable();
            all
        };
        let near: Vec<&str> = known
            .filter(|other| other.len().abs_diff(word.len()) <= 2)
            .collect();
        // Two letters that have changed places count as two mistakes, which is too many for a short word.
        let swapped = near.iter().find(|other| letters(other) == letters(word));
        let swapped = swapped.map(|other| format!("did you mean {other:?}?"));
        // Numbers are similar without being misspelt.
        let is_text = !word.contains(|character: char| character.is_ascii_digit());
        Unknown {
            word: word.to_owned(),
            suggestion: swapped
                .or_else(|| did_you_mean(word, near))
                .filter(|_| is_text),
        }
    }
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    let all = text.split(|character: char| !character.is_alphanumeric() && character != '_');
    all.filter(|word| !word.is_empty())
}
