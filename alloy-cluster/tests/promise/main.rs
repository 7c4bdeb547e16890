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
//! `PROMISE_SEEDS=100..200` chooses other seeds. With `PROMISE_TRACE=1` each member prints its state every second.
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
use schedule::{FAULTS_BEGIN, Fault, Kind, Schedule};
use world::{Run, World};

/// The seeds of an ordinary test run.
const SEEDS: Range<u64> = 0..40;

fn seeds() -> Range<u64> {
    let Ok(text) = std::env::var("PROMISE_SEEDS") else {
        return SEEDS;
    };
    let (first, end) = text.split_once("..").expect("PROMISE_SEEDS is FIRST..END");
    first.parse().unwrap()..end.parse().unwrap()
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
        if failed.len() <= 6 {
            let shrunk = schedule.shrunk(|smaller| !violations(smaller).is_empty());
            let violations = violations(&shrunk);
            let first = &violations[..violations.len().min(3)];
            println!(
                "{shrunk}{} violations:\n  {}",
                violations.len(),
                first.join("\n  ")
            );
        }
    }
    println!("seeds {:?}: {totals}", seeds());
    assert!(failed.is_empty(), "these seeds fail: {failed:?}");
}

#[test]
fn a_member_that_cannot_deliver_hands_over_its_backlog_without_copies() {
    let fault = Fault {
        at: 30_000,
        lasts: 150_000,
        kind: Kind::NoEndpoint,
        choice: 0,
    };
    let schedule = Schedule {
        seed: 0,
        members: 3,
        has_copies: false,
        faults: vec![fault],
    };
    assert_eq!(violations(&schedule), Vec::<String>::new());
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
