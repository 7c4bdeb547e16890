//! Claims, by which a key changes its owner: which members are asked, what they answer, when to
//! start without an answer.
//!
//! The new owner asks the previous owner if it is alive. If the previous owner is gone, its successor has the
//! copy of the state and is asked instead. If this node is that successor, it asks nobody.
//!
//! The new owner asks all members if no previous owner is known, because this node or the key is new. It also
//! does so if the previous owner answers that it does not act on the key, because that member may have passed the
//! key on in a view that this node has not seen, and if the successor has no copy or one from a member that is alive.
//! Members without the key answer at once, so asking all members takes one round trip.

use std::time::Instant;

use super::entry::{Held, Role, Source};
use super::machine::{Handover, REMIND_INTERVAL, TICK};
use super::types::{Event, Origin, Version};
use super::wire::{Answer, AnswerKind, StateCopy};
use crate::{Key, NodeName, Phase};

/// A claim that waits for answers.
pub(super) struct Claim {
    pub(super) waiting: Vec<NodeName>,
    /// All members that have been asked.
    told: Vec<NodeName>,
    asked: Asked,
    deadline: Instant,
    give_up: Instant,
    resend_at: Instant,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Asked {
    /// The previous owner was asked. If it is idle, all other members are asked next.
    OwnerBefore,
    /// The successor, which has the copy of an owner that is gone, was asked.
    Successor,
    Everybody,
}

/// The answer to the question whether all members that could know a state have answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Knowledge {
    Certain,
    Uncertain,
}

impl Handover {
    /// Evaluates one key under the current view and the current set of keys.
    pub(super) fn place(&mut self, now: Instant, key: Key) {
        let (owner, successor) = self.placed(key);
        let phase = self.phase();
        let is_last = (owner.is_none() || self.is_retired()) && self.is_last();
        let is_on_hold = self.is_on_hold();
        let is_deleted = self.eligibility.deleted.contains(&key);
        let me = self.me.clone();
        let entry = self.entry(now, key);
        let keeper_before = entry.keeper(&me).cloned();
        let owner_before = std::mem::replace(&mut entry.owner, owner.clone());
        let successor_before = std::mem::replace(&mut entry.successor, successor);
        let keeper_changed = entry.keeper(&me) != keeper_before.as_ref();
        let is_mine = entry.wanted && phase == Phase::Active && owner.as_ref() == Some(&me);
        match &entry.role {
            Role::Acting => {
                // A key of another member continues until that member claims it, which it does not for a deleted key.
                let must_stop = if is_mine {
                    entry.is_in_doubt
                } else {
                    is_deleted
                };
                if !entry.wanted || phase == Phase::Joining || is_last || must_stop {
                    self.stop(now, key, None);
                } else if is_mine {
                    entry.misplaced_since = None;
                    self.misplaced.remove(&key);
                } else {
                    self.misplace(now, key);
                }
                if keeper_changed {
                    self.replicas.forget_key(key);
                    self.mark_changed(now, key);
                }
            }
            Role::Stopping { .. } => {}
            Role::Claiming(_) if is_mine => self.follow_view(now, key),
            Role::Claiming(_) => {
                self.set_role(now, key, Role::Idle);
                self.answer_early_claim(key);
            }
            Role::Idle if is_mine && !is_on_hold => {
                self.begin(now, key, owner_before, successor_before)
            }
            Role::Idle => {
                self.answer_early_claim(key);
                if owner != owner_before {
                    self.send_saved(now, key);
                }
            }
        }
    }

    /// Marks a key that now belongs to another member. This node continues to act on it until the new owner
    /// claims it.
    fn misplace(&mut self, now: Instant, key: Key) {
        let entry = self.entry(now, key);
        entry.misplaced_since.get_or_insert(now);
        let owner = entry.owner.clone();
        let early = entry.wanted_by.take().map(|name| *name);
        self.misplaced.insert(key);
        if early.is_some() && early == owner {
            self.stop(now, key, early);
            return;
        }
        if let Some(owner) = owner {
            self.outbox.acting(&owner, key);
        }
        self.remind_at.get_or_insert(now + REMIND_INTERVAL);
    }

    pub(super) fn remind_owners(&mut self, now: Instant) {
        for key in &self.misplaced {
            if let Some(owner) = &self.entries[key].owner {
                self.outbox.acting(owner, *key);
            }
        }
        if !self.misplaced.is_empty() {
            self.remind_at = Some(now + REMIND_INTERVAL);
        }
    }

