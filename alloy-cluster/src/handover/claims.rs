//! Claims, by which a key changes its owner: which members are asked, what they answer, when to
//! start without an answer.
//!
//! The new owner asks the previous owner if it is alive. If the previous owner is gone, its successor has the
//! copy of the state and is asked instead. If this node is that successor, it asks nobody.
//!
//! The new owner asks all members if no previous owner is known, because this node or the key is new. It also
//! does so if the previous owner answers that it does not act on the key, because that member may have passed the
//! key on in a view that this node has not seen, and if the successor has no copy, one from its disk, or one from a
//! member that is alive. If states are saved, it also does so if the previous owner stops without a state, because that
//! member may have started the key alone. Members without the key answer at once, so asking all members takes one round trip.

use std::time::{Duration, Instant};

use bytes::Bytes;

use super::ability::Ability;
use super::entry::{Asked, Claim, Entry, Held, Role, Source};
use super::loans::Loan;
use super::machine::Handover;
use super::placement::{Moved, Seats};
use super::saved::{History, Wait};
use super::table::Knowledge;
use super::transfers::{Attached, Handed};
use super::types::{Trust, Version};
use super::wire::{Answer, AnswerKind, Message, StateCopy};
use crate::membership::{NodeName, Phase};
use crate::sharding::Key;
use crate::sweep::Sweep;
use crate::timeouts::TICK;

/// The interval at which an owner is reminded of its keys that still run on this node.
const REMIND_INTERVAL: Duration = Duration::from_secs(2);

/// The deadlines and counters of the claims.
#[derive(Default)]
pub(super) struct Claims {
    tick_at: Option<Instant>,
    remind_at: Option<Instant>,
    reminders: Sweep,
    transfers: Sweep,
    expired: u64,
}

impl Claims {
    pub(super) fn deadlines(&self) -> [Option<Instant>; 2] {
        [self.tick_at, self.remind_at]
    }

    pub(super) fn expired(&self) -> u64 {
        self.expired
    }

    fn tick(&mut self, now: Instant) {
        self.tick_at.get_or_insert(now + TICK);
    }
}

impl Handover {
    /// Evaluates the keys that have moved.
    pub(super) fn apply(&mut self, now: Instant, moved: Moved) {
        self.place_soon(now, moved.keys);
        if moved.is_all {
            self.place_soon(now, self.table.keys_with(|_| true));
        }
    }

    pub(super) fn follow_wait(&mut self, now: Instant, wait: Wait) {
        match wait {
            Wait::Unchanged => return,
            Wait::Began => {
                for key in self.table.claiming().clone() {
                    self.table.give_up(now, key);
                }
                return;
            }
            Wait::Ended => {}
            Wait::GivenUp => {
                for key in self.table.keys_with(|entry| !entry.acts()) {
                    self.table.note_lost_state(key);
                }
            }
        }
        self.apply(now, Moved::all_if(true));
    }

    pub(super) fn set_loan(&mut self, now: Instant, key: Key, loan: Option<Loan>) {
        let moved = self.placer.set_loan(key, loan);
        self.apply(now, moved);
    }

    /// Returns true if no key may be claimed or started at this time.
    pub(super) fn is_on_hold(&self) -> bool {
        self.restart.is_waiting() || self.members.recovered_at().is_some()
    }

    /// Returns true if this node has to act on the key.
    pub(super) fn is_mine(&self, key: Key) -> bool {
        self.table
            .get(key)
            .is_some_and(|entry| entry.belongs_to(self.members.me()))
            && self.phase() == Phase::Active
    }

    /// Handles the first sign that a member has this node in its view. It has ignored earlier reminders, and may have the
    /// states of keys that have started without them.
    pub(super) fn meet(&mut self, member: &NodeName) {
        for key in self.table.misplaced().keys() {
            if self.table.owner(*key) == Some(member) {
                self.queue.acting(member, *key);
            }
        }
        if self.table.are_states_saved() {
            for key in self.table.keys_with(Entry::acts) {
                if self.is_mine(key) && !self.table.has_state(key) {
                    self.queue.claim(member, key);
                }
            }
        }
    }

