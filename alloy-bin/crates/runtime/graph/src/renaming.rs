//! Renamed writers: a new component continues with the WALs that a removed one has for the same destination.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use alloy_delivery::WalMove;

use super::live::{Live, blocking};

/// The new components that store their data in the WALs of running ones, until these are removed.
#[derive(Default)]
pub(super) struct Renaming {
    moves: Vec<WalMove>,
}

impl Renaming {
    /// Gives the `new` components the WALs that nobody uses, and lets them share those of running components that are not
    /// `configured`. Call it before they get data.
    pub(super) async fn begin(storage: &Path, new: &[Arc<Live>], configured: &[Arc<Live>]) -> Self {
        if new.is_empty() {
            return Renaming::default();
        }
        let (storage, folders) = (storage.to_owned(), [new, configured].map(folders_of));
        let plan = blocking(move || WalMove::plan(&storage, &folders[0], &folders[1])).await;
        let (moves, unused): (Vec<_>, _) = plan.into_iter().partition(WalMove::is_in_use);
        Renaming { moves: unused }.finish(new, &[]).await;
        moves.iter().for_each(WalMove::share);
        Renaming { moves }
    }

    /// Returns true if the component gives or gets a WAL, so that it stops or starts only with [`Renaming::finish`].
    pub(super) fn concerns(&self, live: &Live) -> bool {
        let folder = &live.context.storage;
        let is_part =
            |one: &WalMove| one.old_component() == folder || one.new_component() == folder;
        self.moves.iter().any(is_part)
    }

    /// Stops the `old` components that give a WAL, and builds the `new` ones again with it. Their senders wait meanwhile.
    pub(super) async fn finish(self, new: &[Arc<Live>], old: &[Arc<Live>]) {
        if self.moves.is_empty() {
            return;
        }
        let new: Vec<_> = new.iter().filter(|live| self.concerns(live)).collect();
        for live in &new {
            live.release().await;
        }
        for live in old.iter().filter(|live| self.concerns(live)) {
            // A WAL that stays gets the usual time for its last requests.
            if !WalMove::cover(&self.moves, &live.context.storage) {
                live.stop_in_time().await;
            }
            live.release().await;
            live.refuse_batches();
        }
        blocking(move || self.moves.iter().for_each(WalMove::carry_out)).await;
        for live in new {
            // A component that cannot be built shows that in its health, and is tried again.
            let _ = live.build_again(live.given(), None).await;
        }
    }
}

fn folders_of(components: &[Arc<Live>]) -> Vec<PathBuf> {
    let folder = |live: &Arc<Live>| live.context.storage.clone();
    components.iter().map(folder).collect()
}
