//! Watches on the folders that a search for globs has entered, so that a new file is found before the next periodic search.
//!
//! A watch is only a hint. Network file systems do not report the files of other machines, and the kernel limits the
//! number of watches. The periodic search finds these files.

use std::collections::BTreeMap;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};
use rustix::io::Errno;
use tokio::time::Instant;

use super::notices::{note_no_instance, note_no_watch};

/// The most folders that an agent watches. Older kernels give a user 8,192 watches, and idle files need some, too.
pub(super) const WATCHES_MAX: usize = 4096;
/// The interval at which the kernel is asked for new names.
const ASK_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a search is at least this many times as long as the search, so hints cost at most a tenth of a core.
const PAUSE_PER_SEARCH: u32 = 9;
/// The most events that are read at once. The kernel queues as many by default.
const EVENTS_MAX: usize = 16_384;

/// The watches of all components of an agent. They share one inotify instance, because a user gets only 128.
#[derive(Default)]
pub struct FolderWatches {
    /// The instance is created for the first watch. `None` means that the kernel has given none.
    inotify: OnceLock<Option<OwnedFd>>,
    /// The components that use each watch, by their numbers.
    users: Mutex<BTreeMap<i32, BTreeMap<u64, Use>>>,
    /// The number of components so far.
    components: AtomicU64,
}

/// The use of one watch by one component.
struct Use {
    news: Arc<Mutex<News>>,
    /// The number of the last whole search that has entered the folder.
    search: u64,
}

#[derive(Default)]
struct News {
    has_changed: bool,
    /// The time before which a hint causes no search.
    rests_until: Option<Instant>,
}

/// The watched folders of one component.
pub(super) struct WatchedFolders {
    hints: FolderHints,
    component: u64,
    /// The number of the last whole search.
    search: u64,
}

/// Tells one component when the names in its folders change.
#[derive(Clone)]
pub struct FolderHints {
    watches: Arc<FolderWatches>,
    news: Arc<Mutex<News>>,
}

impl FolderHints {
    /// Waits until a folder has gained or lost a name since the last whole search. Cancelling this is safe.
    pub async fn next(&self) {
        loop {
            let rests_until = lock(&self.news).rests_until;
            tokio::time::sleep_until(rests_until.unwrap_or_else(Instant::now)).await;
            self.watches.read_events();
            let mut news = lock(&self.news);
            if news.has_changed {
                return;
            }
            news.rests_until = Some(Instant::now() + ASK_INTERVAL);
        }
    }
}

impl WatchedFolders {
    pub(super) fn new(watches: Arc<FolderWatches>) -> Self {
        WatchedFolders {
            component: watches.components.fetch_add(1, Relaxed),
            search: 0,
            hints: FolderHints {
                watches,
                news: Arc::default(),
            },
        }
    }

    pub(super) fn hints(&self) -> FolderHints {
        self.hints.clone()
    }

    /// Begins a search of all globs, which finds the names that were reported so far.
    pub(super) fn begin_whole_search(&mut self) {
        self.hints.watches.read_events();
        lock(&self.hints.news).has_changed = false;
        self.search += 1;
    }

    /// Ends a search of all globs that has taken this time. The folders that it has not entered are no longer watched.
    pub(super) fn end_whole_search(&self, took: Duration) {
        let pause = ASK_INTERVAL.max(took * PAUSE_PER_SEARCH);
        lock(&self.hints.news).rests_until = Some(Instant::now() + pause);
        self.hints.watches.release(self.component, self.search);
    }

    /// Watches a folder, or the nearest one above it that exists. Call it before the folder is read. Blocks.
    pub(super) fn watch(&self, folder: &Path) {
        let watches = &self.hints.watches;
        let Some(inotify) = watches.inotify() else {
            return;
        };
        let new_name = WatchFlags::CREATE | WatchFlags::MOVED_TO;
        // The folder may be replaced. While one of its files is open, the kernel reports only the removal of that file.
        let removal = WatchFlags::DELETE | WatchFlags::MOVE_SELF;
        let flags = WatchFlags::ONLYDIR | new_name | removal;
        let mut results = folder
            .ancestors()
            .map(|folder| inotify::add_watch(inotify, folder, flags));
        let watch = match results.find(|result| *result != Err(Errno::NOENT)) {
            Some(Ok(watch)) => watch,
            Some(Err(error)) => return note_no_watch(&error.into()),
            None => return,
        };
        let mut users = lock(&watches.users);
        if users.len() >= WATCHES_MAX && !users.contains_key(&watch) {
            // This fails only if the folder is gone, and its watch with it.
            let _ = inotify::remove_watch(inotify, watch);
            return;
        }
        let own = Use {
            news: Arc::clone(&self.hints.news),
            search: self.search,
        };
        users.entry(watch).or_default().insert(self.component, own);
    }
}

impl Drop for WatchedFolders {
    fn drop(&mut self) {
        self.hints.watches.release(self.component, u64::MAX);
    }
}