    /// Evaluates one key under the current view and the current set of keys.
    pub(super) fn place(&mut self, now: Instant, key: Key) {
        let waited_since = self.steps.take_unclaimed(key);
        let Some(entry) = self.table.get(key) else {
            return;
        };
        let seats = self.placer.review(key, entry.wanted);
        let before = self.table.set_seats(now, key, seats);
        let is_mine = self.is_mine(key);
        let entry = self.table.get(key).expect("it was found above");
        match entry.role {
            Role::Acting => {
                let phase = self.phase();
                let lacks_group = |owner| self.placer.key_sets.lacks_group(owner);
                let has_no_taker = entry.owner().is_none_or(lacks_group)
                    || self.placer.ability() == Ability::Retired;
                let is_last =
                    has_no_taker && phase == Phase::Leaving && !self.placer.has_successors();
                // A key of another member continues until that member claims it, which it does not for a deleted key.
                let must_stop = if is_mine {
                    entry.is_in_doubt
                } else {
                    self.placer.key_sets.is_deleted(key)
                };
                if !entry.wanted || phase == Phase::Joining || is_last || must_stop {
                    self.table.stop(now, key, None);
                } else if is_mine {
                    // The last owner may have acted on the key, too, and has left its state with others.
                    if self.table.misplaced().contains_key(&key) && self.table.are_states_saved() {
                        for name in self.members.others() {
                            self.queue.claim(&name, key);
                        }
                    }
                    self.table.set_misplaced(key, None);
                } else {
                    self.misplace(now, key, entry.owner().cloned());
                }
            }
            Role::Stopping { .. } => {}
            Role::Claiming(_) if is_mine => self.follow_view(now, key),
            Role::Claiming(_) => {
                self.table.give_up(now, key);
                self.answer_early_claim(key);
            }
            Role::Idle if is_mine && !self.is_on_hold() => {
                if before
                    .owner
                    .as_ref()
                    .is_some_and(|owner| !self.members.contains(owner))
                {
                    self.table.note_lost_state(key);
                }
                self.begin_soon(now, key, waited_since.unwrap_or(before));
            }
            Role::Idle => {
                let has_new_owner = entry.seats.owner != before.owner;
                self.answer_early_claim(key);
                if has_new_owner {
                    self.send_saved(now, key);
                }
            }
        }
    }

    /// Marks a key that now belongs to another member. This node continues to act on it until the new owner
    /// claims it.
    fn misplace(&mut self, now: Instant, key: Key, owner: Option<NodeName>) {
        let early = self.table.take_early_claim(key);
        if let Some(claimant) = early.filter(|name| owner.as_ref() == Some(name)) {
            self.yield_to(now, key, &claimant);
            if !self.table.is_running(key) {
                return;
            }
        }
        self.table.set_misplaced(key, Some(now));
        if let Some(owner) = owner {
            self.queue.acting(&owner, key);
        }
        self.claims.remind_at.get_or_insert(now + REMIND_INTERVAL);
    }

    /// Starts to own a key by asking the members that may act on it or have its state.
    pub(super) fn begin(&mut self, now: Instant, key: Key, before: Seats) {
        let Some(owner) = before.owner else {
            return self.ask_everybody(now, key);
        };
        if self.members.is_other(&owner) {
            return self.claim(now, key, vec![owner], Asked::OwnerBefore);
        }
        if !self.members.contains(&owner) {
            self.table.note_lost_state(key);
        }
        // After an interruption, this node's copies of other members' states are outdated. Saved states have a second
        // copy, which is newer if this node has only just become the successor. A new member may have been told that
        // this node does not act on the key.
        let trusts_copy = self.options.trust == Trust::Copy
            && !self.table.are_states_saved()
            && !self
                .members
                .was_interrupted_within(now, self.options.claim_patience)
            && !self.members.has_joining_claimant()
            && !self.has_living_writer(key)
            && !self.is_from_disk(key);
        let has_current_copy = self.table.has_state(key)
            && self
                .table
                .get(key)
                .is_some_and(|entry| !entry.has_missed_copies);
        if let Some(successor) = before.successor
            && owner != *self.members.me()
            && trusts_copy
        {
            // Without a copy, the member that is gone may have been the owner only in this node's view.
            if successor == *self.members.me() && has_current_copy {
                return self.start(now, key, Knowledge::Uncertain);
            }
            if self.members.is_other(&successor) {
                return self.claim(now, key, vec![successor], Asked::Successor);
            }
        }
        self.ask_everybody(now, key);
    }

