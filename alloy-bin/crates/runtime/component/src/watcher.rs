//! A client that watches the data that passes a component's receiver. Watching never slows a batch
//! down: items that find the watcher's queue full are counted and left out.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use serde::Serialize;
use tokio::sync::mpsc;

use crate::tap::Shown;
use alloy_config::shown_label;
use alloy_formats::telemetry::{Labels, LogEntry};
use alloy_relabel::{LabelSet, Rules};

/// The most items that wait for one watcher.
pub const ITEMS_MAX: usize = 256;
/// The most bytes that are shown of an item's text, and of its labels.
pub const TEXT_MAX: usize = 4096;

/// An item to show: a sample, a line, a profile, an OTLP message, or a target.
#[derive(Debug, Serialize)]
pub struct Item {
    kind: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    time_ms: Option<i64>,
    labels: String,
    /// The labels after the component's relabelling rules or stages.
    #[serde(skip_serializing_if = "Option::is_none")]
    after: Option<String>,
    /// The line after the stages, if they have changed it.
    #[serde(skip_serializing_if = "Option::is_none")]
    after_text: Option<String>,
    /// The time after the stages, if they have changed it.
    #[serde(skip_serializing_if = "Option::is_none")]
    after_time_ms: Option<i64>,
    /// True if the rules or stages drop the item.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_dropped: bool,
    /// The name of the rule or stage that drops it.
    #[serde(skip_serializing_if = "Option::is_none")]
    dropped_by: Option<String>,
    /// The reason under which that stage counts its lines.
    #[serde(skip_serializing_if = "Option::is_none")]
    drop_reason: Option<String>,
    text: String,
}

impl Item {
    /// Creates an item. Long texts are cut.
    pub fn new(kind: &'static str, time_ms: Option<i64>, labels: String, text: String) -> Self {
        Item {
            kind,
            time_ms,
            labels: cut(labels),
            after: None,
            after_text: None,
            after_time_ms: None,
            is_dropped: false,
            dropped_by: None,
            drop_reason: None,
            text: cut(text),
        }
    }

    /// Creates the item of a line.
    pub fn of_line(labels: &Labels, entry: &LogEntry) -> Self {
        let labels = match &entry.metadata {
            Some(metadata) => format!(
                "{} {}",
                shown_labels(labels.as_ref().iter()),
                metadata.as_ref()
            ),
            None => shown_labels(labels.as_ref().iter()),
        };
        let line = String::from_utf8_lossy(&entry.line).into_owned();
        Item::new("line", Some(entry.timestamp_ns / 1_000_000), labels, line)
    }

    /// Adds the rule or stage that drops the item, with its reason.
    #[must_use]
    pub fn dropped(self, by: String, reason: Option<String>) -> Self {
        Item {
            is_dropped: true,
            dropped_by: Some(by),
            drop_reason: reason,
            ..self
        }
    }

    /// Adds the item that the component makes of this one.
    #[must_use]
    pub fn becoming(self, after: Item) -> Self {
        Item {
            after: Some(after.labels).filter(|labels| *labels != self.labels),
            after_text: Some(after.text).filter(|text| *text != self.text),
            after_time_ms: after.time_ms.filter(|_| after.time_ms != self.time_ms),
            ..self
        }
    }

    /// Adds the effect of relabelling rules on these labels.
    #[must_use]
    pub fn relabeled<'l>(
        self,
        rules: &'l Rules,
        pairs: impl IntoIterator<Item = (&'l str, &'l str)>,
    ) -> Self {
        let mut labels = LabelSet::new(pairs);
        if let Err(rule) = rules.try_apply(&mut labels) {
            return self.dropped(rules.name(rule), None);
        }
        Item {
            after: Some(cut(shown_labels(
                Labels::new(labels.into_pairs()).as_ref().iter(),
            ))),
            ..self
        }
    }
}

/// Formats labels as a selector, without the credentials of URLs and parameters.
pub(crate) fn shown_labels<'l>(pairs: impl Iterator<Item = (&'l str, &'l str)>) -> String {
    let shown = pairs.map(|(name, value)| (name, shown_label(name, value)));
    Labels::new(shown).as_ref().to_string()
}

fn cut(mut text: String) -> String {
    if text.len() > TEXT_MAX {
        text.truncate(text.floor_char_boundary(TEXT_MAX));
        text.push('…');
    }
    text
}

/// Returns the current relabelling rules of a component.
type CurrentRules = Box<dyn Fn() -> Option<Arc<Rules>> + Send + Sync>;

/// The sending end, which the component's receiver uses.
pub struct Watcher {
    items: mpsc::Sender<Item>,
    share: f64,
    draws: AtomicU64,
    left_out: Arc<AtomicU64>,
    rules: Option<CurrentRules>,
    /// Only a watcher that counts items instead of showing them has this.
    counts: Option<Counts>,
}

