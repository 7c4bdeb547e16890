//! The positions of one component in one file, `bookmarks.json`. The file has a version and a
//! checksum and is replaced atomically. Most saves only append what has changed (`changes.rs`).

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::io::{self, BufWriter, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize, Serializer};
use twox_hash::XxHash64;

use super::journal::path_hash;
use super::{Fingerprint, Identity, Intent, Noted, Position};
use alloy_component::files::text_to_path;
use alloy_system::storage;

mod changes;

/// The name of the file in the component's folder.
const FILE: &str = "bookmarks.json";

/// The format version that is written and read.
const VERSION: u32 = 1;

/// The position of a file that nobody follows here is kept for this time even if the file is gone,
/// because it may come back.
const KEPT: Duration = Duration::from_secs(7 * 24 * 3600);

/// The maximum number of positions from the journal that are kept although nobody follows their
/// files. It is half of the journal's slots, so that there is always room for files that are
/// followed.
const RECOVERED_MAX: usize = 1 << 17;

/// The position up to which one file is delivered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bookmark {
    /// The path at which the file was found.
    pub path: Arc<str>,
    /// The position up to which the file is delivered.
    pub position: Position,
    /// The time at which the file was last followed, in seconds since the Unix epoch.
    pub followed_s: u64,
}

/// The bookmarks by key. A snapshot shares them, so that a save of many files needs little memory.
type Files = BTreeMap<u64, Arc<Bookmark>>;

/// The positions of one component, by the keys of its targets.
#[derive(Debug, Default)]
pub struct Bookmarks {
    files: Files,
    /// Positions that the previous process wrote to the journal after its last save, for files that
    /// this process has not followed yet.
    recovered: BTreeMap<u64, Noted>,
    /// True if there was no file to load.
    is_new: bool,
    /// True if the component also saves the states of shared files, which then take priority.
    is_shared: bool,
    is_changed: bool,
    /// The keys that were set or removed since the last snapshot.
    changed: BTreeSet<u64>,
    /// The whole save to which changes can be appended. `None` means that the next save is a whole one.
    base: Option<Base>,
}

/// The last whole save of this process.
#[derive(Debug)]
struct Base {
    /// A random name, which the changes repeat.
    generation: String,
    /// The number of bookmarks and removed keys that were appended since.
    appended: usize,
}

/// The reason why existing bookmarks could not be loaded. The file is kept as
/// `bookmarks.json.damaged`. Files that have no other position are started as
/// `on_positions_file_error` says.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LoadError {
    /// The file can't be read.
    #[error("cannot read {FILE}: {0}")]
    Io(#[from] io::Error),
    /// The content is not what the agent wrote.
    #[error("{FILE} is damaged: {0}")]
    Damaged(String),
    /// The file was written by another version of the agent.
    #[error("{FILE} has version {0}, known is {VERSION}")]
    Version(u32),
}

impl Bookmarks {
    /// Reads the bookmarks in the folder. A missing file is not an error: there are no bookmarks
    /// yet.
    ///
    /// # Errors
    /// See [`LoadError`]; the agent continues without bookmarks.
    pub fn load(folder: &Path) -> Result<Self, LoadError> {
        let path = folder.join(FILE);
        let result = match fs::read(&path) {
            Ok(text) => parse(&text).map(|saved| saved.with_changes(folder)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Ok(Bookmarks {
                    is_new: true,
                    ..Bookmarks::default()
                });
            }
            Err(error) => Err(error.into()),
        };
        if result.is_err() {
            let effect =
                "saved positions are lost; on_positions_file_error decides where reading begins";
            storage::repair(&path, &[], effect);
        }
        let Saved {
            files, is_shared, ..
        } = result?;
        Ok(Bookmarks {
            files,
            is_shared,
            ..Bookmarks::default()
        })
    }

    /// Returns true if bookmarks were saved in that folder, readable or not. Blocks.
    pub fn exist(folder: &Path) -> bool {
        folder.join(FILE).exists()
    }

    /// Returns true if no bookmarks were ever saved here.
    pub fn is_new(&self) -> bool {
        self.is_new
    }

    /// Returns true if the last run saved bookmarks, but no states of shared files: it had no cluster, or was of a
    /// release without such states.
    pub(crate) fn were_saved_alone(&self) -> bool {
        !self.is_shared && !self.files.is_empty()
    }

    /// Notes for the next run whether this one saves the states of shared files.
    pub(crate) fn set_shared(&mut self, is_shared: bool) {
        self.is_changed |= self.is_shared != is_shared && !self.files.is_empty();
        self.is_shared = is_shared;
        self.base = None;
    }

