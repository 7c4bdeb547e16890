//! Decides when an owner takes a target's next slot, on a wall clock that may be set during the wait.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use nix::time::ClockId;

use super::slots::{Begin, Slots};

/// The wall clock, and a clock that cannot be set.
#[derive(Debug, Clone, Copy)]
pub(super) struct Clocks {
    /// Milliseconds since the Unix epoch.
    pub(super) wall_ms: i64,
    /// Milliseconds since the machine was started, including the time in which it was suspended.
    pub(super) uptime_ms: i64,
}

impl Clocks {
    pub(super) fn read() -> Self {
        // NOTE: rustix would bypass libc, where the simulation replaces the clock.
        let uptime = ClockId::CLOCK_BOOTTIME.now().expect("Linux has this clock");
        Clocks {
            wall_ms: now_ms(),
            uptime_ms: Duration::from(uptime).as_millis() as i64,
        }
    }
}

/// The part of the current millisecond that has passed.
pub(super) fn past_full_ms() -> Duration {
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    Duration::from_nanos(u64::from(now.subsec_nanos() % 1_000_000))
}

/// The current time in milliseconds since the Unix epoch.
pub fn now_ms() -> i64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |time| time.as_millis() as i64)
}

/// The slots of one owner, in order.
pub(super) struct Schedule {
    slots: Slots,
    /// The last slot that any owner has taken, or that the clock has jumped over.
    done_ms: Option<i64>,
    next: Begin,
    /// The time of the next slot, or a later one within it after the clock was set.
    not_before_ms: i64,
    /// True if the next slot had already passed when it was chosen.
    is_late: bool,
    last_look: Clocks,
}

/// The next action of an owner.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Wait for this time, or until the wall clock is set.
    Wait(Duration),
    /// Take a slot now.
    Take(DueSlot),
}

/// A slot that has to be taken now.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct DueSlot {
    /// The time of the slot.
    pub(super) slot_ms: i64,
    /// The time of its samples.
    pub(super) time_ms: i64,
    /// True if the slot had already passed when it was chosen.
    pub(super) is_late: bool,
    /// Number of slots before this one that no owner took.
    pub(super) missed: i64,
}

impl Schedule {
    /// Creates the schedule of an owner that starts now. `done_ms` is the last slot that any owner
    /// has taken, if it is known.
    pub(super) fn new(slots: Slots, done_ms: Option<i64>, now: Clocks) -> Self {
        let next = slots.begin(done_ms, now.wall_ms);
        Schedule {
            slots,
            done_ms,
            next,
            not_before_ms: next.slot_ms,
            is_late: next.slot_ms <= now.wall_ms,
            last_look: now,
        }
    }

    /// Returns the next action.
    pub(super) fn look(&mut self, now: Clocks) -> Step {
        let left_ms = self.not_before_ms - self.unset_ms(now);
        if self.clock_was_set(now) {
            self.choose_anew(now, left_ms);
        } else if self.slots.after(self.next.slot_ms) <= now.wall_ms {
            // The agent or its machine was stopped for so long that this slot is missed.
            self.choose(now);
        }
        let Begin { slot_ms, missed } = self.next;
        let begins_ms = if self.is_late {
            slot_ms
        } else {
            self.slots.begins_ms(slot_ms).max(self.not_before_ms)
        };
        match u64::try_from(begins_ms - now.wall_ms) {
            Ok(left_ms @ 1..) => Step::Wait(Duration::from_millis(left_ms)),
            _ => {
                let time_ms = self.slots.sample_time(slot_ms, now.wall_ms);
                Step::Take(DueSlot {
                    slot_ms,
                    time_ms,
                    is_late: self.is_late,
                    missed,
                })
            }
        }
    }

    /// Notes that the slot is done. If the scrape took longer than an interval, slots have passed
    /// in the meantime: the latest of them is taken late, as after a change of owner, and those
    /// before it are missed.
    pub(super) fn done(&mut self, slot_ms: i64, now: Clocks) {
        self.done_ms = Some(slot_ms);
        let left_ms = self.slots.after(slot_ms) - self.unset_ms(now);
        if self.clock_was_set(now) {
            return self.choose_anew(now, left_ms);
        }
        self.choose(now);
    }

