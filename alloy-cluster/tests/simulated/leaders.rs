//! Leaders in virtual time: a key that runs twice has the consent of the members only once, and a death costs only seconds.

use std::time::Duration;

use alloy_cluster::testing::{Network, NetworkOptions};
use alloy_cluster::{Key, NodeName, Phase};

const KEYS: Key = 12;
const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];
const SEEDS: std::ops::Range<u64> = 0..4;

/// A cluster of a known size, whose members ask ten times a second whether they lead.
struct Election {
    network: Network,
    size: usize,
    /// True if a living member that another one has declared dead does not count. It leads until it learns of that.
    skips_declared_dead: bool,
}

impl Election {
    fn settled(seed: u64, size: usize) -> Self {
        let mut network = Network::new(NetworkOptions::healthy(seed), KEYS);
        network.answer_leaders();
        Election::on(network, size)
    }

    fn on(mut network: Network, size: usize) -> Self {
        NAMES[..size].iter().for_each(|name| network.start(name));
        let mut election = Election {
            network,
            size,
            skips_declared_dead: false,
        };
        election.run(10);
        election.assert_one_each();
        election
    }

    /// Returns the number of leaders of each key.
    fn leaders(&mut self) -> Vec<usize> {
        let mut counts = vec![0; KEYS as usize];
        for name in self.network.names() {
            let lacks_it =
                |other: &NodeName| self.network.view(other.as_str()).member(&name).is_none();
            if self.skips_declared_dead && self.network.names().iter().any(lacks_it) {
                continue;
            }
            let lease = self.network.swim(name.as_str()).lease();
            self.network.with_handover(name.as_str(), |handover, now| {
                for key in (0..KEYS).filter(|_| lease.cut_off_since(now).is_none()) {
                    let leads = handover.may_act(now, key, &lease)
                        && handover.has_consent(now, key, self.size, &lease);
                    counts[key as usize] += usize::from(leads);
                }
            });
        }
        counts
    }

    /// Runs for some seconds, in which no key may have two leaders.
    fn run(&mut self, seconds: u32) {
        for _ in 0..seconds * 10 {
            self.network.run_for(Duration::from_millis(100), |_| {});
            let leaders = self.leaders();
            assert!(
                leaders.iter().all(|count| *count <= 1),
                "{leaders:?}\n{}",
                self.network.describe()
            );
        }
    }

    fn assert_one_each(&mut self) {
        assert_eq!(
            self.leaders(),
            [1; KEYS as usize],
            "{}",
            self.network.describe()
        );
    }

    fn keys_led_by(&mut self, name: &str) -> usize {
        let lease = self.network.swim(name).lease();
        self.network.with_handover(name, |handover, now| {
            let leads = |key: &Key| handover.has_consent(now, *key, self.size, &lease);
            (0..KEYS).filter(leads).count()
        })
    }

    fn separate(&mut self, one: &str, other: &str) {
        self.network.cut(one, other);
        self.network.cut(other, one);
    }

    fn restart(&mut self, name: &str) {
        self.network.crash(name);
        self.run(6);
        self.network.start(name);
        self.run(30);
    }

    fn does_a_key_run_twice(&self) -> bool {
        self.network
            .actors()
            .values()
            .any(|actors| actors.len() > 1)
    }
}

#[test]
fn a_member_that_restarts_in_a_partial_partition_is_no_second_leader() {
    for seed in SEEDS {
        let mut election = Election::settled(seed, 3);
        election.separate("a", "b");
        election.run(10);
        election.restart("b");
        assert!(election.does_a_key_run_twice(), "seed {seed}");
        election.network.heal();
        election.run(10);
        election.assert_one_each();
    }
}

#[test]
fn a_key_that_ran_twice_gives_no_consent_to_its_next_owner() {
    for seed in SEEDS {
        let network = Network::new(NetworkOptions::healthy(seed), KEYS);
        move_keys_that_run_twice(Election::on(network, 5));
    }
}

#[test]
fn a_leader_that_was_declared_dead_is_no_second_one_after_its_return() {
    for seed in SEEDS {
        // The death of "d" can leave "a" without a member that vouches for it.
        move_keys_that_run_twice(Election {
            skips_declared_dead: true,
            ..Election::settled(seed, 5)
        });
    }
}

fn move_keys_that_run_twice(mut election: Election) {
    for other in ["b", "c"] {
        election.separate("a", other);
    }
    election.restart("b");
    election.network.set_phase("b", Phase::Leaving);
    election.run(15);
    election.network.crash("d");
    election.run(15);
    assert!(election.does_a_key_run_twice());
}

#[test]
fn after_a_death_or_a_planned_move_each_key_has_a_leader_within_seconds() {
    for seed in SEEDS {
        let mut election = Election::settled(seed, 3);
        election.network.crash("a");
        election.run(4);
        election.assert_one_each();
        election.network.start("a");
        election.run(3);
        election.assert_one_each();
        election.network.set_phase("b", Phase::Leaving);
        election.run(2);
        election.assert_one_each();
    }
}

#[test]
fn a_leader_stays_until_the_new_owner_reaches_all_members() {
    for seed in SEEDS {
        let mut election = Election::settled(seed, 3);
        election.network.crash("b");
        election.run(6);
        election.separate("a", "b");
        election.network.start("b");
        // This is longer than any claim waits.
        for _ in 0..45 {
            election.run(1);
            election.assert_one_each();
        }
        assert_eq!(election.keys_led_by("b"), 0);
        election.network.heal();
        election.run(5);
        election.assert_one_each();
        assert!(election.network.is_settled() && election.keys_led_by("b") > 0);
    }
}

#[test]
fn a_leader_yields_to_a_member_that_does_not_answer_leaders() {
    let mut election = Election::on(Network::new(NetworkOptions::healthy(0), KEYS), 3);
    election.restart("b");
    election.assert_one_each();
    assert!(election.network.is_settled() && election.keys_led_by("b") > 0);
}