    /// Adds the positions that the previous process wrote to the journal after its last save.
    ///
    /// The times of a file only grow, even when it is rotated or truncated, so they show which
    /// position is newer. If the journal is older than the bookmarks, it could no longer be
    /// written.
    pub(crate) fn recover(&mut self, noted: Vec<Noted>) {
        let is_news = |noted: &Noted| match self.files.get(&noted.key) {
            Some(saved) if path_hash(&saved.path) == noted.path_hash => {
                noted.position != saved.position && noted.position.last_ns >= saved.position.last_ns
            }
            _ => true,
        };
        let mut news: Vec<Noted> = noted.into_iter().filter(is_news).collect();
        news.sort_by_key(|noted| std::cmp::Reverse(noted.position.last_ns));
        news.truncate(RECOVERED_MAX);
        self.recovered = news.into_iter().map(|noted| (noted.key, noted)).collect();
    }

    /// Returns the positions that [`Bookmarks::recover`] added and that are not replaced yet.
    pub(crate) fn recovered(&self) -> impl ExactSizeIterator<Item = Noted> {
        self.recovered.values().copied()
    }

    /// Returns the position of that target, or else the newest position of that path: if only the
    /// labels have changed, the file is still the same.
    pub fn find(&self, key: u64, path: &str) -> Option<Position> {
        if let Some(own) = self.find_own(key, path) {
            return Some(own);
        }
        let hash = path_hash(path);
        let saved = self
            .files
            .values()
            .filter(|bookmark| *bookmark.path == *path);
        let noted = self
            .recovered
            .values()
            .filter(|noted| noted.path_hash == hash);
        let saved = saved.max_by_key(|bookmark| (bookmark.followed_s, bookmark.position.offset));
        newer(
            saved.map(|saved| &**saved),
            noted.max_by_key(|noted| noted.position.last_ns),
        )
    }

    /// Returns the position of that key, if it has that path.
    pub(crate) fn find_own(&self, key: u64, path: &str) -> Option<Position> {
        let saved = self.files.get(&key).filter(|own| *own.path == *path);
        let noted = self
            .recovered
            .get(&key)
            .filter(|own| own.path_hash == path_hash(path));
        newer(saved.map(|saved| &**saved), noted)
    }

    /// Iterates over all bookmarks with their keys.
    pub fn iter(&self) -> impl Iterator<Item = (u64, &Bookmark)> {
        self.files.iter().map(|(key, bookmark)| (*key, &**bookmark))
    }

    /// Sets the position of a file. The receivers must have accepted everything before it; the
    /// position is saved only after that data is durable.
    pub fn set(&mut self, key: u64, bookmark: Bookmark) {
        self.recovered.remove(&key);
        if self
            .files
            .get(&key)
            .is_none_or(|old| old.position != bookmark.position)
        {
            self.mark_changed(key);
        }
        match self.files.get_mut(&key).and_then(Arc::get_mut) {
            Some(old) => *old = bookmark,
            None => drop(self.files.insert(key, Arc::new(bookmark))),
        }
    }

    /// Removes the position of a target that another one has replaced.
    pub fn forget(&mut self, key: u64) {
        self.recovered.remove(&key);
        if self.files.remove(&key).is_some() {
            self.mark_changed(key);
        }
    }

    /// Removes the positions that [`Snapshot::obsolete`] has found, unless their files were followed since.
    pub(crate) fn forget_obsolete(&mut self, keys: &[u64], now_s: u64) {
        for key in keys {
            if self
                .files
                .get(key)
                .is_some_and(|bookmark| bookmark.is_old(now_s))
            {
                self.forget(*key);
            }
        }
    }

    fn mark_changed(&mut self, key: u64) {
        self.is_changed = true;
        // A whole save needs no list.
        if self.base.is_some() {
            self.changed.insert(key);
        }
    }

    /// Returns what has to be saved, if anything has changed since the last call. No position is dropped.
    ///
    /// The snapshot has only the changes, until these add up to as many as there are bookmarks. So on average a change
    /// is written twice, and the file of changes is never larger than the whole one.
    pub(crate) fn poll_changes(
        &mut self,
        followed: impl IntoIterator<Item = u64>,
        now_s: u64,
    ) -> Option<Snapshot> {
        if !self.is_changed {
            return None;
        }
        let has_room = |base: &&mut Base| base.appended + self.changed.len() < self.files.len();
        let Some(base) = self.base.as_mut().filter(has_room) else {
            self.mark_followed(followed, now_s);
            return Some(self.whole());
        };
        base.appended += self.changed.len();
        self.is_changed = false;
        let (mut files, mut removed) = (Files::new(), Vec::new());
        for key in std::mem::take(&mut self.changed) {
            match self.files.get(&key) {
                Some(bookmark) => drop(files.insert(key, Arc::clone(bookmark))),
                None => removed.push(key),
            }
        }
        Some(Snapshot {
            files,
            generation: base.generation.clone(),
            scope: Scope::Changes { removed },
        })
    }

