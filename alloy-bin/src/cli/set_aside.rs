//! The command `alloy tools set-aside`: asks the agent to give up data that waits because an endpoint keeps failing for it.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Instant;

use alloy_delivery::{SetAsideFolder, SetAsideRequest};
use anyhow::Context;
use clap::{Args, Subcommand};

use super::refused::{CHECK_INTERVAL, PATIENCE, find_wals};

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Gives up the waiting items that an endpoint keeps failing for, so that the data behind them is sent.
    ///
    /// The items count as lost, and `alloy tools refused` shows them. While the endpoint takes nothing at all,
    /// nothing is given up, unless only one item waits.
    Skip {
        #[command(flatten)]
        place: Place,
        /// Gives up whole requests that keep failing, after any answer. In an outage, that is the backlog.
        #[arg(long)]
        force: bool,
    },
    /// Drops all data that is set aside. It counts as lost, and cannot be sent again.
    Drop(Place),
}

#[derive(Debug, Args)]
pub(super) struct Place {
    /// The folder of --storage.path, of a component, or of a WAL.
    directory: PathBuf,
}

pub(super) fn run(command: &Command) -> anyhow::Result<ExitCode> {
    let (place, request) = match command {
        Command::Skip {
            place,
            force: false,
        } => (place, SetAsideRequest::Skip),
        Command::Skip { place, force: true } => (place, SetAsideRequest::SkipByForce),
        Command::Drop(place) => (place, SetAsideRequest::Drop),
    };
    let (is_wanted, action, nothing): (fn(&Path) -> bool, _, _) = match request {
        SetAsideRequest::Drop => (has_data_aside, "drops the data", "No data is set aside.\n"),
        _ => (
            is_wal,
            "skips the failing items",
            "This folder has no WAL of an endpoint.\n",
        ),
    };
    let wals = find_wals(&place.directory, is_wanted)?;
    if wals.is_empty() {
        return super::print(nothing.as_bytes());
    }
    for wal in &wals {
        let folder = SetAsideFolder::of_log(wal);
        let of = || format!("cannot write in {}", wal.display());
        folder.request(request).with_context(of)?;
    }
    let deadline = Instant::now() + PATIENCE;
    let mut text = String::new();
    for wal in &wals {
        let is_open = || SetAsideFolder::of_log(wal).has_request(request);
        while is_open() && Instant::now() < deadline {
            std::thread::sleep(CHECK_INTERVAL);
        }
        let time = match is_open() {
            false => "at its next retry",
            true => "when it runs with this endpoint",
        };
        writeln!(text, "{}: the agent {action} {time}", wal.display())?;
    }
    if request == SetAsideRequest::Skip {
        text += "If the endpoint takes no other data, it counts as down, and the items stay. --force skips them anyway.\n";
    }
    super::print(text.as_bytes())
}

fn has_data_aside(wal: &Path) -> bool {
    SetAsideFolder::of_log(wal).path().is_dir()
}

/// Returns true for the WAL of an endpoint. Each has the file `lanes`, and so has the journal of tail sampling.
fn is_wal(folder: &Path) -> bool {
    folder.join("lanes").is_file() && !folder.ends_with("undecided")
}
