//! The cluster's promise, tested on the production code in a deterministic simulation: the membership protocol, the
//! handover, the outbox with its dispatcher, and the WAL on a faulty disk.
//!
//! | file | content |
//! | --- | --- |
//! | `schedule.rs`, `faults.rs` | the faults that a seed gives, and their effects |
//! | `schedules.txt` | schedules that show a rule of the product which few seeds reach |
//! | `long_faults.txt` | further such schedules, which are not part of the totals |
//! | `world.rs`, `member.rs`, `disk.rs` | the network and the endpoint, one process, and its volume |
//! | `jobs.rs`, `sources.rs` | the program on top of the library |
//! | `tables.rs` | another program, with positions and sources that change |
//! | `seeds.rs`, `suite.rs` | runs seeds and listed schedules, and prints those that fail |
//! | `listed.rs` | the mark of a schedule that is expected to fail |
//! | `limits.rs` | planted faults in the schedules that need a limit |
//! | `record.rs`, `totals.txt` | the totals that the fixed sets may not exceed |
//! | `history.rs` | the sources and the receiver |
//! | `ledger.rs` | a sink that stores each row exactly once |
//! | `announcements.rs` | the wait of a key that moves with a backlog |
//! | `run.rs`, `observer.rs` | the work that each fault has hit |
//! | `times.md`, `times.rs` | the times from which the budgets follow |
//! | `budgets.md`, `budgets/table.rs` | the times within which each event may harm items |
//! | `budgets.rs`, `freshness.rs`, `checker.rs` | the items that each fault may cost, the rule for delays, and the comparison with a run |
//!
//! `PROMISE_SEEDS=7,100..200` chooses other seeds, and `PROMISE_SCHEDULES` another file of schedules. With
//! `PROMISE_TRACE=1`, a failure also prints each member's state for every second. With `PROMISE_WHOLE=1`, it is not shrunk.
//!
//! A seed gives 3 to 12 members, five minutes of faults, and the same run each time. Faults of the endpoint overlap with all
//! others. The others follow each other without a pause, and two can last at the same time. A second test, and that of shared
//! files (`cargo test -p alloy-ownership simulated`), keep them 15 s apart, so that much smaller budgets judge them. A death
//! that comes alone may miss no slot. The sink of `ledger.rs` has no budget at all.
//!
//! Another test injects single lost, doubled and late items, of which the checker must find 95 %. It delays only scrapes that no
//! fault but an outage is near, because the rule for delays promises nothing for the others.
//!
//! The rules between the parts of `Handover` are checked after each view, start and stop of a key, and after every 16th other
//! input. Those of `Dispatcher` are checked every second.
#![allow(clippy::unwrap_used)]

mod announcements;
mod budgets;
mod checker;
mod disk;
mod faults;
mod freshness;
mod history;
mod jobs;
mod ledger;
mod limits;
mod listed;
mod member;
mod observer;
mod record;
mod run;
mod schedule;
mod seeds;
mod sources;
mod suite;
mod tables;
mod times;
mod world;

use std::ops::Range;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use checker::Totals;
use history::{Item, KEYS, SLOT_MS, TARGETS};
use listed::Listed;
use record::Record;
use run::Run;
use schedule::{FAULTS_BEGIN, Kind, Schedule};
use seeds::Simulation as _;
use sources::Sources;
use suite::Suite;
use tables::Tables;
use times::PAUSE_MS;
use world::World;

/// The seeds of an ordinary test run.
const SEEDS: Range<u64> = 0..40;

const SUITE: Suite = Suite {
    new_jobs: Sources::start,
    rules: budgets::RULES,
};

/// The three fixed sets are the seeds, the spaced seeds and the listed schedules.
static RECORD: Record = Record::new(
    concat!(env!("CARGO_MANIFEST_DIR"), "/tests/promise/totals.txt"),
    3,
);

