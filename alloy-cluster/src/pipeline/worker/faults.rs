//! [`Faults`]: the last error of each key that runs here, and the back-off of its job.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rand::TryRng;
use rand::rngs::SysRng;

use crate::sharding::Key;

/// The shortest pause before a job starts again. It doubles with each failure in a row, and chance adds up to as much again.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// The longest pause. A source that has returned waits no longer for its jobs.
const PAUSE_MAX: Duration = Duration::from_secs(8);

/// The faults of at most all keys of this member.
#[derive(Default)]
pub(super) struct Faults(HashMap<Key, Fault>);

struct Fault {
    error: Arc<str>,
    at: Instant,
    /// The last pause without its random part, or zero if the job has worked since.
    backoff: Duration,
}

impl Faults {
    pub(super) fn note_error(&mut self, now: Instant, key: Key, error: Arc<str>) {
        let backoff = self
            .0
            .get(&key)
            .map_or(Duration::ZERO, |fault| fault.backoff);
        let fault = Fault {
            error,
            at: now,
            backoff,
        };
        self.0.insert(key, fault);
    }

    /// Notes that a job has saved a state or appended records, so that its next failure is a first one.
    pub(super) fn note_progress(&mut self, key: Key) {
        if let Some(fault) = self.0.get_mut(&key) {
            fault.backoff = Duration::ZERO;
        }
    }

    /// Returns the pause before the next start of a job that has failed after running for this time.
    pub(super) fn back_off(&mut self, key: Key, ran_for: Duration) -> Duration {
        if ran_for >= PAUSE_MAX {
            self.note_progress(key);
        }
        let fault = self.0.get_mut(&key).expect("its error was noted");
        fault.backoff = (fault.backoff * 2).clamp(PAUSE_MIN, PAUSE_MAX / 2);
        // Jobs that have failed together must not all return at the same moment.
        let chance = f64::from(SysRng.try_next_u32().unwrap_or(0)) / f64::from(u32::MAX);
        fault.backoff.mul_f64(1.0 + chance)
    }

    pub(super) fn last_error(&self, key: Key) -> Option<(Instant, String)> {
        let fault = self.0.get(&key)?;
        Some((fault.at, fault.error.to_string()))
    }

    pub(super) fn forget(&mut self, key: Key) {
        self.0.remove(&key);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn fail(faults: &mut Faults, key: Key, ran_for_seconds: u64) -> Duration {
        faults.note_error(Instant::now(), key, "refused".into());
        faults.back_off(key, Duration::from_secs(ran_for_seconds))
    }

    fn assert_between(pause: Duration, seconds: f64) {
        let range = seconds..=2.0 * seconds;
        assert!(range.contains(&pause.as_secs_f64()), "{pause:?}");
    }

    #[test]
    fn the_pause_doubles_until_the_job_works_or_runs_for_long() {
        let mut faults = Faults::default();
        for seconds in [1.0, 2.0, 4.0, 4.0] {
            assert_between(fail(&mut faults, 7, 0), seconds);
        }
        assert_between(fail(&mut faults, 7, 8), 1.0);
        assert_between(fail(&mut faults, 7, 0), 2.0);
        faults.note_progress(7);
        assert_between(fail(&mut faults, 7, 0), 1.0);
    }

    #[test]
    fn jobs_that_fail_together_return_at_different_times() {
        let mut faults = Faults::default();
        let pauses = (0..500).map(|key| fail(&mut faults, key, 0));
        let tenths = BTreeSet::from_iter(pauses.map(|pause| pause.as_millis() / 100));
        assert!(tenths.len() >= 10, "{tenths:?}");
    }
}