    /// Makes the next snapshot a whole one, so that `bookmarks.json` alone has all positions.
    pub(crate) fn consolidate(&mut self) {
        self.is_changed |= self.base.take().is_some_and(|base| base.appended > 0);
    }

    fn mark_followed(&mut self, followed: impl IntoIterator<Item = u64>, now_s: u64) {
        for key in followed {
            if let Some(bookmark) = self.files.get_mut(&key) {
                Arc::make_mut(bookmark).followed_s = now_s;
            }
        }
    }

    fn whole(&mut self) -> Snapshot {
        let generation = hex(RandomState::new().hash_one(()));
        self.is_changed = false;
        self.changed.clear();
        self.base = Some(Base {
            generation: generation.clone(),
            appended: 0,
        });
        Snapshot {
            files: self.files.clone(),
            generation,
            scope: Scope::Whole {
                is_shared: self.is_shared,
            },
        }
    }

    /// Handles a snapshot that could not be saved: the next snapshot contains its positions too.
    pub(crate) fn handle_failed_save(&mut self) {
        self.is_changed = true;
        self.base = None;
    }
}

impl Bookmark {
    /// Returns true if nobody has followed the file for the time [`KEPT`].
    fn is_old(&self, now_s: u64) -> bool {
        self.followed_s.saturating_add(KEPT.as_secs()) <= now_s
    }
}

/// Returns the newer one of a saved position and a position from the journal.
fn newer(saved: Option<&Bookmark>, noted: Option<&Noted>) -> Option<Position> {
    let (saved, noted) = (
        saved.map(|saved| saved.position),
        noted.map(|noted| noted.position),
    );
    noted
        .filter(|noted| saved.is_none_or(|saved| saved.last_ns <= noted.last_ns))
        .or(saved)
}

/// Positions to save.
#[derive(Debug)]
pub(crate) struct Snapshot {
    files: Files,
    generation: String,
    scope: Scope,
}

/// The part of the bookmarks that a snapshot has.
#[derive(Debug)]
enum Scope {
    Whole { is_shared: bool },
    Changes { removed: Vec<u64> },
}

/// The content of `bookmarks.json`.
struct Saved {
    files: Files,
    /// True if the states of shared files were saved, too.
    is_shared: bool,
    /// `None` if the agent that wrote the file appends no changes.
    generation: Option<String>,
}

impl Saved {
    fn with_changes(mut self, folder: &Path) -> Self {
        if let Some(generation) = &self.generation {
            changes::apply(folder, generation, &mut self.files);
        }
        self
    }
}

impl Snapshot {
    /// Saves the positions. After a crash at any point there are either the old ones or the new
    /// ones. Blocks.
    ///
    /// # Errors
    /// Fails if the system reports an error; the old file is then unchanged.
    pub(crate) fn save(&self, folder: &Path) -> io::Result<()> {
        let is_shared = match &self.scope {
            Scope::Whole { is_shared } => *is_shared,
            Scope::Changes { removed } => {
                return changes::append(folder, &self.generation, &self.files, removed);
            }
        };
        let files = Entries(&self.files);
        let document = Document {
            version: VERSION,
            checksum: checksum(&files),
            generation: Some(self.generation.clone()),
            shared: is_shared,
            files,
        };
        storage::replace(&folder.join(FILE), |file| {
            let mut file = BufWriter::new(file);
            serde_json::to_writer_pretty(&mut file, &document)?;
            file.flush()
        })?;
        changes::remove(folder)
    }

    /// Returns the keys that nobody has followed for a week, and whose file is gone or was followed under other labels
    /// all that time. Blocks.
    pub(crate) fn obsolete(&self, now_s: u64) -> Vec<u64> {
        let old: Vec<_> = self
            .files
            .iter()
            .filter(|(_, bookmark)| bookmark.is_old(now_s))
            .collect();
        if old.is_empty() {
            return Vec::new();
        }
        let mut last_followed_s: BTreeMap<&str, u64> = BTreeMap::new();
        for bookmark in self.files.values() {
            let last_s = last_followed_s.entry(&bookmark.path).or_default();
            *last_s = bookmark.followed_s.max(*last_s);
        }
        let is_obsolete = |bookmark: &Bookmark| {
            let is_replaced = bookmark.is_old(last_followed_s[&*bookmark.path]);
            is_replaced || matches!(fs::exists(text_to_path(&bookmark.path)), Ok(false))
        };
        old.into_iter()
            .filter(|(_, bookmark)| is_obsolete(bookmark))
            .map(|(key, _)| *key)
            .collect()
    }
}

