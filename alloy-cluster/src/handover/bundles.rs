//! [`Bundles`]: the messages of many groups to one member travel as one. This module does no I/O.
//!
//! A member with 60 groups would otherwise send 60 summaries to each peer in each round, and wake it for each.
//!
//! ```text
//! | 0 | the sender's incarnation (u64) | channel (text) | length (u32) | message | ...
//! ```
//! A member gets bundles only after it has sent one in its present life. An empty one serves as an offer, which older
//! members ignore. The version of the protocol would not do, because it says nothing about a member's driver.

use std::collections::BTreeMap;
use std::time::Instant;

use bytes::{BufMut, Bytes, BytesMut};

use crate::membership::wire::codec::{
    CodecError, put_text, take_slice, take_text, take_u8, take_u32, take_u64,
};
use crate::membership::{NodeName, View};
use crate::timeouts::ROUND_INTERVAL;

/// The channel of bundles.
pub(super) const CHANNEL: &str = "#bundle";
/// The first byte. No message of a handover begins with it.
const FORMAT: u8 = 0;
/// The size up to which messages are joined. A larger one gains nothing, and would be copied.
const BUNDLE_BYTES: usize = 64 << 10;

/// The longest name of a channel that the format can hold.
const CHANNEL_BYTES_MAX: usize = u8::MAX as usize;

/// A message with its channel.
pub(super) type Addressed<'a> = (&'a str, Bytes);

/// The members that read bundles.
#[derive(Default)]
pub(super) struct Bundles {
    /// The incarnation in which each member has sent a bundle.
    readers: BTreeMap<NodeName, u64>,
    /// The time of the last offer to each other member.
    offered: BTreeMap<NodeName, Instant>,
}

impl Bundles {
    /// Forgets the members that are gone or have restarted, perhaps in an older version.
    pub(super) fn follow(&mut self, view: &View) {
        let life = |name: &NodeName| view.member(name).map(|member| member.node.incarnation);
        self.readers
            .retain(|name, known| life(name) == Some(*known));
        self.offered.retain(|name, _| life(name).is_some());
    }

    /// Returns what has to be sent to a member instead of these messages. Their order stays.
    pub(super) fn pack<'a>(
        &mut self,
        now: Instant,
        incarnation: u64,
        to: &NodeName,
        mut messages: Vec<Addressed<'a>>,
    ) -> Vec<Addressed<'a>> {
        if messages.len() < 2 {
            return messages;
        }
        if !self.readers.contains_key(to) {
            if self
                .offered
                .get(to)
                .is_none_or(|at| now >= *at + ROUND_INTERVAL)
            {
                self.offered.insert(to.clone(), now);
                messages.insert(0, (CHANNEL, encode(incarnation, &[])));
            }
            return messages;
        }
        let mut packed = Vec::new();
        let mut rest = &messages[..];
        while !rest.is_empty() {
            let (part, after) = rest.split_at(fitting(rest).max(1));
            packed.push(match part {
                [only] => only.clone(),
                _ => (CHANNEL, encode(incarnation, part)),
            });
            rest = after;
        }
        packed
    }

    /// Returns the messages in a bundle with their channels, or none if it is damaged.
    pub(super) fn unpack(
        &mut self,
        view: &View,
        from: &NodeName,
        bundle: &Bytes,
    ) -> Vec<(String, Bytes)> {
        let Ok((incarnation, messages)) = decode(bundle) else {
            return Vec::new();
        };
        if view
            .member(from)
            .is_some_and(|member| member.node.incarnation == incarnation)
        {
            self.readers.insert(from.clone(), incarnation);
        }
        messages
    }
}

