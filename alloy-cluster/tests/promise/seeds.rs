//! [`Simulation`]: runs seeds and listed schedules, and prints those that fail.

use std::collections::BTreeSet;
use std::ops::Range;

use super::checker::{Totals, Verdict};
use super::listed::{Listed, kind};
use super::schedule::Schedule;

/// The number of failures whose schedules are shrunk. Each takes about twenty runs.
const SHRUNK_MAX: usize = 8;

pub(crate) trait Simulation {
    /// Runs a schedule and checks the result.
    fn verdict(&self, schedule: &Schedule) -> Verdict;

    /// Runs a schedule and prints what happens.
    fn trace(&self, schedule: &Schedule);

    fn violations(&self, schedule: &Schedule) -> Vec<String> {
        self.verdict(schedule).violations
    }

    /// Panics if one of the seeds has a violation. `PROMISE_SEEDS` takes their place. Returns the totals of all.
    fn check_seeds(&self, usual: Range<u64>, schedule_of: fn(u64) -> Schedule) -> Totals {
        let seeds = seeds(usual);
        let mut totals = Totals::default();
        let mut failed = Vec::new();
        for seed in &seeds {
            let mut schedule = schedule_of(*seed);
            let verdict = self.verdict(&schedule);
            totals += verdict.totals;
            if verdict.violations.is_empty() {
                continue;
            }
            failed.push(seed);
            if failed.len() <= SHRUNK_MAX && std::env::var_os("PROMISE_WHOLE").is_none() {
                // A loss must not shrink to a delay.
                let kind = first_kind(&verdict.violations);
                schedule = schedule.shrunk(|smaller| first_kind(&self.violations(smaller)) == kind);
            } else {
                println!("{schedule}{}", describe(&verdict.violations));
                continue;
            }
            self.print_failure(&schedule, &self.violations(&schedule));
        }
        println!("{} seeds: {totals}", seeds.len());
        print_rows(&totals);
        assert!(failed.is_empty(), "these seeds fail: {failed:?}");
        totals
    }

    /// Panics if a listed schedule has a violation without a mark, or lacks one that its mark names. The file in `PROMISE_SCHEDULES` takes
    /// their place. Returns the totals of the schedules without a mark.
    fn check_list(&self, usual: &str) -> Totals {
        let list = match std::env::var_os("PROMISE_SCHEDULES") {
            Some(path) => std::fs::read_to_string(path).expect("PROMISE_SCHEDULES names a file"),
            None => usual.to_owned(),
        };
        let mut totals = Totals::default();
        let mut failures = 0;
        for listed in Listed::parse_all(&list) {
            let verdict = self.verdict(&listed.schedule);
            println!("seed {}:{}", listed.schedule.seed, verdict.totals);
            let unexpected = listed.unexpected(&verdict.violations);
            if !unexpected.is_empty() {
                self.print_failure(&listed.schedule, &unexpected);
                failures += 1;
            } else if listed.is_marked() {
                println!("As expected, {}", describe(&verdict.violations));
            } else {
                totals += verdict.totals;
            }
        }
        print_rows(&totals);
        assert_eq!(failures, 0, "the schedules above fail");
        totals
    }

    fn print_failure(&self, schedule: &Schedule, violations: &[String]) {
        if std::env::var_os("PROMISE_TRACE").is_some() {
            self.trace(schedule);
        }
        println!("{schedule}{}", describe(violations));
    }
}

fn print_rows(totals: &Totals) {
    for row in &totals.rows {
        println!("needed: {row}");
    }
}

/// Returns the first violation of each kind.
fn describe(violations: &[String]) -> String {
    let mut kinds = BTreeSet::new();
    let mut firsts = violations.to_vec();
    firsts.retain(|text| kinds.insert(kind(text).to_owned()));
    format!(
        "{} violations:\n  {}",
        violations.len(),
        firsts.join("\n  ")
    )
}

fn first_kind(violations: &[String]) -> Option<&str> {
    violations.first().map(|text| kind(text))
}

fn seeds(usual: Range<u64>) -> Vec<u64> {
    let Ok(text) = std::env::var("PROMISE_SEEDS") else {
        return usual.collect();
    };
    let number = |text: &str| -> u64 { text.parse().expect("PROMISE_SEEDS is like 7,100..200") };
    let mut seeds = Vec::new();
    for part in text.split(',') {
        match part.split_once("..") {
            Some((first, end)) => seeds.extend(number(first)..number(end)),
            None => seeds.push(number(part)),
        }
    }
    seeds
}
