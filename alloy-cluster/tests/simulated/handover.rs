//! Handover in virtual time: planned moves preserve the exact states, crashes lose little, and
//! every key gets an owner in the end.
//!
//! Each node counts for the keys on which it acts, and the count is the state (see
//! `testing::Network`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use alloy_cluster::handovers::Origin;
use alloy_cluster::membership::ProblemKind;
use alloy_cluster::testing::{Network, NetworkOptions};
use alloy_cluster::{ClusterEvent, Key, Phase, Ring};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

const KEYS: Key = 40;
const SEEDS: std::ops::Range<u64> = 0..8;

/// The largest number of lost steps after a crash: one replicate interval, one step of the
/// counting, and the way to the successor with one lost message, at 50 ms per step.
const REPLICA_AGE_MAX: u64 = (250 + 50 + 100) / 50 + 1;

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn cluster(options: NetworkOptions, count: usize) -> Network {
    let mut network = Network::new(options, KEYS);
    for index in 0..count {
        network.start(&format!("node-{index}"));
    }
    network.run_until("settled", ms(30_000), Network::is_settled);
    network.run_for(ms(2000), |_| {});
    network
}

/// Checks that no key has two acting nodes.
fn check_single(network: &Network) {
    for (key, actors) in network.actors() {
        assert!(
            actors.len() <= 1,
            "key {key} has {actors:?}\n{}",
            network.describe()
        );
    }
}

/// Checks that every later start continued from a state that was handed over and is not older than
/// `counts`.
fn check_exact(network: &Network, since: usize, counts: &BTreeMap<Key, u64>) {
    for start in &network.started()[since..] {
        let least = counts[&start.key];
        let handed = matches!(start.origin, Origin::Handed { .. });
        assert!(
            handed && start.count >= least,
            "{start:?}, at least {least}"
        );
    }
}

fn counts(network: &Network) -> BTreeMap<Key, u64> {
    (0..KEYS).map(|key| (key, network.newest(key))).collect()
}

/// Runs a planned move, and checks that each key starts with the last count that was written for
/// it.
fn run_exactly(network: &mut Network, what: &str) {
    let since = network.started().len();
    let before = counts(network);
    let mut checked = since;
    let mut newest = before.clone();
    let end = network.now() + ms(6000);
    while network.now() < end {
        network.run_for(ms(1), |network| {
            check_single(network);
            for start in &network.started()[checked..] {
                assert_eq!(start.count, newest[&start.key], "{what}: {start:?}");
            }
            checked = network.started().len();
            newest = counts(network);
        });
    }
    check_exact(network, since, &before);
    network.run_until(what, ms(1), Network::is_settled);
}

#[test]
fn a_join_takes_exact_states() {
    for seed in SEEDS {
        let mut network = cluster(NetworkOptions::healthy(seed), 3);
        let since = network.started().len();
        network.start("late");
        run_exactly(&mut network, "a join");
        assert!(
            network.started()[since..]
                .iter()
                .all(|start| start.node.as_str() == "late"),
            "seed {seed}"
        );
        assert!(network.handover("late").acting() > 0, "seed {seed}");
    }
}

#[test]
fn a_leave_gives_exact_states() {
    for seed in SEEDS {
        let mut network = cluster(NetworkOptions::healthy(seed), 3);
        network.set_phase("node-1", Phase::Leaving);
        run_exactly(&mut network, "a leave");
        assert!(network.handover("node-1").is_drained(), "seed {seed}");
        let since = network.started().len();
        network.leave("node-1");
        network.run_for(ms(3000), check_single);
        assert_eq!(
            network.started().len(),
            since,
            "seed {seed}: a goodbye after that moves nothing"
        );
    }
}

/// Nobody takes over the keys of the last members. They are asked to stop them, so that they can save the states.
#[test]
fn members_that_leave_together_are_drained() {
    for seed in SEEDS {
        for count in 1..=3 {
            let mut network = cluster(NetworkOptions::healthy(seed), count);
            let names = network.names();
            names
                .iter()
                .for_each(|name| network.set_phase(name.as_str(), Phase::Leaving));
            network.run_until("all are drained", ms(5000), |network| {
                names
                    .iter()
                    .all(|name| network.handover(name.as_str()).is_drained())
            });
        }
    }
}

