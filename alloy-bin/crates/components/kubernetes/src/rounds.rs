//! The times at which discovery passes its changes on.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::time::Instant;

/// Returns the next time at which the system clock is a multiple of `period`.
///
/// While pods come and go all the time, members thus change their keys together. Between these times their sets of keys are
/// equal, and need no comparison.
pub(crate) fn next_round(period: Duration) -> Instant {
    let clock = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    let elapsed = Duration::from_nanos((clock.as_nanos() % period.as_nanos()) as u64);
    Instant::now() + (period - elapsed)
}
