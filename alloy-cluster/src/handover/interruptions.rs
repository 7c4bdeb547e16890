//! A node that was stalled or cut off asks before it acts, because the other members may have taken over its keys.
//! The node stops its keys, waits until its view has recovered, and claims them from all members, so that it continues
//! from the newest state. Its copies of other members' states are outdated, too.

use std::time::Instant;

use super::entry::Role;
use super::loans::Loan;
use super::machine::Handover;
use super::types::Trust;
use crate::members::lease::VIEW_RECOVERY;
use crate::{Key, Lease};

impl Handover {
    /// Returns true if this node may work on the key at this moment. Check it before a piece of work begins, and again
    /// before its result is written.
    ///
    /// The result is false as soon as the process continues after a stall, even if neither the membership protocol nor
    /// this handover has run since. The key then gets an [`Event::Stop`](super::Event::Stop), and the work in progress has
    /// to be discarded: another member may have done it. The same holds if a newer state of the key has arrived.
    pub fn may_act(&self, now: Instant, key: Key, lease: &Lease) -> bool {
        let Some(entry) = self.entries.get(&key) else {
            return false;
        };
        let is_current = !lease.is_expired(now) && lease.interruptions <= self.view.interruptions;
        is_current && entry.acts() && !entry.is_in_doubt && entry.incoming.is_none()
    }

    /// Returns true if this node has started the key before its last interruption.
    #[cfg(feature = "testing")]
    pub(crate) fn is_in_doubt(&self, key: Key) -> bool {
        self.entries
            .get(&key)
            .is_some_and(|entry| entry.is_in_doubt)
    }

    /// Returns true if no key may be claimed or started at this time.
    pub(super) fn is_on_hold(&self) -> bool {
        self.restart.is_waiting() || self.recovered_at.is_some()
    }

    /// Returns true if a key of a member that is gone may start from this node's copy, without asking the others.
    pub(super) fn trusts_copies(&self, now: Instant) -> bool {
        let is_recent = self
            .interrupted_at
            .is_some_and(|at| now < at + self.options.claim_patience);
        self.options.trust == Trust::Copy && !is_recent
    }

    /// Claims this node's keys if its view has had time to recover from an interruption.
    pub(super) fn check_recovery(&mut self, now: Instant) {
        if self.recovered_at.take_if(|at| *at <= now).is_some() {
            self.place_all(now);
        }
    }

    /// Handles a new interruption in the view.
    pub(super) fn ask_again(&mut self, now: Instant) {
        self.interrupted_at = Some(now);
        self.recovered_at = Some(now + VIEW_RECOVERY);
        let busy = self
            .entries
            .iter()
            .filter(|(_, entry)| !matches!(entry.role, Role::Idle));
        for key in busy.map(|(key, _)| *key).collect::<Vec<Key>>() {
            let entry = self.entry(now, key);
            if matches!(entry.loan, Loan::Borrowed(_)) {
                entry.loan = Loan::None;
            }
            if entry.acts() {
                entry.is_in_doubt = true;
            } else {
                // The answers to the claim are outdated.
                self.set_role(now, key, Role::Idle);
            }
            self.place(now, key);
        }
    }
}
