//! Handover: a key moves to its new owner together with its state, such as the position in a file.
//!
//! Kafka's consumers call this cooperative rebalancing (KIP-429): only the keys that move stop, and each stops before it
//! starts elsewhere. Here no coordinator orders the move. Each node ranks the members for a key in its own view, and the
//! first in rank *claims* the key. The second, its *successor*, gets a copy of the state, as a backup does from its primary.
//!
//! # Messages
//! ```text
//!   last owner              new owner              successor
//!       <-------- claim ---------
//!       --------- wait --------->                                 while the key is stopping
//!       --- stopped, and state ->
//!       <-------- taken ---------                                 a leaving node may now end
//!                               ---- replicate ---->              by default at most every 250 ms
//!                               <--- replicated ----
//! ```
//! When a member dies, the next view lacks it, so [`Handover::set_view`] finds a new first in rank for each of its keys.
//! The new owner starts with the successor's copy, or asks all members if the copy may be outdated (`begin` in `claims.rs`).
//! `wire.rs` lists all messages.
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
//!
//! # Invariants
//! 1. A node starts a key only when the last owner has stopped it or is gone, all that it has asked have answered, or their
//!    time is over. So while views agree and messages arrive, no key runs twice. The timeout prefers work that is done twice
//!    to work that is not done.
//! 2. The version of a state is a term, which each new owner raises, and a sequence number. So the owners on the two sides
//!    of a split can tell which state is newer when they meet. A key without a state can stay in term 0.
//! 3. Every wait has a deadline, and every message may be lost or come twice.
//!
//! With the feature `testing`, `invariants.rs` checks one node's part of these, and finer rules: at each start of a key,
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
//! | `driver.rs` | connects the handovers of a member with its cluster and the clock; the only file that uses the network |
//! | `send_queue.rs` | the waiting messages for each peer, combined into large ones |
//! | `store.rs` | the states on disk |
//! | `bundles.rs` | joins the messages of all groups for one member |
//! | `wire.rs` | the byte format of the messages |
//! | `invariants.rs` | the checks that run in tests |

mod ability;
mod affected;
#[cfg(feature = "tokio")]
mod bundles;
mod claims;
mod costs;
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
pub(crate) mod store;
mod table;
mod transfers;
mod types;
mod wire;

pub use machine::Handover;
pub use placement::Placement;
pub use types::{
    ATTACHMENT_BYTES_MAX, Activity, Event, HandoverOptions, HandoverStats, KeyProblem,
    KeyProblemKind, KeyStatus, Origin, STATE_BYTES_MAX, Trust, Version,
};
