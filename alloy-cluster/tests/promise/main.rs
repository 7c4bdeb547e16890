//! The cluster's promise, tested on the production code in a deterministic simulation: the membership protocol, the
//! handover, the outbox with its dispatcher, and the WAL on a faulty disk.
//!
//! | file | content |
//! | --- | --- |
//! | `schedule.rs`, `faults.rs` | the faults that a seed gives, and their effects |
//! | `world.rs`, `member.rs`, `disk.rs` | the network and the endpoint, one process, and its volume |
//! | `history.rs` | the sources and the receiver |
//! | `budgets.rs`, `checker.rs` | the items that each fault may cost, and the comparison with a run |
//!
//! `PROMISE_SEEDS=7,100..200` chooses other seeds. With `PROMISE_TRACE=1`, a failure also prints each member's state for
//! every second of the shrunk schedule.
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
use history::{Item, Ms, SLOT_MS};
use schedule::{FAULTS_BEGIN, Fault, Kind, Schedule};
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
            let shrunk = schedule.shrunk(|smaller| !violations(smaller).is_empty());
            if std::env::var_os("PROMISE_TRACE").is_some() {
                World::trace(&shrunk);
            }
            let violations = violations(&shrunk);
            let first = &violations[..violations.len().min(3)];
            println!(
                "{shrunk}{} violations:\n  {}",
                violations.len(),
                first.join("\n  ")
            );
        }
    }
    println!("{} seeds: {totals}", seeds().len());
    assert!(failed.is_empty(), "these seeds fail: {failed:?}");
}

/// Returns a schedule with copies. Each fault has its beginning, its end and its choice of a member.
fn schedule(seed: u64, members: usize, faults: &[(Kind, Ms, Ms, u64)]) -> Schedule {
    let fault = |&(kind, at, end, choice): &(Kind, Ms, Ms, u64)| Fault {
        at,
        lasts: end - at,
        kind,
        choice,
    };
    Schedule {
        seed,
        members,
        has_copies: true,
        faults: faults.iter().map(fault).collect(),
    }
}

#[track_caller]
fn assert_within_budgets(schedule: &Schedule) {
    assert_eq!(violations(schedule), Vec::<String>::new());
}

#[test]
fn a_member_that_cannot_deliver_hands_over_its_backlog_without_copies() {
    assert_within_budgets(&Schedule {
        has_copies: false,
        ..schedule(0, 3, &[(Kind::NoEndpoint, 30_000, 180_000, 0)])
    });
}

#[test]
fn a_member_that_is_cut_off_with_a_slow_clock_overtakes_no_backlog() {
    let faults = [
        (Kind::PowerFailure, 56_640, 91_158, 438_930),
        (Kind::WrongClock, 144_933, 144_933, 469_812),
        (Kind::CutOff, 170_638, 190_386, 878_313),
        (Kind::Outage, 178_293, 201_911, 0),
    ];
    assert_within_budgets(&schedule(352, 8, &faults));
}

#[test]
fn the_progress_of_a_member_that_was_cut_off_does_not_come_back_later() {
    let faults = [
        (Kind::Kill, 83_872, 109_511, 368_329),
        (Kind::CutOff, 103_172, 149_470, 852_459),
        (Kind::Damage, 215_686, 219_019, 229_948),
    ];
    assert_within_budgets(&schedule(637, 4, &faults));
}

#[test]
fn a_member_that_started_alone_continues_from_the_newest_progress_of_the_others() {
    let faults = [
        (Kind::Replacement, 19_800, 29_699, 318_116),
        (Kind::KillAll, 145_201, 147_620, 663_188),
        (Kind::LoneStart, 169_024, 209_948, 390_084),
        (Kind::Outage, 204_519, 219_811, 0),
    ];
    assert_within_budgets(&schedule(539, 5, &faults));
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
