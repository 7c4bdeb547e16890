//! States on disk survive a restart of all members in any order.

use std::collections::BTreeMap;
use std::time::Duration;

use alloy_cluster::handovers::{Activity, Version};
use alloy_cluster::membership::Hint;
use alloy_cluster::testing::{Network, NetworkOptions, StepLimits};
use alloy_cluster::{Key, Member, Node, Phase, View};
use bytes::Bytes;

const KEYS: Key = 30;
const NAMES: [&str; 3] = ["node-0", "node-1", "node-2"];

fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// The data that a node keeps over a restart.
#[derive(Default, Clone)]
struct Disk {
    hint: Hint,
    states: Vec<(Key, Version, Bytes)>,
}

/// Saves the states of the keys on which a node acts.
fn save(network: &Network, name: &str) -> Disk {
    let handover = network.handover(name);
    let acting = handover
        .statuses()
        .filter(|status| status.activity == Activity::Acting);
    let states = acting.filter_map(|status| {
        handover
            .state(status.key)
            .map(|(version, state)| (status.key, version, state))
    });
    Disk {
        hint: Hint::of(network.view(name), &name.into()),
        states: states.collect(),
    }
}

fn start(network: &mut Network, name: &str, disk: &Disk) {
    network.start_with(name, |handover, now| {
        handover.expect_saved_states(now, &disk.hint);
        handover.restore(now, disk.states.clone());
    });
}

/// Starts a cluster for the first time, which waits for nobody.
fn cluster(options: NetworkOptions) -> Network {
    let mut network = Network::new(options, KEYS);
    NAMES
        .into_iter()
        .for_each(|name| start(&mut network, name, &Disk::default()));
    network.run_until("settled", seconds(10), |network| {
        network.agrees() && network.is_settled()
    });
    network.run_for(seconds(20), |_| {});
    network
}

/// Stops all nodes. Returns their disks, and the saved count of each key.
fn stop_all(network: &mut Network) -> ([Disk; 3], BTreeMap<Key, u64>) {
    let disks = NAMES.map(|name| save(network, name));
    NAMES.into_iter().for_each(|name| network.crash(name));
    (
        disks,
        (0..KEYS).map(|key| (key, network.newest(key))).collect(),
    )
}

/// Checks that all keys have started since then, and none before its saved count.
fn check_continued(network: &Network, since: usize, counts: &BTreeMap<Key, u64>) {
    assert!(network.is_settled(), "{}", network.describe());
    for start in &network.started()[since..] {
        assert!(
            start.count >= counts[&start.key],
            "{start:?}, saved {}",
            counts[&start.key]
        );
    }
}

#[test]
fn all_members_restart_in_any_order() {
    for (seed, order) in (0..).zip([
        [0, 1, 2],
        [0, 2, 1],
        [1, 0, 2],
        [1, 2, 0],
        [2, 0, 1],
        [2, 1, 0],
    ]) {
        for (options, pause) in [
            (NetworkOptions::healthy(seed), 0),
            (NetworkOptions::healthy(seed), 25),
            (NetworkOptions::bad(seed), 4),
        ] {
            let mut network = cluster(options);
            let ((disks, counts), since) = (stop_all(&mut network), network.started().len());
            for index in order {
                network.run_for(seconds(pause), |_| {});
                start(&mut network, NAMES[index], &disks[index]);
            }
            network.run_for(seconds(8), |_| {});
            check_continued(&network, since, &counts);
        }
    }
}

/// Notes in the hint of "node-0" or "node-1" that it has already waited for "node-2".
fn after_waiting(disk: &Disk, seconds: u8) -> Disk {
    Disk {
        hint: Hint::decode(&[&disk.hint.encode()[..], &[0, seconds]].concat()),
        states: disk.states.clone(),
    }
}

#[test]
fn a_second_restart_waits_for_the_rest_of_the_minute() {
    let mut network = cluster(NetworkOptions::healthy(1));
    let ((disks, _), since) = (stop_all(&mut network), network.started().len());
    for index in [0, 1] {
        start(
            &mut network,
            NAMES[index],
            &after_waiting(&disks[index], 40),
        );
    }
    network.run_for(seconds(19), |_| {});
    assert_eq!(network.started().len(), since);
    network.run_until("settled", seconds(8), Network::is_settled);
}

