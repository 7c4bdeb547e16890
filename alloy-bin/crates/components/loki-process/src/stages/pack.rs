//! `stage.pack`: moves labels and extracted values into the line, which becomes a JSON object.

use serde_json::{Map, Value};

use super::label_sets::LabelSets;
use super::line::Line;
use super::searches::Tally;
use alloy_formats::go_json;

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
        let mut fields = Map::new();
        for name in &self.labels {
            let value = line.extracted.text(name);
            tally.count(value.is_some());
            if let Some(value) = value {
                fields.insert(name.clone(), Value::String(value.into_owned()));
            }
        }
        line.labels = sets.retain(&line.labels, |name| !fields.contains_key(name));
        let entry = go_json(&Value::String(super::line::text(&line.text).into_owned()));
        // The line comes last, behind all labels.
        let mut packed = go_json(&Value::Object(fields));
        packed.pop();
        packed.push_str(if packed.len() > 1 { "," } else { "" });
        packed.push_str(&format!("\"{ENTRY}\":{entry}}}"));
        line.text = packed.into();
    }
}
