//! Only a member that can do the work owns a key: keys that their owner does not know, and members that cannot work.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use alloy_cluster::handovers::{KeyProblemKind, Origin};
use alloy_cluster::testing::{Network, NetworkOptions};
use alloy_cluster::{Handover, Key, Phase};

const KEYS: Key = 40;
const SEEDS: Range<u64> = 0..4;
const NAMES: [&str; 3] = ["node-0", "node-1", "node-2"];

fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn cluster(options: NetworkOptions) -> Network {
    let mut network = Network::new(options, KEYS);
    NAMES.into_iter().for_each(|name| network.start(name));
    network.run_until("settled", seconds(30), |network| {
        network.agrees() && network.is_settled()
    });
    network.run_for(seconds(15), |_| {});
    network
}

fn set_keys(network: &mut Network, name: &str, keys: Range<Key>) {
    network.with_handover(name, |handover, now| handover.set_keys(now, keys));
}

fn keys_of(network: &Network, name: &str) -> BTreeSet<Key> {
    let actors = network.actors().into_iter();
    actors
        .filter(|(_, actors)| actors.iter().any(|actor| actor.as_str() == name))
        .map(|(key, _)| key)
        .collect()
}

fn count_problems(network: &Network, kind: KeyProblemKind) -> usize {
    let problems = network
        .names()
        .into_iter()
        .flat_map(|name| network.handover(name.as_str()).key_problems());
    problems.filter(|problem| problem.kind == kind).count()
}

fn check_single(network: &Network) {
    assert!(
        network.actors().values().all(|actors| actors.len() <= 1),
        "{}",
        network.describe()
    );
}

/// Runs for some seconds. Once a second, the nodes in `failing` report a failure and the others success.
fn report(network: &mut Network, failing: &[&str], duration: u64) {
    for _ in 0..duration {
        for name in NAMES {
            let report = if failing.contains(&name) {
                Handover::report_failure
            } else {
                Handover::report_success
            };
            network.with_handover(name, report);
            network.run_for(seconds(1) / 3, check_single);
        }
    }
}

#[test]
fn new_keys_that_the_owner_does_not_know_go_to_the_next_member_and_come_back() {
    for options in SEEDS.flat_map(|seed| [NetworkOptions::healthy(seed), NetworkOptions::bad(seed)])
    {
        let mut network = cluster(options);
        set_keys(&mut network, "node-0", 0..2 * KEYS);
        set_keys(&mut network, "node-2", 0..2 * KEYS);
        network.run_for(seconds(9), check_single);
        let missing = 2 * KEYS as usize - network.actors().len();
        assert!(missing > 0, "the grace is not over");
        network.run_for(seconds(9), check_single);
        assert!(
            network.is_settled() && network.actors().len() == 2 * KEYS as usize,
            "{}",
            network.describe()
        );
        assert_eq!(
            count_problems(&network, KeyProblemKind::UnknownToOwner),
            missing
        );

        let since = network.started().len();
        set_keys(&mut network, "node-1", 0..2 * KEYS);
        network.run_for(seconds(8), check_single);
        let starts = &network.started()[since..];
        assert_eq!(starts.len(), missing);
        assert!(
            starts
                .iter()
                .all(|start| start.node.as_str() == "node-1" && start.count > 0),
            "{starts:?}"
        );
        assert_eq!(count_problems(&network, KeyProblemKind::UnknownToOwner), 0);
    }
}

#[test]
fn keys_that_one_member_drops_are_taken_over_after_the_skew() {
    for (seed, kept) in SEEDS.zip([0..0, 0..KEYS / 2, 0..0, 0..1]) {
        let mut network = cluster(NetworkOptions::healthy(seed));
        let since = network.started().len();
        set_keys(&mut network, "node-1", kept);
        network.run_for(seconds(65), |_| {});
        assert_eq!(
            network.started().len(),
            since,
            "the others may be about to drop them, too"
        );
        network.run_for(seconds(15), check_single);
        assert!(network.is_settled(), "{}", network.describe());
        network.run_for(seconds(700), |_| {});
        assert!(network.is_settled(), "{}", network.describe());
    }
}

