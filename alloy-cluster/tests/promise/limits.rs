//! Each limit that a listed schedule needs excuses nothing without the fault that it rests on, and no item more than once.

use std::collections::BTreeSet;

use alloy_cluster::Key;

use super::SUITE;
use super::freshness::REPORT_MS;
use super::history::Item;
use super::listed::Listed;
use super::run::{Run, SYNC_MS};
use super::schedule::Kind;

/// The seed of a listed schedule, and the kind of fault that its limit rests on.
const LIMITS: [(u64, Kind); 10] = [
    (910_233, Kind::Split),
    (913_314, Kind::CutOff),
    (915_175, Kind::NoEndpoint),
    (915_277, Kind::Stall),
    (918_000, Kind::LostNode),
    (1_210_525, Kind::CutOff),
    (1_410_311, Kind::SlowDisk),
    (1_600_913, Kind::KillAll),
    (2_720_886, Kind::LateMessages),
    (2_721_017, Kind::LostDisk),
];

fn run_of(seed: u64) -> Run {
    let mut list = Listed::parse_all(include_str!("schedules.txt"));
    list.extend(Listed::parse_all(include_str!("long_faults.txt")));
    let listed = list.iter().find(|listed| listed.schedule.seed == seed);
    SUITE.simulate(&listed.unwrap().schedule)
}

#[test]
fn a_limit_needs_its_fault_and_hides_no_further_harm() {
    for (seed, kind) in LIMITS {
        let run = run_of(seed);
        let passes = |run: &Run| SUITE.check(run).violations.is_empty();
        assert!(passes(&run), "{seed}");

        let mut without_fault = run.clone();
        without_fault.hits.retain(|hit| hit.fault.kind != kind);
        assert!(!passes(&without_fault), "{seed} needs no {kind:?}");

        let mut repeated = run.clone();
        for life in repeated.history.items.values_mut() {
            if let [_, .., last] = life.stored[..] {
                life.stored.push(last);
            }
        }
        assert!(
            repeated == run || !passes(&repeated),
            "{seed} hides repeats"
        );
    }
}

#[test]
fn a_slow_holder_may_repeat_a_backlog_only_when_it_is_fast_again() {
    let run = run_of(2_021_124);
    let passes = |change: fn(&mut Run)| {
        let mut run = run.clone();
        change(&mut run);
        SUITE.check(&run).violations.is_empty()
    };
    assert!(passes(|_| ()));
    // Another member is slow.
    assert!(!passes(|run| run.hits[6].processes.clear()));
    // The holder is fast again long before it sends.
    assert!(!passes(|run| run.hits[6].fault.lasts -= 5000));
}

#[test]
fn a_holder_that_dies_as_it_adopts_excuses_only_the_records_of_a_late_member() {
    let run = run_of(2_721_017);
    let is_found = |change: fn(&mut Run)| {
        let mut run = run.clone();
        change(&mut run);
        let violations = SUITE.check(&run).violations;
        violations.iter().any(|one| one.starts_with("Doubled"))
    };
    assert!(!is_found(|_| ()));
    // Another member is slow.
    assert!(is_found(|run| run.hits[2].processes.clear()));
    // The holder has adopted the records long before.
    assert!(is_found(|run| {
        let adoptions = run.adoptions.iter_mut();
        adoptions.for_each(|one| one.at -= REPORT_MS);
    }));
    // Another member has adopted a copy in that time.
    assert!(is_found(|run| {
        let other = run.hits[2].processes.first().copied();
        run.adoptions.iter_mut().for_each(|one| one.by = other);
    }));
    // The adopted copy has other keys.
    assert!(is_found(|run| {
        let adoptions = run.adoptions.iter_mut();
        adoptions.for_each(|one| one.keys = Some(BTreeSet::new()));
    }));
}

#[test]
fn a_delivery_long_before_a_death_excuses_no_wait() {
    let mut run = run_of(1_210_525);
    let death = run.hits.iter().find(|hit| hit.fault.kind == Kind::LostDisk);
    let at = death.unwrap().fault.at;
    let lives = run.history.items.values_mut();
    for step in lives.flat_map(|life| &mut life.stored) {
        if (at - 1000..=at).contains(&step.at) {
            step.at -= 1000;
        }
    }
    let violations = SUITE.check(&run).violations;
    assert!(violations.iter().any(|one| one.starts_with("Late")));
}

#[test]
fn a_slow_disk_excuses_no_repeat_after_its_next_sync() {
    let mut run = run_of(1_410_311);
    let mut hits = run.hits.iter_mut();
    let disk = hits.find(|hit| hit.fault.kind == Kind::SlowDisk);
    disk.unwrap().fault.lasts -= SYNC_MS;
    let violations = SUITE.check(&run).violations;
    assert!(violations.iter().any(|one| one.starts_with("Doubled")));
}

#[test]
fn a_member_that_returns_after_the_others_may_not_repeat_its_backlog() {
    let mut run = run_of(1_600_913);
    let mut hits = run.hits.iter_mut();
    let all = hits.find(|hit| hit.fault.kind == Kind::KillAll);
    all.unwrap().fault.lasts = 1000;
    let violations = SUITE.check(&run).violations;
    assert!(violations.iter().any(|one| one.starts_with("Doubled")));
}

#[test]
fn only_the_unsynced_records_of_a_slow_disk_may_count_as_lost_after_their_delivery() {
    let is_found = |change: fn(&mut Run)| {
        let mut run = run_of(1_610_308);
        change(&mut run);
        let violations = SUITE.check(&run).violations;
        violations.iter().any(|one| one.starts_with("Reported"))
    };
    assert!(!is_found(|_| ()));
    assert!(is_found(|run| run
        .hits
        .retain(|hit| hit.fault.kind != Kind::SlowDisk)));
    assert!(is_found(|run| run.history.reported_lost += 20));
}

#[test]
fn two_moves_beside_late_messages_excuse_one_slot_of_a_target_of_the_late_member() {
    let run = run_of(2_720_886);
    let is_found = |change: fn(&mut Run)| {
        let mut run = run.clone();
        change(&mut run);
        let violations = SUITE.check(&run).violations;
        violations.iter().any(|one| one.starts_with("Missed"))
    };
    fn miss(run: &mut Run, key: Key, number: u64) {
        run.history.items.remove(&Item { key, number }).unwrap();
    }
    assert!(!is_found(|_| ()));
    // Only one member gives up its work.
    assert!(is_found(|run| run
        .hits
        .retain(|hit| hit.fault.kind != Kind::SlowDisk)));
    // These are a second slot of the target, and a slot of a healthy member's target.
    assert!(is_found(|run| miss(run, 16, 30)));
    assert!(is_found(|run| miss(run, 2, 30)));
}
