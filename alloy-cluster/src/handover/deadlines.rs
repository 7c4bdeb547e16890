//! [`Deadlines`]: the next deadline of each group, so that a turn of the driver does not ask all groups. This module does no
//! I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

/// At most one deadline for each name. That of a group that is gone stays until it is due.
#[derive(Default)]
pub(super) struct Deadlines {
    by_name: BTreeMap<Arc<str>, Instant>,
    by_time: BTreeSet<(Instant, Arc<str>)>,
}

impl Deadlines {
    /// Replaces or removes the deadline of a group.
    pub(super) fn set(&mut self, name: &Arc<str>, deadline: Option<Instant>) {
        let before = match deadline {
            Some(deadline) => self.by_name.insert(name.clone(), deadline),
            None => self.by_name.remove(name),
        };
        if before == deadline {
            return;
        }
        if let Some(before) = before {
            self.by_time.remove(&(before, name.clone()));
        }
        self.by_time.extend(deadline.map(|at| (at, name.clone())));
    }

    pub(super) fn first(&self) -> Option<Instant> {
        self.by_time.first().map(|(at, _)| *at)
    }

    /// Removes a deadline that is due, and returns the name of its group.
    pub(super) fn pop_due(&mut self, now: Instant) -> Option<Arc<str>> {
        self.first().filter(|at| *at <= now)?;
        let (_, name) = self.by_time.pop_first()?;
        self.by_name.remove(&name);
        Some(name)
    }
}
