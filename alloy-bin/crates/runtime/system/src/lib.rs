//! The agent's process and its machine: the small parts that all other crates of the runtime use.
//!
//! | file | content |
//! | --- | --- |
//! | `clock.rs` | the current time |
//! | `open_files.rs` | the limit of open files |
//! | `storage.rs` | the folder of `--storage.path`, and the atomic replacement of files |
//! | `tasks.rs` | the results of tasks |
#![forbid(unsafe_code)]

mod clock;
pub mod open_files;
pub mod storage;
mod tasks;

pub use clock::{UniqueTimes, now_ns, now_s};
pub use tasks::{finished, join};
