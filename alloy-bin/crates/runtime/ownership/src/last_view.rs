//! The members that this node saw last, saved for the next start: a node that finds none of them
//! then waits before it takes over all keys.

use std::path::{Path, PathBuf};
use std::time::Duration;

use alloy_cluster::{Hint, Membership, Phase};

/// The shortest time between two writes: while a thousand members boot, the view changes all the time.
const WRITE_INTERVAL: Duration = Duration::from_secs(1);
/// The wait after a failed write: the disk may be full or read-only for a while.
const FAILED_WAIT: Duration = Duration::from_secs(5);

/// The time for which a member that has left stays in the file. Members that stop together see each other leave, and
/// still have to wait for each other's saved states at the next start.
const DEPARTURE_DELAY: Duration = Duration::from_secs(10);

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
        Hint::decode(&std::fs::read(&self.path).unwrap_or_default())
    }

    /// Writes the file whenever the members have changed.
    pub(super) async fn follow(self, membership: &dyn Membership) {
        let (mut written, mut is_failing) = (self.read(), false);
        let mut view = membership.view();
        let mut is_delayed = false;
        loop {
            if view.member(membership.me()).is_none_or(|me| me.phase == Phase::Leaving) {
                return;
            }
            let hint = Hint::of(&view, membership.me());
            let has_only_left =
                hint != written && hint.members().iter().all(|member| written.members().contains(member));
            if has_only_left && !std::mem::replace(&mut is_delayed, true) {
                // A member that joins meanwhile is written at once.
                let changed = tokio::time::timeout(DEPARTURE_DELAY, membership.changed(view.epoch())).await;
                if let Ok(changed) = changed {
                    (view, is_delayed) = (changed, false);
                }
                continue;
            }
            is_delayed = false;
            // A node that is alone keeps the old list, because all others may be back before this node is.
            if hint != written && !hint.members().is_empty() {
                let (path, bytes) = (self.path.clone(), hint.encode());
                let wrote = tokio::task::spawn_blocking(move || replace(&path, &bytes)).await;
                match wrote {
                    Ok(Ok(())) => {
                        written = hint;
                        is_failing = false;
                    }
                    Ok(Err(error)) => {
                        if !is_failing {
                            tracing::warn!(file = %self.path.display(), %error, "cannot write down who is in the cluster, trying again");
                        }
                        is_failing = true;
                        tokio::time::sleep(FAILED_WAIT).await;
                        view = membership.view();
                        continue;
                    }
                    Err(_ended) => return,
                }
                tokio::time::sleep(WRITE_INTERVAL).await;
            }
            view = membership.changed(view.epoch()).await;
        }
    }
}

/// Replaces the file without syncing it: losing it in a power loss is harmless.
fn replace(path: &Path, bytes: &[u8]) -> std::io::Result<()> {
    let next = path.with_extension("next");
    std::fs::write(&next, bytes).and_then(|()| std::fs::rename(&next, path)).inspect_err(|_| {
        // The incomplete file is removed, because the disk may be full.
        let _ = std::fs::remove_file(&next);
    })
}
