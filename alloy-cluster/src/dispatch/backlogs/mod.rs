//! The order of a key's data across members. A new owner works on a key at once, but sends its results only after
//! the earlier owners have sent theirs. This module does no I/O.
//!
//! Stores such as Prometheus refuse a sample that is older than the last one of its series. If a key moves during an
//! outage, its new owner would overtake the old owner's backlog, and all of that would be lost. So each member reports a
//! *low watermark* for each key, as stream processors call it: the time of its oldest undelivered record.
//!
//! # Messages
//! ```text
//!   old owner                                 new owner
//!   key 7: data since 10:00  --- report --->  has data of 10:05 for key 7: holds it
//!                            <-- received --
//!   delivers its data
//!   key 7: nothing           --- report --->  sends it
//! ```
//! A report replaces the one before it, and is repeated until it is confirmed. It also names the backlogs of members that
//! are gone, so a member that starts later waits for them, too.
//!
//! # Invariants
//! 1. Once a node has the reports of the members, a record waits only for older records of its own key. So the oldest one
//!    can always be sent, and there is no deadlock.
//! 2. Records wait, and moves of keys do not, because a crash cannot wait. A planned move waits only until the members
//!    confirm a report, and at most a second for that.
//! 3. Every wait for a member ends: it delivers, another member adopts its copy, or its time is over. The time of a living
//!    member runs only while the destination takes this node's data.
//!
//! With the feature `testing`, `machine/invariants.rs` checks 1 for each record that waits, and 3 after each input. The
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
