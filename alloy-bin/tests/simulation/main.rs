//! The cluster's promise, tested on whole agents. The unchanged program runs in virtual time, so a seed repeats its run.
//! `tests/shim` replaces its clock, random numbers, sockets and the turns of its threads. The schedules, the budgets, the
//! checker and the shrinker are those of `alloy-cluster/tests/promise`, and so are the variables that choose seeds.
//!
//! | file | content |
//! | --- | --- |
//! | `schedules.rs`, `schedules.txt`, `faults.rs` | the faults that a seed gives, schedules that few seeds reach, and the effects |
//! | `world.rs`, `machine.rs`, `agent.rs` | the events, one machine, and its process |
//! | `configuration.rs` | the agents' file |
//! | `network.rs`, `http.rs`, `servers.rs` | packets, messages, and the faults of endpoints |
//! | `targets.rs`, `store.rs`, `files.rs`, `clients.rs` | the sources and the endpoints |
//! | `evidence.rs`, `observer.rs`, `limits.rs` | the items of a run, the work that each fault has hit, and the facts behind some limits |
//! | `costs.rs`, `clocks.rs`, `markers.rs`, `reports.rs`, `ending.rs` | the checks that the library's simulation lacks |
//! | `ordinary_days.rs`, `ordinary_days.txt` | the runs that have no budget |
//! | `rare_days.txt`, `rare_faults.txt` | further runs without and with budgets, each of which needs one safeguard |
//! | `partial_outages.rs`, `partial_outages.txt` | the runs that are compared with a total outage |
//! | `healthy_days.rs`, `healthy_days.txt` | the runs in which `alloy doctor` may never fail |
//! | `sums.rs`, `sums.txt` | the runs in which sums are compared with their raw series |
//! | `properties.rs`, `freshness.rs` | the runs that need no budget, only even shares, fresh data and a recovery |
//! | `spreads.txt`, `stores.txt` | their schedules: each fault that moves work in four spreads; the faults of real stores |
//! | `releases.rs` | the comparison of all listed schedules with the last release |
//! | `totals.txt` | the totals that the fixed sets may not exceed |
//! | `rollouts.rs` | the runs that check staged rollouts |
//! | `suspensions.rs` | the backlog of a member that may run no configuration |
//!
//! Three to five agents discover and scrape 18 targets. The seed's remainder by eight adds nothing (0, 4), shared and local log
//! files (1), these with a second endpoint (5), pushed traces with tail sampling and deltas (2, 6), a second endpoint for
//! samples (3), or both files and pushes (7). The endpoints are mocks that refuse samples as Prometheus does, and show a line
//! once for each timestamp as Loki does. A full log is not among the faults.
//!
//! Every seventh seed goes on for seven minutes after the last fault, unless its schedule ends early. Then no member may list a
//! problem that has ended, and all must run the newest file. Rollouts have their own seeds (the test `a_rollout`), which bring a
//! harmless change, new labels, a new name or a rule that drops everything, and then a revert. With `PROMISE_SHARED_TICKS=1`,
//! all slots lie in two ticks.
//!
//! A seed takes 20 to 60 CPU seconds with the unoptimized agent, and an ordinary day about 6. `ALLOY_TEST_AGENT` names an
//! optimized agent, which takes about half of that. With `PROMISE_DEBUG=1`, the trace has the agents' debug messages, too.
#![cfg(all(target_os = "linux", target_env = "gnu"))]
#![allow(clippy::unwrap_used)]

mod agent;
mod clients;
mod clocks;
mod configuration;
mod costs;
mod ending;
mod evidence;
mod faults;
mod files;
mod freshness;
mod healthy_days;
mod http;
mod limits;
mod machine;
mod markers;
mod network;
mod observer;
mod ordinary_days;
mod partial_outages;
mod properties;
mod releases;
mod reports;
mod rollouts;
mod schedules;
mod servers;
mod store;
mod sums;
mod suspensions;
mod targets;
mod world;

