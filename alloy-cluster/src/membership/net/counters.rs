//! Counters that the handle, the driver and the links share.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use crate::lock::lock;
use crate::membership::net::Pulse;
use crate::membership::{Lease, Node, PeerProblem, Refused, SwimStats};

/// The counters of a node since its start.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Stats {
    /// The counters of the membership protocol.
    pub swim: SwimStats,
    /// Frames that were written to peers.
    pub frames_sent: u64,
    /// Frames that were read from peers.
    pub frames_received: u64,
    /// Messages that were not sent, because the peer is not a member, its queue is full or the
    /// message is too long.
    pub frames_dropped: u64,
    /// Incoming links that were refused: there were too many new links, or the link had no valid
    /// hello for this cluster.
    pub links_refused: u64,
    /// Datagrams that the operating system could not send or receive.
    pub packets_failed: u64,
}

/// The traffic between a node and the others.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Traffic {
    /// Bytes of the datagrams that were received, without the headers of UDP and IP.
    pub packet_bytes_received: u64,
    /// Bytes of the frames that were written to peers, without encryption.
    pub frame_bytes_sent: u64,
    /// Bytes of the frames that were read from peers, without encryption.
    pub frame_bytes_received: u64,
    /// The streams between this node and its peers that are open now, in both directions.
    pub open_streams: u64,
}

#[derive(Default)]
pub(crate) struct Counters {
    pub(crate) swim: Mutex<SwimStats>,
    pub(crate) refused: Mutex<Refused>,
    /// The lease as of the driver's last step.
    pub(crate) lease: Mutex<Option<Lease>>,
    /// The pulse of the caller's work, if the driver follows one.
    pub(crate) pulse: OnceLock<Pulse>,
    pub(crate) frames_sent: AtomicU64,
    pub(crate) frames_received: AtomicU64,
    pub(crate) frames_dropped: AtomicU64,
    pub(crate) links_refused: AtomicU64,
    pub(crate) packets_failed: AtomicU64,
    pub(crate) packet_bytes_received: AtomicU64,
    pub(crate) frame_bytes_sent: AtomicU64,
    pub(crate) frame_bytes_received: AtomicU64,
    pub(crate) open_streams: AtomicU64,
    /// Incoming links that this node opened itself, because one of the addresses to join is its own.
    pub(crate) links_to_self: AtomicU64,
    /// True if the places to join contain an address of another node, or a name that could not be resolved yet.
    pub(crate) has_candidates: AtomicBool,
    /// True if the last lookup of such a name has failed.
    pub(crate) has_unresolved: AtomicBool,
    /// The result of the last try of each place to join, for the time in which it leads to no member.
    pub(crate) join_errors: Mutex<std::collections::BTreeMap<String, String>>,
    /// The newer process that runs under this node's name, once this node has withdrawn.
    pub(crate) namesake: OnceLock<Node>,
    pub(crate) problems: Mutex<Vec<PeerProblem>>,
    /// The nodes that have refused packets of this node.
    pub(crate) refused_by: Mutex<Vec<SocketAddr>>,
    /// The largest difference between this node's clock and that of another member, in milliseconds.
    pub(crate) clock_offset_ms: AtomicI64,
}

impl Counters {
    pub(crate) fn stats(&self) -> Stats {
        Stats {
            swim: *lock(&self.swim),
            frames_sent: self.frames_sent.load(Ordering::Relaxed),
            frames_received: self.frames_received.load(Ordering::Relaxed),
            frames_dropped: self.frames_dropped.load(Ordering::Relaxed),
            links_refused: self.links_refused.load(Ordering::Relaxed),
            packets_failed: self.packets_failed.load(Ordering::Relaxed),
        }
    }

    pub(crate) fn traffic(&self) -> Traffic {
        Traffic {
            packet_bytes_received: self.packet_bytes_received.load(Ordering::Relaxed),
            frame_bytes_sent: self.frame_bytes_sent.load(Ordering::Relaxed),
            frame_bytes_received: self.frame_bytes_received.load(Ordering::Relaxed),
            open_streams: self.open_streams.load(Ordering::Relaxed),
        }
    }
}

/// Counts a stream as open until it is dropped.
pub(crate) struct OpenStream(Arc<Counters>);

impl OpenStream {
    pub(crate) fn new(counters: Arc<Counters>) -> Self {
        counters.open_streams.fetch_add(1, Ordering::Relaxed);
        OpenStream(counters)
    }
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        self.0.open_streams.fetch_sub(1, Ordering::Relaxed);
    }
}
