//! The positions that removed components have left in the storage folder. A new component continues at them, so a
//! renamed one sends nothing again.
//!
//! A component that is still in the configuration is never a predecessor: it reads its files on purpose. The folder of a
//! predecessor keeps its positions and gets the file `replaced`. So no later component takes them, and if the old name
//! comes back, it looks for newer ones.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::SystemTime;

use super::components::{Component, Components, Taken};
use super::journal::path_hash;
use super::tail::Slot;
use super::{Bookmarks, Boot, Journal, Position};
use alloy_ownership::{FormerStates, Sharing};

/// The mark in the folder of a predecessor.
const REPLACED: &str = "replaced";

/// The most predecessors of one component: the newest ones. A `foreach` leaves a folder for each element.
const PREDECESSORS_MAX: usize = 1024;

/// The most levels of modules.
const DEPTH_MAX: usize = 16;

/// The predecessors in memory by folder. Components that are renamed together share them.
static LOADED: Mutex<BTreeMap<PathBuf, Weak<Predecessor>>> = Mutex::new(BTreeMap::new());

/// The removed components at whose positions one component may continue.
#[derive(Debug, Default)]
pub(super) struct Predecessors {
    all: Vec<Arc<Predecessor>>,
    /// Those that have shared their files in a cluster, each with its ID and its folder.
    shared: Vec<(String, PathBuf, FormerStates)>,
    components: Arc<Components>,
}

#[derive(Debug)]
struct Predecessor {
    folder: PathBuf,
    /// The time at which its positions were last written.
    written: SystemTime,
    /// The time at which it last followed a file, in seconds since the Unix epoch.
    followed_s: u64,
    /// The positions by the hash of the path, and the key of the target.
    positions: BTreeMap<(u64, u64), Position>,
}

/// The positions that a target takes over.
pub(super) struct Inheritance {
    pub(super) position: Position,
    pub(super) lingering: Vec<(Slot, Position)>,
    pub(super) followed_s: u64,
    /// The folders of all predecessors that have read the path.
    pub(super) folders: Vec<PathBuf>,
}

impl Predecessors {
    /// Returns true if the component with this folder has no positions, or another one has gone on from them. Blocks.
    pub(super) fn are_needed(components: &Components, folder: &Path, sharing: Sharing) -> bool {
        let has_states = sharing == Sharing::Clustered && FormerStates::file(folder).exists();
        let is_needed =
            !Bookmarks::exist(folder) && !has_states || taken_at(components, folder).is_some();
        components.forget_taken(folder);
        // The file is missing in most cases. If it cannot be removed, the next save makes it outdated.
        let _ = fs::remove_file(folder.join(REPLACED));
        is_needed
    }

    /// Returns the folders of the removed components whose positions nobody has taken, with their times. Blocks.
    fn folders(component: &Component) -> Vec<(SystemTime, PathBuf)> {
        let mut folders = Vec::new();
        if let Some(root) = component.root() {
            find_folders(root, DEPTH_MAX, &mut folders);
        }
        // Components of one configuration all have the same predecessors, whichever of them is first to mark one.
        let is_taken = |folder: &Path| {
            taken_at(component.all(), folder).is_some_and(|at| at <= component.built())
        };
        folders.retain(|folder| !component.all().exists(folder) && !is_taken(folder));
        let dated = |folder: PathBuf| Some((written_at(&folder)?, folder));
        let mut folders: Vec<_> = folders.into_iter().filter_map(dated).collect();
        folders.sort_unstable_by(|one, other| other.cmp(one));
        folders.truncate(PREDECESSORS_MAX);
        folders
    }

    /// Loads the predecessors of a component that shares its files. Blocks.
    pub(super) fn load_shared(component: &Component) -> Self {
        let load = |(_, folder): (SystemTime, PathBuf)| {
            let states = FormerStates::load(&folder)?;
            // The states are outdated if the component has run without a cluster since.
            if Bookmarks::load(&folder).is_ok_and(|bookmarks| bookmarks.were_saved_alone()) {
                return None;
            }
            let id = folder.strip_prefix(component.root()?).ok()?.to_str()?;
            Some((id.to_owned(), folder, states))
        };
        Predecessors {
            shared: Self::folders(component)
                .into_iter()
                .filter_map(load)
                .collect(),
            ..Predecessors::default()
        }
    }

    /// Returns the states of the predecessors that have shared their files.
    pub(super) fn shared_states(&mut self) -> impl Iterator<Item = &mut FormerStates> {
        self.shared.iter_mut().map(|(.., states)| states)
    }

