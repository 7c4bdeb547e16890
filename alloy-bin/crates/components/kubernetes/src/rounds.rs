//! The times at which discovery passes its changes on.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::time::Instant;

/// The pause between two updates of 5,000 targets or more, as in Prometheus. It limits how often the rest of the agent has
/// to handle new targets while pods constantly come and go.
pub(crate) const PAUSE_MAX: Duration = Duration::from_secs(5);
/// Fewer targets are less work, so their pause is shorter: the log of a short job must be opened before its pod is deleted.
const PAUSE_PER_TARGET: Duration = Duration::from_millis(1);
const PAUSE_MIN: Duration = Duration::from_millis(200);

/// Returns the time between two updates of so many targets while they keep changing.
pub(crate) fn pause(targets: usize) -> Duration {
    let targets = u32::try_from(targets).unwrap_or(u32::MAX);
    (PAUSE_PER_TARGET * targets).clamp(PAUSE_MIN, PAUSE_MAX)
}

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
