//! States that the members have saved on their disks. They survive a restart of all members in any order.
//!
//! A node that keeps such states starts no key while a member from before its restart is missing, because that member
//! may have the newest state. It tells the others whom it expects, so that a new member waits, too. The wait ends
//! when all are back, after [`WAIT_MAX`], or when an *established* member answers. That is one that has been in the
//! cluster for that long, or has seen another member stop: the states have lived on in that cluster.
//!
//! A saved state is also sent to the owner of its key, which may have started without it.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::entry::{Held, Role, Source};
use super::machine::Handover;
use super::types::{STATE_BYTES_MAX, Version};
use super::wire::{AnswerKind, Message, StateCopy};
use crate::members::hint::MEMBERS_MAX;
use crate::{Hint, Key, NodeName, Phase, View};

/// The version of the protocol from which on members wait for each other and mark saved states.
const SINCE_VERSION: u8 = 3;
/// Longest time to wait for the members from before a restart. Pods that start together are up within this time.
const WAIT_MAX: Duration = Duration::from_secs(60);
/// Interval at which a waiting node tells the members whom it expects.
const TELL_INTERVAL: Duration = Duration::from_secs(1);

/// This value says whether the states in the cluster descend from those on the disks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum History {
    #[default]
    Unknown,
    /// The cluster has kept running while a member stopped.
    Continued,
}

/// The start of a node that keeps states on its disk.
#[derive(Default)]
pub(super) struct Restart {
    pub(super) history: History,
    /// True until the caller has passed its saved states.
    pub(super) is_loading: bool,
    /// True from the start until this node is established. Always false if it keeps no states.
    is_new: bool,
    /// The members that have to be in the view. Empty if the node does not wait.
    expected: BTreeSet<NodeName>,
    /// The time at which this node is established at the latest. `None` while it knows of no other member.
    until: Option<Instant>,
    tell_at: Option<Instant>,
    /// The time until which this node waits for any other member.
    alone_until: Option<Instant>,
    /// The keys whose states the caller has not saved yet. `None` if it saves none.
    unsaved: Option<BTreeSet<Key>>,
}

impl Restart {
    /// Returns true if no key may start.
    pub(super) fn is_waiting(&self) -> bool {
        self.is_loading || !self.expected.is_empty() || self.alone_until.is_some()
    }

    pub(super) fn saves_states(&self) -> bool {
        self.unsaved.is_some()
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.tell_at.into_iter().chain(self.alone_until).min()
    }

    /// Notes that the state of a key has changed.
    pub(super) fn note_change(&mut self, key: Key) {
        if let Some(unsaved) = &mut self.unsaved {
            unsaved.insert(key);
        }
    }
}

impl Handover {
    /// Announces that the members save the states of this group on their disks. Call it before the first view and the
    /// first message, with the members that this node saw before its restart.
    ///
    /// Until [`restore`](Handover::restore) is called, no key starts and the claims of others have to wait. After
    /// that, no key starts while one of these members, or one that another member expects, is missing: for at most a
    /// minute, and not at all if the cluster kept running while this node was away.
    pub fn expect_saved_states(&mut self, now: Instant, before: &Hint) {
        let unsaved = Some(BTreeSet::new());
        self.restart = Restart {
            is_loading: true,
            is_new: true,
            unsaved,
            ..Restart::default()
        };
        self.expect_members(now, before);
    }

    /// Adds members from before the restart, for a caller that reads them together with its states.
    pub(crate) fn expect_members(&mut self, now: Instant, before: &Hint) {
        if self.restart.is_new {
            self.expect(now, before.members().iter().map(|(name, _)| name.clone()));
        }
    }

    /// Passes all states from this node's disk, whoever owns their keys, as [`state`](Handover::state) returned them.
    /// Each key starts with the newest state that any member has. A key that has started without a state is started
    /// again if a saved one turns up.
    pub fn restore(
        &mut self,
        now: Instant,
        states: impl IntoIterator<Item = (Key, Version, Bytes)>,
    ) {
        for (key, version, state) in states {
            self.keep_saved(now, key, version, state);
        }
        if std::mem::take(&mut self.restart.is_loading) {
            self.place_all(now);
        }
    }

    /// Holds back all keys until another member is in the view, at most for `patience`. This is for a node that has
    /// found nobody at its addresses to join: it may be a new member that has started before those with saved states.
    /// The call has an effect only soon after [`expect_saved_states`](Handover::expect_saved_states).
    pub fn wait_if_alone(&mut self, now: Instant, patience: Duration) {
        if self.restart.is_new && self.others().is_empty() {
            self.restart.alone_until = Some(now + patience);
        }
    }

    /// Returns the next key whose [`state`](Handover::state) has changed, by this node or by a copy from another one.
    /// Keys are collected only after [`expect_saved_states`](Handover::expect_saved_states).
    pub fn poll_changed_state(&mut self) -> Option<Key> {
        self.restart.unsaved.as_mut()?.pop_first()
    }

    /// Returns the members from before a restart for which the keys of this node wait.
    pub fn awaited(&self) -> impl Iterator<Item = &NodeName> {
        self.restart
            .expected
            .iter()
            .filter(|name| self.view.member(name).is_none())
    }

