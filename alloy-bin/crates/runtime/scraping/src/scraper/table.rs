//! [`Table`]: all targets of a component, including those that other members scrape.
//!
//! Targets can be listed twice. All members choose the same one, whatever the order of their events:
//!
//! | the targets have | the one that counts |
//! | --- | --- |
//! | the same key in different jobs | that of the job whose name comes first |
//! | different keys and the same identity, as when one spells out a default | that with the shortest interval, and then the lowest key. IMPORTANT: earlier versions choose it, too |

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use super::job::Job;
use super::listed::{Described, Entry, Listed};
use alloy_ownership::KeyChanges;

/// Changes of targets that take effect in one step.
#[derive(Default)]
pub struct TargetChanges {
    /// The keys that a job no longer has.
    pub(super) removed: Vec<(u64, Arc<Job>)>,
    /// The new targets. Each replaces the one that its job had under the same key.
    pub(super) added: Vec<Described>,
    /// The keys whose job has other settings.
    pub(super) reconfigured: Vec<u64>,
    /// The digest of the labels for zones and groups, if a job has a new preparation. All jobs of a component have the same.
    pub(super) setting: Option<u64>,
}

/// The effect of some [`TargetChanges`] on the targets that count.
#[derive(Default)]
pub(super) struct Effect {
    pub(super) keys: KeyChanges,
    /// The affinities of the keys that are added, if the table has ever had one.
    pub(super) affinities: Vec<(u64, Option<u64>)>,
    /// The keys that are removed, under the same condition.
    pub(super) removed: Vec<(u64, Option<u64>)>,
    /// The keys that may have changed, each with true if it counted before.
    pub(super) touched: HashMap<u64, bool>,
    /// The targets whose keys no longer count.
    pub(super) ended: HashMap<u64, Listed>,
}

#[derive(Default)]
pub(super) struct Table {
    entries: BTreeMap<u64, Entry>,
    /// The targets of further jobs with the key of an entry.
    shadowed: HashMap<u64, Vec<Entry>>,
    /// The identity, the interval and the key of each entry.
    identities: BTreeSet<(u64, u32, u64)>,
    has_had_affinities: bool,
}

impl Table {
    /// Returns the target with this key, if it counts.
    pub(super) fn entry(&self, key: u64) -> Option<&Entry> {
        let entry = self.entries.get(&key)?;
        (self.keys_of(entry.identity).next() == Some(key)).then_some(entry)
    }

    pub(super) fn contains(&self, key: u64) -> bool {
        self.entry(key).is_some()
    }

    /// Returns all keys, also those that do not count.
    pub(super) fn keys(&self) -> impl Iterator<Item = u64> {
        self.entries.keys().copied()
    }

    pub(super) fn lanes(&self) -> HashSet<u64> {
        self.entries.values().map(|entry| entry.lane).collect()
    }

    /// Returns the targets that count, and have the same labels as another one.
    pub(super) fn with_shared_lanes(&self) -> Vec<Listed> {
        let mut entries = Vec::from_iter(self.keys().filter_map(|key| self.entry(key)));
        entries.sort_by_key(|entry| entry.lane);
        let lanes = entries.chunk_by(|one, other| one.lane == other.lane);
        let shared = lanes.filter(|entries| entries.len() > 1).flatten();
        shared.map(|entry| entry.listed.clone()).collect()
    }

    pub(super) fn apply(&mut self, changes: TargetChanges) -> Effect {
        let mut effect = Effect::default();
        let mut descriptions = HashMap::new();
        for (key, job) in changes.removed {
            self.replace(key, &job.preparation.name, None, &mut effect);
        }
        for Described {
            key,
            entry,
            name,
            zone,
            affinity,
        } in changes.added
        {
            self.has_had_affinities |= affinity.is_some();
            descriptions.insert((key, entry.identity), (name, zone, affinity));
            let listed = entry.listed.clone();
            self.replace(key, listed.job_name(), Some(entry), &mut effect);
        }
        for key in effect.touched.keys() {
            let Some(entry) = self.entry(*key) else {
                effect.keys.remove(*key);
                effect
                    .removed
                    .extend(self.has_had_affinities.then_some((*key, None)));
                continue;
            };
            effect.ended.remove(key);
            let (name, zone, affinity) = descriptions
                .remove(&(*key, entry.identity))
                .unwrap_or_else(|| {
                    let described = Listed::describe(entry.listed.clone());
                    (described.name, described.zone, described.affinity)
                });
            effect.keys.add(*key, name, zone);
            effect
                .affinities
                .extend(self.has_had_affinities.then_some((*key, affinity)));
        }
        for key in changes.reconfigured {
            let counts = self.contains(key);
            effect.touched.entry(key).or_insert(counts);
        }
        if effect.touched.len() > self.entries.len() / 2 {
            // A tree that has grown by insertions is a third empty, and a collected one is full.
            self.entries = std::mem::take(&mut self.entries).into_iter().collect();
            self.identities = std::mem::take(&mut self.identities).into_iter().collect();
        }
        effect
    }

    /// Replaces or removes the target that a job has under a key.
    fn replace(&mut self, key: u64, job_name: &str, new: Option<Entry>, effect: &mut Effect) {
        self.touch(key, effect);
        let mut candidates = self.shadowed.remove(&key).unwrap_or_default();
        if let Some(old) = self.entries.get(&key) {
            let place = (old.identity, old.interval_ms, key);
            self.touch_lowest(old.identity, effect);
            self.identities.remove(&place);
            candidates.extend(self.entries.remove(&key));
        }
        candidates.retain(|entry| entry.listed.job_name() != job_name);
        candidates.extend(new);
        candidates.sort_by(|one, other| other.listed.job_name().cmp(one.listed.job_name()));
        if let Some(first) = candidates.pop() {
            self.touch_lowest(first.identity, effect);
            self.identities
                .insert((first.identity, first.interval_ms, key));
            self.entries.insert(key, first);
        }
        if !candidates.is_empty() {
            self.shadowed.insert(key, candidates);
        }
    }

    /// Notes the key that counts for an identity and the next one, before a key joins or leaves them.
    fn touch_lowest(&self, identity: u64, effect: &mut Effect) {
        for key in self.keys_of(identity).take(2) {
            self.touch(key, effect);
        }
    }

    fn touch(&self, key: u64, effect: &mut Effect) {
        effect.touched.entry(key).or_insert_with(|| {
            let counting = self.entry(key).map(|entry| (key, entry.listed.clone()));
            let counts = counting.is_some();
            effect.ended.extend(counting);
            counts
        });
    }

    fn keys_of(&self, identity: u64) -> impl Iterator<Item = u64> {
        let range = self
            .identities
            .range((identity, 0, 0)..=(identity, u32::MAX, u64::MAX));
        range.map(|(.., key)| *key)
    }
}

#[cfg(test)]
mod tests;
