//! Zones of keys: a key runs in its zone while a member there lives, and all members agree on whether zones count.

use std::sync::Arc;

use alloy_cluster::Key;
use alloy_cluster::testing::{Network, NetworkOptions};

use crate::balance::{IN_TIME, SECOND, busiest, run_exactly};

const KEYS: Key = 120;
const MEMBERS: [&str; 5] = ["a-0", "a-1", "b-0", "b-1", "c-0"];

/// A quarter of the keys has no zone.
fn zone(key: Key) -> &'static str {
    ["a", "b", "c", ""][key as usize % 4]
}

fn zones() -> impl Iterator<Item = (Key, Arc<str>)> {
    (0..KEYS).map(|key| (key, zone(key).into()))
}

fn settled(prepare: impl FnOnce(&mut Network)) -> Network {
    let mut network = Network::new(NetworkOptions::healthy(1), KEYS);
    network.work_every(SECOND);
    network.set_zones(zones());
    prepare(&mut network);
    MEMBERS
        .iter()
        .for_each(|name| network.start_in(name, &name[..1]));
    network.run_for(5 * SECOND, |_| {});
    network
}

/// Returns the number of keys that run outside their zones. Each key has to run on one member.
fn outside(network: &Network) -> usize {
    assert!(network.is_settled(), "{}", network.describe());
    network
        .actors()
        .iter()
        .filter(|(key, actors)| !actors[0].as_str().starts_with(zone(**key)))
        .count()
}

#[test]
fn a_key_leaves_its_zone_only_with_the_last_member_there() {
    let mut network = settled(|_| {});
    assert_eq!(outside(&network), 0);
    for status in network.handover("a-0").statuses() {
        let [owner, successor] =
            [status.owner, status.successor].map(|name| name.expect("there are five"));
        assert_ne!(
            owner.as_str()[..1],
            successor.as_str()[..1],
            "the copy is in another zone"
        );
    }
    for (dead, expected) in [("a-0", 0), ("a-1", 30)] {
        network.crash(dead);
        network.run_for(3 * SECOND, |_| {});
        assert_eq!(outside(&network), expected);
    }
    network.start_in("a-2", "a");
    run_exactly(&mut network, 5 * SECOND);
    assert_eq!(outside(&network), 0);
}

#[test]
fn a_member_that_cannot_work_leaves_its_keys_to_its_zone() {
    let mut network = settled(|_| {});
    for _ in 0..6 {
        network.with_handover("a-0", |handover, now| handover.report_failure(now));
        run_exactly(&mut network, SECOND);
    }
    assert_eq!(
        (network.handover("a-0").acting(), outside(&network)),
        (0, 0)
    );
}

#[test]
fn the_load_is_balanced_within_the_zones() {
    // The keys without a zone can even out the zones, and the large keys of zone a have to be split.
    let cost = |key: Key| match zone(key) {
        "a" if key < 16 => 10.0,
        "" => 3.0,
        _ => 1.0,
    };
    let mut network = settled(|network| network.set_costs(cost));
    assert!(busiest(&network, cost) > 1.10);
    run_exactly(&mut network, IN_TIME);
    assert!(busiest(&network, cost) <= 1.10 && outside(&network) == 0);
}

#[test]
fn an_overloaded_zone_keeps_its_keys_and_is_calm() {
    let cost = |key: Key| if zone(key) == "a" { 10.0 } else { 1.0 };
    let mut network = settled(|network| network.set_costs(cost));
    run_exactly(&mut network, IN_TIME);
    assert!(busiest(&network, cost) <= 1.10 * 150.0 / 78.0 && outside(&network) == 0);
    assert_eq!(run_exactly(&mut network, 300 * SECOND), 0);
}

#[test]
fn zones_wait_for_a_member_that_has_none_or_others() {
    let prepare: [fn(&mut Network); 2] = [
        |network| network.set_zones([]),
        |network| network.set_zones((0..KEYS).map(|key| (key, zone(key + 1).into()))),
    ];
    for prepare in prepare {
        let mut network = settled(|_| {});
        prepare(&mut network);
        network.start_in("c-1", "c");
        run_exactly(&mut network, 20 * SECOND);
        assert!(outside(&network) > 30 && network.handover("a-0").placement(0).is_zone_ignored);

        network.set_zones(zones());
        network.start_in("c-1", "c");
        network.run_for(10 * SECOND, |_| {});
        assert_eq!(outside(&network), 0);
    }
}

#[test]
fn a_key_follows_a_change_of_its_zone() {
    let mut network = settled(|_| {});
    for name in MEMBERS {
        let zones = zones().map(|(key, zone)| (key, if key == 0 { "c".into() } else { zone }));
        network.with_handover(name, |handover, now| handover.set_zones(now, zones));
        assert!(run_exactly(&mut network, SECOND) <= 1);
    }
    assert_eq!(network.actors()[&0], ["c-0".into()]);
    assert_eq!(run_exactly(&mut network, 30 * SECOND), 0);
}
