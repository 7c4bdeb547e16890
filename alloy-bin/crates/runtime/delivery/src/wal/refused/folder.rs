//! The files of a store. Only the agent changes the data; a command asks it to send entries again with an empty file.
//!
//! ```text
//! refused/0000000007.data             entries, one after the other
//! refused/resend.invalid.in-part      a request: the reason or `all`, and whether requests that were stored in part count
//! ```

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use bytes::Bytes;

use super::Entry;
use crate::Rejection;

/// The name of the folder inside that of a log.
const FOLDER: &str = "refused";

/// The folder with the refused data of one endpoint.
#[derive(Debug, Clone)]
pub struct RefusedFolder(PathBuf);

/// A choice of entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Selection {
    /// The only reason, if there is one.
    pub reason: Option<Rejection>,
    /// True if requests that the endpoint has stored in part are chosen too.
    pub has_stored_in_part: bool,
}

impl RefusedFolder {
    /// Returns the store of the log in this folder. It need not exist.
    pub fn of_log(directory: &Path) -> Self {
        RefusedFolder(directory.join(FOLDER))
    }

    /// Returns the path of the folder.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Returns the numbers of the files with entries, oldest first.
    pub fn numbers(&self) -> io::Result<Vec<u64>> {
        let number = |name: &String| name.strip_suffix(".data")?.parse::<u32>().ok();
        let names = self.names()?;
        Ok(names.iter().filter_map(number).map(u64::from).collect())
    }

    /// Returns the entries of a file, up to the first one that is incomplete or damaged. A file that is gone has none.
    pub fn read(&self, number: u64) -> io::Result<Vec<Entry>> {
        let mut bytes = match fs::read(self.file(number)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Bytes::new(),
            bytes => Bytes::from(bytes?),
        };
        Ok(std::iter::from_fn(|| Entry::decode(&mut bytes)).collect())
    }

    /// Asks the agent to send the entries again, now or after its next start.
    pub fn request(&self, selection: Selection) -> io::Result<()> {
        fs::write(self.0.join(selection.file_name()), "")
    }

    /// Returns a request that the agent has not finished.
    pub fn requested(&self) -> io::Result<Option<Selection>> {
        let names = self.names()?;
        for reason in Rejection::ALL.map(Some).into_iter().chain([None]) {
            for has_stored_in_part in [false, true] {
                let selection = Selection {
                    reason,
                    has_stored_in_part,
                };
                if names.contains(&selection.file_name()) {
                    return Ok(Some(selection));
                }
            }
        }
        Ok(None)
    }

    pub(super) fn end_request(&self, selection: Selection) -> io::Result<()> {
        remove(&self.0.join(selection.file_name()))
    }

    pub(super) fn file(&self, number: u64) -> PathBuf {
        self.0.join(format!("{number:010}.data"))
    }

    /// Returns the free space of the volume.
    pub(super) fn free_bytes(&self) -> io::Result<u64> {
        let volume = rustix::fs::statvfs(self.0.parent().unwrap_or(&self.0))?;
        Ok(volume.f_bavail.saturating_mul(volume.f_frsize))
    }

    fn names(&self) -> io::Result<Vec<String>> {
        let entries = match fs::read_dir(&self.0) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries?,
        };
        let mut names = Vec::new();
        for entry in entries {
            names.push(entry?.file_name().to_string_lossy().into_owned());
        }
        names.sort_unstable();
        Ok(names)
    }
}

impl Selection {
    /// Returns true if the entry is chosen.
    pub fn has(self, entry: &Entry) -> bool {
        self.reason.is_none_or(|reason| reason == entry.reason)
            && (self.has_stored_in_part || !entry.is_stored_in_part)
    }

    fn file_name(self) -> String {
        let reason = self.reason.map_or("all", Rejection::name);
        let in_part = if self.has_stored_in_part {
            ".in-part"
        } else {
            ""
        };
        format!("resend.{reason}{in_part}")
    }
}

/// Removes a file. An operator may have done so already.
pub(super) fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result,
    }
}
