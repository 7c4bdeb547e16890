//! Traces of a member that has failed. Its log may have the spans that get them sampled.

use std::fmt;
use std::time::{Duration, Instant};

use super::TailSampler;
use crate::TraceId;
use crate::metrics::Outcome;
use alloy_ottl::Report;

/// The longest time for which such traces wait. Meanwhile the log releases no later record.
const RETURN_WAIT: Duration = Duration::from_secs(60);
/// The largest number of failures that are remembered.
const ABSENT_MAX: usize = 16;

/// Tells whether a member that has failed was the owner of a trace.
pub type WasOwner = Box<dyn Fn(TraceId) -> bool + Send + Sync>;

/// A member that has failed.
pub(super) struct Absent {
    since: Instant,
    was_owner: WasOwner,
}

impl fmt::Debug for Absent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Absent")
            .field("since", &self.since)
            .finish_non_exhaustive()
    }
}

impl TailSampler {
    /// Handles the failure of a member. If a trace may have begun there and no policy samples it here, its spans are
    /// kept for a minute, in case the member comes back.
    pub fn handle_failure(&mut self, now: Instant, was_owner: WasOwner) {
        if self.absent.len() == ABSENT_MAX {
            self.absent.pop_front();
        }
        self.absent.push_back(Absent {
            since: now,
            was_owner,
        });
    }

    /// Decides on the next trace, or lets it wait, if it may have begun at a member that has failed. Returns false for
    /// other traces, and if more than half of the room is used: new traces need it more.
    pub(super) fn decide_first_for_absent(
        &mut self,
        now: Instant,
        report: &mut Report<'_>,
    ) -> bool {
        self.absent
            .retain(|absent| now < absent.since + RETURN_WAIT);
        let is_crowded = self.undecided.len() > self.limits.traces_max / 2
            || self.bytes > self.limits.bytes_max / 2;
        if self.absent.is_empty() || is_crowded {
            return false;
        }
        let Some((_, id)) = self.deadlines.first().copied() else {
            return false;
        };
        let (since, wait) = (self.undecided[&id].since, self.limits.wait);
        let absent = self
            .absent
            .iter()
            .rfind(|absent| since <= absent.since + wait && (absent.was_owner)(id));
        let Some(until) = absent.map(|absent| absent.since + RETURN_WAIT) else {
            return false;
        };
        let Some(outcome) = self.judge_undecided(id, now, report) else {
            return false;
        };
        if outcome == Outcome::NotSampled {
            self.set_deadline(id, until);
        } else if let Some(trace) = self.remove(id) {
            let (spans, records) = trace.into_spans();
            self.settle(id, outcome, spans, records);
        }
        true
    }
}
