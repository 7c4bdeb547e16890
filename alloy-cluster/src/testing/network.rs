//! [`Network`]: many nodes with latency, loss, partitions, pauses and crashes, in one thread, in virtual time, from
//! a seed.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::clock::Clock;
use super::options::NetworkOptions;
use super::shared_views::SharedViews;
use super::simulated::{Delivery, Simulated};
use super::worker::{CostOf, STEP, Started, Worker};
use crate::handover::{Handover, HandoverOptions, StepLimits};
use crate::membership::swim::Everybody;
use crate::membership::wire::seal::KeyRing;
use crate::membership::wire::versions::Versions;
use crate::membership::{ClusterEvent, Member, Node, NodeName, Phase, Swim, SwimConfig, View};
use crate::sharding::balance::Balancer;
use crate::sharding::{Key, Rendezvous, Sharder};
use crate::timers::Timers;

/// Time that a new node waits for an answer before it becomes active.
const JOIN_TIMEOUT: Duration = Duration::from_secs(3);

/// Interval at which a node contacts addresses from its list. In the simulation, this list has all nodes.
pub(super) const REJOIN_INTERVAL: Duration = Duration::from_secs(5);
/// Number of addresses that a node takes from that list each time.
const ADDRESSES_MAX: usize = 16;

/// A simulated cluster. Each node has a [`Swim`], a [`Handover`], and a worker that counts for every key on which
/// it acts.
pub struct Network {
    pub(super) options: NetworkOptions,
    pub(super) now: Instant,
    pub(super) rng: StdRng,
    pub(super) nodes: BTreeMap<NodeName, Simulated>,
    pub(super) by_address: HashMap<SocketAddr, NodeName>,
    /// The addresses of all running nodes, in any order.
    addresses: Vec<SocketAddr>,
    pub(super) views: SharedViews,
    pub(super) travelling: Timers<Delivery>,
    /// The times at which nodes have to be checked. Outdated entries have no effect.
    pub(super) wakes: Timers<NodeName>,
    pub(super) last_message: HashMap<(NodeName, NodeName), Instant>,
    pub(super) cut: HashSet<(NodeName, NodeName)>,
    pub(super) slow: BTreeMap<NodeName, Duration>,
    pub(super) started: Vec<Started>,
    pub(super) newest: BTreeMap<Key, u64>,
    pub(super) state_bytes: u64,
    pub(super) bytes_sent: u64,
    pub(super) cost: Option<CostOf>,
    step: Duration,
    keys: Vec<Key>,
    zones: Vec<(Key, Arc<str>)>,
    weight: u16,
    /// The versions of the protocol that new nodes speak, and their sharder.
    speaks: Versions,
    sharder: Arc<dyn Sharder>,
    limits: StepLimits,
    answers_leaders: bool,
    next_port: u32,
}

impl std::fmt::Debug for Network {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Network")
            .field("nodes", &self.nodes.keys())
            .finish_non_exhaustive()
    }
}

impl Network {
    /// Creates a network without nodes. All nodes will know the keys from 0 to `keys`, exclusive.
    pub fn new(options: NetworkOptions, keys: Key) -> Self {
        let rng = StdRng::seed_from_u64(options.seed);
        Network {
            options,
            now: Instant::now(),
            rng,
            nodes: BTreeMap::new(),
            by_address: HashMap::new(),
            addresses: Vec::new(),
            views: SharedViews::default(),
            travelling: Timers::new(),
            wakes: Timers::new(),
            last_message: HashMap::new(),
            cut: HashSet::new(),
            slow: BTreeMap::new(),
            started: Vec::new(),
            newest: BTreeMap::new(),
            state_bytes: 0,
            bytes_sent: 0,
            cost: None,
            step: STEP,
            zones: Vec::new(),
            weight: 100,
            keys: (0..keys).collect(),
            speaks: Versions::SPOKEN,
            sharder: Arc::new(Rendezvous),
            limits: StepLimits::default(),
            answers_leaders: false,
            next_port: 1,
        }
    }

    /// Returns the virtual time.
    pub fn now(&self) -> Instant {
        self.now
    }

