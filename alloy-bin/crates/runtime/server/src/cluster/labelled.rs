//! Finds targets by the value of a label, such as the name of their pod or their node.

use std::collections::BTreeSet;

use crate::routes::State;
use alloy_config::shown_label;

/// The most targets that one value finds. A value such as the name of a job can have thousands.
const TARGETS_MAX: usize = 100;

/// Returns the keys of the targets that have a label with this value, when they are scraped or as they are discovered.
pub(super) fn keys(state: &State, wanted: &str) -> BTreeSet<u64> {
    let mut keys = BTreeSet::new();
    for (owned, labels) in state.ownership.targets() {
        let Ok(key) = u64::from_str_radix(&owned.key, 16) else {
            continue;
        };
        let was_given = || {
            let given = state.components.target(&owned.component, key);
            given
                .is_some_and(|target| target.read(|pairs| has_value(pairs.iter().copied(), wanted)))
        };
        if has_value(
            labels.iter().map(|(name, value)| (&**name, &**value)),
            wanted,
        ) || was_given()
        {
            keys.insert(key);
        }
        if keys.len() == TARGETS_MAX {
            break;
        }
    }
    keys
}

/// True if a label has this value. It compares only what pages show, so that nobody can guess a credential with it.
pub(super) fn has_value<'a>(
    mut labels: impl Iterator<Item = (&'a str, &'a str)>,
    wanted: &str,
) -> bool {
    labels.any(|(name, value)| shown_label(name, value) == wanted)
}
