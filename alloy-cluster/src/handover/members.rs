//! [`Members`]: the membership as a handover sees it: the view, the interruptions of this node, and the members whose
//! rules differ.
//!
//! The other members may have taken over the keys of a node that was stalled or cut off. So that node stops its keys,
//! waits until its view has recovered, and claims them from all members.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::rules::Rules;
use super::send_queue::SendQueue;
use super::wire::Message;
use crate::membership::contact::VIEW_RECOVERY;
use crate::membership::{ClusterEvent, NodeName, PeerProblem, Phase, ProblemKind, View};

pub(super) struct Members {
    me: NodeName,
    view: Arc<View>,
    rules: Rules,
    other_rules: BTreeMap<NodeName, Rules>,
    /// The members that have claimed keys, although the view still has them as joining.
    joining_claimants: BTreeSet<NodeName>,
    /// The members whose last rules say that they answer leaders.
    answering_leaders: BTreeSet<NodeName>,
    reports: VecDeque<ClusterEvent>,
    interrupted_at: Option<Instant>,
    /// The time until which this node claims no keys after an interruption.
    recovered_at: Option<Instant>,
}

/// The difference between two views.
pub(super) struct ViewChange {
    pub(super) before: Arc<View>,
    pub(super) restarted: BTreeSet<NodeName>,
    pub(super) is_interrupted: bool,
}

impl Members {
    pub(super) fn new(me: NodeName, rules: Rules) -> Self {
        Members {
            me,
            view: Arc::new(View::new(0, Vec::new())),
            rules,
            other_rules: BTreeMap::new(),
            joining_claimants: BTreeSet::new(),
            answering_leaders: BTreeSet::new(),
            reports: VecDeque::new(),
            interrupted_at: None,
            recovered_at: None,
        }
    }

    pub(super) fn me(&self) -> &NodeName {
        &self.me
    }

    pub(super) fn view(&self) -> &Arc<View> {
        &self.view
    }

    pub(super) fn contains(&self, name: &NodeName) -> bool {
        self.view.member(name).is_some()
    }

    pub(super) fn is_other(&self, name: &NodeName) -> bool {
        *name != self.me && self.contains(name)
    }

    pub(super) fn others(&self) -> Vec<NodeName> {
        let names = self.view.members().iter().map(|member| &member.node.name);
        names.filter(|name| **name != self.me).cloned().collect()
    }

    /// Replaces the view. Returns `None` if the new one has no consequences.
    pub(super) fn set_view(&mut self, now: Instant, view: &Arc<View>) -> Option<ViewChange> {
        let before = std::mem::replace(&mut self.view, view.clone());
        let is_interrupted = view.interruptions > before.interruptions;
        if is_interrupted {
            self.interrupted_at = Some(now);
            self.recovered_at = Some(now + VIEW_RECOVERY);
        } else if view.digest() == before.digest() {
            return None;
        }
        let mut restarted = BTreeSet::new();
        for old in before.members() {
            if let Some(new) = view.member(&old.node.name)
                && new.node.incarnation != old.node.incarnation
            {
                restarted.insert(old.node.name.clone());
            }
        }
        self.other_rules
            .retain(|name, _| view.member(name).is_some() && !restarted.contains(name));
        self.answering_leaders
            .retain(|name| view.member(name).is_some() && !restarted.contains(name));
        self.joining_claimants
            .retain(|name| is_joining(view, name) && !restarted.contains(name));
        Some(ViewChange {
            before,
            restarted,
            is_interrupted,
        })
    }

    pub(super) fn note_claimant(&mut self, name: &NodeName) {
        if is_joining(&self.view, name) {
            self.joining_claimants.insert(name.clone());
        }
    }

    /// Returns true if a member takes keys, and the view does not show that yet.
    pub(super) fn has_joining_claimant(&self) -> bool {
        !self.joining_claimants.is_empty()
    }

    pub(super) fn was_interrupted_within(&self, now: Instant, time: Duration) -> bool {
        self.interrupted_at.is_some_and(|at| now < at + time)
    }

    /// Returns the end of the wait after an interruption, while that wait lasts.
    pub(super) fn recovered_at(&self) -> Option<Instant> {
        self.recovered_at
    }

    /// Returns true once when the view has had time to recover from an interruption.
    #[must_use]
    pub(super) fn end_recovery(&mut self, now: Instant) -> bool {
        self.recovered_at.take_if(|at| *at <= now).is_some()
    }

    /// Returns the message with this node's rules, if the member is admitted.
    pub(super) fn rules_for(&self, name: &NodeName) -> Option<Message> {
        self.view
            .is_admitted(name)
            .then_some(Message::Rules(self.rules))
    }

    #[cfg(all(feature = "tokio", feature = "wal"))]
    pub(super) fn set_mode(&mut self, mode: u8) {
        self.rules.mode = mode;
    }

    /// Replaces the hashes of the sharder and the options.
    #[cfg(feature = "tokio")]
    pub(super) fn set_hashes(&mut self, rules: Rules) {
        (self.rules.sharder, self.rules.options) = (rules.sharder, rules.options);
    }

    #[cfg(any(feature = "tokio", feature = "testing"))]
    pub(super) fn answer_leaders(&mut self) {
        self.rules.answers_leaders = true;
    }

    pub(super) fn answers_leaders(&self, name: &NodeName) -> bool {
        self.answering_leaders.contains(name)
    }

    pub(super) fn handle_rules(&mut self, from: &NodeName, theirs: Rules, queue: &mut SendQueue) {
        if theirs.answers_leaders {
            self.answering_leaders.insert(from.clone());
        }
        if theirs.agree_with(self.rules) {
            self.other_rules.remove(from);
        } else if self.other_rules.insert(from.clone(), theirs) != Some(theirs)
            && let Some(problem) = self.problem_with(from, theirs)
        {
            self.reports.push_back(ClusterEvent::Problem(problem));
            // The other member may have nothing to claim from this one.
            queue.message(from, Message::Rules(self.rules));
        }
    }

    pub(super) fn poll_report(&mut self) -> Option<ClusterEvent> {
        self.reports.pop_front()
    }

    pub(super) fn problems(&self) -> Vec<PeerProblem> {
        self.other_rules
            .iter()
            .filter_map(|(name, theirs)| self.problem_with(name, *theirs))
            .collect()
    }

    fn problem_with(&self, name: &NodeName, theirs: Rules) -> Option<PeerProblem> {
        let kind = match theirs.sharder == self.rules.sharder {
            true if theirs.options == self.rules.options => ProblemKind::OtherMode,
            true => ProblemKind::OtherOptions,
            false => ProblemKind::OtherSharder,
        };
        Some(PeerProblem {
            name: Some(name.clone()),
            address: self.view.address(name)?,
            kind,
        })
    }
}

fn is_joining(view: &View, name: &NodeName) -> bool {
    view.member(name)
        .is_some_and(|member| member.phase == Phase::Joining)
}
