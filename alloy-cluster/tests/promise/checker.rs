//! Compares the history of a simulation with the budgets of its faults, and with the rule for delays.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::AddAssign;

use super::budgets::table::Cause;
use super::budgets::{Budget, Harm, Rules, delivered_without_sync, records_in_torn_copies};
use super::freshness::Exceptions;
use super::history::{Item, Life, SLOT_MS, TARGETS};
use super::run::Run;
use super::schedule::{FAULTS_BEGIN, Kind};
use super::times::TAKEOVER_MS;

/// The numbers of items by their fates, each with the number that was possible or allowed.
#[derive(Debug, Default)]
pub(crate) struct Totals {
    sums: BTreeMap<String, (u64, u64)>,
    /// The rows of `budgets.md` that have paid for an item.
    pub(crate) rows: BTreeSet<String>,
}

/// The result of a check.
#[derive(Debug, Default)]
pub(crate) struct Verdict {
    pub(crate) totals: Totals,
    pub(crate) violations: Vec<String>,
}

struct Checker<'a> {
    run: &'a Run,
    rules: &'a Rules,
    budgets: Vec<Budget>,
    verdict: Verdict,
}

pub(crate) fn check(run: &Run, rules: &Rules) -> Verdict {
    let history = &run.history;
    let mut checker = Checker {
        run,
        rules,
        budgets: granted(run, rules),
        verdict: Verdict::default(),
    };
    let mut allowed: BTreeMap<Harm, (BTreeSet<Item>, usize)> = BTreeMap::new();
    for budget in &checker.budgets {
        let (items, count) = allowed.entry(budget.harm).or_default();
        // An item can be repeated several times, but lost only once.
        if matches!(budget.harm, Harm::Doubled | Harm::Reread) || budget.count < budget.items.len()
        {
            *count += budget.count;
        } else {
            items.extend(&budget.items);
        }
    }
    for (harm, (items, count)) in allowed {
        checker
            .verdict
            .totals
            .add(&format!("{harm:?}"), 0, (items.len() + count) as u64);
    }
    for (item, life) in &history.items {
        checker.check_item(*item, life);
    }
    checker.check_sources(rules);
    checker.check_ages(rules);
    let Verdict {
        mut totals,
        mut violations,
    } = checker.verdict;
    let damages = run.hits.iter().filter(|hit| hit.fault.kind == Kind::Damage);
    // A power failure leaves holes among the records that were not synced. They may count as far as items are really lost.
    let lost = history.items.values().filter(|life| life.stored.is_empty());
    let has_holes = (run.hits.iter()).any(|hit| hit.fault.kind == Kind::PowerFailure);
    let torn = if has_holes { lost.count() } else { 0 };
    let own = (damages.count() + torn + delivered_without_sync(run)) as u64;
    if history.reported_lost > own + records_in_torn_copies(run) {
        violations.push(format!(
            "Reported: {} records count as lost",
            history.reported_lost
        ));
    }
    violations.extend(history.ledger.violations());
    violations.extend(run.leftovers.iter().cloned());
    totals.add(
        "refused by the receiver",
        history.refused,
        history.items.len() as u64,
    );
    for marker in rules.keys.clone().filter_map(|key| history.marker(key)) {
        totals.add(
            "last items of ended targets",
            history
                .items
                .get(&marker)
                .map_or(0, |life| life.stored.len() as u64),
            1,
        );
    }
    Verdict { totals, violations }
}

/// Returns the budgets of a run, each within the bounds of its row in `budgets.md`, in the order in which they pay.
fn granted(run: &Run, rules: &Rules) -> Vec<Budget> {
    let mut budgets = (rules.budgets)(run);
    let mut unanswered = run.unanswered.clone();
    unanswered.retain(|item| !item.is_of_target());
    let cause = Cause::at_any_time("Smaller cases: a request has no answer");
    budgets.push(Budget::new(cause, Harm::Doubled, unanswered));
    // A budget for one of many items pays last.
    budgets.sort_by_key(|budget| budget.count < budget.items.len());
    for budget in &mut budgets {
        budget.keep_within_row(run, rules);
    }
    budgets
}