/// A leaving member keeps its keys for one that is still joining.
#[test]
fn a_joining_member_gets_the_states_of_the_last_one() {
    let mut network = cluster(NetworkOptions::healthy(1), 1);
    network.start("late");
    network.set_phase("late", Phase::Joining);
    network.run_until("they see each other", ms(5000), Network::agrees);
    network.set_phase("node-0", Phase::Leaving);
    network.run_for(ms(3000), |_| {});
    assert!(
        !network.handover("node-0").is_drained(),
        "{}",
        network.describe()
    );
    network.set_phase("late", Phase::Active);
    run_exactly(&mut network, "a replacement");
    assert!(
        network.handover("node-0").is_drained(),
        "{}",
        network.describe()
    );
}

#[test]
fn a_rolling_restart_keeps_exact_states() {
    for seed in SEEDS {
        let mut network = cluster(NetworkOptions::healthy(seed), 3);
        for name in ["node-0", "node-1", "node-2"] {
            network.set_phase(name, Phase::Leaving);
            run_exactly(&mut network, "leaving");
            network.leave(name);
            network.run_for(ms(500), check_single);
            network.start(name);
            run_exactly(&mut network, "returning");
        }
    }
}

#[test]
fn planned_moves_are_exact_over_bad_links_too() {
    for seed in SEEDS {
        let mut network = cluster(NetworkOptions::bad(seed), 4);
        network.start("late");
        network.run_for(ms(10_000), check_single);
        network.run_until("the join is done", ms(20_000), Network::is_settled);
        let before = counts(&network);
        let since = network.started().len();
        network.set_phase("node-1", Phase::Leaving);
        network.run_for(ms(10_000), check_single);
        network.run_until("the leave is done", ms(20_000), Network::is_settled);
        for start in &network.started()[since..] {
            assert!(start.count >= before[&start.key], "seed {seed}: {start:?}");
        }
    }
}

#[test]
fn a_crash_costs_at_most_a_replicate_interval() {
    for zones in [0, 2] {
        for seed in SEEDS {
            let mut network = Network::new(NetworkOptions::healthy(seed), KEYS);
            for index in 0..4 {
                let zone = if zones == 0 {
                    String::new()
                } else {
                    format!("zone-{}", index % zones)
                };
                network.start_in(&format!("node-{index}"), &zone);
            }
            network.run_until("settled", ms(30_000), Network::is_settled);
            network.run_for(ms(5000 + seed * 13), |_| {});
            let since = network.started().len();
            let before = counts(&network);
            network.crash("node-1");
            let took = network.run_until("taken over", ms(6000), Network::is_settled);
            assert!(took < ms(3600), "seed {seed}: {took:?}");
            assert!(network.started().len() > since);
            for start in &network.started()[since..] {
                let lost = before[&start.key] - start.count;
                assert!(
                    lost <= REPLICA_AGE_MAX,
                    "seed {seed}: {lost} steps lost: {start:?}"
                );
                assert!(
                    matches!(start.origin, Origin::Replica { .. }),
                    "seed {seed}: {start:?}"
                );
            }
        }
    }
}

#[test]
fn a_killed_node_that_is_back_before_anybody_noticed_gets_its_states_back() {
    for seed in SEEDS {
        let mut network = cluster(NetworkOptions::healthy(seed), 3);
        network.run_for(ms(5000), |_| {});
        let before = counts(&network);
        let since = network.started().len();
        network.start("node-1");
        network.run_until("settled again", ms(5000), Network::is_settled);
        for start in &network.started()[since..] {
            let lost = before[&start.key].saturating_sub(start.count);
            assert!(
                lost <= REPLICA_AGE_MAX,
                "seed {seed}: {lost} steps lost: {start:?}"
            );
        }
    }
}

