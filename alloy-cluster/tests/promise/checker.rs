//! Compares the history of a simulation with the budgets of its faults.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::AddAssign;

use super::budgets::{Budget, Delay, Harm, REQUESTS_MS, Rules};
use super::history::{Item, Life, Ms, SLOT_MS, Step, TARGETS};
use super::schedule::{FAULTS_BEGIN, Kind, SOURCES_END};
use super::world::Run;

/// The numbers of items, whether a budget covers them or not.
#[derive(Debug, Default)]
pub(crate) struct Totals {
    items: u64,
    refused: u64,
    markers: u64,
    stored_markers: u64,
    harmed: BTreeMap<Harm, u64>,
}

/// The result of a check.
#[derive(Debug, Default)]
pub(crate) struct Verdict {
    pub(crate) totals: Totals,
    pub(crate) violations: Vec<String>,
}

struct Checker {
    budgets: Vec<Budget>,
    /// The number of times that each item was stored without an answer.
    unanswered: BTreeMap<Item, u64>,
    verdict: Verdict,
}

pub(crate) fn check(run: &Run, rules: &Rules) -> Verdict {
    let mut checker = Checker {
        budgets: run
            .hits
            .iter()
            .flat_map(|hit| (rules.budgets)(hit, &run.hits))
            .collect(),
        unanswered: BTreeMap::new(),
        verdict: Verdict::default(),
    };
    for item in &run.unanswered {
        *checker.unanswered.entry(*item).or_default() += 1;
    }
    for (item, life) in &run.history.items {
        checker.check_item(*item, life);
    }
    checker.check_sources(run, rules);
    checker.check_ages(run, rules);
    let damages = run
        .hits
        .iter()
        .filter(|hit| hit.fault.kind == Kind::Damage)
        .count();
    let mut verdict = checker.verdict;
    let reported = run.history.reported_lost;
    if reported > damages as u64 {
        verdict
            .violations
            .push(format!("{reported} records are reported as lost"));
    }
    verdict.violations.extend(run.leftovers.iter().cloned());
    verdict.totals.items = run.history.items.len() as u64;
    verdict.totals.refused = run.history.refused;
    for marker in rules.keys.clone().filter_map(|key| run.history.marker(key)) {
        let life = run.history.items.get(&marker);
        verdict.totals.markers += 1;
        verdict.totals.stored_markers += life.map_or(0, |life| life.stored.len() as u64);
    }
    verdict
}

impl Checker {
    fn check_item(&mut self, item: Item, life: &Life) {
        if life.accepted.is_empty() {
            return self
                .verdict
                .violations
                .push(format!("{item:?} was never accepted"));
        }
        if life.stored.is_empty() {
            self.charge(Harm::Lost, item, life, &life.accepted);
        }
        // The receiver refuses a slot that it has, so no fault explains a second one.
        if item.is_of_target() && life.stored.len() > 1 {
            let violation = format!("{item:?} is stored twice, {life:?}");
            return self.verdict.violations.push(violation);
        }
        // A row that two members have read is stored twice, unless one of them is lost.
        let readings = life.accepted.len().min(life.stored.len());
        for reading in 1..readings {
            // The fault that has hit this reader pays first.
            if !self.take(Harm::Reread, item, &life.accepted[reading..=reading]) {
                self.charge(Harm::Reread, item, life, &life.accepted);
            }
        }
        for _ in readings..life.stored.len() {
            match self.unanswered.get_mut(&item).filter(|count| **count > 0) {
                Some(count) => {
                    *count -= 1;
                    self.count(Harm::Doubled);
                }
                None => self.charge(Harm::Doubled, item, life, &life.stored),
            }
        }
    }

    /// Finds the items that no member has accepted.
    fn check_sources(&mut self, run: &Run, rules: &Rules) {
        for key in rules.keys.clone() {
            let first = match key < TARGETS {
                true => Item::latest(key, FAULTS_BEGIN - SLOT_MS).unwrap().number,
                false => 0,
            };
            let last = run.history.marker(key).or(Item::latest(key, SOURCES_END));
            for number in first..=last.unwrap().number {
                let item = Item { key, number };
                if !run.history.items.contains_key(&item) {
                    let due = Step {
                        at: item.due(),
                        by: 0,
                    };
                    let harm = if item.is_of_target() {
                        Harm::Missed
                    } else {
                        Harm::Lost
                    };
                    self.charge(harm, item, &Life::default(), &[due]);
                }
            }
        }
    }