    /// Makes all nodes that are started from now on speak these versions of the protocol, as older or newer programs do.
    pub fn speak(&mut self, versions: RangeInclusive<u8>) {
        self.speaks = Versions {
            lowest: *versions.start(),
            highest: *versions.end(),
        };
    }

    /// Makes all nodes that are started from now on work in steps with these limits.
    #[doc(hidden)]
    pub fn limit_steps(&mut self, limits: StepLimits) {
        self.limits = limits;
    }

    /// Makes all nodes that are started from now on tell a leader when they can take over, as workers do.
    pub fn answer_leaders(&mut self) {
        self.answers_leaders = true;
    }

    /// Makes all nodes that are started from now on use this sharder.
    pub fn shard_by(&mut self, sharder: Arc<dyn Sharder>) {
        self.sharder = sharder;
    }

    /// Makes all nodes that are started from now on work on their keys at this interval, instead of every 50 ms.
    pub fn work_every(&mut self, interval: Duration) {
        self.step = interval;
    }

    /// Sets the cost of one step of work on a key. All nodes that are started from now on have a [`Balancer`].
    pub fn set_costs(&mut self, cost: impl FnMut(Key) -> f64 + Send + Sync + 'static) {
        self.cost = Some(Box::new(cost));
    }

    /// Gives the keys these zones on all nodes that are started from now on.
    pub fn set_zones(&mut self, zones: impl IntoIterator<Item = (Key, Arc<str>)>) {
        self.zones = zones.into_iter().collect();
    }

    /// Gives all nodes that are started from now on this [weight](Member::weight).
    pub fn set_weight(&mut self, weight: u16) {
        self.weight = weight;
    }

    /// Returns a node's balancer, if the keys had [costs](Network::set_costs) when it was started.
    pub fn balancer(&mut self, name: &str) -> Option<&mut Balancer> {
        self.nodes.get_mut(&NodeName::from(name))?.balancer.as_mut()
    }

    /// Starts a node at a new address and joins it to the running nodes. The node becomes active once it has
    /// joined, or after 3 s without an answer. If the name is already running, this is a crash and a restart.
    pub fn start(&mut self, name: &str) {
        self.start_in(name, "");
    }

    /// Starts a node like [`start`](Network::start), but in a zone.
    pub fn start_in(&mut self, name: &str, zone: &str) {
        let name = NodeName::from(name);
        self.insert(&name, zone, Phase::Joining);
        self.rejoin(&name);
    }

    /// Starts nodes as a cluster that has been running for a long time. All nodes are active and have just
    /// exchanged their full state. No events are reported for this.
    pub fn start_together(&mut self, names: &[String]) {
        for name in names {
            self.insert(&name.as_str().into(), "", Phase::Active);
        }
        let everybody = Everybody::of(self.nodes.values().map(|node| &node.swim));
        for name in self.names() {
            if let Some(node) = self.nodes.get_mut(&name) {
                node.alone_until = None;
                node.swim
                    .handle_everybody(node.clock.local(self.now), &everybody);
            }
            self.drain(&name);
            if let Some(node) = self.nodes.get_mut(&name) {
                node.events = Vec::new();
            }
        }
    }

