//! The current time, and the timestamps of new log entries.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Returns the nanoseconds since the Unix epoch.
pub fn now_ns() -> i64 {
    i64::try_from(since_epoch().as_nanos()).unwrap_or(i64::MAX)
}

/// Returns the seconds since the Unix epoch.
pub fn now_s() -> u64 {
    since_epoch().as_secs()
}

fn since_epoch() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// Gives each line of a source its own timestamp, so that their order is kept.
#[derive(Debug, Default)]
pub struct UniqueTimes {
    last_ns: Mutex<i64>,
}

impl UniqueTimes {
    /// Reserves `count` timestamps, one nanosecond apart, and returns the first one.
    pub fn reserve(&self, count: usize) -> i64 {
        let mut last_ns = self.last_ns.lock().unwrap_or_else(PoisonError::into_inner);
        let first_ns = now_ns().max(*last_ns + 1);
        *last_ns = first_ns + count as i64;
        first_ns
    }
}
