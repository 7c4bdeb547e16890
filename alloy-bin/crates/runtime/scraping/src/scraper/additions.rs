//! The targets that were added lately. The cluster remembers the last slot of a removed target, but the slots until its
//! return are not missed.

use std::collections::HashMap;

/// The time for which an addition is remembered. A target starts much sooner.
const MEMORY_MS: i64 = 60_000;

/// The times at which targets were added.
#[derive(Default)]
pub(super) struct Additions {
    /// The first targets are no addition: they may have been listed while this agent was down.
    has_had_targets: bool,
    added_ms: HashMap<u64, i64>,
}

impl Additions {
    /// Notes the keys that a new plan has, and the plan before it had not.
    pub(super) fn note(&mut self, keys: impl Iterator<Item = u64>, now_ms: i64) {
        self.added_ms
            .retain(|_, added_ms| now_ms - *added_ms < MEMORY_MS);
        self.added_ms.shrink_to_fit();
        if self.has_had_targets {
            self.added_ms.extend(keys.map(|key| (key, now_ms)));
        } else {
            self.has_had_targets = keys.count() > 0;
        }
    }

    /// Returns true if the target was not listed at the time of `slot_ms`, and has come back since.
    pub(super) fn was_unlisted(&self, key: u64, slot_ms: i64) -> bool {
        let added_ms = self.added_ms.get(&key);
        added_ms.is_some_and(|added_ms| slot_ms < *added_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_target_that_joins_earlier_ones_was_unlisted_before() {
        let mut additions = Additions::default();
        additions.note([].into_iter(), 0);
        additions.note([1].into_iter(), 10_000);
        additions.note([2].into_iter(), 20_000);
        assert!(!additions.was_unlisted(1, 5_000));
        assert!(additions.was_unlisted(2, 15_000));
        assert!(!additions.was_unlisted(2, 25_000));
        additions.note([].into_iter(), 20_000 + MEMORY_MS);
        assert!(!additions.was_unlisted(2, 15_000));
    }
}