#[test]
fn a_wait_that_is_over_does_not_shorten_the_wait_for_another_member() {
    let mut network = cluster(NetworkOptions::healthy(1));
    let ((disks, _), since) = (stop_all(&mut network), network.started().len());
    start(&mut network, "node-0", &after_waiting(&disks[0], 59));
    network.run_for(seconds(20), |_| {});
    assert_eq!(network.started().len(), since);

    // Only the member that comes now knows of the fourth one.
    let fourth = Member::new(Node::new("node-3", ([10, 0, 0, 9], 1).into()));
    let hint = Hint::of(&View::new(1, vec![fourth]), &"node-1".into());
    start(
        &mut network,
        "node-1",
        &Disk {
            hint,
            ..disks[1].clone()
        },
    );
    network.run_for(seconds(30), |_| {});
    assert_eq!(network.started().len(), since);
    network.run_until("settled", seconds(20), Network::is_settled);
}

#[test]
fn a_new_member_waits_with_the_others() {
    for seed in 0..4 {
        let mut network = cluster(NetworkOptions::healthy(seed));
        let ((disks, counts), since) = (stop_all(&mut network), network.started().len());
        network.start_with("new", |handover, now| {
            handover.expect_saved_states(now, &Hint::default());
            handover.restore(now, []);
            handover.wait_if_alone(now, seconds(5));
        });
        for (name, disk) in NAMES.into_iter().zip(&disks) {
            network.run_for(seconds(4), |_| {});
            start(&mut network, name, disk);
        }
        network.run_for(seconds(5), |_| {});
        check_continued(&network, since, &counts);
    }
}

#[test]
fn a_saved_state_replaces_a_fresh_start() {
    for seed in 0..4 {
        let mut network = cluster(NetworkOptions::healthy(seed));
        let (disks, counts) = stop_all(&mut network);
        start(&mut network, "new", &Disk::default());
        // The fresh states get more updates than the saved ones have had.
        network.run_for(seconds(100), |_| {});
        assert_eq!(network.handover("new").acting(), KEYS as usize);
        let since = network.started().len();
        for (name, disk) in NAMES.into_iter().zip(&disks) {
            start(&mut network, name, disk);
            network.run_for(seconds(4), |_| {});
        }
        assert!(network.is_settled(), "{}", network.describe());
        let last: BTreeMap<Key, u64> = network.started()[since..]
            .iter()
            .map(|start| (start.key, start.count))
            .collect();
        assert_eq!(last, counts, "seed {seed}");
    }
}

#[test]
fn the_wait_for_a_member_that_never_returns_ends() {
    let mut network = cluster(NetworkOptions::healthy(1));
    let ((disks, counts), since) = (stop_all(&mut network), network.started().len());
    start(&mut network, "node-0", &disks[0]);
    network.run_for(seconds(20), |_| {});
    start(&mut network, "node-1", &disks[1]);
    network.run_for(seconds(39), |_| {});
    assert_eq!(network.started().len(), since);
    assert_eq!(
        network.handover("node-1").awaited().collect::<Vec<_>>(),
        [&"node-2".into()]
    );
    network.run_until("they continue", seconds(4), Network::is_settled);
    for (key, ..) in disks[..2].iter().flat_map(|disk| &disk.states) {
        assert!(
            network.started()[since..]
                .iter()
                .any(|start| start.key == *key && start.count == counts[key])
        );
    }
}

#[test]
fn a_restart_into_a_running_cluster_waits_for_nobody_and_rewinds_nothing() {
    for seed in 0..4 {
        let mut network = cluster(NetworkOptions::healthy(seed));
        let disk = save(&network, "node-0");
        for name in ["node-0", "node-2"] {
            network.crash(name);
            network.run_until("taken over", seconds(5), Network::is_settled);
            network.run_for(seconds(2), |_| {});
        }
        let counts = (0..KEYS).map(|key| (key, network.newest(key))).collect();
        let since = network.started().len();
        start(&mut network, "node-0", &disk);
        network.run_for(seconds(3), |_| {});
        assert!(network.handover("node-0").acting() > 0, "seed {seed}");
        check_continued(&network, since, &counts);
    }
}

