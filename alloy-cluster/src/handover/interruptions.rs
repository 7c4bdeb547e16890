//! A node that was stalled or cut off asks before it acts, because the other members may have taken over its keys.
//! The node stops its keys and claims them from all members, so that it continues from the newest state.

use std::time::Instant;

use super::entry::Role;
use super::loans::Loan;
use super::machine::Handover;
use crate::{Key, Lease};

impl Handover {
    /// Returns true if this node may work on the key at this moment. Check it before a piece of work begins, and again
    /// before its result is written.
    ///
    /// The result is false as soon as the process continues after a stall, even if neither the membership protocol nor
    /// this handover has run since. The key then gets an [`Event::Stop`](super::Event::Stop), and the work in progress has
    /// to be discarded: another member may have done it. The same holds if a newer state of the key has arrived.
    pub fn may_act(&self, now: Instant, key: Key, lease: &Lease) -> bool {
        let Some(entry) = self.entries.get(&key) else { return false };
        let is_current = !lease.is_expired(now) && lease.interruptions <= self.view.interruptions;
        is_current && entry.acts() && !entry.is_in_doubt && entry.incoming.is_none()
    }

    /// Returns true if this node has started the key before its last interruption.
    #[cfg(feature = "testing")]
    pub(crate) fn is_in_doubt(&self, key: Key) -> bool {
        self.entries.get(&key).is_some_and(|entry| entry.is_in_doubt)
    }

    /// Handles a new interruption in the view.
    pub(super) fn ask_again(&mut self, now: Instant) {
        let busy = self.entries.iter().filter(|(_, entry)| !matches!(entry.role, Role::Idle));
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
