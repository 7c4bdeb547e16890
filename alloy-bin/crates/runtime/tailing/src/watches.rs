//! Watches on idle files, so that many files need not be checked often: the kernel reports when
//! one changes, once.
//!
//! A file that is written to all the time is not watched: each write would cause an event, and
//! checking the file four times a second is cheaper. So a watch reports only the first change, and
//! is set again when the file is idle again.

use std::collections::BTreeSet;
use std::io;
use std::mem::MaybeUninit;
use std::num::NonZeroI32;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::Arc;

use rustix::fs::inotify::{self, ReadFlags, WatchFlags};
use tokio::time::{Duration, Instant};

use alloy_component::files::note_no_watch;

/// File systems that report every change: ext, XFS, Btrfs, F2FS, ZFS, tmpfs. Network file systems
/// do not, and overlays report only some. Writes through a memory mapping are not reported either.
/// So all files are also checked from time to time.
const LOCAL: [u64; 6] = [
    0xef53,
    0x5846_5342,
    0x9123_683e,
    0xf2f5_2010,
    0x2fc1_2fc1,
    0x0102_1994,
];

/// The interval at which the kernel is asked for changes. An event for each change of a busy folder
/// would cost more.
const ASK_EVERY: Duration = Duration::from_millis(250);

/// The number of a watch. The kernel counts from one.
pub(super) type Watch = NonZeroI32;

/// The watches of one pool.
pub(super) struct Watches {
    /// The inotify instance, shared with the threads that set watches.
    inotify: Arc<OwnedFd>,
    /// The watches with the keys of their files; there is hardly ever more than one.
    keys: BTreeSet<(Watch, u64)>,
    /// Watches that reported a change before they were added here, until [`Watches::settled`].
    early: BTreeSet<Watch>,
    ask_at: Instant,
}

/// Sets watches. Blocks.
#[derive(Clone)]
pub(super) struct Setter(Arc<OwnedFd>);

impl Setter {
    /// Watches the file. Returns `None` if the kernel would not report all changes.
    pub(super) fn set(&self, path: &Path) -> Option<Watch> {
        // A link may lead to another file later.
        let is_link = std::fs::symlink_metadata(path).ok()?.is_symlink();
        let kind = rustix::fs::statfs(path).ok()?.f_type as u64 & 0xffff_ffff;
        if is_link || !LOCAL.contains(&kind) {
            return None;
        }
        let changes = WatchFlags::MODIFY
            | WatchFlags::ATTRIB
            | WatchFlags::MOVE_SELF
            | WatchFlags::DELETE_SELF;
        inotify::add_watch(&self.0, path, changes | WatchFlags::ONESHOT)
            .inspect_err(|error| note_no_watch(&(*error).into()))
            .ok()
            .and_then(Watch::new)
    }
}

impl Watches {
    /// Creates an empty set of watches.
    ///
    /// # Errors
    /// Fails if the system has no more inotify instances.
    pub(super) fn new() -> io::Result<Self> {
        let inotify =
            inotify::init(inotify::CreateFlags::NONBLOCK | inotify::CreateFlags::CLOEXEC)?;
        let (keys, early) = (BTreeSet::new(), BTreeSet::new());
        Ok(Watches {
            inotify: Arc::new(inotify),
            keys,
            early,
            ask_at: Instant::now(),
        })
    }

    pub(super) fn setter(&self) -> Setter {
        Setter(self.inotify.clone())
    }

    /// Adds the watch of a file. Returns false if the file has already changed.
    pub(super) fn add(&mut self, watch: Watch, key: u64) -> bool {
        if self.early.contains(&watch) {
            return false;
        }
        self.keys.insert((watch, key));
        true
    }

    /// Removes the watch of a file that is no longer idle or no longer followed.
    pub(super) fn remove(&mut self, watch: Watch, key: u64) {
        self.keys.remove(&(watch, key));
        if self.keys_of(watch).next().is_none() {
            // The kernel may already have removed the watch.
            let _ = inotify::remove_watch(&self.inotify, watch.get());
        }
    }

    fn keys_of(&self, watch: Watch) -> impl Iterator<Item = u64> {
        self.keys
            .range((watch, 0)..=(watch, u64::MAX))
            .map(|(_, key)| *key)
    }

    /// Discards the early changes. Call this when all watches that were set have been added here.
    pub(super) fn settled(&mut self) {
        self.early.clear();
    }

