//! The checks of the invariants in `protocol.md`, and of the finer rules that hold between the parts of a handover. They
//! exist only with the feature `testing`.

use std::time::Instant;

use super::entry::{Entry, Role};
use super::machine::Handover;
use super::types::Version;
use super::wire::AnswerKind;
use crate::sharding::Key;

/// The number of keys that a turn of the driver checks on average. A larger table is checked less often, so the cost of
/// a turn does not grow with it.
#[cfg(feature = "tokio")]
const KEYS_PER_STEP: usize = 32;

/// The facts that the checks keep between two calls.
#[derive(Default)]
pub(super) struct Checks {
    /// The claimed key whose last owner has just answered that it has stopped.
    stopped: Option<Key>,
    /// The number of turns since all keys were checked.
    #[cfg(feature = "tokio")]
    steps: usize,
}

impl Checks {
    pub(super) fn note_answer(&mut self, key: Key, kind: AnswerKind) {
        self.stopped = (kind == AnswerKind::Stopped).then_some(key);
    }
}

impl Handover {
    /// Checks the deadlines after each turn of the driver, and all keys as often as [`KEYS_PER_STEP`] allows.
    #[cfg(feature = "tokio")]
    pub(super) fn check_step(&mut self) {
        self.checks.steps += 1;
        if self.checks.steps * KEYS_PER_STEP < self.table.stats().keys {
            return check_deadlines(self);
        }
        self.checks.steps = 0;
        check(self);
    }

    /// Checks invariant 1 before a key starts. Returns the version of the state with which it starts, if it has one.
    pub(super) fn check_start(&mut self, now: Instant, key: Key) -> Option<Version> {
        let has_stopped = self.checks.stopped.take() == Some(key);
        let entry = self.table.get(key).expect("only a known key starts");
        let copy = self.table.copy(key);
        let may_start = match &entry.role {
            Role::Claiming(claim) => {
                has_stopped || claim.waiting.is_empty() || claim.deadline <= now
            }
            // Nobody is asked if the last owner is gone or is this node, or if there is no other member.
            Role::Idle => {
                copy.is_some_and(|copy| !self.members.is_other(&copy.writer))
                    || self.members.others().is_empty()
            }
            Role::Acting | Role::Stopping { .. } => false,
        };
        assert!(
            may_start && self.is_mine(key),
            "{}: handover invariant 1 (a key starts only after its last owner) is broken for key {key}",
            self.members.me()
        );
        copy.filter(|copy| copy.state.is_some())
            .map(|copy| copy.version)
    }

    /// Checks invariant 2 after a key has started.
    pub(super) fn check_term(&self, key: Key, inherited: Option<Version>) {
        let term = self.table.copy(key).map(|copy| copy.version.term);
        assert!(
            term > inherited.map(|version| version.term),
            "{}: handover invariant 2 (each new owner raises the term) is broken for key {key}: {term:?} follows {inherited:?}",
            self.members.me()
        );
    }
}

/// Checks all keys and all deadlines.
pub(super) fn check(handover: &Handover) {
    let table = &handover.table;
    let me = handover.members.me();
    let mut counted = [0; 5];
    for (key, entry) in table.iter() {
        if !handover.steps.is_unplaced(key)
            && let Some(rule) = broken_rule(handover, key, entry)
        {
            panic!("{me}: key {key} breaks the rule: {rule}");
        }
        match entry.role {
            Role::Idle => {}
            Role::Claiming(_) => counted[0] += 1,
            Role::Acting => counted[1] += 1,
            Role::Stopping { .. } => counted[2] += 1,
        }
        counted[3] += usize::from(table.misplaced().contains_key(&key));
        counted[4] += usize::from(!entry.wanted);
    }
    let stats = table.stats();
    let (unknown, _) = table.unknown();
    let counters = [
        stats.claiming,
        stats.acting,
        stats.stopping,
        stats.misplaced,
        unknown,
    ];
    assert_eq!(
        counters, counted,
        "{me}: the counters (claiming, acting, stopping, misplaced, unknown) equal the entries"
    );
    check_deadlines(handover);
}

/// Checks invariant 3, in a time that does not depend on the keys.
fn check_deadlines(handover: &Handover) {
    let stats = handover.table.stats();
    let (unknown, will_forget) = handover.table.unknown();
    let [tick_at, remind_at] = handover.claims.deadlines();
    let transfers = &handover.transfers;
    let is_transferring = transfers.has_waiting() || !transfers.unconfirmed().is_empty();
    let is_awaiting = handover.awaited().next().is_some();
    let waits = [
        ("claims", stats.claiming > 0, tick_at.is_some()),
        ("transfers", is_transferring, tick_at.is_some()),
        ("reminders", stats.misplaced > 0, remind_at.is_some()),
        ("unknown keys", unknown > 0, will_forget),
        (
            "members",
            is_awaiting,
            handover.restart.deadline().is_some(),
        ),
    ];
    for (name, is_waiting, has_deadline) in waits {
        assert!(
            !is_waiting || has_deadline,
            "{}: handover invariant 3 (every wait has a deadline) is broken for {name}",
            handover.members.me()
        );
    }
}

