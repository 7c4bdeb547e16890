//! Invariants of a handover that works in small steps, as that of a worker does: few claims are open, planned moves have one
//! owner, and every key ends up with one.

use alloy_cluster::Phase;
use alloy_cluster::testing::{Network, NetworkOptions, StepLimits};
use rand::RngExt;

use super::{Chaos, ms, seeds};

/// With these limits, most keys of each move have to wait.
const SMALL: StepLimits = StepLimits { keys: 3, open: 2 };

fn settled(seed: u64) -> Chaos {
    Chaos::prepared(seed, NetworkOptions::bad(seed), |network| {
        network.limit_steps(SMALL)
    })
}

fn check_single(network: &Network) {
    let is_single = network.actors().values().all(|actors| actors.len() <= 1);
    assert!(is_single, "{}", network.describe());
}

/// Returns the most claims that were open while a member joined.
fn most_open_claims(limits: StepLimits) -> usize {
    let mut network = Network::new(NetworkOptions::healthy(1), 300);
    network.limit_steps(limits);
    network.start("a");
    network.run_until("a has all keys", ms(5000), Network::is_settled);
    network.start("b");
    let mut most = 0;
    network.run_for(ms(10_000), |network| {
        check_single(network);
        most = most.max(network.handover("b").stats(network.now()).claiming);
    });
    assert!(network.is_settled() && network.handover("b").acting() > 100);
    most
}

#[test]
fn a_join_opens_no_more_claims_than_the_limit() {
    assert_eq!(most_open_claims(StepLimits { keys: 8, open: 16 }), 16);
    assert!(most_open_claims(StepLimits::default()) > 100);
}

#[test]
fn planned_moves_in_small_steps_have_one_owner() {
    for seed in seeds(6) {
        let mut chaos = settled(seed);
        let name = chaos.some();
        chaos.network.set_phase(&name, Phase::Leaving);
        chaos.run(ms(8000), check_single);
        assert!(chaos.network.handover(&name).is_drained(), "seed {seed}");
        chaos.network.leave(&name);
        chaos.run(ms(1000), check_single);
        chaos.network.start(&name);
        chaos.run(ms(8000), check_single);
        chaos
            .network
            .run_until("settled", ms(10_000), Network::is_settled);
    }
}

#[test]
fn after_faults_small_steps_give_each_key_one_owner() {
    for seed in seeds(6) {
        let mut chaos = settled(seed);
        for _ in 0..8 {
            chaos.fault();
            let pause = ms(chaos.random.random_range(50..6000));
            chaos.run(pause, |_| {});
        }
        chaos.heal();
        chaos.run(ms(30_000), |_| {});
        assert!(chaos.network.is_settled(), "{}", chaos.describe());
    }
}
