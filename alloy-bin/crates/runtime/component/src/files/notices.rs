//! Notifications from the kernel about changes in folders.

use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::time::Duration;

use rustix::fs::inotify;
use tokio::net::unix::pipe::Receiver;
use tokio::time::Instant;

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
        Ok(FolderNotices(inotify::init(flags)?))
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
            // One of these paths is not a folder or has none. A missing folder is found by a
            // periodic check.
            let _ = inotify::add_watch(&self.0, &path, flags);
            let parent = path
                .parent()
                .filter(|parent| !parent.as_os_str().is_empty());
            let _ = inotify::add_watch(&self.0, parent.unwrap_or(Path::new(".")), flags);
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
