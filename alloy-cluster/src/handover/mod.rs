//! Handover of keys and their state between owners: claim, release, replicate.
//!
//! | file | purpose |
//! | --- | --- |
//! | `types.rs` | options, events, origins, versions, status |
//! | `machine.rs` | [`Handover`]: the functions that the caller uses |
//! | `driver.rs` | connects the handovers of a member with its cluster and the clock; the only file with I/O |
//! | `entry.rs` | what a handover knows about one key |
//! | `affected.rs` | finds the keys that a new view affects |
//! | `claims.rs` | how a key changes its owner: who is asked, who answers what, when to start without an answer |
//! | `confirmations.rs` | states that were handed over, until the new owners have them |
//! | `loans.rs` | keys that another member works on because their owner cannot |
//! | `placement.rs` | the rank of the members for a key |
//! | `zones.rs` | the members in a key's zone rank first |
//! | `pins.rs` | keys that a member has taken to balance the load |
//! | `costs.rs` | the costs of the keys, for the balancer |
//! | `attachments.rs` | states that are too long to be replicated |
//! | `eligibility.rs` | the rank skips members that do not know a key or cannot work |
//! | `key_sets.rs` | members compare their keys |
//! | `ability.rs` | a member that cannot work at all |
//! | `interruptions.rs` | a node that was stalled or cut off claims its keys again |
//! | `saved.rs` | states on disk, and the wait for the members that have them |
//! | `replicas.rs` | copies of the state on the successor |
//! | `rules.rs` | members whose sharder or options differ |
//! | `outbox.rs` | the waiting messages for each peer, combined into large ones |
//! | `wire.rs` | the byte format of the messages |
//!
//! The states of a key on one node:
//! ```text
//!          owner here                all asked have answered, or their time is over
//!   idle ------------->  claiming  ------------------------------------------------>  acting
//!    ^                     | owner elsewhere                                            |  claimed by the new owner,
//!    +<--------------------+                                                            |  or not wanted any more
//!    ^                                     handle_stopped                               v
//!    +<-----------------------------------------------------------------------------  stopping
//! ```
//! Every node has the same table of keys and evaluates it with its own view. A key can be idle on
//! this node because another node is acting on it.

mod ability;
mod affected;
mod attachments;
mod claims;
mod confirmations;
mod costs;
#[cfg(feature = "tokio")]
pub(crate) mod driver;
mod eligibility;
mod entry;
mod interruptions;
mod key_sets;
mod loans;
mod machine;
mod outbox;
mod pins;
mod placement;
mod replicas;
mod rules;
mod saved;
mod types;
mod wire;
mod zones;

pub use machine::Handover;
pub use placement::Placement;
pub use types::{
    ATTACHMENT_BYTES_MAX, Activity, Event, HandoverOptions, HandoverStats, KeyProblem,
    KeyProblemKind, KeyStatus, Origin, STATE_BYTES_MAX, Trust, Version,
};
