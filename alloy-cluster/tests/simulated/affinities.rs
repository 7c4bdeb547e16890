//! Keys with an affinity stay on one member, also when the balancer moves them.

use std::collections::{BTreeMap, BTreeSet};

use alloy_cluster::testing::{Network, NetworkOptions};
use alloy_cluster::{Key, NodeName, StableKey};

use crate::balance::{IN_TIME, SECOND, busiest, run_exactly};

const KEYS: Key = 400;

type Affinities = Vec<(Key, Option<Key>)>;

/// Gives each key the affinity of its service. The seed changes the members to which they belong.
fn affinities(seed: u64, service_of: impl Fn(Key) -> u64) -> Affinities {
    let affinity = |key| Key::of(format!("{seed} {}", service_of(key)));
    (0..KEYS).map(|key| (key, Some(affinity(key)))).collect()
}

fn network(seed: u64, members: usize, affinities: &Affinities) -> Network {
    let mut network = Network::new(NetworkOptions::healthy(seed), KEYS);
    network.work_every(SECOND);
    network.set_costs(|_| 1.0);
    for index in 0..members {
        network.start_with(&format!("node-{index}"), |handover, now| {
            handover.set_affinities(now, affinities);
        });
    }
    network.run_for(5 * SECOND, |_| {});
    assert!(network.is_settled(), "{}", network.describe());
    network
}

/// Returns the number of affinities whose keys are on several members.
fn split(network: &Network, affinities: &Affinities) -> usize {
    let actors = network.actors();
    let mut members = BTreeMap::<_, BTreeSet<&NodeName>>::new();
    for (key, affinity) in affinities {
        members.entry(affinity).or_default().extend(&actors[key]);
    }
    members.values().filter(|all| all.len() > 1).count()
}

#[test]
fn forty_services_are_balanced_as_wholes() {
    let mut worst_before = 0.0_f64;
    for seed in 0..6 {
        let affinities = affinities(seed, |key| key % 40);
        let mut network = network(seed, 3 + seed as usize % 3, &affinities);
        assert_eq!(split(&network, &affinities), 0, "seed {seed}");
        worst_before = worst_before.max(busiest(&network, |_| 1.0));
        run_exactly(&mut network, IN_TIME);
        let after = busiest(&network, |_| 1.0);
        assert!(after <= 1.13, "seed {seed}: {after}");
        assert_eq!(split(&network, &affinities), 0, "seed {seed}");
        assert_eq!(run_exactly(&mut network, IN_TIME), 0, "seed {seed}");
    }
    assert!(worst_before > 1.25, "hashing alone gives {worst_before}");
}

#[test]
fn only_a_service_that_is_too_large_is_split() {
    for seed in 0..3 {
        let affinities = affinities(seed, |key| if key < 240 { 0 } else { key / 10 });
        let mut network = network(seed, 3, &affinities);
        run_exactly(&mut network, IN_TIME);
        let after = busiest(&network, |_| 1.0);
        assert!(after <= 1.13, "seed {seed}: {after}");
        assert_eq!(split(&network, &affinities), 1, "seed {seed}");
    }
}

#[test]
fn a_service_that_has_to_stay_together_is_not_split() {
    let affinities = affinities(0, |key| if key < 240 { 0 } else { key / 10 });
    let mut network = network(0, 3, &affinities);
    for name in network.names() {
        network.with_handover(name.as_str(), |handover, _| {
            handover.keeps_affinities = true
        });
    }
    run_exactly(&mut network, IN_TIME);
    assert_eq!(split(&network, &affinities), 0);
    let after = busiest(&network, |_| 1.0);
    assert!((after - 1.8).abs() < 0.01, "it is alone: {after}");
}

#[test]
fn the_services_of_a_dead_member_move_as_wholes() {
    let affinities = affinities(1, |key| key % 40);
    let mut network = network(1, 4, &affinities);
    run_exactly(&mut network, IN_TIME);
    network.crash("node-2");
    network.run_for(10 * SECOND, |_| {});
    assert!(network.is_settled(), "{}", network.describe());
    assert_eq!(split(&network, &affinities), 0);
}

#[test]
fn affinities_count_when_the_last_member_has_them() {
    let affinities = affinities(2, |key| key % 40);
    let mut network = network(2, 3, &Vec::new());
    run_exactly(&mut network, IN_TIME);
    for name in network.names() {
        assert!(split(&network, &affinities) > 30);
        network.with_handover(name.as_str(), |handover, now| {
            handover.set_affinities(now, &affinities);
        });
        run_exactly(&mut network, 15 * SECOND);
        assert!(network.is_settled(), "{}", network.describe());
    }
    assert_eq!(split(&network, &affinities), 0);
}

#[test]
fn another_setting_counts_with_the_last_member_although_the_keys_keep_changing() {
    let [old, new] = [affinities(3, |key| key % 40), affinities(4, |key| key / 10)];
    let mut network = network(3, 3, &old);
    let names = network.names();
    // Each member has a key of its own, so no two have the same set.
    for (name, own) in names.iter().zip(KEYS..) {
        network.with_handover(name.as_str(), |handover, now| {
            handover.set_keys(now, (0..KEYS).chain([own]));
            handover.set_grouping(now, 1, &[]);
        });
    }
    network.run_for(15 * SECOND, |_| {});
    assert_eq!(split(&network, &old), 0);
    for (index, name) in names.iter().enumerate() {
        network.with_handover(name.as_str(), |handover, now| {
            handover.set_grouping(now, 2, &new);
        });
        network.run_for(2 * SECOND, |_| {});
        assert_eq!(split(&network, &new) == 0, index == 2);
        // With other groups, the members would leave keys to each other, or act on the same ones.
        let owners = |name: &NodeName| {
            let handover = network.handover(name.as_str());
            Vec::from_iter((0..KEYS).map(|key| handover.status(key).map(|status| status.owner)))
        };
        assert!(names.iter().all(|other| owners(other) == owners(name)));
    }
}

#[test]
fn a_member_without_keys_does_not_end_the_groups_of_the_others() {
    let affinities = affinities(3, |key| key % 40);
    let mut network = network(3, 3, &affinities);
    for name in network.names() {
        network.with_handover(name.as_str(), |handover, now| {
            handover.set_grouping(now, 1, &[]);
        });
    }
    network.start_with("node-3", |handover, now| handover.set_keys(now, []));
    network.run_for(15 * SECOND, |_| {});
    assert_eq!(split(&network, &affinities), 0);
}
