//! `stage.truncate`: cuts long lines, labels, metadata and extracted values.

use std::collections::BTreeSet;

use super::label_sets::LabelSets;
use super::line::{FieldValue, Line, Value};
use alloy_formats::telemetry::Labels;

/// One `rule` block.
#[derive(Debug, Clone)]
pub struct CutRule {
    place: CutPlace,
    /// The names of the labels or values, or an empty list for all.
    names: Vec<String>,
    /// The number of bytes that are left of a text, without the suffix.
    kept: usize,
    suffix: String,
}

/// The texts that a rule cuts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CutPlace {
    /// The line itself.
    Line,
    /// The labels of the line.
    Labels,
    /// The structured metadata of the line.
    Metadata,
    /// The extracted values.
    Extracted,
}

/// The extracted value that names the kinds of texts that were cut.
const CUT: &str = "truncated";

impl CutPlace {
    fn name(self) -> &'static str {
        match self {
            CutPlace::Line => "line",
            CutPlace::Labels => "label",
            CutPlace::Metadata => "structured_metadata",
            CutPlace::Extracted => "extracted",
        }
    }
}

impl CutRule {
    /// Creates a rule for texts with more than `limit` bytes. The error is human-readable.
    pub fn new(
        place: CutPlace,
        names: Vec<String>,
        limit: usize,
        suffix: String,
    ) -> Result<Self, String> {
        if limit == 0 {
            return Err("limit must be above zero".to_owned());
        }
        if place == CutPlace::Line && !names.is_empty() {
            return Err("sources needs another source_type: a line has no name".to_owned());
        }
        let kept = limit.checked_sub(suffix.len()).filter(|kept| *kept > 0);
        let kept = kept.ok_or("the suffix must be shorter than the limit")?;
        Ok(CutRule {
            place,
            names,
            kept,
            suffix,
        })
    }

    fn is_for(&self, name: &str) -> bool {
        self.names.is_empty() || self.names.iter().any(|other| other == name)
    }

    /// Returns the shorter text, or `None` if the text is not too long. A character is never cut.
    fn cut(&self, text: &str) -> Option<String> {
        let is_long = text.len() > self.kept;
        is_long.then(|| {
            format!(
                "{}{}",
                &text[..text.floor_char_boundary(self.kept)],
                self.suffix
            )
        })
    }

    fn cut_labels(&self, labels: &Labels) -> Vec<(String, String)> {
        let cut = |(name, value)| {
            Some((
                String::from(name),
                self.cut(value).filter(|_| self.is_for(name))?,
            ))
        };
        labels.iter().filter_map(cut).collect()
    }
}

/// Applies the rules in their order. `cut` gets the kind of each text that was cut.
pub(super) fn apply<'p>(
    rules: &'p [CutRule],
    line: &mut Line<'p>,
    sets: &mut LabelSets,
    mut cut: impl FnMut(&'static str),
) {
    let mut kinds = BTreeSet::new();
    for rule in rules {
        let count = match rule.place {
            CutPlace::Line => {
                let shorter = rule.cut(&super::line::text(&line.text));
                shorter.map(|text| line.text = text.into()).iter().count()
            }
            CutPlace::Labels => {
                let shorter = rule.cut_labels(&line.labels);
                for (name, value) in &shorter {
                    line.labels = sets.with(&line.labels, name, value);
                }
                shorter.len()
            }
            CutPlace::Metadata => {
                let shorter = line
                    .metadata
                    .as_ref()
                    .map(|labels| rule.cut_labels(labels))
                    .unwrap_or_default();
                let count = shorter.len();
                if let Some(before) = line.metadata.as_ref().filter(|_| count > 0) {
                    let before = before
                        .iter()
                        .map(|(name, value)| (name.to_owned(), value.to_owned()));
                    line.metadata = Some(Labels::new(before.chain(shorter)));
                }
                count
            }
            CutPlace::Extracted => cut_extracted(rule, line),
        };
        (0..count).for_each(|_| cut(rule.place.name()));
        if count > 0 {
            kinds.insert(rule.place.name().to_owned());
        }
        if !kinds.is_empty() {
            // Earlier stages may have cut other texts.
            let before = line.extracted.text(CUT).unwrap_or_default().into_owned();
            kinds.extend(
                before
                    .split(',')
                    .filter(|kind| !kind.is_empty())
                    .map(str::to_owned),
            );
            let all: Vec<&str> = kinds.iter().map(String::as_str).collect();
            line.extracted.set(CUT, Value::copy(&all.join(",")));
        }
    }
}

fn cut_extracted(rule: &CutRule, line: &mut Line<'_>) -> usize {
    let mut names: Vec<String> = line
        .extracted
        .names()
        .filter(|name| rule.is_for(name))
        .map(str::to_owned)
        .collect();
    names.sort_unstable();
    names.dedup();
    let mut count = 0;
    for name in names {
        // Numbers have no length.
        let found = line.extracted.get(&name);
        let is_text = matches!(
            found,
            Some(FieldValue::Label(_) | FieldValue::Value(Value::Text(_)))
        );
        let shorter = found
            .filter(|_| is_text)
            .and_then(FieldValue::text)
            .and_then(|text| rule.cut(&text));
        if let Some(shorter) = shorter {
            line.extracted.set(name, Value::Text(shorter.into()));
            count += 1;
        }
    }
    count
}
