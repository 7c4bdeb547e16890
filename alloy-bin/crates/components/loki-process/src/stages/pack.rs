//! `stage.pack`: moves labels and extracted values into the line, which becomes a JSON object.

use super::label_sets::LabelSets;
use super::line::{Line, text};
use super::searches::Tally;
use alloy_formats::put_go_string;

/// The stage's arguments.
#[derive(Debug, Clone)]
pub struct Pack {
    /// The names of the values that are moved.
    pub labels: Vec<String>,
    /// True if the line gets the time at which it was read.
    pub ingest_timestamp: bool,
}

/// The field with the original line. `| unpack` in LogQL reads it.
const ENTRY: &str = "_entry";

impl Pack {
    pub(super) fn apply(&self, line: &mut Line<'_>, sets: &mut LabelSets, mut tally: Tally<'_>) {
        let mut fields = Vec::with_capacity(self.labels.len());
        for name in &self.labels {
            let value = line.extracted.text(name);
            tally.count(value.is_some());
            fields.extend(value.map(|value| (name.as_str(), value)));
        }
        fields.sort_unstable();
        fields.dedup();
        line.labels = sets.retain(&line.labels, |name| {
            fields.iter().all(|(moved, _)| *moved != name)
        });
        // The line comes last, behind all labels.
        let entry = [(ENTRY, text(&line.text))];
        let fields = fields.iter().chain(&entry);
        let bytes: usize = fields
            .clone()
            .map(|(name, value)| name.len() + value.len() + 6)
            .sum();
        // A line of JSON has about one quote in six bytes.
        let mut packed = String::with_capacity(bytes + bytes / 4);
        for (name, value) in fields {
            packed.push(if packed.is_empty() { '{' } else { ',' });
            put_go_string(&mut packed, name);
            packed.push(':');
            put_go_string(&mut packed, value);
        }
        packed.push('}');
        line.text = packed.into();
    }
}
