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
#![forbid(unsafe_code)]

mod node;

mod view;

mod membership;

mod key;
mod sharder;

mod rendezvous;
mod ring;

mod assignment;
mod bounded;

mod backlogs;
mod balance;
mod handover;
mod store;

mod swim;

mod codec;
#[cfg(feature = "tokio")]
mod frame;
mod hint;
mod lease;
mod packet;
mod seal;
mod timers;
mod versions;

mod transport;

#[cfg(feature = "dns")]
mod dns;
#[cfg(feature = "tokio")]
mod place;

#[cfg(feature = "tokio")]
mod check;
#[cfg(feature = "tokio")]
mod cluster;
#[cfg(feature = "tokio")]
mod counters;
#[cfg(feature = "tokio")]
mod driver;
#[cfg(feature = "tokio")]
mod findings;
#[cfg(feature = "tokio")]
mod handover_driver;
#[cfg(feature = "tokio")]
mod link;
#[cfg(feature = "tokio")]
mod link_seal;
#[cfg(feature = "tokio")]
mod udp;
#[cfg(feature = "tokio")]
mod worker;

mod config;
mod error;
mod event;
mod problem;
mod worker_report;

#[cfg(feature = "testing")]
pub mod testing;

#[cfg(test)]
mod recorded;

pub use assignment::{Assignment, Move};
pub use backlogs::{Backlog, BacklogStatus, Backlogs};
pub use balance::{Balancer, KeyCost, Load, MemberLoad, Workload};
pub use config::Timing;
pub use error::Error;
pub use event::ClusterEvent;
pub use handover::{
    ATTACHMENT_BYTES_MAX, Activity, Event, Handover, HandoverOptions, HandoverStats, KeyProblem,
    KeyProblemKind, KeyStatus, Origin, Placement, STATE_BYTES_MAX, Trust, Version,
};
pub use hint::Hint;
pub use key::StableKey;
pub use lease::Lease;
pub use membership::{Membership, Solo};
pub use node::{Node, NodeName};
pub use problem::{PeerProblem, ProblemKind};
pub use rendezvous::Rendezvous;
pub use ring::Ring;
pub use seal::KeyRing;
pub use sharder::{Key, Rank, Sharder};
pub use store::{SavedState, StateFile, StateFolder, StateStore};
pub use swim::{Refused, Swim, SwimConfig, SwimStats};
pub use transport::Transport;
pub use view::{Member, Phase, View};
pub use worker_report::{WorkerReport, WorkerReportKind};

#[cfg(feature = "tokio")]
pub use {
    cluster::{Cluster, ClusterConfig, LinkListen, Listen, bind, bind_with},
    counters::{Stats, Traffic},
    driver::Driver,
    frame::LINK_MAGIC,
    handover_driver::{Group, Groups, HandoverDriver},
    link::Incoming,
    udp::Udp,
    worker::{Departure, JobStats, KeyState, StopSignal, Worker, WorkerHandle},
};
