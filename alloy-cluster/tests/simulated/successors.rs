//! A member that lacks a group is no successor, and nothing waits for it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use alloy_cluster::handovers::Activity;
use alloy_cluster::testing::{Network, NetworkOptions};
use alloy_cluster::{Event, Handover, HandoverOptions, Key, NodeName, Phase, Rendezvous};

const KEYS: Key = 30;

/// Three members, of which only some have a handover for the group.
struct World {
    network: Network,
    handovers: BTreeMap<NodeName, Handover>,
}

impl World {
    fn with_group_on(names: &[&str]) -> World {
        let mut network = Network::new(NetworkOptions::healthy(1), 0);
        for name in ["a", "b", "c"] {
            network.start(name);
        }
        network.run_for(Duration::from_secs(5), |_| {});
        let mut world = World {
            network,
            handovers: BTreeMap::new(),
        };
        names.iter().for_each(|name| world.add_group(name, KEYS));
        world.run(3);
        world
    }

    fn add_group(&mut self, name: &str, keys: Key) {
        let options = HandoverOptions::default();
        let mut handover = Handover::new(name.into(), options, Arc::new(Rendezvous));
        handover.set_keys(self.network.now(), 0..keys);
        self.handovers.insert(name.into(), handover);
    }

    fn run(&mut self, seconds: u64) {
        for _ in 0..seconds * 10 {
            self.network.run_for(Duration::from_millis(100), |_| {});
            let now = self.network.now();
            let mut messages = Vec::new();
            for (name, handover) in &mut self.handovers {
                handover.set_view(now, self.network.view(name.as_str()).clone());
                handover.handle_timeout(now);
                while let Some(event) = handover.poll_event() {
                    if let Event::Stop { key } = event {
                        handover.handle_stopped(now, key, None);
                    }
                }
                handover.check_invariants();
                let sent = std::iter::from_fn(|| handover.poll_message());
                messages.extend(sent.map(|(to, message)| (name.clone(), to, message)));
            }
            while let Some((from, to, message)) = messages.pop() {
                match self.handovers.get_mut(&to) {
                    Some(handover) => handover.handle_message(now, &from, &message),
                    None => messages.extend(
                        Handover::reply_without_group(&message).map(|reply| (to, from, reply)),
                    ),
                }
            }
        }
    }

    /// Gives each key that runs on `a` a new state. Asserts that the successor has it as expected, now and a second later.
    fn check_copies(&mut self, expected: [Option<bool>; 2]) {
        let (now, a) = (self.network.now(), NodeName::from("a"));
        let handover = self.handovers.get_mut(&a).expect("it has the group");
        let statuses = handover.statuses();
        let acting = statuses.filter(|status| status.activity == Activity::Acting);
        let keys: Vec<Key> = acting.map(|status| status.key).collect();
        assert!(keys.len() > 5);
        for key in &keys {
            handover.update_state(now, *key, format!("{now:?}").into());
        }
        for expected in expected {
            let handover = &self.handovers[&a];
            for key in &keys {
                let (version, _) = handover.state(*key).expect("it was set");
                assert_eq!(handover.is_replicated(*key, version), expected, "{key}");
            }
            self.run(1);
        }
    }
}

#[test]
fn a_state_waits_for_no_member_without_the_group_but_for_one_without_keys() {
    let mut world = World::with_group_on(&["a"]);
    world.check_copies([None, None]);
    world.add_group("b", 0);
    world.run(3);
    world.check_copies([Some(false), Some(true)]);
}

#[test]
fn the_successor_of_a_new_key_is_a_member_with_the_group() {
    let mut world = World::with_group_on(&["a", "b"]);
    world.check_copies([Some(false), Some(true)]);
}

#[test]
fn a_leaving_member_waits_for_no_member_without_the_group() {
    let mut world = World::with_group_on(&["a"]);
    world.network.set_phase("a", Phase::Leaving);
    world.run(1);
    assert!(world.handovers.values().all(Handover::is_drained));
}