    /// Takes an item from a budget, or notes a violation.
    fn charge(&mut self, harm: Harm, item: Item, life: &Life, steps: &[Step]) {
        if !self.take(harm, item, steps) {
            self.count(harm);
            let violation = format!("{harm:?}: {item:?}, due at {}, {life:?}", item.due());
            self.verdict.violations.push(violation);
        }
    }

    fn count(&mut self, harm: Harm) {
        *self.verdict.totals.harmed.entry(harm).or_default() += 1;
    }

    /// Takes an item from a budget that covers one of its steps. Returns false if there is none.
    fn take(&mut self, harm: Harm, item: Item, steps: &[Step]) -> bool {
        let covers = |budget: &&mut Budget| {
            let covers_step = |step: &Step| {
                let processes = budget.processes.as_ref();
                budget.times.contains(&step.at)
                    && processes.is_none_or(|hit| hit.contains(&step.by))
            };
            budget.harm == harm
                && budget.items > 0
                && budget
                    .keys
                    .as_ref()
                    .is_none_or(|keys| keys.contains(&item.key))
                && steps.iter().any(covers_step)
        };
        // Only damage may cost a row of a feed: its progress is never ahead of the rows that are safe.
        let may_cover = |budget: &&mut Budget| {
            !(item.is_of_feed() && harm == Harm::Lost) || budget.processes.is_none()
        };
        let Some(budget) = self.budgets.iter_mut().filter(may_cover).find(covers) else {
            return false;
        };
        budget.items -= 1;
        self.count(harm);
        true
    }

    /// Checks the age of the newest stored item of each target and feed, at the moment before the next one is stored.
    fn check_ages(&mut self, run: &Run, rules: &Rules) {
        let delays: Vec<Delay> = run
            .hits
            .iter()
            .flat_map(|hit| (rules.delays)(hit, run))
            .collect();
        for key in rules.keys.clone() {
            let items = run.history.items.range(
                Item { key, number: 0 }..Item {
                    key: key + 1,
                    number: 0,
                },
            );
            let mut newest = None;
            for (item, life) in items.filter(|(_, life)| !life.stored.is_empty()) {
                let Some(before) = newest.replace(*item).filter(|_| item.due() > FAULTS_BEGIN)
                else {
                    continue;
                };
                let next = Item {
                    key,
                    number: before.number + 1,
                };
                let limit = deadline(next.due(), key, &delays, rules);
                let stored = life.stored[0].at;
                // Nothing overtakes an end marker. So one that counts as lost with its member arrives when that is back.
                let is_marker = run.history.marker(key) == Some(*item);
                if stored > limit && !(is_marker && self.take(Harm::Lost, *item, &life.accepted)) {
                    let late = format!(
                        "Late: key {key} has nothing after {} until {stored}, instead of {limit}",
                        before.due()
                    );
                    self.verdict.violations.push(late);
                }
            }
        }
    }
}

/// Returns the time by which the receiver has to get fresh data of a key that is due.
fn deadline(due: Ms, key: u64, delays: &[Delay], rules: &Rules) -> Ms {
    let concerns_key = |delay: &&Delay| delay.keys.as_ref().is_none_or(|keys| keys.contains(&key));
    let delays = delays.iter().filter(concerns_key);
    let after_requests = |mut ready: Ms| {
        for delay in delays.clone().filter(|delay| delay.is_of_requests) {
            if *delay.times.start() <= ready + rules.delay_ms {
                ready = ready.max(delay.end_for(ready));
            }
        }
        ready
    };
    let mut until = after_requests(due);
    for delay in delays.clone().filter(|delay| !delay.is_of_requests) {
        let has_begun = *delay.times.start() <= until + rules.delay_ms;
        if has_begun && delay.end_for(due) > due {
            let end = delay.end_for(due);
            until = until.max(end).max(after_requests(end - REQUESTS_MS));
        }
    }
    until + rules.delay_ms
}

impl AddAssign for Totals {
    fn add_assign(&mut self, other: Totals) {
        self.items += other.items;
        self.refused += other.refused;
        self.markers += other.markers;
        self.stored_markers += other.stored_markers;
        for (harm, count) in other.harmed {
            *self.harmed.entry(harm).or_default() += count;
        }
    }
}

impl fmt::Display for Totals {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{} items, {} refused by the receiver, {} of {} end markers stored, {:?}",
            self.items, self.refused, self.stored_markers, self.markers, self.harmed
        )
    }
}
