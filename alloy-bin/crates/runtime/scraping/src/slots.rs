//! The times at which a target is scraped: a pure function of its key and its interval, with the
//! same result on every node.
//!
//! The slots of a target are the moments `k * interval + offset` of Unix time, with
//! `offset = mix(key) % interval`. The current owner of the target scrapes it in these slots and
//! gives the samples the slot's time. So a new owner continues exactly one interval after the last
//! sample, and two owners that are on time write the same point. The samples of a late scrape have
//! the time at which it began.

/// The slots of one target.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Slots {
    interval_ms: i64,
    offset_ms: i64,
}

impl Slots {
    /// The slots of the target with this key. `interval_ms` is at least 1.
    pub fn new(key: u64, interval_ms: i64) -> Self {
        let interval_ms = interval_ms.max(1);
        // The key is hashed again, so that the slots do not depend on how the cluster distributes
        // the keys.
        let mixed = twox_hash::XxHash64::oneshot(SLOT_SEED, &key.to_le_bytes());
        Slots {
            interval_ms,
            offset_ms: (mixed % interval_ms as u64) as i64,
        }
    }

    /// The first slot after `time_ms`.
    pub fn after(self, time_ms: i64) -> i64 {
        self.last(time_ms) + self.interval_ms
    }

    /// The last slot at or before `time_ms`.
    pub fn last(self, time_ms: i64) -> i64 {
        (time_ms - self.offset_ms).div_euclid(self.interval_ms) * self.interval_ms + self.offset_ms
    }

    /// The first slot of a new owner, and the number of slots that no owner took.
    ///
    /// `done_ms` is the last slot that any owner has taken, if it is known. If it is unknown, the
    /// target is new and begins with its next slot. If it is known, the target continues after it:
    /// of the slots that have passed since then, the latest is taken at once, and those before it
    /// are missed.
    pub fn begin(self, done_ms: Option<i64>, now_ms: i64) -> Begin {
        let latest = self.last(now_ms);
        match done_ms.map(|done_ms| self.after(done_ms)) {
            Some(following_ms) if following_ms <= latest => Begin {
                slot_ms: latest,
                missed: (latest - following_ms) / self.interval_ms,
            },
            _ => Begin {
                slot_ms: self.next(done_ms, now_ms),
                missed: 0,
            },
        }
    }

    /// The next slot that no owner has taken. If `done_ms` is further in the future than the next slot, it is from a clock
    /// that is ahead. Then no slot is left out, and [`Slots::stamp`] keeps the timestamps in order.
    pub fn next(self, done_ms: Option<i64>, now_ms: i64) -> i64 {
        let next_ms = self.after(now_ms);
        if done_ms == Some(next_ms) {
            return next_ms + self.interval_ms;
        }
        next_ms
    }

    /// The time at which the scrape of a slot begins. An agent's scrapes begin in groups, because each wake-up costs CPU
    /// time. The delay is below 2 % of the interval. All slots of a target have the same, so it does not change `rate()`.
    pub fn begins_ms(self, slot_ms: i64) -> i64 {
        /// The possible times between two groups.
        const STEPS_MS: [i64; 6] = [100, 50, 20, 10, 5, 2];
        let fits = |step: &&i64| self.interval_ms % **step == 0 && **step * 50 <= self.interval_ms;
        let step_ms = STEPS_MS.iter().find(fits).unwrap_or(&1);
        slot_ms + (-slot_ms).rem_euclid(*step_ms)
    }

    /// The time of the samples of a scrape that begins at `now_ms`. This is the slot's time, unless
    /// the scrape begins later than planned by more than 1 % of the interval. Then the slot's time would be
    /// too far from the time of the measurement, and `rate()` would show a dip and a spike.
    pub(crate) fn sample_time(self, slot_ms: i64, now_ms: i64) -> i64 {
        /// The smallest tolerance: timers and a busy machine are late by some milliseconds,
        /// whatever the interval is.
        const TOLERANCE_MS_MIN: i64 = 10;
        if now_ms - self.begins_ms(slot_ms) <= (self.interval_ms / 100).max(TOLERANCE_MS_MIN) {
            return slot_ms;
        }
        // The time is before the next slot, and leaves room for a staleness marker after it.
        now_ms.min(self.after(slot_ms) - 2)
    }

