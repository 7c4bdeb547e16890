//! The command `alloy tools set-aside`: asks the agent to give up data that waits because an endpoint keeps failing for it.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Instant;

use alloy_delivery::internal::{SetAsideFolder, SetAsideRequest};
use anyhow::Context;
use clap::{Args, Subcommand};

use super::refused::{CHECK_INTERVAL, PATIENCE, find_wals};

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Gives up the first item of each series or stream that is set aside, so that the later ones are sent.
    ///
    /// The items count as lost, and `alloy tools refused` shows them.
    Skip(Place),
    /// Drops all data that is set aside. It counts as lost, and cannot be sent again.
    Drop(Place),
}

#[derive(Debug, Args)]
pub(super) struct Place {
    /// The folder of --storage.path, of a component, or of a WAL.
    directory: PathBuf,
}

pub(super) fn run(command: &Command) -> anyhow::Result<ExitCode> {
    let (place, request, action) = match command {
        Command::Skip(place) => (place, SetAsideRequest::Skip, "skips the failing items"),
        Command::Drop(place) => (place, SetAsideRequest::Drop, "drops the data"),
    };
    let has_folder = |wal: &Path| SetAsideFolder::of_log(wal).path().is_dir();
    let wals = find_wals(&place.directory, has_folder)?;
    if wals.is_empty() {
        return super::print(b"No data is set aside.\n");
    }
    for wal in &wals {
        let folder = SetAsideFolder::of_log(wal);
        let of = || format!("cannot write in {}", folder.path().display());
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
    super::print(text.as_bytes())
}
