//! A node that was stalled or cut off asks before it acts.

use std::sync::Arc;
use std::time::{Duration, Instant};

use alloy_cluster::handovers::{Origin, Version};
use alloy_cluster::testing::{Network, NetworkOptions};
use alloy_cluster::{
    Event, Handover, HandoverOptions, Key, Member, Node, Phase, Rendezvous, Sharder, View,
};

const KEYS: Key = 40;

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn cluster(seed: u64, count: usize) -> Network {
    let mut network = Network::new(NetworkOptions::healthy(seed), KEYS);
    (0..count).for_each(|index| network.start(&format!("node-{index}")));
    network.run_until("settled", ms(30_000), |network| {
        network.agrees() && network.is_settled()
    });
    network.run_for(ms(3000 + seed * 37), |_| {});
    network
}

/// Returns the keys on which a node may work at this moment.
fn allowed(network: &Network, name: &str) -> Vec<Key> {
    let lease = network.swim(name).lease();
    (0..KEYS)
        .filter(|key| network.handover(name).may_act(network.now(), *key, &lease))
        .collect()
}

fn check_one_may_act(network: &Network) {
    let mut all: Vec<Key> = network
        .names()
        .iter()
        .flat_map(|name| allowed(network, name.as_str()))
        .collect();
    all.sort_unstable();
    assert!(
        all.windows(2).all(|pair| pair[0] != pair[1]),
        "{all:?}\n{}",
        network.describe()
    );
}

#[test]
fn a_stalled_node_never_works_beside_its_replacement() {
    for seed in 0..6 {
        for (count, stall) in [(2, 10_000), (3, 1600), (3, 4000), (3, 10_000), (5, 30_000)] {
            let mut network = cluster(seed, count);
            let own = allowed(&network, "node-1");
            network.pause("node-1");
            // The lease expires although nothing runs on the node.
            network.run_for(ms(stall), check_one_may_act);
            assert_eq!(allowed(&network, "node-1"), []);
            let since = network.started().len();
            network.resume("node-1");
            network.run_for(ms(4000), check_one_may_act);
            assert_eq!(
                allowed(&network, "node-1"),
                own,
                "seed {seed}, {count} nodes, {stall} ms"
            );
            for start in network.started()[since..].iter().filter(|_| stall > 3000) {
                assert!(
                    matches!(start.origin, Origin::Handed { .. }),
                    "seed {seed}: {start:?}"
                );
            }
        }
    }
}

#[test]
fn a_short_stall_is_noticed_and_stops_nothing() {
    let mut network = cluster(1, 3);
    let (since, begin) = (network.started().len(), network.now());
    assert!(
        !network
            .swim("node-1")
            .lease()
            .was_stalled(begin - ms(2000), begin)
    );
    network.pause("node-1");
    network.run_for(ms(1000), |_| {});
    assert!(
        network
            .swim("node-1")
            .lease()
            .was_stalled(begin, network.now())
    );
    network.resume("node-1");
    network.run_for(ms(5000), |_| {});
    let (lease, now) = (network.swim("node-1").lease(), network.now());
    assert!(lease.was_stalled(begin, now) && !lease.was_stalled(now - ms(4000), now));
    assert_eq!(network.started().len(), since);
}

#[test]
fn a_node_without_other_members_needs_no_lease() {
    let mut network = cluster(1, 1);
    network.pause("node-0");
    network.run_for(ms(10_000), |_| {});
    assert_eq!(allowed(&network, "node-0").len(), KEYS as usize);
}

