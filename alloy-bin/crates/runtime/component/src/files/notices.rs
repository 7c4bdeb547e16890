//! Notifications from the kernel about changes in folders.

use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::time::Duration;

use rustix::fs::inotify;
use tokio::net::unix::pipe::Receiver;
use tokio::time::Instant;

use alloy_system::{Fault, report, set_fault};

const NO_WATCHES: Fault = Fault::warning(
    "No inotify watches",
    "the kernel has no inotify watches left, so changes of files are noticed late, and idle files cost more",
    "Raise the sysctl fs.inotify.max_user_watches on this machine.",
);

const NO_INSTANCES: Fault = Fault::warning(
    "No inotify watches",
    "the kernel gives no inotify instance, so changes of files are noticed late, and idle files cost more",
    "Raise the sysctl fs.inotify.max_user_instances on this machine, and start the agent again.",
);

/// The interval at which notifications are read while there are any. Other programs may write to the
/// same folder all the time, and the files are not checked more often than this.
const ASK_EVERY: Duration = Duration::from_millis(500);

/// Reports changes in the folders of files. Some file systems report none (NFS, some container
/// mounts), so the files have to be checked periodically as well.
pub struct FolderNotices(OwnedFd);

impl FolderNotices {
    /// Creates an instance that watches nothing.
    ///
    /// # Errors
    /// Fails if the system has no more inotify instances.
    pub fn new() -> io::Result<Self> {
        let flags = inotify::CreateFlags::NONBLOCK | inotify::CreateFlags::CLOEXEC;
        let inotify = inotify::init(flags).map_err(io::Error::from);
        Ok(FolderNotices(inotify.inspect_err(note_no_instance)?))
    }

    /// Watches the folder of a file, and that of the file to which a symbolic link leads. Watching a
    /// folder again has no effect.
    pub fn watch(&self, file: &Path) {
        use inotify::WatchFlags as Flags;
        let flags = Flags::ONLYDIR
            | Flags::CREATE
            | Flags::CLOSE_WRITE
            | Flags::MOVED_TO
            | Flags::MOVED_FROM
            | Flags::DELETE;
        let real = std::fs::canonicalize(file).ok();
        for path in [Some(file.to_owned()), real].into_iter().flatten() {
            let parent = path
                .parent()
                .filter(|parent| !parent.as_os_str().is_empty());
            // The path itself need not be a folder. A missing folder is found by a periodic check.
            for folder in [path.as_path(), parent.unwrap_or(Path::new("."))] {
                if let Err(error) = inotify::add_watch(&self.0, folder, flags) {
                    note_no_watch(&error.into());
                }
            }
        }
    }

    /// Waits for a notification and discards all pending ones, because their content does not
    /// matter.
    pub async fn next(&self) {
        let mut buffer = [0; 4096];
        let mut is_any = false;
        while !is_any {
            let mut next = Instant::now() + ASK_EVERY;
            // If the runtime cannot watch the descriptor, it is read in each interval.
            if let Ok(watched) = self
                .0
                .try_clone()
                .and_then(Receiver::from_owned_fd_unchecked)
            {
                let _ = watched.readable().await;
            }
            while next < Instant::now() {
                next += ASK_EVERY;
            }
            tokio::time::sleep_until(next).await;
            while rustix::io::read(&self.0, &mut buffer).is_ok_and(|read| read > 0) {
                is_any = true;
            }
        }
    }
}

/// Lists a problem if a watch has failed because the kernel has none left.
pub fn note_no_watch(error: &io::Error) {
    // The kernel says "No space left on device", which would mislead.
    if error.kind() == io::ErrorKind::StorageFull {
        report(&NO_WATCHES, "the limit of this user is reached");
    }
}

/// Lists the failure to create an inotify instance as a lasting problem.
pub fn note_no_instance(error: &io::Error) {
    set_fault(&NO_INSTANCES, Some(error));
}
