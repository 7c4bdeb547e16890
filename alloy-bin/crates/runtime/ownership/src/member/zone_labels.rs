//! [`ZoneLabels`]: the labels that name the zone of a target.

use std::sync::Arc;

use alloy_cluster::{Key, StableKey};

/// The labels that name the zone of a target, by priority. Without any, targets have no zones. Cheap to clone.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ZoneLabels(Arc<[String]>);

impl ZoneLabels {
    /// Creates the list from the names of the labels.
    pub fn new(names: impl IntoIterator<Item = String>) -> Self {
        ZoneLabels(names.into_iter().filter(|name| !name.is_empty()).collect())
    }

    /// Returns the digest of these labels and of those in `group_by`. IMPORTANT: members compare it.
    pub fn setting(&self, group_by: &[String]) -> u64 {
        Key::of(format!("{}\n{}", self.0.join(","), group_by.join(",")))
    }

    /// Returns the zone of a target. `label` returns the value of one of its labels.
    pub fn zone<'a>(&self, label: impl Fn(&str) -> Option<&'a str>) -> Option<Arc<str>> {
        self.0
            .iter()
            .find_map(|name| label(name).filter(|zone| !zone.is_empty()))
            .map(Arc::from)
    }
}