fn broken_rule(handover: &Handover, key: Key, entry: &Entry) -> Option<&'static str> {
    let table = &handover.table;
    let is_mine = handover.is_mine(key);
    let is_misplaced = matches!(entry.role, Role::Acting) && !is_mine;
    if entry.wanted && entry.seats != handover.placer.seats(key) {
        return Some("the owner and the successor are those of the placement");
    }
    if is_misplaced != table.misplaced().contains_key(&key) {
        return Some("exactly the acting keys of other members are misplaced");
    }
    if !entry.wanted && handover.placer.overrides().loan(key).is_some() {
        return Some("only a key in the set has a loan");
    }
    if entry.acts()
        && entry
            .copy
            .as_ref()
            .is_none_or(|held| held.copy.writer != *handover.members.me())
    {
        return Some("a started key has a version of this node");
    }
    if !entry.acts() && (entry.is_in_doubt || entry.incoming.is_some()) {
        return Some("only a started key is in doubt or has a rival state");
    }
    if !entry.is_idle() && handover.transfers.unconfirmed().contains_key(&key) {
        return Some("only an idle key is being handed over");
    }
    let options = &handover.options;
    let claim_max = options.claim_patience.max(options.claim_timeout);
    match &entry.role {
        Role::Idle if is_mine && !handover.is_on_hold() && !handover.steps.is_unclaimed(key) => {
            Some("the owner claims its key")
        }
        Role::Claiming(_) if !is_mine || !table.claiming().contains(&key) => {
            Some("a claim is the owner's, and is in the index")
        }
        Role::Claiming(claim) if claim.waiting.is_empty() => Some("a claim waits for a member"),
        Role::Claiming(claim) if claim.deadline > entry.since + claim_max => {
            Some("a claim ends within its patience (handover invariant 3)")
        }
        Role::Acting if !entry.wanted || entry.incoming.is_some() => {
            Some("a removed or outdated key stops")
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Instant;

    use crate::handover::loans::Loan;
    use crate::handover::{Handover, HandoverOptions, Version};
    use crate::membership::{Member, Node, Phase, View};
    use crate::sharding::Rendezvous;

    /// Returns a lone member that acts on the key 7.
    fn acting(now: Instant) -> Handover {
        let mut member = Member::new(Node {
            name: "a".into(),
            address: ([10, 0, 0, 1], 1).into(),
            incarnation: 1,
        });
        member.phase = Phase::Active;
        let options = HandoverOptions::default();
        let mut handover = Handover::new("a".into(), options, Arc::new(Rendezvous));
        handover.set_keys(now, [7]);
        handover.set_view(now, Arc::new(View::new(1, vec![member])));
        handover.check_invariants();
        handover
    }

    #[test]
    #[should_panic(expected = "key 7 breaks the rule: the owner and the successor")]
    fn a_change_of_placement_that_is_not_applied_is_found() {
        let mut handover = acting(Instant::now());
        let _ignored = handover.placer.set_loan(7, Some(Loan::Lent("b".into())));
        handover.check_invariants();
    }

    #[test]
    #[should_panic(expected = "key 7 breaks the rule: the owner claims its key")]
    fn a_key_that_its_owner_leaves_idle_is_found() {
        let now = Instant::now();
        let mut handover = acting(now);
        handover.table.give_up(now, 7);
        handover.check_invariants();
    }

    #[test]
    #[should_panic(expected = "handover invariant 1")]
    fn a_second_start_of_a_key_is_found() {
        let now = Instant::now();
        acting(now).check_start(now, 7);
    }

    #[test]
    #[should_panic(expected = "handover invariant 2")]
    fn a_start_in_the_term_of_the_last_owner_is_found() {
        let inherited = Version {
            term: 1,
            sequence: 5,
        };
        acting(Instant::now()).check_term(7, Some(inherited));
    }

    #[test]
    #[should_panic(expected = "handover invariant 3")]
    fn a_reminder_without_a_deadline_is_found() {
        let now = Instant::now();
        let mut handover = acting(now);
        handover.table.set_misplaced(7, Some(now));
        super::check_deadlines(&handover);
    }
}
