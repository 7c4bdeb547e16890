//! Invariant: no key is without an acting owner for longer than a time T.
//!
//! After a single crash, T is 4.5 s with a packet loss of 5 %: 2.4 s until the first member detects
//! it, a few rounds of gossip, and the claim. After several faults, T also includes the timeout of
//! a claim (5 s) for each member that died before it answered, and the patience of an isolated node
//! (15 s).

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use alloy_cluster::Key;
use alloy_cluster::testing::{Network, NetworkOptions};
use rand::RngExt;

use super::{Chaos, ms, seeds};

const AFTER_CRASH: Duration = Duration::from_millis(4500);
const AFTER_FAULTS: Duration = Duration::from_secs(25);

#[derive(Default)]
struct Orphans {
    since: BTreeMap<Key, Instant>,
}

impl Orphans {
    /// Returns the longest time that a key has been without an owner, and the key.
    fn look(&mut self, network: &Network, not_before: Instant) -> (Duration, Key) {
        let now = network.now();
        for (key, actors) in network.actors() {
            match actors.is_empty() {
                true => drop(self.since.entry(key).or_insert(now)),
                false => drop(self.since.remove(&key)),
            }
        }
        let longest = self
            .since
            .iter()
            .map(|(key, since)| (now - (*since).max(not_before), *key));
        longest.max().unwrap_or_default()
    }
}

#[test]
#[ignore = "a long seeded run"]
fn a_crash_orphans_no_key_for_long() {
    let mut worst = Duration::ZERO;
    for seed in seeds(200) {
        let mut chaos = Chaos::settled(seed, NetworkOptions::bad(seed));
        let name = chaos.some();
        chaos.network.crash(&name);
        let crashed = chaos.network.now();
        let mut orphans = Orphans::default();
        chaos.run(ms(8000), |network| {
            let (longest, key) = orphans.look(network, crashed);
            assert!(
                longest <= AFTER_CRASH,
                "seed {seed}: key {key}: {longest:?}\n{}",
                network.describe()
            );
            worst = worst.max(longest);
        });
    }
    println!("longest time without an owner after a crash: {worst:?}");
}

#[test]
#[ignore = "a long seeded run"]
fn faults_orphan_no_key_for_long() {
    for seed in seeds(200) {
        let mut chaos = Chaos::settled(seed, NetworkOptions::bad(seed));
        let mut orphans = Orphans::default();
        for _ in 0..5 {
            chaos.fault();
            // At least one node must be able to own keys. A node that was told to leave cannot.
            let staying = chaos.some();
            if !chaos.runs(&staying) {
                chaos.network.start(&staying);
            }
            chaos
                .network
                .set_phase(&staying, alloy_cluster::Phase::Active);
            chaos.network.resume(&staying);
            let pause = ms(chaos.random.random_range(1000..40_000));
            let not_before = chaos.last_fault;
            chaos.run(pause, |network| {
                let (longest, key) = orphans.look(network, not_before);
                assert!(
                    longest <= AFTER_FAULTS,
                    "seed {seed}: key {key}: {longest:?}\n{}",
                    network.describe()
                );
            });
        }
    }
}
