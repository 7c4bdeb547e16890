//! Notices a backlog, and calculates when the log will be full.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

use crate::LogState;
use alloy_system::Fault;

/// The age of the oldest record from which a log has a backlog, beyond the time for which requests fill up.
const LATE: Duration = Duration::from_secs(15);
/// The time over which the growth is measured. It includes a scrape at the default interval.
const WINDOW: Duration = Duration::from_secs(70);

const GROWS: Fault = Fault::error(
    "Backlog grows",
    "the endpoint takes less data than arrives",
    "Repair the endpoint or make it faster, or send less. For remote write, keep `max_shards` above the metric shards_desired.",
)
.symptom();
const STAYS: Fault = Fault::warning(
    "Backlog",
    "data is delivered late",
    "Wait while the backlog shrinks. Otherwise check the endpoint, and the members for whose data it waits.",
)
.symptom();
const WAITS: Fault = Fault::warning(
    "Backlog",
    "the endpoint is not at fault: the data waits until other members have delivered older data of the same series",
    "Start the members that are gone with their volumes, or run `alloy cluster stop-waiting MEMBER`. Check the backlogs of the others.",
)
.symptom();
const FILES_WAIT: Fault = Fault::warning(
    "Backlog",
    "the endpoint is not at fault: lines of shared files wait, because members that may read them too do not answer",
    "Check the other members, and the network between them. The lines stay in the WAL.",
)
.symptom();

/// The reason why the records of a log are not delivered yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Hindrance {
    Endpoint,
    OtherMembers,
    /// Lines of shared files wait for an answer of other members.
    SilentMembers,
}

/// The recent sizes of a log's backlog, in bytes.
#[derive(Default)]
pub(crate) struct Backlog(VecDeque<(Instant, u64)>);

impl Backlog {
    /// Notes the state of the log, and describes its backlog if it has one. `deadline` is the time for which a request
    /// may wait to fill up.
    pub(crate) fn check(
        &mut self,
        log: &LogState,
        hindrance: Hindrance,
        deadline: Duration,
        now: Instant,
    ) -> Option<(Fault, String)> {
        self.0.retain(|(at, _)| now.duration_since(*at) <= WINDOW);
        let oldest = self.0.front().copied();
        self.0.push_back((now, log.lag_bytes));
        let (since, bytes_then) = oldest.filter(|_| log.lag > deadline.saturating_add(LATE))?;
        let behind = format!(
            "{} behind, with {} bytes",
            roughly(log.lag.as_secs()),
            log.lag_bytes
        );
        match hindrance {
            Hindrance::OtherMembers => return Some((WAITS, behind)),
            Hindrance::SilentMembers => return Some((FILES_WAIT, behind)),
            Hindrance::Endpoint => {}
        }
        if log.lag_bytes <= bytes_then {
            return Some((STAYS, behind));
        }
        let per_second =
            (log.lag_bytes - bytes_then) as f64 / now.duration_since(since).as_secs_f64();
        let left_s = log.limit_bytes.saturating_sub(log.lag_bytes) as f64 / per_second;
        // The growth of a minute says nothing about next week.
        if left_s > 7.0 * 86_400.0 {
            return Some((GROWS, behind));
        }
        Some((
            GROWS,
            format!(
                "{behind}; at this rate the WAL is full in {}",
                roughly(left_s as u64)
            ),
        ))
    }
}

fn roughly(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7200 => format!("{} min", seconds / 60),
        7200..172_800 => format!("{} h", seconds / 3600),
        _ => format!("{} days", seconds / 86_400),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backlog_that_grows_says_when_the_log_is_full() {
        let (mut backlog, start) = (Backlog::default(), Instant::now());
        let mut check = |second, lag_s, lag_bytes| {
            let lag = Duration::from_secs(lag_s);
            let log = LogState {
                lag,
                lag_bytes,
                limit_bytes: 63_000,
                ..LogState::default()
            };
            backlog.check(
                &log,
                Hindrance::Endpoint,
                Duration::from_secs(5),
                start + Duration::from_secs(second),
            )
        };
        assert_eq!(
            check(0, 900, 0),
            None,
            "old records at the start are no backlog yet"
        );
        assert_eq!(check(15, 15, 1500), None);
        let text = "30 s behind, with 3000 bytes; at this rate the WAL is full in 10 min";
        assert_eq!(check(30, 30, 3000), Some((GROWS, text.to_owned())));
        assert_eq!(check(95, 25, 2000).unwrap().0, STAYS);
        assert_eq!(check(100, 3, 100), None);
    }

    #[test]
    fn a_backlog_that_waits_for_other_members_does_not_blame_the_endpoint() {
        let (mut backlog, start) = (Backlog::default(), Instant::now());
        let faults = [30, 60].map(|second| {
            let lag = Duration::from_secs(second);
            let log = LogState {
                lag,
                lag_bytes: 100 * second,
                ..LogState::default()
            };
            let found = backlog.check(&log, Hindrance::OtherMembers, Duration::ZERO, start + lag);
            found.map(|(fault, _)| fault)
        });
        assert_eq!(faults, [None, Some(WAITS)]);
    }
}
