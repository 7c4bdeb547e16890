//! Loans: a key that its owner cannot work on is lent to another node and comes back later. Two
//! nodes never act on it together, and no state is lost.

use std::time::Duration;

use alloy_cluster::handovers::{Activity, Origin};
use alloy_cluster::testing::{Network, NetworkOptions};
use alloy_cluster::{Key, NodeName, Rank, Rendezvous, Sharder};

const KEY: Key = 0;

/// Returns a cluster with one key, and its nodes in the order of their rank. The first one owns the key.
fn cluster<const COUNT: usize>() -> (Network, [String; COUNT]) {
    let mut network = Network::new(NetworkOptions::healthy(1), 1);
    (0..COUNT).for_each(|index| network.start(&format!("node-{index}")));
    network.run_until("settled", Duration::from_secs(30), |network| {
        network.agrees() && network.is_settled()
    });
    settle(&mut network);
    let view = network.view("node-0");
    let mut rank = Rank::new();
    Rendezvous.rank(KEY, view, COUNT, &mut rank);
    let names = std::array::from_fn(|place| view.members()[rank[place]].node.name.to_string());
    (network, names)
}

fn settle(network: &mut Network) {
    network.run_for(Duration::from_secs(5), |network| {
        let actors = network.actors();
        assert!(actors.values().all(|names| names.len() <= 1), "{actors:?}");
    });
}

/// Reports that a node cannot work on the key, and returns the node that it asks.
fn cannot(network: &mut Network, name: &str, attempt: usize) -> Option<String> {
    let asked = network.with_handover(name, |handover, now| {
        handover.report_unable(now, KEY, attempt)
    });
    settle(network);
    asked.map(|name| name.to_string())
}

fn can(network: &mut Network, name: &str) -> bool {
    let is_moved = network.with_handover(name, |handover, now| handover.report_able(now, KEY));
    settle(network);
    is_moved
}

fn is_asked(network: &mut Network, name: &str) -> bool {
    network.with_handover(name, |handover, _| handover.poll_asked()) == Some(KEY)
}

fn actor(network: &Network) -> String {
    network.actors()[&KEY][0].to_string()
}

#[track_caller]
fn assert_handed(network: &Network, from: &str, to: &str) {
    assert_eq!(actor(network), to);
    let start = network.started().last().expect("the key has started");
    assert_eq!(start.origin, Origin::Handed { from: from.into() });
    assert!(start.count > 0, "the state is lost");
}

#[test]
fn a_key_is_lent_with_its_state_and_taken_back_with_it() {
    let (mut network, [owner, second, third]) = cluster();
    assert_eq!(cannot(&mut network, &owner, 0), Some(second.clone()));
    assert_eq!(actor(&network), owner, "the other has not tried yet");
    assert!(is_asked(&mut network, &second) && !is_asked(&mut network, &third));
    assert!(can(&mut network, &second));
    assert_handed(&network, &owner, &second);
    assert_eq!(Vec::from_iter(network.handover(&owner).lent()), [KEY]);
    let status = network.handover(&second).status(KEY).expect("it is known");
    assert_eq!(status.activity, Activity::Acting);
    assert_eq!(status.stands_in_for, Some(NodeName::from(owner.as_str())));
    let stats = [&owner, &second, &third].map(|name| network.handover(name).stats(network.now()));
    let loans = stats.map(|stats| (stats.lent, stats.borrowed));
    assert_eq!(loans, [(1, 0), (0, 1), (0, 0)]);

    assert!(can(&mut network, &owner));
    assert_handed(&network, &second, &owner);
    assert_eq!(network.handover(&owner).lent().count(), 0);
    assert!(!can(&mut network, &second), "it was asked once");
}

#[test]
fn a_key_that_nobody_can_work_on_stays_and_each_is_asked_in_turn() {
    let (mut network, [owner, second, third]) = cluster();
    let starts = network.started().len();
    for (attempt, asked) in [&second, &third, &second].into_iter().enumerate() {
        assert_eq!(cannot(&mut network, &owner, attempt).as_ref(), Some(asked));
        assert!(is_asked(&mut network, asked));
    }
    // Only the last node that was asked may take the key. The answer of an earlier one comes too
    // late.
    assert!(can(&mut network, &third));
    assert_eq!((actor(&network), network.started().len()), (owner, starts));
}

#[test]
fn a_borrower_gives_back_a_key_that_it_cannot_work_on_either() {
    let (mut network, [owner, _, third]) = cluster();
    cannot(&mut network, &owner, 1);
    assert!(can(&mut network, &third));
    assert_handed(&network, &owner, &third);
    assert_eq!(cannot(&mut network, &third, 0), None);
    assert_handed(&network, &third, &owner);
}

#[test]
fn the_owner_goes_on_with_the_copy_of_a_borrower_that_dies() {
    let (mut network, [owner, second, _]) = cluster();
    cannot(&mut network, &owner, 0);
    can(&mut network, &second);
    let lent_at = network.started().last().expect("it has started").count;
    network.crash(&second);
    settle(&mut network);
    assert_eq!(actor(&network), owner);
    assert!(network.started().last().expect("it has started").count > lent_at);
}

#[test]
fn a_borrower_that_is_next_in_rank_goes_on_as_the_owner() {
    let (mut network, [owner, second, _]) = cluster();
    cannot(&mut network, &owner, 0);
    can(&mut network, &second);
    let starts = network.started().len();
    network.crash(&owner);
    settle(&mut network);
    let status = network.handover(&second).status(KEY).expect("it is known");
    assert_eq!(status.stands_in_for, None);
    assert_eq!((actor(&network), network.started().len()), (second, starts));
}

#[test]
fn an_owner_that_is_alone_keeps_its_key() {
    let (mut network, [owner]) = cluster();
    assert_eq!(cannot(&mut network, &owner, 3), None);
    assert_eq!(actor(&network), owner);
}
