//! The distribution of targets and files over the cluster: the owner of each key, and the keys that
//! a component has to start and to stop. The protocols are those of `alloy-cluster`; this crate runs them for the agent.
//!
//! A row uses only the rows below it.
//!
//! | file or folder | content |
//! | --- | --- |
//! | `start.rs`, `driver.rs` | the start of a member from its flags, and the task that drives its handovers |
//! | `service.rs`, `inspection/`, `placement.rs` | [`Ownership`], which holds the parts below; what users can ask it; the members that can take relayed data |
//! | `relay.rs`, `backlogs.rs` | data for the member that owns it, and the link of each endpoint's `Dispatcher` |
//! | `files/` | shared files and their positions |
//! | `rollout/` | staged rollouts of a configuration |
//! | `member/` | this agent as a member, and the shards of its components |
//! | `intents.rs`, `seen.rs` | the protocol by which a file moves without lost or repeated lines; the relayed requests that were taken |
#![forbid(unsafe_code)]

mod backlogs;
mod driver;
mod files;
mod inspection;
mod intents;
#[doc(hidden)]
pub mod internal;
mod lock;
mod member;
mod placement;
mod relay;
mod released;
mod rollout;
mod seen;
mod service;
mod start;

pub use alloy_cluster::handovers::{ATTACHMENT_BYTES_MAX, Backlog, BacklogStatus, Version};
pub use alloy_cluster::ownership::MemberLoad;
pub use backlogs::{BACKLOG_WAIT, Destination};
pub use files::log_shard::{BegunPeriod, LogShard, OwnPositions};
pub use files::periods::OwnerFence;
pub use inspection::diagnosis::{Standing, TargetCounts};
pub use inspection::facts::KeyFacts;
pub use inspection::insight::{Candidate, Explanation, Filter, Owned, Peer, Problem};
pub use inspection::key_faults::{KeyFault, KeyFaultKind};
pub use inspection::simulation::{
    Flow, Newcomer, Plan, PlanError, Share, SimulatedLoad, Simulation,
};
pub use intents::Inherited;
pub use member::flags::{ClusterFlags, Profile};
pub use member::history::Change;
pub use member::notes::Fact;
pub use member::shard::{Keeper, LabelsOf, Origin, Shard, Turn};
pub use member::sharing::Sharing;
pub use member::zone_labels::ZoneLabels;
pub use relay::{REQUEST_BYTES_MAX, Recipient, Relay, Route, Undelivered};
pub use service::Ownership;
pub use start::{Joined, Links, start};

// Released names.
pub use files::periods::OwnerFence as Tenures;
pub use inspection::facts::KeyFacts as Known;

#[cfg(test)]
#[path = "../tests/unit/mod.rs"]
mod tests;
