//! Passes each exemplar on once. A page shows the last exemplar of a series until there is a newer one.

use super::line::{Line, hash};
use alloy_formats::ByHash;
use alloy_formats::telemetry::Exemplar;

/// The exemplars on a page, by the lines of their series.
#[derive(Default)]
pub(crate) struct Exemplars(ByHash<Shown>);

#[derive(Clone, Copy)]
struct Shown {
    hash: u64,
    newest_ms: Option<i64>,
}

impl Exemplars {
    /// Notes the exemplars of a line. Removes those that are too long, that the page `before` had, or that are older than these.
    pub(super) fn keep_new(&mut self, line: Line, exemplars: &mut Vec<Exemplar>, before: &Exemplars) {
        exemplars.retain(is_short);
        if exemplars.is_empty() {
            return;
        }
        let before = before.0.get(&line.id()).copied();
        let last_ms = before.and_then(|before| before.newest_ms);
        let shown = Shown {
            hash: exemplars.iter().fold(0, add_to_hash),
            newest_ms: exemplars.iter().filter_map(|exemplar| exemplar.timestamp_ms).max().max(last_ms),
        };
        self.0.insert(line.id(), shown);
        // A native histogram shows several exemplars, of which only some are replaced.
        let is_single = exemplars.len() == 1;
        let has_changed = before.is_none_or(|before| before.hash != shown.hash);
        exemplars.retain(|exemplar| {
            let time_ms = exemplar.timestamp_ms;
            has_changed && (time_ms.is_none() || time_ms > last_ms || is_single && time_ms == last_ms)
        });
    }
}

fn add_to_hash(before: u64, exemplar: &Exemplar) -> u64 {
    let labels = hash(exemplar.labels.as_ref().packed());
    let parts = [before, labels, exemplar.value.to_bits(), exemplar.timestamp_ms.unwrap_or(i64::MIN) as u64];
    hash(parts.map(u64::to_le_bytes).as_flattened())
}

/// True if the exemplar is short enough. Receivers refuse longer ones, because OpenMetrics allows 128 characters.
fn is_short(exemplar: &Exemplar) -> bool {
    const CHARACTERS_MAX: usize = 128;
    let characters = |(name, value): (&str, &str)| name.chars().count() + value.chars().count();
    exemplar.labels.as_ref().packed().len() <= CHARACTERS_MAX
        || exemplar.labels.iter().map(characters).sum::<usize>() <= CHARACTERS_MAX
}
