//! Rotated files that are no longer read. They are checked now and then, so that lines in them get a warning.

use std::collections::{BTreeMap, VecDeque};
use std::fs::{self, File, Metadata};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{DirEntryExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use alloy_system::{Reason, discard};

pub(super) const LATE_LINES: Reason = Reason::lost(
    "file_given_up",
    "a rotated file has lines that are no longer read",
    "Let the program open its new file after a rotation, or let the targets match the rotated files, too.",
);

/// The most files of a component that are checked. Each check takes one system call for each.
const FILES_MAX: usize = 1024;

/// The files, oldest first.
#[derive(Debug, Default)]
pub(super) struct GivenUp(VecDeque<Rotated>);

/// A file that was given up.
#[derive(Debug)]
pub(super) struct Rotated {
    pub(super) stream: u64,
    pub(super) inode: u64,
    /// The bytes before this offset are delivered, or have got their warning.
    pub(super) offset: u64,
    place: Place,
}

#[derive(Debug)]
enum Place {
    /// The file is open until its first check, which finds its name.
    Open(File),
    /// The time of creation tells the file from a later one with its inode.
    Named(PathBuf, Option<SystemTime>),
}

/// The entries of folders by inode, so that one check lists a folder once.
type Folders = BTreeMap<PathBuf, BTreeMap<u64, PathBuf>>;

impl GivenUp {
    pub(super) fn add(&mut self, stream: u64, inode: u64, offset: u64, file: File) {
        self.0.push_back(Rotated {
            stream,
            inode,
            offset,
            place: Place::Open(file),
        });
        self.limit();
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns true if a file was added since the last check.
    pub(super) fn has_new(&self) -> bool {
        let is_open = |file: &Rotated| matches!(file.place, Place::Open(_));
        self.0.back().is_some_and(is_open)
    }

    /// Warns of the files that have unread bytes, and forgets those that are gone. `is_unread` returns false for a
    /// file that a tail reads after all, and moves the offset of one that a tail has read. Blocks.
    pub(super) fn check(&mut self, is_unread: impl Fn(&mut Rotated) -> bool) {
        let mut folders = Folders::new();
        self.0.retain_mut(|file| {
            let Some((path, metadata)) = file.look(&mut folders).filter(|_| is_unread(file)) else {
                return false;
            };
            if metadata.len() > file.offset {
                let bytes = metadata.len() - file.offset;
                discard(
                    &LATE_LINES,
                    0,
                    format_args!("{}: {bytes} bytes", path.display()),
                );
            }
            let is_kept = metadata.nlink() > 0 && metadata.len() >= file.offset;
            file.offset = metadata.len();
            file.place = Place::Named(path, metadata.created().ok());
            is_kept
        });
    }

    /// Puts older files before these.
    pub(super) fn prepend(&mut self, mut older: GivenUp) {
        older.0.append(&mut self.0);
        *self = older;
        self.limit();
    }

    fn limit(&mut self) {
        self.0.drain(..self.0.len().saturating_sub(FILES_MAX));
    }
}

impl Rotated {
    /// Returns the current name and the properties of the file, unless it has left its folder.
    fn look(&self, folders: &mut Folders) -> Option<(PathBuf, Metadata)> {
        let (path, created) = match &self.place {
            Place::Open(file) => {
                let path = fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd())).ok()?;
                return Some((path, file.metadata().ok()?));
            }
            Place::Named(path, created) => (path, *created),
        };
        let at = |path: &Path| {
            let metadata = fs::metadata(path).ok()?;
            let is_same = metadata.ino() == self.inode && metadata.created().ok() == created;
            is_same.then(|| (path.to_owned(), metadata))
        };
        at(path).or_else(|| {
            let entries = folders.entry(path.parent()?.to_owned());
            at(entries
                .or_insert_with_key(|folder| list(folder))
                .get(&self.inode)?)
        })
    }
}

fn list(folder: &Path) -> BTreeMap<u64, PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.map(|entry| (entry.ino(), entry.path())).collect()
}
