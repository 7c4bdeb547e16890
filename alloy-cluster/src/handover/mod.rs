//! Handover: a key moves to its new owner together with its state. `protocol.md` has the messages and the invariants, and
//! is part of the public page `handovers`. `wire.rs` lists all messages.
//!
//! With the feature `testing`, `invariants.rs` checks one node's part of the invariants, and finer rules: at each start of a key,
//! and after each turn of the driver. `tests/simulated/invariants` checks the part that spans the members, on a network
//! that loses and repeats messages: that no key runs twice, that each gets an owner, and that no old state wins.
//!
//! # Files
//! A handover has three parts. Their fields are private, and they return decisions.
//!
//! | part | file | purpose |
//! | --- | --- | --- |
//! | membership | `members.rs` | the view, the interruptions of this node, and members with other rules |
//! | | `rules.rs` | the hashes of the sharder and the options |
//! | | `saved.rs` | the wait for the members that have states on their disks |
//! | placement | `placement.rs` | who ranks first for a key; each change returns the keys that have moved |
//! | | `overrides.rs`, `loans.rs` | the table of zones, pins and loans, and the reasons to skip a member |
//! | | `key_sets.rs`, `ability.rs` | which members know a key and can work |
//! | | `affected.rs` | the keys that a new view affects |
//! | | `costs.rs` | the costs of the keys, for the balancer |
//! | state | `table.rs`, `entry.rs` | one versioned state for each key, and this node's role for it |
//! | | `replicas.rs` | copies of the state on the successor |
//! | | `transfers.rs` | states and attachments that are handed over, until the new owners have them |
//!
//! | file | purpose |
//! | --- | --- |
//! | `types.rs` | options, events, origins, versions, status |
//! | `machine.rs` | [`Handover`]: the functions that the caller uses |
//! | `claims.rs` | how a key changes its owner: who is asked, who answers what, when to start without an answer |
//! | `consent.rs` | whether all members have answered for a key, which a leader has to know; when a leader yields |
//! | `steps.rs` | the limits of one call's work and of the open claims |
//! | `driver.rs` | connects the handovers of a member with its cluster and the clock; the only file that uses the network |
//! | `send_queue.rs` | the waiting messages for each peer, combined into large ones |
//! | `store.rs` | the states on disk |
//! | `deadlines.rs` | the next deadline of each group, for the driver |
//! | `bundles.rs` | joins the messages of all groups for one member |
//! | `wire.rs` | the byte format of the messages |
//! | `invariants.rs` | the checks that run in tests |

mod ability;
mod affected;
#[cfg(feature = "tokio")]
mod bundles;
mod claims;
mod consent;
mod costs;
#[cfg(feature = "tokio")]
mod deadlines;
#[cfg(feature = "tokio")]
pub(crate) mod driver;
mod entry;
#[cfg(feature = "testing")]
mod invariants;
mod key_sets;
mod loans;
mod machine;
mod members;
mod overrides;
mod placement;
mod replicas;
mod rules;
mod saved;
mod send_queue;
mod steps;
pub(crate) mod store;
mod table;
mod transfers;
mod types;
mod wire;

pub use machine::Handover;
pub use placement::Placement;
#[cfg_attr(not(feature = "testing"), allow(unreachable_pub, unused_imports))]
pub use steps::StepLimits;
pub use types::{
    ATTACHMENT_BYTES_MAX, Activity, Event, HandoverOptions, HandoverStats, KeyProblem,
    KeyProblemKind, KeyStatus, Origin, STATE_BYTES_MAX, Trust, Version,
};
