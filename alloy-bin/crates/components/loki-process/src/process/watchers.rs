//! Live debugging of `loki.process`: each line that it receives, with the line that the stages make of it.

use std::sync::{Mutex, PoisonError};

use crate::stages::Outcome;
use crate::stages::census::Census;
use alloy_component::{Item, Watcher};
use alloy_formats::telemetry::{Labels, LogBatch, LogEntry};

/// The watchers of one component.
#[derive(Default)]
pub(super) struct Watchers(Mutex<Vec<Watcher>>);

impl Watchers {
    /// Adds a watcher, who sees the lines until it disconnects.
    pub(super) fn add(&self, watcher: Watcher) {
        let mut watchers = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        watchers.retain(|watcher| !watcher.is_gone());
        watchers.push(watcher);
    }

    /// Shows a batch with its outcome. A joined line is the result of its first part, and the other parts have none.
    pub(super) fn show(&self, census: &Census, batch: &LogBatch, outcome: &Outcome) {
        let mut watchers = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        watchers.retain(|watcher| !watcher.is_gone());
        if watchers.is_empty() {
            return;
        }
        let mut results = vec![None; batch.len()];
        for (from, result) in outcome.from.iter().zip(lines(&outcome.batch)) {
            results[*from] = Some(result);
        }
        let mut droppers = vec![None; batch.len()];
        for (from, step) in &outcome.drops {
            droppers[*from] = Some(census.block(*step));
        }
        for (index, (labels, entry)) in lines(batch).enumerate() {
            let item = || {
                let item = Item::of_line(labels, entry);
                match (results[index], droppers[index]) {
                    (Some((labels, entry)), _) => item.becoming(Item::of_line(labels, entry)),
                    (None, Some(stage)) => {
                        item.dropped(stage.name.clone(), Some(stage.reason.clone()))
                    }
                    (None, None) => item,
                }
            };
            watchers.iter().for_each(|watcher| watcher.offer(item));
        }
    }
}

fn lines(batch: &LogBatch) -> impl Iterator<Item = (&Labels, &LogEntry)> {
    batch.streams.iter().flat_map(|stream| {
        let entries = stream.entries.iter();
        entries.map(|entry| (&stream.labels, entry))
    })
}
