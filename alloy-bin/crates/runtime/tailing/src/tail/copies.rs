//! A copy has the position of its original, so `copytruncate` and `renamecopy` within a glob double nothing.
//!
//! Different files may have equal bytes. So a file counts as a copy only if it has a rotated name of the original, and
//! the original was truncated or deleted since the file was written. While the original still has them, a file whose name
//! no other log has waits for a limited time. In any doubt it is read from its beginning.

use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use tokio::time::Instant;

use super::opening::leads_to;
use super::{Open, Tail};
use crate::content::{Content, Opened};
use crate::disk::Seen;
use crate::follower::Follower;
use crate::originals::{End, Original};
use crate::rotated::Listing;
use crate::rotated_name::RotatedName;
use crate::{Fingerprint, Position};

/// The wait of a copy with a rotated name for the truncation of its original. logrotate syncs the copy in between.
const TRUNCATION_WAIT: Duration = Duration::from_secs(60);

/// The wait for the last position of an original that was truncated or deleted. Its tail may wait for the receivers.
const READER_WAIT: Duration = Duration::from_secs(300);

/// A wait begins again when the copy grows, but lasts at most this many times as long.
const WAITS_MAX: u32 = 10;

/// The most originals that are opened for one file.
const ORIGINALS_MAX: usize = 8;

/// The most by which the times of files are behind the clock: one tick of the kernel.
const TICK_NS: i64 = 10_000_000;

/// The wait of a file that may be a copy.
#[derive(Debug)]
pub(super) struct CopyWait {
    began: Instant,
    /// The size of the file, and the time since which it has it.
    size: (u64, Instant),
    /// The inode of an original that had all bytes of the file, and the number of these.
    contained_in: Option<(u64, u64)>,
    is_over: bool,
}

/// The way in which a file is named after another one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Naming {
    /// Hardly any other log has such a name: `app.log.1`, `old/app-20260101.log`.
    Certain,
    /// The options `extension` and `addextension` of logrotate give this name, but another log may have it: `app.1.log`.
    Likely,
}

/// The relation of a file to one original.
enum Relation {
    None,
    /// The original still has all bytes of the file.
    Contained,
    /// The original has lost its bytes, but its last position is not known yet.
    Unknown,
    /// The file is a copy, whose bytes before this position are delivered.
    Copy(Position),
}

/// The file that may be a copy.
struct Candidate<'a> {
    path: &'a Path,
    open: &'a mut Open,
    seen: Seen,
    created_ns: i64,
}

impl Tail {
    /// Returns true if the open file may be a copy, and is not read yet for that reason.
    pub(crate) fn waits_for_original(&self) -> bool {
        let wait = self.state.open().and_then(|open| open.copy_wait.as_ref());
        wait.is_some_and(|wait| !wait.is_over)
    }

    /// Returns true if the file has the name under which `renamecopy` copies it.
    pub(super) fn is_being_copied(&self, inode: u64) -> bool {
        leads_to(&while_copied(&self.claims.path), inode)
    }

    /// Gives a file of which nothing was offered the position of its original, or lets it wait for that.
    pub(super) fn look_for_original(&mut self, seen: Seen) -> io::Result<()> {
        let is_lingering = self.slot().is_some();
        let Some(open) = self.state.open_mut() else {
            return Ok(());
        };
        let own = open.follower.position();
        let is_unread = own.offset == 0 && own.intent.is_none();
        let is_plain = matches!(open.content, Content::Plain(_));
        if !is_unread || !is_plain || is_lingering || seen.size == 0 {
            open.copy_wait = None;
            return Ok(());
        }
        let path = &*self.claims.path;
        let is_named_after = |original: &Path| Naming::of(path, original).is_some();
        let originals = self.claims.originals(&open.head, is_named_after);
        let Some(position) = Candidate::new(path, open, seen, &originals).compare(originals) else {
            return Ok(());
        };
        tracing::info!(path = %path.display(), offset = position.offset, "a file is a rotated copy, and is read from the position of its original");
        let position = Position {
            identity: own.identity,
            last_ns: own.last_ns.max(position.last_ns),
            intent: None,
            ..position
        };
        open.follower = Follower::new(self.reading.limits, self.reading.encoding, position);
        open.follower.handle_head(&open.head);
        open.follower.handle_size(seen.size);
        open.compare_preceding()?;
        self.claims.note_content(&open.follower.position());
        self.is_reported = false;
        Ok(())
    }
}

impl<'a> Candidate<'a> {
    fn new(path: &'a Path, open: &'a mut Open, seen: Seen, originals: &[Original]) -> Self {
        // Hardly any file has an original, so the system call is saved.
        let created = originals.first().and_then(|_| open.content.created());
        Candidate {
            path,
            open,
            seen,
            created_ns: unix_ns(created.unwrap_or(seen.modified)),
        }
    }