    fn insert(&mut self, name: &NodeName, zone: &str, phase: Phase) {
        self.crash(name.as_str());
        let [_, high, middle, low] = self.next_port.to_be_bytes();
        let address = SocketAddr::from(([10, high, middle, low], 7946));
        let incarnation = u64::from(self.next_port);
        self.next_port += 1;
        let skew = i64::from(self.options.clock_skew);
        let clock = Clock::new(self.now, self.rng.random_range(-skew..=skew));
        let node = Node {
            name: name.clone(),
            address,
            incarnation,
        };
        let me = Member {
            zone: zone.into(),
            phase,
            weight: self.weight,
            ..Member::new(node)
        };
        let config = SwimConfig {
            cluster: "simulated".into(),
            me,
            timing: self.options.timing.clone(),
            seed: self.rng.random(),
            keys: self.options.keys.clone(),
        };
        let swim =
            Swim::speaking(self.now, config, self.speaks).expect("the names of tests are short");
        let mut handover = Handover::new(
            name.clone(),
            HandoverOptions::default(),
            self.sharder.clone(),
        );
        handover.limit_steps(self.limits);
        if self.answers_leaders {
            handover.answer_leaders();
        }
        handover.set_keys_and_zones(
            self.now,
            self.keys.iter().copied(),
            self.zones.iter().cloned(),
        );
        let alone_until = Some(if self.nodes.is_empty() {
            self.now
        } else {
            self.now + JOIN_TIMEOUT
        });
        let node = Simulated {
            swim,
            handover,
            balancer: self
                .cost
                .is_some()
                .then(|| Balancer::new(self.now, name.clone())),
            worker: (!self.keys.is_empty()).then(|| Worker::new(name.clone(), self.now, self.step)),
            address,
            incarnation,
            clock,
            paused: None,
            epoch: 0,
            shared_epoch: 0,
            events: Vec::new(),
            alone_until,
            rejoin_at: self.now + REJOIN_INTERVAL,
            wake_at: None,
            last_packet: Bytes::new(),
        };
        self.by_address.insert(address, name.clone());
        self.addresses.push(address);
        self.nodes.insert(name.clone(), node);
    }

    /// Makes a node contact the running nodes, as if it had found them in a list of addresses. If there are more
    /// than 16, 16 are chosen at random.
    pub fn rejoin(&mut self, name: &NodeName) {
        let count = self.nodes.len();
        let addresses: Vec<_> = if count <= ADDRESSES_MAX {
            self.nodes.values().map(|node| node.address).collect()
        } else {
            (0..ADDRESSES_MAX)
                .map(|_| self.addresses[self.rng.random_range(0..count)])
                .collect()
        };
        let now = self.now;
        if let Some(node) = self.nodes.get_mut(name) {
            node.swim.handle_join(node.clock.local(now), &addresses);
        }
        self.drain(name);
    }

    /// Announces a new phase of a node.
    pub fn set_phase(&mut self, name: &str, phase: Phase) {
        let name = NodeName::from(name);
        let now = self.now;
        if let Some(node) = self.nodes.get_mut(&name) {
            node.alone_until = None;
            node.swim.set_phase(node.clock.local(now), phase);
        }
        self.drain(&name);
    }

    /// Announces new metadata of a node.
    pub fn set_metadata(&mut self, name: &str, metadata: &[u8]) {
        let name = NodeName::from(name);
        let now = self.now;
        if let Some(node) = self.nodes.get_mut(&name) {
            node.swim
                .set_metadata(node.clock.local(now), metadata)
                .expect("it is short");
        }
        self.drain(&name);
    }

    /// Calls a node's handover, with the node's time, as the program around it would.
    pub fn with_handover<T>(
        &mut self,
        name: &str,
        call: impl FnOnce(&mut Handover, Instant) -> T,
    ) -> T {
        let name = NodeName::from(name);
        let node = self.nodes.get_mut(&name).expect("the node runs");
        let result = call(&mut node.handover, node.clock.local(self.now));
        self.drain(&name);
        result
    }

    /// Starts a node like [`start`](Network::start), but first lets the caller prepare its handover.
    pub fn start_with(&mut self, name: &str, prepare: impl FnOnce(&mut Handover, Instant)) {
        let name = NodeName::from(name);
        self.insert(&name, "", Phase::Joining);
        let node = self.nodes.get_mut(&name).expect("it was just inserted");
        prepare(&mut node.handover, self.now);
        self.rejoin(&name);
    }

    /// Stops a node without notifying the others.
    pub fn crash(&mut self, name: &str) {
        if let Some(node) = self.nodes.remove(&NodeName::from(name)) {
            self.by_address.remove(&node.address);
            self.addresses.retain(|address| *address != node.address);
        }
    }

    /// Makes a node announce that it leaves, and then stops it.
    pub fn leave(&mut self, name: &str) {
        let name = NodeName::from(name);
        let now = self.now;
        if let Some(node) = self.nodes.get_mut(&name) {
            node.swim.handle_leave(node.clock.local(now));
        }
        self.drain(&name);
        self.crash(name.as_str());
    }

    /// Pauses a node. Everything that arrives waits.
    pub fn pause(&mut self, name: &str) {
        if let Some(node) = self.nodes.get_mut(&NodeName::from(name)) {
            node.paused.get_or_insert_default();
        }
    }

