//! The sender states of the members and the outcomes of copies, as the dispatcher uses them.

use std::time::{Duration, Instant};

use super::{Backlogs, COUNTS_INTERVAL, Presence};
use crate::dispatch::backlogs::Backlog;
use crate::dispatch::backlogs::sender_state::{CopyId, CopyOutcome, Ended, SenderState};
use crate::membership::NodeName;
use crate::sharding::Key;
use crate::timeouts::ANSWER_TIMEOUT;

impl Backlogs {
    /// Sets this node's sender state. Its numbers are reported only now and then, and only if another member needs them.
    pub(crate) fn set_sender_state(&mut self, now: Instant, mut sender_state: SenderState) {
        let is_wanted = self
            .present()
            .any(|(_, other)| !other.is_able || !other.logs.is_empty());
        // Earlier successes are reported as soon as a member fails. In a later report they would pass for new ones.
        if !is_wanted && let Some(old) = &self.sender_state {
            sender_state.successes = old.successes;
        }
        let due = match &self.sender_state {
            Some(old) if old.differs_only_in_numbers(&sender_state) => {
                let has_news = old.successes != sender_state.successes;
                (has_news || old.logs != sender_state.logs).then(|| now + COUNTS_INTERVAL)
            }
            // The first sender state has to reach the members together with the first backlog.
            _ => Some(self.peers.next_report),
        };
        self.sender_state = Some(sender_state);
        if let Some(due) = due {
            self.report_by(due);
        }
    }

    /// Sets whether the records that wait are about to stop all others of their log.
    pub(crate) fn set_pressed(&mut self, is_pressed: bool) {
        self.is_pressed = is_pressed;
    }

    /// Notes that this node has delivered records of a backlog that it has adopted.
    pub(crate) fn note_adopted_progress(&mut self, now: Instant) {
        self.awaited_progress_at = now;
    }

    /// Returns true if a member that is living or awaited has a record of the key that is older than `time`.
    pub(crate) fn has_older_elsewhere(&self, key: Key, time: u64) -> bool {
        self.others.values().any(|other| {
            let is_present = matches!(other.presence, Presence::Present { .. });
            (is_present || other.is_awaited) && other.backlog.precedes(key, time)
        })
    }

    /// Returns the members in the view that take part in copies.
    pub(crate) fn present(&self) -> impl Iterator<Item = (&NodeName, &SenderState)> {
        self.others.iter().filter_map(|(name, other)| {
            let is_present = matches!(other.presence, Presence::Present { .. });
            Some((name, other.sender_state.as_ref().filter(|_| is_present)?))
        })
    }

    /// Returns true if the member is in the view, and has reported that it takes no part in copies.
    pub(crate) fn has_withdrawn(&self, name: &NodeName) -> bool {
        self.others.get(name).is_some_and(|other| {
            matches!(other.presence, Presence::Present { .. }) && other.sender_state.is_none()
        })
    }

    /// Returns the sender states of the present members that answer, or have just reported. The others may be outdated.
    pub(crate) fn heard(&self, now: Instant) -> impl Iterator<Item = &SenderState> {
        self.present()
            .filter(move |(name, _)| self.is_heard(now, name))
            .map(|(_, other)| other)
    }

    /// Returns those of the members that answer which have a backlog, each with the time of its oldest record.
    pub(crate) fn oldest_of_heard(&self, now: Instant) -> impl Iterator<Item = (&NodeName, u64)> {
        let heard = self
            .present()
            .filter(move |(name, _)| self.is_heard(now, name));
        heard.filter_map(|(name, _)| {
            let times = self.others[name].backlog.keys().map(|(_, time)| time);
            Some((name, times.min()?))
        })
    }

    /// Returns true if the member answers, or has just reported.
    pub(crate) fn is_heard(&self, now: Instant, name: &NodeName) -> bool {
        let other = self.others.get(name);
        let sender_state = other.and_then(|other| other.sender_state.as_ref());
        !self.peers.is_silent(name)
            || sender_state.is_some_and(|other| now < other.read_at + ANSWER_TIMEOUT)
    }

