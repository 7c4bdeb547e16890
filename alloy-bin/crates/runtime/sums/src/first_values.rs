//! [`FirstValues`]: decides whether the first value of a counter is an increase.
//!
//! A first value counts only if the page says that the counter was created after the target's last good page. Any other counter may be
//! old, and new only to the agent.

use alloy_scraping::ScrapeResult;

/// The time by which a creation may lie after the beginning of its scrape. A later one shows that the target's clock is ahead.
const AHEAD_MS_MAX: i64 = 2000;

/// The knowledge of one run about the last good page of its target.
pub(crate) struct FirstValues {
    /// The time after which nobody has counted increases of the target. `None`: it is not known.
    uncounted_since_ms: Option<i64>,
}

impl FirstValues {
    pub(crate) fn new(uncounted_since_ms: Option<i64>) -> Self {
        FirstValues { uncounted_since_ms }
    }

    /// Returns true if a series of this page counts from zero, unless it has a last value.
    pub(crate) fn counts(&self, fingerprint: u64, page: ScrapeResult<'_>) -> bool {
        let times = self
            .uncounted_since_ms
            .zip(page.created_ms.get(&fingerprint));
        times.is_some_and(|(since_ms, created_ms)| {
            since_ms < *created_ms && *created_ms <= page.time_ms + AHEAD_MS_MAX
        })
    }

    /// Notes a good page. Its counters do not count again, even if they were created while it was fetched.
    pub(crate) fn note_page(&mut self, page: ScrapeResult<'_>) {
        let times_ms = page.created_ms.values().copied();
        let believed_ms = times_ms.filter(|at_ms| *at_ms <= page.time_ms + AHEAD_MS_MAX);
        self.uncounted_since_ms = Some(believed_ms.fold(page.time_ms, i64::max));
    }

    /// Notes that another member may scrape the target until this run has its next page.
    pub(crate) fn note_doubt(&mut self) {
        self.uncounted_since_ms = None;
    }
}