    /// Resumes a paused node.
    pub fn resume(&mut self, name: &str) {
        let waiting = self
            .nodes
            .get_mut(&NodeName::from(name))
            .and_then(|node| node.paused.take());
        for delivery in waiting.into_iter().flatten() {
            self.deliver(delivery);
        }
        self.drain(&NodeName::from(name));
    }

    /// Makes a node slow: everything that arrives there takes up to `at_most` longer.
    pub fn slow(&mut self, name: &str, at_most: Duration) {
        self.slow.insert(name.into(), at_most);
    }

    /// Blocks all traffic from one node to another. The opposite direction stays open.
    pub fn cut(&mut self, from: &str, to: &str) {
        self.cut.insert((from.into(), to.into()));
    }

    /// Changes the number of lost packets per 1,000.
    pub fn set_lost_packets(&mut self, lost: u32) {
        self.options.lost_packets = lost;
    }

    /// Changes the keys of one node.
    pub fn set_keys(&mut self, name: &str, keys: Option<KeyRing>) {
        if let Some(node) = self.nodes.get_mut(&NodeName::from(name)) {
            node.swim.set_key_ring(keys);
        }
    }

    /// Blocks all traffic between the nodes of one side and all others.
    pub fn partition(&mut self, side: &[&str]) {
        let side: BTreeSet<NodeName> = side.iter().map(|name| NodeName::from(*name)).collect();
        let (near, far): (Vec<_>, Vec<_>) = self
            .nodes
            .keys()
            .cloned()
            .partition(|name| side.contains(name));
        for one in &near {
            for other in &far {
                self.cut.insert((one.clone(), other.clone()));
                self.cut.insert((other.clone(), one.clone()));
            }
        }
    }

    /// Ends all faults: all traffic passes without loss or disturbance, and paused nodes resume.
    pub fn heal(&mut self) {
        self.cut.clear();
        self.slow.clear();
        self.options.lost_packets = 0;
        self.options.doubled_packets = 0;
        self.options.disturbed_messages = 0;
        let names: Vec<NodeName> = self.nodes.keys().cloned().collect();
        for name in names {
            self.resume(name.as_str());
        }
    }

    /// Delivers bytes to a node from an address that belongs to no node.
    pub fn inject(&mut self, name: &str, bytes: &[u8]) {
        let name = NodeName::from(name);
        let now = self.now;
        if let Some(node) = self.nodes.get_mut(&name) {
            node.swim.handle_packet(
                node.clock.local(now),
                SocketAddr::from(([10, 9, 9, 9], 9)),
                bytes,
            );
        }
        self.drain(&name);
    }

    /// Returns the packet that a node received last.
    pub fn last_packet_to(&self, name: &str) -> Option<&Bytes> {
        self.nodes
            .get(&NodeName::from(name))
            .map(|node| &node.last_packet)
    }

    /// Runs for a duration, and calls `check` after every step.
    pub fn run_for(&mut self, duration: Duration, mut check: impl FnMut(&Network)) {
        let end = self.now + duration;
        while self.step(end) {
            check(self);
        }
        self.now = end;
    }

    /// Runs until `is_so` returns true, and returns the time that this took. Panics with the state of all nodes if
    /// it takes longer than `within`.
    pub fn run_until(
        &mut self,
        what: &str,
        within: Duration,
        is_so: impl Fn(&Network) -> bool,
    ) -> Duration {
        let (begin, end) = (self.now, self.now + within);
        while !is_so(self) {
            if !self.step(end) {
                panic!(
                    "seed {}: not within {within:?}: {what}\n{}",
                    self.options.seed,
                    self.describe()
                );
            }
        }
        self.now - begin
    }

    /// Returns the names of the running nodes.
    pub fn names(&self) -> Vec<NodeName> {
        self.nodes.keys().cloned().collect()
    }

    /// Returns a node's view.
    pub fn view(&self, name: &str) -> &Arc<View> {
        self.nodes[&NodeName::from(name)].swim.view()
    }

    /// Returns a node's membership protocol.
    pub fn swim(&self, name: &str) -> &Swim {
        &self.nodes[&NodeName::from(name)].swim
    }