#[test]
fn a_node_knows_that_it_is_cut_off_before_it_is_replaced_and_until_it_is_back() {
    for seed in 0..6 {
        let mut network = cluster(seed, 3);
        let (own, cut) = (allowed(&network, "node-1"), network.now());
        network.partition(&["node-1"]);
        network.run_for(ms(40_000), |network| {
            let lease = network.swim("node-1").lease();
            let is_replaced = network.view("node-0").members().len() < 3;
            assert!(
                !is_replaced || lease.cut_off_since(network.now()).is_some(),
                "seed {seed}"
            );
            assert!(
                !lease.has_contact_after(cut + ms(10))
                    || network.view("node-1").members().len() == 1
            );
            assert_eq!(
                network.swim("node-0").lease().cut_off_since(network.now()),
                None
            );
        });
        let since = network.started().len();
        network.heal();
        network.run_for(ms(10_000), |_| {});
        assert_eq!(
            network.swim("node-1").lease().cut_off_since(network.now()),
            None
        );
        assert_eq!(allowed(&network, "node-1"), own);
        let restarted = network.started()[since..]
            .iter()
            .filter(|start| start.node.as_str() == "node-1");
        assert!(
            restarted.count() >= own.len(),
            "seed {seed}: it has claimed its keys again"
        );
    }
}

#[test]
fn the_crash_of_half_the_members_interrupts_none_of_the_others() {
    for seed in 0..10 {
        let mut network = cluster(seed, 12);
        let name = |index: u64| format!("node-{}", (index + seed) % 12);
        (0..6).for_each(|index| network.crash(&name(index)));
        network.run_for(ms(4000), |network| {
            for survivor in (6..12).map(name) {
                let lease = network.swim(&survivor).lease();
                let since = lease.cut_off_since(network.now());
                assert_eq!(since, None, "seed {seed}: {survivor}");
            }
        });
    }
}

#[test]
fn members_that_stay_silent_are_assumed_dead() {
    for (count, bound) in [(2, 60_000), (3, 900_000)] {
        let mut network = cluster(1, count);
        (1..count).for_each(|index| network.crash(&format!("node-{index}")));
        network.run_for(ms(3000), |_| {});
        let (lease, now) = (network.swim("node-0").lease(), network.now());
        assert!(lease.cut_off_since(now + ms(bound - 3000)).is_some());
        assert_eq!(lease.cut_off_since(now + ms(bound)), None);
    }
}

#[test]
fn a_node_that_returns_asks_for_the_keys_of_a_member_that_died_meanwhile() {
    for seed in 0..6 {
        let mut network = cluster(seed, 3);
        network.crash("node-0");
        network.run_for(ms(500), |_| {});
        network.pause("node-1");
        network.run_for(ms(25_000), |_| {});
        network.resume("node-1");
        network.run_for(ms(10_000), check_one_may_act);
        assert!(
            network.is_settled() && !allowed(&network, "node-1").is_empty(),
            "{}",
            network.describe()
        );
    }
}

fn view_of(names: &[&str]) -> Arc<View> {
    let mut members = Vec::new();
    for (port, name) in (1..).zip(names) {
        let node = Node {
            name: (*name).into(),
            address: ([192, 0, 2, 1], port).into(),
            incarnation: 1,
        };
        members.push(Member {
            phase: Phase::Active,
            ..Member::new(node)
        });
    }
    Arc::new(View::new(names.len() as u64, members))
}

#[test]
fn a_handed_state_beats_a_higher_version_only_if_it_is_preferred() {
    for (is_preferred, expected) in [(false, "old"), (true, "handed")] {
        let (now, both) = (Instant::now(), view_of(&["a", "b"]));
        let key = (0..)
            .find(|key| Rendezvous.owner(*key, &both) == Some(1))
            .unwrap();
        let [mut a, mut b] = ["a", "b"].map(|name| {
            Handover::new(
                name.into(),
                HandoverOptions::default(),
                Arc::new(Rendezvous),
            )
        });
        a.set_view(now, view_of(&["a"]));
        a.set_keys(now, [key]);
        a.set_view(now, both.clone());
        if is_preferred {
            a.prefer_handed_states();
            b.prefer_handed_states();
        }
        b.set_view(now, both);
        b.offer_state(
            now,
            key,
            "old".into(),
            Version {
                term: 50,
                sequence: 0,
            },
        );
        b.set_keys(now, [key]);
        while let Some((_, message)) = b.poll_message() {
            a.handle_message(now, &"b".into(), &message);
        }
        a.handle_stopped(now, key, Some("handed".into()));
        while let Some((_, message)) = a.poll_message() {
            b.handle_message(now, &"a".into(), &message);
        }
        assert_eq!(
            b.state(key),
            Some((
                Version {
                    term: 51,
                    sequence: 0
                },
                expected.into()
            ))
        );
    }
}

