//! The folders of the watched files. The kernel does not tell a watch on a file that a folder or a link on its path is
//! replaced. One look at the folder shows that for all its files.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::{Identity, disk};

/// The interval of the checks grows by this time with each folder. So there are at most 250 looks a second, which take
/// less than 0.1 % of a core.
const CHECK_EACH: Duration = Duration::from_millis(4);

/// The folders in which a file was watched, until their last such file leaves the pool.
#[derive(Default)]
pub(super) struct Folders {
    known: BTreeMap<Arc<Path>, Folder>,
    check_at: Option<Instant>,
}

struct Folder {
    identity: Identity,
    keys: BTreeSet<u64>,
}

/// The folders at which a sweep has to look.
#[derive(Default)]
pub(super) struct Check(Vec<(Arc<Path>, Identity)>);

impl Folders {
    /// Adds a file that is about to be watched. Returns false if its folder is replaced, and no check has shown that yet.
    pub(super) fn add(&mut self, file: &Path, identity: Identity, key: u64) -> bool {
        let folder = self.known.entry(folder_of(file).into()).or_insert(Folder {
            identity,
            keys: BTreeSet::new(),
        });
        folder.keys.insert(key);
        self.check_at.get_or_insert_with(Instant::now);
        folder.identity == identity
    }

    /// Removes a file that leaves the pool.
    pub(super) fn remove(&mut self, file: &Path, key: u64) {
        let path = folder_of(file);
        if let Some(folder) = self.known.get_mut(path) {
            folder.keys.remove(&key);
            if folder.keys.is_empty() {
                self.known.remove(path);
            }
        }
    }

    /// Returns the time of the next check.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.check_at.filter(|_| !self.known.is_empty())
    }

    /// Returns all folders if their check is due, and plans the next one at least `interval_min` later.
    pub(super) fn poll_check(&mut self, now: Instant, interval_min: Duration) -> Option<Check> {
        self.deadline().filter(|at| *at <= now)?;
        let count = u32::try_from(self.known.len()).unwrap_or(u32::MAX);
        self.check_at = Some(now + interval_min.max(CHECK_EACH * count));
        let all = self.known.iter();
        let all = all.map(|(path, folder)| (Arc::clone(path), folder.identity));
        Some(Check(all.collect()))
    }

    /// Forgets the folders that a check has found replaced. Returns the keys of their files.
    pub(super) fn handle_replaced(&mut self, replaced: &[Arc<Path>]) -> BTreeSet<u64> {
        let folders = replaced.iter().filter_map(|path| self.known.remove(path));
        folders.flat_map(|folder| folder.keys).collect()
    }
}

impl Check {
    /// Returns the paths that lead to another folder, or to none. Blocks.
    pub(super) fn find_replaced(self) -> Vec<Arc<Path>> {
        let all = self.0.into_iter();
        all.filter(|(path, identity)| disk::identify(path).ok() != Some(*identity))
            .map(|(path, _)| path)
            .collect()
    }
}

/// Returns the path of the file's folder.
pub(super) fn folder_of(file: &Path) -> &Path {
    let parent = file.parent().filter(|path| !path.as_os_str().is_empty());
    parent.unwrap_or(Path::new("."))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_check_returns_only_the_files_of_a_replaced_folder() {
        let root = tempfile::tempdir().unwrap();
        let path = |name: &str| root.path().join(name);
        let mut folders = Folders::default();
        for (key, name) in [(1, "a/1"), (2, "a/2"), (3, "a/3"), (4, "b/4")] {
            let file = path(name);
            std::fs::create_dir_all(folder_of(&file)).unwrap();
            assert!(folders.add(&file, disk::identify(folder_of(&file)).unwrap(), key));
        }
        folders.remove(&path("a/3"), 3);
        std::fs::write(path("b/new"), "").unwrap();
        std::fs::rename(path("a"), path("old")).unwrap();
        std::fs::create_dir(path("a")).unwrap();
        assert!(!folders.add(&path("a/5"), disk::identify(&path("a")).unwrap(), 5));
        let check = folders.poll_check(Instant::now(), SECOND).unwrap();
        let keys = folders.handle_replaced(&check.find_replaced());
        assert_eq!(keys, [1, 2, 5].into());
        folders.remove(&path("b/4"), 4);
        assert_eq!(folders.deadline(), None);
    }

    #[test]
    fn the_interval_grows_with_the_folders_and_not_with_their_files() {
        for (count, seconds) in [(1, 1), (250, 1), (1250, 5)] {
            let mut folders = Folders::default();
            for key in 0..10_000 {
                let file = format!("/{}/{key}", key % count);
                folders.add(Path::new(&file), Identity::default(), key);
            }
            let now = Instant::now();
            assert!(folders.poll_check(now, SECOND).is_some());
            assert!(folders.poll_check(now, SECOND).is_none());
            assert_eq!(folders.deadline(), Some(now + SECOND * seconds));
        }
    }
}
