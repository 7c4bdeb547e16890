//! [`FailingJobs`]: the keys of a pipeline whose jobs keep failing, and for how long.
//!
//! A job works again when it has appended. A job without new records shows no success, so it also counts as working once it
//! has run twice as long as its last attempt. In the pause before its next attempt, it counts as failing.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::sharding::Key;
use crate::timeouts::ANSWER_TIMEOUT;

/// The longest attempt that is waited for. Linux gives up a connection after 127 s.
const ATTEMPT_MAX: Duration = Duration::from_secs(130);

/// The failures of at most all keys of this member.
#[derive(Default)]
pub(super) struct FailingJobs(BTreeMap<Key, Failures>);

struct Failures {
    first: Instant,
    last: Instant,
    /// The time in which the next attempt would fail, too.
    patience: Duration,
    /// The start of that attempt.
    restarted: Option<Instant>,
}

impl FailingJobs {
    pub(super) fn handle_failed(&mut self, now: Instant, key: Key, started: Instant) {
        let failures = Failures {
            first: self.0.get(&key).map_or(now, |failures| failures.first),
            last: now,
            patience: ANSWER_TIMEOUT + 2 * (now - started).min(ATTEMPT_MAX),
            restarted: None,
        };
        self.0.insert(key, failures);
    }

    pub(super) fn handle_started(&mut self, now: Instant, key: Key) {
        if let Some(failures) = self.0.get_mut(&key) {
            failures.restarted.get_or_insert(now);
        }
    }

    pub(super) fn handle_appended(&mut self, key: Key) {
        self.0.remove(&key);
    }

    /// Forgets the jobs that have not failed again, and the keys that have left this member.
    pub(super) fn expire(&mut self, now: Instant, is_owned: impl Fn(Key) -> bool) {
        self.0.retain(|key, failures| {
            match failures.restarted {
                Some(at) if now >= at + failures.patience => return false,
                Some(_) => {}
                None => failures.last = now,
            }
            is_owned(*key)
        });
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns the longest time for which a job has failed.
    pub(super) fn longest(&self) -> Duration {
        self.spans().max().unwrap_or_default()
    }

    /// Returns the time for which the jobs of all `owned` keys have failed.
    pub(super) fn all_for(&self, owned: usize) -> Duration {
        let shortest = self.spans().min().filter(|_| self.len() >= owned);
        shortest.unwrap_or_default()
    }

    fn spans(&self) -> impl Iterator<Item = Duration> {
        let all = self.0.values();
        all.map(|failures| failures.last - failures.first)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Lets the jobs of two keys fail three times, after attempts of this length. Returns the time of the last failure.
    fn failing(attempt: Duration) -> (FailingJobs, Instant) {
        let (mut jobs, mut now) = (FailingJobs::default(), Instant::now());
        for _ in 0..3 {
            let started = now + SECOND;
            now = started + attempt;
            jobs.handle_started(started, 1);
            jobs.handle_started(started, 2);
            jobs.expire(now, |_| true);
            jobs.handle_failed(now, 1, started);
            jobs.handle_failed(now, 2, started);
        }
        (jobs, now)
    }

    #[test]
    fn quick_and_slow_failures_add_up_until_a_job_outlasts_them() {
        for seconds in [0, 30, 127] {
            let (mut jobs, now) = failing(seconds * SECOND);
            assert_eq!(jobs.all_for(2), 2 * (seconds + 1) * SECOND);
            jobs.handle_started(now, 1);
            jobs.handle_started(now, 2);
            jobs.expire(now + (5 + 2 * seconds) * SECOND, |_| true);
            assert_eq!((jobs.len(), jobs.longest()), (0, Duration::ZERO));
        }
    }

    #[test]
    fn a_job_counts_as_failing_during_its_back_off() {
        let (mut jobs, now) = failing(Duration::ZERO);
        jobs.expire(now + 8 * SECOND, |_| true);
        assert_eq!(jobs.all_for(2), 10 * SECOND);
    }

    #[test]
    fn one_job_that_works_clears_the_member() {
        let (mut jobs, now) = failing(SECOND);
        assert_eq!(jobs.all_for(3), Duration::ZERO);
        jobs.handle_appended(1);
        assert_eq!(jobs.all_for(2), Duration::ZERO);
        assert_eq!(jobs.longest(), 4 * SECOND);
        jobs.expire(now, |key| key != 2);
        assert_eq!(jobs.len(), 0);
    }
}