    /// Returns true if the key's state is from another member that is alive. That member may still act on the key,
    /// because the owner may have died before it claimed it.
    fn has_living_writer(&self, key: Key) -> bool {
        self.table
            .copy(key)
            .is_some_and(|copy| self.members.is_other(&copy.writer))
    }

    /// Returns true if the key's state was saved before a restart. The owner may have gone on since then.
    fn is_from_disk(&self, key: Key) -> bool {
        let held = self.table.get(key).and_then(|entry| entry.copy.as_ref());
        held.is_some_and(|held| held.source == Source::Saved)
    }

    fn ask_everybody(&mut self, now: Instant, key: Key) {
        self.claim(now, key, self.members.others(), Asked::Everybody);
    }

    fn claim(&mut self, now: Instant, key: Key, waiting: Vec<NodeName>, asked: Asked) {
        if waiting.is_empty() {
            return self.start(now, key, Knowledge::Certain);
        }
        self.restart.tell(&waiting, &self.members, &mut self.queue);
        for name in &waiting {
            self.queue.claim(name, key);
        }
        let claim = Claim {
            told: waiting.clone(),
            waiting,
            asked,
            deadline: now + self.options.claim_timeout,
            give_up: now + self.options.claim_patience,
            resend_at: now + self.options.resend_interval,
            attachment: None,
        };
        self.transfers.remove(key);
        self.table.claim(now, key, claim);
        self.claims.tick(now);
    }

    /// Updates a claim after a change of the view. Members that left no longer answer, and members that joined
    /// may act on the key.
    fn follow_view(&mut self, now: Instant, key: Key) {
        let Some(claim) = self.table.claim_mut(key) else {
            return;
        };
        let has_lost_one = !claim.waiting.iter().all(|name| self.members.contains(name));
        claim.waiting.retain(|name| self.members.contains(name));
        if claim.asked == Asked::Everybody {
            self.ask_the_rest(key);
        }
        if has_lost_one {
            self.table.note_lost_state(key);
        }
        // If the previous owner died before it could answer, the members that have its copy are asked next.
        self.conclude(now, key, Knowledge::Uncertain);
    }

    /// Extends an open claim to the members that have not had it.
    fn ask_the_rest(&mut self, key: Key) {
        let Some(claim) = self.table.claim_mut(key) else {
            return;
        };
        claim.asked = Asked::Everybody;
        for name in self.members.others() {
            if !claim.told.contains(&name) {
                self.queue.claim(&name, key);
                claim.waiting.push(name.clone());
                claim.told.push(name);
            }
        }
    }

    /// Continues a claim if no answers are missing.
    fn conclude(&mut self, now: Instant, key: Key, knowledge: Knowledge) {
        let may_run_elsewhere = self.has_living_writer(key) || !self.table.has_state(key);
        let may_be_outdated = self.is_from_disk(key);
        let Some(claim) = self.table.claim_mut(key) else {
            return;
        };
        match claim.asked {
            _ if !claim.waiting.is_empty() => {}
            Asked::OwnerBefore => self.ask_everybody(now, key),
            Asked::Successor if may_run_elsewhere || may_be_outdated => {
                self.ask_everybody(now, key)
            }
            Asked::Successor | Asked::Everybody => self.start(now, key, knowledge),
        }
    }

    fn start(&mut self, now: Instant, key: Key, knowledge: Knowledge) {
        #[cfg(feature = "testing")]
        let inherited = self.check_start(now, key);
        let members = self.members.view().members().len();
        let have_all_answered = self
            .table
            .claim_mut(key)
            .is_some_and(|claim| claim.asked == Asked::Everybody && claim.waiting.is_empty());
        self.transfers.remove(key);
        self.table.start(now, key, knowledge);
        self.table
            .set_consenting(key, if have_all_answered { members } else { 1 });
        #[cfg(feature = "testing")]
        self.check_term(key, inherited);
    }