    /// Starts to own a key by asking the members that may act on it or have its state.
    fn begin(
        &mut self,
        now: Instant,
        key: Key,
        owner: Option<NodeName>,
        successor: Option<NodeName>,
    ) {
        if owner
            .as_ref()
            .is_some_and(|owner| self.view.member(owner).is_none())
        {
            self.entry(now, key).may_lack_state = true;
        }
        let trusts_copy = self.trusts_copies(now) && !self.has_living_writer(key);
        let lives = |name: &NodeName| self.view.member(name).is_some();
        let (waiting, asked) = match (owner, successor) {
            (Some(owner), _) if owner != self.me && lives(&owner) => {
                (vec![owner], Asked::OwnerBefore)
            }
            (Some(owner), Some(successor)) if owner != self.me && trusts_copy => {
                if successor == self.me && self.has_copy(key) {
                    return self.start(now, key, Knowledge::Uncertain);
                }
                match successor != self.me && lives(&successor) {
                    true => (vec![successor], Asked::Successor),
                    false => (self.others(), Asked::Everybody),
                }
            }
            _ => (self.others(), Asked::Everybody),
        };
        self.claim(now, key, waiting, asked);
    }

    /// Returns false if the owner that is gone has sent no copy. It may have been the owner only in this node's view.
    fn has_copy(&self, key: Key) -> bool {
        self.entries
            .get(&key)
            .is_some_and(|entry| entry.copy.is_some())
    }

    /// Returns true if the key's state is from another member that is alive. That member may still act on the key,
    /// because the owner may have died before it claimed it.
    fn has_living_writer(&self, key: Key) -> bool {
        let Some(held) = self.entries.get(&key).and_then(|entry| entry.copy.as_ref()) else {
            return false;
        };
        held.copy.writer != self.me && self.view.member(&held.copy.writer).is_some()
    }

    pub(super) fn others(&self) -> Vec<NodeName> {
        let names = self.view.members().iter().map(|member| &member.node.name);
        names.filter(|name| **name != self.me).cloned().collect()
    }

    fn claim(&mut self, now: Instant, key: Key, waiting: Vec<NodeName>, asked: Asked) {
        if waiting.is_empty() {
            return self.start(now, key, Knowledge::Certain);
        }
        for name in &waiting {
            self.tell_expected(name);
            self.outbox.claim(name, key);
        }
        let claim = Claim {
            told: waiting.clone(),
            waiting,
            asked,
            deadline: now + self.options.claim_timeout,
            give_up: now + self.options.claim_patience,
            resend_at: now + self.options.resend_interval,
        };
        self.set_role(now, key, Role::Claiming(Box::new(claim)));
        self.tick_at.get_or_insert(now + TICK);
    }

    /// Updates a claim after a change of the view. Members that left no longer answer, and members that joined
    /// may act on the key.
    fn follow_view(&mut self, now: Instant, key: Key) {
        let view = self.view.clone();
        let others = self.others();
        let Some(claim) = self.claim_of(key) else {
            return;
        };
        let before = claim.waiting.len();
        claim.waiting.retain(|name| view.member(name).is_some());
        let nobody_left = claim.waiting.is_empty() && before > 0;
        if claim.asked == Asked::Everybody {
            let came: Vec<NodeName> = others
                .into_iter()
                .filter(|name| !claim.told.contains(name))
                .collect();
            claim.waiting.extend(came.iter().cloned());
            claim.told.extend(came.iter().cloned());
            for name in &came {
                self.outbox.claim(name, key);
            }
            if !came.is_empty() {
                return;
            }
        }
        if nobody_left {
            // The previous owner died before it could answer. The members that have its copy are asked next.
            self.conclude(now, key, Knowledge::Uncertain);
        }
    }

    /// Continues a claim for which no answers are missing.
    fn conclude(&mut self, now: Instant, key: Key, knowledge: Knowledge) {
        let may_run_elsewhere = self.has_living_writer(key) || !self.has_copy(key);
        let Some(claim) = self.claim_of(key) else {
            return;
        };
        if claim.asked == Asked::OwnerBefore || claim.asked == Asked::Successor && may_run_elsewhere
        {
            let others = self.others();
            self.claim(now, key, others, Asked::Everybody);
        } else {
            self.start(now, key, knowledge);
        }
    }

