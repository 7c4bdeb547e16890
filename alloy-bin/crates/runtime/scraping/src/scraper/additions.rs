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
    /// The start of the component, if a reload has added it.
    started_ms: Option<i64>,
}

impl Additions {
    /// Notes the keys that a change has added to the list.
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

    /// Notes that a reload starts the component. It may replace one that has scraped the same targets until now.
    pub(super) fn note_start(&mut self, now_ms: i64) {
        self.started_ms = Some(now_ms);
    }

    /// Returns the time at which a target was added, if that was lately.
    pub(super) fn added_ms(&self, key: u64) -> Option<i64> {
        self.added_ms.get(&key).copied()
    }

    pub(super) fn started_ms(&self) -> Option<i64> {
        self.started_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_target_that_joins_earlier_ones_is_an_addition() {
        let mut additions = Additions::default();
        additions.note([].into_iter(), 0);
        additions.note([1].into_iter(), 10_000);
        additions.note([2].into_iter(), 20_000);
        assert_eq!(additions.added_ms(1), None);
        assert_eq!(additions.added_ms(2), Some(20_000));
        additions.note([].into_iter(), 20_000 + MEMORY_MS);
        assert_eq!(additions.added_ms(2), None);
    }
}
