//! [`Consents`]: finds out whether all living members have answered that they do not act on a key.
//!
//! A key also starts without these answers: after a timeout, from a copy, at the word of its last owner alone, or before this
//! node has met the others. Another member may still act on it then. A leader must not act in that case, so it claims its
//! key again from all members. A member that acts on the key answers "wait" until it has stopped.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use super::machine::Handover;
use crate::membership::{NodeName, Phase};
use crate::sharding::Key;

/// The answers for the keys that run here and whose jobs have asked for a majority.
#[derive(Default)]
pub(super) struct Consents(BTreeMap<Key, Round>);

/// The members that have answered, and the time at which the others are asked again.
struct Round {
    from: BTreeSet<NodeName>,
    ask_at: Instant,
}

impl Consents {
    /// Notes the answer that a member does not act on the key.
    pub(super) fn note(&mut self, key: Key, from: &NodeName) {
        if let Some(round) = self.0.get_mut(&key) {
            round.from.insert(from.clone());
        }
    }

    pub(super) fn forget(&mut self, key: Key) {
        self.0.remove(&key);
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }
}

impl Handover {
    /// Returns true if this node acts on the key with the consent of all members of a view, and its view has had more than half
    /// of `size` members since then. Otherwise the call asks the members whose answers are missing.
    #[doc(hidden)]
    pub fn has_consent(&mut self, now: Instant, key: Key, size: usize) -> bool {
        let Some(entry) = self.table.get(key).filter(|entry| entry.acts()) else {
            return false;
        };
        if usize::from(entry.consenting) > size / 2 {
            return true;
        }
        let members = self.members.view().members();
        // Only the owner's claim makes another member stop.
        if members.len() <= size / 2 || !self.table.is_running(key) || !self.is_mine(key) {
            return false;
        }
        let round = self.consents.0.entry(key).or_insert(Round {
            from: BTreeSet::new(),
            ask_at: now,
        });
        // A joining member acts on no key, and may not read its messages yet.
        let missing: Vec<&NodeName> = members
            .iter()
            .filter(|member| member.phase != Phase::Joining)
            .map(|member| &member.node.name)
            .filter(|name| *name != self.members.me() && !round.from.contains(name))
            .collect();
        if missing.is_empty() {
            self.table.set_consenting(key, members.len());
            self.consents.forget(key);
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
}
