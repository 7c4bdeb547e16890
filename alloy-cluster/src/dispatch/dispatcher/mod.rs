//! The [`Dispatcher`] decides about the logs of one destination. `protocol.md` has the messages and the invariants, and is
//! part of the public page `delivery`.
//!
//! With the feature `testing`, `copies/invariants.rs` checks invariant 1 for each batch, on both sides. `machine/invariants.rs` checks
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
//! | `health.rs`, `trial.rs` | a member that cannot store or deliver in time; the test of whether its records are the cause |
//! | `attempts.rs` | how often such a member tries idle ones |
//! | `wire.rs`, `saved.rs` | the byte formats of messages and of the saved state |
//! | `machine/invariants.rs`, `copies/invariants.rs` | the checks that run in tests |

mod attempts;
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
mod trial;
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
