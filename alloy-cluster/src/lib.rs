//! Runs a job for each key on one member of a cluster, and delivers the job's records in order, whichever members fail.
//!
#![doc = include_str!("../README.md")]
//!
//! This page lists the items of these three programs, and the modules have the lower layers. The items of all modules but
//! `delivery` and `testing` can also be imported from the root.
#![warn(missing_debug_implementations)]
#![forbid(unsafe_code)]

// Each folder begins with a table of its files.
mod backlogs;
mod balance;
mod error;
mod handover;
#[cfg(feature = "tokio")]
mod lock;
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

#[doc(hidden)]
pub mod timeouts;

// The first page of the reference has the items of the README's three programs.
#[doc(no_inline)]
pub use bytes::Bytes;
pub use error::Error;
#[cfg(feature = "tokio")]
pub use worker::StopSignal;
#[cfg(feature = "tokio")]
#[doc(inline)]
pub use {jobs::KeyState, jobs::Worker, network::Cluster, network::ClusterConfig};
#[doc(inline)]
pub use {membership::Node, ownership::Key, ownership::StableKey};

#[cfg(all(feature = "tokio", feature = "wal"))]
#[doc(inline)]
pub use delivery::{Outgoing, Output, Pipeline};

#[doc(no_inline)]
pub use self::{handovers::*, jobs::*, membership::*, network::*, ownership::*};

/// A [`Worker`] runs jobs that have a state but no records. Stores keep these states on disk.
pub mod jobs {
    pub use crate::store::{SavedState, StateFile, StateFolder, StateStore};
    #[cfg(feature = "tokio")]
    pub use crate::worker::{Departure, JobStats, KeyState, Worker, WorkerHandle};
    pub use crate::worker_report::{WorkerReport, WorkerReportKind};
}

/// The members of a cluster. A [`View`] lists them, and [`Swim`] is the protocol without sockets.
///
/// A node that no longer hears any other node takes over no keys for [`Timing::isolation_patience`]. With a [`Hint`] of
/// the last view, the same protection applies after a restart.
pub mod membership {
    pub use crate::members::config::Timing;
    #[doc(hidden)]
    pub use crate::members::contact::Contact;
    pub use crate::members::event::ClusterEvent;
    pub use crate::members::hint::Hint;
    pub use crate::members::lease::Lease;
    pub use crate::members::membership::{Membership, Solo};
    pub use crate::members::node::{Node, NodeName};
    pub use crate::members::problem::{PeerProblem, ProblemKind};
    pub use crate::members::view::{Member, Phase, View};
    pub use crate::swim::{Refused, Swim, SwimConfig, SwimStats};
}

/// The handle to a node ([`Cluster`]), its sockets, and the driver that serves them. A [`KeyRing`] encrypts packets and streams.
pub mod network {
    #[cfg(feature = "tokio")]
    #[doc(hidden)]
    pub use crate::net::pulse::Pulse;
    pub use crate::net::transport::Transport;
    pub use crate::wire::seal::KeyRing;
    #[cfg(feature = "tokio")]
    pub use crate::{
        net::address::interface_address,
        net::builder::ClusterBuilder,
        net::cluster::{Cluster, ClusterConfig, LinkListen, Listen, bind, bind_with},
        net::counters::{Stats, Traffic},
        net::driver::Driver,
        net::link::Incoming,
        net::udp::Udp,
        wire::frame::LINK_MAGIC,
    };
}

/// The owners of keys. A [`Sharder`] ranks them, and a [`Balancer`] moves a few keys if their costs overload a member.
pub mod ownership {
    pub use crate::balance::{Balancer, KeyCost, Load, MemberLoad, Workload};
    pub use crate::sharding::assignment::{Assignment, Move};
    pub use crate::sharding::key::StableKey;
    pub use crate::sharding::rendezvous::Rendezvous;
    pub use crate::sharding::ring::Ring;
    pub use crate::sharding::sharder::{Key, Rank, Sharder};
}

/// The protocols below a worker. [`Handover`] moves keys with their states, and [`Backlogs`] keeps the results of a key
/// in order while its last owner has not delivered them.
pub mod handovers {
    pub use crate::backlogs::{Backlog, BacklogStatus, Backlogs};
    #[cfg(feature = "tokio")]
    pub use crate::handover::driver::{Group, Groups, HandoverDriver};
    pub use crate::handover::{
        ATTACHMENT_BYTES_MAX, Activity, Event, Handover, HandoverOptions, HandoverStats,
        KeyProblem, KeyProblemKind, KeyStatus, Origin, Placement, STATE_BYTES_MAX, Trust, Version,
    };
}
