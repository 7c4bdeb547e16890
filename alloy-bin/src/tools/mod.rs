//! The command `alloy tools`: programs for operators of an agent. They read files on disk or send
//! requests to an agent, and change nothing.
//!
//! | file | tool |
//! | --- | --- |
//! | `ready.rs` | `alloy tools ready`: waits until an agent is ready |
//! | `stored.rs` | finds WALs, and decodes their records |
//! | `wal.rs` | `alloy tools wal`: inspects a log, whether an agent has it open or not |

pub mod ready;
pub(crate) mod stored;
pub mod wal;

use std::process::ExitCode;

use clap::Subcommand;

/// The tools.
#[derive(Debug, Subcommand)]
pub enum Tool {
    /// Waits until an agent is ready. The exit code is 1 if this takes too long.
    Ready(ready::Flags),
    /// Inspects a write-ahead log, also while an agent uses it, without changing it.
    Wal(wal::Flags),
}

/// Runs a tool.
///
/// # Errors
/// An error if the tool cannot read its input or write its output.
pub fn run(tool: &Tool) -> anyhow::Result<ExitCode> {
    match tool {
        Tool::Ready(flags) => ready::run(flags),
        Tool::Wal(flags) => wal::run(flags, &mut anstream::stdout().lock()),
    }
}
