//! Holds the labels of a target.

use std::hash::Hasher as _;

use alloy_formats::telemetry::{Labels, SampleBatch};

/// The labels that every sample of a target gets, sorted by name: its public labels, `instance` and `job`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TargetLabels {
    labels: Labels,
    lane: u64,
}

impl TargetLabels {
    /// Sorts the pairs; if a name occurs several times, the first pair counts.
    pub fn new(pairs: impl IntoIterator<Item = (String, String)>) -> Self {
        let mut pairs: Vec<_> = pairs
            .into_iter()
            .filter(|(_, value)| !value.is_empty())
            .collect();
        pairs.sort_by(|a, b| a.0.cmp(&b.0));
        pairs.dedup_by(|later, first| later.0 == first.0);
        TargetLabels {
            labels: Labels::new(pairs),
            lane: 0,
        }
        .with_lane_of(|_| true)
    }

    /// Returns the pairs, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.labels.iter()
    }

    /// Makes the lane depend only on the labels whose names count. IMPORTANT: logs store the lane, and members compare it.
    pub(super) fn with_lane_of(self, counts: impl Fn(&str) -> bool) -> Self {
        let mut hasher = twox_hash::XxHash64::with_seed(0);
        for text in self
            .iter()
            .filter(|(name, _)| counts(name))
            .flat_map(|(name, value)| [name, value])
        {
            hasher.write(text.as_bytes());
            hasher.write(&[0xff]);
        }
        TargetLabels {
            lane: hasher.finish(),
            ..self
        }
    }

    /// Returns the lane of the target's samples. Targets with the same labels write the same series, whatever their
    /// addresses are.
    pub(super) fn lane(&self) -> u64 {
        self.lane
    }

    /// Returns the size of the labels in a sample.
    pub(super) fn bytes(&self) -> usize {
        self.packed().len()
    }

    /// Returns bytes that are equal for equal labels.
    pub(super) fn packed(&self) -> &[u8] {
        self.labels.as_ref().packed()
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.labels.get(name).is_some()
    }

    /// Adds a sample that the agent itself writes, such as `up`.
    pub(super) fn push_own(&self, batch: &mut SampleBatch, name: &str, time_ms: i64, value: f64) {
        let mut labels = vec![("__name__", name)];
        labels.extend(self.iter());
        labels.sort_unstable();
        batch.push(labels, time_ms, value);
    }
}
