//! The stages that set labels, metadata or the tenant of a line: `labels`, `static_labels`,
//! `label_drop`, `label_keep`, `structured_metadata`, `tenant`.

use std::borrow::Cow;
use std::collections::BTreeMap;

use regex::Regex;

use super::label_sets::LabelSets;
use super::line::Line;
use super::searches::Tally;
use alloy_formats::telemetry::Labels;

/// The labels to set, each with the name of its value.
#[derive(Debug, Clone)]
pub struct Mapping {
    pairs: Vec<(String, String)>,
    /// Selects further values and labels that become structured metadata under their own names.
    regex: Option<Regex>,
}

impl PartialEq for Mapping {
    fn eq(&self, other: &Self) -> bool {
        self.pairs == other.pairs
            && self.regex.as_ref().map(Regex::as_str) == other.regex.as_ref().map(Regex::as_str)
    }
}

/// The place from which values are read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum LabelSource {
    /// The extracted values.
    #[default]
    Extracted,
    /// The structured metadata of the line.
    StructuredMetadata,
}

impl Mapping {
    /// Creates a mapping from labels to names of values. An empty name stands for the name of the
    /// label. Labels get names that Loki accepts. The error is human-readable.
    pub fn new(values: BTreeMap<String, Option<String>>) -> Result<Self, String> {
        let mut mapping = Mapping::metadata(values)?;
        for (label, _) in &mut mapping.pairs {
            *label = label_name(label);
        }
        Ok(mapping)
    }

    /// Creates a mapping for structured metadata. Its names are not changed, because Loki itself
    /// converts them.
    pub fn metadata(values: BTreeMap<String, Option<String>>) -> Result<Self, String> {
        let mut pairs = Vec::new();
        for (name, source) in values {
            if name.is_empty() {
                return Err("a name in values must not be empty".to_owned());
            }
            let source = source
                .filter(|source| !source.is_empty())
                .unwrap_or_else(|| name.clone());
            pairs.push((name, source));
        }
        Ok(Mapping { pairs, regex: None })
    }

    /// Adds the names that a regular expression matches to a mapping for structured metadata.
    pub(crate) fn with_regex(self, regex: Option<Regex>) -> Self {
        Mapping { regex, ..self }
    }

    /// Returns the names of the values that are read.
    pub(super) fn sources(&self) -> impl Iterator<Item = &str> {
        self.pairs.iter().map(|(_, source)| source.as_str())
    }

    pub(super) fn has_regex(&self) -> bool {
        self.regex.is_some()
    }

    fn selects(&self, name: &str) -> bool {
        self.regex
            .as_ref()
            .is_some_and(|regex| regex.is_match(name))
    }

    pub(super) fn set_labels(
        &self,
        line: &mut Line<'_>,
        from: LabelSource,
        sets: &mut LabelSets,
        mut tally: Tally<'_>,
    ) {
        for (label, source) in &self.pairs {
            let value = match from {
                LabelSource::Extracted => line.extracted.text(source),
                LabelSource::StructuredMetadata => line
                    .metadata
                    .as_ref()
                    .and_then(|metadata| metadata.get(source))
                    .map(Into::into),
            };
            tally.count(value.as_ref().is_some_and(|value| !value.is_empty()));
            if let Some(value) = value {
                line.labels = sets.with(&line.labels, label, &value);
            }
        }
    }

    /// Sets structured metadata from extracted values and from labels. These labels are removed
    /// from the line's labels.
    pub(super) fn set_metadata(
        &self,
        line: &mut Line<'_>,
        sets: &mut LabelSets,
        mut tally: Tally<'_>,
    ) {
        let mut found: Vec<(&str, Cow<'_, str>)> = Vec::new();
        for (name, source) in &self.pairs {
            let value = line
                .extracted
                .text(source)
                .filter(|value| !value.is_empty());
            tally.count(value.is_some() || line.labels.get(source).is_some());
            found.extend(value.map(|value| (name.as_str(), value)));
        }
        if self.regex.is_some() {
            let named = found.len();
            for name in line.extracted.names().filter(|name| self.selects(name)) {
                let value = line.extracted.text(name).filter(|value| !value.is_empty());
                found.extend(value.map(|value| (name, value)));
            }
            let labels = line.labels.iter().filter(|(name, _)| self.selects(name));
            found.extend(labels.map(|(name, value)| (name, value.into())));
            tally.count(found.len() > named);
        }
        let moved = self
            .pairs
            .iter()
            .filter_map(|(name, source)| Some((name, line.labels.get(source)?)));
        found.extend(moved.map(|(name, value)| (name.as_str(), value.into())));
        if found.is_empty() {
            return;
        }
        let before = line.metadata.iter().flat_map(Labels::iter);
        let all = before
            .map(|(name, value)| (name, value.into()))
            .chain(found);
        line.metadata = Some(Labels::new(all));
        let is_moved = |label: &str| {
            self.selects(label) || self.pairs.iter().any(|(_, source)| source == label)
        };
        line.labels = sets.retain(&line.labels, |label| !is_moved(label));
    }
}

/// Converts a name to a valid label: `service.version` -> `service_version`, as Loki does for OTLP
/// data. Loki refuses streams whose labels have other names.
pub fn label_name(name: &str) -> String {
    let is_word = |character: char| character.is_ascii_alphanumeric() || character == '_';
    let fitting: String = name
        .chars()
        .map(|character| if is_word(character) { character } else { '_' })
        .collect();
    if is_label_name(&fitting) {
        fitting
    } else {
        format!("_{fitting}")
    }
}

/// Returns true if the name is a label in the classic sense: `[a-zA-Z_][a-zA-Z0-9_]*`.
pub(super) fn is_label_name(name: &str) -> bool {
    let is_word = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    name.bytes().all(is_word)
        && name
            .bytes()
            .next()
            .is_some_and(|first| !first.is_ascii_digit())
}