    /// Returns the position of the original, if the file is a copy. Otherwise begins, continues or ends the wait.
    fn compare(mut self, mut originals: Vec<Original>) -> Option<Position> {
        originals.retain(|original| self.may_be_copy_of(original));
        originals.sort_by_key(|one| std::cmp::Reverse(one.end.map(|end| end.position.offset)));
        let (mut limit, mut contained_in) = (None, None);
        for original in originals.iter().take(ORIGINALS_MAX) {
            let wait = match self.relation(original).unwrap_or(Relation::None) {
                Relation::None => continue,
                // Another log may have this name, and its lines must not be late.
                Relation::Contained if !self.has_certain_name(original) => continue,
                Relation::Contained => {
                    contained_in = Some((original.inode, self.seen.size));
                    TRUNCATION_WAIT
                }
                Relation::Unknown => READER_WAIT,
                Relation::Copy(position) => {
                    self.open.copy_wait = None;
                    return Some(position);
                }
            };
            limit = limit.max(Some(wait));
        }
        match limit {
            Some(limit) => self.wait(limit, contained_in),
            None => self.open.copy_wait = None,
        }
        None
    }

    fn wait(&mut self, limit: Duration, contained_in: Option<(u64, u64)>) {
        let (now, size) = (Instant::now(), self.seen.size);
        let wait = self.open.copy_wait.get_or_insert_with(|| {
            Box::new(CopyWait {
                began: now,
                size: (size, now),
                contained_in,
                is_over: false,
            })
        });
        if wait.size.0 != size {
            wait.size = (size, now);
        }
        wait.contained_in = contained_in.or(wait.contained_in);
        wait.is_over |= now >= wait.size.1 + limit || now >= wait.began + WAITS_MAX * limit;
    }

    /// Checks the conditions that need no access to the disk.
    fn may_be_copy_of(&self, original: &Original) -> bool {
        // A copy is complete before its original ends.
        let written_ns = self.created_ns.max(unix_ns(self.seen.modified));
        let has_outlived = |end: End| written_ns > end.noticed_ns;
        original.inode != self.seen.identity.inode
            && !original.end.is_some_and(has_outlived)
            && (self.has_certain_name(original) || self.is_long_and_later(original))
    }

    fn has_certain_name(&self, original: &Original) -> bool {
        Naming::of(self.path, &original.path) == Some(Naming::Certain)
    }

    /// Returns true if equal bytes are hardly chance. Only a certain name together with a truncation needs no such proof.
    fn is_long_and_later(&self, original: &Original) -> bool {
        self.seen.size >= Fingerprint::BYTES_MAX as u64 && self.is_later_than(original)
    }

    /// Returns true if the file was created when the original had its first bytes already.
    fn is_later_than(&self, original: &Original) -> bool {
        self.created_ns.saturating_add(TICK_NS) >= original.since_ns
    }

    fn relation(&mut self, original: &Original) -> io::Result<Relation> {
        let mut opened = match Opened::open(&original.path, None) {
            Ok(opened) if opened.seen.identity.inode == original.inode => opened,
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => return self.relation_to_moved(original),
        };
        if has_content(&mut opened, original)? {
            if self.is_contained_in(&mut opened)? {
                return Ok(Relation::Contained);
            }
            // The original may have been truncated during the comparison.
            opened.head = opened.content.read_head()?;
            if original.fingerprint.matches(&opened.head) {
                return Ok(Relation::None);
            }
        }
        let Some(End { position, .. }) = original.end else {
            return Ok(Relation::Unknown);
        };
        if self.ends_before(original, &position) {
            return Ok(Relation::Copy(self.end(&position)));
        }
        let Open { content, head, .. } = &mut *self.open;
        let is_copy = content.holds(&self.seen, head, &position)?;
        Ok(if is_copy {
            Relation::Copy(position)
        } else {
            Relation::None
        })
    }

    /// Returns the relation to an original that is no longer at its path.
    fn relation_to_moved(&mut self, original: &Original) -> io::Result<Relation> {
        if !self.is_long_and_later(original) {
            return Ok(Relation::None);
        }
        let Some(End { position, .. }) = original.end else {
            return Ok(Relation::Unknown);
        };
        let Open { content, head, .. } = &mut *self.open;
        let is_copy = position.offset >= Fingerprint::BYTES_MAX as u64
            && content.holds(&self.seen, head, &position)?
            && !is_renamed(original);
        Ok(if is_copy {
            Relation::Copy(position)
        } else {
            Relation::None
        })
    }

    /// Returns true if the other file has the first and the last bytes of this one, at the same offsets.
    fn is_contained_in(&mut self, other: &mut Opened) -> io::Result<bool> {
        let size = self.seen.size;
        Ok(other.head.starts_with(&self.open.head)
            && self.open.content.read_before(size)? == other.content.read_before(size)?)
    }

