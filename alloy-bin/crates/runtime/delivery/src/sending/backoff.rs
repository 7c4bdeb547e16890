//! The back-off between two tries of a request.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{Mutex as AsyncMutex, Notify};
use tokio::time::Instant;

use super::endpoint_status::Listing;
use crate::Policy;
use crate::settings::options::Retry;
use alloy_ownership::lock;

/// The longest wait that an endpoint can demand with `Retry-After`. An endpoint that sends a wrong
/// value must not stop delivery until the log is full.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(600);

/// The failed tries of a lane since it has last settled a request.
pub(crate) struct Tries {
    backoff: Backoff,
    /// The wait before the next try.
    wait: Duration,
    /// True if the wait is a back-off, after which the lane waits for its turn.
    needs_turn: bool,
    /// The shared back-off, from the lane's turn until its request has succeeded or failed.
    unused_turn: Option<Arc<Turns>>,
    /// The times of the first and the last failure of the lane's oldest request.
    failed: Option<(Instant, Instant)>,
    /// The entry of that request in the status of the endpoint.
    pub(super) listing: Option<Listing>,
    /// The time of the last command to skip that the lane has seen.
    skip_ms: u64,
}

impl Tries {
    pub(crate) fn new(retry: Retry, policy: Policy) -> Self {
        Tries {
            backoff: Backoff::new(retry, policy),
            wait: Duration::ZERO,
            needs_turn: false,
            unused_turn: None,
            failed: None,
            listing: None,
            skip_ms: 0,
        }
    }

    /// Sets the wait before the next try. `after` is the endpoint's `Retry-After`.
    pub(crate) fn back_off(&mut self, after: Option<Duration>) {
        self.wait = self.wait.max(self.backoff.next(after));
        self.needs_turn = true;
        self.unused_turn = None;
        let now = Instant::now();
        self.failed = Some((self.failed.map_or(now, |(first, _)| first), now));
    }

    pub(crate) fn last_failure(&self) -> Option<Instant> {
        self.failed.map(|(_, last)| last)
    }

    /// Returns true if a request that fails now has reached the configured retry limit.
    pub(crate) fn is_at_limit(&self) -> bool {
        let elapsed = self
            .failed
            .map_or(Duration::ZERO, |(first, _)| first.elapsed());
        let limit = self.backoff.policy.retry_limit;
        limit.is_reached(self.failures() + 1, elapsed)
    }

    /// Returns true once for the command to skip that came at this time.
    pub(crate) fn is_new_skip(&mut self, time_ms: u64) -> bool {
        std::mem::replace(&mut self.skip_ms, time_ms) != time_ms
    }

    /// Notes that the request that has failed is no longer in the lane.
    pub(crate) fn forget_request(&mut self) {
        self.failed = None;
        self.listing = None;
    }

    /// Sets a wait that is no back-off.
    pub(crate) fn pause(&mut self, wait: Duration) {
        self.wait = wait;
        self.needs_turn = false;
    }

    /// Begins again with the shortest back-off. A wait that is set already is still observed.
    pub(crate) fn reset(&mut self) {
        self.backoff = Backoff::new(self.backoff.retry, self.backoff.policy);
        self.unused_turn = None;
        self.forget_request();
    }

    /// Lets the next lane retry at once, if this one has waited for its turn and had nothing left to send.
    pub(crate) fn pass_unused_turn_on(&mut self) {
        if let Some(turns) = self.unused_turn.take()
            && let Some((_, next_try)) = &mut *lock(&turns.shared)
        {
            *next_try = Instant::now();
            turns.is_due.notify_waiters();
        }
    }

    /// Returns the number of back-offs.
    pub(crate) fn failures(&self) -> u32 {
        self.backoff.failures
    }

    pub(crate) fn is_waiting(&self) -> bool {
        !self.wait.is_zero()
    }

    /// Waits for the lane's own back-off, and then for its turn.
    pub(crate) async fn wait(&mut self, turns: &Arc<Turns>) {
        tokio::time::sleep(std::mem::take(&mut self.wait)).await;
        if !std::mem::take(&mut self.needs_turn) {
            return;
        }
        let _first_in_line = turns.line.lock().await;
        let is_due = turns.is_due.notified();
        let next_try = lock(&turns.shared).as_ref().map(|(_, at)| *at);
        if let Some(at) = next_try {
            // An error means that the time has come.
            let _ = tokio::time::timeout_at(at, is_due).await;
        }
        let mut shared = lock(&turns.shared);
        // With the whole jitter, lanes that take turns would retry a third more often than `max_backoff` says.
        let policy = Policy {
            backoff_jitter: self.backoff.policy.backoff_jitter / 2.0,
            ..self.backoff.policy
        };
        let new = || (Backoff::new(self.backoff.retry, policy), Instant::now());
        let (backoff, next_try) = shared.get_or_insert_with(new);
        *next_try = Instant::now() + backoff.next(None).min(RETRY_AFTER_MAX);
        self.unused_turn = Some(turns.clone());
    }
}

/// A back-off that several lanes share, so that together they retry no more often than one of them would.
#[derive(Default)]
pub(crate) struct Turns {
    line: AsyncMutex<()>,
    /// The back-off and the time of the next retry, since the first retry after a success.
    shared: Mutex<Option<(Backoff, Instant)>>,
    is_due: Notify,
}

impl Turns {
    /// Ends the back-off after a success.
    pub(crate) fn reset(&self) {
        if lock(&self.shared).take().is_some() {
            self.is_due.notify_waiters();
        }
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
        let shortening = self.policy.backoff_jitter.clamp(0.0, 1.0) * chance / f64::from(u32::MAX);
        let demanded = after.unwrap_or_default().min(RETRY_AFTER_MAX);
        wait.mul_f64(1.0 - shortening).max(demanded)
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

    /// Returns the time from the turn of one lane to that of the next, if the first does `action` in its turn.
    async fn time_to_next_turn(action: fn(&mut Tries)) -> Duration {
        let (turns, retry) = (Arc::default(), backoff(30_000, 30_000).retry);
        let [mut first, mut next] = [(); 2].map(|()| Tries::new(retry, Policy::default()));
        first.back_off(None);
        first.wait(&turns).await;
        next.needs_turn = true;
        let began = Instant::now();
        let acting = async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            action(&mut first);
            first.pass_unused_turn_on();
        };
        tokio::join!(next.wait(&turns), acting);
        began.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_turn_without_a_request_goes_to_the_next_lane_at_once() {
        assert_eq!(time_to_next_turn(|_| ()).await.as_secs(), 1);
        let after_failure = time_to_next_turn(|tries| tries.back_off(None)).await;
        assert!(after_failure.as_secs() >= 22, "{after_failure:?}");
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
