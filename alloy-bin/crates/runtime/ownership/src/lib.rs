//! The distribution of targets and files over the cluster: the owner of each key, and the keys that
//! a component has to start and to stop.
//!
//! | file | content |
//! | --- | --- |
//! | `service.rs` | `Ownership`: this agent's part in the cluster; runs the library's `HandoverDriver` for the shards |
//! | `shard.rs` | `Shard`: the keys of one component, with those to start and to stop |
//! | `capability.rs` | a member whose storage does not work, and keys that their owners do not know |
//! | `readiness.rs` | a member waits for its discovery before it takes its share |
//! | `alone.rs` | a member that expects others and hears none |
//! | `founding.rs` | the members of a new cluster take their shares together |
//! | `liveness.rs` | tells a busy agent from a stuck one |
//! | `insight.rs` | the members, the owner of each key, and the reasons, for the API and the user interface |
//! | `facts.rs` | the last activity and error of each key, which any member can ask for |
//! | `questions.rs` | the questions to other members that wait for their answers |
//! | `load.rs` | the costs of keys and the loads of the members |
//! | `zone_labels.rs` | the labels that name the zone of a target |
//! | `history.rs` | the latest changes in the cluster |
//! | `simulation.rs` | which keys would move if members joined or left |
//! | `intents.rs` | the batches of shared files that are in transit, and their owners: the logic without I/O |
//! | `periods.rs` | the interface to `intents.rs` for components that read shared files, and for logs |
//! | `log_shard.rs` | `LogShard`: the shard of shared logs, whose positions survive a restart of all members and new labels |
//! | `relay.rs` | passes data to the members that own it |
//! | `backlogs.rs` | `Destination`: connects the library's `Dispatcher` of an endpoint to the other members |
//! | `leaving.rs` | the deadline of a member that leaves, and the data that it leaves behind |
//! | `diagnosis.rs` | the reports of all members about their problems, and this member's standing in the cluster |
//! | `internal/` | for the agent's other crates: the protocol of staged rollouts, the members' metadata, and a survey of keys |
//! | `flags.rs` | the cluster's command-line flags |
//! | `cluster.rs` | the start of the cluster membership from the flags |
//! | `keys.rs` | the keys that encrypt messages between members, from a file that may change |
//! | `last_view.rs` | the members that this node saw last, saved for the next start |
//! | `metrics.rs` | the cluster's metrics |
//!
//! Invariant: no other crate of the agent uses `alloy_cluster`.
#![forbid(unsafe_code)]

mod alone;
mod backlogs;
mod capability;
mod cluster;
mod diagnosis;
mod facts;
mod flags;
mod founding;
mod history;
mod insight;
mod intents;
#[doc(hidden)]
pub mod internal;
mod keys;
mod last_view;
mod leaving;
mod liveness;
mod load;
mod log_shard;
mod metrics;
mod periods;
mod questions;
mod readiness;
mod relay;
mod released;
mod service;
mod shard;
mod simulation;
mod zone_labels;

pub use alloy_cluster::{ATTACHMENT_BYTES_MAX, Version};
pub use alloy_cluster::{Backlog, BacklogStatus, MemberLoad};
pub use backlogs::{BACKLOG_WAIT, Destination};
pub use capability::{KeyFault, KeyFaultKind};
pub use cluster::{Joined, Links, start};
pub use diagnosis::{Standing, TargetCounts};
pub use facts::{Fact, KeyFacts};
pub use flags::{ClusterFlags, Profile};
pub use history::Change;
pub use insight::{Candidate, Explanation, Filter, Owned, Peer, Problem};
pub use intents::Inherited;
pub use log_shard::{BegunPeriod, LogShard, OwnPositions};
pub use periods::OwnerFence;
pub use relay::{REQUEST_BYTES_MAX, Recipient, Relay, Route, Undelivered};
pub use service::{Ownership, Sharing};
pub use shard::{Keeper, LabelsOf, Origin, Shard, Turn};
pub use simulation::{Flow, Newcomer, Plan, PlanError, Share, SimulatedLoad, Simulation};
pub use zone_labels::ZoneLabels;

// Released names.
pub use facts::KeyFacts as Known;
pub use periods::OwnerFence as Tenures;

#[cfg(test)]
mod tests;
