//! The counters and log lines of a target.

use std::sync::atomic::Ordering;

use super::{Counts, Life};

impl Life {
    /// Counts the failure, and logs only when a target begins to fail and when it can be scraped
    /// again.
    pub(super) fn note(&mut self, error: Option<&anyhow::Error>) {
        match error {
            Some(error) => {
                self.figures.failures.fetch_add(1, Ordering::Relaxed);
                self.figures.refused(error);
                if !self.failing {
                    tracing::warn!(target = %self.spec.name, error = format!("{error:#}"), "a target cannot be scraped");
                }
            }
            None => {
                self.figures.scrapes.fetch_add(1, Ordering::Relaxed);
                if self.failing {
                    tracing::info!(target = %self.spec.name, "a target can be scraped again");
                }
            }
        }
        self.failing = error.is_some();
    }

    /// Counts samples that were left out, and logs this only once in a target's run.
    pub(super) fn note_left_out(&mut self, counts: Counts) {
        let Counts { ahead, repeated, .. } = counts;
        self.figures.ahead.fetch_add(ahead as u64, Ordering::Relaxed);
        self.figures.repeated.fetch_add(repeated as u64, Ordering::Relaxed);
        if ahead > 0 && !std::mem::replace(&mut self.told[0], true) {
            tracing::warn!(
                target = %self.spec.name,
                samples = ahead,
                "samples are left out: their timestamps are more than ten minutes ahead"
            );
        }
        if repeated > 0 && !std::mem::replace(&mut self.told[1], true) {
            tracing::warn!(
                target = %self.spec.name,
                samples = repeated,
                "samples are left out: their series stand on the page more than once, and the first counts"
            );
        }
    }
}
