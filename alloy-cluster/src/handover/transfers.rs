//! [`Transfers`]: states that this node hands over, until their new owners confirm them. A leaving node must not end before
//! that. Members of version 1 (`membership/wire/versions.rs`) send no confirmations, so nothing waits for them.
//!
//! An attachment is the part of a key's last state that is too long to be replicated. It is sent once, to the member that
//! has claimed the key, just before the answer with the state. A link drops messages when its queue is full, so a key
//! counts as stopping until the attachments before it have arrived.

use std::collections::{BTreeMap, VecDeque};
use std::time::Instant;

use bytes::Bytes;

use super::wire::AnswerKind;
use crate::membership::{NodeName, View};
use crate::sharding::Key;
use crate::timeouts::TRANSFER_TIMEOUT;

/// No further attachment is sent while this many bytes are not confirmed. The queue of a link holds 64 MiB.
const IN_FLIGHT_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Each collection has at most one entry for each key.
#[derive(Default)]
pub(super) struct Transfers {
    unconfirmed: BTreeMap<Key, Handed>,
    waiting: VecDeque<Attached>,
    in_flight: Vec<InFlight>,
}

#[derive(Clone)]
pub(super) struct Handed {
    pub(super) to: NodeName,
    pub(super) kind: AnswerKind,
    pub(super) resend_at: Instant,
}

/// A stopped key that waits for room for its attachment.
pub(super) struct Attached {
    pub(super) key: Key,
    pub(super) state: Bytes,
    pub(super) bytes: Bytes,
}

struct InFlight {
    key: Key,
    bytes: usize,
    until: Instant,
}

impl Transfers {
    pub(super) fn unconfirmed(&self) -> &BTreeMap<Key, Handed> {
        &self.unconfirmed
    }

    pub(super) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    pub(super) fn insert(&mut self, key: Key, handed: Handed) {
        self.unconfirmed.insert(key, handed);
    }

    pub(super) fn remove(&mut self, key: Key) {
        self.unconfirmed.remove(&key);
    }

    pub(super) fn handle_taken(&mut self, from: &NodeName, keys: Vec<Key>) {
        for key in keys {
            if self
                .unconfirmed
                .get(&key)
                .is_some_and(|handed| handed.to == *from)
            {
                self.remove(key);
            }
        }
    }

    /// Forgets the members that are no longer in the view.
    pub(super) fn follow(&mut self, view: &View) {
        self.unconfirmed
            .retain(|_, handed| view.member(&handed.to).is_some());
    }

    pub(super) fn attach(&mut self, attached: Attached) {
        self.waiting.push_back(attached);
    }

    /// Forgets the attachments that have arrived or are overdue.
    pub(super) fn expire(&mut self, now: Instant) {
        self.in_flight
            .retain(|sent| self.unconfirmed.contains_key(&sent.key) && now < sent.until);
    }

    /// Returns the next waiting key if there is room for its attachment.
    pub(super) fn poll_attached(&mut self) -> Option<Attached> {
        let bytes: usize = self.in_flight.iter().map(|sent| sent.bytes).sum();
        if bytes >= IN_FLIGHT_BYTES_MAX {
            return None;
        }
        self.waiting.pop_front()
    }

    pub(super) fn note_sent(&mut self, now: Instant, key: Key, bytes: usize) {
        let until = now + TRANSFER_TIMEOUT;
        self.in_flight.push(InFlight { key, bytes, until });
    }
}
