//! The command `alloy tools`: programs for operators of an agent. They read files on disk or send
//! requests to an agent, and change nothing.
//!
//! | file | tool |
//! | --- | --- |
//! | `ready.rs` | `alloy tools ready`: waits until an agent is ready |
//! | `stored.rs` | finds WALs, and decodes their records |
//! | `wal.rs` | `alloy tools wal`: inspects a log, whether an agent has it open or not |

pub(crate) mod ready;
pub(crate) mod stored;
pub(crate) mod wal;
