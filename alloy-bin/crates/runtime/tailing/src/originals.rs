//! The part of the ledger that finds files by their first bytes. A file without a position may be a copy of one of them.
//!
//! A file is listed while a tail reads it, and for a while after its content has ended: it was truncated, or is no
//! longer at its path.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;

use super::{Fingerprint, Position};

/// The time for which ended content is listed at least. A glob finds its copy long before.
const ENDED_KEPT_NS: i64 = 3600 * 1_000_000_000;

/// Old entries are removed when the ended ones have doubled, but not below the first number. With the second, all are
/// removed: 2^17 entries take about 25 MiB.
const ENDED: RangeInclusive<usize> = 4096..=1 << 17;

/// The most files with the same first bytes that are compared with a new file. Without a limit, thousands of files with
/// one banner would take quadratic time. Beyond it, a copy may be read again.
const ALIKE_MAX: usize = 128;

/// The most lines at whose ends a fingerprint is looked for.
const LINES_MAX: usize = 128;

/// The stream, the hash of a fingerprint, and the inode.
pub(super) type Key = (u64, u64, u64);

/// The files of which lines were delivered.
#[derive(Debug, Default)]
pub(super) struct Originals {
    read: BTreeMap<Key, Known>,
    ended: BTreeMap<Key, (Known, Box<End>)>,
    /// The number of ended entries after old ones were last removed.
    ended_kept: usize,
}

#[derive(Debug)]
struct Known {
    path: Arc<Path>,
    since_ns: i64,
}

/// The end of the content of a file.
#[derive(Debug, Clone, Copy)]
pub(super) struct End {
    /// The position up to which the content was delivered.
    pub(super) position: Position,
    /// The time at which the end was noticed.
    pub(super) noticed_ns: i64,
    /// True if the file was seen truncated. Whatever it has now is other content.
    pub(super) is_truncation: bool,
}

impl End {
    /// Returns an end that is noticed now, for any reason.
    pub(super) fn now(position: Position) -> Self {
        End {
            position,
            noticed_ns: alloy_system::now_ns(),
            is_truncation: false,
        }
    }
}

/// A file that begins like another one.
#[derive(Debug)]
pub(super) struct Original {
    /// The path under which the file was read.
    pub(super) path: Arc<Path>,
    pub(super) inode: u64,
    /// The first bytes that both files have.
    pub(super) fingerprint: Fingerprint,
    /// A time at which the file had these bytes already.
    pub(super) since_ns: i64,
    /// `None` until the tail has noticed an end.
    pub(super) end: Option<End>,
}

impl Originals {
    /// Lists a file that is being read.
    pub(super) fn begin(&mut self, key: Key, path: &Arc<Path>, position: &Position, now_ns: i64) {
        let continues = |(_, end): &(Known, Box<End>)| {
            (end.position.offset, end.position.last_ns) == (position.offset, position.last_ns)
        };
        if self.ended.get(&key).is_some_and(continues) {
            self.ended.remove(&key);
        }
        self.read.insert(key, Known::new(path, position, now_ns));
    }

    /// Notes that the content of a file has ended. If that is known, only the position changes.
    pub(super) fn end(&mut self, key: Key, path: &Arc<Path>, end: End) {
        let (position, now_ns) = (end.position, end.noticed_ns);
        let known = self.read.remove(&key);
        if let (None, Some((_, before))) = (&known, self.ended.get_mut(&key)) {
            before.position = position;
            return;
        }
        if self.ended.len() >= (2 * self.ended_kept).clamp(*ENDED.start(), *ENDED.end()) {
            self.remove_old(now_ns);
        }
        let known = known.unwrap_or_else(|| Known::new(path, &position, now_ns));
        self.ended.insert(key, (known, Box::new(end)));
    }

    /// Returns the files of the stream that have one of these fingerprints, and a path that `is_wanted`.
    pub(super) fn find(
        &self,
        stream: u64,
        fingerprints: &[Fingerprint],
        is_wanted: impl Fn(&Path) -> bool,
    ) -> Vec<Original> {
        let mut found = Vec::new();
        for fingerprint in fingerprints {
            let keys = (stream, fingerprint.hash, 0)..=(stream, fingerprint.hash, u64::MAX);
            let ended = self.ended.range(keys.clone()).take(ALIKE_MAX);
            let ended = ended.map(|(key, (known, end))| (key, known, Some(&**end)));
            let read = self.read.range(keys).take(ALIKE_MAX);
            let read = read.map(|(key, known)| (key, known, None));
            for ((_, _, inode), known, end) in ended.chain(read) {
                if is_wanted(&known.path) {
                    found.push(Original {
                        path: Arc::clone(&known.path),
                        inode: *inode,
                        fingerprint: *fingerprint,
                        since_ns: known.since_ns,
                        end: end.copied(),
                    });
                }
            }
        }
        found
    }

    fn remove_old(&mut self, now_ns: i64) {
        self.ended
            .retain(|_, (_, end)| now_ns.saturating_sub(end.noticed_ns) < ENDED_KEPT_NS);
        if self.ended.len() >= *ENDED.end() {
            self.ended.clear();
        }
        self.ended_kept = self.ended.len();
    }
}

impl Known {
    fn new(path: &Arc<Path>, position: &Position, now_ns: i64) -> Self {
        Known {
            path: Arc::clone(path),
            since_ns: Some(position.last_ns)
                .filter(|ns| *ns > 0)
                .unwrap_or(now_ns),
        }
    }
}

/// Returns the fingerprints that positions can have in a file that begins with `head`.
pub(super) fn fingerprints(head: &[u8]) -> Vec<Fingerprint> {
    // In UTF-16 LE, a NUL byte follows the line feed.
    let line_end = |at: usize| at + 1 + usize::from(head.get(at + 1) == Some(&0));
    memchr::memchr_iter(b'\n', head)
        .map(line_end)
        .filter(|end| *end < head.len())
        .take(LINES_MAX)
        .chain([head.len()])
        .map(|end| Fingerprint::of(&head[..end]))
        .collect()
}
