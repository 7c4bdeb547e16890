//! A record of which tail reads which file. It prevents that a rotated file is read a second time
//! under its new name if a target's glob (`*.log*`) matches that name too.

use std::collections::BTreeMap;
use std::hash::Hasher;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::SystemTime;

use super::Position;
use alloy_component::files::text_to_path;
use alloy_formats::telemetry::Labels;

/// The maximum number of files that are remembered although nobody reads them any more. A rotated
/// file is looked for soon or never.
const LEFT_MAX: usize = 4096;

/// The maximum number of rotated files that linger at once. Each has a descriptor, and is checked every second.
const LINGERING_MAX: usize = 1024;

/// The files of one component. Files of different streams are independent: two targets with the
/// same path and different labels both get all lines.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    files: Mutex<BTreeMap<Key, Entry>>,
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

/// The stream and the inode.
type Key = (u64, u64);

#[derive(Debug)]
struct Entry {
    reader: Arc<Path>,
    /// The position up to which the file was read when its reader left it; `None` while it is being
    /// read. It is boxed because only a few of thousands of files have one.
    left_at: Option<Box<Position>>,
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
        let key = (self.stream, inode);
        let reader = self.lock().get(&key).map(|entry| entry.reader.clone());
        // The lock is not held during this call, because it looks at the disk.
        if reader.is_some_and(|reader| reader != self.path && is_still_there(&reader)) {
            return Claim::Granted;
        }
        let mut files = self.lock();
        let other = files.get(&key).filter(|entry| entry.reader != self.path);
        let claim = match other.map(|entry| entry.left_at.as_deref()) {
            Some(None) => return Claim::Held,
            Some(Some(position)) => Claim::ReadTo(*position),
            None => Claim::Granted,
        };
        files.insert(key, self.reading());
        claim
    }

    /// Asks for a file that this path has left. Returns false if the tail of another path has had it since.
    pub(super) fn claim_again(&self, inode: u64) -> bool {
        let mut files = self.lock();
        let entry = files
            .entry((self.stream, inode))
            .or_insert_with(|| self.reading());
        let is_own = entry.reader == self.path;
        if is_own {
            entry.left_at = None;
        }
        is_own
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
        }
    }

    /// Returns true if the tail of another path reads the file with this inode and these first bytes, or has read some
    /// of it.
    pub(super) fn is_read_elsewhere(&self, inode: u64, head: &[u8]) -> bool {
        let files = self.lock();
        let Some(entry) = files.get(&(self.stream, inode)) else {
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
    /// already asked for the file.
    pub(super) fn remember(&self, position: Position) {
        let entry = || Entry {
            reader: self.path.clone(),
            left_at: Some(Box::new(position)),
        };
        self.lock()
            .entry((self.stream, position.identity.inode))
            .or_insert_with(entry);
    }

    /// Records that this tail no longer reads the file.
    pub(super) fn leave(&self, position: Position) {
        let mut files = self.lock();
        let key = (self.stream, position.identity.inode);
        if let Some(entry) = files
            .get_mut(&key)
            .filter(|entry| entry.reader == self.path)
        {
            entry.left_at = Some(Box::new(position));
        }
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