#[test]
fn no_fault_costs_more_than_its_budget() {
    RECORD.add(SUITE.check_seeds(SEEDS, Schedule::random));
}

#[test]
fn a_fault_that_comes_alone_costs_less() {
    RECORD.add(SUITE.check_seeds(100..120, Schedule::spaced));
}

#[test]
fn the_listed_schedules_stay_within_their_budgets() {
    RECORD.add(SUITE.check_list(include_str!("schedules.txt")));
}

#[test]
fn long_faults_stay_within_their_budgets() {
    SUITE.check_list(include_str!("long_faults.txt"));
}

#[test]
fn a_member_that_cannot_deliver_hands_over_its_backlog_without_copies() {
    let schedule = Schedule {
        has_copies: false,
        ..Schedule::parse("seed 0, 3 members\n30000 to 180000 ms: NoEndpoint (0)").unwrap()
    };
    assert_eq!(SUITE.violations(&schedule), Vec::<String>::new());
}

#[test]
fn a_request_that_hangs_since_a_cut_off_does_not_hold_up_the_member_afterwards() {
    let schedule = Schedule {
        timeout_ms: 30_000,
        ..Schedule::parse("seed 0, 3 members\n30000 to 44000 ms: CutOff (0)").unwrap()
    };
    assert_eq!(SUITE.violations(&schedule), Vec::<String>::new());
}

/// Returns the schedules for a pipeline with positions, which copies no backlog.
fn schedules_without_copies() -> impl Iterator<Item = Schedule> {
    (200..220).map(|seed| Schedule {
        has_copies: false,
        ..Schedule::random(seed)
    })
}

#[test]
fn a_mark_of_positions_stores_each_row_once_although_the_sources_change() {
    let mut rows_with_old_sequences = 0;
    for schedule in schedules_without_copies() {
        let mut ledger = World::simulate(&schedule, Tables::start).history.ledger;
        for key in TARGETS..KEYS {
            rows_with_old_sequences += ledger.table(key).rows_with_old_sequences;
        }
        assert_eq!(ledger.violations(), Vec::<String>::new(), "{schedule}");
    }
    println!("a mark of sequences would skip {rows_with_old_sequences} rows");
    assert!(rows_with_old_sequences > 0, "no sequence goes back");
}

#[test]
fn the_ledger_finds_the_rows_that_replay_skips_in_sources_that_change() {
    assert!(schedules_without_copies().any(|schedule| {
        let run = World::simulate(&schedule, Tables::start_with_replay);
        !run.history.ledger.violations().is_empty()
    }));
}

#[test]
fn a_printed_schedule_is_read_as_it_was() {
    for schedule in SEEDS.map(Schedule::random) {
        assert_eq!(Schedule::parse(&schedule.to_string()), Some(schedule));
    }
}

#[test]
fn a_marked_schedule_has_to_fail_with_the_violations_that_its_mark_names() {
    let list = Listed::parse_all("seed 1, 3 members\nexpected to fail with Lost, Late");
    let check = |violations: &[&str], expected: &[&str]| {
        let violations: Vec<String> = violations.iter().map(|text| (*text).to_owned()).collect();
        let unexpected = list[0].unexpected(&violations);
        let kinds: Vec<&str> = unexpected.iter().map(|text| listed::kind(text)).collect();
        assert_eq!(kinds, expected);
    };
    check(&["Lost: 1", "Late: 2"], &[]);
    check(&["Lost: 1", "Late: 2", "Doubled: 3"], &[]);
    check(&["Late: 2"], &["Mark", "Late"]);
    check(&[], &["Mark"]);
}

