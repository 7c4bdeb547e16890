//! The cluster's promise, tested on the production code in a deterministic simulation: the membership protocol, the
//! handover, the outbox with its dispatcher, and the WAL on a faulty disk.
//!
//! | file | content |
//! | --- | --- |
//! | `schedule.rs`, `faults.rs` | the faults that a seed gives, and their effects |
//! | `schedules.txt` | schedules that show a rule of the product which few seeds reach |
//! | `world.rs`, `member.rs`, `disk.rs` | the network and the endpoint, one process, and its volume |
//! | `history.rs` | the sources and the receiver |
//! | `budgets.rs`, `checker.rs` | the items that each fault may cost, and the comparison with a run |
//!
//! `PROMISE_SEEDS=7,100..200` chooses other seeds, and `PROMISE_SCHEDULES` another file of schedules. With
//! `PROMISE_TRACE=1`, a failure also prints each member's state for every second.
#![allow(clippy::unwrap_used)]

mod budgets;
mod checker;
mod disk;
mod faults;
mod history;
mod member;
mod schedule;
mod world;

use std::ops::Range;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use checker::{Totals, check};
use history::{Item, SLOT_MS};
use schedule::{FAULTS_BEGIN, Schedule};
use world::{Run, World};

/// The seeds of an ordinary test run.
const SEEDS: Range<u64> = 0..40;

/// The number of failures whose schedules are shrunk. Each takes about twenty runs.
const SHRUNK_MAX: usize = 8;

fn seeds() -> Vec<u64> {
    let Ok(text) = std::env::var("PROMISE_SEEDS") else {
        return SEEDS.collect();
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

fn violations(schedule: &Schedule) -> Vec<String> {
    check(&World::simulate(schedule)).violations
}

fn print_failure(schedule: &Schedule) {
    if std::env::var_os("PROMISE_TRACE").is_some() {
        World::trace(schedule);
    }
    let violations = violations(schedule);
    let first = violations[..violations.len().min(3)].join("\n  ");
    println!("{schedule}{} violations:\n  {first}", violations.len());
}

#[test]
fn no_fault_costs_more_than_its_budget() {
    let mut totals = Totals::default();
    let mut failed = Vec::new();
    for seed in seeds() {
        let schedule = Schedule::random(seed);
        let verdict = check(&World::simulate(&schedule));
        totals += verdict.totals;
        if verdict.violations.is_empty() {
            continue;
        }
        failed.push(seed);
        if failed.len() <= SHRUNK_MAX {
            print_failure(&schedule.shrunk(|smaller| !violations(smaller).is_empty()));
        }
    }
    println!("{} seeds: {totals}", seeds().len());
    assert!(failed.is_empty(), "these seeds fail: {failed:?}");
}

#[test]
fn the_listed_schedules_stay_within_their_budgets() {
    let list = match std::env::var_os("PROMISE_SCHEDULES") {
        Some(path) => std::fs::read_to_string(path).expect("PROMISE_SCHEDULES names a file"),
        None => include_str!("schedules.txt").to_owned(),
    };
    let mut failures = 0;
    for text in list.replace('\r', "").trim().split("\n\n") {
        let schedule =
            Schedule::parse(text).unwrap_or_else(|| panic!("this is no schedule:\n{text}"));
        if !violations(&schedule).is_empty() {
            print_failure(&schedule);
            failures += 1;
        }
    }
    assert_eq!(failures, 0, "the schedules above fail");
}

#[test]
fn a_member_that_cannot_deliver_hands_over_its_backlog_without_copies() {
    let schedule = Schedule {
        has_copies: false,
        ..Schedule::parse("seed 0, 3 members\n30000 to 180000 ms: NoEndpoint (0)").unwrap()
    };
    assert_eq!(violations(&schedule), Vec::<String>::new());
}

#[test]
fn a_printed_schedule_is_read_as_it_was() {
    for schedule in SEEDS.map(Schedule::random) {
        assert_eq!(Schedule::parse(&schedule.to_string()), Some(schedule));
    }
}

#[test]
fn a_seed_gives_the_same_run_each_time() {
    for seed in 0..3 {
        let schedule = Schedule::random(seed);
        assert!(
            World::simulate(&schedule) == World::simulate(&schedule),
            "{schedule}"
        );
    }
}

#[test]
fn the_checker_finds_one_lost_doubled_or_late_item() {
    let runs: Vec<Run> = (0..4)
        .map(|seed| World::simulate(&Schedule::random(seed)))
        .collect();
    let lose: fn(&mut Run, Item) =
        |run, item| run.history.items.get_mut(&item).unwrap().stored.clear();
    let double: fn(&mut Run, Item) = |run, item| {
        let stored = &mut run.history.items.get_mut(&item).unwrap().stored;
        stored.push(stored[0]);
    };
    let delay: fn(&mut Run, Item) =
        |run, item| run.history.items.get_mut(&item).unwrap().stored[0].at += 3 * SLOT_MS;
    let mut random = StdRng::seed_from_u64(1);
    for (name, harm) in [("lost", lose), ("doubled", double), ("late", delay)] {
        let mut found = 0;
        for run in runs.iter().cycle().take(200) {
            let items = run.history.items.iter().filter(|(item, life)| {
                // The age is checked for targets.
                !life.stored.is_empty()
                    && (name != "late" || item.is_of_target() && item.due() > FAULTS_BEGIN)
            });
            let items: Vec<Item> = items.map(|(item, _)| *item).collect();
            let mut harmed = run.clone();
            harm(&mut harmed, items[random.random_range(0..items.len())]);
            found += usize::from(check(&harmed).violations.len() > check(run).violations.len());
        }
        println!("{name}: {found} of 200 are found");
        assert!(found >= 190, "{name}: only {found} of 200 are found");
    }
}