#[test]
fn a_member_whose_discovery_fails_stands_in_for_no_dropped_key() {
    for (seed, kept) in SEEDS.zip([0..0, 0..KEYS / 2]) {
        let mut network = cluster(NetworkOptions::healthy(seed));
        let since = network.started().len();
        for name in ["node-0", "node-2"] {
            network.with_handover(name, |handover, _| handover.set_outdated(true));
        }
        let own = keys_of(&network, "node-0");
        set_keys(&mut network, "node-1", kept);
        network.run_for(seconds(100), check_single);
        assert_eq!(network.started().len(), since);
        assert_eq!(keys_of(&network, "node-0"), own);

        for name in ["node-0", "node-2"] {
            network.with_handover(name, |handover, _| handover.set_outdated(false));
        }
        network.run_for(seconds(10), check_single);
        assert_eq!(
            network.actors().len(),
            KEYS as usize,
            "their lists were right"
        );
    }
}

#[test]
fn one_outdated_member_does_not_revive_deleted_keys() {
    for seed in SEEDS {
        let mut network = cluster(NetworkOptions::healthy(seed));
        let (since, own) = (network.started().len(), keys_of(&network, "node-1"));
        set_keys(&mut network, "node-0", 0..KEYS / 2);
        network.run_for(seconds(50), |_| {});
        set_keys(&mut network, "node-2", 0..KEYS / 2);
        network.run_for(seconds(100), |_| {});
        assert_eq!(network.started().len(), since);
        let deleted = (KEYS / 2..KEYS).filter(|key| !own.contains(key)).count();
        assert_eq!(count_problems(&network, KeyProblemKind::NoOwner), deleted);
        // Members that restart have never known the keys.
        for name in ["node-0", "node-2"] {
            network.start_with(name, |handover, now| handover.set_keys(now, 0..KEYS / 2));
            network.run_for(seconds(30), |_| {});
        }
        assert_eq!(keys_of(&network, "node-1"), own);
    }
}

#[test]
fn keys_that_all_others_have_lost_are_kept_alive_for_a_bounded_time() {
    let mut network = cluster(NetworkOptions::healthy(1));
    let own = keys_of(&network, "node-1");
    set_keys(&mut network, "node-0", 0..0);
    set_keys(&mut network, "node-2", 0..0);
    network.run_for(seconds(90), |_| {});
    assert_eq!(keys_of(&network, "node-1").len(), KEYS as usize);
    network.run_for(seconds(540), |_| {});
    assert_eq!(keys_of(&network, "node-1"), own);
}

#[test]
fn a_leaving_member_hands_its_keys_to_one_that_knows_them() {
    for seed in SEEDS {
        let mut network = cluster(NetworkOptions::healthy(seed));
        network.start_with("node-0", |handover, now| handover.set_keys(now, []));
        network.run_for(seconds(3), |_| {});
        assert!(network.is_settled(), "{}", network.describe());
        let since = network.started().len();
        network.set_phase("node-1", Phase::Leaving);
        network.run_until("drained", seconds(2), |network| {
            network.handover("node-1").is_drained()
        });
        assert_eq!(keys_of(&network, "node-2").len(), KEYS as usize);
        assert!(
            network.started()[since..]
                .iter()
                .all(|start| matches!(start.origin, Origin::Handed { .. }))
        );
    }
}

#[test]
fn the_keys_of_a_member_that_cannot_work_move_and_return_ever_later() {
    for seed in SEEDS {
        let mut network = cluster(NetworkOptions::healthy(seed));
        let (since, own) = (network.started().len(), keys_of(&network, "node-1"));
        for recovery in [10, 20, 40] {
            report(&mut network, &["node-1"], 6);
            assert!(
                network.is_settled() && keys_of(&network, "node-1").is_empty(),
                "{}",
                network.describe()
            );
            assert_eq!(
                count_problems(&network, KeyProblemKind::OwnerCannotWork),
                own.len()
            );
            report(&mut network, &[], recovery - 1);
            assert!(keys_of(&network, "node-1").is_empty());
            report(&mut network, &[], 4);
            assert_eq!(keys_of(&network, "node-1"), own);
        }
        let starts = &network.started()[since..];
        assert_eq!(starts.len(), 6 * own.len());
        assert!(
            starts
                .iter()
                .all(|start| matches!(start.origin, Origin::Handed { .. }))
        );
    }
}