#[test]
fn a_total_may_not_rise_by_a_quarter() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("totals.txt");
    std::fs::write(&path, "lost: 100\nmissed: 0\ndoubled: 0\nlate: 0\n").unwrap();
    let record = Record::new(path.display().to_string().leak(), 2);
    let passes = |name: &str, count: u64| {
        let mut sets = [Totals::default(), Totals::default()];
        sets[0].add("Lost", 100, 0);
        sets[1].add(name, count, 0);
        std::panic::catch_unwind(|| record.compare(&sets)).is_ok()
    };
    assert!(passes("Spans Lost", 24));
    assert!(!passes("Spans Lost", 25));
    assert!(!passes("Missed", 1));
}

#[test]
fn a_seed_gives_the_same_run_each_time() {
    for seed in 0..3 {
        let schedule = Schedule::random(seed);
        assert!(
            SUITE.simulate(&schedule) == SUITE.simulate(&schedule),
            "{schedule}"
        );
    }
}

#[test]
fn the_checker_finds_one_lost_doubled_or_late_item() {
    let runs: Vec<Run> = (0..4)
        .map(|seed| SUITE.simulate(&Schedule::random(seed)))
        .collect();
    let lose: fn(&mut Run, Item) =
        |run, item| run.history.items.get_mut(&item).unwrap().stored.clear();
    let double: fn(&mut Run, Item) = |run, item| {
        let stored = &mut run.history.items.get_mut(&item).unwrap().stored;
        stored.push(stored[0]);
    };
    let delay: fn(&mut Run, Item) =
        |run, item| run.history.advances.get_mut(&item).unwrap().at += 3 * SLOT_MS;
    let violations = |run: &Run| SUITE.check(run).violations.len();
    let before: Vec<usize> = runs.iter().map(violations).collect();
    let mut random = StdRng::seed_from_u64(1);
    for (name, harm) in [("lost", lose), ("doubled", double), ("late", delay)] {
        let mut found = 0;
        for (run, before) in runs.iter().zip(&before).cycle().take(200) {
            let items = run.history.items.iter().filter(|(item, life)| {
                !life.stored.is_empty() && (name != "late" || has_to_be_fresh(run, **item))
            });
            let items: Vec<Item> = items.map(|(item, _)| *item).collect();
            let mut harmed = run.clone();
            harm(&mut harmed, items[random.random_range(0..items.len())]);
            found += usize::from(violations(&harmed) > *before);
        }
        println!("{name}: {found} of 200 are found");
        assert!(found >= 190, "{name}: only {found} of 200 are found");
    }
}

#[test]
fn delivered_records_may_count_as_lost_only_in_a_torn_copy() {
    let schedule = Schedule::parse(
        "seed 1810195, 3 members
         25271 to  50850 ms: FlakyEndpoint (0)
         27739 to  88208 ms: SlowSender (376366)
         90926 to 100143 ms: PowerFailure (814295)
         92249 to  99256 ms: LostNode (843223)",
    );
    let run = SUITE.simulate(&schedule.unwrap());
    let is_reported = |change: fn(&mut Run)| {
        let mut run = run.clone();
        change(&mut run);
        let violations = SUITE.check(&run).violations;
        violations.iter().any(|one| one.starts_with("Reported"))
    };
    assert!(!is_reported(|_| ()));
    // Another member has had the copy.
    assert!(is_reported(|run| run.hits[3].holders.clear()));
    // The count is larger than the backlog.
    assert!(is_reported(|run| {
        run.history.reported_lost += run.hits[3].backlog_records;
    }));
}

/// Returns true if the rule for delays applies to a scrape: no fault is near it, except an outage that it has waited for.
fn has_to_be_fresh(run: &Run, item: Item) -> bool {
    let Some(stored) = run.history.advances.get(&item) else {
        return false;
    };
    let is_near_fault = run.hits.iter().any(|hit| {
        let is_awaited = hit.fault.kind == Kind::Outage && hit.fault.at <= item.due();
        !is_awaited
            && hit.fault.at <= stored.at + times::TAKEOVER_MS
            && item.due() <= hit.fault.end() + PAUSE_MS
    });
    item.is_of_target() && item.due() > FAULTS_BEGIN && !is_near_fault
}