    /// Returns the time of a scrape's samples, if this member's clock gives `own_ms`, and `earliest_ms` is the first time
    /// that follows the target's last samples. The latter is ahead if the clock of the previous owner was, or if this clock
    /// was set back. Receivers would refuse `own_ms` then.
    pub(crate) fn stamp(self, own_ms: i64, earliest_ms: i64) -> Stamp {
        let is_behind = (1..=LEAD_MS_MAX).contains(&earliest_ms.saturating_sub(own_ms));
        if !is_behind {
            return Stamp {
                time_ms: own_ms,
                done_ms: self.last(own_ms),
                next_earliest_ms: self.after(own_ms),
            };
        }
        // The clock gains a quarter of each interval. Meanwhile `rate()` is a third too high.
        let step_ms = self.interval_ms - self.interval_ms / 4;
        Stamp {
            time_ms: earliest_ms,
            done_ms: earliest_ms,
            next_earliest_ms: earliest_ms + step_ms,
        }
    }

    /// Returns the time of the staleness markers for a target whose last slot was `done_ms`, on whichever clock. It is never
    /// that of a slot: if the target comes back, its next owner writes another value for that time.
    pub(crate) fn end(self, done_ms: i64, now_ms: i64) -> i64 {
        let before_next_ms = self.after(done_ms) - 1;
        if done_ms > now_ms {
            before_next_ms
        } else {
            now_ms.min(before_next_ms)
        }
    }

    /// Milliseconds between two slots.
    pub(crate) fn interval_ms(self) -> i64 {
        self.interval_ms
    }
}

/// The first slot of an owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Begin {
    /// The time of the first slot to take. If it is in the past, the slot is taken at once.
    pub slot_ms: i64,
    /// Number of slots before it that no owner took.
    pub missed: i64,
}

/// The time of a scrape's samples, and its consequences for the next scrape.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Stamp {
    pub(crate) time_ms: i64,
    /// The time that counts as the last slot. The next owner stamps its samples from the slot after it on.
    pub(crate) done_ms: i64,
    pub(crate) next_earliest_ms: i64,
}

/// The furthest that timestamps stay ahead of the clock: half of what receivers take. A clock that was more wrong is not
/// followed.
const LEAD_MS_MAX: i64 = alloy_formats::telemetry::AHEAD_MS_MAX / 2;

