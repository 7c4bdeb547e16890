//! States that the members have saved on their disks. They survive a restart of all members in any order.
//!
//! A node that keeps such states starts no key while a member from before its restart is missing, because that member
//! may have the newest state. It tells the others whom it expects, so that a new member waits, too. The wait ends
//! when all are back, after [`ABSENCE_TIMEOUT`], or when an *established* member answers. That is one that has been in the
//! cluster for that long, or has seen another member stop: the states have lived on in that cluster.
//!
//! A saved state is also sent to the owner of its key, which may have started without it. If the cluster has kept running,
//! the sender says so first, because the state may then be an old copy.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use super::members::Members;
use super::send_queue::SendQueue;
use super::wire::Message;
use crate::membership::hint::MEMBERS_MAX;
use crate::membership::{Hint, NodeName, Phase, View};
use crate::timeouts::ABSENCE_TIMEOUT;

/// Interval at which a waiting node tells the members whom it expects.
const TELL_INTERVAL: Duration = Duration::from_secs(1);
/// The time for which a wait from before a restart lasts at least, after the start and after each member that joins. That
/// member may expect further ones, or know that the cluster has kept running.
const WAIT_MIN: Duration = Duration::from_secs(2);

/// This value says whether the states in the cluster descend from those on the disks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum History {
    #[default]
    Unknown,
    /// The cluster has kept running while a member stopped.
    Continued,
}

/// A change of the wait for other members.
#[must_use = "the keys have to follow the wait"]
pub(super) enum Wait {
    Unchanged,
    /// A member is missing, so the running claims end.
    Began,
    Ended,
    /// The wait has ended although a member is missing, which may have a state of any key.
    GivenUp,
}

/// The start of a node that keeps states on its disk.
#[derive(Default)]
pub(super) struct Restart {
    history: History,
    /// True until the caller has passed its saved states.
    is_loading: bool,
    /// True from the start until this node is established. Always false if it keeps no states.
    is_new: bool,
    /// The members that have to be in the view. Empty if the node does not wait.
    expected: BTreeSet<NodeName>,
    /// The time at which this node is established at the latest. `None` while it knows of no other member.
    until: Option<Instant>,
    /// The ends of the waits that an earlier process has begun, for members that have not been back since.
    earlier_waits: BTreeMap<NodeName, Instant>,
    tell_at: Option<Instant>,
    /// The time until which this node waits for any other member.
    alone_until: Option<Instant>,
}

impl Restart {
    pub(super) fn loading() -> Self {
        Restart {
            is_loading: true,
            is_new: true,
            ..Restart::default()
        }
    }

    pub(super) fn history(&self) -> History {
        self.history
    }

    pub(super) fn is_loading(&self) -> bool {
        self.is_loading
    }

    /// Returns true if no key may start.
    pub(super) fn is_waiting(&self) -> bool {
        self.is_loading || !self.expected.is_empty() || self.alone_until.is_some()
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.tell_at.into_iter().chain(self.alone_until).min()
    }

    pub(super) fn awaited(&self, members: &Members) -> impl Iterator<Item = &NodeName> {
        self.expected.iter().filter(|name| !members.contains(name))
    }

    /// Counts the waits of earlier processes, so that restarts cannot hold the keys for ever.
    pub(super) fn continue_waits(&mut self, now: Instant, before: &Hint) {
        for (name, waited) in before.waited() {
            let end = now + ABSENCE_TIMEOUT.saturating_sub(waited).max(WAIT_MIN);
            self.earlier_waits.insert(name.clone(), end);
        }
    }

    /// Returns true if the saved states were still missing.
    pub(super) fn end_loading(&mut self) -> bool {
        std::mem::take(&mut self.is_loading)
    }

    pub(super) fn wait_if_alone(&mut self, now: Instant, patience: Duration, members: &Members) {
        if self.is_new && members.others().is_empty() {
            self.alone_until = Some(now + patience);
        }
    }

