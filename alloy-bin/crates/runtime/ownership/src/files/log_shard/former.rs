//! The states of files that were read under another name of the component. No I/O, apart from loading them.
//!
//! A new component finds them in two places: in the folders of the components that this member has removed, and at the
//! members that still have the old configuration.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use alloy_cluster::handovers::Activity;
use alloy_cluster::jobs::StateFile;
use bytes::Bytes;

use super::choice::choose;
use super::lookups::Target;
use super::messages::{ANSWER_BYTES_MAX, Finding, Question};
use super::saved_states::Record;
use super::source_of;
use crate::intents::State;
use crate::member::shard::Core;

/// Returns true if the first of two positions in a file is before the second.
pub(crate) type IsBehind = fn(&[u8], &[u8]) -> bool;

/// The states of the shared files of a removed component.
#[derive(Debug)]
pub struct FormerStates {
    pub(super) records: Vec<Record>,
    sources: BTreeSet<u64>,
}

impl FormerStates {
    /// Returns the file with the states of the component that has this folder.
    pub fn file(folder: &Path) -> std::path::PathBuf {
        StateFile::new(folder).path().to_owned()
    }

    /// Loads the states in a component's folder. Returns `None` if there are none, or they cannot be read. Blocks.
    pub fn load(folder: &Path) -> Option<Self> {
        let (mut records, mut sources) = (BTreeMap::new(), BTreeSet::new());
        for (key, version, state) in StateFile::new(folder).load().ok()? {
            let lineage = State::decode(state.clone()).and_then(|state| state.lineage);
            // The logs of containers are their own sources.
            if let Some(lineage) = lineage.filter(|lineage| lineage.source != key) {
                sources.insert(lineage.source);
                records.insert(
                    key,
                    Record {
                        key,
                        version,
                        state,
                    },
                );
            }
        }
        let records: Vec<Record> = records.into_values().collect();
        (!records.is_empty()).then_some(FormerStates { records, sources })
    }

    /// Returns true if the component has read the file with this path.
    pub fn has_file(&self, path: &str) -> bool {
        self.sources.contains(&source_of(path))
    }
}

/// Returns one state for each key. Of two components that have read the same file, the one that is behind counts, so that
/// no line is left out.
pub(super) fn merge(records: impl IntoIterator<Item = Record>, is_behind: IsBehind) -> Vec<Record> {
    let mut best: BTreeMap<u64, (Record, State)> = BTreeMap::new();
    for record in records {
        let Some(state) = with_position(&record.state) else {
            continue;
        };
        match best.entry(record.key) {
            Entry::Vacant(entry) => drop(entry.insert((record, state))),
            Entry::Occupied(mut known) if replaces(&state, &known.get().1, is_behind) => {
                known.insert((record, state));
            }
            Entry::Occupied(_) => {}
        }
    }
    best.into_values().map(|(record, _)| record).collect()
}

/// Returns true if the state of another component concerns a key that has this state of its own.
///
/// IMPORTANT: a component that has read a file beside another one must not continue at the position of that one.
pub(super) fn concerns(former: &Record, own: Option<&Bytes>) -> bool {
    let Some(own) = own.and_then(with_position) else {
        return own.is_none_or(|own| State::decode(own.clone()).is_some());
    };
    State::decode(former.state.clone()).is_some_and(|former| former.has_period(own.last_period()))
}

/// Returns the state of another component at which a key continues, if one is better than its own.
pub(super) fn better_than(
    (key, own): (u64, Option<&Bytes>),
    mut former: Vec<Record>,
    targets: &BTreeMap<u64, Target>,
    is_behind: IsBehind,
) -> Option<Bytes> {
    former.retain(|record| concerns(record, own));
    let former = merge(former, is_behind);
    let Some(mut best) = own.and_then(with_position) else {
        return choose(key, None, former, targets);
    };
    let mut better = None;
    for record in former {
        if let Some(state) =
            with_position(&record.state).filter(|state| replaces(state, &best, is_behind))
        {
            (best, better) = (state, Some(record.state));
        }
    }
    better
}

/// Returns what other components of this member know about the files in the questions.
pub(super) fn findings(components: &[&Core], questions: &[Question]) -> Vec<(u64, Finding)> {
    let asked: BTreeMap<u64, u64> = questions.iter().map(|one| (one.source, one.key)).collect();
    let (mut findings, mut bytes) = (Vec::new(), 0);
    for core in components {
        let inner = core.lock();
        for (key, path) in &inner.names {
            let Some(asked_key) = asked.get(&source_of(path)) else {
                continue;
            };
            let Some((version, state)) = inner.handover.state(*key) else {
                continue;
            };
            if bytes > ANSWER_BYTES_MAX {
                findings.push((*asked_key, Finding::AskAgain));
                continue;
            }
            bytes += state.len();
            let activity = inner.handover.status(*key).map(|status| status.activity);
            // A key that waits for its own lookup does not count, or two components would wait for each other.
            let is_read = matches!(activity, Some(Activity::Acting | Activity::Stopping))
                && inner.intents.has_period(*key)
                && !core.has_ended();
            let record = Record {
                key: *key,
                version,
                state,
            };
            findings.push((*asked_key, Finding::Former { is_read, record }));
        }
    }
    findings
}

/// Returns true if a file continues at the `new` state instead of the `known` one.
fn replaces(new: &State, known: &State, is_behind: IsBehind) -> bool {
    match (
        new.has_period(known.last_period()),
        known.has_period(new.last_period()),
    ) {
        (true, true) => new.is_further_than(known),
        (is_later, _) if is_later => true,
        (_, is_earlier) => !is_earlier && is_behind(new.first_position(), known.first_position()),
    }
}

fn with_position(state: &Bytes) -> Option<State> {
    State::decode(state.clone()).filter(State::has_position)
}
