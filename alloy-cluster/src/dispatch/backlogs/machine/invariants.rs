//! The checks of the invariants 1 and 3 in `backlogs/protocol.md`. They exist only with the feature `testing`, and take a time
//! that is linear in the members.

use std::collections::BTreeMap;
use std::time::Instant;

use super::{Backlogs, Other, Presence};
use crate::dispatch::backlogs::wire::Revision;
use crate::membership::NodeName;
use crate::sharding::Key;
use crate::timeouts::MEMBER_TIMEOUT;

/// The facts that the checks keep between two inputs.
#[derive(Default)]
pub(super) struct Checks {
    /// The last report of each member that is gone, and the end of the wait for it.
    absent: BTreeMap<NodeName, (Revision, Instant)>,
}

impl Backlogs {
    /// Checks invariant 1 for a record that has to wait.
    pub(super) fn check_held(&self, key: Key, time: u64) {
        let mut others = self.others.values();
        // While this node is cut off, the older records are its own.
        let has_older =
            others.any(|other| has_older(other, key, time)) || self.cut_off.holds(key, time);
        assert!(
            has_older || !self.is_ready(),
            "{}: backlogs invariant 1 (a record waits only for older ones of its key) is broken for key {key} at {time}",
            self.me
        );
    }

    /// Returns true if a living member is awaited, and has a record of the key that is older than `time`.
    #[cfg(feature = "wal")]
    pub(crate) fn has_older_on_living_member(&self, key: Key, time: u64) -> bool {
        self.others.values().any(|other| {
            matches!(other.presence, Presence::Present { .. }) && has_older(other, key, time)
        })
    }

    /// Checks invariant 3 after the waits were reviewed.
    pub(super) fn check_waits(&mut self, now: Instant) {
        let recovering_since = self.recovery.as_ref().map(|recovery| recovery.since);
        for since in self.starting_since.into_iter().chain(recovering_since) {
            self.check_end(now, &"the reports", Some(since + MEMBER_TIMEOUT));
        }
        let mut absent = BTreeMap::new();
        for (name, other) in &self.others {
            if !other.is_awaited || other.backlog.is_empty() {
                continue;
            }
            if let Presence::Absent { awaited_until, .. } = other.presence {
                self.check_end(now, name, Some(awaited_until));
                let before = self.checks.absent.get(name);
                assert!(
                    before.is_none_or(|(revision, until)| {
                        *revision != other.revision || awaited_until <= *until
                    }),
                    "{}: backlogs invariant 3 (every wait ends) is broken: the wait for {name} has grown",
                    self.me
                );
                absent.insert(name.clone(), (other.revision, awaited_until));
            } else if self.delivering_since.is_some() {
                self.check_end(now, name, self.awaited_until(other));
            }
        }
        self.checks.absent = absent;
    }

    /// Checks that a wait has an end which has not passed.
    fn check_end(&self, now: Instant, awaited: &dyn std::fmt::Display, end: Option<Instant>) {
        assert!(
            end.is_some_and(|end| now < end),
            "{}: backlogs invariant 3 (every wait ends) is broken: the wait for {awaited} has no end, or is overdue",
            self.me
        );
    }
}

fn has_older(other: &Other, key: Key, time: u64) -> bool {
    let oldest = other.backlog.oldest_of(key);
    other.is_awaited && oldest.is_some_and(|oldest| oldest < time)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::dispatch::backlogs::Backlog;
    use crate::dispatch::backlogs::wire::Absent;

    const WAIT: Duration = Duration::from_secs(60);

    /// Returns a node that waits for a member that is gone, and had a record of key 7 with the time 100.
    fn waiting(now: Instant) -> Backlogs {
        let mut backlogs = Backlogs::new(now, "a".into(), WAIT);
        backlogs.starting_since = None;
        let member = Absent {
            name: "b".into(),
            revision: backlogs.revision,
            awaited_for: WAIT,
            kept_for: WAIT,
            backlog: Backlog::new([(7, 100)], 1, 0),
        };
        backlogs.keep_absent(now, member, None);
        backlogs.review(now);
        assert!(!backlogs.may_send(7, 101));
        backlogs
    }

    #[test]
    #[should_panic(expected = "backlogs invariant 1")]
    fn a_wait_for_a_record_of_the_same_time_is_found() {
        waiting(Instant::now()).check_held(7, 100);
    }

    #[test]
    #[should_panic(expected = "the wait for b has no end, or is overdue")]
    fn a_wait_beyond_its_end_is_found() {
        let now = Instant::now();
        waiting(now).check_waits(now + WAIT);
    }

    #[test]
    #[should_panic(expected = "the wait for b has grown")]
    fn a_wait_that_begins_again_is_found() {
        let now = Instant::now();
        let mut backlogs = waiting(now);
        for other in backlogs.others.values_mut() {
            other.presence = Presence::Present { delivered_at: now };
        }
        backlogs.review(now + WAIT / 2);
    }
}
