//! [`Retry`]: the pauses after failed looks at targets or values, whose next regular look may be minutes away.
//!
//! Errors reach the loops as text. So the HTTP client notes a server's `Retry-After` in the task that has asked.

use std::cell::Cell;
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use tokio::time::Instant;

/// The upper bound of the first pause, and of all. Prometheus waits 15 s after a failed query of Consul.
const FIRST_MAX: Duration = Duration::from_secs(2);
const PAUSE_MAX: Duration = Duration::from_secs(15);
/// The longest pause that a server can ask for. Azure counts requests by the hour.
const ASKED_MAX: Duration = Duration::from_secs(3600);

tokio::task_local! {
    /// The end of the pauses that servers have asked for during an attempt.
    static RESUME_AT: Cell<Option<Instant>>;
}

/// Notes that a server has asked for a pause. This has no effect outside of [`with_asked_pause`].
pub fn note_asked_pause(pause: Duration) {
    let end = Instant::now() + pause.min(ASKED_MAX);
    let _ = RESUME_AT.try_with(|resume_at| resume_at.set(resume_at.get().max(Some(end))));
}

/// Runs an attempt, and also returns the rest of the pauses that servers have asked for in it.
pub async fn with_asked_pause<F: Future + Unpin>(attempt: F) -> (F::Output, Duration) {
    let noted = async {
        let output = attempt.await;
        let rest = RESUME_AT.with(Cell::get).map(|end| end - Instant::now());
        (output, rest.unwrap_or_default())
    };
    RESUME_AT.scope(Cell::new(None), noted).await
}

/// An exponential back-off with jitter.
#[derive(Debug, Default)]
pub struct Retry {
    failures: u32,
    /// The pause that servers have asked for in the last attempt.
    asked: Duration,
}

impl Retry {
    /// Runs an attempt. If it fails, the next pause is as long as its servers have asked for.
    pub async fn attempt<F: Future + Unpin>(&mut self, attempt: F) -> F::Output {
        let output;
        (output, self.asked) = with_asked_pause(attempt).await;
        output
    }

    /// Counts a failure, and returns the pause before the next attempt. The caller limits it to its own interval.
    pub fn handle_failure(&mut self) -> Duration {
        let longest = (FIRST_MAX * (1 << self.failures.min(8))).min(PAUSE_MAX);
        self.failures = self.failures.saturating_add(1);
        // Agents that have failed together must not return together.
        let thousandths = 500 + RandomState::new().hash_one(()) % 500;
        (longest * thousandths as u32 / 1000).saturating_add(self.asked)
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
