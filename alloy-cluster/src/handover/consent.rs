//! [`Consents`]: finds out whether all living members have answered that they do not act on a key.
//!
//! A key also starts without these answers: after a timeout, from a copy, at the word of its last owner alone, or before this
//! node has met the others. Another member may still act on it then. A leader must not act in that case, so it claims its
//! key again from all members. A member that acts on the key answers "wait" until it has stopped.
//!
//! A new owner that cannot get all answers cannot lead, so a leader does not stop for its claim alone:
//!
//! ```text
//!   leader                  new owner              all others
//!       <------- claim --------
//!       ---- wait, leads ----->
//!                               ------ claim ------>
//!                               <----- any answer --
//!       <------ can lead ------
//!       -- stopped, and state ->
//! ```
//! This only delays a stop. The new owner needs the consent of all members as before.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use super::ability::Ability;
use super::machine::Handover;
use super::members::Members;
use crate::membership::{Lease, NodeName, Phase};
use crate::sharding::Key;

/// The answers for the keys whose jobs have asked for a majority. Each map has at most the keys of the table.
#[derive(Default)]
pub(super) struct Consents {
    rounds: BTreeMap<Key, Round>,
    /// The keys that this node has led since their start, each with the size of the cluster.
    led: BTreeMap<Key, usize>,
    /// The keys of this node that another member still leads.
    candidacies: BTreeMap<Key, Candidacy>,
    /// The number of rejoins in the last lease.
    rejoins: u64,
}

/// The members that have answered, and the time at which the others are asked again.
struct Round {
    from: BTreeSet<NodeName>,
    ask_at: Instant,
}

/// The leader of a key, and the members whose answers show that this node reaches them.
struct Candidacy {
    leader: NodeName,
    reached: BTreeSet<NodeName>,
}

impl Consents {
    /// Notes the answer that a member does not act on the key.
    pub(super) fn note(&mut self, key: Key, from: &NodeName) {
        if let Some(round) = self.rounds.get_mut(&key) {
            round.from.insert(from.clone());
        }
    }

    /// Forgets a key that has stopped.
    pub(super) fn forget(&mut self, key: Key) {
        self.rounds.remove(&key);
        self.led.remove(&key);
        self.candidacies.remove(&key);
    }

    /// Forgets the answers, which are outdated.
    pub(super) fn clear(&mut self) {
        self.rounds.clear();
        self.candidacies.clear();
    }
}

impl Handover {
    /// Returns true if this node acts on the key with the consent of all members of a view, and its view has had more than half
    /// of `size` members since then, and this node was not declared down. Otherwise the call asks the members whose answers are missing.
    #[doc(hidden)]
    pub fn has_consent(&mut self, now: Instant, key: Key, size: usize, lease: &Lease) -> bool {
        if lease.rejoins > self.consents.rejoins {
            // IMPORTANT: While this node counted as down, another one may have got the consent of the rest.
            self.consents.rejoins = lease.rejoins;
            self.consents.clear();
            self.table.limit_consenting(1);
        }
        let has_consent = self.gather_consent(now, key, size);
        if has_consent {
            self.consents.led.insert(key, size);
        }
        has_consent
    }

    fn gather_consent(&mut self, now: Instant, key: Key, size: usize) -> bool {
        let Some(entry) = self.table.get(key).filter(|entry| entry.acts()) else {
            return false;
        };
        if usize::from(entry.consenting) > size / 2 {
            return true;
        }
        let members = self.members.view().members().len();
        // Only the owner's claim makes another member stop.
        if members <= size / 2 || !self.table.is_running(key) || !self.is_mine(key) {
            return false;
        }
        let round = self.consents.rounds.entry(key).or_insert(Round {
            from: BTreeSet::new(),
            ask_at: now,
        });
        let missing = missing(&self.members, &round.from);
        if missing.is_empty() {
            self.table.set_consenting(key, members);
            self.consents.rounds.remove(&key);
            return true;
        }
        if now >= round.ask_at {
            round.ask_at = now + self.options.resend_interval;
            for name in missing {
                self.queue.claim(name, key);
            }
        }
        false
    }

