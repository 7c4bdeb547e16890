//! Balance by load: the busiest member comes within 1.10 times the mean, few keys move, each move is exact, and then nothing
//! moves. Failures are handled as without it.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use alloy_cluster::handovers::Origin;
use alloy_cluster::testing::{Network, NetworkOptions};
use alloy_cluster::{Handover, Key, NodeName, Phase};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::invariants::{Chaos, KEYS, ms, seeds};

pub(crate) const SECOND: Duration = Duration::from_secs(1);
/// The promise for intervals of up to 4.5 s.
pub(crate) const IN_TIME: Duration = Duration::from_secs(90);

/// Five keys of 100 cost 50 times as much as the others. The seed chooses them.
fn skewed(seed: u64) -> impl Fn(Key) -> f64 + Copy + Send + Sync {
    move |key| {
        if (key + 100 - seed * 5 % 100) % 100 < 5 {
            50.0
        } else {
            1.0
        }
    }
}

fn network(seed: u64, keys: Key, cost: impl FnMut(Key) -> f64 + Send + Sync + 'static) -> Network {
    let mut network = Network::new(NetworkOptions::healthy(seed), keys);
    network.work_every(SECOND);
    network.set_costs(cost);
    network
}

fn start(network: &mut Network, members: usize) {
    (0..members).for_each(|index| network.start(&format!("node-{index}")));
    network.run_for(5 * SECOND, |_| {});
    assert!(
        network.agrees() && network.is_settled(),
        "{}",
        network.describe()
    );
}

/// Returns the load of the busiest member for its weight, divided by the mean.
pub(crate) fn busiest(network: &Network, cost: impl Fn(Key) -> f64) -> f64 {
    let mut loads: BTreeMap<NodeName, f64> = BTreeMap::new();
    for (key, actors) in network.actors() {
        assert_eq!(actors.len(), 1, "key {key}: {}", network.describe());
        *loads.entry(actors[0].clone()).or_default() += cost(key);
    }
    let view = network.view(network.names()[0].as_str());
    let weight = |name: &NodeName| f64::from(view.member(name).expect("the views agree").weight);
    let mean = loads.values().sum::<f64>() / network.names().iter().map(weight).sum::<f64>();
    loads
        .iter()
        .map(|(name, load)| load / weight(name) / mean)
        .fold(0.0, f64::max)
}

/// Runs the network, and checks that no key has two members and that each start continues where the key stopped. Returns
/// the number of starts.
pub(crate) fn run_exactly(network: &mut Network, duration: Duration) -> usize {
    let first = network.started().len();
    let mut checked = first;
    network.run_for(duration, |network| {
        for started in &network.started()[checked..] {
            assert!(
                matches!(started.origin, Origin::Handed { .. }),
                "{started:?}"
            );
            assert_eq!(started.count, network.newest(started.key), "{started:?}");
            assert_eq!(network.actors()[&started.key].len(), 1, "{started:?}");
        }
        checked = network.started().len();
    });
    checked - first
}

fn pinned(network: &Network) -> usize {
    network
        .names()
        .iter()
        .map(|name| network.handover(name.as_str()).pinned())
        .sum()
}

fn assert_all_know_the_owners(network: &Network) {
    for (key, actors) in network.actors() {
        for name in network.names() {
            let owner = network
                .handover(name.as_str())
                .status(key)
                .and_then(|status| status.owner);
            assert_eq!(
                Vec::from_iter(owner),
                actors,
                "key {key} on {name}: {}",
                network.describe()
            );
        }
    }
}

#[test]
fn five_large_keys_among_100_are_spread_by_exact_moves() {
    let (mut worst_before, mut all_moves) = (0.0_f64, Vec::new());
    for seed in seeds(20) {
        let mut network = network(seed, 100, skewed(seed));
        start(&mut network, 5);
        worst_before = worst_before.max(busiest(&network, skewed(seed)));
        let moves = run_exactly(&mut network, IN_TIME - 5 * SECOND);
        let after = busiest(&network, skewed(seed));
        assert!(after <= 1.10, "seed {seed}: {after}");
        all_moves.push(moves);
        assert_all_know_the_owners(&network);
    }
    assert!(worst_before > 2.0, "{worst_before}");
    assert!(
        all_moves.iter().sum::<usize>() <= 15 * all_moves.len(),
        "{all_moves:?}"
    );
}

#[test]
fn nothing_moves_for_an_hour_under_steady_or_noisy_load() {
    for seed in seeds(4) {
        let (noise, interval) = [(0.0, 2), (0.2, 4), (0.2, 15), (0.2, 30)][seed as usize % 4];
        let mut random = StdRng::seed_from_u64(seed);
        let mut network = network(seed, 100, move |key| {
            skewed(seed)(key) * random.random_range(1.0 - noise..=1.0 + noise)
        });
        network.work_every(interval * SECOND);
        start(&mut network, 5);
        run_exactly(
            &mut network,
            IN_TIME.max(20 * interval * SECOND) - 5 * SECOND,
        );
        let after = busiest(&network, skewed(seed));
        assert!(after <= 1.10, "seed {seed}: {after}");
        assert_eq!(run_exactly(&mut network, 3600 * SECOND), 0, "seed {seed}");
    }
}

