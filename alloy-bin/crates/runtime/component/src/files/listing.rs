//! The entries of folders during one search, so that thousands of globs list a folder once, and find their names in it
//! without trying each.

use std::cell::{Cell, OnceCell};
use std::collections::{HashMap, HashSet};
use std::ffi::OsString;
use std::path::Path;
use std::rc::Rc;
use std::{fs, io};

use super::folder_watches::{WATCHES_MAX, WatchedFolders};
use super::name_glob::NameGlob;
use super::name_index::NameIndex;

/// The most entries that a search keeps, which take about 50 MiB. Further folders are listed for each glob.
const KEPT_MAX: usize = 1 << 19;
/// A folder gets an index after this many globs, if it has more entries than that. Building one costs about as much as
/// trying these globs on each name.
const UNINDEXED_MAX: usize = 16;

/// The folders that a search has listed.
#[derive(Default)]
pub(super) struct Listings<'a> {
    /// The watches that the search sets, and the folders for which it has done so.
    watches: Option<(&'a WatchedFolders, HashSet<OsString>)>,
    by_path: HashMap<OsString, Rc<Listing>>,
    kept: usize,
}

/// The entries of one folder.
#[derive(Default)]
pub(super) struct Listing {
    pub(super) entries: Vec<Entry>,
    /// The last error, unless it only means that nothing is there.
    pub(super) error: Option<io::Error>,
    globs: Cell<usize>,
    index: OnceCell<Box<NameIndex>>,
}

pub(super) struct Entry {
    pub(super) name: OsString,
    pub(super) kind: fs::FileType,
}

impl<'a> Listings<'a> {
    /// Begins a search that watches its folders.
    pub(super) fn watching(watches: &'a WatchedFolders) -> Self {
        Listings {
            watches: Some((watches, HashSet::new())),
            ..Listings::default()
        }
    }

    /// Watches a folder in which a match may appear, unless this search has done so. Blocks.
    pub(super) fn watch(&mut self, folder: &Path) {
        if let Some((watches, folders)) = &mut self.watches
            && folders.len() < WATCHES_MAX
            && !folders.contains(folder.as_os_str())
        {
            folders.insert(folder.into());
            watches.watch(folder);
        }
    }

    /// Lists a folder, unless this search has done so. Blocks.
    pub(super) fn of(&mut self, folder: &Path) -> Rc<Listing> {
        if let Some(listing) = self.by_path.get(folder.as_os_str()) {
            return Rc::clone(listing);
        }
        self.watch(folder);
        let listing = Rc::new(Listing::read(folder));
        if self.kept < KEPT_MAX {
            self.kept += 1 + listing.entries.len();
            self.by_path.insert(folder.into(), Rc::clone(&listing));
        }
        listing
    }
}

impl Listing {
    fn read(folder: &Path) -> Self {
        let mut listing = Listing::default();
        let entries = match fs::read_dir(folder) {
            Ok(entries) => entries,
            Err(error) => {
                listing.error = Some(error).filter(is_trouble);
                return listing;
            }
        };
        for entry in entries {
            match entry.and_then(|entry| Ok((entry.file_name(), entry.file_type()?))) {
                Ok((name, kind)) => listing.entries.push(Entry { name, kind }),
                Err(error) if is_trouble(&error) => listing.error = Some(error),
                Err(_) => {}
            }
        }
        listing.entries.shrink_to_fit();
        listing
    }

    /// Returns the entries whose names match, in the order of the folder.
    pub(super) fn matching(&self, glob: &NameGlob) -> Vec<&Entry> {
        let is_match = |entry: &&Entry| glob.is_match(&entry.name.to_string_lossy());
        match self.index().and_then(|index| index.candidates(glob)) {
            Some(places) => {
                let candidates = places.into_iter().map(|place| &self.entries[place]);
                candidates.filter(is_match).collect()
            }
            None => self.entries.iter().filter(is_match).collect(),
        }
    }

    /// Counts a glob, and returns the index if it is worth having.
    fn index(&self) -> Option<&NameIndex> {
        self.globs.set(self.globs.get() + 1);
        if self.globs.get().min(self.entries.len()) <= UNINDEXED_MAX {
            return None;
        }
        Some(self.index.get_or_init(|| {
            let names = self.entries.iter();
            let names: Vec<_> = names.map(|entry| entry.name.to_string_lossy()).collect();
            Box::new(NameIndex::new(&names))
        }))
    }
}

/// Returns false for an error that only means that nothing is there.
pub(super) fn is_trouble(error: &io::Error) -> bool {
    !matches!(
        error.kind(),
        io::ErrorKind::NotFound | io::ErrorKind::NotADirectory
    )
}
