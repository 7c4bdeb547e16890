//! The checks of the invariants 2 to 4 in `dispatcher/protocol.md`, and of invariant 2 in `backlogs/protocol.md`. They exist only
//! with the feature `testing`, and run after each call of [`Dispatcher::advance`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use alloy_wal::Position;

use super::Dispatcher;
use crate::dispatch::backlogs::sender_state::{CopyId, CopyOutcome};
use crate::dispatch::dispatcher::copier::Stage;
use crate::dispatch::dispatcher::stamps::{LEAD_MS_MAX, TOLERANCE_MS};
use crate::dispatch::dispatcher::types::{
    Action, CopyName, HandedOver, LogName, OpenLog, RecordHead,
};
use crate::timeouts::CONFIRM_TIMEOUT;

/// The number of records in the gates that a step checks on average. Fuller gates are checked less often, so the cost of
/// a step does not grow with them.
const RECORDS_PER_STEP: u64 = 8;

/// The facts that the checks keep between two steps.
#[derive(Default)]
pub(super) struct Checks {
    /// The copies of this member's logs that count as adopted.
    adopted: BTreeSet<CopyId>,
    /// The copies that this member adopts, until it says so, each with the time of the first report that has its records.
    adopting: BTreeMap<CopyName, Option<Instant>>,
    /// The time and the stamp of the last step.
    stamped: Option<(Instant, u64)>,
    /// The number of steps until the gates are checked again.
    steps_left: u64,
}

/// The facts from before a step that its checks need.
pub(super) struct Before {
    actions: usize,
    latest_stamp_ms: u64,
    is_announced: bool,
    awaited_until: Option<Instant>,
    /// The adopted logs, each with its end.
    adopted: BTreeMap<CopyName, (OpenLog, Position)>,
}

impl Dispatcher {
    /// Panics if the parts of the dispatcher contradict each other. The time is linear in the records that are read.
    #[doc(hidden)]
    pub fn check_invariants(&self) {
        for (name, log) in &self.logs {
            log.gate.check_invariants();
            assert!(
                !log.is_paused() || log.gate.last_read().is_none(),
                "{name:?} is read while it is paused"
            );
            let is_also_copy =
                matches!(name, LogName::Adopted(copy) if self.copies.contains(copy.id));
            assert!(!is_also_copy, "{name:?} is also a copy");
        }
    }

    pub(super) fn before_step(&self) -> Before {
        let mut adopted = BTreeMap::new();
        for (name, log) in &self.logs {
            if let LogName::Adopted(copy) = name {
                adopted.insert(*copy, (log.log.clone(), log.log.end()));
            }
        }
        Before {
            actions: self.context.actions.len(),
            latest_stamp_ms: self.context.backlogs.latest_stamp(self.context.now),
            is_announced: self.context.backlogs.is_announced(),
            awaited_until: self.reports.awaited_until(),
            adopted,
        }
    }

    pub(super) fn check_step(&mut self, before: &Before) {
        self.check_adopted_copies();
        self.check_forgetting(before);
        self.check_own_adoptions(before);
        self.check_stamps(before);
        self.check_announcement(before);
        if let Some(left) = self.checks.steps_left.checked_sub(1) {
            self.checks.steps_left = left;
            return;
        }
        self.check_invariants();
        let gates = self.logs.values().map(|log| &log.gate);
        let records = gates.map(|gate| gate.sent().count() as u64 + gate.held_records());
        self.checks.steps_left = records.sum::<u64>() / RECORDS_PER_STEP;
    }

    /// Checks invariant 4 for a record that may be sent in its order.
    pub(super) fn check_sent(&self, name: LogName, head: &RecordHead) {
        let (key, stamp_ms) = (head.flow.key, self.logs[&name].rank_ms(head));
        let others = self.logs.iter().filter(|(other, _)| **other != name);
        let awaited = others.filter(|(_, log)| log.is_awaited);
        let mut oldest = awaited.filter_map(|(_, log)| log.backlog()?.oldest_of(key));
        let backlogs = &self.context.backlogs;
        assert!(
            oldest.all(|oldest_ms| oldest_ms >= stamp_ms)
                && !backlogs.has_older_on_living_member(key, stamp_ms),
            "{}: dispatcher invariant 4 (records are ordered by their stamps) is broken: {head:?} of {name:?} overtakes an older record",
            self.context.me
        );
    }

