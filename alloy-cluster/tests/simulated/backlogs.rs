//! Backlogs: the records of a key reach a destination in their order, whichever nodes have them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use alloy_cluster::handovers::{Backlog, Backlogs};
use alloy_cluster::testing::{Network, NetworkOptions};
use alloy_cluster::{Key, NodeName};
use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

const STEP: Duration = Duration::from_millis(50);
const WAIT: Duration = Duration::from_secs(40);

/// Nodes on the simulated network that send records to one destination.
struct World {
    network: Network,
    running: BTreeMap<NodeName, Backlogs>,
    disks: BTreeMap<NodeName, Disk>,
    /// The share of the messages that is lost. The others arrive in any order.
    loss: f64,
    in_transit: Vec<(NodeName, NodeName, Bytes)>,
    rng: StdRng,
    /// The nodes whose requests fail.
    failing: BTreeSet<NodeName>,
    /// The time and the key of each record that has arrived.
    arrived: Vec<(u64, Key)>,
    bytes_sent: usize,
}

#[derive(Default)]
struct Disk {
    records: BTreeSet<(u64, Key)>,
    delivered: u64,
    saved: Bytes,
}

impl World {
    fn new(seed: u64, names: &[&str]) -> Self {
        let mut world = World {
            network: Network::new(NetworkOptions::healthy(seed), 0),
            running: BTreeMap::new(),
            disks: BTreeMap::new(),
            loss: 0.0,
            in_transit: Vec::new(),
            rng: StdRng::seed_from_u64(seed),
            failing: BTreeSet::new(),
            arrived: Vec::new(),
            bytes_sent: 0,
        };
        for name in names {
            world.start(name);
        }
        while !world.network.agrees() {
            world.step();
        }
        world.run(5);
        world
    }

    fn start(&mut self, name: &str) {
        self.network.start(name);
        let now = self.network.now();
        let mut backlogs = Backlogs::new(now, name.into(), WAIT);
        backlogs.restore(now, &self.disks.entry(name.into()).or_default().saved);
        self.running.insert(name.into(), backlogs);
    }

    fn crash(&mut self, name: &str) {
        self.network.crash(name);
        let backlogs = self.running.remove(&NodeName::from(name)).expect("it runs");
        self.disk(name).saved = backlogs.save(self.network.now());
    }

    fn disk(&mut self, name: &str) -> &mut Disk {
        self.disks.entry(name.into()).or_default()
    }

    /// Gives a node a record, and lets it wait until the others know it, as before the release of a key.
    fn accept_and_announce(&mut self, name: &str, time: u64, key: Key) {
        self.disk(name).records.insert((time, key));
        self.step();
        let name = NodeName::from(name);
        self.running
            .get_mut(&name)
            .expect("it runs")
            .announce(self.network.now());
        for _ in 0..2000 {
            if self.running[&name].is_announced() {
                return;
            }
            self.step();
        }
        panic!("{name} gets no confirmation");
    }

    fn run(&mut self, seconds: u32) {
        for _ in 0..seconds * 20 {
            self.step();
        }
    }

    fn step(&mut self) {
        self.network.run_for(STEP, |_| {});
        let now = self.network.now();
        for (name, backlogs) in &mut self.running {
            let disk = self.disks.get_mut(name).expect("each node has one");
            backlogs.set_view(now, self.network.view(name.as_str()).clone());
            backlogs.set_lease(now, &self.network.swim(name.as_str()).lease());
            let is_delivering = !self.failing.contains(name);
            backlogs.set_delivering(now, is_delivering);
            if is_delivering {
                disk.records.retain(|&(time, key)| {
                    let is_sent = backlogs.may_send(key, time);
                    if is_sent {
                        self.arrived.push((time, key));
                        disk.delivered += 1;
                    }
                    !is_sent
                });
            }
            let oldest = disk.records.iter().map(|(time, key)| (*key, *time));
            backlogs.set_own(
                now,
                Backlog::new(oldest, disk.records.len() as u64, disk.delivered),
            );
            if backlogs
                .poll_deadline()
                .is_some_and(|deadline| deadline <= now)
            {
                backlogs.handle_timeout(now);
            }
            while let Some((to, message)) = backlogs.poll_message() {
                self.bytes_sent += message.len();
                self.in_transit.push((name.clone(), to, message));
            }
        }
        for (from, to, message) in std::mem::take(&mut self.in_transit) {
            if self.rng.random_bool(self.loss) {
                self.in_transit.push((from, to, message));
            } else if !self.rng.random_bool(self.loss)
                && let Some(backlogs) = self.running.get_mut(&to)
            {
                backlogs.handle_message(now, &from, &message);
            }
        }
    }

