//! The table of a component's files, in which paths are only names. It says which tail reads a file, and how far the
//! file was read. So neither a rotated file nor a copy is read a second time if a glob (`*.log*`) matches its name too.

use std::collections::BTreeMap;
use std::fs::File;
use std::hash::Hasher;
use std::num::NonZeroU64;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::SystemTime;

use super::Position;
use super::given_up::GivenUp;
use super::originals::{self, End, Original, Originals};
use alloy_component::files::text_to_path;
use alloy_formats::telemetry::Labels;
use alloy_system::now_ns;

pub(crate) mod members;

/// The maximum number of files that are remembered although nobody reads them any more. A rotated
/// file is looked for soon or never.
const LEFT_MAX: usize = 4096;

/// The maximum number of rotated files that linger at once. Each has a descriptor, and is checked every second.
pub(super) const LINGERING_MAX: usize = 1024;

/// The files of one component. Files of different streams are independent: two targets with the
/// same path and different labels both get all lines.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    files: Mutex<BTreeMap<Key, Entry>>,
    /// An index of `files` by their first bytes. This lock is taken after that of `files`.
    originals: Mutex<Originals>,
    /// True if the members of a cluster share the files. Another member may have to read the lines of an original
    /// again in its copy, so a copy does not get the position.
    is_shared: AtomicBool,
    given_up: Mutex<GivenUp>,
    /// The positions of an earlier run whose paths were no targets at the start, by inode.
    former: Mutex<BTreeMap<u64, Former>>,
    /// Files that were created after this time have no old lines to leave out.
    new_since: OnceLock<SystemTime>,
    /// The number of rotated files that linger.
    lingering: AtomicUsize,
}

/// The right of a rotated file to linger.
#[derive(Debug)]
pub(super) struct Seat(Arc<Ledger>);

impl Drop for Seat {
    fn drop(&mut self) {
        self.0.lingering.fetch_sub(1, Relaxed);
    }
}

/// A position of an earlier run. Its file may have another name now.
#[derive(Debug, Clone)]
pub(super) struct Former {
    /// The path as text.
    pub(super) path: Arc<str>,
    pub(super) position: Position,
}

impl Ledger {
    /// Sets the time after which created files are new. Only the first call counts.
    pub(super) fn set_new_since(&self, time: SystemTime) {
        self.new_since.get_or_init(|| time);
    }

    /// Notes that the members of a cluster share the files.
    pub(super) fn set_shared(&self) {
        self.is_shared.store(true, Relaxed);
    }

    /// Returns the files that were given up.
    pub(super) fn given_up(&self) -> MutexGuard<'_, GivenUp> {
        lock(&self.given_up)
    }

    /// Warns of lines in the files that were given up. Blocks.
    pub(super) fn check_given_up(&self) {
        let mut checked = std::mem::take(&mut *self.given_up());
        checked.check(|file| {
            let files = lock(&self.files);
            let Some(entry) = files.get(&(file.inode, file.stream)) else {
                return true;
            };
            if let Some(left_at) = &entry.left_at {
                file.offset = file.offset.max(left_at.offset);
            }
            entry.left_at.is_some()
        });
        self.given_up().prepend(checked);
    }

    /// Remembers a position of an earlier run, unless a later one is known for its inode.
    pub(super) fn add_former(&self, former: Former) {
        let mut all = lock(&self.former);
        let inode = former.position.identity.inode;
        let is_later = |known: &Former| known.position.last_ns > former.position.last_ns;
        if !all.get(&inode).is_some_and(is_later) {
            all.insert(inode, former);
        }
    }
}

/// Entries are never left half changed, so a poisoned lock does no harm.
fn lock<T>(entries: &Mutex<T>) -> MutexGuard<'_, T> {
    entries.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The inode and the stream.
type Key = (u64, u64);

#[derive(Debug)]
struct Entry {
    reader: Arc<Path>,
    /// The position up to which the file was read when its reader left it; `None` while it is being
    /// read. It is boxed because only a few of thousands of files have one.
    left_at: Option<Box<Position>>,
    /// The time of creation, if the file was opened in this run. It tells the file from a later one with its inode.
    birth: Option<NonZeroU64>,
    /// The hash under which the file is among the originals that are being read.
    content: Option<NonZeroU64>,
    /// True if the tail of another path has asked for the file while it was being read.
    is_wanted: bool,
    /// True if another member has asked for the file after it was left, and reads on there.
    is_taken: bool,
}

/// The access of one tail to the ledger.
#[derive(Debug, Clone)]
pub(super) struct Claims {
    ledger: Arc<Ledger>,
    stream: u64,
    pub(super) path: Arc<Path>,
}

