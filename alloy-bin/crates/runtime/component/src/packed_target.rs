//! [`PackedTarget`]: a target of a file or another polled list. It stores only the values in which it differs from an
//! earlier target with the same label names.

use std::collections::HashMap;
use std::sync::Arc;

use crate::{SharedTarget, Target};
use alloy_config::{Pairs, Texts};

/// The byte between two values. UTF-8 never contains it.
const SEPARATOR: u8 = 0xff;
/// The value that stands for that of the template. UTF-8 never contains it either.
const AS_TEMPLATE: &[u8] = &[0xfe];

/// Replaces a sorted list of targets by those that were found, without duplicates. A target that stays remains the same
/// object. Returns true if the list has changed.
pub fn replace_targets(list: &mut Vec<SharedTarget>, mut found: Vec<Target>) -> bool {
    found.sort_by_cached_key(sort_key);
    found.dedup();
    let mut has_changed = found.len() != list.len();
    let before = std::mem::replace(list, Vec::with_capacity(found.len()));
    let mut templates = Templates::of(&before);
    let mut before = before.iter().peekable();
    for target in &found {
        let mut same = None;
        while same.is_none()
            && let Some(old) = before.peek()
        {
            let order = old.read(|pairs| pairs.iter().copied().cmp(target.pairs()));
            if order.is_gt() {
                break;
            }
            same = before.next().filter(|_| order.is_eq()).cloned();
        }
        has_changed |= same.is_none();
        list.push(same.unwrap_or_else(|| SharedTarget::computed(templates.pack(target))));
    }
    has_changed
}

/// Returns bytes that have the order of the targets. Most labels of two targets are equal, and one comparison passes them all.
fn sort_key(target: &Target) -> Vec<u8> {
    let mut key = Vec::new();
    for text in target.pairs().flat_map(<[&str; 2]>::from) {
        // UTF-8 has no byte 255, so the zero at the end is less than any other.
        key.extend(text.bytes().map(|byte| byte + 1));
        key.push(0);
    }
    key
}

struct PackedTarget {
    template: Arc<Target>,
    /// The values in the order of the template's names.
    values: Box<[u8]>,
}

impl Texts for PackedTarget {
    fn compute(&self, take: &mut dyn FnMut(&Pairs<'_>)) {
        let values = self.values.split(|byte| *byte == SEPARATOR);
        let mut pairs: Vec<_> = self.template.pairs().collect();
        for (pair, value) in pairs.iter_mut().zip(values) {
            if value != AS_TEMPLATE {
                pair.1 = str::from_utf8(value).expect("it was a text when it was packed");
            }
        }
        take(&pairs);
    }
}

/// One template for each set of label names.
struct Templates<'a>(HashMap<Vec<&'a String>, Arc<Target>>);

impl<'a> Templates<'a> {
    fn of(targets: &'a [SharedTarget]) -> Self {
        let packed = targets
            .iter()
            .filter_map(SharedTarget::origin::<PackedTarget>);
        let mut used: Vec<&Arc<Target>> = packed.map(|packed| &packed.template).collect();
        used.dedup_by_key(|template| Arc::as_ptr(template));
        let named = |template: &'a Arc<Target>| (template.0.keys().collect(), template.clone());
        Templates(used.into_iter().map(named).collect())
    }

    fn pack(&mut self, target: &'a Target) -> PackedTarget {
        let entry = self.0.entry(target.0.keys().collect());
        let template = entry.or_insert_with(|| Arc::new(target.clone())).clone();
        let mut values = Vec::new();
        for (value, usual) in target.0.values().zip(template.0.values()) {
            values.push(if value == usual {
                AS_TEMPLATE
            } else {
                value.as_bytes()
            });
        }
        let values = values.join(&SEPARATOR).into();
        PackedTarget { template, values }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;
    use proptest::sample::select;

    use super::*;

    proptest! {
        #[test]
        fn a_list_has_the_found_targets_and_keeps_those_that_stay(
            looks in vec(vec(btree_map(select(vec!["a", "b"]), select(vec!["", "1", "\u{fe}\u{ff}"]), 0..3), 0..6), 1..6),
        ) {
            let mut list = Vec::new();
            for look in looks {
                let found: Vec<Target> = look.into_iter().map(Target::from_pairs).collect();
                let expected = BTreeSet::from_iter(found.clone());
                let before: Vec<SharedTarget> = list.clone();
                let has_changed = replace_targets(&mut list, found);
                prop_assert!(list.iter().map(SharedTarget::target).eq(expected));
                prop_assert_eq!(has_changed, list != before);
                for target in &list {
                    prop_assert!(before.iter().all(|old| old.is(target) || old != target));
                }
            }
        }
    }
}
