//! Attachments: the part of a key's last state that is too long to be replicated. It is sent once, to the member that has
//! claimed the key, just before the answer with the state.
//!
//! A link drops messages when its queue is full. So a key counts as stopping until the attachments before it have arrived.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::entry::Role;
use super::machine::{Handover, TICK};
use super::types::{ATTACHMENT_BYTES_MAX, STATE_BYTES_MAX};
use super::wire::Message;
use crate::wire::versions::PLACEMENT_VERSION;
use crate::{Key, NodeName};

/// No further attachment is sent while this many bytes are not confirmed. The queue of a link holds 64 MiB.
const IN_FLIGHT_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Time after which an attachment without a confirmation no longer holds back others.
const IN_FLIGHT_PATIENCE: Duration = Duration::from_secs(2);

/// Each collection has at most one entry for each key.
#[derive(Default)]
pub(super) struct Attachments {
    /// The stopped keys with their states and attachments.
    waiting: VecDeque<(Key, Bytes, Bytes)>,
    in_flight: Vec<(Key, usize, Instant)>,
    /// The attachments of keys that this node claims, with their senders.
    pub(super) received: BTreeMap<Key, (NodeName, Bytes)>,
}

impl Handover {
    /// Does the same as [`handle_stopped`](Handover::handle_stopped), with up to [`ATTACHMENT_BYTES_MAX`] further bytes. The
    /// member that has claimed the key starts it with the state followed by the attachment.
    ///
    /// The key starts with the state alone if the attachment is longer or is lost with its connection, if the member does
    /// not speak version 4 of the protocol, or if the key does not move straight to that member.
    pub fn handle_stopped_with_attachment(
        &mut self,
        now: Instant,
        key: Key,
        state: Bytes,
        attachment: Bytes,
    ) {
        let fits = state.len() <= STATE_BYTES_MAX && attachment.len() <= ATTACHMENT_BYTES_MAX;
        if !fits || self.attachment_receiver(key).is_none() {
            return self.handle_stopped(now, key, Some(state));
        }
        self.attachments.waiting.push_back((key, state, attachment));
        self.send_attachments(now);
    }

    /// Completes the stop of waiting keys, as far as there is room for their attachments.
    pub(super) fn send_attachments(&mut self, now: Instant) {
        let is_in_flight =
            |key: Key, at: Instant| self.unconfirmed.contains(key) && now < at + IN_FLIGHT_PATIENCE;
        self.attachments
            .in_flight
            .retain(|(key, _, at)| is_in_flight(*key, *at));
        while self
            .attachments
            .in_flight
            .iter()
            .map(|(_, bytes, _)| bytes)
            .sum::<usize>()
            < IN_FLIGHT_BYTES_MAX
            && let Some((key, state, bytes)) = self.attachments.waiting.pop_front()
        {
            let receiver = self.attachment_receiver(key);
            self.stopped(now, key, Some(state));
            if let Some(to) = receiver {
                self.attachments.in_flight.push((key, bytes.len(), now));
                self.outbox
                    .attachment(&to, Message::Attachment { key, bytes });
            }
        }
        if !self.attachments.waiting.is_empty() {
            self.tick_at.get_or_insert(now + TICK);
        }
    }

    pub(super) fn handle_attachment(&mut self, from: &NodeName, key: Key, bytes: Bytes) {
        if self.claiming.contains(&key) {
            self.attachments.received.insert(key, (from.clone(), bytes));
        }
    }

    fn attachment_receiver(&self, key: Key) -> Option<NodeName> {
        let entry = self.entries.get(&key)?;
        let Role::Stopping { claimants } = &entry.role else {
            return None;
        };
        let owner = entry
            .owner
            .as_ref()
            .filter(|owner| claimants.contains(owner) && entry.incoming.is_none())?;
        self.view
            .understands(owner, PLACEMENT_VERSION)
            .then(|| owner.clone())
    }
}