#[test]
fn a_member_that_is_still_loading_lets_the_others_wait() {
    let mut network = cluster(NetworkOptions::healthy(1));
    let ((disks, counts), since) = (stop_all(&mut network), network.started().len());
    start(&mut network, "node-0", &disks[0]);
    start(&mut network, "node-1", &disks[1]);
    network.start_with("node-2", |handover, now| {
        handover.expect_saved_states(now, &disks[2].hint)
    });
    network.run_for(seconds(15), |_| {});
    network.with_handover("node-2", |handover, now| {
        handover.restore(now, disks[2].states.clone())
    });
    network.run_for(seconds(2), |_| {});
    check_continued(&network, since, &counts);
}

#[test]
fn three_of_four_members_learn_that_they_have_to_save_a_state() {
    let mut network = cluster(NetworkOptions::healthy(1));
    network.start_with("node-3", |handover, now| {
        handover.expect_saved_states(now, &Hint::default())
    });
    network.with_handover("node-3", |handover, now| handover.restore(now, []));
    network.run_for(seconds(10), |_| {});
    let mut poll_changes = |wait| {
        network.run_for(wait, |_| {});
        ["node-0", "node-1", "node-2", "node-3"].map(|name| {
            let changed: Vec<Key> = network.with_handover(name, |handover, _| {
                std::iter::from_fn(|| handover.poll_changed_state()).collect()
            });
            (name, changed)
        })
    };
    poll_changes(seconds(1));
    let changes = poll_changes(seconds(1));
    for status in network.handover("node-0").statuses() {
        let savers = changes
            .iter()
            .filter(|(_, changed)| changed.contains(&status.key));
        let savers: Vec<_> = savers.map(|(name, _)| Some((*name).into())).collect();
        assert_eq!(savers.len(), 3, "key {}: {savers:?}", status.key);
        assert!(
            savers.contains(&status.owner) && savers.contains(&status.successor),
            "{savers:?}"
        );
    }
}

#[test]
fn a_copy_that_a_successor_has_saved_does_not_rewind_the_owner() {
    for seed in 0..4 {
        let mut network = Network::new(NetworkOptions::healthy(seed), KEYS);
        for name in NAMES {
            network.start_with(name, |handover, now| {
                handover.expect_saved_states(now, &Hint::default())
            });
        }
        // All keys start on their owners, in the first term.
        network.run_for(seconds(5), |_| {});
        NAMES.into_iter().for_each(|name| {
            network.with_handover(name, |handover, now| handover.restore(now, []))
        });
        network.run_for(seconds(5), |_| {});
        let handover = network.handover("node-0");
        let states = (0..KEYS).filter_map(|key| {
            handover
                .state(key)
                .map(|(version, state)| (key, version, state))
        });
        let disk = Disk {
            states: states.collect(),
            ..save(&network, "node-0")
        };
        network.run_for(seconds(10), |_| {});
        // A crash loses the last replicate interval.
        let counts = (0..KEYS)
            .map(|key| (key, network.newest(key) - 10))
            .collect();
        let since = network.started().len();
        start(&mut network, "node-0", &disk);
        network.run_for(seconds(3), |_| {});
        network.crash("node-1");
        network.run_for(seconds(5), |_| {});
        check_continued(&network, since, &counts);
    }
}

#[test]
fn a_member_that_returns_after_the_wait_brings_its_states() {
    let mut network = cluster(NetworkOptions::healthy(1));
    let (disks, counts) = stop_all(&mut network);
    start(&mut network, "node-0", &disks[0]);
    start(&mut network, "node-1", &disks[1]);
    network.run_for(seconds(150), |_| {});
    start(&mut network, "node-2", &disks[2]);
    network.run_for(seconds(5), |_| {});
    for (key, ..) in &disks[2].states {
        let last = network.started().iter().rfind(|start| start.key == *key);
        assert_eq!(last.map(|start| start.count), Some(counts[key]));
    }
}

