//! The bookmarks that have changed since `bookmarks.json` was written, in `bookmarks.changes`. Each save appends a line:
//!
//! ```text
//! {"checksum":"…","change":{"generation":"…","files":[…],"removed":["…"]}}
//! ```
//!
//! A line counts only for the `bookmarks.json` of its generation. Reading ends at the first line that is damaged or
//! incomplete, which leaves the positions of an earlier save.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::{Entry, Files, checksum, hex};
use alloy_system::storage;

/// The name of the file in the component's folder.
pub(super) const FILE: &str = "bookmarks.changes";

#[derive(Serialize, Deserialize)]
struct Line<'a> {
    checksum: String,
    change: Change<'a>,
}

#[derive(Serialize, Deserialize)]
struct Change<'a> {
    generation: String,
    files: Vec<Entry<'a>>,
    removed: Vec<String>,
}

/// Appends the changed bookmarks and the removed keys, and syncs them.
pub(super) fn append(
    folder: &Path,
    generation: &str,
    files: &Files,
    removed: &[u64],
) -> io::Result<()> {
    // If the folder was emptied, this error makes the next save a whole one.
    fs::metadata(folder.join(super::FILE))?;
    let change = Change {
        generation: generation.to_owned(),
        files: files
            .iter()
            .map(|(key, bookmark)| Entry::of(*key, bookmark))
            .collect(),
        removed: removed.iter().copied().map(hex).collect(),
    };
    let checksum = checksum(&change);
    let mut line = serde_json::to_vec(&Line { checksum, change })?;
    line.push(b'\n');
    let mut file = File::options()
        .create(true)
        .append(true)
        .open(folder.join(FILE))?;
    let length = file.metadata()?.len();
    file.write_all(&line).inspect_err(|_| {
        // A full disk can take a part of the line, which the next start would report as damage.
        let _ = file.set_len(length);
    })?;
    file.sync_data()?;
    if length == 0 {
        File::open(folder)?.sync_all()?;
    }
    Ok(())
}

/// Applies the changes of that generation to the bookmarks.
pub(super) fn apply(folder: &Path, generation: &str, files: &mut Files) {
    let path = folder.join(FILE);
    let effect = "earlier positions are used; lines may be sent again";
    let Ok(Some(text)) = storage::load(&path, effect, Some) else {
        return;
    };
    let mut intact_bytes = 0;
    for line in text.split_inclusive(|byte| *byte == b'\n') {
        let Some(change) = parse(line) else {
            return storage::repair(&path, &text[..intact_bytes], effect);
        };
        if change.generation != generation {
            return;
        }
        intact_bytes += line.len();
        files.extend(change.files.into_iter().filter_map(Entry::bookmark));
        for key in change
            .removed
            .iter()
            .flat_map(|key| u64::from_str_radix(key, 16))
        {
            files.remove(&key);
        }
    }
}

/// Removes the changes, after `bookmarks.json` was replaced.
pub(super) fn remove(folder: &Path) -> io::Result<()> {
    match fs::remove_file(folder.join(FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

fn parse(line: &[u8]) -> Option<Change<'static>> {
    let line: Line<'static> = serde_json::from_slice(line).ok()?;
    (line.checksum == checksum(&line.change)).then_some(line.change)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "needs root, to mount a file system"]
    fn a_full_disk_leaves_no_part_of_a_line() {
        let folder = tempfile::tempdir().unwrap();
        let run = |program, arguments: &[&str]| {
            let mut command = std::process::Command::new(program);
            let status = command.args(arguments).arg(folder.path()).status();
            assert!(status.unwrap().success(), "{program}");
        };
        let read = || fs::read(folder.path().join(FILE)).unwrap();
        run("mount", &["-t", "tmpfs", "-o", "size=64k", "tmpfs"]);
        fs::write(folder.path().join(crate::bookmarks::FILE), "").unwrap();
        append(folder.path(), "a", &Files::new(), &[1]).unwrap();
        let before = read();
        let appended = append(folder.path(), "a", &Files::new(), &[2; 10_000]);
        let after = read();
        run("umount", &["--lazy"]);
        assert_eq!(appended.unwrap_err().kind(), io::ErrorKind::StorageFull);
        assert!(after == before);
    }
}
