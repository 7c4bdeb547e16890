//! The members that this node saw last, saved for the next start: a node that finds none of them
//! then waits before it takes over all keys.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use alloy_cluster::{Hint, Membership, NodeName};
use alloy_system::internal::storage_watch::checked_in;
use alloy_system::{finished, spawn_blocking, storage};

/// The file with the last view.
pub(crate) struct LastView {
    path: PathBuf,
}

impl LastView {
    pub(crate) fn new(path: PathBuf) -> Self {
        LastView { path }
    }

    /// Reads the file. The result has no members if the file is missing or damaged.
    pub(crate) fn read(&self) -> Hint {
        let effect = "this start does not wait for the members of the last run";
        let decode = |bytes: Vec<u8>| {
            // Damaged bytes give a hint without members, or one with too few of them.
            Some(Hint::decode(&bytes)).filter(|hint| hint.encode() == bytes)
        };
        let hint = storage::load(&self.path, effect, decode);
        hint.ok().flatten().unwrap_or_default()
    }

    /// Writes the file whenever the members have changed. It keeps those whose saved states are `awaited`.
    pub(crate) async fn follow(
        self,
        membership: &dyn Membership,
        awaited: impl Fn() -> BTreeSet<NodeName>,
    ) {
        let write = |hint: Hint| {
            let path = self.path.clone();
            let write = move || {
                let write = || replace(&path, &hint.encode());
                checked_in(&path.with_file_name(""), "the list of members", 0, write).is_ok()
            };
            async { finished(spawn_blocking(write).await) }
        };
        self.read().follow_keeping(membership, awaited, write).await;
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
