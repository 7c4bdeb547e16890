//! Writes the positions of a stopped component in the format of Grafana Alloy.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use serde_json::Value as Json;

use super::{Bookmarks, Boot, Fingerprint, Journal, LoadError, Position};
use alloy_component::files::text_to_path;
use alloy_system::storage;

/// The offset at which Alloy has to go on in a file.
#[derive(Debug, PartialEq)]
pub struct Offset {
    /// The path of the file.
    pub path: String,
    /// The offset. `None` means that the file which was read last is no longer at this path.
    pub offset: Option<u64>,
}

/// Returns the offsets of the component with this folder, for the files that exist. Blocks.
///
/// # Errors
/// Fails if the saved positions cannot be read.
pub fn offsets(folder: &Path) -> Result<Vec<Offset>, LoadError> {
    let mut bookmarks = Bookmarks::load(folder)?;
    if let Some(boot) = Boot::current() {
        bookmarks.recover(Journal::load(folder, &boot)?);
    }
    let mut newest_first: Vec<_> = bookmarks.iter().collect();
    newest_first.sort_by_key(|(_, bookmark)| {
        std::cmp::Reverse((bookmark.followed_s, bookmark.position.offset))
    });
    let (mut paths, mut offsets) = (BTreeSet::new(), Vec::new());
    for (key, bookmark) in newest_first
        .into_iter()
        .filter(|(_, bookmark)| paths.insert(&bookmark.path))
    {
        let position = bookmarks
            .find_own(key, &bookmark.path)
            .unwrap_or(bookmark.position);
        match is_in(&position, &text_to_path(&bookmark.path)) {
            Ok(is_in) => offsets.push(Offset {
                path: bookmark.path.to_string(),
                offset: is_in.then_some(position.offset),
            }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => {
                return Err(io::Error::other(format!("{}: {error}", bookmark.path)).into());
            }
        }
    }
    offsets.sort_by(|one, other| one.path.cmp(&other.path));
    Ok(offsets)
}

/// Replaces Alloy's file in a component's folder. Each entry has a path, labels and a position. Blocks.
///
/// # Errors
/// Fails if the system reports an error.
pub fn write(folder: &Path, entries: impl IntoIterator<Item = [String; 3]>) -> io::Result<()> {
    let entry = |entry: [String; 3]| {
        // A string of JSON is one of YAML, too.
        let [path, labels, position] = entry.map(Json::from);
        format!("  ? path: {path}\n    labels: {labels}\n  : {position}\n")
    };
    let text: String = entries.into_iter().map(entry).collect();
    let empty = if text.is_empty() { " {}" } else { "" };
    storage::replace(&folder.join("positions.yml"), |file| {
        write!(file, "positions:{empty}\n{text}")
    })
}

/// Returns true if the position is in the file that is at this path now.
fn is_in(position: &Position, path: &Path) -> io::Result<bool> {
    let file = File::open(path)?;
    let (status, mut head) = (file.metadata()?, Vec::new());
    file.take(Fingerprint::BYTES_MAX as u64)
        .read_to_end(&mut head)?;
    let is_same = status.ino() == position.identity.inode || !position.is_ambiguous();
    Ok(is_same && status.len() >= position.offset && position.fingerprint.matches(&head))
}