    pub(super) fn keep_saved(&mut self, now: Instant, key: Key, version: Version, state: Bytes) {
        if state.len() > STATE_BYTES_MAX {
            self.stats.states_refused += 1;
        } else if !self.entries.get(&key).is_some_and(|entry| entry.acts()) {
            let copy = StateCopy {
                version,
                writer: self.me.clone(),
                state: Some(state),
            };
            self.keep_if_newer(
                now,
                key,
                Held {
                    copy,
                    source: Source::Saved,
                },
            );
            let (owner, successor) = self.placed(key);
            let entry = self.entry(now, key);
            if !entry.wanted {
                (entry.owner, entry.successor) = (owner, successor);
            }
            self.send_saved(now, key);
        }
    }

    /// Sends the state of an idle key to its owner, if it is from a disk.
    pub(super) fn send_saved(&mut self, now: Instant, key: Key) {
        let owner = self
            .entries
            .get(&key)
            .and_then(|entry| entry.owner.as_ref());
        if let Some(owner) = owner.filter(|owner| **owner != self.me)
            && self.idle_answer(owner, key) == AnswerKind::Saved
        {
            self.hand_to(now, &owner.clone(), key, AnswerKind::Saved);
        }
    }

    /// Returns how this node tells a member that it does not act on the key.
    pub(super) fn idle_answer(&self, to: &NodeName, key: Key) -> AnswerKind {
        let held = self.entries.get(&key).and_then(|entry| entry.copy.as_ref());
        let is_saved = held.is_some_and(|held| held.source == Source::Saved);
        if is_saved && self.view.understands(to, SINCE_VERSION) {
            AnswerKind::Saved
        } else {
            AnswerKind::Idle
        }
    }

    /// Ends the wait if the new view allows it.
    pub(super) fn follow_restart(&mut self, now: Instant, before: &View) {
        let view = self.view.clone();
        let has_one_stopped = before.members().iter().any(|old| {
            let new = view.member(&old.node.name);
            old.phase != Phase::Joining
                && new.is_none_or(|new| new.node.incarnation != old.node.incarnation)
        });
        if has_one_stopped && !self.restart.is_waiting() {
            return self.handle_established(now);
        }
        if !self.restart.is_new {
            return;
        }
        if view.members().len() > 1 {
            self.restart.until.get_or_insert(now + WAIT_MAX);
            if self.restart.alone_until.take().is_some() {
                self.place_all(now);
            }
        }
        if !self.do_all_understand(SINCE_VERSION) {
            self.establish(now);
        } else if self.awaited().next().is_none() {
            self.end_wait(now);
            self.others()
                .iter()
                .for_each(|name| self.tell_expected(name));
        } else {
            self.restart.tell_at = Some(now);
        }
    }

    /// Tells all members whom this node expects, or ends the wait if its time is over.
    pub(super) fn check_restart(&mut self, now: Instant) {
        if self
            .restart
            .alone_until
            .take_if(|until| *until <= now)
            .is_some()
        {
            self.place_all(now);
        }
        if self.restart.tell_at.is_none_or(|at| at > now) {
            return;
        }
        if self.restart.until.is_some_and(|until| until <= now) {
            return self.establish(now);
        }
        self.restart.tell_at = Some(now + TELL_INTERVAL);
        for name in self.others() {
            self.tell_expected(&name);
        }
    }

    /// Tells a member whom this node expects. The message precedes all answers, so a claimant that has its answer also
    /// knows that it has to wait. It is also sent without names, because an established member answers it.
    pub(super) fn tell_expected(&mut self, to: &NodeName) {
        if self.restart.is_new && self.view.understands(to, SINCE_VERSION) {
            let names = self.awaited().cloned().collect();
            self.outbox.first(to, Message::Expected(names));
        }
    }

    pub(super) fn handle_expected(&mut self, now: Instant, from: &NodeName, names: Vec<NodeName>) {
        if self.restart.until.is_some_and(|until| until <= now) {
            self.establish(now);
        }
        match self.restart.is_new {
            true => self.expect(now, names),
            false => self.outbox.first(from, Message::Established),
        }
    }

    pub(super) fn handle_established(&mut self, now: Instant) {
        (self.restart.is_new, self.restart.history) = (false, History::Continued);
        self.end_wait(now);
    }

    /// Stops waiting for members, whether or not they are back.
    fn establish(&mut self, now: Instant) {
        if self.awaited().next().is_some() {
            self.entries
                .values_mut()
                .for_each(|entry| entry.may_lack_state |= !entry.acts());
        }
        self.restart.is_new = false;
        self.end_wait(now);
    }

    fn expect(&mut self, now: Instant, names: impl IntoIterator<Item = NodeName>) {
        let room = MEMBERS_MAX - self.restart.expected.len();
        self.restart
            .expected
            .extend(names.into_iter().filter(|name| *name != self.me).take(room));
        if self.awaited().next().is_none() {
            return self.end_wait(now);
        }
        self.restart.until.get_or_insert(now + WAIT_MAX);
        self.restart.tell_at.get_or_insert(now);
        for key in self.claiming.clone() {
            self.set_role(now, key, Role::Idle);
        }
    }

    fn end_wait(&mut self, now: Instant) {
        self.restart.tell_at = None;
        if !std::mem::take(&mut self.restart.expected).is_empty() {
            self.place_all(now);
        }
    }
}