    /// Returns the slot after which another run of the target on this agent goes on.
    pub(super) fn end(mut self, now: Clocks) -> Option<i64> {
        self.look(now);
        self.done_ms
    }

    /// Chooses the next slot on a clock that was not set.
    fn choose(&mut self, now: Clocks) {
        self.next = self.slots.begin(self.done_ms, now.wall_ms);
        self.not_before_ms = self.next.slot_ms;
        self.is_late = self.next.slot_ms <= now.wall_ms;
    }

    /// True if the wall clock was set so far that the chosen slot is no longer the next one. After
    /// a smaller change, one wait is shorter or longer by less than an interval.
    fn clock_was_set(&mut self, now: Clocks) -> bool {
        /// The smallest difference that counts: on a busy machine some time may pass between
        /// reading the two clocks.
        const STEP_MS_MIN: i64 = 1000;
        let forward_ms = now.wall_ms - self.unset_ms(now);
        self.last_look = now;
        forward_ms >= self.slots.interval_ms().max(STEP_MS_MIN)
            || self.next.slot_ms - now.wall_ms > 2 * self.slots.interval_ms()
    }

    /// Chooses the next slot after the clock was set, for a scrape that was planned in `left_ms`. It takes the last slot up to
    /// that time. If that one has passed, the scrape keeps its time, so that not all targets are scraped at once. Earlier
    /// slots do not count as missed, because they could not be taken.
    fn choose_anew(&mut self, now: Clocks, left_ms: i64) {
        let interval_ms = self.slots.interval_ms();
        let planned_ms = now.wall_ms + left_ms.clamp(0, interval_ms);
        let mut slot_ms = self.slots.last(planned_ms);
        if self.done_ms == Some(slot_ms) {
            slot_ms += interval_ms;
        }
        self.next = Begin { slot_ms, missed: 0 };
        self.not_before_ms = if slot_ms < now.wall_ms {
            planned_ms
        } else {
            slot_ms
        };
        self.is_late = false;
        self.done_ms = self
            .done_ms
            .map(|done_ms| done_ms.max(slot_ms - interval_ms));
    }

