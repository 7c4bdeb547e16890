//! Keeps a tenant from running far past a rate limit that is not known yet. Its requests at a time grow slowly, and begin at
//! one again after each 429. `request_limit.rs` exempts a tenant that would fall behind, because that 429 may be chance.

use std::time::Duration;

use tokio::time::Instant;

/// The number of taken requests for each further one at a time. So their number grows by a quarter in each round trip.
const TAKEN_PER_REQUEST: u64 = 4;
/// The time after a 429 in which the number does not grow. A rate limit that binds answers 429 again within it.
pub(super) const PAUSE: Duration = Duration::from_secs(60);

/// The requests that the endpoint has taken since its last 429.
#[derive(Default)]
pub(super) struct SlowStart {
    taken: u64,
    refused_at: Option<Instant>,
}

impl SlowStart {
    /// Returns the most requests at a time beside the first one of each lane.
    pub(super) fn extra_max(&self) -> usize {
        match self.taken / TAKEN_PER_REQUEST {
            // The first step counts twice, because one request at a time is slow, and shows nothing about the endpoint.
            steps @ 0..=1 => steps as usize,
            steps => steps as usize - 1,
        }
    }

    pub(super) fn note_taken(&mut self) {
        self.taken += u64::from(self.refused_at.is_none_or(|at| at.elapsed() > PAUSE));
    }

    pub(super) fn note_refusal(&mut self) {
        (self.taken, self.refused_at) = (0, Some(Instant::now()));
    }
}