/// The library's own test uses the rest of these modules.
#[allow(dead_code)]
#[path = "../../../alloy-cluster/tests/promise"]
mod promise {
    pub(crate) mod budgets;
    pub(crate) mod checker;
    pub(crate) mod freshness;
    pub(crate) mod history;
    mod ledger;
    pub(crate) mod listed;
    pub(crate) mod record;
    pub(crate) mod run;
    pub(crate) mod schedule;
    pub(crate) mod seeds;
    pub(crate) mod times;
    pub(crate) use crate::world;
}

/// The shim uses the other half of each message's code.
#[allow(dead_code)]
#[path = "../shim/src/wire.rs"]
mod wire;

use std::hash::Hasher as _;

use evidence::{Evidence, Stream};
use ordinary_days::{OrdinaryDays, RareDays};
use partial_outages::PartialOutages;
use promise::budgets::Rules;
use promise::checker::{self, Verdict};
use promise::history::{Item, Life, Ms, Step};
use promise::record::Record;
use promise::run::Run;
use promise::schedule::{END, FAULTS_END, SOURCES_END, Schedule};
use promise::seeds::Simulation;
use properties::Properties;
use targets::learn_offsets;
use world::World;

/// The time by which `alloy doctor` has to be quiet. It lists a warning for five minutes.
const QUIET_AT: Ms = FAULTS_END + 420_000;
/// The time of a run that is compared with its repetition.
const REPEATED_MS: Ms = 30_000;

/// The three fixed sets are the seeds, the listed schedules and the ordinary days.
static RECORD: Record = Record::new(
    concat!(env!("CARGO_MANIFEST_DIR"), "/tests/simulation/totals.txt"),
    3,
);

struct Agents;

impl Simulation for Agents {
    fn verdict(&self, schedule: &Schedule) -> Verdict {
        let world = simulate(schedule);
        let verdict = judge(&world.evidence, costs::rules);
        world.save_trace(schedule, &verdict);
        verdict
    }

    fn trace(&self, schedule: &Schedule) {
        print!("{}", simulate(schedule).trace);
    }
}

#[test]
fn no_fault_costs_more_than_its_budget() {
    RECORD.add(Agents.check_seeds(2..3, schedules::harsh));
}

#[test]
#[ignore = "more seeds; the listed schedules keep their faults apart, too"]
fn a_fault_that_comes_alone_costs_less() {
    Agents.check_seeds(102..104, schedules::spaced);
}

#[test]
fn the_listed_schedules_stay_within_their_budgets() {
    RECORD.add(Agents.check_list(include_str!("schedules.txt")));
}

#[test]
fn an_ordinary_day_costs_nothing() {
    RECORD.add(OrdinaryDays.check_list(include_str!("ordinary_days.txt")));
}

#[test]
#[ignore = "more schedules; .ci/run has it"]
fn a_rare_day_costs_nothing() {
    RareDays.check_list(include_str!("rare_days.txt"));
}

#[test]
#[ignore = "more schedules; .ci/run has it"]
fn rare_faults_stay_within_their_budgets() {
    Agents.check_list(include_str!("rare_faults.txt"));
}

#[test]
fn a_partial_outage_loses_no_more_than_a_total_one() {
    PartialOutages::default().check_list(include_str!("partial_outages.txt"));
}

#[test]
fn sums_have_the_increases_of_their_raw_series() {
    sums::Sums.check_list(include_str!("sums.txt"));
}

#[test]
#[ignore = "takes minutes; .ci/run --full has it"]
fn spreads_of_a_fault_keep_shares_even_and_healthy_data_fresh() {
    Properties.check_list(include_str!("spreads.txt"));
}

#[test]
#[ignore = "more seeds; .ci/run --full has it"]
fn random_spreads_of_a_fault_have_the_same_properties_at_real_stores() {
    Properties.check_seeds(0..4, schedules::spread);
}

#[test]
fn each_fault_that_moves_work_is_listed_in_four_spreads() {
    properties::assert_all_spreads(include_str!("spreads.txt"));
}

