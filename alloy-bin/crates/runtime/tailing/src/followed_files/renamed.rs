//! A component that has a new name: its targets continue at the positions of removed components.

use std::sync::Arc;

use tokio_util::sync::CancellationToken;

use super::{Base, Driver, Sharing, Turns, finished};
use crate::Bookmark;
use crate::predecessors::{Predecessors, mark_replaced};
use crate::tail::Slot;
use alloy_ownership::{FormerStates, lock};

/// Returns the predecessors of the component, once they have stopped. Returns `None` after `stop`.
pub(super) async fn predecessors(
    base: &Base,
    sharing: Sharing,
    stop: &CancellationToken,
) -> Option<Predecessors> {
    let (components, folder) = (base.component.all().clone(), base.storage.clone());
    let are_needed = move || Predecessors::are_needed(&components, &folder, sharing);
    if !finished(alloy_system::spawn_blocking(are_needed).await) {
        return Some(Predecessors::default());
    }
    let removed = base.component.wait_for_removed();
    stop.run_until_cancelled(removed).await?;
    let (component, boot) = (Arc::clone(&base.component), base.boot.clone());
    let load = move || match sharing {
        Sharing::Alone => Predecessors::load(&component, boot.as_ref()),
        Sharing::Clustered => Predecessors::load_shared(&component),
    };
    Some(finished(alloy_system::spawn_blocking(load).await))
}

impl Driver {
    /// Gives the shard the present targets, and the predecessors that have shared some of their files.
    pub(super) fn tell_files(&mut self, turns: &impl Turns) {
        let paths = self.targets.values().map(|target| &*target.path);
        for (component, folder) in self.predecessors.take_shared(paths) {
            tracing::info!(component_id = %self.base.id, from = component, "took over the positions of a removed component");
            turns.add_predecessor(&component);
            self.base.component.take_from(&folder);
            lock(&self.replaced_shared).push(folder);
        }
        turns.set_files(&self.targets);
    }

    /// Marks these predecessors, if the shard has saved their states as its own.
    pub(super) fn mark_shared_predecessors(&self) {
        if lock(&self.replaced_shared).is_empty() {
            return;
        }
        let (waiting, own) = (self.replaced_shared.clone(), self.base.storage.clone());
        let components = self.base.component.all().clone();
        alloy_system::spawn_blocking(move || {
            if FormerStates::file(&own).exists() {
                let folders = std::mem::take(&mut *lock(&waiting));
                for folder in folders {
                    mark_replaced(&components, &folder);
                }
            }
        });
    }

    /// Gives new targets the positions that predecessors have in their files, unless their own ones are newer.
    pub(super) fn inherit_positions(&mut self, keys: &[u64]) {
        if self.predecessors.is_empty() || self.are_bookmarks_lost {
            return;
        }
        let mut taken = Vec::new();
        for key in keys.iter().filter(|key| !self.followed.contains_key(key)) {
            let Some(path) = self.targets.get(key).map(|target| &target.path) else {
                continue;
            };
            let Some(found) = self.predecessors.find(*key, path) else {
                continue;
            };
            let own = self.bookmarks.find_own(*key, path);
            let is_own_newer = own.is_some_and(|own| own.last_ns >= found.position.last_ns);
            // A file that gets other labels later goes on where this component is.
            if is_own_newer || self.inherited.contains(path) {
                continue;
            }
            let bookmark = |path, position| Bookmark {
                path,
                position,
                followed_s: found.followed_s,
            };
            self.bookmarks
                .set(*key, bookmark(path.clone(), found.position));
            Slot::all().for_each(|slot| self.bookmarks.forget(slot.key(*key)));
            for (slot, position) in found.lingering {
                let rotated = bookmark(Slot::path(path).into(), position);
                self.bookmarks.set(slot.key(*key), rotated);
            }
            for folder in found.folders {
                self.base.component.take_from(&folder);
                self.replaced.insert(folder);
            }
            taken.push(path.clone());
        }
        let files = taken.len();
        self.inherited.extend(taken);
        if files > 0 {
            tracing::info!(component_id = %self.base.id, files, "took over the positions of a removed component");
        }
    }
}
