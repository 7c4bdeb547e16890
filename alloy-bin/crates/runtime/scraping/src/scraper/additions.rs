//! The targets that were added lately. The cluster remembers the last slot of a removed target, but the slots until its
//! return are not missed.

use std::collections::HashMap;

use crate::slots::Slots;

/// The time for which an addition is remembered. A target starts much sooner.
const MEMORY_MS: i64 = 60_000;

/// The longest time for which a new target may have waited for the other members, which load a change a moment apart.
const CLAIM_MS_MAX: i64 = 5000;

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

    /// Notes that a reload starts the component. It may replace one that has scraped the same targets until now.
    pub(super) fn note_start(&mut self, now_ms: i64) {
        self.started_ms = Some(now_ms);
    }

    /// Returns the time after which the slots of a new shared target are due, if it has only just been added. Without it, a
    /// slot would be lost while the members agree on the owner.
    pub(super) fn due_after_ms(&self, key: u64, slots: Slots, now_ms: i64) -> Option<i64> {
        let added_ms = self.added_ms.get(&key).copied().max(self.started_ms)?;
        // The scrape of a slot begins a little after it.
        let last_ms = slots.last(added_ms);
        let has_begun = slots.begins_ms(last_ms) <= added_ms;
        (now_ms - added_ms < slots.interval_ms().min(CLAIM_MS_MAX)).then_some(if has_begun {
            added_ms
        } else {
            last_ms - 1
        })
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
    fn a_new_target_takes_the_slot_that_has_passed_since_the_reload_and_no_earlier_one() {
        let slots = Slots::new(1, 15_000);
        let slot_ms = slots.after(1_000_000);
        let first_slot = |started_ms: Option<i64>, now_ms| {
            let mut additions = Additions::default();
            additions.note([1].into_iter(), slot_ms - 9000);
            additions.started_ms = started_ms;
            let done_ms = additions.due_after_ms(1, slots, now_ms);
            slots.begin(done_ms, now_ms).slot_ms - slot_ms
        };
        assert_eq!(first_slot(Some(slot_ms - 500), slot_ms + 500), 0);
        assert_eq!(first_slot(Some(slot_ms + 200), slot_ms + 500), 15_000);
        assert_eq!(first_slot(Some(slot_ms - 500), slot_ms + 6000), 15_000);
        assert_eq!(first_slot(None, slot_ms + 500), 15_000);
    }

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
