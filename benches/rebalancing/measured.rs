//! Clusters in which all protocols run on the simulated network: membership, handover and balancer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use alloy_cluster::testing::{Network, NetworkOptions};
use alloy_cluster::{Key, NodeName, Phase, Ring};

use super::events::RESTARTS;
use super::model::{Method, RING_WEIGHT};
use super::outcome::{Outcome, fewest_moves};
use super::{WATCHED, name};

/// The interval at which each key changes its state, which is then copied to another member.
const WORK_INTERVAL: Duration = Duration::from_secs(4);
/// The interval at which a condition is checked, because a check looks at all keys.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
const SETTLING_MAX: Duration = Duration::from_secs(120);

/// A simulated cluster, and the moves of the current event.
struct Measured<'a> {
    network: Network,
    costs: &'a [f64],
    /// The time for which the cluster runs on after an event, so that the balancers can move keys.
    watched: Duration,
    created: Instant,
    moves: Moves,
}

/// The moves since the beginning of an event.
struct Moves {
    owners: BTreeMap<Key, NodeName>,
    /// The number of starts of keys that have been looked at.
    seen: usize,
    began: Instant,
    bytes_before: u64,
    outcome: Outcome,
}

/// Returns the outcome of each event.
pub(crate) fn run(method: Method, members: usize, costs: &[f64]) -> Vec<Outcome> {
    let mut cluster = Measured::start(method, members, costs);
    let join = cluster.measure(|cluster| cluster.join(&name(members)));
    let crash = cluster.measure(|cluster| cluster.step(|network| network.crash(&name(0))));
    let restart = cluster.measure(|cluster| {
        for member in (1..=RESTARTS).map(name) {
            cluster.leave(&member);
            cluster.join(&member);
        }
    });
    let leave = cluster.measure(|cluster| cluster.leave(&name(1)));
    vec![join, crash, restart, leave]
}

impl<'a> Measured<'a> {
    fn start(method: Method, members: usize, costs: &'a [f64]) -> Self {
        let mut network = Network::new(NetworkOptions::healthy(1), costs.len() as Key);
        network.work_every(WORK_INTERVAL);
        let mut watched = Duration::ZERO;
        match method {
            Method::Rendezvous => {}
            Method::RendezvousWithLoad => {
                let costs = costs.to_vec();
                network.set_costs(move |key| costs[key as usize]);
                watched = WATCHED;
            }
            Method::Ring => {
                network.shard_by(Arc::new(Ring::new()));
                network.set_weight(RING_WEIGHT);
            }
            Method::Modulo => unreachable!("modulo breaks the contract of a sharder"),
        }
        let created = network.now();
        network.start_together(&Vec::from_iter((0..members).map(name)));
        let moves = Moves {
            owners: BTreeMap::new(),
            seen: 0,
            began: created,
            bytes_before: 0,
            outcome: Outcome::default(),
        };
        let mut cluster = Measured {
            network,
            costs,
            watched,
            created,
            moves,
        };
        cluster.settle();
        cluster.run_for(watched);
        cluster
    }

    fn measure(&mut self, event: impl FnOnce(&mut Self)) -> Outcome {
        // The members copy their states in bursts. Each event begins after one, so that all methods see the same.
        let intervals = (self.network.now() - self.created).as_secs() / WORK_INTERVAL.as_secs() + 1;
        let begin = self.created + WORK_INTERVAL * intervals as u32 + Duration::from_millis(500);
        self.run_for(begin - self.network.now());
        self.moves.began = self.network.now();
        self.moves.bytes_before = self.network.bytes_sent();
        self.moves.outcome = Outcome::default();
        event(self);
        self.run_for(self.watched);
        self.settle();
        Outcome {
            busiest: self.busiest(),
            ..self.moves.outcome
        }
    }

    fn join(&mut self, name: &str) {
        self.step(|network| network.start(name));
    }

    /// The member hands over its keys, and then leaves.
    fn leave(&mut self, name: &str) {
        self.network.set_phase(name, Phase::Leaving);
        self.settle();
        self.step(|network| network.leave(name));
    }

    /// Changes the number of members, and waits until the keys have followed.
    fn step(&mut self, change: impl FnOnce(&mut Network)) {
        let before = self.network.names().len();
        change(&mut self.network);
        let after = self.network.names().len();
        self.moves.outcome.fewest += fewest_moves(self.costs.len(), before, after);
        self.settle();
    }

    /// Runs until all members agree, none is joining, and each key runs on its owner alone.
    fn settle(&mut self) {
        let is_settled = |network: &Network| {
            let view = network.view(network.names()[0].as_str());
            let mut members = view.members().iter();
            network.agrees()
                && members.all(|member| member.phase != Phase::Joining)
                && network.is_settled()
        };
        let deadline = self.network.now() + SETTLING_MAX;
        while !is_settled(&self.network) {
            assert!(self.network.now() < deadline, "the cluster has not settled");
            self.run_for(CHECK_INTERVAL);
        }
    }

    fn run_for(&mut self, duration: Duration) {
        let moves = &mut self.moves;
        self.network
            .run_for(duration, |network| moves.count(network));
    }

    fn busiest(&self) -> f64 {
        let mut loads: BTreeMap<&NodeName, f64> = BTreeMap::new();
        for (key, owner) in &self.moves.owners {
            *loads.entry(owner).or_default() += self.costs[*key as usize];
        }
        let mean = self.costs.iter().sum::<f64>() / self.network.names().len() as f64;
        loads.into_values().fold(0.0, f64::max) / mean
    }
}

impl Moves {
    /// Counts the keys that have started on another member since the last call.
    fn count(&mut self, network: &Network) {
        for started in &network.started()[self.seen..] {
            let before = self.owners.insert(started.key, started.node.clone());
            if before.as_ref() != Some(&started.node) {
                self.outcome.moved += 1;
                self.outcome.time = started.at - self.began;
                self.outcome.bytes = network.bytes_sent() - self.bytes_before;
            }
        }
        self.seen = network.started().len();
    }
}
