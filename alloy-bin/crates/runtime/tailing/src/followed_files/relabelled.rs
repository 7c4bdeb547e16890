//! Files whose labels have changed. Such a file has a new target, but it is still the same file: the new target waits
//! until the reader of the old one has read the rest, and continues at its position. Otherwise both would send the lines
//! that are written meanwhile. In a cluster, the shard does this for all members.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;

use super::{Driver, Inherited, Turn, Turns, now_s};
use crate::{Bookmark, Position};
use alloy_ownership::Origin;

/// The files whose targets have gone, and the new targets that wait for them.
#[derive(Default)]
pub(super) struct Relabelled {
    /// By path.
    files: BTreeMap<Arc<str>, File>,
    /// The turns that wait, by the keys that they start.
    waiting: BTreeMap<u64, Turn>,
}

#[derive(Default)]
struct File {
    /// The keys of the old targets whose readers have not stopped.
    old: BTreeSet<u64>,
    /// The keys of those whose readers have stopped.
    stopped: Vec<u64>,
    /// The newest position at which one has stopped, until a new target begins there.
    position: Option<Position>,
    /// The keys of the new targets that wait.
    new: Vec<u64>,
}

impl Driver {
    /// Gives targets without a position that of a former target of their path. Called at the start.
    pub(super) fn take_over_positions(&mut self) {
        let mut former: BTreeMap<Arc<str>, Vec<u64>> = BTreeMap::new();
        for (key, bookmark) in self
            .bookmarks
            .iter()
            .filter(|(key, _)| !self.targets.contains_key(key))
        {
            former.entry(bookmark.path.clone()).or_default().push(key);
        }
        if former.is_empty() {
            return;
        }
        let known: BTreeSet<u64> = self.bookmarks.iter().map(|(key, _)| key).collect();
        let mut replaced = Vec::new();
        for (key, target) in self.targets.iter().filter(|(key, _)| !known.contains(key)) {
            if let Some(keys) = former.remove(&target.path)
                && let Some(position) = self.bookmarks.find(*key, &target.path)
            {
                let path = target.path.clone();
                self.bookmarks.set(
                    *key,
                    Bookmark {
                        path,
                        position,
                        followed_s: now_s(),
                    },
                );
                replaced.extend(keys.into_iter().map(|old| (old, *key)));
            }
        }
        for (old, new) in replaced {
            self.replace_target(old, new);
            self.left.insert(old);
        }
    }

    /// Finds the files whose targets have gone. Called when the targets have changed.
    pub(super) fn find_relabelled(&mut self) {
        if self.is_in_cluster {
            return;
        }
        self.relabelled.files.retain(|_, file| !file.old.is_empty());
        for (key, path) in self
            .followed
            .iter()
            .filter(|(key, _)| !self.targets.contains_key(key))
        {
            self.relabelled
                .files
                .entry(path.clone())
                .or_default()
                .old
                .insert(*key);
        }
    }

    /// Keeps a turn that has to wait, and handles one that stops a target before it was started. Returns all other
    /// turns; one that starts a new target has the position of the old one.
    pub(super) fn hold_back(&mut self, turn: Turn, turns: &impl Turns) -> Option<Turn> {
        match turn {
            Turn::Start { key, state, origin } => {
                let target = self.targets.get(&key);
                let file = target.and_then(|target| self.relabelled.files.get_mut(&target.path));
                if let Some(file) = file {
                    if file.old.iter().any(|old| *old != key) {
                        file.new.push(key);
                        self.relabelled
                            .waiting
                            .insert(key, Turn::Start { key, state, origin });
                        return None;
                    }
                    let (stopped, position) =
                        (std::mem::take(&mut file.stopped), file.position.take());
                    if position.is_some() {
                        for old in stopped.into_iter().filter(|old| *old != key) {
                            self.replace_target(old, key);
                        }
                    }
                    return Some(Turn::Start {
                        key,
                        state: newest(state, origin, position),
                        origin,
                    });
                }
                Some(Turn::Start { key, state, origin })
            }
            Turn::Stop { key } => match self.relabelled.waiting.remove(&key) {
                Some(Turn::Start { state, .. }) => {
                    turns.stopped(key, state);
                    None
                }
                _ => Some(turn),
            },
            Turn::Try { .. } => Some(turn),
        }
    }
}

impl Relabelled {
    /// Handles the end of a reader. Returns the turns that no longer wait.
    pub(super) fn handle_stopped(
        &mut self,
        key: u64,
        path: &str,
        position: Option<Position>,
    ) -> Vec<Turn> {
        let Some(file) = self
            .files
            .get_mut(path)
            .filter(|file| file.old.contains(&key))
        else {
            return Vec::new();
        };
        file.old.remove(&key);
        file.stopped.push(key);
        let last_ns = |position: &Position| position.last_ns;
        file.position = file
            .position
            .into_iter()
            .chain(position)
            .max_by_key(last_ns);
        if !file.old.is_empty() {
            return Vec::new();
        }
        std::mem::take(&mut file.new)
            .iter()
            .filter_map(|key| self.waiting.remove(key))
            .collect()
    }
}

/// Returns the state with which a new target begins: its own, if it had these labels before, or the position at which
/// the old target's reader has stopped, whichever is newer. The times of a file only grow.
///
/// The batches of an older state are not read again if this node had read them: its log still sends them. Those of
/// another node have to be read again, although lines that came after them are then repeated.
fn newest(own: Option<Bytes>, origin: Origin, old: Option<Position>) -> Option<Bytes> {
    let Inherited { custody, batches } = own.as_ref().map(Inherited::decode).unwrap_or_default();
    let positions = custody
        .iter()
        .chain(&batches)
        .filter_map(|position| Position::decode(position));
    let own_ns = positions.map(|position| position.last_ns).max();
    let is_superseded = batches.is_empty() || origin == Origin::Fresh;
    match old {
        Some(old) if is_superseded && own_ns.is_none_or(|own_ns| own_ns < old.last_ns) => {
            Some(old.encode())
        }
        _ => own,
    }
}
