//! `stage.luhn`: hides numbers with a valid check digit, such as those of credit cards.

use std::ops::Range;

use super::line::{FieldValue, Line, Value, input, text};
use alloy_go_compat::regex::go_regex;

/// The stage's arguments.
#[derive(Debug, Clone)]
pub struct Luhn {
    replacement: String,
    source: Option<String>,
    digits_min: usize,
    /// The characters that may stand between digits.
    delimiters: String,
    /// Numbers inside a match of this expression are kept.
    skipped: Option<regex::Regex>,
}

impl Luhn {
    /// The text that replaces a number, unless the stage has another one.
    pub(crate) const REPLACEMENT: &str = "**REDACTED**";

    /// Creates the stage. Empty texts and 0 stand for the defaults. The error is human-readable.
    pub fn new(
        replacement: &str,
        source: Option<String>,
        digits_min: usize,
        delimiters: String,
        skipped: &str,
    ) -> Result<Self, String> {
        let replacement = if replacement.is_empty() {
            Luhn::REPLACEMENT
        } else {
            replacement
        }
        .to_owned();
        let digits_min = if digits_min == 0 { 13 } else { digits_min };
        let skipped = if skipped.is_empty() {
            None
        } else {
            Some(go_regex(skipped)?)
        };
        Ok(Luhn {
            replacement,
            source,
            digits_min,
            delimiters,
            skipped,
        })
    }

    pub(super) fn reads_extracted(&self) -> bool {
        self.source.is_some()
    }

    /// Hides the numbers in the line. With a source, its value replaces the line if it is a text, as in
    /// Alloy.
    pub(super) fn apply(&self, line: &mut Line<'_>) {
        let source = self
            .source
            .as_deref()
            .and_then(|name| line.extracted.get(name));
        if matches!(source, Some(FieldValue::Value(value)) if !matches!(value, Value::Text(_))) {
            return;
        }
        let Some(input) = input(line, self.source.as_deref()) else {
            return;
        };
        let whole = text(&input);
        let numbers = self.numbers(&whole);
        if numbers.is_empty() {
            line.text = input.clone();
            return;
        }
        let mut result = String::with_capacity(whole.len());
        let mut done = 0;
        for Range { start, end } in numbers {
            result.push_str(&whole[done..start]);
            result.push_str(&self.replacement);
            done = end;
        }
        result.push_str(&whole[done..]);
        line.text = result.into();
    }

    /// Returns the numbers to hide.
    fn numbers(&self, text: &str) -> Vec<Range<usize>> {
        let mut found: Vec<Range<usize>> = Vec::new();
        let mut digits = String::new();
        let mut range = 0..0;
        for (at, character) in text.char_indices().chain([(text.len(), '\n')]) {
            if character.is_ascii_digit() {
                if digits.is_empty() {
                    range.start = at;
                }
                range.end = at + 1;
                digits.push(character);
            } else if digits.is_empty() || !self.delimiters.contains(character) || at == text.len()
            {
                if digits.len() >= self.digits_min && is_valid(&digits) {
                    found.push(range.clone());
                }
                digits.clear();
            }
        }
        if let Some(skipped) = self.skipped.as_ref().filter(|_| !found.is_empty()) {
            let kept: Vec<Range<usize>> =
                skipped.find_iter(text).map(|found| found.range()).collect();
            found.retain(|number| {
                !kept
                    .iter()
                    .any(|kept| kept.start <= number.start && number.end <= kept.end)
            });
        }
        found
    }
}

/// Checks the last digit by Luhn's algorithm. A number has at most 64 bits.
fn is_valid(digits: &str) -> bool {
    let doubled = |digit: u32| if digit > 4 { digit * 2 - 9 } else { digit * 2 };
    let values = digits.chars().rev().filter_map(|digit| digit.to_digit(10));
    let sum: u32 = values
        .enumerate()
        .map(|(place, digit)| {
            if place % 2 == 0 {
                digit
            } else {
                doubled(digit)
            }
        })
        .sum();
    digits.parse::<i64>().is_ok() && sum.is_multiple_of(10)
}
