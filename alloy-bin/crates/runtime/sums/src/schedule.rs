//! [`Schedule`]: the times at which a component writes its sums. Each interval of its targets has slots of its own.

use std::collections::{BTreeMap, BTreeSet};

use alloy_formats::telemetry::Labels;
use alloy_scraping::Slots;

/// The slots of one component. All members have the same.
pub(crate) struct Schedule {
    key: u64,
    by_interval: BTreeMap<i64, Progress>,
}

#[derive(Default)]
struct Progress {
    done_ms: Option<i64>,
    planned_ms: Option<i64>,
}

impl Schedule {
    pub(crate) fn new(component: &str) -> Self {
        Schedule {
            key: Labels::new([("id", component)]).as_ref().fingerprint(),
            by_interval: BTreeMap::new(),
        }
    }

    /// Returns the next slot and its interval. One that has passed during another write is still due.
    pub(crate) fn next(&mut self, intervals_ms: &BTreeSet<i64>, now_ms: i64) -> (i64, i64) {
        self.by_interval.retain(|one, _| intervals_ms.contains(one));
        let plan = |interval_ms: &i64| {
            let progress = self.by_interval.entry(*interval_ms).or_default();
            let passed_ms = progress.planned_ms.filter(|slot_ms| *slot_ms <= now_ms);
            let next_ms = Slots::new(self.key, *interval_ms).next(progress.done_ms, now_ms);
            (
                *progress.planned_ms.insert(passed_ms.unwrap_or(next_ms)),
                *interval_ms,
            )
        };
        let slots = intervals_ms.iter().map(plan);
        slots.min().expect("the caller has an interval")
    }

    /// Notes that the planned slot of this interval is written.
    pub(crate) fn done(&mut self, interval_ms: i64) {
        if let Some(progress) = self.by_interval.get_mut(&interval_ms) {
            progress.done_ms = progress.planned_ms.take();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_write_costs_no_slot_of_another_interval() {
        let (mut schedule, intervals_ms) = (Schedule::new("a"), BTreeSet::from([1000, 3000]));
        let (mut now_ms, mut slots) = (0, BTreeMap::<i64, Vec<i64>>::new());
        for _ in 0..40 {
            let (slot_ms, interval_ms) = schedule.next(&intervals_ms, now_ms);
            now_ms = now_ms.max(slot_ms) + 400;
            schedule.done(interval_ms);
            slots.entry(interval_ms).or_default().push(slot_ms);
        }
        for interval_ms in intervals_ms {
            let mut steps = slots[&interval_ms].windows(2);
            assert!(
                steps.all(|pair| pair[1] - pair[0] == interval_ms),
                "{slots:?}"
            );
        }
    }
}