#[test]
fn after_a_partition_one_owner_remains_with_the_newest_term() {
    for seed in SEEDS {
        let mut network = cluster(NetworkOptions::healthy(seed), 5);
        network.run_for(ms(2000), |_| {});
        let before = counts(&network);
        network.partition(&["node-0", "node-1"]);
        network.run_for(ms(20_000), |_| {});
        network.heal();
        network.run_until("settled again", ms(20_000), |network| {
            network.agrees() && network.is_settled()
        });
        network.run_for(ms(10_000), check_single);
        assert!(network.is_settled(), "seed {seed}: {}", network.describe());
        for (key, count) in counts(&network) {
            assert!(count > before[&key], "seed {seed}: key {key}");
        }
    }
}

/// Causes random faults, then ends them all. Within 20 s, every key must have exactly one acting
/// node, its owner.
#[test]
fn after_any_chaos_every_key_has_one_owner() {
    for seed in 0..20 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut network = Network::new(NetworkOptions::bad(seed), KEYS);
        let names: Vec<String> = (0..6).map(|index| format!("node-{index}")).collect();
        for name in &names {
            network.start(name);
        }
        for _ in 0..12 {
            let name = &names[random.random_range(0..names.len())];
            let other = &names[random.random_range(0..names.len())];
            let runs = network
                .names()
                .iter()
                .any(|running| running.as_str() == name);
            match random.random_range(0..8) {
                0 => network.crash(name),
                1 if runs => network.leave(name),
                2 if runs => network.set_phase(name, Phase::Leaving),
                3 if runs => network.pause(name),
                4 => network.partition(&[name, other]),
                5 if random.random_bool(0.3) => network.heal(),
                _ => network.start(name),
            }
            network.run_for(ms(random.random_range(50..6000)), |_| {});
        }
        network.heal();
        for name in &names {
            if network
                .names()
                .iter()
                .any(|running| running.as_str() == name)
            {
                network.set_phase(name, Phase::Active);
            } else {
                network.start(name);
            }
        }
        let took = network.run_until("all in order", ms(40_000), |network| {
            network.agrees()
                && network.is_settled()
                && !network.is_handing_over()
                && successors_follow_owners(network)
        });
        assert!(
            took < ms(20_000),
            "seed {seed}: {took:?}\n{}",
            network.describe()
        );
        network.run_for(ms(15_000), |network| {
            check_single(network);
            assert!(network.is_settled(), "seed {seed}: {}", network.describe());
        });
    }
}

/// Returns true if the successor of each key has a copy from the owner's term. Until then, the owner may learn of a newer
/// state, and ask all members again.
fn successors_follow_owners(network: &Network) -> bool {
    network.actors().iter().all(|(key, actors)| {
        let status = network.handover(actors[0].as_str()).status(*key);
        status.is_some_and(|status| status.replicated.is_some())
    })
}

/// A rolling change of the sharder: as long as it lasts, both sides report it.
#[test]
fn members_with_different_sharders_are_told_on_both_sides() {
    for seed in SEEDS {
        let mut network = cluster(NetworkOptions::healthy(seed), 3);
        network.leave("node-2");
        network.shard_by(Arc::new(Ring::new()));
        network.start("node-2");
        network.run_for(ms(10_000), |_| {});
        for (name, others) in [("node-0", 1), ("node-1", 1), ("node-2", 2)] {
            let problems = network.handover(name).problems();
            assert_eq!(problems.len(), others, "seed {seed}: {name}");
            assert!(
                problems
                    .iter()
                    .all(|problem| problem.kind == ProblemKind::OtherSharder),
                "{problems:?}"
            );
            let told = network
                .events(name)
                .iter()
                .filter(|event| matches!(event, ClusterEvent::Problem(_)));
            assert_eq!(told.count(), others, "seed {seed}: {name}");
        }
        for name in ["node-0", "node-1"] {
            network.start(name);
        }
        network.run_for(ms(10_000), |_| {});
        for name in ["node-0", "node-1", "node-2"] {
            assert_eq!(network.handover(name).problems(), [], "seed {seed}: {name}");
        }
    }
}
