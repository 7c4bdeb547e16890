//! Keeps a tenant from running far past a rate limit that is not known yet. Its requests at a time grow slowly, and go back to
//! one for each lane after each 429. `request_limit.rs` exempts a tenant that would fall behind, because that 429 may be chance.

use std::time::Duration;

use tokio::time::Instant;

/// The number of taken requests for each further one at a time. So their number grows by a quarter in each round trip.
const TAKEN_PER_REQUEST: u64 = 4;
/// The time after a 429 in which the number does not grow. A rate limit that binds answers 429 again within it.
pub(super) const PAUSE: Duration = Duration::from_secs(60);

/// A 429 that follows the last one within this multiple of its `Retry-After` shows a rate limit. Extra requests then only add waits.
const WAITS_PER_GAP: u32 = 5;

/// The requests that the endpoint has taken since its last 429.
#[derive(Default)]
pub(super) struct SlowStart {
    taken: u64,
    refused_at: Option<Instant>,
    /// The time of the last 429 that has shown a rate limit.
    limited_at: Option<Instant>,
}

impl SlowStart {
    /// Returns the most requests at a time beside the first one of each lane.
    pub(super) fn extra_max(&self) -> usize {
        match self.taken / TAKEN_PER_REQUEST {
            // The first extra request comes a step early, because single requests show nothing about the endpoint's capacity.
            steps @ 0..=1 => steps as usize,
            steps => steps as usize - 1,
        }
    }

    pub(super) fn note_taken(&mut self) {
        self.taken += u64::from(self.refused_at.is_none_or(|at| at.elapsed() > PAUSE));
    }

    /// Returns false if the endpoint has lately asked for several waits in a short time.
    pub(super) fn may_be_chance(&self) -> bool {
        self.limited_at.is_none_or(|at| at.elapsed() > PAUSE)
    }

    /// Notes a 429 with this `Retry-After` to a request that began at this time.
    pub(super) fn note_refusal(&mut self, began: Instant, after: Option<Duration>) {
        let now = Instant::now();
        if let (Some(last), Some(after)) = (self.refused_at, after)
            && began >= last
            && now - last < after.min(PAUSE) * WAITS_PER_GAP
        {
            self.limited_at = Some(now);
        }
        (self.taken, self.refused_at) = (0, Some(now));
    }
}