#[test]
#[ignore = "takes a minute; .ci/run has it"]
fn the_sender_is_steady_at_real_stores() {
    Properties.check_list(include_str!("stores.txt"));
}

#[test]
#[ignore = "needs the agent of the last release in ALLOY_TEST_RELEASED_AGENT; .ci/run --release has it"]
fn released_agent_does_better_in_no_listed_schedule() {
    let worse = [
        releases::compare(|| Agents, include_str!("schedules.txt")),
        releases::compare(|| OrdinaryDays, include_str!("ordinary_days.txt")),
        releases::compare(|| RareDays, include_str!("rare_days.txt")),
        releases::compare(|| Agents, include_str!("rare_faults.txt")),
        releases::compare(PartialOutages::default, include_str!("partial_outages.txt")),
        releases::compare(|| sums::Sums, include_str!("sums.txt")),
        releases::compare(
            || healthy_days::HealthyDays,
            include_str!("healthy_days.txt"),
        ),
        releases::compare(|| Properties, include_str!("stores.txt")),
        releases::compare(|| Properties, include_str!("spreads.txt")),
    ];
    let worse = worse.concat().join("\n");
    assert!(worse.is_empty(), "the last release does better:\n{worse}");
}

#[test]
fn data_that_always_fails_takes_at_most_one_member_out() {
    learn_offsets();
    let schedule = Schedule::parse(
        "seed 1, 3 members
         15000 to 90000 ms: FailingStream (0)",
    )
    .unwrap();
    let mut world = World::new(&schedule);
    world.run_until(80_000);
    assert!(world.trace.contains("endpoint does not take data"));
    let has_given_up = |member: &&str| {
        let mut lines = world.trace.lines();
        lines.any(|line| line.contains(member) && line.contains("other members deliver on time"))
    };
    let out = Vec::from_iter([" m0: ", " m1: ", " m2: "].into_iter().filter(has_given_up));
    assert!(out.len() <= 1, "{out:?}");
}

#[test]
fn a_member_whose_sync_hangs_hands_over_before_it_falls_silent() {
    learn_offsets();
    // The sync begins just after one of the member's looks at its storage.
    let schedule = Schedule::parse(
        "seed 16, 3 members
         16600 to 40000 ms: SlowDisk (1)",
    );
    let mut world = World::new(&schedule.unwrap());
    world.run_until(35_000);
    assert!(world.trace.contains("does not return"));
    assert!(!world.trace.contains("a member is down"));
}

#[test]
fn a_member_that_restarts_within_a_slot_takes_it_once() {
    learn_offsets();
    let slot = Item { key: 11, number: 7 };
    // The kill comes just before the scrape, or before the successor has heard of it. The other member cannot stand in.
    for (killed_at, is_caught_up) in [(37_390, true), (37_460, false)] {
        let schedule = Schedule::parse(&format!(
            "seed 32, 2 members
             15000 to 41000 ms: Unlisted (0)
             {killed_at} to 37560 ms: Kill (1)"
        ));
        let mut world = World::new(&schedule.unwrap());
        world.run_until(40_000);
        let scrapes = world.evidence.scrapes.iter().filter(|one| one.item == slot);
        let are_caught_up = Vec::from_iter(scrapes.map(|one| one.step.at > killed_at));
        assert_eq!(are_caught_up, [is_caught_up]);
    }
}

#[test]
fn a_member_that_was_cut_off_makes_up_only_for_a_slot_that_nobody_has_taken() {
    learn_offsets();
    // Both other members take targets of the first one. One of them drops its targets before their slot number 5.
    let schedule = Schedule::parse(
        "seed 8, 3 members
         15000 to 29000 ms: CutOff (0)
         22000 to 40000 ms: Unlisted (1)",
    );
    let mut world = World::new(&schedule.unwrap());
    world.run_until(32_000);
    for (key, host) in [(4, 0), (8, 0), (3, 2), (9, 2), (10, 2)] {
        let slot = Item { key, number: 5 };
        let scrapes = world.evidence.scrapes.iter().filter(|one| one.item == slot);
        assert_eq!(Vec::from_iter(scrapes.map(|one| one.host)), [host], "{key}");
    }
}

