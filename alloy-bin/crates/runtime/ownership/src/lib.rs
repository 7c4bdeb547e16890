//! The distribution of targets and files over the cluster: the owner of each key, and the keys that
//! a component has to start and to stop. The protocols are those of `alloy-cluster`; this crate runs them for the agent.
//!
//! A row uses only the rows below it.
//!
//! | file or folder | content |
//! | --- | --- |
//! | `start.rs`, `driver.rs` | the start of a member, and the task that drives its handovers |
//! | `service.rs`, `options.rs`, `inspection/`, `placement.rs` | [`Ownership`], which holds the parts below; the options that it starts with; what users can ask it; the members that can take relayed data |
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
mod lock;
mod member;
mod options;
mod placement;
mod relay;
mod rollout;
mod seen;
mod service;
mod start;

pub use alloy_cluster::handovers::{
    ATTACHMENT_BYTES_MAX, Activity, Backlog, BacklogStatus, Version,
};
pub use alloy_cluster::ownership::MemberLoad;
pub use backlogs::Destination;
pub use files::log_shard::former::FormerStates;
pub use files::log_shard::{BegunPeriod, LogShard, OwnPositions};
pub use files::periods::OwnerFence;
pub use files::readers::Readers;
pub use inspection::diagnosis::{Standing, TargetCounts};
pub use inspection::facts::KeyFacts;
pub use inspection::insight::{Candidate, Explanation, Filter, Owned, Peer, Problem};
pub use inspection::key_faults::{KeyFault, KeyFaultKind};
pub use inspection::simulation::{
    Flow, Newcomer, Plan, PlanError, Share, SimulatedLoad, Simulation,
};
pub use inspection::survey::KeyCount;
pub use intents::Inherited;
pub use lock::lock;
pub use member::deaths::DeadMember;
pub use member::finished_work::FinishedWork;
pub use member::flags::{ClusterFlags, Profile};
pub use member::history::Change;
pub use member::key_changes::KeyChanges;
pub use member::notes::Fact;
pub use member::shard::{Answerer, Keeper, LabelsOf, Origin, Preview, Previewed, Shard, Turn};
pub use member::sharing::Sharing;
pub use member::zone_labels::ZoneLabels;
pub use options::StartOptions;
pub use placement::Placement;
pub use relay::{REQUEST_BYTES_MAX, Recipient, Relay, Route, Undelivered};
pub use rollout::announcement::{Stage, Status};
pub use rollout::protocol::{Beginning, Rollout, Verdict};
pub use service::Ownership;
pub use start::{Joined, Links, start};

#[cfg(test)]
#[path = "../tests/unit/mod.rs"]
mod tests;
