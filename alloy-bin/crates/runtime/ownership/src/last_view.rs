//! The members that this node saw last, saved for the next start: a node that finds none of them
//! then waits before it takes over all keys.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use alloy_cluster::{Hint, Membership};
use alloy_system::storage;

/// The file with the last view.
pub(super) struct LastView {
    path: PathBuf,
}

impl LastView {
    pub(super) fn new(path: PathBuf) -> Self {
        LastView { path }
    }

    /// Reads the file. The result has no members if the file is missing or damaged.
    pub(super) fn read(&self) -> Hint {
        let effect = "this start does not wait for the members of the last run";
        let decode = |bytes: Vec<u8>| {
            // Damaged bytes give a hint without members, or one with too few of them.
            Some(Hint::decode(&bytes)).filter(|hint| hint.encode() == bytes)
        };
        let hint = storage::load(&self.path, effect, decode);
        hint.ok().flatten().unwrap_or_default()
    }

    /// Writes the file whenever the members have changed.
    pub(super) async fn follow(self, membership: &dyn Membership) {
        let is_failing = AtomicBool::new(false);
        self.read()
            .follow(membership, |hint| self.write(hint, &is_failing))
            .await;
    }

    /// Writes the file, and logs the first of a series of failures. Returns true on success.
    async fn write(&self, hint: Hint, is_failing: &AtomicBool) -> bool {
        let path = self.path.clone();
        let Ok(wrote) = tokio::task::spawn_blocking(move || replace(&path, &hint.encode())).await
        else {
            return false;
        };
        let was_failing = is_failing.swap(wrote.is_err(), Ordering::Relaxed);
        if let (Err(error), false) = (&wrote, was_failing) {
            tracing::warn!(file = %self.path.display(), %error, "cannot write down who is in the cluster, trying again");
        }
        wrote.is_ok()
    }
}

/// Replaces the file without syncing it: losing it in a power loss is harmless.
fn replace(path: &Path, bytes: &[u8]) -> std::io::Result<()> {
    let next = path.with_extension("next");
    std::fs::write(&next, bytes)
        .and_then(|()| std::fs::rename(&next, path))
        .inspect_err(|_| {
            // The incomplete file is removed, because the disk may be full.
            let _ = std::fs::remove_file(&next);
        })
}
