//! Functions for the borrowed labels of a target.

use alloy_config::Pairs;
use alloy_relabel::LabelSet;

/// Returns the value of a label.
pub fn label<'a>(pairs: &Pairs<'a>, name: &str) -> Option<&'a str> {
    let index = pairs.binary_search_by_key(&name, |(name, _)| name).ok()?;
    Some(pairs[index].1)
}

/// Calls `read` with the labels that rules have left.
pub fn read_label_set<T>(labels: LabelSet<'_>, read: impl FnOnce(&Pairs<'_>) -> T) -> T {
    let owned = labels.into_pairs();
    let pairs = owned.iter().map(|(name, value)| (&**name, &**value));
    read(&pairs.collect::<Vec<_>>())
}