#[derive(Serialize, Deserialize)]
struct Document<F> {
    version: u32,
    checksum: String,
    #[serde(default)]
    generation: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    shared: bool,
    files: F,
}

/// The files of a snapshot. They are serialized one by one, because there may be a hundred
/// thousand.
struct Entries<'a>(&'a Files);

impl Serialize for Entries<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(
            self.0
                .iter()
                .map(|(key, bookmark)| Entry::of(*key, bookmark)),
        )
    }
}

#[derive(Serialize, Deserialize)]
struct Entry<'a> {
    key: String,
    path: Cow<'a, str>,
    /// The device, or the hash of the bytes before the offset: see
    /// [`Position::device_or_preceding`].
    device: u64,
    inode: u64,
    fingerprint: String,
    fingerprint_bytes: u32,
    offset: u64,
    last_ns: i64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    intent: Option<(u64, i64)>,
    followed_s: u64,
}

fn parse(text: &[u8]) -> Result<Saved, LoadError> {
    #[derive(Deserialize)]
    struct Head {
        version: u32,
    }
    let damaged = |error: serde_json::Error| LoadError::Damaged(error.to_string());
    let Head { version } = serde_json::from_slice(text).map_err(damaged)?;
    if version != VERSION {
        return Err(LoadError::Version(version));
    }
    let document: Document<Vec<Entry<'_>>> = serde_json::from_slice(text).map_err(damaged)?;
    if document.checksum != checksum(&document.files) {
        return Err(LoadError::Damaged("the checksum is wrong".to_owned()));
    }
    let unsound = || LoadError::Damaged("a position is invalid".to_owned());
    let files = document
        .files
        .into_iter()
        .map(|entry| entry.bookmark().ok_or_else(unsound));
    Ok(Saved {
        files: files.collect::<Result<_, _>>()?,
        is_shared: document.shared,
        generation: document.generation,
    })
}

/// Computes the checksum of the files as they are written without white space, so that tools may
/// reformat the text.
fn checksum(files: &impl Serialize) -> String {
    struct Hashed(XxHash64);
    impl Write for Hashed {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.write(bytes);
            Ok(bytes.len())
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }
    let mut hashed = Hashed(XxHash64::with_seed(0));
    serde_json::to_writer(&mut hashed, files).expect("numbers and text are always JSON");
    hex(hashed.0.finish())
}

/// Formats a key or a hash as text, because many JSON tools round large numbers.
fn hex(number: u64) -> String {
    format!("{number:016x}")
}

impl<'a> Entry<'a> {
    fn of(key: u64, bookmark: &'a Bookmark) -> Self {
        let position = bookmark.position;
        Entry {
            key: hex(key),
            path: Cow::Borrowed(&bookmark.path),
            device: position.device_or_preceding(),
            inode: position.identity.inode,
            fingerprint: hex(position.fingerprint.hash),
            fingerprint_bytes: position.fingerprint.bytes,
            offset: position.offset,
            last_ns: position.last_ns,
            intent: position.intent.map(|intent| (intent.to, intent.base_ns)),
            followed_s: bookmark.followed_s,
        }
    }

    fn bookmark(self) -> Option<(u64, Arc<Bookmark>)> {
        let key = u64::from_str_radix(&self.key, 16).ok()?;
        let hash = u64::from_str_radix(&self.fingerprint, 16).ok()?;
        let position = Position {
            identity: Identity {
                device: 0,
                inode: self.inode,
            },
            fingerprint: Fingerprint {
                hash,
                bytes: self.fingerprint_bytes,
            },
            preceding: None,
            offset: self.offset,
            last_ns: self.last_ns,
            intent: self.intent.map(|(to, base_ns)| Intent { to, base_ns }),
        };
        let position = position.with_device_or_preceding(self.device);
        let bookmark = Bookmark {
            path: self.path.into(),
            position,
            followed_s: self.followed_s,
        };
        position.is_sound().then(|| (key, Arc::new(bookmark)))
    }
}

#[cfg(test)]
mod tests;
