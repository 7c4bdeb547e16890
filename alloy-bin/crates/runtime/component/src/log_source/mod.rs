//! The contract of a source of logs, and the code that keeps it for all sources.
//!
//! | file | content |
//! | --- | --- |
//! | `queue.rs` | lines between their reading and their delivery |
//! | `question.rs` | what a source asks its receivers about unfinished lines |
//! | `equal_times.rs` | separate timestamps for lines that have the same one |
//! | `set_back.rs` | positions in a log whose clock was set back |
//!
//! # Contract
//! 1. The last lines arrive: when the writer ends, the agent restarts, the machine reboots, or the log is full.
//! 2. Equal lines stay distinct in Loki.
//! 3. Nothing is sent that Loki refuses with its default limits.
//! 4. Parts of a line are joined as bytes, before they are decoded and before limits apply.
//! 5. `stage.multiline` joins lines that are written one by one.
//! 6. The current time of a batch is the time of its reading. A clock that is set back stops nothing.
//! 7. No message waits for DNS. What cannot be parsed becomes a line, and a doubtful field becomes no label.
//!
//! A source that reads a stream puts its lines into a [`LineQueue`], which keeps 2, 5 and the first half of 6. Files need
//! no queue, because their lines can stay in the file (`alloy-tailing`). `loki.write` keeps 3 for all sources.
//! `alloy-bin/tests/agent/log_sources.rs` tries each point on each source.

mod equal_times;
mod question;
mod queue;
mod set_back;

pub use equal_times::EqualTimes;
pub use question::Question;
pub use queue::{LineQueue, Release};
pub use set_back::is_set_back;
