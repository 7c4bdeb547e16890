//! Finding files that were rotated from a path, and their order. Links are followed: a rotated
//! container log is in the folder of the file to which the link in `/var/log/containers` leads.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::io;
use std::os::unix::fs::{DirEntryExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use super::disk;
use super::locate::RENAMED;
use super::packed::Format;
use super::rotated_name::{RotatedName, oldest_first};

/// The maximum number of links in a chain, as in the kernel: a longer chain is a circle.
const LINKS_MAX: usize = 40;

/// The maximum number of folders that are searched for a file that is no longer at its path.
const FOLDERS_MAX: usize = 100;

/// A file that was moved away from a path by rotation.
#[derive(Debug, Clone)]
pub(super) struct Rotated {
    pub(super) path: PathBuf,
    pub(super) inode: u64,
    /// The time of the last write.
    pub(super) written: SystemTime,
    pub(super) is_empty: bool,
    /// The compression of the file.
    pub(super) format: Option<Format>,
    /// The parsed name, or `None` if the file was recognized only by its inode.
    pub(super) name: Option<RotatedName>,
}

/// Returns the path and, if it is a link, the paths to which it leads, in their order.
pub(super) fn chain(path: &Path) -> Vec<PathBuf> {
    let mut chain = vec![path.to_owned()];
    while let Some(last) = chain.last().filter(|_| chain.len() <= LINKS_MAX)
        && let Ok(target) = std::fs::read_link(last)
    {
        let next = folder_of(last).join(target);
        chain.push(next);
    }
    chain
}

/// Returns the subfolders of the folders that contain these paths. Rotation may have moved files
/// there (`olddir` of logrotate, or a folder for each month).
pub(super) fn folders_below(paths: &[PathBuf]) -> Vec<PathBuf> {
    let entries = |path: &PathBuf| {
        std::fs::read_dir(folder_of(path))
            .into_iter()
            .flatten()
            .flatten()
    };
    let folders = paths
        .iter()
        .flat_map(entries)
        .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    folders
        .map(|entry| entry.path())
        .take(FOLDERS_MAX)
        .collect()
}

fn folder_of(path: &Path) -> &Path {
    path.parent()
        .filter(|folder| !folder.as_os_str().is_empty())
        .unwrap_or(Path::new("."))
}

/// The entries of the folders of some paths: those whose names show that they were rotated from one of the paths, and
/// the one with a certain inode, whatever its name is.
pub(super) struct Listing<'a> {
    paths: &'a [PathBuf],
    inode: u64,
    entries: Vec<Entry>,
}

#[derive(PartialEq)]
struct Entry {
    path: PathBuf,
    inode: u64,
    name: Option<RotatedName>,
}

impl<'a> Listing<'a> {
    /// Lists the folders. A folder that does not exist or may not be read counts as empty.
    pub(super) fn read(paths: &'a [PathBuf], inode: u64) -> io::Result<Self> {
        let mut entries = Vec::new();
        for path in paths {
            disk::before_access();
            let folder = match std::fs::read_dir(folder_of(path)) {
                Ok(folder) => folder,
                Err(error) => match error.kind() {
                    io::ErrorKind::NotFound
                    | io::ErrorKind::PermissionDenied
                    | io::ErrorKind::NotADirectory => {
                        continue;
                    }
                    _ => return Err(error),
                },
            };
            let own = path.file_name().and_then(OsStr::to_str);
            for entry in folder {
                let entry = entry?;
                let other = entry.file_name();
                let name = own
                    .zip(other.to_str())
                    .and_then(|(own, other)| RotatedName::parse(own, other));
                if name.is_some() || entry.ino() == inode {
                    entries.push(Entry {
                        path: entry.path(),
                        inode: entry.ino(),
                        name,
                    });
                }
            }
        }
        entries.sort_unstable_by(|one, other| one.path.cmp(&other.path));
        entries.dedup_by(|one, other| one.path == other.path);
        Ok(Listing {
            paths,
            inode,
            entries,
        })
    }

