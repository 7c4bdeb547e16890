//! The message by which two nodes find faults between them: a blocked port, or a clock that is off.
//! Question and answer have the same form and travel over a connection of their own.
//!
//! ```text
//! | clock (u64) | flags | name, address, incarnation, renewal (0) | the same of the recipient, if a flag says so |
//! ```
//! Members of version 1 (`versions.rs`) do not know the question and close the connection. This
//! also shows that they are alive.

use std::net::SocketAddr;

use bytes::{BufMut, Bytes, BytesMut};

use super::codec::{CodecError, put_identity, take_identity, take_u8, take_u64};
use crate::membership::node::{Identity, Life};
use crate::membership::{Node, NodeName};

const HEARS_NO_PACKETS: u8 = 1;
const CANNOT_CONNECT: u8 = 2;
const HAS_RECIPIENT: u8 = 4;

/// The information of a node for another one, about itself and the connection between them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Check {
    pub(crate) name: NodeName,
    pub(crate) address: SocketAddr,
    pub(crate) incarnation: u64,
    /// The sender's clock, in milliseconds since the Unix epoch.
    pub(crate) clock_ms: u64,
    /// True if no packets of the receiver arrive at the sender.
    pub(crate) hears_no_packets: bool,
    /// True if the sender cannot open connections to the receiver.
    pub(crate) cannot_connect: bool,
    /// The process that a question is meant for. `None` stands for any node at the address.
    pub(crate) recipient: Option<Node>,
}

impl Check {
    pub(crate) fn of(node: &Node, clock_ms: u64) -> Self {
        let Node {
            name,
            address,
            incarnation,
        } = node.clone();
        Check {
            name,
            address,
            incarnation,
            clock_ms,
            hears_no_packets: false,
            cannot_connect: false,
            recipient: None,
        }
    }

    /// Returns true if this process has sent the message.
    pub(crate) fn is_from(&self, node: &Node) -> bool {
        self.name == node.name && self.incarnation == node.incarnation
    }

    pub(crate) fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_u64_le(self.clock_ms);
        let flag = |is_set, flag| if is_set { flag } else { 0 };
        out.put_u8(
            flag(self.hears_no_packets, HEARS_NO_PACKETS)
                | flag(self.cannot_connect, CANNOT_CONNECT)
                | flag(self.recipient.is_some(), HAS_RECIPIENT),
        );
        let Check {
            name,
            address,
            incarnation,
            ..
        } = self.clone();
        put_identity(
            &mut out,
            &Life {
                name,
                address,
                incarnation,
                renewal: 0,
            },
        );
        if let Some(recipient) = &self.recipient {
            put_identity(&mut out, &Identity::from(recipient.clone()));
        }
        out.freeze()
    }

    /// Decodes a message. Fields that this version does not know may follow.
    pub(crate) fn decode(mut bytes: &[u8]) -> Result<Self, CodecError> {
        let clock_ms = take_u64(&mut bytes)?;
        let flags = take_u8(&mut bytes)?;
        let Node {
            name,
            address,
            incarnation,
        } = take_identity(&mut bytes)?.node();
        Ok(Check {
            name,
            address,
            incarnation,
            clock_ms,
            hears_no_packets: flags & HEARS_NO_PACKETS != 0,
            cannot_connect: flags & CANNOT_CONNECT != 0,
            recipient: match flags & HAS_RECIPIENT {
                0 => None,
                _ => Some(take_identity(&mut bytes)?.node()),
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_check_survives_the_wire() {
        let node = Node {
            name: "a".into(),
            address: ([10, 0, 0, 1], 7).into(),
            incarnation: 9,
        };
        for (hears_no_packets, cannot_connect) in [(false, false), (true, false), (false, true)] {
            let check = Check {
                hears_no_packets,
                cannot_connect,
                recipient: hears_no_packets.then(|| node.clone()),
                ..Check::of(&node, 1234)
            };
            let bytes = check.encode();
            assert_eq!(Check::decode(&bytes), Ok(check.clone()));
            assert_eq!(Check::decode(&[&bytes[..], b"more"].concat()), Ok(check));
            assert!((0..bytes.len()).all(|len| Check::decode(&bytes[..len]).is_err()));
        }
    }
}
