//! The keys of which several members have records: which backlogs hold them up, and which news their members need.

use std::collections::BTreeMap;
use std::time::Instant;

use super::{Backlogs, Other, Presence};
use crate::dispatch::backlogs::Backlog;
use crate::dispatch::backlogs::marks::Mark;
use crate::dispatch::backlogs::sender_state::CopyOutcome;
use crate::sharding::Key;

/// The time by which two members can accept their records of one slot apart, or by which their stamps can differ.
const SKEW_MS_MAX: u64 = 60_000;
/// The most marks in a report. They take 3.4 MB, and the others follow when these keys have left the backlog.
const MARKS_MAX: usize = 65_536;

impl Backlogs {
    /// Returns true if another member has reported undelivered records of the key.
    pub(crate) fn is_in_other_backlog(&self, key: Key) -> bool {
        let mut others = self.others.values();
        others.any(|other| self.holds_up(other, key, u64::MAX))
    }

    /// Returns true if a record with this time has to wait for the member.
    pub(super) fn holds_up(&self, other: &Other, key: Key, time: u64) -> bool {
        if !other.is_awaited || !other.backlog.precedes(key, time) {
            return false;
        }
        // A member that can read the records applies the mark itself, and reports those that are still useful.
        !self.is_overtaken(other, key) || self.is_within_reach(other)
    }

    /// Returns the keys of the member's backlog whose newer records have to wait, each with the time of its oldest record.
    pub(super) fn held_keys(&self, other: &Other) -> impl Iterator<Item = (Key, u64)> {
        let keys = other.backlog.keys();
        keys.filter(|(key, _)| self.holds_up(other, *key, u64::MAX))
    }

    /// Returns the keys of another backlog of which this node has reported newer records, each with the time of its oldest one.
    pub(super) fn awaited_keys(&self, backlog: &Backlog) -> impl Iterator<Item = (Key, u64)> {
        let own_oldest = |key| self.own.as_ref()?.oldest_of(key);
        let keys = backlog.keys();
        keys.filter(move |(key, time)| own_oldest(*key).is_some_and(|own| *time < own))
    }

    /// Returns true if a change of this node's backlog can end or begin the wait of another member.
    pub(super) fn is_urgent(&self, before: &Backlog, after: &Backlog) -> bool {
        if before.is_empty() != after.is_empty() || before.oldest.len() != after.oldest.len() {
            return true;
        }
        before.keys().zip(after.keys()).any(|(old, new)| {
            // Only dispatchers are sure to report the records that they hold.
            let is_progress = old.0 == new.0 && old.1 < new.1 && self.sender_state.is_some();
            old != new && (!is_progress || self.is_in_other_backlog(new.0))
        })
    }

    /// Returns true if this node has a mark or records of a key in this backlog.
    pub(super) fn has_news_for(&self, backlog: &Backlog) -> bool {
        let has_common_key = self
            .own
            .as_ref()
            .is_some_and(|own| own.keys().any(|(key, _)| backlog.oldest_of(key).is_some()));
        has_common_key || self.marks_for(backlog).next().is_some()
    }

    /// Returns the marks that may make records of other members late, or duplicates.
    pub(super) fn marks_for_others(&self) -> Vec<(Key, Mark)> {
        let mut marks = BTreeMap::new();
        for other in self.others.values().filter(|other| other.is_awaited) {
            marks.extend(self.marks_for(&other.backlog).take(MARKS_MAX - marks.len()));
        }
        marks.into_iter().collect()
    }

    /// Takes the marks of another member, except those of a clock that this node does not follow.
    pub(super) fn merge_marks(&mut self, now: Instant, marks: Vec<(Key, Mark)>) {
        let Some(own) = &self.sender_state else {
            return;
        };
        for (key, mark) in marks {
            if mark.stamp_ms <= own.stamp_at(now) + SKEW_MS_MAX {
                self.marks.merge(key, mark);
            }
        }
    }

    fn marks_for(&self, backlog: &Backlog) -> impl Iterator<Item = (Key, Mark)> {
        backlog.keys().filter_map(|(key, oldest_ms)| {
            let mark = self.marks.find(key)?;
            (mark.stamp_ms >= oldest_ms.saturating_sub(SKEW_MS_MAX)).then_some((key, *mark))
        })
    }

    /// Returns true if the key's mark has passed all records that the member has reported. A mark within their time can
    /// come from an old copy of their beginning, and then the endpoint still takes the rest.
    fn is_overtaken(&self, other: &Other, key: Key) -> bool {
        let (Some(mark), Some(oldest_ms)) = (self.marks.find(key), other.backlog.oldest_of(key))
        else {
            return false;
        };
        let sender_state = other.sender_state.as_ref();
        let span_ms = sender_state.map_or(0, |state| state.unadopted_span_ms(&self.outcomes));
        mark.stamp_ms >= oldest_ms.saturating_add(span_ms)
    }

