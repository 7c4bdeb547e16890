//! [`TargetGroups`]: the targets of each object of a role. An event updates only the groups that have looked its object
//! up, so a pod that belongs to no service costs the role `endpoints` one search in an index.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use twox_hash::XxHash3_64;

use super::discovered::Discovered;
use super::join::{Join, object_id};
use super::labels::Labels;
use super::sources::Sources;
use crate::store::ChangedKeys;
use alloy_component::SharedTarget;
use alloy_config::{Pairs, Texts};

/// The targets of a role, grouped by the keys of its objects. A target whose labels stay remains the same object.
pub struct TargetGroups {
    sources: Arc<Sources>,
    changed: Arc<ChangedKeys>,
    /// False if changes may have been missed, so that all groups have to be made again.
    is_in_step: bool,
    groups: BTreeMap<Arc<str>, Group>,
    /// The ID of each object that a group has looked up, with the key of that group.
    dependents: BTreeSet<(u64, Arc<str>)>,
}

/// The result of an update.
#[derive(Default)]
pub struct GroupChanges {
    /// The keys of the groups that were made again or removed.
    pub keys: BTreeSet<Arc<str>>,
    /// True if one of them has other targets than before.
    pub has_other_targets: bool,
}

#[derive(Default)]
struct Group {
    /// The targets, sorted by their labels.
    targets: Arc<[SharedTarget]>,
    dependencies: Box<[u64]>,
}

/// The origin of a target's labels.
struct Origin {
    labels_hash: u64,
    /// Newer objects with the same labels replace these, so that a target keeps no old version in memory.
    discovered: Mutex<Discovered>,
}

/// Returns the namespace in the key of a group, or an empty string for a node.
pub fn namespace_of(key: &str) -> &str {
    key.split_once('/').map_or("", |(namespace, _)| namespace)
}

impl TargetGroups {
    /// Starts to follow the objects. There are no groups before the first update.
    pub fn new(sources: Arc<Sources>) -> Self {
        let changed = Arc::default();
        sources.subscribe(&changed);
        TargetGroups {
            sources,
            changed,
            is_in_step: false,
            groups: BTreeMap::new(),
            dependents: BTreeSet::new(),
        }
    }

    /// Returns the objects that are followed.
    pub fn sources(&self) -> &Sources {
        &self.sources
    }

    /// Applies the events since the last call. Returns `None` and keeps all targets while some objects are unknown.
    pub fn update(&mut self) -> Option<GroupChanges> {
        let changed = std::mem::take(&mut *lock(&self.changed));
        if !self.sources.are_complete() {
            self.is_in_step = false;
            return None;
        }
        let mut changes = GroupChanges::default();
        if std::mem::replace(&mut self.is_in_step, true) {
            for (kind, key) in changed {
                let id = object_id(kind, &key);
                let dependents = self.dependents.range((id, Arc::default())..);
                let dependents = dependents.take_while(|(other, _)| *other == id);
                changes
                    .keys
                    .extend(dependents.map(|(_, group)| group.clone()));
                if kind == self.sources.subject_kind() {
                    changes.keys.insert(key);
                }
            }
        } else {
            changes.keys = self
                .keys()
                .cloned()
                .chain(self.sources.subject_keys())
                .collect();
            changes.has_other_targets = true;
        }
        for key in &changes.keys {
            changes.has_other_targets |= self.remake(key);
        }
        Some(changes)
    }

    /// Returns the keys of all groups.
    pub fn keys(&self) -> impl ExactSizeIterator<Item = &Arc<str>> {
        self.groups.keys()
    }

    /// Returns the targets of all groups.
    pub fn targets(&self) -> impl Iterator<Item = &SharedTarget> {
        self.groups.values().flat_map(|group| &*group.targets)
    }

    /// Returns the targets of a group. The list is the same object until it changes.
    pub fn targets_of(&self, key: &str) -> Option<&Arc<[SharedTarget]>> {
        Some(&self.groups.get(key)?.targets)
    }

    /// Returns the labels by which a monitor selects a group, or `None` if it has no targets.
    pub fn selector_labels(&self, key: &str) -> Option<BTreeMap<Box<str>, Box<str>>> {
        let origin = self.targets_of(key)?.first()?.origin::<Origin>()?;
        Some(lock(&origin.discovered).objects.selector_labels())
    }

    /// Makes a group from the present objects. Returns true if its targets have changed.
    fn remake(&mut self, key: &Arc<str>) -> bool {
        let old = self.groups.remove(key).unwrap_or_default();
        for id in old.dependencies {
            self.dependents.remove(&(id, key.clone()));
        }
        let Some(subject) = self.sources.subject(key) else {
            return !old.targets.is_empty();
        };
        let Join {
            targets,
            mut dependencies,
            ..
        } = Join::new(&self.sources, &subject);
        dependencies.retain(|id| self.dependents.insert((*id, key.clone())));
        let targets = share(targets, &old.targets);
        let is_same = targets.len() == old.targets.len()
            && targets
                .iter()
                .zip(&*old.targets)
                .all(|(new, old)| new.is(old));
        let group = Group {
            targets: if is_same { old.targets } else { targets.into() },
            dependencies: dependencies.into(),
        };
        self.groups.insert(key.clone(), group);
        !is_same
    }
}

/// Sorts the targets by their labels, and takes each from `before` if it is there.
fn share(found: Vec<Discovered>, before: &[SharedTarget]) -> Vec<SharedTarget> {
    let labels: Vec<Labels> = found.iter().map(Discovered::labels).collect();
    let mut found: Vec<_> = labels.iter().map(Labels::pairs).zip(found).collect();
    found.sort_by(|(one, _), (other, _)| one.cmp(other));
    let mut known = HashMap::new();
    for target in before {
        if let Some(origin) = target.origin::<Origin>() {
            known.insert(origin.labels_hash, target.clone());
        }
    }
    let mut targets = Vec::with_capacity(found.len());
    let mut text = Vec::new();
    for (pairs, discovered) in found {
        text.clear();
        for part in pairs.iter().flat_map(|(name, value)| [name, value]) {
            text.extend_from_slice(part.as_bytes());
            text.push(0xff);
        }
        let labels_hash = XxHash3_64::oneshot(&text);
        if let Some(origin) = known
            .get(&labels_hash)
            .and_then(SharedTarget::origin::<Origin>)
        {
            *lock(&origin.discovered) = discovered;
        } else {
            let discovered = Mutex::new(discovered);
            known.insert(
                labels_hash,
                SharedTarget::computed(Origin {
                    labels_hash,
                    discovered,
                }),
            );
        }
        targets.push(known[&labels_hash].clone());
    }
    targets
}

impl Texts for Origin {
    fn compute(&self, take: &mut dyn FnMut(&Pairs<'_>)) {
        let labels = lock(&self.discovered).labels();
        take(&labels.pairs());
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // The data is consistent after every step, so a poisoned lock can be used.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests;
