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

/// The rank of a state of another key. The fields are compared in their order, and the largest wins.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Preference {
    /// True if no other state has taken the place of this one.
    is_last: bool,
    common_labels: usize,
    recency: Recency,
}

/// A value that is larger for newer states. The fields are compared in their order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Recency {
    period: u64,
    accepted_ns: i64,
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
    let mut states = Vec::new();
    if let Some(given) = given {
        states.push((key, given.clone()));
    }
    states.extend(records.into_iter().map(|record| (record.key, record.state)));

    // This map has the furthest state of each key.
    let mut best: BTreeMap<u64, Candidate> = BTreeMap::new();
    for (key, bytes) in states {
        let Some(state) = State::decode(bytes.clone()) else {
            if given == Some(&bytes) {
                // This is a plain position, which has nothing to compare.
                return None;
            }
            continue;
        };
        if !state.has_position() {
            continue;
        }
        let is_furthest = best
            .get(&key)
            .is_none_or(|known| state.is_further_than(&known.state));
        if is_furthest {
            best.insert(key, Candidate { key, bytes, state });
        }
    }
    // Another target of the same file keeps its state for itself.
    let former = best
        .values()
        .filter(|other| other.key != key && !targets.contains_key(&other.key));
    let chosen = match best.get(&key) {
        // The file had these labels before, and may have been read under others since then.
        Some(own) => own.last_successor(former),
        None => {
            let labels = targets.get(&key).and_then(|target| target.labels.as_ref());
            former.max_by_key(|candidate| Preference {
                is_last: !best.values().any(|other| other.continues(candidate)),
                common_labels: candidate.common_labels(labels),
                recency: candidate.recency(),
            })?
        }
    };
    (given != Some(&chosen.bytes)).then(|| chosen.bytes.clone())
}

impl Candidate {
    /// Returns the newest of the states that have taken the place of this one in turn, or this one. A state names only the
    /// last of its former keys, so the search can take several steps.
    fn last_successor<'a>(
        &'a self,
        others: impl Iterator<Item = &'a Candidate> + Clone,
    ) -> &'a Candidate {
        let mut last = self;
        loop {
            let successors = others.clone().filter(|other| other.continues(last));
            match successors.max_by_key(|other| other.recency()) {
                Some(next) => last = next,
                None => return last,
            }
        }
    }

    /// Returns true if this state has taken the place of the other one, which has another key.
    fn continues(&self, other: &Candidate) -> bool {
        let Some(lineage) = &self.state.lineage else {
            return false;
        };
        lineage.former_keys.contains(&other.key)
            && self.state.last_period() > other.state.last_period()
    }

    fn recency(&self) -> Recency {
        Recency {
            period: self.state.last_period(),
            accepted_ns: self.state.accepted_ns,
        }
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
