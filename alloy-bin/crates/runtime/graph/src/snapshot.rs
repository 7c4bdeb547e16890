//! The files of a configuration at one time, and the file in which the last good ones are saved.

use std::collections::BTreeSet;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context;
use serde::{Deserialize, Serialize};

use alloy_system::storage;

use super::check::Original;
use super::imports::{Contents, Files};
use super::load::{self, Texts};

/// The file in the storage folder.
const FILE: &str = "last-good-configuration.json";
/// The number of hexadecimal digits of a version.
pub(super) const VERSION_DIGITS: usize = 12;

/// The texts of a configuration and of the files that it imports. Modules from the network are not among them.
pub(super) struct Snapshot {
    pub(super) original: Arc<Original>,
    pub(super) imported: Arc<Files>,
}

/// The state of rollouts that is saved with the last good snapshot. An older file has only the refusal.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Notes {
    /// The version in the files and the reason, if it has failed its trial.
    pub(super) refusal: Option<(String, String)>,
    /// The versions that were accepted before.
    pub(super) earlier: Vec<String>,
    /// The files and folders that were read last, with the hashes of their contents.
    pub(super) files: Vec<(PathBuf, String)>,
    /// False in an older file, whose texts may have come from another member.
    pub(super) is_own: bool,
}

/// The content of the saved file.
#[derive(Serialize, Deserialize)]
struct Saved {
    path: PathBuf,
    texts: Texts,
    imported: Arc<Files>,
    #[serde(flatten)]
    notes: Notes,
}

impl Notes {
    /// True if the files on the disk are still those that were read last. Blocks.
    pub(super) fn are_files_unchanged(&self) -> bool {
        let is_unchanged = |(path, hash): &(PathBuf, String)| {
            load::read(path).is_ok_and(|texts| load::hash(&texts) == *hash)
        };
        !self.files.is_empty() && self.files.iter().all(is_unchanged)
    }
}

impl Snapshot {
    pub(super) fn of(original: &Arc<Original>, contents: &Contents) -> Self {
        Snapshot {
            original: original.clone(),
            imported: Arc::new(contents.imported_files()),
        }
    }

    /// Returns the beginning of the SHA-256 of all texts.
    pub(super) fn version(&self) -> String {
        let mut hash = load::hash(self.texts());
        hash.truncate(VERSION_DIGITS);
        hash
    }

    /// Returns each text with the name of its file.
    pub(super) fn texts(&self) -> impl Iterator<Item = &(String, Arc<str>)> {
        let imported = self.imported.values().flat_map(|texts| texts.iter());
        self.original.texts.iter().chain(imported)
    }

    /// Returns a bit for each environment variable that the texts name. It is set if the variable is unset or empty.
    pub(super) fn unset_variables(&self) -> u64 {
        let mut names = BTreeSet::new();
        for (_, text) in self.texts() {
            let calls = text.split("env(").skip(1);
            names.extend(calls.filter_map(|arguments| arguments.split(['"', '`']).nth(1)));
        }
        let mut unset = 0;
        for (bit, name) in (0..u64::BITS).cycle().zip(names) {
            let value = std::env::var_os(name).unwrap_or_default();
            unset |= u64::from(value.is_empty()) << bit;
        }
        unset
    }

    /// Returns a file that is empty here, and was not in `earlier`. Its content may have moved to a new file.
    pub(super) fn emptied_since(&self, earlier: &Snapshot) -> Option<&str> {
        let had_content = |name: &str| {
            let mut texts = earlier.texts();
            texts.any(|(known, text)| known == name && !is_blank(text))
        };
        let is_new = |name: &str| earlier.texts().all(|(known, _)| known != name);
        if self
            .texts()
            .any(|(name, text)| is_new(name) && !is_blank(text))
        {
            return None;
        }
        self.texts()
            .find(|(name, text)| is_blank(text) && had_content(name))
            .map(|(name, _)| name.as_str())
    }

    /// Saves the snapshot as the last good one. Blocks.
    pub(super) fn save(&self, storage: &Path, notes: Notes) -> io::Result<()> {
        let bytes = serde_json::to_vec(&Saved {
            path: self.original.path.clone(),
            texts: self.original.texts.clone(),
            imported: self.imported.clone(),
            notes,
        })?;
        storage::replace(&storage.join(FILE), |file| file.write_all(&bytes))
    }

    /// Reads the last good snapshot of the configuration at `path`, if there is one. Blocks.
    pub(super) fn read_saved(
        storage: &Path,
        path: &Path,
    ) -> anyhow::Result<Option<(Snapshot, Notes)>> {
        let file = storage.join(FILE);
        let of = || format!("cannot read {}", file.display());
        let bytes = match std::fs::read(&file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => read.with_context(of)?,
        };
        let mut saved: Saved = serde_json::from_slice(&bytes).with_context(of)?;
        if saved.path != path {
            return Ok(None);
        }
        let notes = &mut saved.notes;
        let was_read = |path: &Path, texts| notes.files.contains(&(path.into(), load::hash(texts)));
        let mut imported = saved.imported.iter();
        let are_read =
            was_read(path, &saved.texts) && imported.all(|(path, texts)| was_read(path, texts));
        // After a refusal, the texts are the only ones that work.
        notes.is_own |= are_read || notes.files.is_empty() || notes.refusal.is_some();
        let snapshot = Snapshot {
            original: Arc::new(Original {
                path: saved.path,
                texts: saved.texts,
            }),
            imported: saved.imported,
        };
        Ok(Some((snapshot, saved.notes)))
    }

    /// Removes the saved snapshot, so that a later start with staged rollouts does not return to an old one. Blocks.
    pub(super) fn remove_saved(storage: &Path) {
        // Usually there is none.
        let _ = std::fs::remove_file(storage.join(FILE));
    }
}

fn is_blank(text: &str) -> bool {
    text.trim_start_matches('\u{feff}').trim().is_empty()
}
