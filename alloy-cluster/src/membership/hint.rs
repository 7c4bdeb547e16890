//! [`Hint`]: the members of the last view, saved for the next start.

#[cfg(feature = "tokio")]
mod following;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};

use super::node::Life;
use super::wire::codec::{self, CodecError};
use crate::membership::{NodeName, View};

/// Largest number of members in a hint. Each takes 28 bytes plus its name.
pub(crate) const MEMBERS_MAX: usize = 20_000;
const MAGIC: [u8; 4] = *b"ALCH";
const VERSION: u8 = 1;

/// The members that this node saw last. The caller keeps the hint over a restart, for example in a
/// file that it replaces whenever the view changes, and passes it to
/// [`ClusterConfig::hint`](crate::ClusterConfig::hint).
///
/// After a restart, the node also contacts the members in the hint. Thus it does not conclude that
/// it is alone only because the names in its configuration cannot be resolved at that moment.
///
/// ```text
/// | ALCH | version (1) | member count (u32) | name, address, incarnation, renewal (0) ... | waits |
/// ```
///
/// `waits` has one byte for each member: the seconds for which this node has already waited for its saved states. It is left
/// out if all are 0.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Hint {
    members: Vec<(NodeName, SocketAddr)>,
    /// The waits in seconds. None of them is 0.
    waited: BTreeMap<NodeName, u8>,
}

impl Hint {
    /// Returns a hint with all members of a view except this node.
    pub fn of(view: &View, me: &NodeName) -> Self {
        let members = view
            .members()
            .iter()
            .filter(|member| member.node.name != *me);
        let members = members.map(|member| (member.node.name.clone(), member.node.address));
        Hint {
            members: members.take(MEMBERS_MAX).collect(),
            waited: BTreeMap::new(),
        }
    }

    /// Returns the names and addresses of the members.
    pub fn members(&self) -> &[(NodeName, SocketAddr)] {
        &self.members
    }

    /// Returns the members for whose saved states this node has waited before its restart, and the times.
    pub(crate) fn waited(&self) -> impl Iterator<Item = (&NodeName, Duration)> {
        let waited = self.waited.iter();
        waited.map(|(name, seconds)| (name, Duration::from_secs((*seconds).into())))
    }

    /// Returns the hint with its members alone. Every release can read its bytes.
    #[doc(hidden)]
    pub fn without_waits(&self) -> Self {
        Hint {
            members: self.members.clone(),
            waited: BTreeMap::new(),
        }
    }

    /// Returns the hint as bytes that [`decode`](Hint::decode) can read, in this version and in
    /// later ones.
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(9 + self.members.len() * 48);
        out.put_slice(&MAGIC);
        out.put_u8(VERSION);
        out.put_u32_le(self.members.len() as u32);
        for (name, address) in &self.members {
            let life = Life {
                name: name.clone(),
                address: *address,
                incarnation: 0,
                renewal: 0,
            };
            codec::put_identity(&mut out, &life);
        }
        if !self.waited.is_empty() {
            for (name, _) in &self.members {
                out.put_u8(self.waited.get(name).copied().unwrap_or(0));
            }
        }
        out.freeze()
    }

    /// Reads the bytes that [`encode`](Hint::encode) wrote. Any other bytes, such as an empty file,
    /// give a hint without members, because a damaged hint must not prevent a start.
    pub fn decode(bytes: &[u8]) -> Self {
        decode(bytes).unwrap_or_default()
    }
}

fn decode(bytes: &[u8]) -> Result<Hint, CodecError> {
    let rest = bytes
        .strip_prefix(&MAGIC)
        .and_then(|rest| rest.strip_prefix(&[VERSION]));
    let mut rest = rest.ok_or(CodecError::Malformed)?;
    let count = codec::take_u32(&mut rest)? as usize;
    let mut members = Vec::new();
    for _ in 0..count.min(MEMBERS_MAX) {
        let identity = codec::take_identity(&mut rest)?;
        members.push((identity.name.clone(), identity.address));
    }
    let waits = members
        .iter()
        .zip(rest)
        .filter(|(_, seconds)| **seconds > 0);
    let waited = waits
        .map(|((name, _), seconds)| (name.clone(), *seconds))
        .collect();
    Ok(Hint { members, waited })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::wire::recorded::recorded;
    use crate::membership::{Member, Node};

    #[test]
    fn a_hint_of_0_1_0_is_read_and_written() {
        let hint = Hint::decode(&recorded("hint"));
        let members = [("b", "10.0.0.2:7946"), ("six", "[fd00::6]:7946")];
        let members = members.map(|(name, address)| (name.into(), address.parse().expect("valid")));
        assert_eq!(hint.members(), members);
        assert_eq!(hint.encode(), recorded("hint"));
    }

    #[test]
    fn waits_follow_the_bytes_that_older_versions_read() {
        let mut hint = Hint::decode(&recorded("hint"));
        hint.waited.insert("six".into(), 42);
        assert_eq!(hint.encode(), [&recorded("hint")[..], &[0, 42]].concat());
        assert_eq!(Hint::decode(&hint.encode()), hint);
    }

    #[test]
    fn a_hint_survives_and_damage_is_a_hint_of_nobody() {
        let member = |name: &str, port| {
            Member::new(Node {
                name: name.into(),
                address: ([10, 0, 0, 1], port).into(),
                incarnation: 7,
            })
        };
        let view = View::new(1, vec![member("me", 1), member("a", 2), member("b", 3)]);
        let hint = Hint::of(&view, &"me".into());
        assert_eq!(hint.members().len(), 2);
        let bytes = hint.encode();
        assert_eq!(Hint::decode(&bytes), hint);
        for len in 0..bytes.len() {
            assert_eq!(Hint::decode(&bytes[..len]), Hint::default(), "length {len}");
        }
    }
}
