//! [`Stamps`]: the hybrid logical clock that orders the records of all members. It follows the member whose
//! clock is furthest ahead, so that the records of a key's new owner come after those of the last one.
//!
//! A member that is separated from the others cannot follow them. When they meet, [`Corrections`] moves the records of
//! that time forward together with its clock.

use std::ops::Range;
use std::time::{Duration, Instant};

use alloy_wal::Position;

/// The difference between two clocks that is not corrected. It keeps members from driving each other's stamps forward.
pub(super) const TOLERANCE_MS: u64 = 50;
/// The largest correction. The age of records is measured by their stamps, too.
pub(super) const LEAD_MS_MAX: u64 = 3_600_000;
/// The most corrections of one log. A meeting gives one for each member whose clock is further ahead than the last.
const CORRECTIONS_MAX: usize = 32;

/// The wall clock, and the time by which stamps are ahead of it.
pub(super) struct Stamps {
    wall_ms: u64,
    read_at: Instant,
    lead_ms: u64,
    adjusted_at: Instant,
}

impl Stamps {
    pub(super) fn new(now: Instant) -> Self {
        Stamps {
            wall_ms: 0,
            read_at: now,
            lead_ms: 0,
            adjusted_at: now,
        }
    }

    pub(super) fn set_wall_clock(&mut self, now: Instant, wall_ms: u64) {
        let set_back_ms = self.wall_at(now).saturating_sub(wall_ms);
        if set_back_ms > TOLERANCE_MS {
            self.lead_ms = (self.lead_ms + set_back_ms).min(LEAD_MS_MAX);
        }
        self.wall_ms = wall_ms;
        self.read_at = now;
    }

    pub(super) fn lead_ms(&self) -> u64 {
        self.lead_ms
    }

    pub(super) fn stamp(&self, now: Instant) -> u64 {
        self.wall_at(now) + self.lead_ms
    }

    /// Follows the latest stamp or wall clock of any member. Stamps return to it at half speed, so that they never go back.
    pub(super) fn follow(&mut self, now: Instant, latest_ms: u64) {
        let elapsed: Duration = now - std::mem::replace(&mut self.adjusted_at, now);
        let needed_ms = latest_ms.saturating_sub(self.wall_at(now)).min(LEAD_MS_MAX);
        if needed_ms > self.lead_ms + TOLERANCE_MS {
            self.lead_ms = needed_ms;
        } else if needed_ms < self.lead_ms {
            self.lead_ms -= (self.lead_ms - needed_ms).min(elapsed.as_millis() as u64 / 2);
        }
    }

    fn wall_at(&self, now: Instant) -> u64 {
        self.wall_ms + now.saturating_duration_since(self.read_at).as_millis() as u64
    }
}

/// The times by which records of a log count as later than their stamps on the disk.
#[derive(Default)]
pub(super) struct Corrections {
    steps: Vec<(Range<Position>, u64)>,
}

impl Corrections {
    pub(super) fn add(&mut self, positions: Range<Position>, step_ms: u64) {
        if self.steps.len() == CORRECTIONS_MAX {
            self.steps.remove(0);
        }
        self.steps.push((positions, step_ms));
    }

    pub(super) fn apply(&self, position: Position, mut stamp_ms: u64) -> u64 {
        for (positions, step_ms) in &self.steps {
            if positions.contains(&position) {
                stamp_ms = stamp_ms.saturating_add(*step_ms);
            }
        }
        stamp_ms
    }
}