#[test]
fn one_of_two_members_goes_on_with_the_series_of_the_other_after_a_cut_off() {
    // Series begin and end while only the second member sees them, and some end just as the two meet.
    let schedule = Schedule::parse(
        "seed 8, 2 members, until 55000 ms
         15000 to 43000 ms: CutOff (0)",
    );
    let verdict = Agents.verdict(&schedule.unwrap());
    assert_eq!(verdict.violations, [""; 0]);
    let mut counts = verdict.totals.counts();
    let unmarked = counts.find(|(name, _)| *name == markers::UNMARKED);
    assert_eq!(unmarked.map(|(_, count)| count), Some(0));
}

#[test]
fn the_limits_excuse_nothing_without_their_facts() {
    let check = |text: &str, remove_fact: fn(&mut Evidence), expected: &str| {
        let mut evidence = simulate(&Schedule::parse(text).unwrap()).evidence;
        remove_fact(&mut evidence);
        let violations = judge(&evidence, costs::rules).violations;
        let is_found = violations.iter().any(|one| one.starts_with(expected));
        assert!(is_found, "{expected} is not among {violations:?}");
    };
    check(
        "seed 8, 3 members, until 26000 ms
         15000 to 20000 ms: Unlisted (0)
         15000 to 20000 ms: Unlisted (1)",
        |evidence| evidence.run(Stream::Samples).hits.truncate(1),
        "FalseMarker",
    );
    check(
        "seed 0, 1 members, until 26000 ms
         16300 to 17300 ms: Restart (0)",
        |evidence| evidence.last_members.clear(),
        "NoMarker",
    );
    check(
        "seed 8, 3 members, until 45000 ms
         15000 to 36000 ms: Unlisted (1)
         32000 to 42000 ms: DiscoveryAway (0)",
        |evidence| evidence.run(Stream::Samples).waits.clear(),
        "Samples Missed",
    );
    check(
        "seed 1, 3 members, until 26000 ms
         4987 to 4987 ms: Rotation (1)
         6987 to 6987 ms: Rotation (1)",
        |evidence| evidence.run(Stream::LocalLines).truncated_unseen.clear(),
        "LocalLines Lost",
    );
}

#[test]
fn the_relief_of_a_member_that_waits_for_a_rollout_counts_from_its_readiness() {
    let text = "seed 2500021, 3 members, until 100000 ms
                12000 to 20000 ms: Rollout (780078)
                13000 to 21000 ms: LostDisk (1)
                23000 to 90000 ms: NoEndpoint (1)";
    let mut evidence = simulate(&Schedule::parse(text).unwrap()).evidence;
    // The member is ready at 58 s. The time that its relief takes differs from build to build, so the test sets it.
    for (item, step) in &mut evidence.run(Stream::SharedLines).history.advances {
        if item.due() > 58_000 && step.at > item.due() + 10_000 {
            step.at = step.at.max(92_000);
        }
    }
    let is_late = |evidence: &Evidence| {
        let violations = judge(evidence, costs::rules).violations;
        violations
            .iter()
            .any(|one| one.starts_with("SharedLines Late"))
    };
    assert!(!is_late(&evidence));
    evidence.run(Stream::SharedLines).readiness.clear();
    assert!(is_late(&evidence));
}

