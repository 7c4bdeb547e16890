//! The agent's process and its machine: the small parts that all other crates of the runtime use.
//!
//! | file | content |
//! | --- | --- |
//! | `account.rs` | [`discard`], the only way to drop or refuse data; the balance of a component's items |
//! | `reason.rs` | the descriptions of discarded data and of faults |
//! | `problems.rs` | the problems of a component: losses, faults, warnings in the log |
//! | `rate.rs` | items per second |
//! | `clock.rs` | the current time |
//! | `memory.rs` | the memory budget of receivers and scrapes, and the limit for the state of components |
//! | `open_files.rs` | the limit of open files |
//! | `storage.rs` | the folder of `--storage.path`, and the atomic replacement of files |
//! | `tasks.rs` | the start and the supervision of tasks |
//! | `internal.rs` | items for the agent's other crates; `internal/counts.rs` has the counts of an account beside its balance, and `internal/storage_watch.rs` finds calls to the volume that hang or fail |
#![forbid(unsafe_code)]

mod account;
mod clock;
#[doc(hidden)]
pub mod internal;
pub mod memory;
pub mod open_files;
mod problems;
mod rate;
mod reason;
pub mod storage;
mod tasks;

pub use account::{Account, Balance, Flow, discard};
pub use clock::{UniqueTimes, now_ns, now_s};
pub use problems::{Condition, Discarded, Problem, list_log_line, report, set_fault};
pub use reason::{Fate, Fault, Reason, Severity};
pub use tasks::{
    Pauses, essential, finished, inherit, join, report_panics, spawn, spawn_blocking, supervise,
};