    pub(super) fn stopped(&mut self, now: Instant, key: Key, state: Option<Bytes>) {
        if self.table.acts(key) && !self.table.is_running(key) {
            self.catch_up(now, key);
            self.consents.forget(key);
        }
        let Some(entry) = self.table.get(key) else {
            return;
        };
        let Role::Stopping { claimants } = &entry.role else {
            return;
        };
        // If the owner has changed since a claim, the claimant will learn this from its view, and the new owner will send
        // its own claim.
        let mut claimants = claimants.to_vec();
        claimants.retain(|name| entry.is_due_to(name));
        let was_in_doubt = entry.is_in_doubt;
        let was_outranked = entry.incoming.is_some();
        self.table.end_stop(now, key, state, self.restart.history());
        if !self.is_mine(key) {
            if claimants.is_empty() {
                self.send_saved(now, key);
            }
            for claimant in claimants {
                self.hand_to(now, &claimant, key, AnswerKind::Stopped);
            }
            self.answer_early_claim(key);
        } else if was_in_doubt || self.is_on_hold() {
            // A key that has to wait for other members is claimed when the wait ends.
            self.place(now, key);
        } else if was_outranked || self.table.are_states_saved() && !self.table.has_state(key) {
            // The first state that outranks this node's may be an old copy, and another member may have the newest. A key
            // without a state may have started alone, and the member that has claimed it may have one.
            self.ask_everybody(now, key);
        } else {
            self.start(now, key, Knowledge::Certain);
        }
    }

    /// Answers a claim that arrived before the claimant was the owner in this node's view. This node does not act
    /// on the key.
    fn answer_early_claim(&mut self, key: Key) {
        if let Some(claimant) = self.table.take_early_claim(key) {
            self.answer(&claimant, key, self.idle_answer(&claimant, key));
        }
    }

    fn answer(&mut self, to: &NodeName, key: Key, kind: AnswerKind) {
        // A new member that does not know this would prefer the saved state to the one that the last owner hands over.
        if kind == AnswerKind::Saved && self.restart.history() == History::Continued {
            self.queue.first(to, Message::Established);
        }
        // A saved state is also sent unasked. It answers a claim, so the claimant has to know first that it must wait.
        if kind == AnswerKind::Saved && self.restart.awaited(&self.members).next().is_some() {
            self.restart
                .tell(std::slice::from_ref(to), &self.members, &mut self.queue);
        }
        self.queue
            .answer(to, key, kind, self.table.copy(key).cloned());
    }

    /// Returns how this node tells a member that it does not act on the key.
    fn idle_answer(&self, to: &NodeName, key: Key) -> AnswerKind {
        if self.is_from_disk(key) && self.members.view().is_admitted(to) {
            AnswerKind::Saved
        } else {
            AnswerKind::Idle
        }
    }

    pub(super) fn handle_claim(&mut self, now: Instant, from: &NodeName, key: Key) {
        if self.restart.is_loading() {
            return self.queue.answer(from, key, AnswerKind::Wait, None);
        }
        self.placer.tell_pin(from, key, &mut self.queue);
        let moved = self.placer.note_known(from, key);
        self.apply(now, moved);
        // A claim also accepts an offer, or ends a loan.
        match self.placer.overrides().loan(key) {
            Some(Loan::Offered(to)) if to == from && self.table.is_running(key) => {
                self.set_loan(now, key, Some(Loan::Lent(from.clone())))
            }
            Some(Loan::Borrowed(owner)) if owner == from => self.set_loan(now, key, None),
            _ => {}
        }
        self.catch_up(now, key);
        let Some(entry) = self.table.get(key).filter(|entry| !entry.is_idle()) else {
            return self.answer(from, key, self.idle_answer(from, key));
        };
        if self.table.is_running(key) && entry.is_due_to(from) {
            self.yield_to(now, key, from);
        } else {
            self.table.note_claim(key, from);
        }
        self.queue.answer(from, key, AnswerKind::Wait, None);
    }