    /// Returns true if the member has confirmed a report since it has come into the view. It has sent its own before that.
    pub(crate) fn has_confirmed(&self, name: &NodeName) -> bool {
        self.peers.has_confirmed(name)
    }

    /// Returns the incarnations of the members whose names come before this node's, also of absent ones, and then its own.
    pub(crate) fn incarnations_up_to_own(&self) -> impl Iterator<Item = u64> {
        let before = self.others.iter().take_while(|(name, _)| **name < self.me);
        let before = before.map(|(_, other)| other.revision.incarnation);
        before.chain([self.revision.incarnation])
    }

    /// Returns the copies without an outcome that this node should hold for members that are gone.
    pub(crate) fn expected_copies(&self) -> Vec<CopyId> {
        let mut expected = Vec::new();
        for other in self.others.values() {
            if let (Presence::Absent { .. }, Some(sender_state)) =
                (other.presence, &other.sender_state)
            {
                for (id, holder) in sender_state.copies() {
                    if *holder == self.me && self.outcomes.find(*id).is_none() {
                        expected.push(*id);
                    }
                }
            }
        }
        expected
    }

    /// Returns the latest time on the wall clock of a member, or the stamp of one with a backlog if that is later.
    pub(crate) fn latest_stamp(&self, now: Instant) -> u64 {
        let stamps = self.others.values().filter_map(|other| {
            let sender_state = other.sender_state.as_ref()?;
            Some(match other.is_awaited && !other.backlog.is_empty() {
                true => sender_state.stamp_at(now),
                false => sender_state.wall_at(now),
            })
        });
        stamps.max().unwrap_or(0)
    }

    /// Ends the wait of a node that has just started, because it is in no cluster.
    pub(crate) fn expect_no_members(&mut self) {
        self.starting_since = None;
    }

    /// Reports at once that this node has no backlog, and holds no copies.
    pub(crate) fn withdraw(&mut self, now: Instant) {
        self.sender_state = None;
        self.set_own(now, Backlog::default());
        self.report_by(now);
    }

    pub(crate) fn outcome(&self, id: CopyId) -> Option<CopyOutcome> {
        self.outcomes.find(id)
    }

    /// Returns the position of the original before which the holder of a copy has nothing to send.
    pub(crate) fn delivered_by_owner(&self, id: CopyId) -> u64 {
        self.outcomes.delivered(id)
    }

    /// Tells all members the outcome of a copy.
    pub(crate) fn publish(&mut self, now: Instant, id: CopyId, outcome: CopyOutcome) {
        self.publish_ended(now, id, outcome, 0);
    }

    /// Tells all members up to which position this node has delivered the original of a copy that has ended.
    pub(crate) fn publish_delivered(&mut self, now: Instant, id: CopyId, delivered: u64) {
        self.publish_ended(now, id, CopyOutcome::Cancelled, delivered);
    }

    fn publish_ended(&mut self, now: Instant, id: CopyId, outcome: CopyOutcome, delivered: u64) {
        let ended = Ended {
            outcome,
            delivered,
            kept_for: Duration::MAX,
        };
        if self.outcomes.keep(now, id, ended) {
            self.changes += 1;
            self.report_by(now);
            self.review(now);
        }
    }

    /// Ends the wait for a member that is gone, on all members. Returns false if it is not awaited.
    pub(crate) fn end_wait(&mut self, now: Instant, name: &NodeName) -> bool {
        let Some(other) = self.others.get_mut(name) else {
            return false;
        };
        let Presence::Absent { awaited_until, .. } = &mut other.presence else {
            return false;
        };
        let was_awaited = other.is_awaited && !other.backlog.is_empty();
        *awaited_until = now;
        self.review(now);
        self.report_by(now);
        was_awaited
    }
}
