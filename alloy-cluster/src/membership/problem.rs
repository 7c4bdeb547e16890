//! [`PeerProblem`]: a fault between this node and another one that a person has to correct.

use std::fmt;
use std::net::SocketAddr;
use std::ops::RangeInclusive;

use crate::membership::NodeName;

/// A fault between this node and another one that does not end by itself. The text of its `Display`
/// says what is wrong and what to do.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PeerProblem {
    /// The name of the other node, if it is known.
    pub name: Option<NodeName>,
    /// The address of the other node.
    pub address: SocketAddr,
    /// The fault.
    pub kind: ProblemKind,
}

/// The kind of a [`PeerProblem`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum ProblemKind {
    /// The two nodes have no common version of the protocol, so they cannot be members of one
    /// cluster.
    #[non_exhaustive]
    OtherVersion {
        /// The versions that the other node speaks, as far as its packets tell.
        theirs: RangeInclusive<u8>,
        /// The versions that this node speaks.
        ours: RangeInclusive<u8>,
    },
    /// The other node is too old to be a member of one cluster with this node.
    #[non_exhaustive]
    TooOld {
        /// The [version](crate::Member::version) of its program. Empty means unknown.
        version: String,
    },
    /// The other node belongs to a cluster with another name.
    OtherCluster,
    /// No key of this node decrypts the other node's packets, or one of the two does not encrypt them.
    OtherKey,
    /// Connections (TCP) between the two nodes work, but packets (UDP) do not arrive.
    PacketsBlocked,
    /// Packets (UDP) between the two nodes arrive, but connections (TCP) fail. Keys cannot be handed over.
    #[non_exhaustive]
    StreamsBlocked {
        /// The error of the last attempt.
        reason: String,
    },
    /// The clocks of the two members differ by more than a second.
    #[non_exhaustive]
    ClockDiffers {
        /// Number of milliseconds by which the other clock is ahead. Negative if it is behind.
        ahead_ms: i64,
    },
    /// The other member ranks the owners of keys by another sharder. Some keys have no owner, and others have two.
    OtherSharder,
    /// The other member uses other [`HandoverOptions`](crate::HandoverOptions).
    OtherOptions,
    /// The pipeline of the other member differs from this one in `with_positions` or `with_replay`.
    OtherMode,
}

impl ProblemKind {
    /// Returns the kind as a word for logs and labels, such as `other_version`.
    pub fn as_str(&self) -> &'static str {
        match self {
            ProblemKind::OtherVersion { .. } | ProblemKind::TooOld { .. } => "other_version",
            ProblemKind::OtherCluster => "other_cluster",
            ProblemKind::OtherKey => "other_key",
            ProblemKind::PacketsBlocked => "packets_blocked",
            ProblemKind::StreamsBlocked { .. } => "streams_blocked",
            ProblemKind::ClockDiffers { .. } => "clock_differs",
            ProblemKind::OtherSharder => "other_sharder",
            ProblemKind::OtherOptions => "other_options",
            ProblemKind::OtherMode => "other_mode",
        }
    }
}

impl fmt::Display for PeerProblem {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let PeerProblem {
            name,
            address,
            kind,
        } = self;
        let peer = match name {
            Some(name) => format!("{name} at {address}"),
            None => address.to_string(),
        };
        match kind {
            ProblemKind::OtherVersion { theirs, ours } => write!(
                formatter,
                "{peer} speaks {}, this node {}: update the older of the two",
                versions(theirs),
                versions(ours)
            ),
            ProblemKind::TooOld { version } => write!(
                formatter,
                "{peer} runs version {version:?}, which is too old for one cluster with this node: upgrade a running cluster \
                 one release at a time, or stop all members first"
            ),
            ProblemKind::OtherCluster => write!(
                formatter,
                "{peer} belongs to a cluster with another name: use the same name, or do not join this address"
            ),
            ProblemKind::OtherKey => {
                write!(
                    formatter,
                    "{peer} encrypts with another key, or not at all: use the same keys on all nodes"
                )
            }
            ProblemKind::PacketsBlocked => write!(
                formatter,
                "connections (TCP) with {peer} work, but packets (UDP) do not arrive: allow UDP on the ports of both nodes, in both directions"
            ),
            ProblemKind::StreamsBlocked { reason } => write!(
                formatter,
                "packets (UDP) from {peer} arrive, but connections (TCP) fail ({reason}): allow TCP on the ports of both nodes, in both directions"
            ),
            ProblemKind::ClockDiffers { ahead_ms } => {
                let side = if *ahead_ms > 0 { "ahead of" } else { "behind" };
                let seconds = ahead_ms.unsigned_abs() as f64 / 1000.0;
                write!(
                    formatter,
                    "the clock of {peer} is {seconds:.1} s {side} this node's: synchronize the clocks of both machines"
                )
            }
            ProblemKind::OtherSharder => write!(
                formatter,
                "{peer} distributes keys by another sharder, so some have no owner and others two: use the same on all members"
            ),
            ProblemKind::OtherMode => write!(
                formatter,
                "{peer} runs a pipeline in another mode (with_positions, with_replay, or neither), so a key that moves can repeat its records: use the same on all members"
            ),
            ProblemKind::OtherOptions => {
                write!(
                    formatter,
                    "{peer} hands keys over with other options: use the same on all members"
                )
            }
        }
    }
}

fn versions(range: &RangeInclusive<u8>) -> String {
    match range.start() == range.end() {
        true => format!("version {} of the protocol", range.start()),
        false => format!(
            "the versions {} to {} of the protocol",
            range.start(),
            range.end()
        ),
    }
}
