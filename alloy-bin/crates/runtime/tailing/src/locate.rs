//! The search for all files that a position may be in: the file at the path, and the files that
//! were rotated from it.

use std::collections::VecDeque;
use std::io;
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};

use super::Position;
use super::content::{Content, Opened};
use super::disk;
use super::packed::Format;
use super::position::DISTINCT_BYTES;
use super::rotated::{self, Listing, Rotated};
use alloy_system::{Reason, discard};

const ROTATED_UNREADABLE: Reason = Reason::lost(
    "file_unreadable",
    "a rotated file is left out",
    "Let the agent's user read rotated files, too.",
);

/// The minimum size of a fingerprint that proves without the inode that a path still holds the same
/// file. Shorter heads may be the same in all files of a program, so they count only if there is no
/// sign of a rotation.
pub(super) const FINGERPRINT_ALONE_BYTES: u32 = 256;

/// Up to this size, a file is read twice rather than skipped: it may have been replaced by one that
/// begins with the same lines. A longer file with the same beginning was edited.
const READ_AGAIN_BYTES: u64 = 8 << 10;

/// The maximum number of attempts to search the folders, because files may be renamed during a
/// search. After that, the search fails and is repeated later.
const LOOKS_MAX: usize = 8;

/// The maximum number of rotated files that are held open until they are read. Newer ones are found
/// when these are read.
const LINE_MAX: usize = 64;

/// The error of a search during which a file was renamed. The next search may succeed.
pub(super) const RENAMED: io::ErrorKind = io::ErrorKind::Interrupted;

/// The file in which a position continues, and the files that follow it.
#[derive(Debug)]
pub(super) struct Located {
    /// The file of the position, or `None` if it is gone.
    pub(super) file: Option<Opened>,
    /// The files that were rotated after it, oldest first, then the file at the path.
    pub(super) newer: VecDeque<Opened>,
    /// The files that were rotated after it while they were empty.
    pub(super) empty: Vec<Rotated>,
}

impl Located {
    /// The position continues in the file at the path.
    fn at_path(file: Option<Opened>) -> Self {
        Located {
            file,
            newer: VecDeque::new(),
            empty: Vec::new(),
        }
    }
}

/// The parameters of a search.
#[derive(Debug, Clone, Copy)]
pub(super) struct Search<'a> {
    pub(super) path: &'a Path,
    /// The compression of the file at the path.
    pub(super) format: Option<Format>,
    pub(super) position: &'a Position,
    /// The target of the path when the file of the position was opened, if the path is a link.
    pub(super) led_to: Option<&'a Path>,
    /// The file of the position, if it is open.
    pub(super) open: Option<&'a Content>,
    /// The [`Content::birth`] of the file of the position, if that is known.
    pub(super) birth: Option<NonZeroU64>,
    /// True if the file at the path was seen truncated since the position. Then only a copy can have the position.
    pub(super) is_truncated: bool,
}