    /// Waits for changes and returns the keys of the changed files, or `None` if some changes may
    /// be missing. Cancelling it is safe.
    pub(super) async fn changed(&mut self) -> Option<BTreeSet<u64>> {
        loop {
            tokio::time::sleep_until(self.ask_at).await;
            self.ask_at = Instant::now() + ASK_EVERY;
            let mut buffer = [MaybeUninit::uninit(); 16 << 10];
            let mut events = inotify::Reader::new(&self.inotify, &mut buffer);
            let mut changed = BTreeSet::new();
            let mut are_all_notified = true;
            while let Ok(event) = events.next() {
                if event.events().contains(ReadFlags::QUEUE_OVERFLOW) {
                    are_all_notified = false;
                } else if !event.events().contains(ReadFlags::IGNORED)
                    && let Some(watch) = Watch::new(event.wd())
                {
                    let keys: Vec<u64> = self.keys_of(watch).collect();
                    if keys.is_empty() {
                        self.early.insert(watch);
                    }
                    for key in keys {
                        self.keys.remove(&(watch, key));
                        changed.insert(key);
                    }
                }
            }
            if !are_all_notified {
                return None;
            }
            if !changed.is_empty() {
                return Some(changed);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    /// Returns the files that have changed. Fails if there is no change for a while.
    async fn changed(watches: &mut Watches) -> Option<BTreeSet<u64>> {
        tokio::time::timeout(Duration::from_secs(20), watches.changed())
            .await
            .expect("a change")
    }

    /// Returns a folder in a tmpfs. In a container, `/tmp` is on an overlay, whose files are not watched.
    fn local_folder() -> tempfile::TempDir {
        tempfile::tempdir_in("/dev/shm").unwrap()
    }

    #[tokio::test]
    async fn the_first_change_of_a_file_is_told_once() {
        let folder = local_folder();
        let [one, two] = ["1", "2"].map(|name| folder.path().join(name));
        let [mut first, mut second] = [&one, &two].map(|path| std::fs::File::create(path).unwrap());
        let mut watches = Watches::new().unwrap();
        let setter = watches.setter();
        let watch = setter.set(&one).unwrap();
        assert!(watches.add(watch, 1));
        assert!(
            watches.add(setter.set(&one).unwrap(), 11),
            "two may follow one file"
        );
        first.write_all(b"x").unwrap();
        first.write_all(b"y").unwrap();
        assert_eq!(changed(&mut watches).await, Some([1, 11].into()));
        assert!(watches.add(setter.set(&two).unwrap(), 2));
        first.write_all(b"z").unwrap();
        second.write_all(b"x").unwrap();
        assert_eq!(
            changed(&mut watches).await,
            Some([2].into()),
            "the first one is not watched any more"
        );
        for change in [std::fs::rename, |from: &Path, _: &Path| {
            std::fs::remove_file(from)
        }] {
            std::fs::write(&one, "").unwrap();
            assert!(watches.add(setter.set(&one).unwrap(), 1));
            change(&one, &two).unwrap();
            assert_eq!(changed(&mut watches).await, Some([1].into()));
        }
    }

    #[tokio::test]
    async fn a_change_before_the_watch_is_known_is_not_missed() {
        let folder = local_folder();
        let [one, two] = ["1", "2"].map(|name| folder.path().join(name));
        std::fs::write(&one, "").unwrap();
        std::fs::write(&two, "").unwrap();
        let mut watches = Watches::new().unwrap();
        let early = watches.setter().set(&one).unwrap();
        let known = watches.setter().set(&two).unwrap();
        assert!(watches.add(known, 2));
        std::fs::write(&one, "x").unwrap();
        std::fs::write(&two, "x").unwrap();
        assert_eq!(changed(&mut watches).await, Some([2].into()));
        assert!(!watches.add(early, 1));
        watches.settled();
        watches.remove(early, 1);
    }

    #[test]
    fn what_is_not_told_of_all_changes_is_not_watched() {
        let folder = tempfile::tempdir().unwrap();
        let setter = Watches::new().unwrap().setter();
        std::fs::write(folder.path().join("file"), "").unwrap();
        std::os::unix::fs::symlink(folder.path().join("file"), folder.path().join("link")).unwrap();
        assert_eq!(setter.set(&folder.path().join("link")), None);
        assert_eq!(setter.set(&folder.path().join("missing")), None);
        assert_eq!(setter.set(Path::new("/proc/self/status")), None);
    }
}
