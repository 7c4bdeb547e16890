//! The back-off between two tries of a request.

use std::time::Duration;

use tokio::time::Instant;

use crate::Policy;
use crate::settings::options::Retry;

/// The longest wait that an endpoint can demand with `Retry-After`. An endpoint that sends a wrong
/// value must not stop delivery until the log is full.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(600);

/// The failed tries of a lane since it has last settled a request.
pub(crate) struct Tries {
    backoff: Backoff,
    /// The time of the first failure.
    began: Option<Instant>,
    /// The wait before the next try.
    wait: Duration,
}

impl Tries {
    pub(crate) fn new(retry: Retry, policy: Policy) -> Self {
        Tries {
            backoff: Backoff::new(retry, policy),
            began: None,
            wait: Duration::ZERO,
        }
    }

    /// Sets the wait before the next try. `after` is the endpoint's `Retry-After`.
    pub(crate) fn back_off(&mut self, after: Option<Duration>) {
        self.began.get_or_insert_with(Instant::now);
        self.wait = self.wait.max(self.backoff.next(after));
    }

    /// Sets the shortest back-off before the next try. Later ones do not become longer.
    pub(crate) fn pause(&mut self) {
        self.wait = self.wait.max(self.backoff.retry.min_backoff);
    }

    /// Begins again with the shortest back-off. A wait that is set already is still observed.
    pub(crate) fn reset(&mut self) {
        self.backoff = Backoff::new(self.backoff.retry, self.backoff.policy);
        self.began = None;
    }

    /// Returns the number of back-offs.
    pub(crate) fn failures(&self) -> u32 {
        self.backoff.failures
    }

    pub(crate) fn is_beyond_limit(&self) -> bool {
        let elapsed = self.began.map(|began| began.elapsed());
        let limit = self.backoff.policy.retry_limit;
        limit.is_reached(self.failures(), elapsed.unwrap_or_default())
    }

    /// Returns the wait before the next try, which the caller then has to observe.
    pub(crate) fn take_wait(&mut self) -> Duration {
        std::mem::take(&mut self.wait)
    }
}

/// Waits that grow after each try. Each wait is shortened at random, so that many agents do not return at the same
/// moment.
struct Backoff {
    retry: Retry,
    policy: Policy,
    wait: Duration,
    /// Number of failed tries.
    failures: u32,
}

impl Backoff {
    fn new(retry: Retry, policy: Policy) -> Self {
        Backoff {
            retry,
            policy,
            wait: retry.min_backoff,
            failures: 0,
        }
    }

    /// Notes a failed try and returns the wait before the next one. `after` is the endpoint's
    /// `Retry-After`.
    fn next(&mut self, after: Option<Duration>) -> Duration {
        self.failures += 1;
        let wait = self.wait;
        let longer = Duration::try_from_secs_f64(wait.as_secs_f64() * self.policy.backoff_factor);
        self.wait = longer.unwrap_or(Duration::MAX).min(self.retry.max_backoff);
        let chance = f64::from(std::hash::BuildHasher::hash_one(
            &std::hash::RandomState::new(),
            self.failures,
        ) as u32);
        wait.mul_f64(
            1.0 - self.policy.backoff_jitter.clamp(0.0, 1.0) * chance / f64::from(u32::MAX),
        )
        .max(after.unwrap_or_default().min(RETRY_AFTER_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::options::OnTooManyRequests;

    fn backoff(min: u64, max: u64) -> Backoff {
        let retry = Retry {
            min_backoff: Duration::from_millis(min),
            max_backoff: Duration::from_millis(max),
            on_too_many_requests: OnTooManyRequests::Retry,
            age_limit: None,
        };
        Backoff::new(retry, Policy::default())
    }

    #[test]
    fn waits_double_up_to_the_longest_and_their_upper_half_is_chance() {
        let mut backoff = backoff(100, 1000);
        let mut varied = false;
        for full in [100, 200, 400, 800]
            .into_iter()
            .chain([1000; 30])
            .map(Duration::from_millis)
        {
            let wait = backoff.next(None);
            assert!(full / 2 <= wait && wait <= full, "{wait:?} of {full:?}");
            varied |= wait > full / 2 + full / 8 && wait < full - full / 8;
        }
        assert!(varied, "thirty-four waits all at the edge of their range");
    }

    #[test]
    fn the_growth_and_the_jitter_can_be_set() {
        let policy = Policy {
            backoff_factor: 3.0,
            backoff_jitter: 0.0,
            ..Policy::default()
        };
        let mut backoff = Backoff {
            policy,
            ..backoff(1000, 20_000)
        };
        assert_eq!(
            [(); 4].map(|()| backoff.next(None).as_secs()),
            [1, 3, 9, 20]
        );
    }

    #[test]
    fn the_endpoint_can_make_a_wait_longer_but_not_endless() {
        assert!(
            backoff(100, 1000).next(Some(Duration::ZERO)) >= Duration::from_millis(50),
            "never shorter"
        );
        let seconds = |after| {
            backoff(100, 1000)
                .next(Some(Duration::from_secs(after)))
                .as_secs()
        };
        assert_eq!(seconds(7), 7);
        assert_eq!(seconds(1_000_000_000), 600);
        assert_eq!(seconds(u64::MAX), 600);
    }
}