impl Search<'_> {
    /// Finds the file of the position: at the path, or rotated away. All files in the result are
    /// open, so it does not matter if they are renamed, compressed or removed afterwards.
    ///
    /// # Errors
    /// Fails if the system reports an error for the path or its folder. A path that does not exist
    /// is not an error as long as there is another file to read.
    pub(super) fn locate(self) -> io::Result<Located> {
        for _ in 0..LOOKS_MAX {
            match self.try_locate() {
                Err(error) if error.kind() == RENAMED => {}
                located => return located,
            }
        }
        Err(io::Error::new(
            io::ErrorKind::ResourceBusy,
            "files are renamed faster than they can be found",
        ))
    }

    /// Works like [`Search::locate`], but returns the error [`RENAMED`] after the first attempt.
    fn try_locate(self) -> io::Result<Located> {
        let Search {
            path,
            format,
            position,
            ..
        } = self;
        // IMPORTANT: the file at the path is opened before the folders are listed. If another file
        // takes its place afterwards, that one is found when this one has been read.
        let mut at_path = match Opened::open(path, format) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            opened => Some(opened?),
        };
        let has_its_content = match &mut at_path {
            Some(opened) if !self.is_truncated => opened.holds(position)?,
            _ => false,
        };
        let inode_at_path = at_path.as_ref().map(|opened| opened.seen.identity.inode);
        if has_its_content && inode_at_path == Some(position.identity.inode) {
            return Ok(Located::at_path(at_path));
        }
        let mut places = rotated::chain(path);
        places.extend(self.led_to.map(PathBuf::from));
        let listing = Listing::read(&places, position.identity.inode)?;
        let mut rotated = listing.files()?;
        rotated.retain(|file| Some(file.inode) != inode_at_path);

        let (same, others): (Vec<_>, Vec<_>) = rotated
            .iter()
            .cloned()
            .partition(|file| file.inode == position.identity.inode);
        let mut found = first_that_holds(position, same)?;
        // The log of another program may have got the inode, and may begin with the same lines.
        let is_later =
            |opened: &Opened| self.birth.is_some() && opened.content.birth() != self.birth;
        found.take_if(|(file, opened)| file.name.is_none() && is_later(opened));
        // An editor may keep the old version of a long file under another name.
        let is_edited =
            has_its_content && position.preceding.is_some() && position.offset > READ_AGAIN_BYTES;
        if is_edited && found.as_ref().is_some_and(|(file, _)| file.name.is_none()) {
            return Ok(Located::at_path(at_path));
        }
        // IMPORTANT: the name is checked after the listing, because a compressor may remove it at any moment.
        let is_other =
            self.open.is_some_and(Content::has_name) && position.offset <= READ_AGAIN_BYTES;
        if found.is_none() && !is_other && position.fingerprint.bytes > 0 {
            // The file may be a copy, or a compressed copy. If a program repeats its text, several files have the
            // position. The first one that was written after it is used, so that the others are read whole.
            if let Some(time) = position.read_at() {
                found = first_that_holds(position, rotated::written_after(time, others.clone()))?;
            }
            if found.is_none() {
                if has_its_content && position.fingerprint.bytes >= FINGERPRINT_ALONE_BYTES {
                    listing.confirm()?;
                    return Ok(Located::at_path(at_path));
                }
                found = first_that_holds(position, rotated::newest_first(others))?;
            }
        }
        if found.is_none() && at_path.is_some() && position.fingerprint.bytes > 0 {
            found = self.locate_below(&places, is_other, &mut rotated)?;
        }
        let (file, newer) = match found {
            Some((file, opened)) => (Some(opened), rotated::newer_than(&file, rotated)),
            // The file was removed. Files that were rotated since then were written after its last
            // line was read.
            None => (
                None,
                position
                    .read_at()
                    .map_or_else(Vec::new, |time| rotated::written_after(time, rotated)),
            ),
        };
        let is_replaced = has_its_content && !is_other && file.is_none() && newer.is_empty();
        if is_replaced
            && at_path
                .as_ref()
                .is_some_and(|opened| is_new_version(opened, position))
        {
            listing.confirm()?;
            return Ok(Located::at_path(at_path));
        }
        // An empty file may be a copy that has just begun. If the program still fills it, a later search finds it.
        let (empty, newer) = newer.into_iter().partition(|file| file.is_empty);
        let mut newer = open_newer(newer, at_path.as_mut())?;
        listing.confirm()?;
        if let Some(opened) = &mut at_path
            && has_changed(opened, &newer)?
        {
            return Err(RENAMED.into());
        }
        // If the queue is full, more rotated files follow, which come before the file at the path.
        newer.extend(at_path.filter(|_| newer.len() < LINE_MAX));
        if file.is_none() && newer.is_empty() {
            return Err(io::Error::new(
                io::ErrorKind::NotFound,
                "no such file, and none that was rotated from it",
            ));
        }
        Ok(Located { file, newer, empty })
    }

    /// Looks for the file in the folders below. If it is found in one, the other files there were
    /// also rotated from the path.
    fn locate_below(
        self,
        places: &[PathBuf],
        is_other: bool,
        rotated: &mut Vec<Rotated>,
    ) -> io::Result<Option<(Rotated, Opened)>> {
        let (Some(name), inode) = (self.path.file_name(), self.position.identity.inode) else {
            return Ok(None);
        };
        // The file of another program may have the same name and the same short first line.
        let is_known = !is_other && self.position.fingerprint.bytes >= FINGERPRINT_ALONE_BYTES;
        for folder in rotated::folders_below(places) {
            let place = [folder.join(name)];
            let listing = Listing::read(&place, inode)?;
            let files = listing.files()?;
            let mut candidates = rotated::newest_first(files.clone());
            candidates.retain(|file| is_known || file.inode == inode);
            let found = first_that_holds(self.position, candidates)?;
            listing.confirm()?;
            if found.is_some() {
                rotated.extend(files);
                return Ok(found);
            }
        }
        Ok(None)
    }
}