    /// Returns true if the original was read beyond the end of this copy: it got lines before it was truncated.
    fn ends_before(&self, original: &Original, position: &Position) -> bool {
        let wait = self.open.copy_wait.as_ref();
        let was_contained =
            wait.is_some_and(|wait| wait.contained_in == Some((original.inode, self.seen.size)));
        // The copies of earlier and later content may have the same banner.
        let is_of_that_time =
            self.is_later_than(original) && unix_ns(self.seen.modified) <= position.last_ns;
        self.seen.size < position.offset
            && (was_contained || is_of_that_time && position.fingerprint.matches(&self.open.head))
    }

    /// Returns the position at the end of the file.
    fn end(&self, of_original: &Position) -> Position {
        let head = &self.open.head;
        let covered = self.seen.size.min(head.len() as u64) as usize;
        Position {
            fingerprint: Fingerprint::of(&head[..covered]),
            offset: self.seen.size,
            ..Position::beginning(self.seen.identity, of_original.last_ns)
        }
    }
}

/// Returns true if the file still has the bytes that were delivered of the original.
fn has_content(opened: &mut Opened, original: &Original) -> io::Result<bool> {
    match &original.end {
        Some(end) => Ok(!end.is_truncation && opened.holds(&end.position)?),
        None => Ok(original.fingerprint.matches(&opened.head)),
    }
}

/// Returns true if the original may still be in its folder, under another name.
fn is_renamed(original: &Original) -> bool {
    let place = [original.path.to_path_buf()];
    let Ok(files) = Listing::read(&place, original.inode).and_then(|listing| listing.files())
    else {
        return true;
    };
    let has_it = |path| has_content(&mut Opened::open(path, None)?, original);
    files
        .iter()
        .any(|file| file.inode == original.inode && has_it(&file.path).unwrap_or(true))
}

/// Returns the name that `renamecopy` gives to a log until it has copied it.
fn while_copied(path: &Path) -> PathBuf {
    path.with_added_extension("tmp")
}

fn unix_ns(time: SystemTime) -> i64 {
    let since = time.duration_since(SystemTime::UNIX_EPOCH);
    i64::try_from(since.unwrap_or_default().as_nanos()).unwrap_or(i64::MAX)
}

impl Naming {
    /// Returns `None` unless `path` has a rotated name of `original`, in the same folder or one below it.
    fn of(path: &Path, original: &Path) -> Option<Self> {
        let (name, of_original) = (path.file_name()?.to_str()?, original.file_name()?.to_str()?);
        let mut folders = path.ancestors().skip(1).take(2);
        if !folders.any(|folder| Some(folder) == original.parent()) {
            return None;
        }
        let is_certain =
            |name| RotatedName::parse(of_original, name).is_some_and(|name| name.is_certain());
        // The option `addextension` of logrotate adds a word, or keeps it at the end if the log has it already.
        let (stem, extension) = name.rsplit_once('.').unwrap_or((name, ""));
        if is_certain(name) || is_certain(stem) {
            return Some(Naming::Certain);
        }
        // logrotate gives each new copy the number 1.
        let stem = stem.strip_suffix(".1")?;
        (of_original.rsplit_once('.') == Some((stem, extension))).then_some(Naming::Likely)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_is_named_after_its_original() {
        let check = |path: &str, original: &str, expected| {
            let naming = Naming::of(Path::new(path), Path::new(original));
            assert_eq!(naming, expected, "{path} after {original}");
        };
        check("/a/app.log.1", "/a/app.log", Some(Naming::Certain));
        check(
            "/a/old/app-20260101.log",
            "/a/app.log",
            Some(Naming::Certain),
        );
        check("/a/syslog.1", "/a/syslog", Some(Naming::Certain));
        check("/a/app.log.1.old", "/a/app.log", Some(Naming::Certain));
        check(
            "/a/app.log-20260101.old",
            "/a/app.log",
            Some(Naming::Certain),
        );
        check("/a/app.1.log", "/a/app.log", Some(Naming::Likely));
        check("/a/app.2.log", "/a/app.1.log", None);
        check("/a/app.2.log", "/a/app.log", None);
        check("/a/app.x.log", "/a/app.log", None);
        check("/a/old/app.log", "/a/app.log", None);
        check("/b/app.log.1", "/a/app.log", None);
        check("/b/app.log", "/a/app.log", None);
        check("/a/app-2.log", "/a/app.log", None);
        check("/a/app.log.bak", "/a/app.log", None);
        check("/a/app.log", "/a/app.log", None);
        check("/a/app.log", "/a/app.log.1", None);
        check("/a/app.log.2", "/a/app.log.1", None);
        check("/a/job-10.log", "/a/job-1.log", None);
        check("/a/report-0102.log", "/a/report-0101.log", None);
    }
}