/// The answer to a tail that asks for a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Claim {
    /// The tail may read the file: no other tail has read it.
    Granted,
    /// Another tail has read the file up to this position, under the name that the file had then.
    ReadTo(Position),
    /// Another tail is reading the file, although the file has another name now.
    Held,
}

impl Claims {
    /// Creates the access for a tail of that path whose lines get these labels.
    pub(super) fn new(ledger: Arc<Ledger>, labels: &Labels, path: &Arc<Path>) -> Self {
        let mut hasher = twox_hash::XxHash64::with_seed(0);
        for (name, value) in labels.iter().filter(|(name, _)| *name != "filename") {
            hasher.write(name.as_bytes());
            hasher.write(&[0xff]);
            hasher.write(value.as_bytes());
            hasher.write(&[0xff]);
        }
        Claims {
            ledger,
            stream: hasher.finish(),
            path: Arc::clone(path),
        }
    }

    /// Asks for a file. `is_still_there` returns true if a path still leads to the file: a file
    /// with two names is not a rotated one, and is read under both names.
    pub(super) fn claim(&self, inode: u64, is_still_there: impl Fn(&Path) -> bool) -> Claim {
        let key = (inode, self.stream);
        let reader = self.lock().get(&key).map(|entry| entry.reader.clone());
        // The lock is not held during this call, because it looks at the disk.
        if reader.is_some_and(|reader| reader != self.path && is_still_there(&reader)) {
            return Claim::Granted;
        }
        let mut files = self.lock();
        let entry = files.entry(key).or_insert_with(|| self.reading());
        if entry.reader == self.path {
            (entry.left_at, entry.is_wanted, entry.is_taken) = (None, false, false);
            return Claim::Granted;
        }
        let Some(position) = entry.left_at.take() else {
            entry.is_wanted = true;
            return Claim::Held;
        };
        *entry = self.reading();
        Claim::ReadTo(*position)
    }

    /// Returns true if the tail of another path waits for the file, or reads it for another stream.
    pub(super) fn is_wanted(&self, inode: u64) -> bool {
        let files = self.lock();
        files
            .range((inode, 0)..=(inode, u64::MAX))
            .any(|(_, entry)| {
                entry.left_at.is_none() && (entry.is_wanted || entry.reader != self.path)
            })
    }

    /// Returns true if the tail of another path reads the file now.
    pub(super) fn is_held(&self, inode: u64) -> bool {
        let files = self.lock();
        let entry = files.get(&(inode, self.stream));
        entry.is_some_and(|entry| entry.reader != self.path && entry.left_at.is_none())
    }

    /// Returns the time of creation of the file that had this inode when a tail last opened it.
    pub(super) fn birth(&self, inode: u64) -> Option<NonZeroU64> {
        self.lock().get(&(inode, self.stream))?.birth
    }

    /// Notes the time of creation of the file that this tail has opened.
    pub(super) fn note_birth(&self, inode: u64, birth: Option<NonZeroU64>) {
        if let Some(entry) = self.lock().get_mut(&(inode, self.stream)) {
            entry.birth = birth;
        }
    }

    /// Lists the file that this tail reads by its content, once some of that is delivered.
    pub(super) fn note_content(&self, position: &Position) {
        if !self.has_content(position) {
            return;
        }
        let (inode, hash) = (position.identity.inode, position.fingerprint.hash);
        if let Some(entry) = self.lock().get_mut(&(inode, self.stream))
            && entry.reader == self.path
            && entry.content.is_none()
        {
            entry.content = NonZeroU64::new(hash);
            let key = (self.stream, hash, inode);
            lock(&self.ledger.originals).begin(key, &self.path, position, now_ns());
        }
    }

    /// Notes that the file is no longer at the path, and is delivered up to this position.
    pub(super) fn note_end(&self, position: Position) {
        if let Some(entry) = self.lock().get_mut(&(position.identity.inode, self.stream))
            && entry.reader == self.path
            && entry.content.is_some()
        {
            self.end_content(entry, End::now(position));
        }
    }

    fn end_content(&self, entry: &mut Entry, end: End) {
        let position = end.position;
        let listed = entry.content.take();
        if listed.is_some() || self.has_content(&position) {
            let hash = listed.map_or(position.fingerprint.hash, NonZeroU64::get);
            let key = (self.stream, hash, position.identity.inode);
            lock(&self.ledger.originals).end(key, &self.path, end);
        }
    }

    fn has_content(&self, position: &Position) -> bool {
        position.offset > 0 && !self.is_shared()
    }

    /// Returns the files of this stream that begin like one with these first bytes, and whose path `is_wanted`.
    pub(super) fn originals(
        &self,
        head: &[u8],
        is_wanted: impl Fn(&Path) -> bool,
    ) -> Vec<Original> {
        let fingerprints = originals::fingerprints(head);
        lock(&self.ledger.originals).find(self.stream, &fingerprints, is_wanted)
    }

