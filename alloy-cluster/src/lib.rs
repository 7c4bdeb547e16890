//! Shares keys among the members of a cluster, runs a job for each, and delivers its records in order when members fail.
//!
#![doc = include_str!("../README.md")]
//!
//! This page lists the items that these programs and the guide need. The modules have the lower layers, and the types that
//! programs rarely name.
#![cfg_attr(docsrs, feature(doc_cfg))]
#![warn(missing_debug_implementations)]
#![forbid(unsafe_code)]

// The five subjects, from the bottom up. Each uses only those before it, and its `mod.rs` is its map.
pub mod membership;

mod sharding;

mod handover;

mod dispatch;

mod pipeline;

// All subjects use these.
mod error;
mod hash;
#[cfg(feature = "tokio")]
mod lock;
mod sweep;
mod timers;
mod worker_report;

#[cfg(feature = "wal")]
pub mod delivery;
#[cfg(feature = "testing")]
pub mod testing;

#[doc(hidden)]
pub mod timeouts;

#[doc(no_inline)]
pub use bytes::Bytes;
pub use error::Error;
#[doc(inline)]
pub use membership::{ClusterEvent, Member, MemberList, Membership, Node, NodeName, Phase, View};
#[doc(inline)]
pub use ownership::{Key, Rank, Rendezvous, Ring, Sharder, StableKey};
pub use sharding::{KeyChange, OwnedKeys};
#[doc(inline)]
pub use {jobs::StateFolder, network::KeyRing};

#[cfg(feature = "tokio")]
#[doc(inline)]
pub use {
    jobs::{Departure, KeyState, Worker, WorkerHandle},
    network::{Cluster, ClusterConfig},
    pipeline::worker::StopSignal,
};

#[cfg(all(feature = "tokio", feature = "wal"))]
#[doc(inline)]
pub use delivery::{Outgoing, Output, Pipeline};

// The examples of the lower layers import these from the root.
#[cfg(feature = "tokio")]
#[doc(no_inline)]
pub use network::{LinkListen, bind, bind_with};
#[doc(no_inline)]
pub use {
    handovers::{Event, Handover, HandoverOptions},
    network::Transport,
};

/// A [`Worker`] runs jobs that have a state but no records. Stores keep these states on disk.
///
/// A job saves its state, such as a cursor, with [`KeyState`], and returns when its [`StopSignal`] asks for that. The next
/// owner of the key starts with that state. A [`WorkerHandle`] changes the keys and reports on them while the worker runs.
/// The module [`handovers`] explains how a key moves, and the [first page](crate#one-leader) has a program.
pub mod jobs {
    pub use crate::handover::store::{SavedState, StateFile, StateFolder, StateStore};
    #[cfg(feature = "tokio")]
    pub use crate::pipeline::worker::{
        Departure, JobStats, KeyReport, KeyState, Worker, WorkerHandle,
    };
    pub use crate::worker_report::{WorkerReport, WorkerReportKind};
}

/// The handle to a node ([`Cluster`]), its sockets, and the driver that serves them. A [`KeyRing`] encrypts packets and streams.
///
/// [`Cluster::builder`] binds the sockets, and returns the handle and its [`Driver`](network::Driver). Run the driver in a task of its own:
/// without it, the node answers no other member. The members need UDP for their probes, and TCP for larger messages.
/// The module [`membership`] explains the protocol, and the [first page](crate#which-keys-are-mine) has a program.
pub mod network {
    #[cfg(feature = "tokio")]
    #[doc(hidden)]
    pub use crate::membership::net::Pulse;
    pub use crate::membership::net::Transport;
    #[cfg(feature = "tokio")]
    pub use crate::membership::net::{
        Cluster, ClusterBuilder, ClusterConfig, Driver, Incoming, LinkListen, Stats, Traffic, bind,
        bind_with, interface_address,
    };
    #[cfg(feature = "tokio")]
    pub use crate::membership::wire::frame::LINK_MAGIC;
    pub use crate::membership::wire::seal::KeyRing;
}

pub mod ownership {
    //! The owners of keys. A [`Sharder`] ranks them, and a [`Balancer`] moves a few keys if their costs overload a member.
    //!
    #![doc = include_str!("sharding/protocol.md")]
    //!
    #![doc = include_str!("sharding/balance/protocol.md")]

    pub use crate::sharding::balance::{Balancer, KeyCost, Load, MemberLoad, Workload};
    pub use crate::sharding::{Assignment, Key, Move, Rank, Rendezvous, Ring, Sharder, StableKey};
}

pub mod handovers {
    //! The protocols below a worker. [`Handover`] moves keys with their states, and [`Backlogs`] keeps the results of a key
    //! in order while its last owner has not delivered them.
    //!
    #![doc = include_str!("handover/protocol.md")]
    //!
    #![doc = include_str!("dispatch/backlogs/protocol.md")]

    pub use crate::dispatch::backlogs::{Backlog, BacklogStatus, Backlogs};
    #[cfg(feature = "tokio")]
    pub use crate::handover::driver::{Group, Groups, HandoverDriver};
    pub use crate::handover::{
        ATTACHMENT_BYTES_MAX, Activity, Event, Handover, HandoverOptions, HandoverStats,
        KeyProblem, KeyProblemKind, KeyStatus, Origin, Placement, STATE_BYTES_MAX, Trust, Version,
    };
}
