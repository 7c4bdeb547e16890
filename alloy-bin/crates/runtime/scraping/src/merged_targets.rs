//! [`MergedTargets`]: the warning about different targets that `excluded_labels` makes one.

use std::collections::BTreeSet;

use alloy_system::{Condition, Fault};

const MERGED: Fault = Fault::warning(
    "Targets merged",
    "different targets differ only in excluded labels, so only one of them is scraped",
    "Remove the labels that tell them apart from `excluded_labels`. It is only for labels that differ between members.",
);

/// The entry of one job in the list of problems.
#[derive(Default)]
pub struct MergedTargets(Condition);

impl MergedTargets {
    /// Raises or ends the warning. Each target comes as its key, and a hash that also covers the excluded labels.
    pub fn check(&self, job: &str, excluded: &[String], targets: impl Iterator<Item = (u64, u64)>) {
        if excluded.is_empty() {
            self.0.clear();
            return;
        }
        let different = BTreeSet::from_iter(targets);
        let keys = BTreeSet::from_iter(different.iter().map(|(key, _)| key));
        let (all, left_out) = (different.len(), different.len() - keys.len());
        let detail =
            format!("{left_out} of {all} targets of {job} are left out, because of {excluded:?}");
        self.0.set(&MERGED, (left_out > 0).then_some(detail));
    }
}