/// Returns true if a short file that begins with all delivered bytes continues them, as after `rsync`. A program may
/// write the same few words into each new file, and these count as new lines.
fn is_new_version(opened: &Opened, position: &Position) -> bool {
    let has_grown = position.offset > 0 && opened.seen.size > position.offset;
    has_grown || position.fingerprint.bytes >= DISTINCT_BYTES
}

/// Returns the first of the files that the position may be in.
fn first_that_holds(
    position: &Position,
    files: Vec<Rotated>,
) -> io::Result<Option<(Rotated, Opened)>> {
    for file in files {
        if let Some(mut opened) = open(&file)?
            && opened.holds(position)?
        {
            return Ok(Some((file, opened)));
        }
    }
    Ok(None)
}

/// Opens the newer files, at most as many as may wait. None of them is a copy of the lines at the path, because both
/// would be read.
fn open_newer(
    files: Vec<Rotated>,
    mut at_path: Option<&mut Opened>,
) -> io::Result<VecDeque<Opened>> {
    let mut newer = VecDeque::new();
    for file in files {
        if newer.len() == LINE_MAX {
            break;
        }
        let Some(mut opened) = open(&file)? else {
            continue;
        };
        if let Some(original) = at_path.as_deref_mut()
            && opened.may_become_copy_of(original)?
        {
            return Err(io::Error::new(
                io::ErrorKind::ResourceBusy,
                "copytruncate may be rotating it at this moment",
            ));
        }
        newer.push_back(opened);
    }
    Ok(newer)
}

/// Returns true if the file at the path has changed during a search, so that its lines may not be the last ones.
fn has_changed(at_path: &mut Opened, newer: &VecDeque<Opened>) -> io::Result<bool> {
    let head = at_path.content.read_head()?;
    if newer.is_empty() {
        // After a truncation, the file that was found may be its copy.
        return Ok(!head.starts_with(&at_path.head));
    }
    // A newer file may be a copy of bytes that were not compared, or may have followed it at the path.
    let is_at_path =
        disk::look(&at_path.path).is_ok_and(|seen| seen.identity == at_path.seen.identity);
    Ok(head != at_path.head || !is_at_path)
}

/// Opens a rotated file, or returns `None` if there is no permission to read it.
fn open(file: &Rotated) -> io::Result<Option<Opened>> {
    match Opened::open(&file.path, file.format) {
        Ok(opened) if opened.seen.identity.inode == file.inode => Ok(Some(opened)),
        Ok(_) => Err(RENAMED.into()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Err(RENAMED.into()),
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            discard(
                &ROTATED_UNREADABLE,
                0,
                format_args!("{}: {error}", file.path.display()),
            );
            Ok(None)
        }
        Err(error) => Err(error),
    }
}
