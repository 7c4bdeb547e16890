//! [`Pulse`]: how a driver on its own thread learns that the caller's work has paused.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use crate::lock::lock;

/// The signs of life of the task that runs a node's handovers. All clones refer to the same pulse.
#[derive(Debug, Clone)]
pub struct Pulse {
    stall_min: Duration,
    stuck_after: Duration,
    /// Tells whether the work is stuck although it beats. The driver's thread calls it, so it must not wait.
    #[doc(hidden)]
    pub is_blocked: fn() -> bool,
    beats: Arc<Mutex<Beats>>,
}

#[derive(Debug, Default)]
struct Beats {
    last: Option<Instant>,
    /// The end of the last stall.
    resumed: Option<Instant>,
}

impl Pulse {
    /// Creates a pulse. A pause of `stall_min` is a [stall](crate::membership::Lease::was_stalled), and after `stuck_after` the work
    /// is stuck. The time before the first beat is no pause.
    pub fn new(stall_min: Duration, stuck_after: Duration) -> Self {
        Pulse {
            stall_min,
            stuck_after,
            is_blocked: || false,
            beats: Arc::default(),
        }
    }

    /// Returns the interval at which the caller has to call [`Pulse::beat`].
    pub fn interval(&self) -> Duration {
        self.stall_min / 3
    }

    /// Notes that the work runs, and returns the time since the last beat.
    pub fn beat(&self, now: Instant) -> Duration {
        let mut beats = lock(&self.beats);
        let pause = beats.pause(now);
        if pause >= self.stall_min {
            beats.resumed = Some(now);
        }
        beats.last = Some(now);
        pause
    }

    /// Returns true if the work has paused for so long that other members have to take it over.
    pub fn is_stuck(&self, now: Instant) -> bool {
        // NOTE: `is_blocked` comes first, because its regular calls show the caller that the process runs.
        (self.is_blocked)() || lock(&self.beats).pause(now) >= self.stuck_after
    }

    pub(crate) fn last_beat(&self) -> Option<Instant> {
        lock(&self.beats).last
    }

    /// Returns the last moment at which the work was stalled.
    pub(crate) fn stalled_until(&self, now: Instant) -> Option<Instant> {
        let beats = lock(&self.beats);
        if beats.pause(now) >= self.stall_min {
            return Some(now);
        }
        beats.resumed
    }
}

impl Beats {
    fn pause(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.last.unwrap_or(now))
    }
}
