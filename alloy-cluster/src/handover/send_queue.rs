//! The waiting messages for each peer, combined into large ones: one claim per pair of nodes
//! instead of one per key.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;

use bytes::Bytes;

use super::wire::{Answer, AnswerKind, MESSAGE_BYTES, Message, StateCopy};
use crate::membership::NodeName;
use crate::sharding::Key;

/// The queue. The number of keys limits its size: each key is in each set at most once, and each
/// claimed key has one answer.
#[derive(Default)]
pub(super) struct SendQueue {
    peers: BTreeMap<NodeName, Waiting>,
    /// The members to which this node has to send its pins.
    pins: BTreeSet<NodeName>,
}

#[derive(Default)]
struct Waiting {
    /// Messages that precede all others, at most one of each kind.
    first: Vec<Message>,
    /// Attachments precede the answers with their states.
    attachments: Vec<Message>,
    claims: BTreeSet<Key>,
    acting: BTreeSet<Key>,
    offers: BTreeSet<Key>,
    taken: BTreeSet<Key>,
    leads: BTreeMap<Key, u32>,
    can_lead: BTreeSet<Key>,
    answers: BTreeMap<Key, (AnswerKind, Option<StateCopy>)>,
    messages: Vec<Message>,
    /// True if the rules precede the waiting claims already.
    has_rules: bool,
}

impl SendQueue {
    pub(super) fn pins(&mut self, to: &NodeName) {
        self.pins.insert(to.clone());
    }

    /// Returns the next receiver of this node's pins, which precede all other messages.
    pub(super) fn pop_pins(&mut self) -> Option<NodeName> {
        self.pins.pop_first()
    }

    pub(super) fn claim(&mut self, to: &NodeName, key: Key) {
        self.waiting(to).claims.insert(key);
    }

    pub(super) fn acting(&mut self, to: &NodeName, key: Key) {
        self.waiting(to).acting.insert(key);
    }

    pub(super) fn offer(&mut self, to: &NodeName, key: Key) {
        self.waiting(to).offers.insert(key);
    }

    pub(super) fn taken(&mut self, to: &NodeName, key: Key) {
        self.waiting(to).taken.insert(key);
    }

    pub(super) fn leads(&mut self, to: &NodeName, key: Key, size: u32) {
        self.waiting(to).leads.insert(key, size);
    }

    pub(super) fn can_lead(&mut self, to: &NodeName, key: Key) {
        self.waiting(to).can_lead.insert(key);
    }

    /// Queues an answer. A newer answer for the same key replaces the older one. But if a claim
    /// arrives twice, "idle" must not replace "stopped", which contains more information.
    pub(super) fn answer(
        &mut self,
        to: &NodeName,
        key: Key,
        kind: AnswerKind,
        copy: Option<StateCopy>,
    ) {
        let answers = &mut self.waiting(to).answers;
        let says_less = matches!(kind, AnswerKind::Idle | AnswerKind::Saved)
            && answers
                .get(&key)
                .is_some_and(|(waiting, _)| *waiting == AnswerKind::Stopped);
        if !says_less {
            answers.insert(key, (kind, copy));
        }
    }

    pub(super) fn message(&mut self, to: &NodeName, message: Message) {
        self.waiting(to).messages.push(message);
    }

    pub(super) fn attachment(&mut self, to: &NodeName, message: Message) {
        self.waiting(to).attachments.push(message);
    }

    /// Queues a message that the receiver needs to judge claims and answers. It replaces a waiting one of its kind.
    pub(super) fn first(&mut self, to: &NodeName, mut message: Message) {
        let first = &mut self.waiting(to).first;
        if let Some(index) = first
            .iter()
            .position(|old| discriminant(old) == discriminant(&message))
            && let (Message::Summary(old), Message::Summary(new)) =
                (first.remove(index), &mut message)
        {
            new.is_question |= old.is_question;
        }
        first.push(message);
    }

    /// Discards the messages for nodes that are no longer members.
    pub(super) fn retain(&mut self, is_member: impl Fn(&NodeName) -> bool) {
        self.peers.retain(|name, _| is_member(name));
    }

    /// Returns the next message and its receiver. The rules for a receiver precede its claims.
    pub(super) fn pop(
        &mut self,
        rules: impl Fn(&NodeName) -> Option<Message>,
    ) -> Option<(NodeName, Bytes)> {
        loop {
            let mut first = self.peers.first_entry()?;
            let waiting = first.get_mut();
            let has_claims = !waiting.claims.is_empty() || !waiting.acting.is_empty();
            if has_claims && !std::mem::replace(&mut waiting.has_rules, true) {
                let name = first.key().clone();
                if let Some(rules) = rules(&name) {
                    return Some((name, rules.encode()));
                }
            }
            match first.get_mut().pop() {
                Some(message) => return Some((first.key().clone(), message.encode())),
                None => drop(first.remove()),
            }
        }
    }

    fn waiting(&mut self, peer: &NodeName) -> &mut Waiting {
        self.peers.entry(peer.clone()).or_default()
    }
}

impl Waiting {
    /// Returns the next message. Answers come early, because no node acts on these keys until the
    /// claimant has its answer.
    fn pop(&mut self) -> Option<Message> {
        if !self.first.is_empty() {
            return Some(self.first.remove(0));
        }
        if let Some(attachment) = self.attachments.pop() {
            return Some(attachment);
        }
        if !self.answers.is_empty() {
            let mut answers = Vec::new();
            let mut bytes = 0;
            while bytes < MESSAGE_BYTES
                && let Some((key, (kind, copy))) = self.answers.pop_first()
            {
                bytes += 16 + copy.as_ref().map_or(0, StateCopy::bytes);
                answers.push(Answer { key, kind, copy });
            }
            return Some(Message::Answer(answers));
        }
        if !self.taken.is_empty() {
            return Some(Message::Taken(take_some(&mut self.taken)));
        }
        if !self.leads.is_empty() {
            let some = std::iter::from_fn(|| self.leads.pop_first());
            return Some(Message::Leads(some.take(MESSAGE_BYTES / 12).collect()));
        }
        if !self.can_lead.is_empty() {
            return Some(Message::CanLead(take_some(&mut self.can_lead)));
        }
        if !self.claims.is_empty() {
            return Some(Message::Claim(take_some(&mut self.claims)));
        }
        if !self.acting.is_empty() {
            return Some(Message::Acting(take_some(&mut self.acting)));
        }
        if !self.offers.is_empty() {
            return Some(Message::Offer(take_some(&mut self.offers)));
        }
        if self.messages.is_empty() {
            None
        } else {
            Some(self.messages.remove(0))
        }
    }
}

fn take_some(keys: &mut BTreeSet<Key>) -> Vec<Key> {
    let mut some = Vec::new();
    while some.len() < MESSAGE_BYTES / 8
        && let Some(key) = keys.pop_first()
    {
        some.push(key);
    }
    some
}
