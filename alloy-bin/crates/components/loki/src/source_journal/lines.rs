//! Converts entries of the journal to lines with labels.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::entries::Entry;
use alloy_component::log_source::LineQueue;
use alloy_formats::telemetry::Labels;
use alloy_formats::utf8;
use alloy_relabel::{LabelSet, Rules};

/// The conversion of entries to lines.
#[derive(Debug, Clone, PartialEq)]
pub struct Shape {
    /// True if the line is a JSON object with all fields instead of the message.
    pub is_json: bool,
    /// The labels of every line.
    pub labels: BTreeMap<String, String>,
    /// The rules that create labels from the fields, `__journal_...`.
    pub rules: Rules,
}

/// The names of priorities in syslog.
const PRIORITIES: [&str; 8] = [
    "emerg", "alert", "crit", "error", "warning", "notice", "info", "debug",
];

/// Adds the line of an entry to the queue, unless the rules drop it or it has no message.
pub(super) fn push(shape: &Shape, id: &str, entry: &Entry, queue: &mut LineQueue<Arc<str>>) {
    if let (Some(timestamp_ns), Some(line)) = (entry.timestamp_ns(), line(shape, entry))
        && let Some(labels) = labels(shape, id, entry)
    {
        queue.push(&labels, timestamp_ns, line);
    } else {
        queue.leave_out();
    }
    if let Some(cursor) = entry.cursor() {
        queue.mark(cursor.into());
    }
}

fn line(shape: &Shape, entry: &Entry) -> Option<Bytes> {
    if shape.is_json {
        let fields = entry.0.iter().rev();
        let fields = BTreeMap::from_iter(fields.map(|(name, value)| (name, utf8::lossy(value))));
        return Some(
            serde_json::to_vec(&fields)
                .expect("text is always JSON")
                .into(),
        );
    }
    entry.message().map(Bytes::copy_from_slice)
}

/// Returns the labels of an entry's stream, or `None` if the entry is dropped.
fn labels(shape: &Shape, id: &str, entry: &Entry) -> Option<Labels> {
    let mut fields: BTreeMap<Cow<'_, str>, Cow<'_, str>> = BTreeMap::new();
    // Only rules see the fields.
    for (name, value) in entry.0.iter().rev().filter(|_| !shape.rules.is_empty()) {
        let value = utf8::lossy(value);
        if name == "PRIORITY" {
            let word = value
                .parse()
                .ok()
                .and_then(|number: usize| PRIORITIES.get(number));
            let word = word.map_or_else(|| value.clone(), |word| (*word).into());
            fields.insert("__journal_priority_keyword".into(), word);
        }
        let mut label = ["__journal_", name].concat();
        label.make_ascii_lowercase();
        fields.insert(label.into(), value);
    }
    fields.insert("job".into(), id.into());
    let own = shape.labels.iter();
    fields.extend(own.map(|(name, value)| (name.into(), value.into())));
    let mut labels = LabelSet::new(fields.iter().map(|(name, value)| (&**name, &**value)));
    if !shape.rules.apply(&mut labels) {
        return None;
    }
    let mut public = labels.into_pairs();
    public.retain(|(name, _)| !name.starts_with("__"));
    (!public.is_empty()).then(|| Labels::new(public))
}
