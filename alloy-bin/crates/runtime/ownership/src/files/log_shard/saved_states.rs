//! The newest state of each key that this member has written or received. No I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use alloy_cluster::Handover;
use alloy_cluster::handovers::Version;
use alloy_cluster::jobs::SavedState;
use bytes::Bytes;

use crate::intents::State;

/// The time for which the state of a key that is no longer a target is kept. Only the time while the component runs
/// counts.
const KEPT: Duration = Duration::from_secs(24 * 3600);
/// The most states of keys that are not targets. They take about 50 MiB.
const UNUSED_MAX: usize = 1 << 17;

/// The state of a key with its version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) key: u64,
    pub(super) version: Version,
    pub(super) state: Bytes,
}

impl Record {
    /// Returns the next state that has changed in the handover.
    pub(super) fn poll_changed(handover: &mut Handover) -> Option<Record> {
        loop {
            let key = handover.poll_changed_state()?;
            if let Some((version, state)) = handover.state(key) {
                return Some(Record {
                    key,
                    version,
                    state,
                });
            }
        }
    }

    pub(super) fn to_saved(&self) -> SavedState {
        (self.key, self.version, self.state.clone())
    }
}

/// The states of one component.
#[derive(Debug, Default)]
pub(super) struct SavedStates {
    entries: BTreeMap<u64, Entry>,
    /// The keys with their sources, source first.
    by_source: BTreeSet<(u64, u64)>,
    /// The keys whose states are not in the file yet.
    changed: BTreeSet<u64>,
    /// The length of all states together.
    bytes: usize,
}

#[derive(Debug)]
struct Entry {
    version: Version,
    state: Bytes,
    /// The last period of the state.
    period: Option<u64>,
    source: u64,
    needed: Instant,
}

impl SavedStates {
    /// Stores the present state of a key, if it has a position. The known state stays, with the new version, if it
    /// is further.
    pub(super) fn put(&mut self, now: Instant, record: Record) {
        let Record {
            key,
            version,
            state,
        } = record;
        let decoded = State::decode(state.clone());
        if decoded
            .as_ref()
            .is_some_and(|decoded| !decoded.has_position())
        {
            return;
        }
        let mut source = decoded
            .as_ref()
            .and_then(|decoded| Some(decoded.lineage.as_ref()?.source));
        let period = decoded.as_ref().map(State::last_period);
        if let Some(known) = self.entries.get_mut(&key) {
            // Within a period, each state continues the one before it. Both sides of a split can have the same term.
            let is_next = known.period == period
                && known.version.term == version.term
                && known.version < version;
            if !is_next
                && let (Some(old), Some(new)) = (State::decode(known.state.clone()), &decoded)
                && old.is_further_than(new)
            {
                known.version = version;
                self.changed.insert(key);
                return;
            }
            source = source.or(Some(known.source));
        }
        self.remove(key);
        let source = source.unwrap_or(key);
        self.bytes += state.len();
        self.entries.insert(
            key,
            Entry {
                version,
                state,
                period,
                source,
                needed: now,
            },
        );
        self.by_source.insert((source, key));
        self.changed.insert(key);
    }

    /// Returns the states of all keys under which a source was read.
    pub(super) fn of_source(&self, source: u64) -> impl Iterator<Item = Record> {
        self.by_source
            .range((source, 0)..=(source, u64::MAX))
            .filter_map(|(_, key)| self.get(*key))
    }

    pub(super) fn get(&self, key: u64) -> Option<Record> {
        self.entries.get(&key).map(|entry| Record {
            key,
            version: entry.version,
            state: entry.state.clone(),
        })
    }

    pub(super) fn all(&self) -> Vec<Record> {
        self.entries
            .keys()
            .filter_map(|key| self.get(*key))
            .collect()
    }

    /// Returns the length of all states together.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the states that have changed since the last call.
    pub(super) fn poll_changed(&mut self) -> Vec<Record> {
        std::mem::take(&mut self.changed)
            .into_iter()
            .filter_map(|key| self.get(key))
            .collect()
    }

    /// Removes the states of keys that have not been targets for a day, and the oldest ones if there are too many.
    pub(super) fn expire(&mut self, now: Instant, is_target: impl Fn(u64) -> bool) {
        let mut unused = Vec::new();
        for (key, entry) in &mut self.entries {
            if is_target(*key) {
                entry.needed = now;
            } else {
                unused.push((now.saturating_duration_since(entry.needed), *key));
            }
        }
        unused.sort_unstable();
        let kept = unused
            .partition_point(|(age, _)| *age < KEPT)
            .min(UNUSED_MAX);
        for (_, key) in &unused[kept..] {
            self.remove(*key);
        }
    }

    fn remove(&mut self, key: u64) {
        if let Some(entry) = self.entries.remove(&key) {
            self.by_source.remove(&(entry.source, key));
            self.bytes -= entry.state.len();
        }
    }
}