    fn start(&mut self, now: Instant, key: Key, knowledge: Knowledge) {
        let me = self.me.clone();
        let view = self.view.clone();
        let entry = self.entry(now, key);
        let held = entry.copy.take();
        let knowledge = if std::mem::take(&mut entry.may_lack_state) {
            Knowledge::Uncertain
        } else {
            knowledge
        };
        let term = match (&held, knowledge) {
            (Some(held), _) => held.copy.version.term + 1,
            (None, Knowledge::Certain) => 1,
            (None, Knowledge::Uncertain) => 0,
        };
        let (state, origin) = match held {
            None => (None, Origin::Fresh),
            Some(Held { copy, source }) => {
                let origin = match source {
                    _ if copy.state.is_none() => Origin::Fresh,
                    Source::Own => Origin::Restored,
                    Source::Saved if copy.writer == me => Origin::Restored,
                    Source::Saved => Origin::Replica {
                        of: copy.writer,
                        last_heard: None,
                    },
                    Source::Writer => Origin::Handed { from: copy.writer },
                    Source::Replica { heard } => Origin::Replica {
                        of: copy.writer,
                        last_heard: heard,
                    },
                };
                (copy.state, origin)
            }
        };
        let version = Version { term, sequence: 0 };
        entry.copy = Some(Held {
            copy: StateCopy {
                version,
                writer: me,
                state: state.clone(),
            },
            source: Source::Own,
        });
        let counter = match origin {
            Origin::Fresh => &mut self.stats.started_fresh,
            Origin::Handed { .. } => &mut self.stats.started_handed,
            Origin::Replica { .. } => &mut self.stats.started_replica,
            Origin::Restored => &mut self.stats.started_restored,
        };
        *counter += 1;
        debug_assert!(
            view.member(&self.me).is_some(),
            "only an active member starts"
        );
        let state = match (state, self.attachments.received.remove(&key), &origin) {
            (Some(state), Some((sender, rest)), Origin::Handed { from }) if sender == *from => {
                Some([state, rest].concat().into())
            }
            (state, ..) => state,
        };
        self.set_role(now, key, Role::Acting);
        self.restart.note_change(key);
        self.events.push_back(Event::Start { key, state, origin });
        self.replicas.forget_key(key);
        self.mark_changed(now, key);
    }

    /// Stops a key on which this node acts. It starts again with its last state if this node still owns it.
    #[cfg(feature = "tokio")]
    pub(crate) fn restart_key(&mut self, now: Instant, key: Key) {
        if self
            .entries
            .get(&key)
            .is_some_and(|entry| matches!(entry.role, Role::Acting))
        {
            self.stop(now, key, None);
        }
    }

    fn stop(&mut self, now: Instant, key: Key, claimant: Option<NodeName>) {
        self.set_role(
            now,
            key,
            Role::Stopping {
                claimants: claimant.into_iter().collect(),
            },
        );
        self.events.push_back(Event::Stop { key });
    }

    pub(super) fn stopped(&mut self, now: Instant, key: Key, state: Option<bytes::Bytes>) {
        let me = self.me.clone();
        let is_active = self.phase() == Phase::Active;
        let Some(entry) = self.entries.get_mut(&key) else {
            return;
        };
        let Role::Stopping { claimants } = &mut entry.role else {
            return;
        };
        let claimants = std::mem::take(claimants);
        if let Some(state) = state {
            entry.write(me.clone(), state);
        }
        if let Some(incoming) = entry.incoming.take()
            && entry.is_outranked_by(&incoming, self.restart.history)
        {
            entry.copy = Some(*incoming);
        }
        self.restart.note_change(key);
        let owner = entry.owner.clone();
        let (wanted, was_in_doubt) = (entry.wanted, std::mem::take(&mut entry.is_in_doubt));
        self.set_role(now, key, Role::Idle);
        if wanted && is_active && owner.as_ref() == Some(&me) {
            // A key that has to wait for other members is claimed when the wait ends.
            return match was_in_doubt || self.is_on_hold() {
                true => self.place(now, key),
                false => self.start(now, key, Knowledge::Certain),
            };
        }
        for claimant in claimants {
            // If the owner has changed since the claim, the claimant will learn this from its view, and the new
            // owner will send its own claim.
            if !wanted || owner.as_ref() == Some(&claimant) {
                self.hand_to(now, &claimant, key, AnswerKind::Stopped);
            }
        }
        self.answer_early_claim(key);
    }