#[test]
fn a_state_survives_when_its_owner_and_its_successor_fail_together() {
    for seed in 0..4 {
        let mut network = cluster(NetworkOptions::healthy(seed));
        start(&mut network, "node-3", &Disk::default());
        network.run_for(seconds(20), |_| {});
        // A copy is at most 250 ms and one message old, and the count grows every 50 ms.
        let counts = (0..KEYS)
            .map(|key| (key, network.newest(key) - 8))
            .collect();
        let since = network.started().len();
        network.crash(NAMES[seed as usize % 3]);
        network.crash("node-3");
        network.run_for(seconds(15), |_| {});
        check_continued(&network, since, &counts);
    }
}

/// Starts a node that stays joining, as while it waits for its discovery.
fn start_joining(network: &mut Network, name: &str) {
    start(network, name, &Disk::default());
    network.set_phase(name, Phase::Joining);
}

fn states_of(network: &Network, name: &str) -> usize {
    let states = (0..KEYS).filter_map(|key| network.handover(name).state(key));
    states.count()
}

#[test]
fn a_joining_member_continues_at_the_states_of_the_last_active_ones() {
    for (seed, active) in [(0, 1), (1, 1), (2, 2), (3, 2)] {
        let mut network = cluster(NetworkOptions::healthy(seed));
        NAMES[active..].iter().for_each(|name| network.leave(name));
        start_joining(&mut network, "new");
        network.run_for(seconds(10), |_| {});
        // A copy is at most 250 ms and one message old, and the count grows every 50 ms.
        let counts = (0..KEYS)
            .map(|key| (key, network.newest(key) - 8))
            .collect();
        let since = network.started().len();
        NAMES[..active].iter().for_each(|name| network.leave(name));
        network.run_for(seconds(2), |_| {});
        network.set_phase("new", Phase::Active);
        network.run_for(seconds(2), |_| {});
        check_continued(&network, since, &counts);
    }
}

#[test]
fn joining_members_get_only_the_copies_for_which_active_ones_are_lacking() {
    let joining = ["new-0", "new-1", "new-2"];
    let mut network = cluster(NetworkOptions::healthy(1));
    for name in joining {
        start_joining(&mut network, name);
    }
    for (holders, name) in NAMES.into_iter().enumerate() {
        network.run_for(seconds(5), |_| {});
        let states = joining.map(|name| states_of(&network, name));
        assert_eq!(states.iter().sum::<usize>(), holders * KEYS as usize);
        network.leave(name);
    }
}

#[test]
fn a_silent_joining_member_does_not_delay_the_copies_for_the_successors() {
    let mut network = Network::new(NetworkOptions::healthy(1), KEYS);
    network.limit_steps(StepLimits {
        keys: 1024,
        open: 2,
    });
    for name in &NAMES[..2] {
        start(&mut network, name, &Disk::default());
    }
    start_joining(&mut network, "new");
    network.run_for(seconds(10), |_| {});
    assert_eq!(states_of(&network, "new"), KEYS as usize);
    network.pause("new");
    network.run_for(seconds(2), |network| {
        for key in 0..KEYS {
            let [one, other] = [0, 1].map(|index| {
                let (version, _) = network.handover(NAMES[index]).state(key).unwrap();
                version.sequence
            });
            // A copy is at most 250 ms and one message old, and a state changes every 50 ms.
            assert!(one.abs_diff(other) <= 8, "key {key}: {one} and {other}");
        }
    });
}

#[test]
fn a_joining_member_gets_no_states_that_nobody_saves() {
    let mut network = Network::new(NetworkOptions::healthy(1), KEYS);
    network.start("node-0");
    network.start("new");
    network.set_phase("new", Phase::Joining);
    network.run_for(seconds(10), |_| {});
    assert_eq!(states_of(&network, "node-0"), KEYS as usize);
    assert_eq!(states_of(&network, "new"), 0);
}