    /// Lets `a` fail with a record of key 1, and gives `b` a newer one of that key and one of key 2.
    fn with_backlog_on_a() -> Self {
        let mut world = World::new(1, &["a", "b", "c"]);
        world.failing.insert("a".into());
        world.accept_and_announce("a", 10, 1);
        world.disk("b").records.extend([(20, 1), (20, 2)]);
        world
    }
}

#[test]
fn keys_stay_in_order_whatever_happens_during_an_outage() {
    const NAMES: [&str; 4] = ["a", "b", "c", "d"];
    for seed in 0..40 {
        let mut world = World::new(seed, &NAMES);
        world.loss = 0.15;
        world.failing = NAMES.map(NodeName::from).into();
        for time in 0..40 {
            let (name, key) = (
                NAMES[world.rng.random_range(0..4)],
                world.rng.random_range(0..5),
            );
            world.accept_and_announce(name, time, key);
            if world.rng.random_bool(0.1) {
                world.crash(name);
                let seconds = world.rng.random_range(0..6);
                world.run(seconds);
                world.start(name);
                world.run(5);
            }
        }
        // All restart, and the destination is back before the first of them.
        for name in NAMES {
            world.crash(name);
        }
        world.failing.clear();
        for index in 0..4 {
            world.start(NAMES[(seed as usize + index) % 4]);
            world.run(4);
        }
        world.run(20);
        assert_eq!(world.arrived.len(), 40, "seed {seed}");
        for key in 0..5 {
            let times = world
                .arrived
                .iter()
                .filter(|record| record.1 == key)
                .map(|record| record.0);
            assert!(
                times.is_sorted(),
                "seed {seed}, key {key}: {:?}",
                world.arrived
            );
        }
    }
}

#[test]
fn a_healthy_cluster_exchanges_nothing_and_a_crash_in_it_delays_nothing() {
    let mut world = World::new(1, &["a", "b", "c"]);
    world.bytes_sent = 0;
    world.run(60);
    world.crash("a");
    world.disk("b").records.insert((20, 1));
    world.step();
    assert_eq!(world.arrived, [(20, 1)]);
    world.run(60);
    assert_eq!(world.bytes_sent, 0);
}

#[test]
fn a_dead_member_is_awaited_for_its_keys_only_and_for_a_bounded_time() {
    let mut world = World::with_backlog_on_a();
    world.crash("a");
    world.run(10);
    // A member that starts later has never heard from the dead one.
    world.start("new");
    world.disk("new").records.insert((30, 1));
    world.run(29);
    assert_eq!(world.arrived, [(20, 2)]);
    world.run(6);
    assert_eq!(world.arrived, [(20, 2), (20, 1), (30, 1)]);
    for backlogs in world.running.values() {
        let left: Vec<_> = backlogs
            .statuses()
            .map(|a| (a.name, a.records, a.is_gone, a.is_overdue))
            .collect();
        assert_eq!(left, [("a".into(), 1, true, true)]);
    }
    world.run(3600);
    assert!(
        world
            .running
            .values()
            .all(|backlogs| backlogs.statuses().next().is_none())
    );
}