    /// Ends the wait for any other member if the new view has one.
    pub(super) fn follow_view(&mut self, now: Instant, before: &View, view: &View) -> Wait {
        self.earlier_waits
            .retain(|name, _| view.member(name).is_none());
        let mut members = view.members().iter();
        if members.any(|member| before.member(&member.node.name).is_none()) {
            let ends = self.earlier_waits.values_mut();
            ends.for_each(|end| *end = (now + WAIT_MIN).max(*end));
        }
        let has_one_stopped = before.members().iter().any(|old| {
            let new = view.member(&old.node.name);
            old.phase != Phase::Joining
                && new.is_none_or(|new| new.node.incarnation != old.node.incarnation)
        });
        if has_one_stopped && !self.is_waiting() {
            return self.continue_history();
        }
        if self.is_new && view.members().len() > 1 {
            self.until.get_or_insert(now + ABSENCE_TIMEOUT);
            if self.alone_until.take().is_some() {
                return Wait::Ended;
            }
        }
        Wait::Unchanged
    }

    /// Ends the wait for the expected members if the new view allows it.
    pub(super) fn review(
        &mut self,
        now: Instant,
        members: &Members,
        queue: &mut SendQueue,
    ) -> Wait {
        if !self.is_new {
            return Wait::Unchanged;
        }
        if self.awaited(members).next().is_some() {
            self.tell_at = Some(now);
            return Wait::Unchanged;
        }
        self.tell(&members.others(), members, queue);
        self.end_wait()
    }

    /// Returns true once when the wait for any other member is over.
    #[must_use]
    pub(super) fn end_wait_alone(&mut self, now: Instant) -> bool {
        self.alone_until.take_if(|until| *until <= now).is_some()
    }

    /// Tells all members whom this node expects, or ends the wait if its time is over.
    pub(super) fn handle_timeout(
        &mut self,
        now: Instant,
        members: &Members,
        queue: &mut SendQueue,
    ) -> Wait {
        if self.tell_at.is_none_or(|at| at > now) {
            return Wait::Unchanged;
        }
        let wait = self.expire(now, members);
        if self.tell_at.is_some() {
            self.tell_at = Some(now + TELL_INTERVAL);
            self.tell(&members.others(), members, queue);
        }
        wait
    }

    /// Ends the wait if its time is over.
    pub(super) fn expire(&mut self, now: Instant, members: &Members) -> Wait {
        let is_over = |name| self.earlier_waits.get(name).is_some_and(|end| *end <= now);
        let is_one_missing = self.awaited(members).next().is_some();
        let are_waits_over = is_one_missing && self.awaited(members).all(is_over);
        if self.until.is_some_and(|until| until <= now) || are_waits_over {
            return self.establish(members);
        }
        Wait::Unchanged
    }

    /// Tells members whom this node expects. The message precedes all answers, so a claimant that has its answer also
    /// knows that it has to wait. It is also sent without names, because an established member answers it.
    pub(super) fn tell(&self, receivers: &[NodeName], members: &Members, queue: &mut SendQueue) {
        for to in receivers {
            if self.is_new && members.view().is_admitted(to) {
                queue.first(
                    to,
                    Message::Expected(self.awaited(members).cloned().collect()),
                );
            }
        }
    }

    /// Takes a member's word that the cluster has kept running. A node that is no longer new may be the source of that word.
    pub(super) fn handle_established(&mut self) -> Wait {
        match self.is_new {
            true => self.continue_history(),
            false => Wait::Unchanged,
        }
    }

    fn continue_history(&mut self) -> Wait {
        self.is_new = false;
        self.history = History::Continued;
        self.end_wait()
    }

    /// Adds members to wait for. Returns `None` if this node is established.
    pub(super) fn expect(
        &mut self,
        now: Instant,
        names: Vec<NodeName>,
        members: &Members,
    ) -> Option<Wait> {
        if !self.is_new {
            return None;
        }
        let room = MEMBERS_MAX - self.expected.len();
        let others = names.into_iter().filter(|name| name != members.me());
        self.expected.extend(others.take(room));
        if self.awaited(members).next().is_none() {
            return Some(self.end_wait());
        }
        self.until.get_or_insert(now + ABSENCE_TIMEOUT);
        self.tell_at.get_or_insert(now);
        Some(Wait::Began)
    }

    /// Stops waiting for members, whether or not they are back.
    fn establish(&mut self, members: &Members) -> Wait {
        let is_one_missing = self.awaited(members).next().is_some();
        self.is_new = false;
        let wait = self.end_wait();
        if is_one_missing { Wait::GivenUp } else { wait }
    }

    fn end_wait(&mut self) -> Wait {
        self.tell_at = None;
        if self.expected.is_empty() {
            return Wait::Unchanged;
        }
        self.expected.clear();
        Wait::Ended
    }
}
