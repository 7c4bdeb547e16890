//! Detects changes of the configuration and of imported files, and reloads the configuration.
//!
//! The contents of files are compared, because a mounted ConfigMap is replaced by changing a
//! symbolic link, editors rename a new file over the old one, and inode numbers are reused.
//! Notifications from the kernel about folders are only a hint to check at once. Some file systems
//! send none (NFS, some container mounts); there the change is found by a periodic check.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use super::load;
use super::reloading::Trigger;
use super::running::Graph;
use alloy_component::files::FolderNotices;
use alloy_system::{Fault, set_fault};

/// The interval between checks of the files without a hint.
pub const LOOK_EVERY: Duration = Duration::from_secs(30);
/// The time that a writer gets to finish: two checks with this interval between them must have the
/// same result.
const SETTLE: Duration = Duration::from_millis(250);

const UNREADABLE: Fault = Fault::warning(
    "Configuration unreadable",
    "cannot read a file of the configuration; the loaded configuration stays in use",
    "Restore the file. Without it, the agent would not start again.",
);

/// Watches the files for as long as the future is polled. With [`Hints::None`] there are only
/// periodic checks.
pub async fn watch(graph: &Graph, look_every: Duration, hints: Hints) {
    let hints = match hints {
        Hints::Kernel => FolderNotices::new().ok(),
        Hints::None => None,
    };
    loop {
        let files = graph.files();
        if let Some(hints) = &hints {
            files.keys().for_each(|file| hints.watch(file));
        }
        // Check after the folders are watched, so that no change is missed in between.
        if let Some(found) = look(&files).await.filter(|found| *found != files) {
            tokio::time::sleep(SETTLE).await;
            // Another reload may have loaded these files in between.
            if look(&files).await.as_ref() == Some(&found) && graph.files() != found {
                // The graph logs the result.
                let _ = graph.request(Trigger::Noticed).await;
            }
            continue;
        }
        let hint = async {
            match &hints {
                Some(hints) => hints.next().await,
                None => std::future::pending().await,
            }
        };
        let _ = tokio::time::timeout(look_every, hint).await;
    }
}

/// The source of the hints to check the files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Hints {
    /// Notifications from the kernel, if it supports them.
    Kernel,
    /// No hints, only periodic checks.
    None,
}

/// Returns the hashes of the files' contents. Returns `None` if one of the files cannot be read,
/// which is a problem until the next check.
async fn look(files: &BTreeMap<PathBuf, String>) -> Option<BTreeMap<PathBuf, String>> {
    let paths: Vec<PathBuf> = files.keys().cloned().collect();
    let look = move || {
        let hash = |path: PathBuf| load::read(&path).map(|texts| (path, load::hash(&texts)));
        let hashes: Result<BTreeMap<_, _>, _> = paths.into_iter().map(hash).collect();
        set_fault(&UNREADABLE, hashes.as_ref().err());
        hashes.ok()
    };
    tokio::task::spawn_blocking(look).await.ok().flatten()
}