    /// Stops a running key for the member to which it is due. A leader only asks that member whether it can lead.
    pub(super) fn yield_to(&mut self, now: Instant, key: Key, claimant: &NodeName) {
        match self.size_if_leading(key) {
            Some(size) if self.members.answers_leaders(claimant) => {
                let size = u32::try_from(size).unwrap_or(u32::MAX);
                self.queue.leads(claimant, key, size);
            }
            _ => self.table.stop(now, key, Some(claimant.clone())),
        }
    }

    /// Returns the size of the cluster if this node leads the key, and could go on with that.
    fn size_if_leading(&self, key: Key) -> Option<usize> {
        let (size, entry) = (*self.consents.led.get(&key)?, self.table.get(key)?);
        let leads = usize::from(entry.consenting) > size / 2 && !entry.is_in_doubt;
        let stays = self.phase() == Phase::Active && self.placer.ability() != Ability::Unable;
        (leads && stays && entry.wanted).then_some(size)
    }

    /// Handles a leader's question. It comes again with each repeated claim.
    pub(super) fn handle_leads(&mut self, now: Instant, from: &NodeName, key: Key, size: u32) {
        if !self.is_mine(key) || self.table.is_idle(key) {
            return;
        }
        // The leader has not been asked to stop, so the time for its stop has not begun.
        self.table.renew_claim(now, key, &self.options);
        if self.members.view().members().len() <= size as usize / 2 {
            return;
        }
        let candidacy = self.consents.candidacies.entry(key).or_insert(Candidacy {
            leader: from.clone(),
            reached: BTreeSet::new(),
        });
        candidacy.leader = from.clone();
        candidacy.reached.insert(from.clone());
        for name in missing(&self.members, &candidacy.reached) {
            self.queue.claim(name, key);
        }
        self.note_reached(key, from);
    }

    /// Notes any answer of a member, and tells the key's leader if it was the last one.
    pub(super) fn note_reached(&mut self, key: Key, from: &NodeName) {
        let Some(candidacy) = self.consents.candidacies.get_mut(&key) else {
            return;
        };
        candidacy.reached.insert(from.clone());
        if missing(&self.members, &candidacy.reached).is_empty() {
            self.queue.can_lead(&candidacy.leader, key);
            self.consents.candidacies.remove(&key);
        }
    }

    pub(super) fn handle_can_lead(&mut self, now: Instant, from: &NodeName, key: Key) {
        self.catch_up(now, key);
        if self.table.is_running(key) && self.table.owner(key) == Some(from) {
            self.table.stop(now, key, Some(from.clone()));
        }
    }

    /// Tells the leaders among the other members that this node answers their questions.
    #[cfg(any(feature = "tokio", feature = "testing"))]
    pub(crate) fn answer_leaders(&mut self) {
        self.members.answer_leaders();
    }
}

/// Returns the other members that have not answered. A joining member acts on no key, and may not read its messages yet.
/// One whose phase has not arrived may be the leader.
fn missing<'a>(members: &'a Members, answered: &BTreeSet<NodeName>) -> Vec<&'a NodeName> {
    let all = members.view().members().iter();
    all.filter(|member| !members.view().is_surely_joining(member))
        .map(|member| &member.node.name)
        .filter(|name| *name != members.me() && !answered.contains(name))
        .collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::handover::HandoverOptions;
    use crate::membership::{Member, Node, View};
    use crate::sharding::Rendezvous;

    #[test]
    fn a_member_whose_phase_is_unknown_has_to_answer_but_a_joining_one_does_not() {
        let member = |name: &str| Member::new(Node::new(name, ([10, 0, 0, 1], 1).into()));
        let view = View::new(1, ["me", "joining", "unknown"].map(member).into());
        let view = view.with_unknown(|node| node.name == "unknown".into());
        let mut handover = Handover::new(
            "me".into(),
            HandoverOptions::default(),
            Arc::new(Rendezvous),
        );
        handover.set_view(Instant::now(), Arc::new(view));
        assert_eq!(
            missing(&handover.members, &BTreeSet::new()),
            [&NodeName::from("unknown")]
        );
    }
}
