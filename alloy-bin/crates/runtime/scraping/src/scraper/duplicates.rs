//! Finds targets that are listed twice under different keys, as when one entry spells out a default.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use super::{Plan, Way};
use crate::Spec;

/// Keeps one of the targets that have the same URL, labels and settings.
///
/// IMPORTANT: it is the one with the lowest key, so all members keep the same, and earlier versions know its key.
pub(super) fn remove(plan: &mut Plan) {
    let mut lowest: HashMap<Identity<'_>, u64> = HashMap::with_capacity(plan.targets.len());
    let mut duplicates = Vec::new();
    for (key, (spec, way)) in &plan.targets {
        match lowest.entry(Identity::of(spec, way)) {
            Entry::Vacant(free) => _ = free.insert(*key),
            Entry::Occupied(mut other) => {
                duplicates.push(*key.max(other.get()));
                other.insert(*key.min(other.get()));
            }
        }
    }
    for key in duplicates {
        plan.targets.remove(&key);
    }
}

#[derive(PartialEq, Eq, Hash)]
struct Identity<'a> {
    /// `None`: the URL is invalid.
    url: Option<&'a http::Uri>,
    labels: &'a [u8],
    /// Two jobs of an operator may scrape one page with different rules.
    way: *const Way,
}

impl<'a> Identity<'a> {
    fn of(spec: &'a Spec, way: &Arc<Way>) -> Self {
        Identity {
            url: spec.url.as_ref().ok(),
            labels: spec.labels.packed(),
            way: Arc::as_ptr(way),
        }
    }
}