impl FolderWatches {
    fn inotify(&self) -> Option<&OwnedFd> {
        let create = || {
            let created = inotify::init(CreateFlags::NONBLOCK | CreateFlags::CLOEXEC);
            created
                .inspect_err(|error| note_no_instance(&(*error).into()))
                .ok()
        };
        self.inotify.get_or_init(create).as_ref()
    }

    /// Passes the events of the kernel to the components that they concern.
    fn read_events(&self) {
        let Some(Some(inotify)) = self.inotify.get() else {
            return;
        };
        let mut buffer = [MaybeUninit::uninit(); 4096];
        let mut events = inotify::Reader::new(inotify, &mut buffer);
        let users = lock(&self.users);
        let tell = |one: &Use| lock(&one.news).has_changed = true;
        let mut count = 0;
        while (count < EVENTS_MAX || !events.is_buffer_empty())
            && let Ok(event) = events.next()
        {
            count += 1;
            if event.events().contains(ReadFlags::QUEUE_OVERFLOW) {
                users.values().flat_map(BTreeMap::values).for_each(tell);
            } else if let Some(users) = users.get(&event.wd()) {
                // The end of a watch counts, too: its folder is gone, so the one above it has to be watched.
                users.values().for_each(tell);
            }
        }
    }

    /// Ends a component's use of the folders that it has last entered before this search.
    fn release(&self, component: u64, search: u64) {
        let Some(Some(inotify)) = self.inotify.get() else {
            return;
        };
        lock(&self.users).retain(|watch, users| {
            users.retain(|user, own| *user != component || own.search >= search);
            if users.is_empty() {
                // This fails only if the folder is gone, and its watch with it.
                let _ = inotify::remove_watch(inotify, *watch);
            }
            !users.is_empty()
        });
    }
}

/// The values are never left half changed, so a poisoned lock does no harm.
fn lock<T>(value: &Mutex<T>) -> MutexGuard<'_, T> {
    value.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::files::matches::{Matches, Scope};
    use crate::{SharedTarget, Target};

    fn search(matches: &mut Matches<()>, globs: &[&Path]) -> usize {
        let target = |glob: &&Path| {
            let path = ("__path__".to_owned(), glob.display().to_string());
            SharedTarget::from(Target([path].into()))
        };
        let targets: Vec<SharedTarget> = globs.iter().map(target).collect();
        matches.search(targets.iter(), Duration::ZERO, Scope::All);
        matches.files().count()
    }

    fn watching(watches: &Arc<FolderWatches>) -> Matches<()> {
        Matches::new(|_, _| (), Arc::clone(watches))
    }

    async fn has_hint(matches: &Matches<()>) -> bool {
        let hints = matches.hints();
        let hint = tokio::time::timeout(3 * ASK_INTERVAL, hints.next());
        hint.await.is_ok()
    }

    #[tokio::test(start_paused = true)]
    async fn new_file_gives_a_hint_for_each_kind_of_glob() {
        for (glob, file) in [
            ("*.log", "a.log"),
            ("a.log", "a.log"),
            ("old/*.log", "old/a.log"),
            ("*/a.log", "old/a.log"),
            ("*/*.log", "new/a.log"),
            ("**/*.log", "old/new/a.log"),
            ("new/deeper/*.log", "new/deeper/a.log"),
            ("new/**/*.log", "new/deeper/a.log"),
        ] {
            let folder = tempfile::tempdir().unwrap();
            fs::create_dir(folder.path().join("old")).unwrap();
            let (glob, file) = (folder.path().join(glob), folder.path().join(file));
            let mut matches = watching(&Arc::default());
            assert_eq!(search(&mut matches, &[&glob]), 0);
            assert!(!has_hint(&matches).await, "{glob:?}");
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(&file, "").unwrap();
            assert!(has_hint(&matches).await, "{glob:?}");
            assert_eq!(search(&mut matches, &[&glob]), 1);
            fs::write(&file, "a line is no new name\n").unwrap();
            assert!(!has_hint(&matches).await, "{glob:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn folder_is_watched_as_long_as_a_component_searches_it() {
        let (folder, watches) = (tempfile::tempdir().unwrap(), Arc::default());
        let glob = folder.path().join("*.log");
        let (mut staying, mut leaving) = (watching(&watches), watching(&watches));
        search(&mut staying, &[&glob]);
        search(&mut leaving, &[&glob]);
        search(&mut leaving, &[]);
        fs::write(folder.path().join("a.log"), "").unwrap();
        assert!(!has_hint(&leaving).await);
        assert!(has_hint(&staying).await);
        drop(staying);
        assert!(lock(&watches.users).is_empty());
    }

    #[test]
    fn files_beyond_the_limit_of_watches_are_still_found() {
        let (folder, watches) = (tempfile::tempdir().unwrap(), Arc::default());
        for number in 0..WATCHES_MAX + 10 {
            let inner = folder.path().join(number.to_string());
            fs::create_dir(&inner).unwrap();
            fs::write(inner.join("a.log"), "").unwrap();
        }
        let mut matches = watching(&watches);
        let found = search(&mut matches, &[&folder.path().join("*/*.log")]);
        assert_eq!(found, WATCHES_MAX + 10);
        assert!(lock(&watches.users).len() <= WATCHES_MAX);
    }
}
