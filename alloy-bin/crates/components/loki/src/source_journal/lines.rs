//! Converts entries of the journal to lines with labels.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::entries::Entry;
use alloy_formats::telemetry::{Labels, LogBatch, LogEntry, LogStream};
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
const PRIORITIES: [&str; 8] = ["emerg", "alert", "crit", "error", "warning", "notice", "info", "debug"];

/// Returns the lines of the entries, oldest first in each stream. Entries that the rules drop, or
/// that have no message, are left out.
pub(super) fn batch(shape: &Shape, id: &str, entries: &[Entry]) -> LogBatch {
    let mut streams: BTreeMap<Vec<(String, String)>, Vec<LogEntry>> = BTreeMap::new();
    for entry in entries {
        let (Some(timestamp_ns), Some(line)) = (entry.timestamp_ns(), line(shape, entry)) else { continue };
        if let Some(labels) = labels(shape, id, entry) {
            streams.entry(labels).or_default().push(LogEntry::new(timestamp_ns, line));
        }
    }
    let stream = |(labels, entries): (Vec<(String, String)>, _)| {
        let labels = Labels::new(labels.iter().map(|(name, value)| (name.as_str(), value.as_str())));
        LogStream { labels, entries }
    };
    let lane = twox_hash::XxHash64::oneshot(0, id.as_bytes());
    // The time comes from the entries, not from the clock: entries that are read again after a
    // crash must give the same batch.
    let taken_ns = entries.iter().rev().find_map(Entry::timestamp_ns).unwrap_or_default();
    LogBatch { streams: streams.into_iter().map(stream).collect(), lane, taken_ns, origin: None }
}

fn line(shape: &Shape, entry: &Entry) -> Option<Bytes> {
    let text = |value: &[u8]| String::from_utf8_lossy(value).into_owned();
    if shape.is_json {
        let fields: BTreeMap<&str, String> =
            entry.0.iter().rev().map(|(name, value)| (name.as_str(), text(value))).collect();
        return Some(serde_json::to_vec(&fields).expect("text is always JSON").into());
    }
    entry.message().map(|message| text(message).into())
}

/// Returns the labels of an entry's stream, or `None` if the entry is dropped.
fn labels(shape: &Shape, id: &str, entry: &Entry) -> Option<Vec<(String, String)>> {
    let mut fields: BTreeMap<String, String> = BTreeMap::new();
    for (name, value) in entry.0.iter().rev() {
        let value = String::from_utf8_lossy(value).into_owned();
        if name == "PRIORITY" {
            let word = value.parse().ok().and_then(|number: usize| PRIORITIES.get(number));
            let word = word.map_or_else(|| value.clone(), |word| (*word).to_owned());
            fields.insert("__journal_priority_keyword".to_owned(), word);
        }
        fields.insert(format!("__journal_{}", name.to_ascii_lowercase()), value);
    }
    fields.extend(shape.labels.clone());
    fields.insert("job".to_owned(), id.to_owned());
    let mut labels = LabelSet::new(fields.iter().map(|(name, value)| (name.as_str(), value.as_str())));
    if !shape.rules.apply(&mut labels) {
        return None;
    }
    let public = labels.into_pairs().into_iter().filter(|(name, _)| !name.starts_with("__"));
    let public: Vec<_> = public.map(|(name, value)| (name.into_owned(), value.into_owned())).collect();
    (!public.is_empty()).then_some(public)
}
