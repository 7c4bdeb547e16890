//! Cluster membership, ownership of keys, and handover of the state that belongs to a key. The
//! crate does not know what the keys stand for.
//!
#![doc = include_str!("../README.md")]
//!
//! # Where to begin
//!
//! [`bind`] joins a cluster. A [`Worker`] runs a function for each key that this node owns.
//! [`Swim`] is the same protocol without sockets. A [`Sharder`] ranks the
//! owners of a key in a [`View`]. [`Handover`] moves keys and their state when the owners change,
//! a [`HandoverDriver`] connects it with the cluster, and a [`StateStore`] keeps the states on disk.
//! A [`Balancer`] moves a few keys if their [costs](Handover::set_cost) overload a member.
//! [`Backlogs`] keeps the results of a key in order if its last owner has not delivered them yet.
//!
//! A node that no longer hears any other node takes over no keys for
//! [`Timing::isolation_patience`]. With a [`Hint`] of the last view, the same protection applies
//! after a restart. A [`KeyRing`] encrypts packets and streams. Members are found by addresses, DNS
//! names (A, AAAA, SRV) and files. All of these are looked up again at regular intervals.
#![warn(missing_debug_implementations)]
#![forbid(unsafe_code)]

// Each folder begins with a table of its files.
mod backlogs;
mod balance;
mod error;
mod handover;
mod members;
mod net;
mod sharding;
mod store;
mod swim;
mod timers;
mod wire;
#[cfg(feature = "tokio")]
mod worker;
mod worker_report;

#[cfg(feature = "wal")]
pub mod delivery;
#[cfg(feature = "testing")]
pub mod testing;

pub use backlogs::{Backlog, BacklogStatus, Backlogs};
pub use balance::{Balancer, KeyCost, Load, MemberLoad, Workload};
pub use error::Error;
pub use handover::{
    ATTACHMENT_BYTES_MAX, Activity, Event, Handover, HandoverOptions, HandoverStats, KeyProblem,
    KeyProblemKind, KeyStatus, Origin, Placement, STATE_BYTES_MAX, Trust, Version,
};
pub use members::config::Timing;
pub use members::event::ClusterEvent;
pub use members::hint::Hint;
pub use members::lease::Lease;
pub use members::membership::{Membership, Solo};
pub use members::node::{Node, NodeName};
pub use members::problem::{PeerProblem, ProblemKind};
pub use members::view::{Member, Phase, View};
pub use net::transport::Transport;
pub use sharding::assignment::{Assignment, Move};
pub use sharding::key::StableKey;
pub use sharding::rendezvous::Rendezvous;
pub use sharding::ring::Ring;
pub use sharding::sharder::{Key, Rank, Sharder};
pub use store::{SavedState, StateFile, StateFolder, StateStore};
pub use swim::{Refused, Swim, SwimConfig, SwimStats};
pub use wire::seal::KeyRing;
pub use worker_report::{WorkerReport, WorkerReportKind};

#[cfg(feature = "tokio")]
pub use {
    handover::driver::{Group, Groups, HandoverDriver},
    net::cluster::{Cluster, ClusterConfig, LinkListen, Listen, bind, bind_with},
    net::counters::{Stats, Traffic},
    net::driver::Driver,
    net::link::Incoming,
    net::udp::Udp,
    wire::frame::LINK_MAGIC,
    worker::{Departure, JobStats, KeyState, StopSignal, Worker, WorkerHandle},
};
