//! Policies that limit how much is sampled in a second.

use std::time::Instant;

use crate::policy::{Rule, Trace};
use alloy_ottl::{Fault, Report};

/// A rate with room for bursts. It begins with all of the room.
#[derive(Debug, Clone)]
pub struct Limit {
    per_second: f64,
    burst: f64,
    room: f64,
    last: Option<Instant>,
}

impl Limit {
    /// Creates a limit. Without a burst, it is twice the rate.
    pub fn new(per_second: u64, burst: Option<u64>) -> Self {
        let burst = burst.unwrap_or(per_second.saturating_mul(2)) as f64;
        Limit {
            per_second: per_second as f64,
            burst,
            room: burst,
            last: None,
        }
    }

    /// Returns true if there is room for `wanted`, and uses it.
    pub(crate) fn takes(&mut self, now: Instant, wanted: u64) -> bool {
        let passed = self.last.map_or(0.0, |last| {
            now.saturating_duration_since(last).as_secs_f64()
        });
        self.last = Some(now);
        self.room = (self.room + passed * self.per_second).min(self.burst);
        let wanted = wanted as f64;
        let has_room = wanted <= self.room;
        if has_room {
            self.room -= wanted;
        }
        has_room
    }
}

/// Policies that share a number of spans per second. The first one that holds decides.
#[derive(Debug)]
pub struct Composite {
    spans_max: u64,
    parts: Vec<Part>,
    began: Option<Instant>,
    second: u64,
}

/// A policy with its share.
#[derive(Debug)]
pub struct Part {
    /// The policy.
    pub rule: Rule,
    /// The largest number of spans per second.
    pub spans_max: u64,
    /// The number of spans that were sampled in this second.
    pub spans: u64,
}

impl Composite {
    /// Creates the policy from its parts, in their order.
    pub fn new(spans_max: u64, parts: Vec<Part>) -> Self {
        Composite {
            spans_max,
            parts,
            began: None,
            second: 0,
        }
    }

    pub(crate) fn holds(
        &mut self,
        trace: &Trace<'_>,
        now: Instant,
        report: &mut Report<'_>,
    ) -> Result<bool, Fault> {
        let second = now
            .saturating_duration_since(*self.began.get_or_insert(now))
            .as_secs();
        if second != self.second {
            self.second = second;
            self.parts.iter_mut().for_each(|part| part.spans = 0);
        }
        for part in &mut self.parts {
            if part.rule.holds(trace, now, report)? {
                let spans = part.spans + u64::from(trace.spans.items);
                let has_room = spans <= part.spans_max && spans <= self.spans_max;
                if has_room {
                    part.spans = spans;
                }
                return Ok(has_room);
            }
        }
        Ok(false)
    }
}