    /// Checks invariant 2: a copy counts as adopted only after its holder has said so, and that is never taken back.
    fn check_adopted_copies(&mut self) {
        let mut adopted = BTreeSet::new();
        for made in self.logs.values().flat_map(|log| log.copier.made()) {
            let was_adopted = self.checks.adopted.contains(&made.id);
            let outcome = self.context.backlogs.outcome(made.id);
            let holds = match (made.stage, outcome) {
                (Stage::Current | Stage::Earlier, _) => !was_adopted,
                (Stage::Adopted(records, _), Some(CopyOutcome::Adopted { end })) => {
                    records.end <= end
                }
                (Stage::Adopted(..), Some(CopyOutcome::Cancelled)) => false,
                // Outcomes are forgotten after a week.
                (Stage::Adopted(..), None) => was_adopted,
            };
            assert!(
                holds,
                "{}: dispatcher invariant 2 (only the holder declares an adoption, and for good) is broken: {made:?} has the outcome {outcome:?}",
                self.context.me
            );
            if matches!(made.stage, Stage::Adopted(..)) {
                adopted.insert(made.id);
            }
        }
        self.checks.adopted = adopted;
    }

    /// Checks invariant 2 for the new actions that make the caller forget records.
    fn check_forgetting(&self, before: &Before) {
        for action in self.context.actions.range(before.actions..) {
            let is_safe = match action {
                Action::Release { log, records } => self.are_elsewhere(*log, *records),
                Action::RemoveLog(copy) => {
                    let (log, end) = &before.adopted[copy];
                    log.next_undelivered(0) >= *end
                }
                _ => true,
            };
            assert!(
                is_safe,
                "{}: dispatcher invariant 2 (records are forgotten only when adopted or delivered) is broken by {action:?}",
                self.context.me
            );
        }
    }

    /// Returns true if another member has adopted these records, or has delivered their originals.
    fn are_elsewhere(&self, name: LogName, records: HandedOver) -> bool {
        if let LogName::Adopted(copy) = name
            && let Some(first) = copy.first
            && first + records.end <= self.context.backlogs.delivered_by_owner(copy.id)
        {
            return true;
        }
        let log = self.logs.get(&name);
        let mut made = log.into_iter().flat_map(|log| log.copier.made());
        made.any(|made| matches!(made.stage, Stage::Adopted(adopted, _) if adopted == records))
    }

    /// Checks invariant 3: this member announces an adoption only after the members have confirmed a report with its
    /// records, or have had the time for that.
    fn check_own_adoptions(&mut self, before: &Before) {
        let (now, backlogs) = (self.context.now, &self.context.backlogs);
        let is_published = |id| matches!(backlogs.outcome(id), Some(CopyOutcome::Adopted { .. }));
        for action in self.context.actions.range(before.actions..) {
            if let Action::Adopt(copy) = action
                && !is_published(copy.id)
            {
                self.checks.adopting.insert(*copy, None);
            }
        }
        self.checks.adopting.retain(|copy, reported_at| {
            let Some(log) = self.logs.get(&LogName::Adopted(*copy)) else {
                return self.copies.contains(copy.id);
            };
            let was_confirmed = reported_at.is_some() && before.is_announced;
            *reported_at = reported_at.or(log.backlog().map(|_| now));
            let is_known = reported_at.is_some_and(|at| {
                was_confirmed || backlogs.is_announced() || now >= at + CONFIRM_TIMEOUT
            });
            assert!(
                is_known || !is_published(copy.id),
                "{}: dispatcher invariant 3 (the members learn of adopted records first) is broken for copy {copy}",
                self.context.me
            );
            !is_published(copy.id)
        });
    }

    /// Checks invariant 4: the clock does not go back, and is not behind that of a member with a backlog.
    fn check_stamps(&mut self, before: &Before) {
        let now = self.context.now;
        let stamp_ms = self.stamps.stamp(now);
        let (last_at, last_ms) = self.checks.stamped.unwrap_or((now, 0));
        self.checks.stamped = Some((now, stamp_ms));
        // The lead falls while time passes, so it may have been at its limit since the last step.
        let elapsed_ms = now.saturating_duration_since(last_at).as_millis() as u64;
        let is_at_limit = self.stamps.lead_ms() + elapsed_ms + TOLERANCE_MS >= LEAD_MS_MAX;
        let earliest_ms = last_ms.max(before.latest_stamp_ms);
        assert!(
            stamp_ms + TOLERANCE_MS >= earliest_ms || is_at_limit || now < last_at,
            "{}: dispatcher invariant 4 (the clock follows the latest stamp) is broken: {stamp_ms} follows its own {last_ms} and another member's {}",
            self.context.me,
            before.latest_stamp_ms
        );
    }

    /// Checks invariant 2 of the backlogs: a key that moves waits for a confirmation only for a limited time.
    fn check_announcement(&self, before: &Before) {
        let now = self.context.now;
        let Some(until) = self.reports.awaited_until() else {
            return;
        };
        let is_limited = before.awaited_until == Some(until) || until <= now + CONFIRM_TIMEOUT;
        assert!(
            now < until && is_limited,
            "{}: backlogs invariant 2 (moves of keys do not wait) is broken: an announcement waits too long",
            self.context.me
        );
    }
}