    /// Handles the message that another node acts on a key that this node owns. That node is asked to stop,
    /// whichever node this one expected to act on the key.
    pub(super) fn handle_acting(&mut self, now: Instant, from: &NodeName, key: Key) {
        // A borrower that reminds the owner gives the key back.
        if self.table.is_idle(key)
            && matches!(self.placer.overrides().loan(key), Some(Loan::Lent(to)) if to == from)
        {
            self.set_loan(now, key, None);
        }
        self.catch_up(now, key);
        // A key that waits for room for its claim gets further reminders.
        if !self.is_mine(key) || self.steps.is_unclaimed(key) {
            return;
        }
        if let Some(claim) = self.table.claim_mut(key) {
            if !claim.waiting.contains(from) {
                claim.waiting.push(from.clone());
                self.queue.claim(from, key);
            }
        } else if self.table.is_running(key) {
            self.queue.claim(from, key);
        } else if self.table.is_idle(key) && !self.is_on_hold() {
            self.claim(now, key, vec![from.clone()], Asked::OwnerBefore);
        }
    }

    pub(super) fn handle_answer(&mut self, now: Instant, from: &NodeName, answer: Answer) {
        let Answer { key, kind, .. } = answer;
        if matches!(kind, AnswerKind::Stopped | AnswerKind::Saved)
            && self.members.view().is_admitted(from)
        {
            self.queue.taken(from, key);
        }
        if kind != AnswerKind::Wait {
            self.consents.note(key, from);
        }
        self.note_reached(key, from);
        self.catch_up(now, key);
        self.table.accept(now, from, answer, self.restart.history());
        let lacks_state = self.table.are_states_saved() && !self.table.has_state(key);
        let Some(claim) = self.table.claim_mut(key) else {
            return;
        };
        #[cfg(feature = "testing")]
        self.checks.note_answer(key, kind);
        match kind {
            AnswerKind::Stopped if lacks_state => {
                claim.waiting.retain(|name| name != from);
                self.ask_the_rest(key);
                self.conclude(now, key, Knowledge::Certain);
            }
            AnswerKind::Stopped => {
                claim.waiting.retain(|name| name != from);
                self.start(now, key, Knowledge::Certain);
            }
            _ if !claim.waiting.contains(from) => {}
            AnswerKind::Wait => {
                claim.deadline = claim.give_up.min(now + self.options.claim_timeout)
            }
            AnswerKind::Idle | AnswerKind::Saved => {
                claim.waiting.retain(|name| name != from);
                self.conclude(now, key, Knowledge::Certain);
            }
        }
    }

    pub(super) fn handle_copies(
        &mut self,
        now: Instant,
        from: &NodeName,
        batch: u64,
        copies: Vec<(Key, StateCopy)>,
    ) {
        let mut are_all_kept = true;
        for (key, copy) in copies {
            // If two members act on one key, this copy is ignored. The reminder to the owner resolves the conflict after
            // one of them has stopped.
            if self.table.acts(key) || !self.table.has_room_for(key, self.options.unknown_keys_max)
            {
                are_all_kept = false;
                continue;
            }
            let term = copy.version.term;
            let source = Source::Replica { heard: Some(now) };
            self.table
                .keep_if_newer(now, key, Held { copy, source }, self.restart.history());
            self.table.note_current_copy(key);
            let kept_term = self.table.copy(key).map(|kept| kept.version.term);
            are_all_kept &= kept_term == Some(term);
            if kept_term > Some(term) {
                // The sender acts on an old state. The answer makes it continue from the newer one.
                self.answer(from, key, AnswerKind::Idle);
            }
        }
        // IMPORTANT: the sender relies on this acknowledgement. Without it, the states of the batch are sent again.
        if are_all_kept {
            self.queue.message(from, Message::Replicated { batch });
        }
    }

    /// Repeats the claims, states and reminders that have had no effect.
    pub(super) fn repeat(&mut self, now: Instant) {
        if self.claims.tick_at.take_if(|at| *at <= now).is_some() {
            self.check_claims(now);
            self.hand_over_again(now);
            self.send_attachments(now);
            if !self.table.claiming().is_empty() || !self.transfers.unconfirmed().is_empty() {
                self.claims.tick(now);
            }
        }
        if self.claims.remind_at.take_if(|at| *at <= now).is_some() {
            self.remind(now);
        }
    }