    /// Returns true if the member is in the view, or a member that holds or has adopted a copy of its records.
    fn is_within_reach(&self, other: &Other) -> bool {
        let mut copies = other
            .sender_state
            .iter()
            .flat_map(|sender_state| sender_state.copies());
        matches!(other.presence, Presence::Present { .. })
            || copies.any(|(id, holder)| {
                self.view.member(holder).is_some()
                    && self.outcomes.find(*id) != Some(CopyOutcome::Cancelled)
            })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use super::*;
    use crate::dispatch::backlogs::sender_state::{LogSpan, SenderState};
    use crate::dispatch::backlogs::wire::{Absent, Revision};
    use crate::membership::{Member, Node, View};

    const WAIT: Duration = Duration::from_secs(60);

    fn ready(now: Instant) -> Backlogs {
        let mut backlogs = Backlogs::new(now, "a".into(), WAIT);
        backlogs.starting_since = None;
        backlogs
    }

    /// Returns the report of a member that had records of the keys 7 and 8 with the time 100.
    fn gone() -> Absent {
        Absent {
            name: "b".into(),
            revision: Revision {
                incarnation: 3,
                sequence: 1,
            },
            awaited_for: WAIT,
            kept_for: WAIT,
            backlog: Backlog::new([(7, 100), (8, 100)], 5, 0),
        }
    }

    /// Returns the sender state of a member whose records cover 10 s, and have the copy 1 on `holder`.
    fn with_copy(now: Instant) -> SenderState {
        let log = LogSpan {
            copy: Some((1, "holder".into())),
            records: 5,
            end: 5,
            span_ms: 10_000,
            uncopied_ms: 1000,
        };
        SenderState {
            stamp_ms: 0,
            read_at: now,
            is_able: true,
            has_given_up: false,
            is_only_probing: false,
            successes: 0,
            is_superseded: false,
            logs: vec![log],
            pace: None,
        }
    }

    #[test]
    fn a_mark_ends_the_wait_only_when_it_has_passed_the_whole_backlog() {
        let now = Instant::now();
        let may_send = |mark_ms, outcome: Option<CopyOutcome>| {
            let mut backlogs = ready(now);
            backlogs.keep_absent(now, gone(), Some(with_copy(now)));
            if let Some(outcome) = outcome {
                backlogs.publish(now, 1, outcome);
            }
            backlogs.marks.raise(7, mark_ms, 0);
            backlogs.may_send(7, 20_000)
        };
        for outcome in [None, Some(CopyOutcome::Cancelled)] {
            assert!(!may_send(100, outcome));
            assert!(!may_send(10_099, outcome));
            assert!(may_send(10_100, outcome));
        }
        // The holder has reported the records of this copy as its own, and is awaited for them.
        let adopted = Some(CopyOutcome::Adopted { end: 4 });
        assert!(!may_send(99, adopted));
        assert!(may_send(100, adopted));
    }

    #[test]
    fn a_restart_keeps_the_waits_but_brings_back_none_that_a_mark_has_ended() {
        let now = Instant::now();
        let mut before = ready(now);
        before.keep_absent(now, gone(), None);
        before.marks.raise(7, 200, 0);
        before.marks.raise(8, 50, 0);
        let mut after = ready(now);
        after.restore(now, &before.save(now));
        for backlogs in [before, after] {
            assert!(backlogs.may_send(7, 300));
            assert!(!backlogs.may_send(8, 300));
        }
    }

    #[test]
    fn a_saved_empty_report_outranks_an_earlier_backlog_but_no_later_one() {
        let now = Instant::now();
        for (sequence, may_send) in [(2, true), (0, false)] {
            let mut empty = gone();
            (empty.revision.sequence, empty.backlog) = (sequence, Backlog::default());
            let mut before = ready(now);
            before.keep_absent(now, empty, None);
            let mut after = ready(now);
            after.restore(now, &before.save(now));
            after.keep_absent(now, gone(), None);
            assert_eq!(after.may_send(7, 300), may_send);
        }
    }

    #[test]
    fn an_earlier_process_is_listed_only_while_records_wait_for_its_absent_holder() {
        let now = Instant::now();
        let sender_state = with_copy(now);
        let listed = |members: &[&str], seconds: u64| {
            let address = ([10, 0, 0, 1], 1).into();
            let member = |name: &&str| Member::new(Node::new(*name, address));
            let view = View::new(1, members.iter().map(member).collect());
            let mut backlogs = ready(now);
            backlogs.set_view(now, Arc::new(view));
            backlogs.keep_superseded(now, gone(), Some(&sender_state));
            backlogs.review(now + Duration::from_secs(seconds));
            let statuses = backlogs.statuses();
            Vec::from_iter(statuses.map(|status| (status.name, status.records, status.is_awaited)))
        };
        assert_eq!(listed(&["a", "b"], 21), [("b#3".into(), 5, true)]);
        assert_eq!(listed(&["a", "b"], 22), []);
        assert_eq!(listed(&["a", "b", "holder"], 0), []);
    }
}