    /// Answers a claim that arrived before the claimant was the owner in this node's view. This node does not act
    /// on the key.
    fn answer_early_claim(&mut self, key: Key) {
        let Some(entry) = self.entries.get_mut(&key) else {
            return;
        };
        if let Some(claimant) = entry.wanted_by.take() {
            self.answer_idle(&claimant, key);
        }
    }

    fn answer_idle(&mut self, claimant: &NodeName, key: Key) {
        let held = self.entries.get(&key).and_then(|entry| entry.copy.as_ref());
        let copy = held.map(|held| held.copy.clone());
        self.outbox
            .answer(claimant, key, self.idle_answer(claimant, key), copy);
    }

    pub(super) fn handle_claim(&mut self, now: Instant, from: &NodeName, key: Key) {
        if self.restart.is_loading {
            return self.outbox.answer(from, key, AnswerKind::Wait, None);
        }
        self.tell_pin(from, key);
        self.note_known(now, from, key);
        self.loan_claimed(now, from, key);
        let Some(entry) = self.entries.get_mut(&key) else {
            return self.answer_idle(from, key);
        };
        let is_theirs = !entry.wanted || entry.owner.as_ref() == Some(from);
        match &mut entry.role {
            Role::Idle => return self.answer_idle(from, key),
            Role::Acting if is_theirs => self.stop(now, key, Some(from.clone())),
            Role::Stopping { claimants } if is_theirs => {
                if !claimants.contains(from) {
                    claimants.push(from.clone());
                }
            }
            Role::Acting | Role::Claiming(_) | Role::Stopping { .. } => {
                entry.wanted_by = Some(Box::new(from.clone()));
            }
        }
        self.outbox.answer(from, key, AnswerKind::Wait, None);
    }

    /// Handles the message that another node acts on a key that this node owns. That node is asked to stop,
    /// whichever node this one expected to act on the key.
    pub(super) fn handle_acting(&mut self, now: Instant, from: &NodeName, key: Key) {
        self.loan_returned(now, from, key);
        let is_on_hold = self.is_on_hold();
        let is_active = self.phase() == Phase::Active;
        let me = self.me.clone();
        let Some(entry) = self.entries.get_mut(&key) else {
            return;
        };
        if !(entry.wanted && is_active && entry.owner.as_ref() == Some(&me)) {
            return;
        }
        match &mut entry.role {
            Role::Idle if is_on_hold => {}
            Role::Idle => self.claim(now, key, vec![from.clone()], Asked::OwnerBefore),
            Role::Claiming(claim) => {
                if !claim.waiting.contains(from) {
                    claim.waiting.push(from.clone());
                    self.outbox.claim(from, key);
                }
            }
            Role::Acting => self.outbox.claim(from, key),
            Role::Stopping { .. } => {}
        }
    }

