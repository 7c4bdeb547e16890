//! [`Attempts`]: the times at which a member gives up its work although no other one delivers.
//!
//! The members of a pipeline send no empty requests, so an idle one cannot show that it would do better. The only test is to
//! give it the keys. If the fault follows them, each further attempt of a member waits eight times as long.

use std::time::{Duration, Instant};

/// The time for which a member is stuck before its first attempt.
const PATIENCE_MIN: Duration = Duration::from_secs(10);
/// The factor by which that time grows: to 80 s, 11 minutes, and then the longest one.
const GROWTH: u32 = 8;
const PATIENCE_MAX: Duration = Duration::from_secs(3600);
/// The time for which no working member may be late before the fault counts as over. A move hides it for up to 15 s.
const CALM_MIN: Duration = Duration::from_secs(20);

/// The attempts of this member during the current fault.
#[derive(Default)]
pub(super) struct Attempts {
    count: u32,
    stuck_since: Option<Instant>,
    /// The first time at which a member was known to deliver, since one was last late.
    calm_since: Option<Instant>,
}

/// The state of the members that have not given up their work, this one included.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Situation {
    /// This member is late and delivers nothing, and no other one is late.
    OnlyThisIsStuck,
    SomeAreLate,
    SomeDeliver,
    AllAreIdle,
}

impl Attempts {
    /// Follows the fault. The attempts are forgotten once it is over, or has stayed behind on the members that have given up.
    pub(super) fn follow(&mut self, now: Instant, situation: Situation) {
        let is_stuck = situation == Situation::OnlyThisIsStuck;
        self.stuck_since = is_stuck.then(|| self.stuck_since.unwrap_or(now));
        match situation {
            Situation::OnlyThisIsStuck | Situation::SomeAreLate => self.calm_since = None,
            Situation::SomeDeliver => _ = self.calm_since.get_or_insert(now),
            Situation::AllAreIdle => {}
        }
        if self.calm_since.is_some_and(|since| now >= since + CALM_MIN) {
            self.count = 0;
        }
    }

    /// Returns true, and counts the attempt, if this member has been stuck for long enough.
    #[must_use]
    pub(super) fn begin_if_due(&mut self, now: Instant) -> bool {
        let patience = PATIENCE_MIN.saturating_mul(GROWTH.saturating_pow(self.count));
        let due = self
            .stuck_since
            .take_if(|since| now >= *since + patience.min(PATIENCE_MAX));
        self.count = self.count.saturating_add(due.is_some().into());
        due.is_some()
    }
}