    /// Reminds the owners of the keys that still run here.
    fn remind(&mut self, now: Instant) {
        let misplaced = self.table.misplaced();
        let keys_from = |from| misplaced.range(from..).map(|(key, _)| key);
        for key in self
            .claims
            .reminders
            .take(self.steps.limits.keys, keys_from)
        {
            if let Some(owner) = self.table.owner(key) {
                self.queue.acting(owner, key);
            }
        }
        if !misplaced.is_empty() {
            let is_midway = self.claims.reminders.is_midway();
            self.claims.remind_at = Some(now + if is_midway { TICK } else { REMIND_INTERVAL });
        }
    }

    /// Sends unanswered claims again, and ends those whose time is over.
    fn check_claims(&mut self, now: Instant) {
        for key in self.table.claiming().clone() {
            self.catch_up(now, key);
            let Some(claim) = self.table.claim_mut(key) else {
                continue;
            };
            if claim.deadline <= now {
                self.claims.expired += 1;
                self.start(now, key, Knowledge::Uncertain);
            } else if claim.resend_at <= now {
                claim.resend_at = now + self.options.resend_interval;
                for name in &claim.waiting {
                    self.queue.claim(name, key);
                    self.placer.tell_pin(name, key, &mut self.queue);
                }
            }
        }
    }

    /// Sends the state with which this node has stopped a key, or a saved state, to the key's new owner.
    fn hand_to(&mut self, now: Instant, to: &NodeName, key: Key, kind: AnswerKind) {
        self.answer(to, key, kind);
        if self.members.view().is_admitted(to) {
            let resend_at = now + self.options.resend_interval;
            self.transfers.insert(
                key,
                Handed {
                    to: to.clone(),
                    kind,
                    resend_at,
                },
            );
            self.claims.tick(now);
        }
    }

    /// Sends the states again whose new owners do not confirm them.
    fn hand_over_again(&mut self, now: Instant) {
        let unconfirmed = self.transfers.unconfirmed();
        let keys_from = |from| unconfirmed.range(from..).map(|(key, _)| key);
        for key in self
            .claims
            .transfers
            .take(self.steps.limits.keys, keys_from)
        {
            let Handed {
                to,
                kind,
                resend_at,
            } = self.transfers.unconfirmed()[&key].clone();
            if resend_at > now {
                continue;
            }
            // A newer state may have replaced a saved one.
            if kind == AnswerKind::Saved && self.idle_answer(&to, key) != kind {
                self.transfers.remove(key);
            } else {
                self.hand_to(now, &to, key, kind);
            }
        }
    }

    pub(super) fn keep_saved(&mut self, now: Instant, key: Key, version: Version, state: Bytes) {
        if !self.table.admits(&state) || self.table.acts(key) {
            return;
        }
        let mut held = Held::own(self.members.me(), version, Some(state));
        held.source = Source::Saved;
        self.table
            .keep_if_newer(now, key, held, self.restart.history());
        if self.table.get(key).is_some_and(|entry| !entry.wanted) {
            self.table.set_seats(now, key, self.placer.seats(key));
        }
        self.send_saved(now, key);
    }

    /// Sends the state of an idle key to its owner, if the owner may not know it.
    fn send_saved(&mut self, now: Instant, key: Key) {
        if let Some(owner) = self.table.owner(key)
            && owner != self.members.me()
            && self.idle_answer(owner, key) == AnswerKind::Saved
        {
            self.hand_to(now, &owner.clone(), key, AnswerKind::Saved);
        }
    }

    /// Completes the stop of waiting keys, as far as there is room for their attachments.
    pub(super) fn send_attachments(&mut self, now: Instant) {
        self.transfers.expire(now);
        while let Some(Attached { key, state, bytes }) = self.transfers.poll_attached() {
            let receiver = self.attachment_receiver(key);
            self.stopped(now, key, Some(state));
            if let Some(to) = receiver {
                self.transfers.note_sent(now, key, bytes.len());
                self.queue
                    .attachment(&to, Message::Attachment { key, bytes });
            }
        }
        if self.transfers.has_waiting() {
            self.claims.tick(now);
        }
    }