/// The number of items by their kind, with Alloy's names for the kinds.
type Counts = Arc<Mutex<BTreeMap<&'static str, u64>>>;

/// The receiving end of a [`Watcher`] that only counts. Dropping it ends the counting.
pub struct Counted {
    counts: Counts,
    _connection: Watched,
}

impl Counted {
    /// Returns the number of items of each kind that has passed, such as `loki_log`.
    pub fn into_counts(self) -> BTreeMap<&'static str, u64> {
        std::mem::take(&mut self.counts.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// The receiving end of a [`Watcher`].
pub struct Watched {
    /// The items that were selected, in their order.
    pub items: mpsc::Receiver<Item>,
    /// The number of items that found the queue full.
    pub left_out: Arc<AtomicU64>,
}

impl Watcher {
    /// Creates a watcher that sees this share of all items, from 0 to 1, selected at random.
    pub fn new(share: f64) -> (Watcher, Watched) {
        let (send, items) = mpsc::channel(ITEMS_MAX);
        let left_out = Arc::<AtomicU64>::default();
        let watcher = Watcher {
            items: send,
            share,
            draws: AtomicU64::new(0),
            left_out: left_out.clone(),
            rules: None,
            counts: None,
        };
        (watcher, Watched { items, left_out })
    }

    /// Creates a watcher that counts the items of all batches, and shows none.
    pub fn counting() -> (Watcher, Counted) {
        let (counts, (watcher, watched)) = (Counts::default(), Watcher::new(0.0));
        (
            Watcher {
                counts: Some(counts.clone()),
                ..watcher
            },
            Counted {
                counts,
                _connection: watched,
            },
        )
    }

    /// Shows or counts the items of a batch.
    pub(crate) fn see(&self, batch: &impl Shown) {
        let Some(counts) = &self.counts else {
            return batch.show(self);
        };
        let (kind, items) = batch.count();
        *counts
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .entry(kind)
            .or_default() += items as u64;
    }

    /// Shows for each sample and line also the effect of the rules that `rules` returns.
    #[must_use]
    pub fn with_rules(
        self,
        rules: impl Fn() -> Option<Arc<Rules>> + Send + Sync + 'static,
    ) -> Watcher {
        Watcher {
            rules: Some(Box::new(rules)),
            ..self
        }
    }

    /// Adds the effect of the component's rules on these labels to an item.
    pub(crate) fn relabeled<'l>(
        &self,
        item: Item,
        pairs: impl IntoIterator<Item = (&'l str, &'l str)>,
    ) -> Item {
        match self.rules.as_ref().and_then(|rules| rules()) {
            Some(rules) => {
                let pairs: Vec<(&str, &str)> = pairs.into_iter().collect();
                item.relabeled(&rules, pairs)
            }
            None => item,
        }
    }

    /// True if the watcher only counts items.
    pub fn is_counting(&self) -> bool {
        self.counts.is_some()
    }

    /// True if the client has disconnected.
    pub fn is_gone(&self) -> bool {
        self.items.is_closed()
    }

    /// Shows the next item if it is selected. `make` is not called if the queue is full.
    pub fn offer(&self, make: impl FnOnce() -> Item) {
        if self.share < 1.0 {
            let draw = self.draws.fetch_add(1, Ordering::Relaxed);
            let random = twox_hash::XxHash3_64::oneshot(&draw.to_le_bytes());
            if random as f64 >= self.share * u64::MAX as f64 {
                return;
            }
        }
        match self.items.try_reserve() {
            Ok(place) => place.send(make()),
            Err(_) => drop(self.left_out.fetch_add(1, Ordering::Relaxed)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn item(text: &str) -> Item {
        Item::new("line", Some(1), String::new(), text.to_owned())
    }

    #[test]
    fn a_share_is_drawn_and_not_every_second_one() {
        let drawn: Vec<bool> = {
            let (watcher, mut watched) = Watcher::new(0.25);
            let draw = |_| {
                watcher.offer(|| item("a"));
                watched.items.try_recv().is_ok()
            };
            (0..4000).map(draw).collect()
        };
        let count = drawn.iter().filter(|is_drawn| **is_drawn).count();
        assert!((900..1100).contains(&count), "{count}");
        let even = drawn
            .iter()
            .step_by(2)
            .filter(|is_drawn| **is_drawn)
            .count();
        assert!((400..600).contains(&even), "{even}");
    }

    #[test]
    fn long_texts_are_cut_between_characters() {
        let cut = item(&format!("{}ü", "a".repeat(TEXT_MAX - 1))).text;
        assert_eq!(cut, format!("{}…", "a".repeat(TEXT_MAX - 1)));
    }
}
