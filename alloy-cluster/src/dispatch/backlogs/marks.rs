//! [`Marks`]: the high-water mark of each key, which says how far any member has delivered it.
//!
//! A member notes its own deliveries. It tells the others only the marks of keys of which they report a backlog, so a
//! healthy cluster exchanges none.

use std::collections::HashMap;

use super::backlog::KEYS_MAX;
use crate::sharding::Key;

/// The age at which a mark may be forgotten, so that those of deleted keys do not pile up.
const AGE_MS_MAX: u64 = 3_600_000;
/// The time by which two members can be apart with their records of one slot.
const SCRAPE_MS_MAX: u64 = 5000;
/// The most runs of other members that are kept for one key.
const RUNS_MAX: usize = 4;

/// The identity of a record that any owner of the key would have made, such as the scrape of a target for one time.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Slot {
    /// The time for which the record stands, in milliseconds.
    pub time: u64,
    /// The number of items in the record. A record is no duplicate of a smaller one, such as a failed scrape.
    /// With 0 it is no duplicate of any record, and makes none.
    pub items: u32,
}

/// The newest delivered record of a key.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Mark {
    pub(crate) stamp_ms: u64,
    pub(crate) slot_time: u64,
    /// The last slots that the member with this mark has made and delivered itself.
    pub(crate) run: Run,
}

/// Evenly spaced slots, each with at least `items` items. The default has none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Run {
    pub(crate) first: u64,
    pub(crate) last: u64,
    pub(crate) step: u64,
    pub(crate) items: u32,
}

/// The marks that this member knows.
#[derive(Default)]
pub(crate) struct Marks {
    by_key: HashMap<Key, Mark>,
    /// The runs of other members, while this one has undelivered records.
    other_runs: HashMap<Key, Vec<Run>>,
    /// The number of marks at which the old ones are removed.
    sweep_at: usize,
}

impl Marks {
    pub(crate) fn find(&self, key: Key) -> Option<&Mark> {
        self.by_key.get(&key)
    }

    /// Notes a delivered record, and returns the key's own run.
    pub(crate) fn raise(&mut self, key: Key, stamp_ms: u64, slot_time: u64) -> &mut Run {
        if self.by_key.len() > self.sweep_at {
            let oldest_ms = stamp_ms.saturating_sub(AGE_MS_MAX);
            self.by_key.retain(|_, mark| mark.stamp_ms >= oldest_ms);
            if self.by_key.len() > KEYS_MAX {
                self.by_key.clear();
            }
            self.sweep_at = 2 * self.by_key.len();
        }
        let mark = self.by_key.entry(key).or_default();
        mark.stamp_ms = mark.stamp_ms.max(stamp_ms);
        mark.slot_time = mark.slot_time.max(slot_time);
        &mut mark.run
    }

    /// Takes the mark of another member.
    pub(super) fn merge(&mut self, key: Key, mark: Mark) {
        self.raise(key, mark.stamp_ms, mark.slot_time);
        if mark.run.items > 0 && self.other_runs.len() < KEYS_MAX {
            let runs = self.other_runs.entry(key).or_default();
            runs.retain(|run| run.first != mark.run.first);
            runs.insert(0, mark.run);
            runs.truncate(RUNS_MAX);
        }
    }

    pub(crate) fn forget_other_runs(&mut self) {
        self.other_runs = HashMap::new();
    }

    /// Returns true if a newer record of the key is delivered. Stamp and slot have to agree, because a clock can be
    /// wrong, and a source can give any time. But two records of one slot can have their stamps in either order.
    pub(crate) fn is_late(&self, key: Key, stamp_ms: u64, slot: Option<Slot>) -> bool {
        let Some(mark) = self.find(key) else {
            return false;
        };
        let Some(slot) = slot else {
            return stamp_ms < mark.stamp_ms;
        };
        let is_of_last_slot = self.other_runs.contains_key(&key)
            && stamp_ms < mark.stamp_ms + SCRAPE_MS_MAX
            && (1..SCRAPE_MS_MAX).contains(&mark.slot_time.saturating_sub(slot.time));
        stamp_ms < mark.stamp_ms && slot.time <= mark.slot_time || is_of_last_slot
    }