impl Checker<'_> {
    fn check_item(&mut self, item: Item, life: &Life) {
        if life.accepted.is_empty() {
            return self.verdict.violations.push(format!("Invented: {item:?}"));
        }
        if life.stored.is_empty() {
            self.charge(Harm::Lost, item, life);
        } else if item.is_of_feed() && self.run.history.overtaking(item).is_some() {
            self.charge(Harm::Reordered, item, life);
        }
        // A row that two members have read is stored twice, unless one of them is lost.
        for count in 1..life.stored.len() {
            if count >= life.accepted.len() || !self.take(Harm::Reread, item) {
                self.charge(Harm::Doubled, item, life);
            }
        }
    }

    /// Finds the items that no member has accepted.
    fn check_sources(&mut self, rules: &Rules) {
        let history = &self.run.history;
        for key in rules.keys.clone() {
            let (first, harm) = match key < TARGETS {
                true => (
                    Item::latest(key, FAULTS_BEGIN - SLOT_MS).unwrap().number,
                    Harm::Missed,
                ),
                false => (0, Harm::Lost),
            };
            let last = history
                .marker(key)
                .or(Item::latest(key, history.sources_end));
            for number in first..=last.unwrap().number {
                let item = Item { key, number };
                if !history.items.contains_key(&item) {
                    self.charge(harm, item, &Life::default());
                }
            }
        }
    }

    /// Takes an item from a budget, or notes a violation.
    fn charge(&mut self, harm: Harm, item: Item, life: &Life) {
        if !self.take(harm, item) {
            self.verdict.totals.add(&format!("{harm:?}"), 1, 0);
            let overtaking = self.run.history.overtaking(item);
            self.verdict.violations.push(format!(
                "{harm:?}: {item:?}, due at {}, {life:?}, overtaken {overtaking:?}",
                item.due()
            ));
        }
    }

    /// Takes an item from a budget. Returns false if none has it.
    fn take(&mut self, harm: Harm, item: Item) -> bool {
        for budget in self
            .budgets
            .iter_mut()
            .filter(|budget| budget.harm == harm && budget.count > 0)
        {
            if let Some(index) = budget.items.iter().position(|other| *other == item) {
                budget.items.swap_remove(index);
                budget.count -= 1;
                let (event, data) = (budget.cause.event, (self.rules.data)(item));
                let row = format!("{event} | {data} | {harm:?}");
                self.verdict.totals.rows.insert(row);
                self.verdict.totals.add(&format!("{harm:?}"), 1, 0);
                return true;
            }
        }
        false
    }

    /// Checks the age of the newest stored item of each target and feed, at the moment before the next one is stored.
    fn check_ages(&mut self, rules: &Rules) {
        let history = &self.run.history;
        let exceptions = Exceptions::of(self.run);
        let mut stranded = BTreeSet::new();
        let advances = history
            .advances
            .iter()
            .filter(|(item, _)| rules.keys.contains(&item.key));
        for ((before, _), (item, step)) in advances.clone().zip(advances.skip(1)) {
            // A member whose discovery is out of date can scrape a target that has ended.
            let has_ended = history.marker(item.key).is_some_and(|last| last < *item);
            if before.key != item.key || item.due() <= FAULTS_BEGIN || has_ended {
                continue;
            }
            let key = item.key;
            let due = Item {
                key,
                number: before.number + 1,
            }
            .due();
            let limit = exceptions.deadline(key, due);
            self.verdict.totals.add(
                "Late",
                (step.at > due + TAKEOVER_MS).into(),
                (limit > due + TAKEOVER_MS).into(),
            );
            // Nothing overtakes the last items of a target that ends before it has a new owner. So one that counts as lost
            // with its member arrives when that is back.
            let is_last = history
                .marker(key)
                .is_some_and(|marker| marker == *item || marker.due() + TAKEOVER_MS <= limit);
            if step.at <= limit {
                continue;
            }
            if is_last && (stranded.contains(&key) || self.take(Harm::Lost, *item)) {
                stranded.insert(key);
            } else {
                self.verdict.violations.push(format!(
                    "Late: key {key} has nothing after {} until {step:?}, instead of {limit}",
                    before.due()
                ));
            }
        }
    }
}

impl Verdict {
    /// Adds the verdict on one kind of items.
    #[allow(dead_code, reason = "the simulation of whole agents has several kinds")]
    pub(crate) fn add(&mut self, kind: &str, part: Verdict) {
        for (name, (count, of)) in part.totals.sums {
            self.totals.add(&format!("{kind} {name}"), count, of);
        }
        self.totals.rows.extend(part.totals.rows);
        for violation in part.violations {
            self.violations.push(format!("{kind} {violation}"));
        }
    }
}

impl Totals {
    /// Returns the names of the totals with their counts.
    pub(crate) fn counts(&self) -> impl Iterator<Item = (&str, u64)> {
        let sums = self.sums.iter();
        sums.map(|(name, (count, _))| (name.as_str(), *count))
    }

    pub(crate) fn add(&mut self, name: &str, count: u64, of: u64) {
        let sums = self.sums.entry(name.to_owned()).or_default();
        *sums = (sums.0 + count, sums.1 + of);
    }
}

impl AddAssign for Totals {
    fn add_assign(&mut self, other: Totals) {
        for (name, (count, of)) in other.sums {
            self.add(&name, count, of);
        }
        self.rows.extend(other.rows);
    }
}

impl fmt::Display for Totals {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (name, (count, of)) in &self.sums {
            write!(formatter, " {name} {count} of {of};")?;
        }
        Ok(())
    }
}
