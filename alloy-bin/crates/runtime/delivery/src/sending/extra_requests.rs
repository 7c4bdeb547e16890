//! The requests that the lanes of an endpoint send side by side, and whether reading their series is worth the CPU.
//! `request_limit.rs` has the rule for their number for each tenant.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::Instant;

use super::request_limit::RequestLimit;
use alloy_ownership::lock;

/// The number of requests whose series can be read during one round trip, below which extra requests only cost CPU.
const READS_PER_ROUND_TRIP_MIN: u32 = 4;

/// The extra requests of one endpoint.
#[derive(Default)]
pub(crate) struct ExtraRequests {
    /// Each extra request has a clone.
    running: Arc<()>,
    /// The moving average of the time for a request that is taken.
    pub(crate) round_trip: Duration,
    /// The moving average of the time for reading the series of a request.
    reading: Duration,
}

impl ExtraRequests {
    pub(crate) fn running(&self) -> usize {
        Arc::strong_count(&self.running) - 1
    }

    /// Returns the permission for one of at most `max` requests, which lasts until it is dropped.
    pub(super) fn try_take(&self, max: usize) -> Option<Arc<()>> {
        // An agent that lacks CPU is not held up by the endpoint, and would fall further behind.
        let is_worth = self.reading * READS_PER_ROUND_TRIP_MIN <= self.round_trip;
        (is_worth && self.running() < max).then(|| self.running.clone())
    }

    /// Notes the time that the series of a request took to read.
    pub(super) fn note_reading(&mut self, elapsed: Duration) {
        self.reading = (self.reading * 3 + elapsed) / 4;
    }

    /// Notes the time of a request that the endpoint has taken.
    pub(super) fn note_taken(&mut self, elapsed: Duration) {
        self.round_trip = (self.round_trip * 3 + elapsed) / 4;
        // The time fades, so that it is measured again.
        self.reading -= self.reading / 32;
    }
}

/// The requests of one tenant in one log. Each of its lanes may always have one.
pub(super) struct TenantRequests {
    /// Each lane that has a request or waits to repeat one has a clone, and so has each extra request.
    running: Arc<()>,
    pub(super) limit: Mutex<RequestLimit>,
}

impl TenantRequests {
    pub(super) fn new(requests_max: usize, timeout: Duration) -> Arc<Self> {
        Arc::new(TenantRequests {
            running: Arc::default(),
            limit: Mutex::new(RequestLimit::new(requests_max, timeout)),
        })
    }

    /// Counts a request until the result is dropped.
    pub(super) fn count(&self) -> Arc<()> {
        self.running.clone()
    }

    /// Returns true if a lane whose oldest queued record has this age may begin a further request.
    pub(super) fn allows_extra(&self, lag: Duration) -> bool {
        let running = Arc::strong_count(&self.running) - 1;
        lock(&self.limit).allows(Instant::now(), running, lag)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn there_are_no_extra_requests_while_reading_takes_as_long_as_sending() {
        let allowed =
            |extra: &ExtraRequests| Vec::from_iter(std::iter::from_fn(|| extra.try_take(9))).len();
        let mut extra = ExtraRequests::default();
        let round_trip = Duration::from_millis(40);
        extra.note_taken(round_trip);
        extra.note_reading(round_trip * 4);
        assert_eq!(allowed(&extra), 0);
        (0..60).for_each(|_| extra.note_taken(round_trip));
        assert_eq!(allowed(&extra), 9);
    }
}