    /// Returns true if another member has delivered a record of its own for this slot.
    pub(crate) fn is_delivered_by_other(&self, key: Key, slot: Slot) -> bool {
        let mut runs = self.other_runs.get(&key).into_iter().flatten();
        runs.any(|run| run.contains(slot))
    }

    /// Returns true if any member has delivered this slot and a later one. A slot can have several records, so the rest
    /// of a run's last slot may be in an adopted log.
    pub(crate) fn is_delivered_whole(&self, key: Key, slot: Slot) -> bool {
        let own = self.find(key).map(|mark| &mark.run);
        let mut runs = self.other_runs.get(&key).into_iter().flatten().chain(own);
        runs.any(|run| run.contains(slot) && slot.time < run.last)
    }
}

impl Run {
    /// Adds a slot. The run begins anew after a gap, or with a record of quite another size.
    pub(crate) fn extend(&mut self, slot: Slot) {
        // A record that was made late has a time between its slot and the next one.
        let is_regular = self.last - self.first > self.step;
        let passed = slot.time.saturating_sub(self.last);
        let step = match passed.checked_div(self.step) {
            Some(slots @ 0..=1) if is_regular => slots * self.step,
            _ => passed,
        };
        if step == 0 {
            return;
        }
        if slot.items.checked_ilog2() != self.items.checked_ilog2() {
            self.first = self.last + step;
            self.items = slot.items;
        } else if step != self.step {
            self.first = self.last;
        }
        self.last += step;
        self.step = step;
        self.items = self.items.min(slot.items);
    }

    fn contains(&self, slot: Slot) -> bool {
        (1..=self.items).contains(&slot.items)
            && (self.first..=self.last).contains(&slot.time)
            && (slot.time - self.first).is_multiple_of(self.step)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn slot(time: u64, items: u32) -> Slot {
        Slot { time, items }
    }

    fn delivered(times: &[u64]) -> Marks {
        let mut marks = Marks::default();
        for time in times {
            marks.raise(7, *time, *time).extend(slot(*time, 20));
        }
        marks
    }

    proptest! {
        #[test]
        fn a_run_has_only_slots_that_were_delivered(steps in vec((1..4_u64, 3..9_u32), 1..12)) {
            let mut run = Run::default();
            let mut slots: Vec<Slot> = Vec::new();
            for (step, items) in steps {
                slots.push(slot(slots.last().map_or(0, |last| last.time) + step, items));
                run.extend(slots[slots.len() - 1]);
            }
            prop_assert!(run.contains(slot(run.last, 1)));
            for time in (0..50).filter(|time| run.contains(slot(*time, run.items))) {
                let covers = |slot: &Slot| (time..time + run.step).contains(&slot.time) && slot.items >= run.items;
                prop_assert!(slots.iter().any(covers), "{time} in {run:?}");
            }
        }
    }

    #[test]
    fn a_slot_that_was_taken_late_does_not_end_a_run_but_a_missed_one_does() {
        assert!(delivered(&[10, 20, 30, 43, 50]).is_delivered_whole(7, slot(40, 20)));
        assert!(!delivered(&[10, 20, 30, 50, 60]).is_delivered_whole(7, slot(40, 20)));
    }

    #[test]
    fn the_second_record_of_a_slot_is_no_duplicate_of_the_first() {
        let mut owner = delivered(&[10, 20, 30]);
        let mut other = Marks::default();
        other.merge(7, *owner.find(7).unwrap());
        owner.merge(7, *other.find(7).unwrap());
        assert!(other.is_delivered_by_other(7, slot(30, 20)));
        assert!(other.is_delivered_whole(7, slot(10, 20)));
        assert!(!other.is_delivered_whole(7, slot(30, 20)));
        assert!(!owner.is_delivered_by_other(7, slot(30, 20)));
    }

    #[test]
    fn neither_a_slow_clock_nor_an_old_timestamp_makes_a_record_late() {
        let marks = delivered(&[30]);
        assert!(marks.is_late(7, 29, Some(slot(29, 1))));
        assert!(!marks.is_late(7, 29, Some(slot(31, 1))));
        assert!(!marks.is_late(7, 30, Some(slot(29, 1))));
        assert!(!marks.is_late(8, 29, None));
    }
}