    /// Returns the files. While a file is being compressed it exists twice; then the uncompressed one is returned.
    ///
    /// # Errors
    /// Fails if the system reports an error, or with [`RENAMED`].
    pub(super) fn files(&self) -> io::Result<Vec<Rotated>> {
        let mut found = Vec::new();
        for Entry { path, name, .. } in &self.entries {
            let format = path.to_str().and_then(|path| Format::strip(path).1);
            disk::before_access();
            match std::fs::metadata(path) {
                Ok(file) if file.is_file() => found.push(Rotated {
                    path: path.clone(),
                    inode: file.ino(),
                    written: file.modified()?,
                    is_empty: file.len() == 0,
                    format,
                    name: name.clone(),
                }),
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(RENAMED.into()),
                // The entry is not a file, or there is no permission to read it. The other files are
                // not affected.
                _ => {}
            }
        }
        let bare = |file: &Rotated| {
            file.path
                .to_str()
                .map(|path| Format::strip(path).0.to_owned())
        };
        found.sort_by_cached_key(|file| (bare(file), file.format.is_some()));
        found.dedup_by(|later, first| bare(later).is_some_and(|name| bare(first) == Some(name)));
        // Two of the paths may be in the same folder.
        let mut inodes = BTreeSet::new();
        found.retain(|file| inodes.insert(file.inode));
        Ok(found)
    }

    /// Fails with [`RENAMED`] if the folders have changed. A file that was renamed while a folder was listed may be
    /// missing, and a name that was opened since may have led to another file.
    pub(super) fn confirm(&self) -> io::Result<()> {
        let is_same = Listing::read(self.paths, self.inode)?.entries == self.entries;
        if is_same { Ok(()) } else { Err(RENAMED.into()) }
    }
}

/// Returns the files that were rotated after this one, oldest first.
pub(super) fn newer_than(found: &Rotated, all: Vec<Rotated>) -> Vec<Rotated> {
    let Some(name) = &found.name else {
        return written_after(found.written, all);
    };
    let alike = |other: &Rotated| {
        other
            .name
            .as_ref()
            .is_some_and(|other| other.is_alike(name))
    };
    let mut alike = sorted(all.into_iter().filter(alike).collect());
    match alike.iter().position(|other| other.path == found.path) {
        Some(at) => alike.split_off(at + 1),
        None => Vec::new(),
    }
}

/// Returns the files that were written after that time, oldest first. Only files with unambiguous
/// names are included: `app-8080.log` may belong to another program.
pub(super) fn written_after(time: SystemTime, mut all: Vec<Rotated>) -> Vec<Rotated> {
    all.retain(|file| {
        file.written > time && file.name.as_ref().is_some_and(RotatedName::is_certain)
    });
    let names: Vec<_> = all.iter().filter_map(|file| file.name.as_ref()).collect();
    if names.windows(2).all(|pair| pair[0].is_alike(pair[1])) {
        return sorted(all);
    }
    all.sort_by(|one, other| (one.written, &one.path).cmp(&(other.written, &other.path)));
    all
}

/// Sorts the files, oldest first. All of them have a name.
fn sorted(files: Vec<Rotated>) -> Vec<Rotated> {
    // Compressing a file may change the time of its last write. So if there are several
    // uncompressed files, only their times determine the order. An empty file has the time of its
    // creation, after which the program may still have written to the file before it.
    let is_plain = |file: &Rotated| file.format.is_none() && !file.is_empty;
    let plain = files.iter().filter(|file| is_plain(file)).count();
    let time =
        |file: &Rotated| (is_plain(file) || plain < 2 && !file.is_empty).then_some(file.written);
    let names: Vec<_> = files
        .iter()
        .filter_map(|file| Some((file.name.as_ref()?, time(file))))
        .collect();
    let order = oldest_first(&names);
    let mut files: Vec<_> = files.into_iter().map(Some).collect();
    order
        .into_iter()
        .filter_map(|index| files[index].take())
        .collect()
}

/// Sorts the files by the time of their last write, the newest first.
pub(super) fn newest_first(mut files: Vec<Rotated>) -> Vec<Rotated> {
    files.sort_by_key(|file| std::cmp::Reverse(file.written));
    files
}
