//! [`Budgets`]: the number of series that each group of targets sends from this member.
//!
//! A group has two bounds. Its living series fit into the limit. Together with those that have ended, and that stores still
//! count, they fit into twice the limit. So an upgrade can replace all series at once, but constant churn cannot.

use std::collections::HashMap;

/// The time for which stores count a series without samples as active. It keeps its room in a budget as long.
pub(crate) const ACTIVE_MS: i64 = 1_200_000;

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
    /// The raw series and sums that are sent.
    living: usize,
    /// The raw series that have left their pages and the sums without inputs, while they keep their room.
    ended: usize,
    /// The number of series that have given way to living ones, and the time until which stores count them.
    displaced: (usize, i64),
    /// The time until which the room may belong to targets that are on their way between members.
    pub(crate) settles_ms: i64,
    /// The metric and the label that grow, with the time at which they were found.
    pub(crate) cause: Option<(String, i64)>,
    /// The largest target whose series do not all fit.
    lender: Option<Lender>,
    /// The room that other targets have taken from it. It ends so many series with its next scrape.
    lent: usize,
}

/// The way in which a series counts for its budget.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Presence {
    Living,
    Ended,
}

/// The numbers by which a group exceeds its two bounds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Excess {
    pub(crate) living: usize,
    pub(crate) all: usize,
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
    /// The part of `sent` that has not ended.
    pub(crate) living: usize,
    pub(crate) dropped: usize,
}

impl Demand {
    pub(crate) fn size(self) -> usize {
        self.sent + self.dropped
    }

    /// Returns true if more series have ended than one upgrade ends. Room that others give up would add to the churn.
    pub(crate) fn churns(self) -> bool {
        self.sent - self.living > self.living + self.dropped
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
        let limit = self.limit();
        self.of(group).room(limit)
    }

    /// Returns the part of that room which is not that of ended series.
    pub(crate) fn unused_room(&mut self, group: u64) -> usize {
        let limit = self.limit();
        let budget = self.of(group);
        limit
            .saturating_add(budget.lent)
            .saturating_sub(budget.all())
    }

    /// Returns the series that a group has to give up if it gets so many further ones.
    pub(crate) fn excess(&mut self, group: u64, further: usize) -> Excess {
        let limit = self.limit();
        let budget = self.of(group);
        let (living_max, all_max) = budget.bounds(limit);
        Excess {
            living: (budget.living + further).saturating_sub(living_max),
            all: (budget.all() + further).saturating_sub(all_max),
        }
    }

    /// Notes that a living series has lost its room. Stores still count it, and so does the budget as far as it can.
    pub(crate) fn note_displaced(&mut self, group: u64, now_ms: i64) {
        if self.excess(group, 1).all == 0 {
            let displaced = &mut self.of(group).displaced;
            *displaced = (displaced.0 + 1, now_ms + ACTIVE_MS);
        }
    }

    /// Returns the number of groups that have no room.
    pub(crate) fn full(&self) -> usize {
        let is_full = |budget: &&Budget| budget.room(self.limit()) == 0;
        self.all.values().filter(is_full).count()
    }

    pub(crate) fn set_limit(&mut self, limit: Option<usize>) {
        if std::mem::replace(&mut self.limit, limit) != limit {
            self.all.values_mut().for_each(|one| one.displaced.0 = 0);
        }
    }

    /// Frees the room of displaced series that stores no longer count, and removes the budgets without series.
    pub(crate) fn remove_unused(&mut self, now_ms: i64) {
        self.all.retain(|_, budget| {
            if now_ms >= budget.displaced.1 {
                budget.displaced.0 = 0;
            }
            budget.all() > 0 || now_ms < budget.settles_ms
        });
    }

    fn limit(&self) -> usize {
        self.limit.unwrap_or(usize::MAX)
    }
}

impl Budget {
    pub(crate) fn add(&mut self, presence: Presence, series: usize) {
        *self.count(presence) += series;
    }

    pub(crate) fn remove(&mut self, presence: Presence, series: usize) {
        *self.count(presence) -= series;
    }

    /// Counts a series that has room in the other way.
    pub(crate) fn change_to(&mut self, presence: Presence) {
        let before = match presence {
            Presence::Living => Presence::Ended,
            Presence::Ended => Presence::Living,
        };
        self.remove(before, 1);
        self.add(presence, 1);
    }

    /// Returns true if a metric of a target may take so much room from the lender, of which `living` is that of living series.
    pub(crate) fn can_lend(
        &self,
        [whole, metric]: [Demand; 2],
        room: usize,
        living: usize,
    ) -> bool {
        if whole.churns() || metric.churns() {
            return false;
        }
        let has = |sent: usize, of: Demand| {
            self.lent + room <= sent && (living == 0 || self.lent + living <= of.living)
        };
        self.lender.is_some_and(|lender| {
            let is_larger = lender.whole.size() >= whole.size();
            let of_metric = is_larger && lender.metric.dwarfs(metric);
            // The lender may have many small metrics, as when a name contains an ID.
            let spare = lender.whole.sent.saturating_sub(whole.size());
            of_metric && has(lender.metric.sent, lender.metric)
                || lender.whole.dwarfs(whole) && has(spare, lender.whole)
        })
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

    fn room(&self, limit: usize) -> usize {
        let (living_max, all_max) = self.bounds(limit);
        let for_living = living_max.saturating_sub(self.living);
        for_living.min(all_max.saturating_sub(self.all()))
    }

    /// Returns the most living series, and the most series in all, until the lender has given up what it has lent.
    fn bounds(&self, limit: usize) -> (usize, usize) {
        let lent_living = self.lender.map_or(0, |one| one.whole.living.min(self.lent));
        (
            limit.saturating_add(lent_living),
            limit.saturating_mul(2).saturating_add(self.lent),
        )
    }

    fn all(&self) -> usize {
        self.living + self.ended + self.displaced.0
    }

    fn count(&mut self, presence: Presence) -> &mut usize {
        match presence {
            Presence::Living => &mut self.living,
            Presence::Ended => &mut self.ended,
        }
    }
}