const SLOT_SEED: u64 = 0x51_0735;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_depend_on_the_key_alone_and_are_one_interval_apart() {
        for key in [0, 1, u64::MAX, 0x1234_5678] {
            let slots = Slots::new(key, 15_000);
            let first = slots.after(1_700_000_000_123);
            assert!(first > 1_700_000_000_123 && first <= 1_700_000_015_123);
            assert_eq!(slots.after(first), first + 15_000);
            assert_eq!(slots.last(first), first);
            assert_eq!(slots.last(first - 1), first - 15_000);
            assert_eq!(slots.after(-1) - slots.last(-1), 15_000);
        }
    }

    #[test]
    fn the_slots_of_many_keys_fill_the_interval_evenly() {
        let mut tenths = [0; 10];
        (0..10_000)
            .for_each(|key| tenths[(Slots::new(key, 10_000).offset_ms / 1000) as usize] += 1);
        assert!(
            tenths.iter().all(|count| (850..1150).contains(count)),
            "{tenths:?}"
        );
    }

    #[test]
    fn scrapes_begin_together_and_always_as_long_after_their_slots() {
        for (interval_ms, most_ms, groups) in [
            (60_000, 99, 600),
            (15_000, 99, 150),
            (5_000, 99, 50),
            (1_000, 19, 50),
            (999, 0, 999),
            (10, 0, 10),
        ] {
            let mut begins = std::collections::BTreeSet::new();
            for key in 0..20_000 {
                let slots = Slots::new(key, interval_ms);
                let slot_ms = slots.after(1_700_000_000_123);
                let wait_ms = slots.begins_ms(slot_ms) - slot_ms;
                assert!(
                    (0..=most_ms).contains(&wait_ms),
                    "{wait_ms} ms at an interval of {interval_ms} ms"
                );
                let next_ms = slots.after(slot_ms);
                assert_eq!(slots.begins_ms(next_ms) - next_ms, wait_ms);
                begins.insert(slots.begins_ms(slot_ms).rem_euclid(interval_ms));
            }
            assert_eq!(begins.len(), groups, "at an interval of {interval_ms} ms");
        }
    }

    #[test]
    fn an_owner_goes_on_where_the_last_one_stopped() {
        let slots = Slots::new(3, 1000);
        let slot = slots.after(1_000_000);
        let begin = |done, now| {
            let begin = slots.begin(done, now);
            ((begin.slot_ms - slot) / 1000, begin.missed)
        };
        assert_eq!(
            begin(None, slot + 300),
            (1, 0),
            "a new target waits for its slot"
        );
        assert_eq!(begin(Some(slot), slot + 300), (1, 0), "nothing has passed");
        assert_eq!(
            begin(Some(slot - 1000), slot + 300),
            (0, 0),
            "one slot has passed: caught up"
        );
        assert_eq!(
            begin(Some(slot - 4000), slot + 300),
            (0, 3),
            "the latest is caught up, three are missed"
        );
        assert_eq!(
            begin(Some(slot + 1000), slot + 300),
            (2, 0),
            "the other one's clock is ahead: its slot is not taken again"
        );
        assert_eq!(
            begin(Some(slot + 90_000), slot + 300),
            (1, 0),
            "a clock that is far off costs no slot"
        );
    }

    #[test]
    fn timestamps_grow_after_a_move_between_any_clocks_and_return_to_the_slots() {
        for lead_ms in [-30_000, 0, 700, 3_000, 30_000, 290_000] {
            let slots = Slots::new(3, 2_000);
            let mut last_ms = slots.last(1_000_000 + lead_ms);
            let mut earliest_ms = slots.after(last_ms);
            let mut slot_ms = slots.begin(Some(last_ms), 1_000_000).slot_ms;
            for _ in 0..600 {
                let stamp = slots.stamp(slot_ms, earliest_ms);
                assert!(stamp.time_ms >= last_ms + 1_500, "{lead_ms}");
                assert!(slots.after(stamp.done_ms) > stamp.time_ms, "{lead_ms}");
                (last_ms, earliest_ms) = (stamp.time_ms, stamp.next_earliest_ms);
                slot_ms = slots.after(slot_ms);
            }
            assert_eq!(slots.after(last_ms), slot_ms, "{lead_ms}");
            assert_eq!(slots.last(last_ms), last_ms, "{lead_ms}");
        }
        let very_wrong = Slots::new(3, 2_000).stamp(1_000, 3_600_000);
        assert_eq!(very_wrong.time_ms, 1_000);
    }

    #[test]
    fn a_scrape_that_is_late_by_more_than_a_hundredth_has_its_own_time() {
        let check = |interval_ms, late_ms, expected_ms| {
            let slots = Slots {
                interval_ms,
                offset_ms: 0,
            };
            let slot_ms = slots.after(1_000_000);
            let time_ms = slots.sample_time(slot_ms, slot_ms + late_ms);
            assert_eq!(
                time_ms - slot_ms,
                expected_ms,
                "{late_ms} ms late at an interval of {interval_ms} ms"
            );
            assert!(time_ms < slots.after(slot_ms));
        };
        check(60_000, 0, 0);
        check(60_000, 600, 0);
        check(60_000, 601, 601);
        check(60_000, 4_600, 4_600);
        check(60_000, 59_999, 59_998);
        check(60_000, 70_000, 59_998);
        check(1_000, 10, 0);
        check(1_000, 11, 11);
        check(100, 5, 0);
        check(10, 9, 0);
    }
}