/// Returns the number of the first messages that fit into one bundle.
fn fitting(messages: &[Addressed<'_>]) -> usize {
    let mut bytes = 0;
    for (count, (channel, message)) in messages.iter().enumerate() {
        bytes += channel.len() + message.len();
        if bytes > BUNDLE_BYTES || channel.len() > CHANNEL_BYTES_MAX {
            return count;
        }
    }
    messages.len()
}

fn encode(incarnation: u64, messages: &[Addressed<'_>]) -> Bytes {
    let mut out = BytesMut::new();
    out.put_u8(FORMAT);
    out.put_u64_le(incarnation);
    for (channel, message) in messages {
        put_text(&mut out, channel);
        out.put_u32_le(message.len() as u32);
        out.put_slice(message);
    }
    out.freeze()
}

fn decode(bundle: &Bytes) -> Result<(u64, Vec<(String, Bytes)>), CodecError> {
    let mut rest = &bundle[..];
    if take_u8(&mut rest)? != FORMAT {
        return Err(CodecError::Unknown);
    }
    let incarnation = take_u64(&mut rest)?;
    let mut messages = Vec::new();
    while !rest.is_empty() {
        let channel = take_text(&mut rest, CHANNEL_BYTES_MAX)?;
        let length = take_u32(&mut rest)? as usize;
        messages.push((channel, take_slice(&mut rest, length)?.into()));
    }
    Ok((incarnation, messages))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::wire::recorded::{SESSION_0_5_0, SESSION_0_6_0, session};
    use crate::membership::{Member, Node};

    fn view(incarnation: u64) -> View {
        let mut node = Node::new("b", ([127, 0, 0, 1], 1).into());
        node.incarnation = incarnation;
        View::new(incarnation, vec![Member::new(node)])
    }

    fn messages(sizes: &[usize]) -> Vec<Addressed<'static>> {
        let message = |(index, size): (usize, &usize)| {
            (
                ["one", "two"][index % 2],
                Bytes::from(vec![index as u8; *size]),
            )
        };
        sizes.iter().enumerate().map(message).collect()
    }

    fn channels(packed: &[Addressed<'_>]) -> String {
        Vec::from_iter(packed.iter().map(|(channel, _)| *channel)).join(" ")
    }

    #[test]
    fn a_member_gets_bundles_only_in_the_life_in_which_it_has_sent_one() {
        let (now, b) = (Instant::now(), NodeName::from("b"));
        let mut bundles = Bundles::default();
        let pack = |bundles: &mut Bundles| channels(&bundles.pack(now, 1, &b, messages(&[5, 5])));
        assert_eq!(pack(&mut bundles), "#bundle one two");
        assert_eq!(pack(&mut bundles), "one two");
        bundles.unpack(&view(7), &b, &encode(7, &[]));
        assert_eq!(pack(&mut bundles), "#bundle");
        bundles.follow(&view(8));
        assert_eq!(pack(&mut bundles), "one two");
        bundles.unpack(&view(8), &b, &encode(7, &[]));
        assert_eq!(pack(&mut bundles), "one two");
    }

    #[test]
    fn messages_keep_their_order_and_a_large_one_travels_alone() {
        let b = NodeName::from("b");
        let mut bundles = Bundles::default();
        bundles.unpack(&view(7), &b, &encode(7, &[]));
        let sent = messages(&[5, 0, BUNDLE_BYTES, 40_000, 20_000, 20_000]);
        let packed = bundles.pack(Instant::now(), 1, &b, sent.clone());
        assert_eq!(channels(&packed), "#bundle one #bundle two");
        let mut received = Vec::new();
        for (channel, message) in packed {
            match channel {
                CHANNEL => received.extend(bundles.unpack(&view(7), &b, &message)),
                _ => received.push((channel.to_owned(), message)),
            }
        }
        assert!(
            received
                .iter()
                .map(|(channel, message)| (&**channel, message.clone()))
                .eq(sent)
        );
    }

    #[test]
    fn bundles_of_releases_are_read_and_written() {
        let mut bundles = session(SESSION_0_5_0);
        bundles.extend(session(SESSION_0_6_0));
        bundles.retain(|received| received.kind == CHANNEL);
        assert_eq!(bundles.len(), 45 + 39);
        for received in bundles {
            let (incarnation, read) = decode(&received.bytes.clone().into()).expect("readable");
            let messages = read
                .iter()
                .map(|(channel, bytes)| (&**channel, bytes.clone()));
            let written = encode(incarnation, &Vec::from_iter(messages));
            assert_eq!(written, received.bytes);
        }
    }

    #[test]
    fn a_cut_bundle_has_only_whole_messages() {
        let bundle = encode(7, &messages(&[3, 4]));
        let lengths = (0..=bundle.len()).filter_map(|end| decode(&bundle.slice(..end)).ok());
        assert!(lengths.map(|(_, messages)| messages.len()).eq([0, 1, 2]));
    }
}