#[test]
fn a_cost_that_changes_is_followed_in_time() {
    for seed in seeds(6) {
        let has_grown = Arc::new(AtomicBool::new(false));
        let grown = move |key| {
            if key == seed % 100 {
                [8.0, 12.0, 20.0][seed as usize % 3]
            } else {
                1.0
            }
        };
        let seen = has_grown.clone();
        let mut network = network(seed, 100, move |key| {
            if seen.load(Ordering::Relaxed) {
                grown(key)
            } else {
                1.0
            }
        });
        start(&mut network, 4);
        run_exactly(&mut network, 120 * SECOND);
        has_grown.store(true, Ordering::Relaxed);
        assert!(busiest(&network, grown) > 1.10, "seed {seed}");
        run_exactly(&mut network, IN_TIME);
        assert!(busiest(&network, grown) <= 1.10, "seed {seed}");
    }
}

#[test]
fn the_load_follows_the_weights_through_a_join_and_a_leave() {
    let cost = |key: Key| 100.0 / (key + 5) as f64;
    for seed in seeds(3) {
        let mut network = network(seed, 200, cost);
        start(&mut network, 3);
        run_exactly(&mut network, IN_TIME);
        network.set_weight(250);
        network.start(&format!("large-{seed}"));
        run_exactly(&mut network, IN_TIME);
        assert!(busiest(&network, cost) <= 1.10, "seed {seed}");
        network.set_phase("node-0", Phase::Leaving);
        run_exactly(&mut network, 5 * SECOND);
        assert!(network.handover("node-0").is_drained());
        network.leave("node-0");
        run_exactly(&mut network, IN_TIME - 5 * SECOND);
        assert!(busiest(&network, cost) <= 1.10, "seed {seed}");
    }
}

#[test]
fn keys_are_exchanged_if_no_single_move_helps() {
    // Only 60 + 40 and 55 + 45 are within the limit. The members get their keys in every way.
    let mut costs = [60.0, 55.0, 45.0, 40.0];
    for seed in 0..12 {
        costs.swap(0, 1 + seed as usize % 3);
        costs.rotate_left(seed as usize % 2);
        let cost = move |key: Key| costs[key as usize];
        let mut network = network(seed, 4, cost);
        start(&mut network, 2);
        run_exactly(&mut network, IN_TIME);
        assert!(
            busiest(&network, cost) <= 1.051,
            "{costs:?}: {}",
            busiest(&network, cost)
        );
    }
}

#[test]
fn a_key_that_outweighs_a_share_ends_up_alone_and_stays() {
    let cost = |key| if key == 0 { 100.0 } else { 1.0 };
    let mut network = network(1, 61, cost);
    start(&mut network, 3);
    run_exactly(&mut network, IN_TIME);
    assert!(busiest(&network, cost) < 101.0 / (160.0 / 3.0));
    assert_eq!(run_exactly(&mut network, 300 * SECOND), 0);
}

#[test]
fn a_crash_moves_only_the_keys_of_its_member_and_as_fast_as_ever() {
    for seed in seeds(10) {
        let mut network = network(seed, 100, skewed(seed / 5));
        start(&mut network, 5);
        run_exactly(&mut network, IN_TIME);
        assert!(pinned(&network) > 0);
        let dead = NodeName::from(format!("node-{}", seed % 5));
        let (before, first, crashed_at) =
            (network.actors(), network.started().len(), network.now());
        network.crash(dead.as_str());
        network.run_for(20 * SECOND, |_| {});
        let started = &network.started()[first..];
        assert_eq!(
            started.len(),
            before.values().filter(|actors| actors[0] == dead).count(),
            "seed {seed}"
        );
        for started in started {
            assert!(
                matches!(&started.origin, Origin::Replica { of, .. } if *of == dead),
                "{started:?}"
            );
            assert!(
                started.at < crashed_at + 3 * SECOND,
                "seed {seed}: {:?}",
                started.at - crashed_at
            );
        }
        assert_all_know_the_owners(&network);
    }
}

#[test]
fn after_faults_during_the_moves_each_key_has_one_owner_and_the_load_is_even() {
    let cost = |key: Key| if key.is_multiple_of(5) { 6.0 } else { 1.0 } + (key % 3) as f64 / 4.0;
    for seed in seeds(8) {
        let mut chaos = Chaos::prepared(seed, NetworkOptions::bad(seed), |network| {
            network.work_every(ms(500));
            network.set_costs(cost);
        });
        for _ in 0..5 {
            // The first moves come 30 s after a change of the members.
            let pause = ms(chaos.random.random_range(26_000..38_000));
            chaos.network.run_for(pause, |_| {});
            chaos.fault();
        }
        chaos.heal();
        chaos.network.run_for(150 * SECOND, |_| {});
        assert_eq!(chaos.network.actors().len(), KEYS as usize);
        assert_all_know_the_owners(&chaos.network);
        assert!(
            busiest(&chaos.network, cost) <= 1.10,
            "{}",
            chaos.describe()
        );
    }
}

