//! [`Laggards`]: the other logs whose backlogs are older than one log's, and are catching up. Without I/O.
//!
//! Prometheus and Mimir refuse a sample that is an hour older than their newest one, whoever has sent that. So a log does
//! not run far ahead of another member's, or of one that this member has adopted.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use crate::sending::sample_times::Times;

/// The most time by which a request may be ahead of a laggard. The laggard's own lanes can be 30 minutes apart.
const LEAD_MS: i64 = 15 * 60 * 1000;
/// The age from which the stores refuse a sample. Waiting cannot save one that is this far behind what they have.
const REFUSED_MS: i64 = 60 * 60 * 1000;
/// The time in which a laggard has to catch up a little. It covers a back-off of 5 s and a report that is 5 s old.
pub(super) const PATIENCE: Duration = Duration::from_secs(15);
/// The fall of a lag that counts as catching up.
const CATCH_UP_MS: u64 = 1000;
/// The time between the samples of two checkpoints.
const CHECKPOINT_MS: i64 = 60_000;
/// The most checkpoints, which cover 68 hours.
const CHECKPOINTS_MAX: usize = 4096;

/// The other logs that are behind, by their names.
#[derive(Default)]
pub(super) struct Laggards {
    by_name: BTreeMap<String, Laggard>,
    /// The times of some records of this log. Reports have only stamps, and the samples of senders that catch up are
    /// older than these. So another log is taken to have the samples that this one had at the same stamp.
    checkpoints: VecDeque<Times>,
}

struct Laggard {
    oldest_stamp_ms: u64,
    lowest_lag_ms: u64,
    awaited_until: Instant,
}

impl Laggards {
    /// Notes a record of this log that is about to be sent.
    pub(super) fn handle_record(&mut self, times: Times) {
        let is_due = |last: &Times| {
            times.sample_ms.saturating_sub(last.sample_ms) >= CHECKPOINT_MS
                && times.stamp_ms >= last.stamp_ms
        };
        if self.checkpoints.back().is_none_or(is_due) {
            if self.checkpoints.len() == CHECKPOINTS_MAX {
                self.checkpoints.pop_front();
            }
            self.checkpoints.push_back(times);
        }
    }

    /// Sets the other logs with a backlog, each with the stamp of its oldest record. `now_ms` is the current stamp.
    pub(super) fn set_logs(&mut self, now: Instant, now_ms: u64, logs: Vec<(String, u64)>) {
        let mut before = std::mem::take(&mut self.by_name);
        for (name, oldest_stamp_ms) in logs {
            let lag_ms = now_ms.saturating_sub(oldest_stamp_ms);
            let is_no_nearer = |known: &Laggard| lag_ms + CATCH_UP_MS > known.lowest_lag_ms;
            let (lowest_lag_ms, awaited_until) = match before.remove(&name).filter(is_no_nearer) {
                Some(known) => (known.lowest_lag_ms, known.awaited_until),
                None => (lag_ms, now + PATIENCE),
            };
            let laggard = Laggard {
                oldest_stamp_ms,
                lowest_lag_ms,
                awaited_until,
            };
            self.by_name.insert(name, laggard);
        }
    }

    /// Forgets how the others have caught up, so that their time begins anew. No log can catch up in an outage.
    pub(super) fn restart(&mut self) {
        for laggard in self.by_name.values_mut() {
            laggard.lowest_lag_ms = u64::MAX;
        }
    }

    /// Returns true if a request with a sample of this time has to wait. The log with the oldest record never does.
    pub(super) fn holds(&self, now: Instant, sample_ms: i64, own: Progress) -> bool {
        self.by_name.values().any(|laggard| {
            let is_older = laggard.oldest_stamp_ms < own.oldest_stamp_ms;
            let theirs_ms = self.sample_at(laggard.oldest_stamp_ms);
            is_older
                && now < laggard.awaited_until
                && sample_ms.saturating_sub(theirs_ms) > LEAD_MS
                && own.newest_sent_ms.saturating_sub(theirs_ms) < REFUSED_MS
        })
    }