    pub(super) fn attachment_receiver(&self, key: Key) -> Option<NodeName> {
        let entry = self.table.get(key)?;
        let owner = entry.owner()?;
        let has_claimed =
            matches!(&entry.role, Role::Stopping { claimants } if claimants.contains(owner));
        (has_claimed && entry.incoming.is_none()).then(|| owner.clone())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::handover::HandoverOptions;
    use crate::handover::saved::Restart;
    use crate::membership::{Member, Node, View};
    use crate::sharding::Rendezvous;

    /// Returns one of the members "a", "b" and "c". The first owns the key 7.
    fn member(name: &str, now: Instant) -> Handover {
        let address = ([10, 0, 0, 1], 1).into();
        let mut members = ["a", "b", "c"].map(|name| Member::new(Node::new(name, address)));
        members[0].phase = Phase::Active;
        let options = HandoverOptions::default();
        let mut handover = Handover::new(name.into(), options, Arc::new(Rendezvous));
        handover.set_keys(now, [7]);
        let view = View::new(1, members.into()).with_unknown(|_| false);
        handover.set_view(now, Arc::new(view));
        handover
    }

    /// Returns the member "a", which has claimed the key 7 only from "b".
    fn claiming(now: Instant) -> Handover {
        let mut handover = member("a", now);
        handover.claim(now, 7, vec!["b".into()], Asked::OwnerBefore);
        handover
    }

    /// Passes on an answer about the key 7. Returns true if the key runs afterwards.
    fn answer(handover: &mut Handover, from: &str, kind: AnswerKind, state: Option<&str>) -> bool {
        let copy = Some(StateCopy {
            version: Version {
                term: 1,
                sequence: u64::from(state.is_some()),
            },
            writer: from.into(),
            state: state.map(|state| state.to_owned().into()),
        });
        handover.handle_answer(Instant::now(), &from.into(), Answer { key: 7, kind, copy });
        handover.table.is_running(7)
    }

    #[test]
    fn a_key_that_is_handed_over_without_a_state_waits_for_the_saved_ones_of_the_others() {
        for state in [Some("row 100"), None] {
            let mut handover = claiming(Instant::now());
            handover.table.collect_unsaved();
            assert!(!answer(&mut handover, "b", AnswerKind::Stopped, None));
            assert!(answer(&mut handover, "c", AnswerKind::Idle, state));
            let copy = handover.table.copy(7).unwrap();
            assert_eq!(copy.state.as_deref(), state.map(str::as_bytes));
            // In term 0, a pipeline would wait a minute before it takes the key for new.
            assert_eq!(copy.version.term, 2);
        }
    }

    #[test]
    fn an_old_saved_copy_loses_to_the_handed_state_only_in_a_cluster_that_has_kept_running() {
        // The holder of the copy knows of that history, and the claimant is new.
        for (is_known, is_new, expected) in [
            (true, true, "row 100"),
            (false, true, "row 5"),
            (true, false, "row 5"),
        ] {
            let now = Instant::now();
            let (mut claimant, mut holder) = (claiming(now), member("c", now));
            (claimant.restart, holder.restart) = (Restart::loading(), Restart::loading());
            claimant.restart.end_loading();
            holder.restart.end_loading();
            if !is_new {
                claimant.restart = Restart::default();
            }
            if is_known {
                _ = holder.restart.handle_established();
            }
            let version = Version {
                term: 1,
                sequence: 0,
            };
            holder.keep_saved(now, 7, version, "row 5".into());
            while let Some((to, message)) = holder.poll_message() {
                if to == "a".into() {
                    claimant.handle_message(now, &"c".into(), &message);
                }
            }
            assert!(answer(
                &mut claimant,
                "b",
                AnswerKind::Stopped,
                Some("row 100")
            ));
            let state = claimant.table.copy(7).unwrap().state.as_deref();
            assert_eq!(state, Some(expected.as_bytes()), "{is_known}, {is_new}");
        }
    }

    #[test]
    fn a_saved_state_that_is_sent_unasked_starts_a_key_only_if_its_holder_expects_nobody() {
        for (expected, runs) in [(Some("d"), false), (Some("b"), true), (None, true)] {
            let now = Instant::now();
            let (mut claimant, mut holder) = (member("a", now), member("c", now));
            (claimant.restart, holder.restart) = (Restart::loading(), Restart::loading());
            claimant.restart.end_loading();
            claimant.claim(now, 7, vec!["c".into()], Asked::Everybody);
            let names = Vec::from_iter(expected.map(NodeName::from));
            _ = holder.restart.expect(now, names, &holder.members);
            holder.restore(now, [(7, Version::default(), "row 5".into())]);
            while let Some((to, message)) = holder.poll_message() {
                if to == "a".into() {
                    claimant.handle_message(now, &"c".into(), &message);
                }
            }
            assert_eq!(claimant.table.is_running(7), runs, "{expected:?}");
        }
    }

    #[test]
    fn a_successor_asks_before_its_takeover_only_if_a_joining_member_has_claimed_keys() {
        for has_claimed in [true, false] {
            let now = Instant::now();
            let mut successor = member("b", now);
            let mut members = successor.members.view().members().to_vec();
            members[1].phase = Phase::Active;
            members[2].phase = Phase::Joining;
            successor.set_view(now, Arc::new(View::new(2, members.clone())));
            successor.set_keys(now, 0..20);
            let is_of_a = |key: &Key| successor.table.owner(*key) == Some(&"a".into());
            let key = (0..20).find(is_of_a).unwrap();
            let copy = Held::own(&"a".into(), Version::default(), Some("slot".into())).copy;
            successor.handle_copies(now, &"a".into(), 1, vec![(key, copy)]);
            if has_claimed {
                successor.handle_message(now, &"c".into(), &Message::Claim(vec![key]).encode());
            }
            members.remove(0);
            successor.set_view(now, Arc::new(View::new(3, members)));
            assert_eq!(successor.table.is_running(key), !has_claimed);

            let (kind, copy) = (AnswerKind::Idle, None);
            successor.handle_answer(now, &"c".into(), Answer { key, kind, copy });
            assert!(successor.table.is_running(key));
        }
    }

    #[test]
    fn a_member_that_is_the_successor_again_asks_the_others_unless_it_has_got_a_new_copy() {
        for has_new_copy in [false, true] {
            let now = Instant::now();
            let mut successor = member("b", now);
            successor.set_keys(now, 0..20);
            let mut members = successor.members.view().members().to_vec();
            members[1].phase = Phase::Active;
            let mut set_phase_of_c = |successor: &mut Handover, number, phase| {
                members[2].phase = phase;
                successor.set_view(now, Arc::new(View::new(number, members.clone())));
            };
            let copy = |successor: &mut Handover, keys: &[Key]| {
                let copy = Held::own(&"a".into(), Version::default(), Some("slot".into())).copy;
                let copies = keys.iter().map(|key| (*key, copy.clone())).collect();
                successor.handle_copies(now, &"a".into(), 1, copies);
            };
            set_phase_of_c(&mut successor, 2, Phase::Joining);
            let is_of_a = |key: &Key| successor.table.owner(*key) == Some(&"a".into());
            let keys = Vec::from_iter((0..20).filter(is_of_a));
            copy(&mut successor, &keys);

            set_phase_of_c(&mut successor, 3, Phase::Active);
            let is_elsewhere = |key: &Key| {
                !successor
                    .table
                    .get(*key)
                    .unwrap()
                    .seats
                    .contains(&"b".into())
            };
            let (moved, kept): (Vec<Key>, Vec<Key>) = keys.into_iter().partition(is_elsewhere);
            set_phase_of_c(&mut successor, 4, Phase::Leaving);
            if has_new_copy {
                copy(&mut successor, &moved);
            }
            members.remove(0);
            successor.set_view(now, Arc::new(View::new(5, members)));
            assert!(successor.table.is_running(kept[0]));
            assert_eq!(successor.table.is_running(moved[0]), has_new_copy);
        }
    }

    #[test]
    fn a_key_starts_at_the_word_of_its_last_owner_if_it_has_a_state_or_none_are_saved() {
        let mut handover = claiming(Instant::now());
        assert!(answer(&mut handover, "b", AnswerKind::Stopped, None));
        let mut handover = claiming(Instant::now());
        handover.table.collect_unsaved();
        assert!(answer(&mut handover, "b", AnswerKind::Stopped, Some("row")));
    }
}
