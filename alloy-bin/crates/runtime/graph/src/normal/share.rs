//! A share of successful attempts, compared with its normal value.

use std::sync::Arc;
use std::time::Instant;

use alloy_system::Attempts;

use super::Measure;
use super::blame::{Blame, Reload};

/// The number of normal windows that clear a reload. The first may have items from before it.
const CHANCES: u32 = 2;
/// The number of windows after which older ones count half: half an hour for the shortest window.
const MEMORY_WINDOWS: u32 = 120;
/// The greatest probability with which a collapse may be chance, if items are independent.
const CHANCE_MAX: f64 = 1e-4;
/// No share counts as higher in that calculation, so at least four items are needed.
const CERTAINTY_MAX: f64 = 0.9;

/// The past of one share.
pub(super) struct Share {
    /// The factor by which the share has to fall.
    collapse: f64,
    /// All attempts up to the end of the last window.
    counted: Attempts,
    normal: Attempts,
    windows: u32,
    /// The attempts of the latest windows, as long as their share is low.
    low: Attempts,
    /// The most attempts with a low share that were followed by a normal one, as in a night with only debug lines.
    longest_low: u64,
    blame: Blame,
}

impl Share {
    /// Creates the past of a share whose attempts up to `counted` are ignored.
    pub(super) fn new(measure: &Measure, counted: Attempts) -> Self {
        Share {
            collapse: if *measure == Measure::Kept { 2.0 } else { 20.0 },
            counted,
            normal: Attempts::default(),
            windows: 0,
            low: Attempts::default(),
            longest_low: 0,
            blame: Blame::default(),
        }
    }

    /// Compares the attempts since the last call. `is_periodic` tells that each window has the same items.
    pub(super) fn close_window(&mut self, now: Instant, all: Attempts, is_periodic: bool) {
        let window = all.since(std::mem::replace(&mut self.counted, all));
        if window.tried == 0 && !self.blame.deviates() {
            return;
        }
        if window.tried > 0 && ratio(window) * self.collapse >= ratio(self.normal) {
            self.learn_low();
            self.learn(window);
            return self.blame.handle_normal();
        }
        self.low += window;
        if self.is_significant(is_periodic) && self.blame.handle_deviation(now) {
            self.normal = std::mem::take(&mut self.low);
        }
    }

    /// Handles a reload that affects the component.
    pub(super) fn handle_reload(&mut self, suspect: Option<&Arc<Reload>>) {
        if !self.blame.deviates() {
            self.learn_low();
        }
        if self.blame.handle_reload(suspect, CHANCES) {
            self.low = Attempts::default();
        }
    }

    /// Returns the recent attempts and the normal share in percent, if the share has collapsed.
    pub(super) fn collapsed(&self) -> Option<(Attempts, f64)> {
        let percent = 100.0 * ratio(self.normal);
        self.blame.deviates().then_some((self.low, percent))
    }

    /// Returns the number of attempts if it is normal that none succeeds.
    pub(super) fn never_succeeds(&self) -> Option<u64> {
        Some(self.normal.tried).filter(|tried| *tried > 0 && self.normal.succeeded == 0)
    }

    pub(super) fn suspect(&self) -> Option<&Arc<Reload>> {
        self.blame.suspect()
    }

    fn is_significant(&self, is_periodic: bool) -> bool {
        let (tried, share) = (self.low.tried as f64, ratio(self.normal));
        let is_unlikely = if is_periodic {
            tried * share >= 1.0
        } else {
            (1.0 - share.min(CERTAINTY_MAX)).powf(tried) <= CHANCE_MAX
        };
        is_unlikely && self.low.tried > 2 * self.longest_low
    }

    /// Counts low windows that have ended as normal, unless a reload has caused them.
    fn learn_low(&mut self) {
        let low = std::mem::take(&mut self.low);
        if self.blame.suspect().is_none() {
            self.longest_low = self.longest_low.max(low.tried);
            self.normal += low;
        }
    }

    fn learn(&mut self, window: Attempts) {
        self.normal += window;
        self.windows += 1;
        if self.windows.is_multiple_of(MEMORY_WINDOWS) {
            self.normal.tried = self.normal.tried.div_ceil(2);
            self.normal.succeeded = self.normal.succeeded.div_ceil(2);
            // After about a week, a low period counts half.
            self.longest_low -= self.longest_low / 500;
        }
    }
}

fn ratio(attempts: Attempts) -> f64 {
    attempts.succeeded as f64 / attempts.tried.max(1) as f64
}