    /// Returns a node's handover.
    pub fn handover(&self, name: &str) -> &Handover {
        &self.nodes[&NodeName::from(name)].handover
    }

    /// Returns the events that a node reported.
    pub fn events(&self, name: &str) -> &[ClusterEvent] {
        &self.nodes[&NodeName::from(name)].events
    }

    /// Returns the traffic of all running nodes since their start: datagrams, their bytes, and the bytes of full
    /// states.
    pub fn traffic(&self) -> (u64, u64, u64) {
        let stats = self.nodes.values().map(|node| node.swim.stats());
        let (packets, bytes) = stats.fold((0, 0), |(packets, bytes), stats| {
            (packets + stats.packets_sent, bytes + stats.bytes_sent)
        });
        (packets, bytes, self.state_bytes)
    }

    /// Returns the bytes of all datagrams and messages so far, including those of nodes that have stopped.
    pub fn bytes_sent(&self) -> u64 {
        self.bytes_sent
    }

    /// Returns every start of a key so far, in order.
    pub fn started(&self) -> &[Started] {
        &self.started
    }

    /// Returns the highest count that any node wrote for the key.
    pub fn newest(&self, key: Key) -> u64 {
        self.newest.get(&key).copied().unwrap_or(0)
    }

    /// Returns true if all running nodes see exactly the running nodes, with the same attributes.
    pub fn agrees(&self) -> bool {
        let mut digests = self.nodes.values().map(|node| node.swim.view().digest());
        let first = digests.next();
        let counts = self
            .nodes
            .values()
            .all(|node| node.swim.view().members().len() == self.nodes.len());
        counts && digests.all(|digest| Some(digest) == first)
    }

    /// Returns the nodes that act on each key, that is, have started it and have not finished stopping it.
    pub fn actors(&self) -> BTreeMap<Key, Vec<NodeName>> {
        let mut actors: BTreeMap<Key, Vec<NodeName>> =
            self.keys.iter().map(|key| (*key, vec![])).collect();
        for (name, node) in &self.nodes {
            for key in node.worker.iter().flat_map(Worker::keys) {
                actors.entry(key).or_default().push(name.clone());
            }
        }
        actors
    }

    /// Returns true if exactly one node acts on every key, this node is the owner, and it does not have to claim the key again.
    pub fn is_settled(&self) -> bool {
        self.actors()
            .iter()
            .all(|(key, actors)| match actors.as_slice() {
                [one] => {
                    let Simulated { swim, handover, .. } = &self.nodes[one];
                    let status = handover
                        .status(*key)
                        .filter(|_| !handover.is_in_doubt(*key));
                    // A node that is cut off claims its keys again when it hears the members in its view.
                    let is_cut_off =
                        swim.view().members().len() > 2 && swim.lease().cut_off.is_some();
                    !is_cut_off && status.is_some_and(|status| status.owner.as_ref() == Some(one))
                }
                _ => false,
            })
    }

    /// Returns true if a node has given up a key, and the new owner has not confirmed the state yet.
    #[doc(hidden)]
    pub fn is_handing_over(&self) -> bool {
        let mut handovers = self.nodes.values().map(|node| &node.handover);
        handovers.any(|handover| handover.keys_left() > handover.stats(self.now).acting)
    }

    /// Returns the state of all nodes, for the message of a failed test.
    pub fn describe(&self) -> String {
        let mut text = String::new();
        for (name, node) in &self.nodes {
            let members: Vec<_> = node
                .swim
                .view()
                .members()
                .iter()
                .map(|m| format!("{}:{}", m.node.name, m.phase.as_str()))
                .collect();
            text += &format!(
                "{name}: {members:?} {:?}\n  {:?}\n",
                node.swim.stats(),
                node.handover.stats(self.now)
            );
        }
        for (key, actors) in self
            .actors()
            .iter()
            .filter(|(_, actors)| actors.len() != 1)
            .take(3)
        {
            text += &format!("key {key}: {actors:?}\n");
            for (name, node) in &self.nodes {
                text += &format!("  {name}: {:?}\n", node.handover.status(*key));
            }
        }
        text
    }
}