#[test]
fn a_short_fault_and_a_fault_of_all_members_move_nothing() {
    for seed in SEEDS {
        let mut network = cluster(NetworkOptions::healthy(seed));
        let since = network.started().len();
        report(&mut network, &["node-1"], 2);
        report(&mut network, &[], 15);
        report(&mut network, &["node-1"], 2);
        report(&mut network, &NAMES, 60);
        report(&mut network, &["node-2"], 5);
        report(&mut network, &[], 30);
        assert_eq!(network.started().len(), since);
    }
}

fn shares(network: &Network) -> [usize; 3] {
    NAMES.map(|name| keys_of(network, name).len())
}

#[test]
fn a_fault_that_reaches_all_members_one_after_another_leaves_each_its_share() {
    for seed in SEEDS {
        let mut network = cluster(NetworkOptions::healthy(seed));
        let usual = shares(&network);
        report(&mut network, &NAMES[..1], 10);
        report(&mut network, &NAMES[..2], 10);
        assert_eq!(shares(&network), [0, 0, KEYS as usize]);
        report(&mut network, &NAMES, 6);
        assert_eq!(shares(&network), usual);
        assert_eq!(count_problems(&network, KeyProblemKind::NoOwner), 0);
        let since = network.started().len();
        report(&mut network, &NAMES, 60);
        report(&mut network, &[], 30);
        assert_eq!(network.started().len(), since);
        let is_failing = |name| network.handover(name).is_failing();
        assert!(!NAMES.into_iter().any(is_failing));
    }
}

#[test]
fn the_first_member_that_recovers_from_a_fault_of_all_takes_the_keys() {
    let mut network = cluster(NetworkOptions::healthy(1));
    report(&mut network, &NAMES[..1], 10);
    report(&mut network, &NAMES, 10);
    report(&mut network, &NAMES[1..], 13);
    assert_eq!(shares(&network), [KEYS as usize, 0, 0]);
}

#[test]
fn short_faults_of_the_last_able_member_give_no_keys_back() {
    for seed in SEEDS {
        let mut network = cluster(NetworkOptions::healthy(seed));
        report(&mut network, &NAMES[..2], 10);
        let since = network.started().len();
        for _ in 0..3 {
            report(&mut network, &NAMES, 2);
            report(&mut network, &NAMES[..2], 15);
        }
        assert_eq!(network.started().len(), since);
    }
}

#[test]
fn a_retired_member_hands_over_exactly_and_takes_no_keys_even_from_members_that_cannot_work() {
    for options in SEEDS.flat_map(|seed| [NetworkOptions::healthy(seed), NetworkOptions::bad(seed)])
    {
        let mut network = cluster(options);
        let handed = |network: &Network| -> u64 {
            let now = std::time::Instant::now();
            NAMES
                .iter()
                .map(|name| network.handover(name).stats(now).started_handed)
                .sum()
        };
        let (had, handed_before) = (keys_of(&network, "node-0").len(), handed(&network));
        network.with_handover("node-0", Handover::retire);
        network.run_for(seconds(10), check_single);
        assert!(
            network.handover("node-0").is_drained(),
            "{}",
            network.describe()
        );
        assert_eq!(handed(&network) - handed_before, had as u64);
        report(&mut network, &["node-1"], 10);
        assert_eq!(keys_of(&network, "node-2").len(), KEYS as usize);
        network.with_handover("node-2", Handover::retire);
        report(&mut network, &["node-1"], 10);
        assert_eq!(keys_of(&network, "node-1").len(), KEYS as usize);
    }
}
