//! Holds the labels of a target.

use std::hash::Hasher as _;

use alloy_formats::telemetry::{Labels, SampleBatch};

/// The labels that every sample of a target gets, sorted by name: its public labels, `instance` and `job`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TargetLabels(Labels);

impl TargetLabels {
    /// Sorts the pairs; if a name occurs several times, the first pair counts.
    pub fn new(pairs: impl IntoIterator<Item = (String, String)>) -> Self {
        let mut pairs: Vec<_> = pairs.into_iter().filter(|(_, value)| !value.is_empty()).collect();
        pairs.sort_by(|a, b| a.0.cmp(&b.0));
        pairs.dedup_by(|later, first| later.0 == first.0);
        TargetLabels(Labels::new(pairs))
    }

    /// Returns the pairs, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter()
    }

    /// Returns the lane of the target's samples. Targets with the same labels write the same series, whatever their
    /// addresses are. IMPORTANT: logs store the result, and members compare it.
    pub(super) fn lane(&self) -> u64 {
        let mut hasher = twox_hash::XxHash64::with_seed(0);
        for text in self.iter().flat_map(|(name, value)| [name, value]) {
            hasher.write(text.as_bytes());
            hasher.write(&[0xff]);
        }
        hasher.finish()
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.0.get(name).is_some()
    }

    /// Adds a sample that the agent itself writes, such as `up`.
    pub(super) fn push_own(&self, batch: &mut SampleBatch, name: &str, time_ms: i64, value: f64) {
        let mut labels = vec![("__name__", name)];
        labels.extend(self.iter());
        labels.sort_unstable();
        batch.push(labels, time_ms, value);
    }
}
