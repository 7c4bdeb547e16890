//! Passes each exemplar on once. A page shows the last exemplar of a series until there is a newer one.

use super::line::{Line, hash};
use alloy_formats::ByHash;
use alloy_formats::telemetry::Exemplar;
use alloy_system::{Reason, discard};

const TOO_LONG: Reason = Reason::lost(
    "invalid_exemplar",
    "a scraped exemplar was dropped, because its labels have more than 128 characters",
    "Shorten the labels in the program that has the exemplar. Its sample is not affected.",
);

/// The exemplars on a page, by the lines of their series.
#[derive(Default)]
pub(crate) struct Exemplars {
    shown: ByHash<Shown>,
    /// True if an exemplar of the page was too long. Only the first one is reported.
    has_long_one: bool,
}

#[derive(Clone, Copy)]
struct Shown {
    hash: u64,
    newest_ms: Option<i64>,
}

impl Exemplars {
    /// Notes the exemplars of a line. Removes those that are too long, that the page `before` had, or that are older than these.
    pub(super) fn keep_new(
        &mut self,
        line: Line,
        exemplars: &mut Vec<Exemplar>,
        before: &Exemplars,
    ) {
        for long in exemplars.extract_if(.., |exemplar| !is_short(exemplar)) {
            if !std::mem::replace(&mut self.has_long_one, true) {
                discard(&TOO_LONG, 0, long.labels.as_ref());
            }
        }
        if exemplars.is_empty() {
            return;
        }
        let before = before.shown.get(&line.id()).copied();
        let last_ms = before.and_then(|before| before.newest_ms);
        let shown = Shown {
            hash: exemplars.iter().fold(0, add_to_hash),
            newest_ms: exemplars
                .iter()
                .filter_map(|exemplar| exemplar.timestamp_ms)
                .max()
                .max(last_ms),
        };
        self.shown.insert(line.id(), shown);
        // A native histogram shows several exemplars, of which only some are replaced.
        let is_single = exemplars.len() == 1;
        let has_changed = before.is_none_or(|before| before.hash != shown.hash);
        exemplars.retain(|exemplar| {
            let time_ms = exemplar.timestamp_ms;
            has_changed
                && (time_ms.is_none() || time_ms > last_ms || is_single && time_ms == last_ms)
        });
    }
}

fn add_to_hash(before: u64, exemplar: &Exemplar) -> u64 {
    let labels = hash(exemplar.labels.as_ref().packed());
    let parts = [
        before,
        labels,
        exemplar.value.to_bits(),
        exemplar.timestamp_ms.unwrap_or(i64::MIN) as u64,
    ];
    hash(parts.map(u64::to_le_bytes).as_flattened())
}

/// True if the exemplar is short enough. Receivers refuse longer ones, because OpenMetrics allows 128 characters.
fn is_short(exemplar: &Exemplar) -> bool {
    const CHARACTERS_MAX: usize = 128;
    let characters = |(name, value): (&str, &str)| name.chars().count() + value.chars().count();
    exemplar.labels.as_ref().packed().len() <= CHARACTERS_MAX
        || exemplar.labels.iter().map(characters).sum::<usize>() <= CHARACTERS_MAX
}
