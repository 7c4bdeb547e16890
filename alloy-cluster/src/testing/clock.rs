//! The clock of a simulated node, which may run faster or slower than the true time.

use std::time::{Duration, Instant};

/// A clock that shows the true time since its start, multiplied by a rate.
#[derive(Debug, Clone, Copy)]
pub(super) struct Clock {
    start: Instant,
    /// Number of milliseconds on this clock while 1,000 ms of true time pass.
    rate: u32,
}

impl Clock {
    /// Creates a clock that is fast by `skew` thousandths.
    pub(super) fn new(start: Instant, skew: i64) -> Self {
        let rate = u32::try_from(1000 + skew).expect("a clock does not stand still nor go back");
        Clock { start, rate }
    }

    /// Returns the time on this clock at a true time.
    pub(super) fn local(&self, at: Instant) -> Instant {
        if self.rate == 1000 {
            at
        } else {
            self.start + at.saturating_duration_since(self.start) * self.rate / 1000
        }
    }

    /// Returns the first true time at which this clock shows the given time.
    pub(super) fn global(&self, at: Instant) -> Instant {
        if self.rate == 1000 {
            return at;
        }
        self.start
            + at.saturating_duration_since(self.start) * 1000 / self.rate
            + Duration::from_nanos(2)
    }
}