#[test]
fn members_do_not_believe_a_node_that_has_declared_them_down_while_it_was_cut_off() {
    for seed in 0..12 {
        let mut network = cluster(seed, 5);
        network.partition(&["node-1"]);
        // The node has just begun to declare the others down.
        network.run_until("it gives up", ms(30_000), |network| {
            network.view("node-1").members().len() < 5
        });
        network.heal();
        network.run_for(ms(20_000), |network| {
            for name in ["node-0", "node-2", "node-3", "node-4"] {
                let others = network
                    .view(name)
                    .members()
                    .iter()
                    .filter(|member| member.node.name.as_str() != "node-1");
                assert_eq!(others.count(), 4, "seed {seed}\n{}", network.describe());
            }
        });
        assert!(
            network.agrees() && network.is_settled(),
            "seed {seed}\n{}",
            network.describe()
        );
    }
}

#[test]
fn a_key_whose_next_owner_dies_before_it_claims_it_is_handed_to_the_one_after() {
    for seed in 0..6 {
        let mut network = cluster(seed, 4);
        let (own, since) = (allowed(&network, "node-1"), network.started().len());
        network.crash("node-0");
        network.set_phase("node-1", Phase::Leaving);
        network.run_for(ms(10_000), check_one_may_act);
        assert_eq!(allowed(&network, "node-1"), []);
        for start in network.started()[since..]
            .iter()
            .filter(|start| own.contains(&start.key))
        {
            assert!(
                matches!(start.origin, Origin::Handed { .. }),
                "seed {seed}: {start:?}"
            );
        }
    }
}

#[test]
fn a_node_that_has_no_copy_of_a_dead_owner_asks_all_members() {
    let (now, stale, current) = (
        Instant::now(),
        view_of(&["a", "b", "dead"]),
        view_of(&["a", "b"]),
    );
    let is_dead_then_b = |key: &Key| {
        Rendezvous.owner(*key, &stale) == Some(2) && Rendezvous.owner(*key, &current) == Some(1)
    };
    let key = (0..).find(is_dead_then_b).unwrap();
    // The node has just started, and has heard of a member whose keys `a` has taken over long ago.
    let mut b = Handover::new("b".into(), HandoverOptions::default(), Arc::new(Rendezvous));
    b.set_view(now, stale);
    b.set_keys(now, [key]);
    b.set_view(now, current);
    assert_eq!(b.poll_event(), None);
    assert!(std::iter::from_fn(|| b.poll_message()).any(|(to, _)| to.as_str() == "a"));
}

#[test]
fn an_owner_goes_on_from_the_state_of_the_other_side_only_if_that_is_later() {
    for (theirs, expected) in [(4_u8, 5_u8), (5, 5), (6, 6)] {
        let (now, both) = (Instant::now(), view_of(&["a", "b"]));
        let key = (0..)
            .find(|key| Rendezvous.owner(*key, &both) == Some(1))
            .unwrap();
        let mut members = [("a", theirs), ("b", 5)].map(|(name, time)| {
            let options = HandoverOptions::default();
            let mut member = Handover::new(name.into(), options, Arc::new(Rendezvous));
            member.prefer_handed_states();
            member.prefer_later_states(|state| Some(state[0].into()));
            member.set_view(now, view_of(&[name]));
            member.set_keys(now, [key]);
            member.update_state(now, key, vec![time].into());
            member.set_view(now, both.clone());
            member
        });
        let mut stops = [0, 0];
        for _ in 0..5 {
            for (from, name) in ["a", "b"].into_iter().enumerate() {
                while let Some(event) = members[from].poll_event() {
                    if matches!(event, Event::Stop { .. }) {
                        stops[from] += 1;
                        members[from].handle_stopped(now, key, None);
                    }
                }
                while let Some((_, message)) = members[from].poll_message() {
                    members[1 - from].handle_message(now, &name.into(), &message);
                }
            }
        }
        assert_eq!(members[1].state(key).unwrap().1, vec![expected]);
        assert_eq!((members[1].acting(), stops), (1, [1, expected - 5]));
    }
}