    /// Returns the time of the samples that this log has accepted at a stamp.
    fn sample_at(&self, stamp_ms: u64) -> i64 {
        let later = self
            .checkpoints
            .partition_point(|times| times.stamp_ms <= stamp_ms);
        let nearest = self.checkpoints.get(later.saturating_sub(1));
        let offset_ms = nearest.map_or(0, |times| {
            times.sample_ms.saturating_sub_unsigned(times.stamp_ms)
        });
        offset_ms.saturating_add_unsigned(stamp_ms)
    }
}

/// The place that a log has reached.
#[derive(Clone, Copy)]
pub(super) struct Progress {
    pub(super) oldest_stamp_ms: u64,
    /// The time of the newest sample that the endpoint has taken.
    pub(super) newest_sent_ms: i64,
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: u64 = 60_000;

    /// A log with three hours of backlog, and another one.
    struct Pair {
        laggards: Laggards,
        start: Instant,
    }

    impl Pair {
        fn new() -> Self {
            let (laggards, start) = (Laggards::default(), Instant::now());
            Pair { laggards, start }
        }

        /// Returns true if this log waits at its minute, so many seconds after the outage, with the other at that stamp.
        fn waits(&mut self, second: u64, own_minute: u64, other_ms: Option<u64>) -> bool {
            let now = self.start + Duration::from_secs(second);
            let logs = Vec::from_iter(other_ms.map(|stamp_ms| ("b".to_owned(), stamp_ms)));
            self.laggards
                .set_logs(now, 180 * MINUTE + 1000 * second, logs);
            let own = Progress {
                oldest_stamp_ms: own_minute * MINUTE,
                newest_sent_ms: ((own_minute - 1) * MINUTE) as i64,
            };
            self.laggards.holds(now, (own_minute * MINUTE) as i64, own)
        }
    }

    #[test]
    fn a_log_waits_only_between_its_lead_and_the_hour_of_the_store() {
        for (own_minute, waits) in [(5, false), (25, false), (26, true), (70, true), (71, false)] {
            let waited = Pair::new().waits(0, own_minute, Some(10 * MINUTE));
            assert_eq!(waited, waits, "{own_minute}");
        }
    }

    #[test]
    fn a_log_waits_only_for_one_that_catches_up() {
        // The other log delivers so many milliseconds of its backlog in a second.
        for (pace_ms, waits) in [(0, false), (500, false), (1000, false), (2000, true)] {
            let mut pair = Pair::new();
            let mut at = |second| pair.waits(second, 30, Some(second * pace_ms));
            assert!((0..15).all(&mut at), "{pace_ms}");
            assert!((15..100).all(|second| at(second) == waits), "{pace_ms}");
            assert!(!pair.waits(100, 30, None), "it is gone");
        }
    }

    #[test]
    fn the_time_of_an_outage_does_not_count() {
        let mut pair = Pair::new();
        assert!(pair.waits(0, 30, Some(0)) && !pair.waits(100, 30, Some(0)));
        pair.laggards.restart();
        assert!(pair.waits(101, 30, Some(0)) && !pair.waits(116, 30, Some(0)));
    }

    #[test]
    fn the_samples_of_senders_that_catch_up_are_compared_by_their_own_times() {
        let mut laggards = Laggards::default();
        let (now, now_ms) = (Instant::now(), 1000 * MINUTE);
        // Each second has brought the samples of a minute.
        let times = |second: u64| Times {
            sample_ms: (second * MINUTE) as i64,
            stamp_ms: now_ms + 1000 * second,
        };
        (0..180).for_each(|second| laggards.handle_record(times(second)));
        laggards.set_logs(now, now_ms, vec![("b".to_owned(), times(40).stamp_ms)]);
        for (second, waits) in [(55, false), (56, true)] {
            let own = Progress {
                oldest_stamp_ms: times(second).stamp_ms,
                newest_sent_ms: times(second - 1).sample_ms,
            };
            assert_eq!(laggards.holds(now, times(second).sample_ms, own), waits);
        }
    }
}
