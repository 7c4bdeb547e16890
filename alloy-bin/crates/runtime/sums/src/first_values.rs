//! [`FirstValues`]: decides whether the first value of a counter is an increase.
//!
//! | the counter | its first value |
//! | --- | --- |
//! | is of a process that has started since anybody can have counted for the target | counts |
//! | was not on the last good page of this run, nor on an earlier one | counts |
//! | comes on a page where any first value is large | does not: these counters are probably old |
//! | comes from an exporter | does not: it shows the counters of another system, and only while it reaches them |
//! | is on the first page of a run, or has a timestamp of its own | does not |

use crate::plan::Plan;
use alloy_formats::ByHash;
use alloy_formats::telemetry::KnownSamples;
use alloy_scraping::internal::ScrapeResult;

/// The largest first value that is taken for first events. It bounds the jump that an old counter can cause.
pub(crate) const FIRST_EVENTS_MAX: f64 = 10_000.0;
/// The time by which the start of a process may lie after the beginning of its scrape. Linux rounds it to seconds.
const START_AHEAD_MS_MAX: i64 = 2000;
/// The least number of forgotten series that are still recognized. It grows to the size of the largest page.
const GONE_MIN: usize = 1024;

/// The knowledge of one run about the earlier pages of its target.
pub(crate) struct FirstValues {
    /// The time after which nobody has counted increases of the target.
    uncounted_since_ms: i64,
    /// True if nobody but this run has scraped the target since its last good page.
    has_last_page: bool,
    /// True once a page has been an exporter's. Later pages are judged only by their groups that have changed.
    is_exporter: bool,
    /// The fingerprints of series whose values are forgotten. The newer generation comes first.
    gone: [ByHash<()>; 2],
    gone_max: usize,
}

/// The judgement on the new groups of one page.
#[derive(Clone, Copy)]
pub(crate) struct Judgement {
    scrape_ms: i64,
    is_new_process: bool,
    is_exporter: bool,
    are_first_values_small: bool,
}

impl FirstValues {
    pub(crate) fn new(uncounted_since_ms: i64) -> Self {
        FirstValues {
            uncounted_since_ms,
            has_last_page: false,
            is_exporter: false,
            gone: Default::default(),
            gone_max: GONE_MIN,
        }
    }

    /// Judges the new groups of a page. `has_last` tells whether the series with a fingerprint goes on from a last value.
    pub(crate) fn judge(
        &self,
        groups: &[(&Plan, &KnownSamples)],
        has_last: impl Fn(u64) -> bool,
        result: ScrapeResult,
    ) -> Judgement {
        let scrape_ms = result.time_ms;
        let (mut starts_ms, mut are_first_values_small) = (Vec::new(), true);
        for (plan, samples) in groups {
            let value = |place: &u32| samples.points[*place as usize].1;
            starts_ms.extend(
                plan.process_starts
                    .iter()
                    .map(|place| (value(place) * 1000.0) as i64),
            );
            are_first_values_small &= plan.large_counters.iter().copied().all(&has_last);
        }
        let recent_ms = self.uncounted_since_ms..=scrape_ms + START_AHEAD_MS_MAX;
        Judgement {
            scrape_ms,
            is_new_process: !starts_ms.is_empty()
                && starts_ms.iter().all(|one| recent_ms.contains(one)),
            is_exporter: self.is_exporter
                || result.drops_exporter_info
                || groups.iter().any(|(plan, _)| plan.is_exporter),
            are_first_values_small,
        }
    }

    /// Returns true if a series without a last value counts from zero. `None` stands for a series that the run knows.
    pub(crate) fn counts(&self, page: Judgement, time_ms: i64, unknown: Option<u64>) -> bool {
        let is_new = |fingerprint| {
            self.has_last_page
                && self
                    .gone
                    .iter()
                    .all(|gone| !gone.contains_key(&fingerprint))
        };
        time_ms == page.scrape_ms
            && page.are_first_values_small
            && !page.is_exporter
            && (page.is_new_process || unknown.is_some_and(is_new))
    }

    /// Notes a good page with so many series.
    pub(crate) fn note_page(&mut self, page: Judgement, series: usize) {
        (self.uncounted_since_ms, self.has_last_page) = (page.scrape_ms, true);
        self.is_exporter = page.is_exporter;
        self.gone_max = self.gone_max.max(series);
    }

    /// Notes a series whose last value is forgotten. If it comes back, it may have gone on counting.
    pub(crate) fn note_gone(&mut self, fingerprint: u64) {
        if self.gone[0].len() >= self.gone_max {
            self.gone[1] = std::mem::take(&mut self.gone[0]);
        }
        self.gone[0].insert(fingerprint, ());
    }

    /// Notes that another member may scrape the target until this run has its next page.
    pub(crate) fn note_doubt(&mut self) {
        (self.uncounted_since_ms, self.has_last_page) = (i64::MAX, false);
    }

    pub(crate) fn bytes(&self) -> usize {
        16 * (self.gone[0].len() + self.gone[1].len())
    }
}
