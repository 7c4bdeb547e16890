//! The agent's process and its machine: the small parts that all other crates of the runtime use.
//!
//! | file | content |
//! | --- | --- |
//! | `account.rs` | [`discard`], the only way to drop or refuse data; the balance of a component's items |
//! | `counts.rs` | the counts of an account beside its balance |
//! | `reason.rs` | the descriptions of discarded data and of faults |
//! | `problems.rs` | the problems of a component: losses, faults, warnings in the log |
//! | `rate.rs` | items per second |
//! | `clock.rs` | the current time |
//! | `memory.rs` | the memory budget of receivers and scrapes, and the limit for the state of components |
//! | `open_files.rs` | the limit of open files |
//! | `storage.rs` | the folder of `--storage.path`, and the atomic replacement of files |
//! | `storage_watch.rs` | finds calls to the volume that hang or fail |
//! | `tasks.rs` | the start and the supervision of tasks |
//! | `own_thread.rs` | a runtime on a thread of its own |
//! | `retry.rs`, `ticks.rs` | the pauses between two tries, and between two rounds of periodic work |
#![forbid(unsafe_code)]

mod account;
mod clock;
mod counts;
pub mod memory;
pub mod open_files;
mod own_thread;
mod problems;
mod rate;
mod reason;
mod retry;
pub mod storage;
pub mod storage_watch;
mod tasks;
mod ticks;

pub use account::{Account, Balance, Flow, discard};
pub use clock::{UniqueTimes, fix_clock, now_ns, now_s};
pub use counts::{Attempts, Counts, EndpointRules, SCRAPES};
pub use own_thread::OwnThread;
pub use problems::{Condition, Discarded, Problem, list_log_line, report, set_fault};
pub use reason::{Fate, Fault, Reason, SENT_ELSEWHERE, Severity};
pub use retry::{Retry, note_asked_pause, with_asked_pause};
pub use tasks::{
    BoxFuture, Pauses, essential, finished, inherit, join, report_panics, spawn, spawn_blocking,
    supervise,
};
pub use ticks::Ticks;
