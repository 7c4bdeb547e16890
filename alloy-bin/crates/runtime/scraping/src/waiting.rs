//! The targets of a loop between two scrapes, in the order of their next ones.

use std::collections::{BTreeMap, HashMap};

use super::schedule::Clocks;
use super::target::{Target, Targets};

/// The change of the wall clock from which all targets choose their times again. Reading two clocks takes less time.
const CLOCK_STEP_MS_MIN: i64 = 10;

/// The targets between two scrapes.
pub(crate) struct Waiting {
    targets: HashMap<u64, Box<Target>>,
    /// The ids of the targets by the times of their next scrapes. That of a stopped target stays until its time.
    times: BTreeMap<i64, Vec<u64>>,
    /// The lead of the wall clock over the uptime when the times were chosen.
    lead_ms: i64,
}

impl Waiting {
    pub(crate) fn new(now: Clocks) -> Self {
        Waiting {
            targets: HashMap::new(),
            times: BTreeMap::new(),
            lead_ms: now.wall_ms - now.uptime_ms,
        }
    }

    pub(crate) fn add(&mut self, mut target: Box<Target>, now: Clocks) {
        if target.is_stopped() {
            return target.end();
        }
        let (id, due_ms) = (target.id(), target.due_ms(now));
        self.times.entry(due_ms).or_default().push(id);
        self.targets.insert(id, target);
    }

    /// Ends a stopped target. One that is in a tick ends when it comes back.
    pub(crate) fn end(&mut self, id: u64) {
        if let Some(target) = self.targets.remove(&id) {
            target.end();
        }
    }

    /// Chooses all times again if the wall clock was set, and returns true in that case.
    pub(crate) fn follow_clock(&mut self, now: Clocks) -> bool {
        let lead_ms = now.wall_ms - now.uptime_ms;
        if (lead_ms - self.lead_ms).abs() < CLOCK_STEP_MS_MIN {
            return false;
        }
        self.lead_ms = lead_ms;
        for id in std::mem::take(&mut self.times).into_values().flatten() {
            if let Some(target) = self.targets.remove(&id) {
                self.add(target, now);
            }
        }
        true
    }

    /// Removes and returns the targets whose scrapes have to begin.
    pub(crate) fn take_due(&mut self, now: Clocks) -> Targets {
        let mut due = Targets::new();
        while let Some(first) = self.times.first_entry()
            && *first.key() <= now.wall_ms
        {
            let ids = first.remove();
            due.extend(ids.iter().filter_map(|id| self.targets.remove(id)));
        }
        due
    }

    /// Returns the time of the next scrape.
    pub(crate) fn first_ms(&self) -> Option<i64> {
        self.times.keys().next().copied()
    }
}
