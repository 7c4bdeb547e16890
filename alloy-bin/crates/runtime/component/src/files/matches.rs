//! [`Matches`]: the files of a list of globs that changes. Only the globs that are new in it are compiled and searched.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::hash::{Hash as _, Hasher as _};
use std::sync::Arc;
use std::time::{Duration, Instant};

use twox_hash::XxHash64;

use super::folder_watches::{FolderHints, FolderWatches, WatchedFolders};
use super::globs::{Age, PATH, pattern_of};
use super::listing::Listings;
use super::paths::Troubles;
use super::{Pattern, PatternError, path_to_text};
use crate::{Derived, SharedTarget};

/// The globs that a search covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// Every glob of the list.
    All,
    /// The globs that were not in the last list. The others keep their files.
    New,
}

/// The files that were found, each with a value that was made for it.
pub struct Matches<T> {
    globs: Derived<Searched>,
    files: Files<T>,
    /// The limit of the last search; `None` before the first one.
    ignore_older_than: Option<Duration>,
    folders: WatchedFolders,
}

/// One glob, with the result of its last search.
struct Searched {
    pattern: Result<Pattern, Box<PatternError>>,
    /// A hash of the labels that its files get, apart from their paths.
    labels: u64,
    is_new: bool,
    paths: Box<[Arc<str>]>,
    has_match: bool,
    unreadable: Vec<String>,
}

struct Files<T> {
    /// The values by path and labels, each with the number of globs that have found it.
    all: BTreeMap<(Arc<str>, u64), (T, usize)>,
    make: fn(&SharedTarget, &Arc<str>) -> T,
    has_changed: bool,
}

impl<T> Matches<T> {
    /// Creates an empty list. `make` is called once for each file, with the target of its glob and its path.
    pub fn new(make: fn(&SharedTarget, &Arc<str>) -> T, watches: Arc<FolderWatches>) -> Self {
        Matches {
            globs: Derived::default(),
            files: Files {
                all: BTreeMap::new(),
                make,
                has_changed: true,
            },
            ignore_older_than: None,
            folders: WatchedFolders::new(watches),
        }
    }

    /// Returns the hints that a search of all globs may find new files.
    pub fn hints(&self) -> FolderHints {
        self.folders.hints()
    }

    /// Takes the present globs and searches for files, as [`find`](super::find) does. Returns true after the first
    /// search, and if the files have changed. Blocks.
    pub fn search<'a>(
        &mut self,
        globs: impl Iterator<Item = &'a SharedTarget>,
        ignore_older_than: Duration,
        scope: Scope,
    ) -> bool {
        let limit_before = self.ignore_older_than.replace(ignore_older_than);
        let is_whole = scope == Scope::All || limit_before != Some(ignore_older_than);
        let objects = globs.map(SharedTarget::object);
        let gone = self.globs.update(objects, Searched::new);
        let began = Instant::now();
        if is_whole {
            self.folders.begin_whole_search();
        }
        let mut listings = Listings::watching(&self.folders);
        let mut troubles = Troubles::default();
        let age = Age::new(ignore_older_than);
        for (target, glob) in self.globs.entries_mut() {
            if std::mem::take(&mut glob.is_new) || is_whole {
                glob.search(target, &mut listings, age, &mut self.files);
            }
            if let Ok(pattern) = &glob.pattern {
                troubles.add(pattern, glob.has_match, &glob.unreadable);
            }
        }
        troubles.report();
        // This comes last, so that a file keeps its value if its glob is replaced by an equal one.
        for glob in gone {
            self.files.release(glob.paths, glob.labels);
        }
        if is_whole {
            self.folders.end_whole_search(began.elapsed());
        }
        std::mem::take(&mut self.files.has_changed)
    }

    /// Returns the files, sorted by path. A path comes once for each set of labels.
    pub fn files(&self) -> impl Iterator<Item = (&Arc<str>, &T)> {
        let all = self.files.all.iter();
        all.map(|((path, _), (value, _))| (path, value))
    }

    /// Returns the targets whose globs are wrong.
    pub fn invalid(&self) -> impl Iterator<Item = (&SharedTarget, &PatternError)> {
        let entries = self.globs.entries().iter();
        entries.filter_map(|(target, glob)| Some((target, &**glob.pattern.as_ref().err()?)))
    }
}

impl Searched {
    fn new(target: &SharedTarget) -> Self {
        target.read(|pairs| {
            let mut hasher = XxHash64::with_seed(0);
            for pair in pairs.iter().filter(|(name, _)| *name != PATH) {
                pair.hash(&mut hasher);
            }
            Searched {
                pattern: pattern_of(pairs).map_err(Box::new),
                labels: hasher.finish(),
                is_new: true,
                paths: Box::default(),
                has_match: false,
                unreadable: Vec::new(),
            }
        })
    }

    fn search<T>(
        &mut self,
        target: &SharedTarget,
        listings: &mut Listings<'_>,
        age: Age,
        files: &mut Files<T>,
    ) {
        let Ok(pattern) = &self.pattern else {
            return;
        };
        let mut found = pattern.walk(listings);
        (self.has_match, self.unreadable) = (!found.files.is_empty(), found.unreadable);
        found.files.retain(|path| age.allows(path));
        let texts = found.files.iter().map(|path| path_to_text(path));
        if texts.clone().eq(self.paths.iter().map(|path| &**path)) {
            return;
        }
        let paths = texts.map(|path| files.hold(target, path.into(), self.labels));
        let before = std::mem::replace(&mut self.paths, paths.collect());
        files.release(before, self.labels);
    }
}

impl<T> Files<T> {
    /// Counts a glob that has found the file, and returns the path that all of these share.
    fn hold(&mut self, target: &SharedTarget, path: Arc<str>, labels: u64) -> Arc<str> {
        let entry = self.all.entry((path, labels));
        let path = Arc::clone(&entry.key().0);
        let (_, globs) = entry.or_insert_with(|| {
            self.has_changed = true;
            ((self.make)(target, &path), 0)
        });
        *globs += 1;
        path
    }

    fn release(&mut self, paths: Box<[Arc<str>]>, labels: u64) {
        for path in paths {
            let Entry::Occupied(mut entry) = self.all.entry((path, labels)) else {
                continue;
            };
            entry.get_mut().1 -= 1;
            if entry.get().1 == 0 {
                entry.remove();
                self.has_changed = true;
            }
        }
    }
}