#[test]
#[ignore = "tests the checker; .ci/run has it"]
fn a_member_without_an_endpoint_delays_other_targets_only_if_it_adopts_their_backlog() {
    let evidence_of = |kill: &str| {
        let text = format!(
            "seed 2630056, 4 members, until 90000 ms
             15000 to 45000 ms: Outage (0)
             26000 to 80000 ms: NoEndpoint (1){kill}"
        );
        simulate(&Schedule::parse(&text).unwrap()).evidence
    };
    let hit_of = |evidence: &Evidence| evidence.runs[&Stream::Samples].hits[1].clone();
    let alone = hit_of(&evidence_of(""));
    assert!(alone.backlog_keys.len() < 9, "{:?}", alone.backlog_keys);

    let mut evidence = evidence_of("\n28000 to 30000 ms: KillAll (0)");
    assert_eq!(judge(&evidence, costs::rules).violations, [""; 0]);
    evidence.run(Stream::Samples).hits[1].backlog_keys = alone.backlog_keys;
    let violations = judge(&evidence, costs::rules).violations;
    assert!(violations.iter().any(|one| one.starts_with("Samples Late")));
}

#[test]
#[ignore = "tests the checker; .ci/run has it"]
fn a_late_scrape_is_excused_only_after_the_end_of_its_target() {
    let text = "seed 8, 3 members, until 45000 ms";
    let mut evidence = simulate(&Schedule::parse(text).unwrap()).evidence;
    let late = Item { key: 3, number: 6 };
    let history = &mut evidence.run(Stream::Samples).history;
    history
        .advances
        .retain(|item, _| item.key != late.key || [4, 6].contains(&item.number));
    history.advances.get_mut(&late).unwrap().at += 10_000;
    let mut is_found = |last: u64| {
        evidence.run(Stream::Samples).history.markers = vec![Item {
            key: 3,
            number: last,
        }];
        let violations = judge(&evidence, costs::rules).violations;
        violations.iter().any(|one| one.starts_with("Samples Late"))
    };
    assert_eq!([5, 6, 7].map(&mut is_found), [false, true, true]);
}

#[test]
#[ignore = "tests the checker; .ci/run has it"]
fn a_wait_for_tcp_delays_only_the_targets_that_the_member_has_scraped_as_its_network_returned() {
    let text = "seed 8, 3 members, until 75000 ms
                15000 to 40000 ms: CutOff (0)";
    let mut evidence = simulate(&Schedule::parse(text).unwrap()).evidence;
    let run = evidence.run(Stream::Samples);
    let by = *run.hits[0].processes.iter().next().unwrap();
    let key = (0..).find(|key| !run.hits[0].keys.contains(key)).unwrap();
    let is_delayed = |item: &Item| item.key == key && (41_000..60_000).contains(&item.due());
    run.history.advances.retain(|item, _| !is_delayed(item));
    let slot = Item::latest(key, 40_000).unwrap();
    let mut is_late = |scraped_at: Ms, repeated_at: Ms| {
        let run = evidence.run(Stream::Samples);
        run.history.items.get_mut(&slot).unwrap().accepted = vec![Step { at: scraped_at, by }];
        run.retransmissions = vec![Step {
            at: repeated_at,
            by,
        }];
        let violations = judge(&evidence, costs::rules).violations;
        violations.iter().any(|one| one.starts_with("Samples Late"))
    };
    assert!(!is_late(40_100, 60_000));
    assert!(is_late(44_000, 60_000));
    assert!(is_late(40_100, 41_000));
}

#[test]
#[ignore = "tests the checker; .ci/run has it"]
fn a_split_excuses_the_markers_of_dropped_targets_only_on_a_side_without_another_discovery() {
    let evidence_of = |members: usize| {
        let text = format!(
            "seed 8, {members} members, until 35000 ms
             15000 to 28000 ms: Unlisted (0)
             17000 to 26000 ms: Split (0)"
        );
        simulate(&Schedule::parse(&text).unwrap()).evidence
    };
    assert_eq!(evidence_of(4).lone_drops, []);
    let mut evidence = evidence_of(2);
    assert_eq!(judge(&evidence, costs::rules).violations, [""; 0]);
    evidence.lone_drops.clear();
    let violations = judge(&evidence, costs::rules).violations;
    assert!(violations.iter().any(|one| one.starts_with("FalseMarker")));
}