#[test]
fn a_living_member_is_awaited_through_any_outage_but_not_if_it_alone_fails() {
    let mut world = World::with_backlog_on_a();
    world.failing.insert("b".into());
    world.run(600);
    world.failing.remove(&NodeName::from("b"));
    world.run(79);
    assert_eq!(world.arrived, [(20, 2)]);
    world.run(2);
    assert_eq!(world.arrived, [(20, 2), (20, 1)]);
}

#[test]
fn a_saved_backlog_is_not_awaited_if_its_member_has_delivered_it_and_left() {
    let mut world = World::with_backlog_on_a();
    world.crash("b");
    world.failing.clear();
    world.run(5);
    world.crash("a");
    world.run(5);
    world.start("b");
    world.run(3);
    assert_eq!(world.arrived, [(10, 1), (20, 1), (20, 2)]);
}

#[test]
fn a_node_that_was_stalled_asks_for_the_backlogs_that_have_grown_meanwhile() {
    let mut world = World::new(1, &["a", "b", "c"]);
    world.network.pause("b");
    let stalled = world.running.remove(&NodeName::from("b")).expect("it runs");
    world.run(10);
    world.failing.insert("a".into());
    world.accept_and_announce("a", 10, 1);
    world.network.resume("b");
    world.running.insert("b".into(), stalled);
    world.disk("b").records.extend([(20, 1), (20, 2)]);
    world.run(3);
    assert_eq!(world.arrived, [(20, 2)]);
    world.failing.clear();
    world.run(1);
    assert_eq!(world.arrived, [(20, 2), (10, 1), (20, 1)]);
}

#[test]
fn a_node_that_starts_before_a_death_is_noticed_waits_for_the_backlog_of_the_dead() {
    for seed in 0..6 {
        let mut world = World::new(seed, &["a", "b", "c"]);
        world.failing.insert("a".into());
        world.accept_and_announce("a", 10, 1);
        world.crash("a");
        world.start("d");
        world.disk("d").records.extend([(20, 1), (20, 2)]);
        world.run(15);
        assert_eq!(world.arrived, [(20, 2)], "seed {seed}");
    }
}

#[test]
fn a_node_that_is_cut_off_with_a_backlog_does_not_overtake_the_records_that_wait_for_it() {
    // The shorter time ends before the node has declared the others down.
    for (names, seconds) in [
        (&["a", "b"][..], 25),
        (&["a", "b", "c"], 8),
        (&["a", "b", "c"], 25),
    ] {
        let mut world = World::new(1, names);
        world.failing.insert("a".into());
        world.accept_and_announce("a", 10, 1);
        world.network.partition(&["a"]);
        world.loss = 1.0;
        world.run(5);
        world.disk("b").records.insert((20, 1));
        world.disk("a").records.extend([(30, 1), (30, 2)]);
        world.run(seconds - 5);
        // The node reaches the destination before it hears a member.
        world.failing.clear();
        world.run(1);
        assert_eq!(world.arrived, [(10, 1), (30, 2)], "{names:?}, {seconds} s");
        world.network.heal();
        world.loss = 0.0;
        world.network.rejoin(&"a".into());
        world.run(5);
        assert_eq!(
            world.arrived[2..],
            [(20, 1), (30, 1)],
            "{names:?}, {seconds} s"
        );
    }
}

#[test]
fn a_node_that_has_survived_all_others_sends_its_backlog_soon_after_the_destination_is_back() {
    let mut world = World::new(1, &["a", "b", "c"]);
    world.failing.insert("a".into());
    world.accept_and_announce("a", 10, 1);
    world.crash("b");
    world.crash("c");
    world.run(20);
    world.disk("a").records.extend([(20, 1), (30, 1)]);
    world.failing.clear();
    world.run(3);
    assert_eq!(world.arrived, [(10, 1), (20, 1), (30, 1)]);
}
