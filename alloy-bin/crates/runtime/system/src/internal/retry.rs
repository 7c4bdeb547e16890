//! [`Retry`]: the pauses after failed looks at targets or values, whose next regular look may be minutes away.

use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

/// The upper bound of the first pause, and of all. Prometheus waits 15 s after a failed query of Consul.
const FIRST_MAX: Duration = Duration::from_secs(2);
const PAUSE_MAX: Duration = Duration::from_secs(15);

/// An exponential back-off with jitter.
#[derive(Debug, Default)]
pub struct Retry {
    failures: u32,
}

impl Retry {
    /// Counts a failure, and returns the pause before the next attempt.
    pub fn handle_failure(&mut self) -> Duration {
        let longest = (FIRST_MAX * (1 << self.failures.min(8))).min(PAUSE_MAX);
        self.failures = self.failures.saturating_add(1);
        // Agents that have failed together must not return together.
        let thousandths = 500 + RandomState::new().hash_one(()) % 500;
        longest * thousandths as u32 / 1000
    }

    /// Lets the pauses begin anew.
    pub fn handle_success(&mut self) {
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn pauses_differ_and_grow_up_to_their_limit() {
        let (mut retry, mut pauses) = (Retry::default(), BTreeSet::new());
        for longest_ms in [2000, 4000, 8000].into_iter().chain([15_000; 40]) {
            let pause_ms = retry.handle_failure().as_millis();
            assert!(
                (longest_ms / 2..longest_ms).contains(&pause_ms),
                "{pause_ms}"
            );
            pauses.insert(pause_ms);
        }
        assert!(pauses.len() > 10, "{pauses:?}");
        retry.handle_success();
        assert!(retry.handle_failure() < FIRST_MAX);
    }
}