#[test]
#[ignore = "tests the checker; .ci/run has it"]
fn a_start_that_hangs_excuses_late_lines_only_while_it_lasts() {
    let text = "seed 1, 3 members, until 70000 ms
                15000 to 55000 ms: SlowDisk (0)
                17000 to 19000 ms: KillAll (0)";
    let mut evidence = simulate(&Schedule::parse(text).unwrap()).evidence;
    assert_eq!(judge(&evidence, costs::rules).violations, [""; 0]);
    let waits = &mut evidence.run(Stream::SharedLines).waits;
    assert!(waits.iter().all(|wait| wait.at <= 55_000));
    waits.retain(|wait| wait.at <= 40_000);
    let violations = judge(&evidence, costs::rules).violations;
    assert!(
        violations
            .iter()
            .any(|one| one.starts_with("SharedLines Late"))
    );
}

#[test]
#[ignore = "tests the checker; .ci/run has it"]
fn a_postponed_drop_excuses_no_slot_after_the_takeover() {
    let text = "seed 8, 3 members, until 65000 ms
                15000 to 32000 ms: DiscoveryAway (0)
                17000 to 60000 ms: Unlisted (1)";
    let mut evidence = simulate(&Schedule::parse(text).unwrap()).evidence;
    assert_eq!(judge(&evidence, costs::rules).violations, [""; 0]);
    let run = evidence.run(Stream::Samples);
    let key = *run.hits[0].keys.first().unwrap();
    run.history
        .items
        .remove(&Item::latest(key, 59_000).unwrap());
    let violations = judge(&evidence, costs::rules).violations;
    assert!(
        violations
            .iter()
            .any(|one| one.starts_with("Samples Missed"))
    );
}

#[test]
#[ignore = "tests the checker; .ci/run has it"]
fn a_third_scrape_of_a_slot_is_excused_only_just_after_its_target_is_listed_again() {
    let text = "seed 8, 3 members, until 45000 ms
                15000 to 30000 ms: Unlisted (1)
                31000 to 40000 ms: Kill (2)";
    let evidence = simulate(&Schedule::parse(text).unwrap()).evidence;
    for (at, repeats, is_excused) in [(34_000, 2, true), (34_001, 2, false), (34_000, 3, false)] {
        let mut run = evidence.runs[&Stream::Samples].clone();
        let [relisting, killed] = [0, 1].map(|hit| *run.hits[hit].processes.first().unwrap());
        let mut lives = run.history.items.iter().rev();
        let is_last = |life: &Life| matches!(life.accepted[..], [one] if one.by == killed);
        let item = *lives
            .find(|(item, life)| item.due() > 27_000 && is_last(life) && life.stored.len() == 1)
            .unwrap()
            .0;
        for _ in 0..repeats {
            let step = Step { at, by: relisting };
            run.history.accept(item, step);
            run.history.store(item, step);
        }
        let violations = checker::check(&run, &costs::rules(Stream::Samples)).violations;
        assert_eq!(violations.is_empty(), is_excused, "{violations:?}");
    }
}

#[test]
#[ignore = "tests the checker; .ci/run has it"]
fn a_removal_excuses_only_the_last_slot_of_a_target_that_is_being_handed_over() {
    let samples_of = |slow_until: Ms| {
        let text = format!(
            "seed 8, 2 members, until 32000 ms
             15000 to {slow_until} ms: SlowEndpoint (0)
             17500 to 17500 ms: Leave (1)"
        );
        let mut evidence = simulate(&Schedule::parse(&text).unwrap()).evidence;
        // The member that stays is young, so its wait for the other one would excuse the slots, too.
        evidence.run(Stream::Samples).waits.clear();
        evidence.run(Stream::Samples).clone()
    };
    let violations = |run: &Run| checker::check(run, &costs::rules(Stream::Samples)).violations;
    let is_missed = |run: &Run| violations(run).iter().any(|one| one.starts_with("Missed"));
    assert_eq!(samples_of(15_000).due_in_handover, []);

    let mut run = samples_of(26_000);
    assert!(!is_missed(&run));
    // These are the slot before the last one, and a slot of a target that goes on.
    for (key, number) in [(17, 2), (0, 3)] {
        let mut planted = run.clone();
        planted.history.items.remove(&Item { key, number });
        assert!(is_missed(&planted), "{key} {number}");
    }
    run.due_in_handover.clear();
    assert!(is_missed(&run));
}

