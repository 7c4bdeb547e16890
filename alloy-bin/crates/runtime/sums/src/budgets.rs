//! [`Budgets`]: the number of series that each group of targets sends from this member.

use std::collections::HashMap;

/// The budgets of a component, by the fingerprints of their groups' labels.
#[derive(Default)]
pub(crate) struct Budgets {
    all: HashMap<u64, Budget>,
    /// The value of `series_limit`.
    pub(crate) limit: Option<usize>,
}

/// The budget of one group.
#[derive(Default)]
pub(crate) struct Budget {
    /// The raw series that are sent, or will be again when their target answers.
    pub(crate) raw: usize,
    pub(crate) sums: usize,
    /// The time until which the room may belong to targets that are on their way between members.
    pub(crate) settles_ms: i64,
    /// The metric and the label that grow, with the time at which they were found.
    pub(crate) cause: Option<(String, i64)>,
}

impl Budgets {
    pub(crate) fn of(&mut self, group: u64) -> &mut Budget {
        self.all.entry(group).or_default()
    }

    /// Returns the number of further series that a group may send.
    pub(crate) fn room(&mut self, group: u64) -> usize {
        let limit = self.limit.unwrap_or(usize::MAX);
        limit.saturating_sub(self.of(group).used())
    }

    /// Returns the numbers of raw series and of sums that a group has to give up. Raw series go first.
    pub(crate) fn excess(&mut self, group: u64) -> (usize, usize) {
        let limit = self.limit.unwrap_or(usize::MAX);
        let budget = self.of(group);
        (
            budget.used().saturating_sub(limit),
            budget.sums.saturating_sub(limit),
        )
    }

    /// Returns the number of groups that have no room.
    pub(crate) fn full(&self) -> usize {
        let limit = self.limit.unwrap_or(usize::MAX);
        self.all
            .values()
            .filter(|budget| budget.used() >= limit)
            .count()
    }

    pub(crate) fn remove_unused(&mut self, now_ms: i64) {
        self.all
            .retain(|_, budget| budget.used() > 0 || now_ms < budget.settles_ms);
    }
}

impl Budget {
    fn used(&self) -> usize {
        self.raw + self.sums
    }
}
