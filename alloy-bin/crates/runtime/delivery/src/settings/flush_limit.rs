//! The time for which an outbox continues to send after it is told to stop.

use std::time::Duration;

/// A time limit for the last requests: a `Duration`, or a function that returns one.
pub trait FlushLimit {
    /// Returns the limit. The outbox calls this when it is told to stop.
    fn limit(&self) -> Duration;
}

impl FlushLimit for Duration {
    fn limit(&self) -> Duration {
        *self
    }
}

impl<F: Fn() -> Duration> FlushLimit for F {
    fn limit(&self) -> Duration {
        self()
    }
}