#[test]
fn late_and_repeated_messages_never_give_a_key_two_members() {
    for seed in seeds(6) {
        let options = NetworkOptions {
            lost_packets: 0,
            disturbed_messages: 300,
            ..NetworkOptions::bad(seed)
        };
        let mut network = Network::new(options, 100);
        network.work_every(SECOND);
        network.set_costs(skewed(seed));
        network.start_together(&Vec::from_iter((0..5).map(|index| format!("node-{index}"))));
        network.run_for(20 * SECOND, |_| {});
        let mut checked = network.started().len();
        network.run_for(IN_TIME, |network| {
            for started in &network.started()[checked..] {
                assert_eq!(
                    network.actors()[&started.key].len(),
                    1,
                    "seed {seed}: {started:?}"
                );
                assert_eq!(
                    started.count,
                    network.newest(started.key),
                    "seed {seed}: {started:?}"
                );
            }
            checked = network.started().len();
        });
        assert!(busiest(&network, skewed(seed)) <= 1.10, "seed {seed}");
    }
}

#[test]
fn a_paused_member_neither_gives_nor_takes_keys() {
    for paused in 0..5 {
        let paused = NodeName::from(format!("node-{paused}"));
        let mut network = network(1, 100, skewed(1));
        start(&mut network, 5);
        network
            .balancer(paused.as_str())
            .expect("the keys have costs")
            .set_paused(true);
        let keys = |network: &Network| {
            Vec::from_iter(
                network
                    .actors()
                    .into_values()
                    .map(|actors| actors[0] == paused),
            )
        };
        let before = keys(&network);
        run_exactly(&mut network, IN_TIME);
        assert_eq!(keys(&network), before, "{paused}");
    }
}

#[test]
fn a_paused_member_that_may_shed_gives_keys_to_those_that_are_not_paused() {
    let check = |paused: &[&str]| {
        let mut plain = network(1, 100, |_| 1.0);
        start(&mut plain, 4);
        let owned = plain.actors().into_iter();
        let owned = owned.filter(|(_, actors)| actors[0].as_str() == "node-0");
        let heavy: Vec<Key> = owned.map(|(key, _)| key).take(4).collect();
        let cost = move |key| if heavy.contains(&key) { 60.0 } else { 1.0 };
        let mut network = network(1, 100, cost.clone());
        start(&mut network, 4);
        for name in paused {
            let balancer = network.balancer(name).expect("the keys have costs");
            balancer.set_paused(true);
            balancer.may_shed = true;
        }
        let moves = run_exactly(&mut network, IN_TIME);
        (moves, busiest(&network, cost))
    };
    let (_, busiest) = check(&["node-0"]);
    assert!(busiest <= 1.25, "{busiest}");
    let (moves, busiest) = check(&["node-0", "node-1", "node-2", "node-3"]);
    assert!(moves == 0 && busiest > 3.0, "{moves} moves, {busiest}");
}

#[test]
fn a_member_that_can_work_again_takes_keys_only_when_it_has_measured_its_own() {
    for seed in seeds(4) {
        let light = Arc::new(OnceLock::<Vec<Key>>::new());
        let cost = {
            let light = light.clone();
            move |key| match light.get() {
                Some(light) if light.contains(&key) => 0.1,
                _ => 1.0,
            }
        };
        let mut network = network(seed, 90, cost.clone());
        network.work_every(15 * SECOND);
        start(&mut network, 3);
        let mut report = |report: fn(&mut Handover, Instant), seconds| {
            for _ in 0..seconds {
                network.with_handover("node-0", report);
                network.run_for(SECOND, |_| {});
            }
            network.handover("node-0").pinned()
        };
        assert_eq!(report(Handover::report_failure, 120), 0);
        assert_eq!(report(Handover::report_success, 35), 0, "seed {seed}");
        let actors = network.actors().into_iter();
        let keys = actors.filter(|(_, actors)| actors[0].as_str() == "node-0");
        light.set(keys.map(|(key, _)| key).collect()).unwrap();
        network.run_for(300 * SECOND, |_| {});
        let after = busiest(&network, cost);
        assert!(after <= 1.10, "seed {seed}: {after}");
    }
}

#[test]
fn a_member_that_does_not_know_the_keys_gets_none_and_the_others_even_out() {
    let mut network = network(1, 100, skewed(1));
    start(&mut network, 5);
    network.start_with("empty", |handover, now: Instant| handover.set_keys(now, []));
    network.run_for(2 * IN_TIME, |_| {});
    assert_eq!(network.handover("empty").acting(), 0);
    // The mean includes the empty member.
    assert!(busiest(&network, skewed(1)) <= 1.10 * 6.0 / 5.0);
}
