//! [`Health`]: finds out whether this member stores and delivers in time, and whether others do better.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use alloy_wal::{Position, Watermarks};

use super::context::Context;
use super::types::{Action, Inability};
use crate::NodeName;

/// The time by which a sync may be late.
const SYNC_PATIENCE: Duration = Duration::from_secs(5);
/// The time without an answer after which the requests of a log that is behind count as failing.
const ANSWER_PATIENCE: Duration = Duration::from_secs(5);
/// The time for which requests have to fail before the keys move.
const FAILING_MAX: Duration = Duration::from_secs(20);
/// The age up to which a success of another member shows that the destination works. Members report one every 5 s.
const SUCCESS_AGE_MAX: Duration = Duration::from_secs(10);
/// The time in which a member that has come into view reports the successes that it had before.
const FIRST_REPORT_MAX: Duration = Duration::from_secs(6);
/// The time after which a member tries to deliver again although its probes fail. A destination may refuse only those.
const UNABLE_MAX: Duration = Duration::from_secs(3600);
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// The results of this member's requests.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Progress {
    /// A number that grows when the destination takes records, or refuses them for good.
    pub answers: u64,
    /// True if the last request has failed, and will be repeated.
    pub is_failing: bool,
    /// True if the log refuses records, because its disk is full or broken.
    pub is_unwritable: bool,
}

/// The state of this member's logs.
pub(super) struct Work {
    pub(super) has_records: bool,
    /// True if a log is behind, although nothing keeps it from being sent.
    pub(super) is_overdue: bool,
    /// True if records wait for those of other members.
    pub(super) is_held: bool,
    pub(super) wants_probes: bool,
}

/// The ability of this member to store and to deliver.
#[derive(Default)]
pub(super) struct Health {
    progress: Progress,
    overdue_since: Option<Instant>,
    /// The time since which records are held, and no request has been answered.
    held_since: Option<Instant>,
    failing_since: Option<Instant>,
    was_suspect: bool,
    unable_since: Option<Instant>,
    /// A position that is not synced yet, and the time by which it should be.
    sync_due: Option<(Position, Instant)>,
    is_slow: bool,
    successes: BTreeMap<NodeName, Successes>,
    probes: Probes,
}

/// The successes of another member.
struct Successes {
    count: u64,
    watched_since: Instant,
    grown_at: Option<Instant>,
}

#[derive(Default)]
struct Probes {
    /// The time of the probe that has no answer yet.
    sent: Option<Instant>,
    next: Option<Instant>,
    reached_since: Option<Instant>,
    answers: u64,
    has_failed: bool,
    has_new_failure: bool,
}

impl Health {
    pub(super) fn progress(&self) -> Progress {
        self.progress
    }

    pub(super) fn failing_since(&self) -> Option<Instant> {
        self.failing_since
    }

    pub(super) fn reached_since(&self) -> Option<Instant> {
        self.probes.reached_since
    }

    /// Returns a number that grows when the destination answers a request or a probe.
    pub(super) fn successes(&self) -> u64 {
        self.progress.answers + self.probes.answers
    }

    pub(super) fn has_probed(&self) -> bool {
        self.probes.next.is_some()
    }

    /// Returns true if a probe has failed since the last call.
    pub(super) fn take_failed_probe(&mut self) -> bool {
        std::mem::take(&mut self.probes.has_new_failure)
    }

    pub(super) fn is_able(&self) -> bool {
        self.failing_since.is_none() && !self.is_slow && !self.progress.is_unwritable
    }

    pub(super) fn inability(&self) -> Option<Inability> {
        match self.unable_since {
            Some(_) => Some(Inability::CannotDeliver),
            None => self.is_slow.then_some(Inability::SlowDisk),
        }
    }

    pub(super) fn set_progress(&mut self, progress: Progress) {
        if std::mem::replace(&mut self.progress, progress).answers != progress.answers {
            self.recover();
        }
    }

    pub(super) fn watch_syncs(&mut self, now: Instant, log: Watermarks, interval: Duration) {
        self.sync_due
            .take_if(|(position, _)| log.durable >= log.staged.min(*position));
        if self.sync_due.is_none() && log.durable < log.staged {
            self.sync_due = Some((log.staged, now + interval + SYNC_PATIENCE));
        }
        self.is_slow = self.sync_due.is_some_and(|(_, due)| now >= due);
    }

