//! The current time, and the timestamps of new log entries.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The time at which `alloy test` has stopped the clock, in nanoseconds since the Unix epoch. Zero: the clock runs.
static FIXED_NS: AtomicU64 = AtomicU64::new(0);

/// Returns the nanoseconds since the Unix epoch.
pub fn now_ns() -> i64 {
    i64::try_from(since_epoch().as_nanos()).unwrap_or(i64::MAX)
}

/// Returns the seconds since the Unix epoch.
pub fn now_s() -> u64 {
    since_epoch().as_secs()
}

/// Stops the clock of [`now_ns`] for the whole process. Zero lets it run again.
pub fn fix_clock(at_ns: u64) {
    FIXED_NS.store(at_ns, Ordering::Relaxed);
}

fn since_epoch() -> Duration {
    match FIXED_NS.load(Ordering::Relaxed) {
        0 => SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default(),
        fixed_ns => Duration::from_nanos(fixed_ns),
    }
}

/// A clock that is further behind the last timestamp was set back. Timestamps follow it then, because Loki refuses lines
/// from the future.
const SET_BACK_NS: i64 = 60_000_000_000;

/// Gives each line of a source its own timestamp, so that their order is kept.
#[derive(Debug, Default)]
pub struct UniqueTimes {
    last_ns: Mutex<i64>,
}

impl UniqueTimes {
    /// Reserves `count` timestamps, one nanosecond apart, and returns the first one.
    pub fn reserve(&self, count: usize) -> i64 {
        let mut last_ns = self.last_ns.lock().unwrap_or_else(PoisonError::into_inner);
        let now_ns = now_ns();
        let first_ns = if *last_ns - now_ns > SET_BACK_NS {
            now_ns
        } else {
            now_ns.max(*last_ns + 1)
        };
        *last_ns = first_ns + count as i64;
        first_ns
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_follow_a_clock_that_is_set_back() {
        let ahead = |nanoseconds| {
            UniqueTimes {
                last_ns: Mutex::new(now_ns() + nanoseconds),
            }
            .reserve(1)
        };
        assert!(ahead(SET_BACK_NS / 2) > now_ns());
        assert!(ahead(SET_BACK_NS * 60) <= now_ns());
    }
}
