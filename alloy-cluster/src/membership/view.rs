//! The members of the cluster, as one node sees them at one moment.

use std::net::SocketAddr;
use std::sync::Arc;

use twox_hash::XxHash3_64;

use crate::membership::{Node, NodeName};

/// The phase of a member, which decides whether it owns keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Phase {
    /// The member sees the cluster but owns nothing: its configuration and discovery are not ready.
    Joining,
    /// The member owns its share of the keys.
    Active,
    /// The member still answers but owns nothing new. The other members are taking over its keys.
    Leaving,
}

impl Phase {
    /// Returns the phase as a word for logs and labels: `joining`, `active`, `leaving`.
    pub fn as_str(self) -> &'static str {
        match self {
            Phase::Joining => "joining",
            Phase::Active => "active",
            Phase::Leaving => "leaving",
        }
    }
}

/// One living member in a [`View`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// The member's name, address and incarnation.
    pub node: Node,
    /// The member's phase.
    pub phase: Phase,
    /// The failure domain. Successors are chosen from another zone if there is one. Empty means
    /// unknown.
    pub zone: Arc<str>,
    /// The member's share of the keys relative to the others, in hundredths: 100 is one share.
    /// Never 0.
    pub weight: u16,
    /// The human-readable version of the member's program, at most 32 bytes. Empty means unknown.
    pub version: Arc<str>,
    /// Small data of the caller (such as an HTTP address or a hash of the configuration), at most
    /// 512 bytes.
    pub metadata: Arc<[u8]>,
}

impl Member {
    /// Returns a member in phase joining with one share and with no zone, version or metadata.
    pub fn new(node: Node) -> Self {
        Member {
            node,
            phase: Phase::Joining,
            zone: "".into(),
            weight: 100,
            version: "".into(),
            metadata: [].into(),
        }
    }
}

/// The living members at one moment, sorted by name. A view is immutable and shared.
///
/// Two views with the same members and the same attributes have the same [`digest`](View::digest)
/// on every machine. The epoch counts the changes on this node only.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct View {
    pub(crate) epoch: u64,
    /// The number of times that this node was stalled or cut off for so long that the others may have taken its keys.
    pub(crate) interruptions: u64,
    pub(crate) content: Arc<Content>,
}

/// All data of a view that is the same on all nodes. Simulated nodes with equal views share it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Content {
    members: Vec<Member>,
    name_hashes: Vec<u64>,
    digest: u64,
    /// The members whose attributes have not arrived. They count as joining, but may be active. `None` if the view does
    /// not come from the membership protocol.
    unknown: Option<Vec<NodeName>>,
}

impl View {
    /// Creates a view of these members, given in any order. If two members have the same name, the
    /// one with the higher incarnation is kept.
    pub fn new(epoch: u64, mut members: Vec<Member>) -> Self {
        members.sort_by(|a, b| {
            a.node
                .name
                .cmp(&b.node.name)
                .then(b.node.incarnation.cmp(&a.node.incarnation))
        });
        members.dedup_by(|a, b| a.node.name == b.node.name);
        let digest = digest(&members);
        let name_hashes = members
            .iter()
            .map(|member| member.node.name.hash())
            .collect();
        let content = Arc::new(Content {
            members,
            name_hashes,
            digest,
            unknown: None,
        });
        View {
            epoch,
            interruptions: 0,
            content,
        }
    }

    /// Adds the members whose attributes have not arrived.
    pub(crate) fn with_unknown(mut self, is_unknown: impl Fn(&Node) -> bool) -> Self {
        // Nobody else has a new view, so nothing is copied here.
        let content = Arc::make_mut(&mut self.content);
        let nodes = content.members.iter().map(|member| &member.node);
        let unknown = nodes.filter(|node| is_unknown(node));
        content.unknown = Some(unknown.map(|node| node.name.clone()).collect());
        self
    }

    /// Returns true if the member has itself said that it is joining.
    pub(crate) fn is_surely_joining(&self, member: &Member) -> bool {
        let mut unknown = self.content.unknown.iter().flatten();
        member.phase == Phase::Joining && !unknown.any(|name| *name == member.node.name)
    }

    /// Returns true if the member with that name has passed the check at the join: its attributes have arrived, and show that
    /// it understands all messages of this version. A view that [`View::new`] has made has no such members.
    pub fn is_admitted(&self, name: &NodeName) -> bool {
        let unknown = self.content.unknown.as_ref();
        unknown.is_some_and(|unknown| !unknown.contains(name)) && self.index_of(name).is_some()
    }

    /// Returns the number of this view, which grows with each change on this node.
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Returns the members, sorted by name.
    pub fn members(&self) -> &[Member] {
        &self.content.members
    }

    /// Returns the XXH3 hash of the name of each of the [`members`](View::members). A sharder mixes
    /// it with the key, so a name is hashed once per view and not once per key.
    pub fn name_hashes(&self) -> &[u64] {
        &self.content.name_hashes
    }

    /// Returns a hash that is equal on two nodes exactly when they see the same members with the
    /// same attributes. Addresses are not part of it.
    pub fn digest(&self) -> u64 {
        self.content.digest
    }

    pub(crate) fn active(&self) -> impl Iterator<Item = &Member> {
        let members = self.members().iter();
        members.filter(|member| member.phase == Phase::Active)
    }

    /// Returns the member with that name.
    pub fn member(&self, name: &NodeName) -> Option<&Member> {
        self.index_of(name).map(|index| &self.members()[index])
    }

    /// Returns the index in [`members`](View::members) of the member with that name.
    pub fn index_of(&self, name: &NodeName) -> Option<usize> {
        self.members()
            .binary_search_by(|member| member.node.name.cmp(name))
            .ok()
    }

    /// Returns the address of the member with that name.
    pub fn address(&self, name: &NodeName) -> Option<SocketAddr> {
        self.member(name).map(|member| member.node.address)
    }
}

/// Returns the XXH3 hash of all attributes of the members except their addresses. The length of
/// each string is written before the string.
fn digest(members: &[Member]) -> u64 {
    let mut bytes = Vec::with_capacity(members.len() * 64);
    for member in members {
        let texts = [member.node.name.as_str(), &member.zone, &member.version].map(str::as_bytes);
        for text in texts.into_iter().chain([&*member.metadata]) {
            bytes.extend_from_slice(&(text.len() as u32).to_le_bytes());
            bytes.extend_from_slice(text);
        }
        bytes.extend_from_slice(&member.node.incarnation.to_le_bytes());
        bytes.extend_from_slice(&member.weight.to_le_bytes());
        bytes.push(member.phase as u8);
    }
    XxHash3_64::oneshot(&bytes)
}
