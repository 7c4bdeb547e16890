//! The order of a key's data across members. This module does no I/O. `protocol.md` has the messages and the invariants, and
//! is part of the public page `handovers`.
//!
//! With the feature `testing`, `machine/invariants.rs` checks invariant 1 for each record that waits, and 3 after each input. The
//! dispatcher checks 2 after each step. No single node can see a deadlock: `tests/promise` checks that all records arrive,
//! in order and in time.
//!
//! # Files
//! | file | purpose |
//! | --- | --- |
//! | `backlog.rs` | [`Backlog`]: the undelivered data of one member |
//! | `cut_off.rs` | the records that a node holds while it hears no other member |
//! | `machine.rs` | [`Backlogs`]: the backlogs of all members, and how long each is awaited |
//! | `machine/invariants.rs` | the checks that run in tests |
//! | `marks.rs` | how far each key is delivered |
//! | `peers.rs` | which members have this node's last report, and when it is sent again |
//! | `sender_state.rs` | the copies of a member's logs, their outcomes, and the wait that follows from them |
//! | `wire.rs`, `extension.rs` | the byte format of the messages and of the saved state |

mod backlog;
mod cut_off;
mod extension;
mod machine;
#[cfg_attr(not(feature = "wal"), allow(dead_code, unreachable_pub))]
pub(crate) mod marks;
mod peers;
#[cfg_attr(not(feature = "wal"), allow(dead_code))]
pub(crate) mod sender_state;
pub(crate) mod wire;

pub use backlog::Backlog;
pub use machine::{BacklogStatus, Backlogs};
