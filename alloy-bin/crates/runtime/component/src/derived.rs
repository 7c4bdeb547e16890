//! [`Derived`]: finds what has changed in a list of targets. A target that stays is the same object, also behind
//! `array.concat` or a module, so it costs one comparison of pointers.

use std::collections::HashMap;
use std::sync::Arc;

use crate::SharedTarget;
use alloy_config::Object;

/// The targets of a list in their order, each with a result that was computed when it joined the list.
pub struct Derived<T>(Vec<(SharedTarget, T)>);

impl<T> Default for Derived<T> {
    fn default() -> Self {
        Derived(Vec::new())
    }
}

impl<T> Derived<T> {
    /// Returns the targets with their results.
    pub fn entries(&self) -> &[(SharedTarget, T)] {
        &self.0
    }

    /// Returns the targets with their results, which may be changed.
    pub(crate) fn entries_mut(&mut self) -> impl Iterator<Item = (&SharedTarget, &mut T)> {
        self.0.iter_mut().map(|(target, result)| (&*target, result))
    }

    /// Takes the next version of the list, and calls `derive` for the targets that are new. Returns the results of those
    /// that are gone. A target that is listed twice may count as gone and as new.
    pub fn update<'a>(
        &mut self,
        targets: impl Iterator<Item = &'a Arc<Object>>,
        mut derive: impl FnMut(&SharedTarget) -> T,
    ) -> Vec<T> {
        let targets: Vec<&Arc<Object>> = targets.collect();
        let (kept, removed) = align(std::mem::take(&mut self.0), &targets);
        let entries = kept.into_iter().zip(targets).map(|(kept, object)| {
            kept.unwrap_or_else(|| {
                let target = SharedTarget(object.clone());
                let result = derive(&target);
                (target, result)
            })
        });
        self.0 = entries.collect();
        removed
    }
}

/// Returns the old entry of each target, if it has one, and the results of the other old entries.
///
/// Both lists are read in step. Where they differ, elements wait in a map until the other list reaches them. So only
/// about twice as many targets are hashed as have come, gone or moved.
fn align<T>(
    old: Vec<(SharedTarget, T)>,
    targets: &[&Arc<Object>],
) -> (Vec<Option<(SharedTarget, T)>>, Vec<T>) {
    let mut kept = Vec::with_capacity(targets.len());
    let mut removed = Vec::new();
    let mut waiting_entries = HashMap::new();
    let mut waiting_indexes = HashMap::new();
    let next = |index: usize| targets.get(index).map(|object| Arc::as_ptr(object));
    for entry in old {
        let address = Arc::as_ptr(entry.0.object());
        while let Some(other) = next(kept.len())
            && other != address
            && let Some(earlier) = waiting_entries.remove(&other)
        {
            kept.push(Some(earlier));
        }
        if next(kept.len()) == Some(address) {
            kept.push(Some(entry));
        } else if let Some(index) = waiting_indexes.remove(&address) {
            kept[index] = Some(entry);
        } else {
            let twin = waiting_entries.insert(address, entry);
            removed.extend(twin.map(|(_, result)| result));
            if let Some(other) = next(kept.len()) {
                waiting_indexes.insert(other, kept.len());
                kept.push(None::<(SharedTarget, T)>);
            }
        }
    }
    while let Some(address) = next(kept.len()) {
        kept.push(waiting_entries.remove(&address));
    }
    removed.extend(waiting_entries.into_values().map(|(_, result)| result));
    (kept, removed)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;
    use crate::Target;

    proptest! {
        #[test]
        fn only_new_targets_are_derived_in_any_order(
            lists in prop::collection::vec(prop::collection::vec(0..12_usize, 0..16), 1..6),
            allows_twins: bool,
        ) {
            let pool: Vec<SharedTarget> = (0..12).map(|_| Target::default().into()).collect();
            let mut derived = Derived::default();
            let mut before: Vec<usize> = Vec::new();
            for mut list in lists {
                let mut seen = BTreeSet::new();
                list.retain(|number| seen.insert(*number) || allows_twins);
                let mut added = Vec::new();
                let objects = list.iter().map(|number| pool[*number].object());
                let removed = derived.update(objects, |target| {
                    let number = pool.iter().position(|other| other.is(target)).unwrap();
                    added.push(number);
                    number
                });
                let results: Vec<usize> = derived.entries().iter().map(|entry| entry.1).collect();
                prop_assert_eq!(&results, &list);
                prop_assert!(allows_twins || added.iter().all(|number| !before.contains(number)));
                let mut came = [before, added].concat();
                let mut went = [results, removed].concat();
                came.sort_unstable();
                went.sort_unstable();
                prop_assert_eq!(came, went);
                before = list;
            }
        }
    }
}