    /// Notes that the bytes of a rotated file after this offset will not be read.
    pub(super) fn give_up(&self, inode: u64, offset: u64, file: File) {
        self.ledger.given_up().add(self.stream, inode, offset, file);
    }

    /// Asks for a file that this path has left. Returns false if the tail of another path has had it since.
    pub(super) fn claim_again(&self, inode: u64) -> bool {
        let mut files = self.lock();
        let entry = files
            .entry((inode, self.stream))
            .or_insert_with(|| self.reading());
        let is_own = entry.reader == self.path && !entry.is_taken;
        if is_own {
            entry.left_at = None;
        }
        is_own
    }

    /// Returns true if the members of a cluster share the files.
    pub(super) fn is_shared(&self) -> bool {
        self.ledger.is_shared.load(Relaxed)
    }

    /// Returns a seat, unless too many files linger.
    pub(super) fn take_seat(&self) -> Option<Seat> {
        let taken = self.ledger.lingering.fetch_add(1, Relaxed);
        let seat = Seat(Arc::clone(&self.ledger));
        (taken < LINGERING_MAX).then_some(seat)
    }

    fn reading(&self) -> Entry {
        Entry {
            reader: self.path.clone(),
            left_at: None,
            birth: None,
            content: None,
            is_wanted: false,
            is_taken: false,
        }
    }

    /// Returns true if the tail of another path reads the file with this inode and these first bytes, or has read some
    /// of it.
    pub(super) fn is_read_elsewhere(&self, inode: u64, head: &[u8]) -> bool {
        let files = self.lock();
        let Some(entry) = files.get(&(inode, self.stream)) else {
            return false;
        };
        let has_read = |left_at: &Position| left_at.offset > 0 && left_at.fingerprint.matches(head);
        entry.reader != self.path && entry.left_at.as_deref().is_none_or(has_read)
    }

    /// Returns true if a file that was created at this time is new.
    pub(super) fn is_new(&self, created: SystemTime) -> bool {
        self.ledger
            .new_since
            .get()
            .is_some_and(|since| created > *since)
    }

    /// Returns the position that an earlier run had in the file with this inode, under another path.
    pub(super) fn former(&self, inode: u64) -> Option<Former> {
        let mut all = lock(&self.ledger.former);
        let former = all.get(&inode)?;
        if text_to_path(&former.path) == *self.path {
            // The path has become a target after all.
            all.remove(&inode);
            return None;
        }
        Some(former.clone())
    }

    /// Remembers that the file was read up to this position under this path, unless a tail has
    /// already asked for the file, or another path has a position behind its beginning.
    pub(super) fn remember(&self, position: Position) {
        let (mut files, key) = (self.lock(), (position.identity.inode, self.stream));
        // The tail of an original may have been in the copy, while that of the copy was still at its beginning.
        let is_unread = |entry: &Entry| entry.left_at.as_ref().is_some_and(|at| at.offset == 0);
        if files.get(&key).is_none_or(is_unread) {
            let mut entry = self.reading();
            self.end_content(&mut entry, End::now(position));
            entry.left_at = Some(Box::new(position));
            files.insert(key, entry);
        }
    }

    /// Records that this tail no longer reads the file, unless that is known.
    pub(super) fn leave_gone(&self, position: Position) {
        let key = (position.identity.inode, self.stream);
        let is_read = self
            .lock()
            .get(&key)
            .is_some_and(|entry| entry.left_at.is_none());
        if is_read {
            self.leave(position);
        }
    }

    /// Records that the file was truncated when it was delivered up to this position.
    pub(super) fn leave_truncated(&self, position: Position) {
        self.leave_at(End {
            is_truncation: true,
            ..End::now(position)
        });
    }

    /// Records that this tail no longer reads the file.
    pub(super) fn leave(&self, position: Position) {
        self.leave_at(End::now(position));
    }

    fn leave_at(&self, end: End) {
        let position = end.position;
        let mut files = self.lock();
        let key = (position.identity.inode, self.stream);
        let Some(entry) = files
            .get_mut(&key)
            .filter(|entry| entry.reader == self.path)
        else {
            return;
        };
        if entry.left_at.as_deref() == Some(&position) {
            return;
        }
        self.end_content(entry, end);
        entry.left_at = Some(Box::new(position));
        if files.len() > LEFT_MAX
            && files
                .values()
                .filter(|entry| entry.left_at.is_some())
                .count()
                > LEFT_MAX
        {
            files.retain(|other, entry| entry.left_at.is_none() || *other == key);
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Key, Entry>> {
        lock(&self.ledger.files)
    }
}
