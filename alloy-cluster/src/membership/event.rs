//! Events in the cluster, for logs and human readers. Programs should base decisions on the view,
//! not on events.

use std::net::SocketAddr;
use std::time::Duration;

use crate::membership::{Node, NodeName, PeerProblem, Phase};
use crate::worker_report::WorkerReport;

/// One change of state in the cluster, as seen from this node.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClusterEvent {
    /// A member joined, or came back after it had been declared down.
    MemberUp(Node),
    /// A member restarted: a newer incarnation now uses its name, possibly at another address.
    MemberReplaced(Node),
    /// A member changed its phase.
    MemberPhase {
        /// The member.
        name: NodeName,
        /// The new phase.
        phase: Phase,
    },
    /// A member left the cluster on purpose.
    MemberLeft(Node),
    /// A member no longer answers.
    MemberDown(Node),
    /// The other members had declared this node down. It has rejoined automatically.
    Rejoined,
    /// A newer process with this node's name runs elsewhere. This node has withdrawn: it is alone
    /// in its view, in phase joining, and sends nothing. Stop it, or start it again under another
    /// name.
    NameTaken(Node),
    /// Packets from a cluster with another name arrive and are refused. Reported once per address
    /// and minute.
    ForeignCluster(SocketAddr),
    /// Something between this node and another one has to be corrected by a person. Reported at most once a minute.
    Problem(PeerProblem),
    /// A reported problem has ended.
    Solved(PeerProblem),
    /// Packets from other members no longer arrive, though there were other members before. For at
    /// most `patience`, this node keeps its view and works on the keys that it owns, but takes over
    /// no others.
    Isolated {
        /// The number of other members before the isolation.
        others: usize,
        /// The longest time that this node waits for them
        /// ([`Timing::isolation_patience`](crate::membership::Timing::isolation_patience)).
        patience: Duration,
    },
    /// Packets from another member arrive again after [`Isolated`](ClusterEvent::Isolated).
    Reconnected,
    /// A node that knew other members before its restart ([`Hint`](crate::membership::Hint)) finds none of
    /// them. It owns all keys from now on.
    StartedAlone {
        /// The number of other members that it knew.
        known: usize,
    },
    /// [`Cluster::wait_for_size`](crate::Cluster::wait_for_size) timed out.
    TooSmall {
        /// The current number of members.
        members: usize,
        /// The number of members that the caller waited for.
        wanted: usize,
    },
    /// The view of a member has differed from this node's view for more than 10 s, though both
    /// exchange their full state.
    ViewsDiffer {
        /// The other member.
        with: NodeName,
    },
    /// No key is configured, so packets and streams are not encrypted. Reported once.
    InTheClear,
    /// None of the addresses in `join` answers, or one of them cannot be resolved. They are tried
    /// again at every rejoin interval.
    JoinFailed {
        /// The addresses that were tried, as configured.
        address: String,
        /// The reason of the failure.
        reason: String,
    },
    /// A worker of this node has a fault with its jobs, its keys or its store.
    Worker(WorkerReport),
}

#[cfg(feature = "tracing")]
impl ClusterEvent {
    /// Logs the event: an ordinary change as information, and all others as warnings.
    pub(crate) fn trace(&self) {
        match self {
            Self::MemberUp(_)
            | Self::MemberReplaced(_)
            | Self::MemberPhase { .. }
            | Self::MemberLeft(_)
            | Self::Solved(_)
            | Self::Reconnected => {
                tracing::info!(event = ?self, "the cluster has changed");
            }
            _ => tracing::warn!(event = ?self, "the cluster needs attention"),
        }
    }
}
