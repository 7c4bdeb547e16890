//! The choice of the state at which a log continues, among those that the members have.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::lookups::Target;
use super::saved_states::Record;
use crate::intents::State;
use alloy_formats::telemetry::Labels;

/// A state that a member has.
struct Candidate {
    key: u64,
    bytes: Bytes,
    state: State,
}

/// Returns the state at which the key continues, or `None` if that is the state that the handover gave it. `records`
/// are the states of its source.
pub(super) fn choose(
    key: u64,
    given: Option<&Bytes>,
    mut records: Vec<Record>,
    targets: &BTreeMap<u64, Target>,
) -> Option<Bytes> {
    records.sort_by_key(|record| std::cmp::Reverse(record.version));
    let mut best: BTreeMap<u64, Candidate> = BTreeMap::new();
    let states = records.into_iter().map(|record| (record.key, record.state));
    for (key, bytes) in given
        .map(|given| (key, given.clone()))
        .into_iter()
        .chain(states)
    {
        let Some(state) = State::decode(bytes.clone()) else {
            if given == Some(&bytes) {
                // This is a plain position, which has nothing to compare.
                return None;
            }
            continue;
        };
        if state.has_position()
            && best
                .get(&key)
                .is_none_or(|known| state.is_further_than(&known.state))
        {
            best.insert(key, Candidate { key, bytes, state });
        }
    }
    // Another target of the same file keeps its state for itself.
    let former = best
        .values()
        .filter(|other| other.key != key && !targets.contains_key(&other.key));
    let chosen = match best.get(&key) {
        // The file had these labels before, and may have been read under others since then.
        Some(own) => former
            .filter(|other| other.continues(own))
            .max_by_key(|other| other.recency())
            .unwrap_or(own),
        None => {
            let labels = targets.get(&key).and_then(|target| target.labels.as_ref());
            let is_last = |one: &Candidate| !best.values().any(|other| other.continues(one));
            former.max_by_key(|other| {
                (is_last(other), other.common_labels(labels), other.recency())
            })?
        }
    };
    (given != Some(&chosen.bytes)).then(|| chosen.bytes.clone())
}

impl Candidate {
    /// Returns true if this state has taken the place of the other one, which has another key.
    fn continues(&self, other: &Candidate) -> bool {
        let former_keys = self
            .state
            .lineage
            .as_ref()
            .map_or(&[][..], |lineage| &lineage.former_keys);
        former_keys.contains(&other.key) && self.state.last_period() > other.state.last_period()
    }

    /// Returns a value that is larger for newer states.
    fn recency(&self) -> (u64, i64) {
        (self.state.last_period(), self.state.accepted_ns)
    }

    /// Returns the number of these labels that the state's lines have too.
    fn common_labels(&self, labels: Option<&Labels>) -> usize {
        let own = self
            .state
            .lineage
            .as_ref()
            .and_then(|lineage| lineage.current_labels());
        let (Some(own), Some(labels)) = (own, labels) else {
            return 0;
        };
        labels
            .iter()
            .filter(|(name, value)| own.get(name) == Some(value))
            .count()
    }
}
