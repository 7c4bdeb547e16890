//! The identity of a member: its name, its address and its incarnation.

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::net::SocketAddr;
use std::ops::Deref;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use twox_hash::XxHash3_64;

/// The name of a member, unique in its cluster and stable over restarts. The hash of the name
/// decides ownership. Names are cheap to clone and to compare.
#[derive(Clone)]
pub struct NodeName {
    text: Arc<str>,
    hash: u64,
    /// The first eight bytes of the name. Most names can be sorted by them without reading the
    /// text.
    head: u64,
}

impl NodeName {
    /// Returns the name as text.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Returns the XXH3 hash of the name.
    pub(crate) fn hash(&self) -> u64 {
        self.hash
    }
}

impl From<&str> for NodeName {
    fn from(name: &str) -> Self {
        let mut head = [0; 8];
        let len = name.len().min(8);
        head[..len].copy_from_slice(&name.as_bytes()[..len]);
        NodeName {
            text: name.into(),
            hash: XxHash3_64::oneshot(name.as_bytes()),
            head: u64::from_be_bytes(head),
        }
    }
}

impl From<String> for NodeName {
    fn from(name: String) -> Self {
        name.as_str().into()
    }
}

impl PartialEq for NodeName {
    fn eq(&self, other: &Self) -> bool {
        self.hash == other.hash && self.text == other.text
    }
}

impl Eq for NodeName {}

impl Hash for NodeName {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.hash);
    }
}

impl PartialOrd for NodeName {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for NodeName {
    fn cmp(&self, other: &Self) -> Ordering {
        self.head.cmp(&other.head).then_with(|| {
            // Nearly all names with the same first bytes are clones of one name.
            if Arc::ptr_eq(&self.text, &other.text) {
                Ordering::Equal
            } else {
                self.text.cmp(&other.text)
            }
        })
    }
}

impl fmt::Display for NodeName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.text)
    }
}

impl fmt::Debug for NodeName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.text, formatter)
    }
}

/// A member as the protocol knows it. Two nodes with the same name are the same member at different
/// times: the one with the higher incarnation replaces the other at once, whatever their addresses
/// are.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    /// The member's name.
    pub name: NodeName,
    /// The UDP address for packets. Streams use the same address and port over TCP.
    pub address: SocketAddr,
    /// A number that grows with each start of the member. [`Node::new`] uses the time.
    pub incarnation: u64,
}

impl Node {
    /// Returns a node that starts now. Its incarnation is the time in milliseconds since the Unix
    /// epoch, by the system's clock. The clock may be set back between two starts.
    pub fn new(name: impl Into<NodeName>, address: SocketAddr) -> Self {
        let since_epoch = UNIX_EPOCH.elapsed().unwrap_or_default();
        Node {
            name: name.into(),
            address,
            incarnation: since_epoch.as_millis() as u64,
        }
    }
}

/// A [`Node`] as the failure detector identifies it. A node that was declared down by mistake comes
/// back with the next renewal number. Its incarnation, which counts its starts, stays the same.
///
/// Foca keeps one identity for every member and copies it often. Therefore an identity is a shared
/// pointer to a [`Life`] and takes only 16 bytes.
#[derive(Debug, Clone)]
pub(crate) struct Identity {
    life: Arc<Life>,
    /// The hash of the name. Foca compares it with that of every member for each packet.
    name_hash: u64,
}

/// The content of an [`Identity`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Life {
    pub(crate) name: NodeName,
    pub(crate) address: SocketAddr,
    pub(crate) incarnation: u64,
    pub(crate) renewal: u16,
}

impl Identity {
    pub(crate) fn new(life: Life) -> Self {
        Identity {
            name_hash: life.name.hash(),
            life: Arc::new(life),
        }
    }

    /// Returns an identity that stands for any node at the address.
    pub(crate) fn wildcard(address: SocketAddr) -> Self {
        Identity::any_life(NodeName::from(""), address)
    }

    /// Returns an identity that stands for any process with this name at the address.
    pub(crate) fn any_life(name: NodeName, address: SocketAddr) -> Self {
        Identity::new(Life {
            name,
            address,
            incarnation: 0,
            renewal: 0,
        })
    }

    /// Returns true if the identity names no particular process.
    pub(crate) fn is_wildcard(&self) -> bool {
        self.incarnation == 0
    }

    /// Returns a hash that identifies exactly this identity in small packets. The hash is the same
    /// on every machine.
    pub(crate) fn tag(&self) -> u64 {
        let mut bytes = Vec::with_capacity(160);
        super::wire::codec::put_identity(&mut bytes, self);
        XxHash3_64::oneshot(&bytes)
    }

    pub(crate) fn node(&self) -> Node {
        Node {
            name: self.name.clone(),
            address: self.address,
            incarnation: self.incarnation,
        }
    }

    /// Returns true if this life of a name replaces the other one, that is, if it started later.
    /// The address is compared only if both started at the same time, so that all nodes come to the
    /// same result.
    pub(crate) fn beats(&self, other: &Self) -> bool {
        (self.incarnation, self.renewal, self.address)
            > (other.incarnation, other.renewal, other.address)
    }
}

impl From<Node> for Identity {
    fn from(node: Node) -> Self {
        let Node {
            name,
            address,
            incarnation,
        } = node;
        Identity::new(Life {
            name,
            address,
            incarnation,
            renewal: 0,
        })
    }
}

impl Deref for Identity {
    type Target = Life;

    fn deref(&self) -> &Life {
        &self.life
    }
}

impl PartialEq for Identity {
    fn eq(&self, other: &Self) -> bool {
        // The hashes differ for nearly all different identities, so the rest is rarely compared.
        self.name_hash == other.name_hash && self.life == other.life
    }
}

impl Eq for Identity {}

impl foca::Identity for Identity {
    /// The hash of the name. The probability that two of 10,000 names have the same hash is less
    /// than 10^-11.
    type Addr = u64;

    fn renew(&self) -> Option<Self> {
        let (incarnation, renewal) = match self.renewal.checked_add(1) {
            Some(renewal) => (self.incarnation, renewal),
            None => (self.incarnation + 1, 0),
        };
        Some(Identity::new(Life {
            incarnation,
            renewal,
            ..Life::clone(self)
        }))
    }

    fn addr(&self) -> u64 {
        self.name_hash
    }

    fn win_addr_conflict(&self, adversary: &Self) -> bool {
        self.beats(adversary)
    }
}