#[test]
#[ignore = "tests the checker; .ci/run has it"]
fn a_cut_off_excuses_a_second_read_only_after_a_minute_and_as_it_ends() {
    let text = "seed 1, 3 members, until 90000 ms
                15000 to 80000 ms: CutOff (0)";
    let evidence = simulate(&Schedule::parse(text).unwrap()).evidence;
    let rules = costs::rules(Stream::SharedLines);
    for (began, at, is_own, is_excused) in [
        (15_000, 84_000, true, true),
        (15_000, 84_001, true, false),
        (15_000, 84_000, false, false),
        (20_000, 84_000, true, false),
    ] {
        let mut run = evidence.runs[&Stream::SharedLines].clone();
        let hit = &mut run.hits[0];
        (hit.fault.at, hit.fault.lasts) = (began, 80_000 - began);
        let cut_off = *hit.processes.first().unwrap();
        let mut lives = run.history.items.iter();
        let (&line, life) = lives
            .find(|(line, life)| line.due() > 30_000 && life.stored.len() == 1)
            .unwrap();
        let by = if is_own { cut_off } else { life.stored[0].by };
        run.history.accept(line, Step { at, by });
        run.history.store(line, Step { at, by });
        let violations = checker::check(&run, &rules).violations;
        let is_found = violations
            .iter()
            .any(|one| one.contains(&format!("{line:?}")));
        assert_eq!(is_found, !is_excused, "{began} {at}: {violations:?}");
    }
}

#[test]
fn a_rollout_ends_with_one_version_and_doubles_nothing() {
    rollouts::Rollouts.check_seeds(3..4, rollouts::schedule);
}

#[test]
#[ignore = "more seeds; .ci/run has it"]
fn rollouts_of_new_labels_and_names_double_nothing() {
    rollouts::Rollouts.check_seeds(1..3, rollouts::schedule);
}

#[test]
#[ignore = "seven simulated minutes; .ci/run has it"]
fn the_doctor_finds_nothing_on_a_healthy_day() {
    healthy_days::HealthyDays.check_list(include_str!("healthy_days.txt"));
}

#[test]
fn a_seed_gives_the_same_run_each_time() {
    learn_offsets();
    // The agents of this seed have files and pushes.
    let schedule = Schedule::parse(
        "seed 7, 3 members
          8000 to 20000 ms: FlakyEndpoint (0)
         10000 to 15000 ms: Kill (0)
         18000 to 19000 ms: Restart (1)",
    )
    .unwrap();
    let [one, other] = [(); 2].map(|()| {
        let mut world = World::new(&schedule);
        world.run_until(REPEATED_MS);
        (world.digest.finish(), world.trace)
    });
    assert!(one == other, "{schedule}");
}

fn simulate(schedule: &Schedule) -> World {
    learn_offsets();
    let mut world = World::new(schedule);
    if schedule.sources_end < SOURCES_END {
        world.run_until_delivered();
        world.finish();
        return world;
    }
    world.run_until(END);
    // The quiet minutes double the cost of a run.
    if schedule.seed % 7 == 6 {
        world.run_until(QUIET_AT);
        world.check_problems();
        if !world.may_refuse_version() {
            world.expect_version("Refused", &world.configuration.version());
        }
    }
    world.finish();
    world
}

fn judge(evidence: &Evidence, rules: fn(Stream) -> Rules) -> Verdict {
    let mut verdict = Verdict::default();
    verdict.violations.extend(evidence.findings.iter().cloned());
    for (stream, run) in &evidence.runs {
        verdict.add(&format!("{stream:?}"), checker::check(run, &rules(*stream)));
    }
    markers::check(evidence, &mut verdict);
    reports::check(evidence, &mut verdict);
    verdict
}
