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
    /// The largest target whose series do not all fit.
    lender: Option<Lender>,
    /// The room that other targets have taken from it. It ends so many series with its next scrape.
    lent: usize,
}

/// A target that gives way to smaller ones, because its series are incomplete anyway.
#[derive(Clone, Copy)]
pub(crate) struct Lender {
    pub(crate) run: u64,
    pub(crate) whole: Demand,
    /// The largest metric of the target that is incomplete and has room.
    pub(crate) metric: Demand,
}

/// The series of a target or of one of its metrics, including those that only keep their room.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Demand {
    pub(crate) sent: usize,
    pub(crate) dropped: usize,
}

impl Demand {
    pub(crate) fn size(self) -> usize {
        self.sent + self.dropped
    }

    /// Returns true if this gives way to another. The factor keeps two of the same size from taking turns.
    pub(crate) fn dwarfs(self, other: Demand) -> bool {
        self.size() >= 2 * other.size()
    }
}

impl Budgets {
    pub(crate) fn of(&mut self, group: u64) -> &mut Budget {
        self.all.entry(group).or_default()
    }

    /// Returns the number of further series that a group may send.
    pub(crate) fn room(&mut self, group: u64) -> usize {
        let limit = self.limit.unwrap_or(usize::MAX);
        let budget = self.of(group);
        limit
            .saturating_add(budget.lent)
            .saturating_sub(budget.used())
    }

    /// Returns the number of series that a group has to give up.
    pub(crate) fn excess(&mut self, group: u64) -> usize {
        let limit = self.limit.unwrap_or(usize::MAX);
        let budget = self.of(group);
        budget
            .used()
            .saturating_sub(limit.saturating_add(budget.lent))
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
    /// Returns the room that a metric of a target may take from the lender.
    pub(crate) fn lendable(&self, whole: Demand, metric: Demand) -> usize {
        let spare = |lender: Lender| {
            let is_larger = lender.whole.size() >= whole.size();
            let of_metric =
                (is_larger && lender.metric.dwarfs(metric)).then_some(lender.metric.sent);
            // The lender may have many small metrics, as when a name contains an ID.
            let of_whole = lender
                .whole
                .dwarfs(whole)
                .then(|| lender.whole.sent.saturating_sub(whole.size()));
            of_metric.max(of_whole)
        };
        self.lender
            .and_then(spare)
            .unwrap_or(0)
            .saturating_sub(self.lent)
    }

    pub(crate) fn borrow(&mut self, series: usize) {
        self.lent += series;
    }

    /// Makes a target the lender, unless the present one is larger or has lent something.
    pub(crate) fn offer(&mut self, lender: Lender) {
        let is_largest = self
            .lender
            .is_none_or(|other| other.whole.size() < lender.whole.size());
        if is_largest && self.lent == 0 {
            self.lender = Some(lender);
        }
    }

    /// Ends the part of a run as the lender. What it has lent becomes an excess, which it has to give up.
    pub(crate) fn recall(&mut self, run: u64) {
        if self.lender.take_if(|lender| lender.run == run).is_some() {
            self.lent = 0;
        }
    }

    fn used(&self) -> usize {
        self.raw + self.sums
    }
}
