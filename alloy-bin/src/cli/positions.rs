//! The command `alloy tools positions-for-alloy DIRECTORY`: prepares a storage folder for Grafana Alloy.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use alloy_loki::source_journal::cursor;
use alloy_system::storage;
use alloy_tailing::{Bookmarks, for_alloy};
use alloy_wal::Inspection;
use anyhow::{Context as _, ensure};
use clap::Args;

use crate::tools::stored::find_wals;
use crate::tools::wal::has_backlog;

/// The sources whose positions Alloy finds only by the labels of their targets, or by times that are not saved here.
const WITHOUT_POSITIONS: [&str; 4] = [
    "loki.source.docker.",
    "loki.source.kubernetes.",
    "loki.source.kubernetes_events.",
    "loki.source.podlogs.",
];

/// Flags of `alloy tools positions-for-alloy`.
#[derive(Debug, Args)]
pub(super) struct Flags {
    /// The folder of --storage.path.
    directory: PathBuf,
}

/// Writes the positions, and prints what the user has to know. The exit code is 1 if Alloy would skip lines.
pub(super) fn run(Flags { directory }: &Flags) -> anyhow::Result<ExitCode> {
    ensure!(
        storage::was_used(directory),
        "no agent has used {}",
        directory.display()
    );
    let _lock = storage::open(directory).context("stop the agent first")?;
    for wal in find_wals(directory) {
        ensure!(
            !has_backlog(&Inspection::open(&wal)?),
            "{} has data that is not delivered, and Alloy does not read it: run this agent until its endpoints have all data",
            wal.display()
        );
    }
    let mut notes = Notes::default();
    notes.visit(directory, "")?;
    if notes.has_files {
        notes.lines.push(
            "Give each loki.source.file the argument legacy_positions_file = \"/nonexistent\" for Alloy's first start, and remove it \
             afterwards. Without it, Alloy ignores these positions and repeats all lines."
                .to_owned(),
        );
    }
    ensure!(
        !notes.lines.is_empty(),
        "there are no positions in {}",
        directory.display()
    );
    writeln!(std::io::stdout(), "{}", notes.lines.join("\n"))?;
    Ok(ExitCode::from(u8::from(notes.would_skip)))
}

/// The results so far.
#[derive(Default)]
struct Notes {
    lines: Vec<String>,
    has_files: bool,
    would_skip: bool,
}

impl Notes {
    /// Converts the components in a folder. The folder of a module has those of its components, whose IDs begin with `prefix`.
    fn visit(&mut self, folder: &Path, prefix: &str) -> anyhow::Result<()> {
        let mut entries: Vec<_> = std::fs::read_dir(folder)?.collect::<Result<_, _>>()?;
        entries.retain(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
        entries.sort_by_key(std::fs::DirEntry::file_name);
        for entry in entries {
            let (folder, name) = (
                entry.path(),
                entry.file_name().to_string_lossy().into_owned(),
            );
            let id = format!("{prefix}{name}");
            if name.starts_with("loki.source.file.") && Bookmarks::exist(&folder) {
                self.files(&folder, &id).context(id)?;
            } else if name.starts_with("loki.source.journal.") {
                self.journal(&folder, &id).context(id)?;
            } else if WITHOUT_POSITIONS.iter().any(|kind| name.starts_with(kind))
                || Bookmarks::exist(&folder)
            {
                self.lines.push(format!(
                    "{id}: Alloy cannot use these positions, and begins as at its first start"
                ));
            } else {
                self.visit(&folder, &format!("{id}/"))?;
            }
        }
        Ok(())
    }

    fn files(&mut self, folder: &Path, id: &str) -> anyhow::Result<()> {
        let offsets = for_alloy::offsets(folder)?;
        // With `legacy_positions_file`, Alloy takes a position without labels for every target of the path.
        let entry = |file: &for_alloy::Offset| {
            [
                file.path.clone(),
                "{}".to_owned(),
                file.offset.unwrap_or(0).to_string(),
            ]
        };
        for_alloy::write(folder, offsets.iter().map(entry))?;
        self.lines.push(format!(
            "{id}: wrote the positions of {} files",
            offsets.len()
        ));
        self.has_files = true;
        for file in offsets.iter().filter(|file| file.offset.is_none()) {
            self.would_skip = true;
            self.lines.push(format!(
                "{id}: {} is not the file that was read last. Alloy reads it from its beginning, and skips the rest of the rotated \
                 file. To avoid that, run this agent once more",
                file.path
            ));
        }
        Ok(())
    }

    fn journal(&mut self, folder: &Path, id: &str) -> anyhow::Result<()> {
        if let Some(cursor) = cursor::load(folder)? {
            for_alloy::write(folder, [[format!("cursor-{id}"), String::new(), cursor]])?;
            self.lines.push(format!("{id}: wrote the cursor"));
        }
        Ok(())
    }
}