    pub(super) fn handle_probed(&mut self, now: Instant, is_answered: bool) {
        let probes = &mut self.probes;
        probes.sent = None;
        probes.next = Some(now + PROBE_INTERVAL);
        probes.answers += u64::from(is_answered);
        probes.has_failed = !is_answered;
        probes.has_new_failure = !is_answered;
        probes.reached_since = is_answered.then(|| probes.reached_since.unwrap_or(now));
        if is_answered && self.unable_since.is_some() {
            self.recover();
        }
    }

    /// Forgets the probe that will not be answered, because the logs are closed.
    pub(super) fn forget_probe(&mut self) {
        self.probes = Probes::default();
    }

    pub(super) fn advance(&mut self, context: &mut Context, work: &Work) {
        let now = context.now;
        self.overdue_since = work.is_overdue.then(|| self.overdue_since.unwrap_or(now));
        let is_stuck = self
            .overdue_since
            .is_some_and(|since| now >= since + ANSWER_PATIENCE);
        if work.has_records && (self.progress.is_failing || is_stuck) {
            self.failing_since.get_or_insert(now);
        } else if !work.has_records && self.unable_since.is_none() {
            self.failing_since = None;
        }
        let is_another_delivering = self.follow_others(context);
        let has_failed_long = self
            .failing_since
            .is_some_and(|since| now >= since + FAILING_MAX);
        // The next request may be minutes away, so a probe shows whether the destination is back for all.
        let is_suspect = has_failed_long && is_another_delivering;
        // Only a probe that fails after the other member's success counts.
        self.probes.has_failed &= std::mem::replace(&mut self.was_suspect, is_suspect);
        self.held_since = work.is_held.then(|| self.held_since.unwrap_or(now));
        let is_blocked = self.is_blocked(context);
        self.probe(
            context,
            work.wants_probes || is_blocked || is_suspect || self.unable_since.is_some(),
        );
        let is_hanging = self
            .probes
            .sent
            .is_some_and(|at| now >= at + ANSWER_PATIENCE);
        if is_suspect && (self.probes.has_failed || is_hanging) {
            self.unable_since.get_or_insert(now);
        }
        // Some member has to own the keys.
        if context
            .backlogs
            .present()
            .all(|(_, other)| other.has_given_up)
        {
            self.unable_since = None;
        } else if self
            .unable_since
            .is_some_and(|since| now >= since + UNABLE_MAX)
        {
            self.recover();
        }
    }

    /// Returns true if this member's records may all be waiting for a member that cannot deliver. That member hands over
    /// its backlog only if another one reports a success, so this one has to probe the destination.
    fn is_blocked(&self, context: &Context) -> bool {
        let has_waited = self
            .held_since
            .is_some_and(|since| context.now >= since + ANSWER_PATIENCE);
        has_waited && self.is_able() && context.backlogs.present().any(|(_, other)| !other.is_able)
    }

    fn recover(&mut self) {
        self.held_since = None;
        self.overdue_since = None;
        self.failing_since = None;
        self.unable_since = None;
    }

    /// Returns true if another member has delivered something lately.
    fn follow_others(&mut self, context: &Context) -> bool {
        if self.failing_since.is_none() {
            self.successes.clear();
            return false;
        }
        let now = context.now;
        self.successes
            .retain(|name, _| context.view.member(name).is_some());
        let mut is_another_delivering = false;
        for (name, standing) in context.backlogs.present() {
            let known = self.successes.entry(name.clone()).or_insert(Successes {
                count: standing.successes,
                watched_since: now,
                grown_at: None,
            });
            // After a restart the count begins anew.
            let has_grown =
                std::mem::replace(&mut known.count, standing.successes) < standing.successes;
            if has_grown && now >= known.watched_since + FIRST_REPORT_MAX {
                known.grown_at = Some(now);
            }
            let is_recent = known.grown_at.is_some_and(|at| now < at + SUCCESS_AGE_MAX);
            is_another_delivering |= standing.is_able && is_recent;
        }
        is_another_delivering
    }

    fn probe(&mut self, context: &mut Context, is_wanted: bool) {
        let probes = &mut self.probes;
        if !is_wanted {
            probes.reached_since = None;
            probes.has_failed = false;
        } else if probes.sent.is_none() && probes.next.is_none_or(|next| context.now >= next) {
            probes.sent = Some(context.now);
            context.actions.push_back(Action::Probe);
        }
    }
}