    pub(super) fn handle_answer(&mut self, now: Instant, from: &NodeName, answer: Answer) {
        let Answer { key, kind, copy } = answer;
        let claim_timeout = self.options.claim_timeout;
        if matches!(kind, AnswerKind::Stopped | AnswerKind::Saved) {
            self.confirm(from, key);
        }
        let Some(entry) = self.entries.get_mut(&key) else {
            return;
        };
        if let Some(mut copy) = copy {
            let ends_claim = kind == AnswerKind::Stopped && matches!(entry.role, Role::Claiming(_));
            if ends_claim
                && self.prefers_handed_states
                && copy.state.is_some()
                && let Some(known) = entry.copy.take()
            {
                // The next term has to be higher than that of every known copy.
                copy.version = copy.version.max(known.copy.version);
            }
            let is_writers =
                copy.writer == *from && matches!(kind, AnswerKind::Idle | AnswerKind::Stopped);
            let source = match kind {
                AnswerKind::Saved => Source::Saved,
                _ if is_writers => Source::Writer,
                _ => Source::Replica { heard: None },
            };
            if is_writers
                && let Some(held) = entry.copy.as_mut().filter(|held| held.copy == copy)
                && matches!(held.source, Source::Replica { .. })
            {
                // The copy that this node already has turns out to be the final state of its writer.
                held.source = Source::Writer;
            }
            let held = Held { copy, source };
            if entry.is_outranked_by(&held, self.restart.history) {
                match &entry.role {
                    Role::Idle | Role::Claiming(_) => {
                        entry.copy = Some(held);
                        self.restart.note_change(key);
                    }
                    Role::Acting | Role::Stopping { .. } if self.prefers_handed_states => {
                        // This node's state stays, and only has to outrank the other one.
                        if let Some(own) = &mut entry.copy {
                            own.copy.version = Version {
                                term: held.copy.version.term + 1,
                                sequence: 0,
                            };
                        }
                        self.stats.conflicts += 1;
                        self.replicas.forget_key(key);
                        return self.mark_changed(now, key);
                    }
                    Role::Acting => {
                        entry.incoming = Some(Box::new(held));
                        self.stats.conflicts += 1;
                        return self.stop(now, key, None);
                    }
                    Role::Stopping { .. } => {
                        if entry
                            .incoming
                            .as_ref()
                            .is_none_or(|known| held.copy.version > known.copy.version)
                        {
                            entry.incoming = Some(Box::new(held));
                        }
                    }
                }
            }
        }
        let Some(claim) = self.claim_of(key) else {
            return;
        };
        match kind {
            AnswerKind::Stopped => self.start(now, key, Knowledge::Certain),
            AnswerKind::Wait => {
                if claim.waiting.contains(from) {
                    claim.deadline = (now + claim_timeout).min(claim.give_up);
                }
            }
            AnswerKind::Idle | AnswerKind::Saved => {
                let before = claim.waiting.len();
                claim.waiting.retain(|name| name != from);
                if claim.waiting.is_empty() && before > 0 {
                    self.conclude(now, key, Knowledge::Certain);
                }
            }
        }
    }

    /// Sends unanswered claims again, and ends those whose time is over.
    pub(super) fn check_claims(&mut self, now: Instant) {
        let resend_interval = self.options.resend_interval;
        let (mut expired, mut repeated) = (Vec::new(), Vec::new());
        for key in &self.claiming {
            let entry = self
                .entries
                .get_mut(key)
                .expect("a claimed key has its entry");
            let Role::Claiming(claim) = &mut entry.role else {
                continue;
            };
            if claim.deadline <= now {
                expired.push(*key);
            } else if claim.resend_at <= now {
                claim.resend_at = now + resend_interval;
                for name in &claim.waiting {
                    self.outbox.claim(name, *key);
                    repeated.extend(
                        self.pins
                            .of_key(*key, &self.view)
                            .map(|_| (name.clone(), *key)),
                    );
                }
            }
        }
        for (name, key) in repeated {
            self.tell_pin(&name, key);
        }
        for key in expired {
            self.stats.claims_expired += 1;
            self.start(now, key, Knowledge::Uncertain);
        }
        if !self.claiming.is_empty() {
            self.tick_at = Some(now + TICK);
        }
    }

    fn claim_of(&mut self, key: Key) -> Option<&mut Claim> {
        match &mut self.entries.get_mut(&key)?.role {
            Role::Claiming(claim) => Some(claim),
            Role::Idle | Role::Acting | Role::Stopping { .. } => None,
        }
    }

    /// Changes the role of a key. All changes go through this function, which also updates the counters and
    /// indexes.
    pub(super) fn set_role(&mut self, now: Instant, key: Key, role: Role) {
        let entry = self
            .entries
            .get_mut(&key)
            .expect("only a known key changes its role");
        let is_claiming = matches!(role, Role::Claiming(_));
        let is_acting = matches!(role, Role::Acting);
        let is_stopping = matches!(role, Role::Stopping { .. });
        let before = std::mem::replace(&mut entry.role, role);
        entry.since = now;
        self.stats.acting -= usize::from(matches!(before, Role::Acting));
        self.stats.stopping -= usize::from(matches!(before, Role::Stopping { .. }));
        self.stats.acting += usize::from(is_acting);
        self.stats.stopping += usize::from(is_stopping);
        if is_claiming || is_acting {
            self.unconfirmed.remove(key);
        }
        if is_claiming {
            self.claiming.insert(key);
        } else {
            self.claiming.remove(&key);
            self.attachments.received.remove(&key);
        }
        if !is_acting {
            entry.misplaced_since = None;
            self.misplaced.remove(&key);
        }
    }
}
