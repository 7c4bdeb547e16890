//! The [`Dispatcher`] decides about the logs of one destination. Its caller reads, writes and sends.
//!
//! A member that falls behind copies its backlog to another member, the *holder*. If the owner dies or leaves, the holder
//! *adopts* the copy and delivers it. This resembles hinted handoff in Cassandra, where a node stores the writes for a
//! replica that is down and replays them later. Only a backlog is copied: to copy everything would double the writes of a
//! healthy cluster to save its last seconds.
//!
//! # Messages
//! ```text
//!   owner                                    holder
//!   ------- batch of records, by position -->  stores them          `stream.rs`, `copies.rs`
//!   <------ stored, or refused --------------
//!   (dies, leaves, or cannot deliver)          adopts the copy
//!   <------ report: adopted up to N ---------  to all members
//!   forgets its records before N
//! ```
//!
//! # Invariants
//! 1. A copy keeps the positions of its original, so one number says what is copied, delivered or adopted. The holder
//!    acknowledges in its copy what the owner reports as delivered, so it does not send that again.
//! 2. An adoption is never taken back, and the owner forgets records only after it. So a crash at any point can repeat
//!    records, but cannot lose them.
//! 3. The members learn of adopted records before they stop waiting for their former owner. The holder waits at most a
//!    second for their confirmation.
//! 4. Records are ordered by the time at which they were accepted, on a hybrid logical clock (Kulkarni et al., 2014). The
//!    times inside them would not do, because a target can send any. The clock corrects differences from 50 ms to an hour.
//!
//! With the feature `testing`, `copies/invariants.rs` checks 1 for each batch, on both sides. `machine/invariants.rs` checks
//! one member's part of the others after each step. `tests/promise` checks the part that spans members and crashes: that
//! no record is lost, and that the records of a key arrive in order.
//!
//! # Files
//! | file | content |
//! | --- | --- |
//! | `machine.rs`, `types.rs`, `context.rs` | the dispatcher, its inputs and actions, and the state that its parts share |
//! | `machine/admission.rs`, `sent_log.rs`, `gate.rs`, `index.rs`, `reports.rs` | the order: when a log is sent, which records wait, and what the others are told |
//! | `stamps.rs` | the clock by which records are ordered |
//! | `copier.rs`, `stream.rs` | the owner's side of a copy |
//! | `copies.rs` | the holder's side of a copy |
//! | `health.rs` | a member that cannot store or deliver in time |
//! | `wire.rs`, `saved.rs` | the byte formats of messages and of the saved state |
//! | `machine/invariants.rs`, `copies/invariants.rs` | the checks that run in tests |

mod context;
mod copier;
mod copies;
mod gate;
mod health;
mod index;
mod machine;
mod reports;
mod saved;
mod sent_log;
mod stamps;
mod stream;
mod types;
mod wire;

pub use self::gate::Order;
pub use self::health::Progress;
pub use self::machine::Dispatcher;
pub use self::reports::Announcement;
pub use self::types::{
    Action, Admission, Copied, CopyName, CopySize, DeliveryOptions, DeliveryStatus, Flow,
    HandedOver, Inability, LogName, LogSettings, OpenLog, RecordHead, Scope,
};
