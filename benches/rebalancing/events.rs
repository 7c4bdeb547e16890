//! The changes of the members, for the model, run on the real membership protocol. All methods get the same views, times and bytes.

use std::sync::Arc;
use std::time::Duration;

use alloy_cluster::testing::{Network, NetworkOptions};
use alloy_cluster::{Phase, View};

use super::name;

/// The events, in the order in which they happen to one cluster.
pub(crate) const EVENTS: [&str; 4] = ["join", "crash", "rolling restart", "leave"];
/// A rolling restart is measured on its first members: on three, or on one in a large cluster, where each step takes seconds
/// to compute.
pub(crate) const RESTARTS: usize = 3;
const LARGE: usize = 1_000;

/// One change of the members.
pub(crate) struct Step {
    pub(crate) view: Arc<View>,
    /// The time until all members have the view, and the bytes that they send meanwhile.
    pub(crate) time: Duration,
    pub(crate) bytes: u64,
}

/// The first view, and the steps of each event.
pub(crate) struct Script {
    pub(crate) first: Arc<View>,
    pub(crate) events: [Vec<Step>; 4],
}

impl Script {
    pub(crate) fn new(members: usize) -> Script {
        let mut network = Network::new(NetworkOptions::healthy(1), 0);
        network.start_together(&Vec::from_iter((0..members).map(name)));
        let first = network.view(&name(0)).clone();
        let join = vec![step(&mut network, |network| network.start(&name(members)))];
        let crash = vec![step(&mut network, |network| network.crash(&name(0)))];
        let mut restart = Vec::new();
        for member in (1..=if members < LARGE { RESTARTS } else { 1 }).map(name) {
            restart.push(step(&mut network, |network| network.leave(&member)));
            restart.push(step(&mut network, |network| network.start(&member)));
        }
        let leave = vec![step(&mut network, |network| network.leave(&name(1)))];
        Script {
            first,
            events: [join, crash, restart, leave],
        }
    }

    /// Returns all views in their order.
    pub(crate) fn views(&self) -> impl Iterator<Item = &Arc<View>> {
        std::iter::once(&self.first).chain(self.events.iter().flatten().map(|step| &step.view))
    }
}

fn step(network: &mut Network, change: impl FnOnce(&mut Network)) -> Step {
    let (begin, bytes) = (network.now(), network.bytes_sent());
    change(network);
    let witness = network.names().remove(0);
    let view = |network: &Network| network.view(witness.as_str()).clone();
    run_until(network, |network| {
        network.agrees()
            && view(network)
                .members()
                .iter()
                .all(|member| member.phase == Phase::Active)
    });
    Step {
        view: view(network),
        time: network.now() - begin,
        bytes: network.bytes_sent() - bytes,
    }
}

/// Checks the condition every 50 ms of virtual time, because a check looks at all members.
fn run_until(network: &mut Network, is_done: impl Fn(&Network) -> bool) {
    let deadline = network.now() + Duration::from_secs(60);
    while !is_done(network) {
        assert!(
            network.now() < deadline,
            "the cluster has not settled within a minute"
        );
        network.run_for(Duration::from_millis(50), |_| ());
    }
}