    /// Removes those of them that have read one of these paths, and returns their IDs and folders.
    pub(super) fn take_shared<'a>(
        &mut self,
        paths: impl Iterator<Item = &'a str> + Clone,
    ) -> Vec<(String, PathBuf)> {
        let taken = self.shared.extract_if(.., |(.., states)| {
            paths.clone().any(|path| states.has_file(path))
        });
        taken.map(|(id, folder, _)| (id, folder)).collect()
    }

    /// Loads the predecessors of a component that reads its files alone. Blocks.
    pub(super) fn load(component: &Component, boot: Option<&Boot>) -> Self {
        let folders = Self::folders(component);
        // The map is never left half changed, so a poisoned lock does no harm.
        let mut loaded = LOADED.lock().unwrap_or_else(PoisonError::into_inner);
        loaded.retain(|_, predecessor| predecessor.strong_count() > 0);
        let load = |(written, folder): (SystemTime, PathBuf)| {
            let known = loaded.get(&folder).and_then(Weak::upgrade);
            let predecessor = match known.filter(|known| known.written == written) {
                Some(known) => known,
                None => Arc::new(Predecessor::load(folder.clone(), written, boot)?),
            };
            loaded.insert(folder, Arc::downgrade(&predecessor));
            Some(predecessor)
        };
        Predecessors {
            all: folders.into_iter().filter_map(load).collect(),
            shared: Vec::new(),
            components: component.all().clone(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Returns the positions for a target. If several targets have read its path, those with its key count, or else
    /// all. Of these the one that is furthest behind is taken, so that no line is left out.
    pub(super) fn find(&self, key: u64, path: &str) -> Option<Inheritance> {
        let hash = path_hash(path);
        let mut found = Vec::new();
        for predecessor in &self.all {
            let positions = predecessor.positions.range((hash, 0)..=(hash, u64::MAX));
            found.extend(positions.map(|((_, old), position)| (predecessor, *old, *position)));
        }
        found.retain(|(predecessor, ..)| !self.components.exists(&predecessor.folder));
        let folders = found.iter().map(|(one, ..)| one.folder.clone()).collect();
        if found.iter().any(|(_, old, _)| *old == key) {
            found.retain(|(_, old, _)| *old == key);
        }
        let (predecessor, old, position) = found.into_iter().reduce(|one, other| {
            if is_behind(&other.2, &one.2) {
                other
            } else {
                one
            }
        })?;
        let hash = path_hash(&Slot::path(path));
        let lingering =
            |slot: Slot| Some((slot, *predecessor.positions.get(&(hash, slot.key(old)))?));
        Some(Inheritance {
            position,
            lingering: Slot::all().filter_map(lingering).collect(),
            followed_s: predecessor.followed_s,
            folders,
        })
    }
}

/// Marks the folder of a predecessor, after its successor has saved the positions. Blocks.
pub(super) fn mark_replaced(components: &Components, folder: &Path) {
    if components.exists(folder) || replaced_at(folder).is_some() {
        return;
    }
    // The time is set, because that of the kernel is coarse.
    let marked = fs::File::create(folder.join(REPLACED))
        .and_then(|file| file.set_modified(SystemTime::now()));
    if let Err(error) = marked {
        tracing::warn!(folder = %folder.display(), %error, "cannot mark the positions of a removed component as taken over");
    }
}

impl Predecessor {
    /// Returns `None` if the positions are damaged, or belong to a cluster: other members may have newer ones.
    fn load(folder: PathBuf, written: SystemTime, boot: Option<&Boot>) -> Option<Self> {
        let mut bookmarks = Bookmarks::load(&folder).ok()?;
        if !bookmarks.were_saved_alone() {
            return None;
        }
        let noted = boot.and_then(|boot| Journal::load(&folder, boot).ok());
        bookmarks.recover(noted.unwrap_or_default());
        let mut positions = BTreeMap::new();
        for (key, bookmark) in bookmarks.iter() {
            positions.insert((path_hash(&bookmark.path), key), bookmark.position);
        }
        for noted in bookmarks.recovered() {
            positions.insert((noted.path_hash, noted.key), noted.position);
        }
        let followed_s = bookmarks.iter().map(|(_, one)| one.followed_s).max()?;
        Some(Predecessor {
            folder,
            written,
            followed_s,
            positions,
        })
    }
}

/// Returns true if the first of two positions of a path is before the second.
pub(super) fn is_behind(one: &Position, other: &Position) -> bool {
    let is_same_file = one.identity.inode == other.identity.inode;
    if is_same_file {
        (one.offset, one.last_ns) < (other.offset, other.last_ns)
    } else {
        one.last_ns < other.last_ns
    }
}

/// Returns the time from which the positions in the folder belong to another component, also if it is not marked yet.
fn taken_at(components: &Components, folder: &Path) -> Option<SystemTime> {
    let is_current = |taken: &Taken| written_at(folder).is_some_and(|at| at <= taken.at);
    let taken = components.taken(folder).filter(is_current);
    taken
        .map(|taken| taken.since)
        .or_else(|| replaced_at(folder))
}

/// Returns the time of the folder's mark. It does not count if positions were written after it, as by a release that does
/// not know it.
fn replaced_at(folder: &Path) -> Option<SystemTime> {
    let marked = modified(&folder.join(REPLACED))?;
    (written_at(folder)? <= marked).then_some(marked)
}

fn written_at(folder: &Path) -> Option<SystemTime> {
    let files = ["bookmarks.json", "bookmarks.changes", "bookmarks.journal"];
    files
        .iter()
        .map(|name| folder.join(name))
        .chain([FormerStates::file(folder)])
        .filter_map(|file| modified(&file))
        .max()
}

fn modified(path: &Path) -> Option<SystemTime> {
    fs::metadata(path).ok()?.modified().ok()
}

/// Adds the folders that have positions, also those in the folders of modules.
fn find_folders(folder: &Path, depth_max: usize, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        if !entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            continue;
        }
        let path = entry.path();
        if Bookmarks::exist(&path) || FormerStates::file(&path).exists() {
            found.push(path);
        } else if depth_max > 0 && may_be_module(&entry.file_name().to_string_lossy()) {
            find_folders(&path, depth_max - 1, found);
        }
    }
}

/// Returns true if the name may be the ID of a block with components. The storage folder may hold anything else, too.
fn may_be_module(name: &str) -> bool {
    let has_label = name.contains('.') && !name.starts_with('.') && !name.starts_with("import.");
    has_label || name.starts_with("foreach_") || name == "remotecfg"
}
