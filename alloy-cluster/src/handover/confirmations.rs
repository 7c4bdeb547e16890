//! States that this node has handed over, until their new owners confirm that they have them. A
//! leaving node must not end before that.
//!
//! Members of version 1 (`versions.rs`) send no confirmations, so nothing waits for them.

use std::collections::BTreeMap;
use std::time::Instant;

use super::machine::{Handover, TICK};
use super::wire::AnswerKind;
use crate::{Key, NodeName, View};

/// The version of the protocol from which on members confirm.
const SINCE_VERSION: u8 = 2;

/// The keys whose new owners have not confirmed yet.
#[derive(Default)]
pub(super) struct Unconfirmed {
    by_key: BTreeMap<Key, HandedTo>,
}

struct HandedTo {
    name: NodeName,
    kind: AnswerKind,
    resend_at: Instant,
}

impl Unconfirmed {
    pub(super) fn is_empty(&self) -> bool {
        self.by_key.is_empty()
    }

    #[cfg(feature = "tokio")]
    pub(super) fn len(&self) -> usize {
        self.by_key.len()
    }

    pub(super) fn contains(&self, key: Key) -> bool {
        self.by_key.contains_key(&key)
    }

    pub(super) fn remove(&mut self, key: Key) {
        self.by_key.remove(&key);
    }

    /// Forgets the members that are no longer in the view.
    pub(super) fn follow(&mut self, view: &View) {
        self.by_key.retain(|_, to| view.member(&to.name).is_some());
    }
}

impl Handover {
    /// Sends the state with which this node has stopped a key, or a saved state, to the key's new owner.
    pub(super) fn hand_to(
        &mut self,
        now: Instant,
        claimant: &NodeName,
        key: Key,
        kind: AnswerKind,
    ) {
        let copy = self.entries.get(&key).and_then(|entry| entry.copy.as_ref());
        let copy = copy.map(|held| held.copy.clone());
        self.outbox.answer(claimant, key, kind, copy);
        if self.view.understands(claimant, SINCE_VERSION) {
            let resend_at = now + self.options.resend_interval;
            self.unconfirmed.by_key.insert(
                key,
                HandedTo {
                    name: claimant.clone(),
                    kind,
                    resend_at,
                },
            );
            self.tick_at.get_or_insert(now + TICK);
        }
    }

    /// Confirms the state of a key that another member has handed over.
    pub(super) fn confirm(&mut self, from: &NodeName, key: Key) {
        if self.view.understands(from, SINCE_VERSION) {
            self.outbox.taken(from, key);
        }
    }

    pub(super) fn handle_taken(&mut self, from: &NodeName, keys: Vec<Key>) {
        for key in keys {
            if self
                .unconfirmed
                .by_key
                .get(&key)
                .is_some_and(|to| to.name == *from)
            {
                self.unconfirmed.remove(key);
            }
        }
    }

    /// Sends the states again whose new owners do not confirm them.
    pub(super) fn hand_over_again(&mut self, now: Instant) {
        let due = self
            .unconfirmed
            .by_key
            .iter()
            .filter(|(_, to)| to.resend_at <= now);
        let due: Vec<_> = due
            .map(|(key, to)| (*key, to.name.clone(), to.kind))
            .collect();
        for (key, claimant, kind) in due {
            // A newer state may have replaced a saved one.
            let kind = if kind == AnswerKind::Saved {
                self.idle_answer(&claimant, key)
            } else {
                kind
            };
            match kind {
                AnswerKind::Idle => self.unconfirmed.remove(key),
                _ => self.hand_to(now, &claimant, key, kind),
            }
        }
        if !self.unconfirmed.is_empty() {
            self.tick_at.get_or_insert(now + TICK);
        }
    }
}