    /// Returns the time that the wall clock would show if it had not been set since the last look.
    fn unset_ms(&self, now: Clocks) -> i64 {
        self.last_look.wall_ms + now.uptime_ms - self.last_look.uptime_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL_MS: i64 = 60_000;
    const HOUR_MS: i64 = 3_600_000;

    /// Simulates an owner for three hours in virtual time. After one hour the wall clock is changed
    /// by `set_ms` and the machine is suspended for `suspended_ms`. Returns the turns with the
    /// uptime at which they were taken.
    fn three_hours(set_ms: i64, suspended_ms: i64) -> Vec<(i64, DueSlot)> {
        let start = Clocks {
            wall_ms: 1_700_000_000_000,
            uptime_ms: 5_000,
        };
        let mut schedule = Schedule::new(Slots::new(7, INTERVAL_MS), None, start);
        let (mut running_ms, mut due_slots) = (0, Vec::new());
        while running_ms < 3 * HOUR_MS {
            let is_later = running_ms >= HOUR_MS;
            let asleep_ms = if is_later { suspended_ms } else { 0 };
            let uptime_ms = start.uptime_ms + running_ms + asleep_ms;
            let wall_ms =
                start.wall_ms + running_ms + asleep_ms + if is_later { set_ms } else { 0 };
            let now = Clocks { wall_ms, uptime_ms };
            match schedule.look(now) {
                // The loop looks at the clocks every ten seconds.
                Step::Wait(wait) => running_ms += wait.as_millis().min(10_000) as i64,
                Step::Take(due) => {
                    schedule.done(due.slot_ms, now);
                    due_slots.push((running_ms, due));
                }
            }
        }
        due_slots
    }

    #[test]
    fn a_clock_that_is_set_stops_no_target_and_costs_no_slot() {
        let minutes = |minutes: i64| minutes * INTERVAL_MS;
        let seconds = |seconds: i64| seconds * 1000;
        for set_ms in [
            0,
            -seconds(20),
            -seconds(65),
            -minutes(10),
            -HOUR_MS,
            -100 * 24 * HOUR_MS,
            seconds(20),
            seconds(65),
            minutes(10),
            HOUR_MS,
            100 * 24 * HOUR_MS,
        ] {
            let due_slots = three_hours(set_ms, 0);
            let longest_ms = due_slots.windows(2).map(|pair| pair[1].0 - pair[0].0).max();
            assert!(
                longest_ms <= Some(2 * INTERVAL_MS + 10_000),
                "{set_ms}: a pause of {longest_ms:?} ms"
            );
            assert!(
                (177..=181).contains(&due_slots.len()),
                "{set_ms}: {} slots",
                due_slots.len()
            );
            let missed: i64 = due_slots.iter().map(|(_, due)| due.missed).sum();
            assert_eq!(
                missed, 0,
                "{set_ms}: slots that the clock jumped over are not missed"
            );
            let late = due_slots.iter().filter(|(_, due)| due.is_late).count();
            assert_eq!(late, 0, "{set_ms}: nothing is caught up");
        }
    }

    /// Returns a schedule that has just taken a slot, and the clocks after this time and this change.
    fn after_a_slot(passed_ms: i64, set_ms: i64) -> (Schedule, Clocks) {
        let slots = Slots::new(7, INTERVAL_MS);
        let slot_ms = slots.after(1_700_000_000_000);
        let at = |uptime_ms, set_ms| Clocks {
            wall_ms: slots.begins_ms(slot_ms) + uptime_ms + set_ms,
            uptime_ms,
        };
        let schedule = Schedule::new(slots, Some(slot_ms), at(0, 0));
        (schedule, at(passed_ms, set_ms))
    }

    #[test]
    fn a_change_of_the_clock_delays_no_scrape_and_begins_none_at_once() {
        for shift_ms in [0, 7_000, 45_000] {
            for set_ms in [shift_ms - HOUR_MS, shift_ms + HOUR_MS] {
                let (mut schedule, now) = after_a_slot(INTERVAL_MS, set_ms);
                let step = schedule.look(now);
                let is_taken = matches!(step, Step::Take(DueSlot { missed: 0, .. }));
                assert!(is_taken, "{set_ms}: {step:?}");

                let (mut schedule, now) = after_a_slot(20_000, set_ms);
                let step = schedule.look(now);
                let is_planned =
                    |wait: Duration| (33..=40).contains(&(wait.as_secs_f64().round() as u64));
                assert!(
                    matches!(step, Step::Wait(wait) if is_planned(wait)),
                    "{set_ms}: {step:?}"
                );
            }
        }
    }

    #[test]
    fn a_restart_catches_up_on_slots_that_have_passed_but_not_on_those_of_a_jump() {
        let first_step = |passed_ms, set_ms| {
            let (schedule, now) = after_a_slot(passed_ms, set_ms);
            Schedule::new(schedule.slots, schedule.end(now), now).look(now)
        };
        assert!(matches!(first_step(1_000, HOUR_MS), Step::Wait(_)));
        let step = first_step(HOUR_MS + 1_000, 0);
        assert!(matches!(step, Step::Take(DueSlot { missed: 59, .. })));
    }

    #[test]
    fn a_small_step_back_takes_no_slot_twice() {
        for set_ms in [-1_000, -20_000, -59_000] {
            let due_slots = three_hours(set_ms, 0);
            assert!(
                due_slots.is_sorted_by(|before, after| before.1.slot_ms < after.1.slot_ms),
                "{set_ms}"
            );
        }
    }

    #[test]
    fn slots_that_pass_while_the_machine_is_suspended_are_missed() {
        let due_slots = three_hours(0, HOUR_MS);
        let missed: i64 = due_slots.iter().map(|(_, due)| due.missed).sum();
        assert_eq!(
            (
                due_slots.iter().filter(|(_, due)| due.is_late).count(),
                missed
            ),
            (1, 59)
        );
    }
}
