//! The scrapes that an endpoint has stored completely, and the gaps between them.

use std::collections::{BTreeMap, HashMap};

use alloy_bin::testing::Recorded;
use alloy_formats::telemetry::STALE_NAN;

use super::receiver::{Stretch, is_of_page};

/// For each target, the ascending timestamps of the scrapes of which all series were stored.
pub(crate) struct Stored(Vec<Vec<i64>>);

/// What is missing between stored scrapes.
#[derive(Default)]
pub(crate) struct Gaps {
    /// Scrapes that were never made, never sent, or refused.
    pub(crate) lost: i64,
    /// The longest time between two scrapes of a target.
    pub(crate) longest_ms: i64,
}

impl Stored {
    /// Reads the samples of an endpoint that refuses those out of order. Each page has so many series.
    pub(crate) fn new(recorded: &Recorded, page_series: usize) -> Stored {
        let mut targets: HashMap<_, BTreeMap<i64, usize>> = HashMap::new();
        for (labels, series) in &recorded.series {
            if !labels.get("__name__").is_some_and(is_of_page) {
                continue;
            }
            let series_at = targets.entry(labels.get("instance")).or_default();
            let mut previous_ms = None;
            for sample in &series.arrivals {
                let is_repeated = previous_ms == Some(sample.timestamp_ms);
                if !is_repeated && sample.value_bits != STALE_NAN.to_bits() {
                    *series_at.entry(sample.timestamp_ms).or_default() += 1;
                }
                previous_ms = Some(sample.timestamp_ms);
            }
        }
        let complete = targets.into_values().map(|mut series_at| {
            series_at.retain(|_, series| *series == page_series);
            series_at.into_keys().collect()
        });
        Stored(complete.collect())
    }

    /// The number of targets with a scrape of that time or later.
    pub(crate) fn targets_since(&self, since_ms: i64) -> usize {
        let newest = self.0.iter().filter_map(|times| times.last());
        newest.filter(|time_ms| **time_ms >= since_ms).count()
    }

    /// Adds up the gaps that reach into the stretch. Each target needs a scrape before and after it.
    ///
    /// A gap of two intervals is one lost scrape. A shorter one is none: a new owner may scrape late,
    /// or at another phase.
    pub(crate) fn gaps(&self, stretch: &Stretch) -> Gaps {
        // A slightly late scrape shortens the next gap, which must not hide a loss.
        let jitter_ms = stretch.interval_ms / 10;
        let mut gaps = Gaps::default();
        for pair in self.0.iter().flat_map(|times| times.windows(2)) {
            if pair[1] > stretch.from_ms && pair[0] < stretch.to_ms {
                let gap_ms = pair[1] - pair[0];
                gaps.lost += ((gap_ms + jitter_ms) / stretch.interval_ms - 1).max(0);
                gaps.longest_ms = gaps.longest_ms.max(gap_ms);
            }
        }
        gaps
    }
}
