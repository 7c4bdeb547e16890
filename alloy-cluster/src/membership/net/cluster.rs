//! [`Cluster`], the handle to a running node, and [`bind`], which creates it.

use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use bytes::Bytes;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot, watch};

use super::address::advertised_ip;
use super::counters::{Counters, Stats, Traffic};
use super::driver::{Driver, Parts};
use super::link::Incoming;
use super::place::{Lookup, Place};
use super::udp::Udp;
use crate::error::Error;
use crate::lock::lock;
use crate::membership::event::ClusterEvent;
use crate::membership::net::Transport;
use crate::membership::swim::check_metadata;
use crate::membership::wire::seal::KeyRing;
use crate::membership::{
    Hint, Lease, Member, Membership, Node, NodeName, PeerProblem, Phase, Refused, Swim, SwimConfig,
    Timing, View,
};
use crate::pipeline::worker::Workers;
use crate::sharding::{Key, Rendezvous, Sharder};

/// Largest number of calls that wait for the driver. Messages beyond this limit are dropped and
/// counted.
const COMMANDS_MAX: usize = 8192;
/// Largest number of peers' messages that wait for the caller. The peers have to wait while the
/// queue is full.
const INCOMING_MAX: usize = 1024;
/// Largest number of events that wait for the caller. New events are dropped while the queue is
/// full.
const EVENTS_MAX: usize = 1024;
/// Number of attempts to find a port that is free for both UDP and TCP, if the configured port is
/// 0.
const PORT_ATTEMPTS: usize = 16;

/// Configuration of this node and of the ways to find its cluster. It gains no fields; new
/// options are methods of [`ClusterBuilder`](crate::network::ClusterBuilder).
#[derive(Debug, Clone)]
pub struct ClusterConfig {
    /// The cluster's name, 1 to 255 bytes. Nodes of a cluster with another name are refused.
    pub name: String,
    /// This node. The other members use its address. Port 0 is replaced by the port that was bound.
    /// An unspecified IP address is replaced by the one that this machine uses to reach the first
    /// address in `join`. If there is none or it cannot be resolved, it is replaced by the machine's
    /// own address, and [`bind`] returns [`Error::Advertise`] if the machine has several.
    pub node: Node,
    /// The failure domain, at most 64 bytes. Empty means unknown.
    pub zone: String,
    /// This node's share of the keys, in hundredths: 100 is one share. Must not be 0.
    pub weight: u16,
    /// The human-readable version of the program, at most 32 bytes. Default: empty.
    pub version: String,
    /// Small data for the callers on the other members, at most 512 bytes.
    /// [`Membership::set_metadata`] changes it later.
    pub metadata: Vec<u8>,
    /// The first phase of this node. Default: joining.
    pub phase: Phase,
    /// The places where members are found. Each text has one of these forms:
    ///
    /// - `10.0.0.7:7946` or `[fd00::7]:7946`: an address. Without a port, this node's own port is used.
    /// - `alloy-cluster:7946`: all A and AAAA records of the name, as the system resolves it. If there are none, the
    ///   name is looked up like `dnssrv+`.
    /// - `dns+alloy-cluster:7946`: only the A and AAAA records of the name.
    /// - `dnssrv+_gossip._udp.alloy` (feature `dns`): the targets of the name's SRV records, each at its record's port.
    /// - `file+/etc/alloy/members`: a file with one of the forms above in each line. `#` begins a comment.
    ///
    /// If the list is empty or contains only this node's own address, the node waits alone until
    /// another node joins it.
    pub join: Vec<String>,
    /// The DNS server for SRV records, such as Consul at 127.0.0.1:8600. Default `None`: the
    /// servers in `/etc/resolv.conf`.
    pub dns_server: Option<SocketAddr>,
    /// Interval at which the names in `join` are looked up again and new addresses are contacted.
    /// Default 15 s. The interval is one second as long as no member is found.
    pub rejoin_interval: Duration,
    /// Longest time that this node waits for a member in `join` to send its state. After that the
    /// node becomes active anyway. Default 3 s. Without this wait, the node would work on keys of
    /// members that it has not seen yet.
    pub join_timeout: Duration,
    /// The times of the failure detector. Default [`Timing::lan`].
    pub timing: Timing,
    /// The members that this node saw before its last stop. They are contacted, too. If none of
    /// them answers, the node waits for [`Timing::isolation_patience`] instead of `join_timeout`
    /// before it becomes active, unless `join` leads only to itself. Default: no members.
    pub hint: Hint,
    /// The keys that encrypt packets and streams. Default `None`: the traffic is not encrypted, and
    /// one event reports this.
    pub keys: Option<KeyRing>,
}

impl ClusterConfig {
    /// Returns the configuration of a node with the defaults and an empty `join`.
    pub fn new(name: impl Into<String>, node: Node) -> Self {
        ClusterConfig {
            name: name.into(),
            node,
            zone: String::new(),
            weight: 100,
            version: String::new(),
            metadata: Vec::new(),
            phase: Phase::Joining,
            join: Vec::new(),
            dns_server: None,
            rejoin_interval: Duration::from_secs(15),
            join_timeout: Duration::from_secs(3),
            timing: Timing::default(),
            hint: Hint::default(),
            keys: None,
        }
    }
}

/// The way in which this node accepts the TCP links of its peers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LinkListen {
    /// The node listens for TCP on the address and port of the datagrams.
    Own,
    /// The caller listens on that port, together with other services. It passes each stream that
    /// begins with [`LINK_MAGIC`](crate::network::LINK_MAGIC) to [`Cluster::accept`].
    Shared,
}

/// Binds a node, as [`Cluster::builder`] does. Returns the handle and the driver, which the caller has to run.
///
/// Nothing happens until [`Driver::run`] is polled. A node that finds no member within
/// `join_timeout` forms a cluster of one: it owns all keys once it is active, and shares them when
/// other members join. `set_phase(Active)` returns after that wait.
pub async fn bind(
    mut config: ClusterConfig,
    listen: SocketAddr,
    links: LinkListen,
) -> Result<(Cluster, Driver), Error> {
    let places = places(&config)?;
    let (udp, listener) = bind_sockets(listen, links).await?;
    let bound = udp.local_address();
    if config.node.address.port() == 0 {
        config.node.address.set_port(bound.port());
    }
    if config.node.address.ip().is_unspecified() {
        let ip = match bound.ip() {
            ip if ip.is_unspecified() => {
                let lookup = Lookup {
                    port: bound.port(),
                    dns_server: config.dns_server,
                };
                advertised_ip(ip, places.first(), lookup).await?
            }
            ip => ip,
        };
        config.node.address.set_ip(ip);
    }
    assemble(config, places, Box::new(udp), listener, true)
}

/// Creates a node like [`bind`], but over the caller's own transport. Links of peers arrive through
/// [`Cluster::accept`].
pub fn bind_with(
    config: ClusterConfig,
    transport: Box<dyn Transport>,
) -> Result<(Cluster, Driver), Error> {
    let places = places(&config)?;
    assemble(config, places, transport, None, false)
}

fn places(config: &ClusterConfig) -> Result<Vec<Place>, Error> {
    let place = |text: &String| {
        Place::parse(text).map_err(|reason| Error::Join {
            text: text.clone(),
            reason,
        })
    };
    config.join.iter().map(place).collect()
}

async fn bind_sockets(
    address: SocketAddr,
    links: LinkListen,
) -> Result<(Udp, Option<TcpListener>), Error> {
    let mut udp = bind_udp(address).await?;
    if links == LinkListen::Shared {
        return Ok((udp, None));
    }
    for _ in 0..PORT_ATTEMPTS {
        match TcpListener::bind(udp.local_address()).await {
            Ok(listener) => return Ok((udp, Some(listener))),
            Err(source) if address.port() != 0 => return Err(Error::Bind { address, source }),
            Err(_taken) => udp = bind_udp(address).await?,
        }
    }
    let source = std::io::ErrorKind::AddrInUse.into();
    Err(Error::Bind {
        address: udp.local_address(),
        source,
    })
}

async fn bind_udp(address: SocketAddr) -> Result<Udp, Error> {
    Udp::bind(address)
        .await
        .map_err(|source| Error::Bind { address, source })
}

fn assemble(
    config: ClusterConfig,
    places: Vec<Place>,
    transport: Box<dyn Transport>,
    listener: Option<TcpListener>,
    has_checks: bool,
) -> Result<(Cluster, Driver), Error> {
    let me = Member {
        node: config.node.clone(),
        phase: config.phase,
        zone: config.zone.as_str().into(),
        weight: config.weight,
        version: config.version.as_str().into(),
        metadata: config.metadata.as_slice().into(),
    };
    // The seed decides which member this node probes first. It should differ between nodes and
    // between starts.
    let seed =
        std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), config.node.incarnation);
    let swim = SwimConfig {
        cluster: config.name.clone(),
        me,
        timing: config.timing.clone(),
        seed,
        keys: config.keys.clone(),
    };
    let swim = Swim::new(Instant::now(), swim)?;
    let (commands, command_queue) = mpsc::channel(COMMANDS_MAX);
    let (incoming, incoming_queue) = mpsc::channel(INCOMING_MAX);
    let (events, event_queue) = mpsc::channel(EVENTS_MAX);
    let (view, views) = watch::channel(swim.view().clone());
    let counters = Arc::new(Counters {
        lease: Mutex::new(Some(swim.lease())),
        ..Counters::default()
    });
    let cluster = Cluster {
        me: config.node.clone(),
        views,
        commands,
        incoming: Arc::new(Mutex::new(Some(incoming_queue))),
        events: Arc::new(Mutex::new(Some(event_queue))),
        event_sender: events.downgrade(),
        counters: counters.clone(),
        workers: Arc::default(),
    };
    let parts = Parts {
        swim,
        places,
        transport,
        listener,
        commands: command_queue,
        incoming,
        events,
        view,
        counters,
        has_checks,
    };
    Ok((cluster, Driver::new(config, parts)))
}

pub(crate) enum Command {
    SetPhase(Phase, oneshot::Sender<()>),
    SetMetadata(Vec<u8>, oneshot::Sender<()>),
    Leave(oneshot::Sender<()>),
    Send {
        to: NodeName,
        channel: String,
        payload: Bytes,
    },
    Accept(TcpStream),
    SetKeyRing(Option<KeyRing>, oneshot::Sender<()>),
}

/// The handle to a running node. It is cheap to clone, and all clones refer to the same node.
#[derive(Clone)]
pub struct Cluster {
    me: Node,
    views: watch::Receiver<Arc<View>>,
    commands: mpsc::Sender<Command>,
    incoming: Arc<Mutex<Option<mpsc::Receiver<Incoming>>>>,
    events: Arc<Mutex<Option<mpsc::Receiver<ClusterEvent>>>>,
    /// The sender is weak, so that the queue of events ends with the driver.
    event_sender: mpsc::WeakSender<ClusterEvent>,
    counters: Arc<Counters>,
    pub(crate) workers: Arc<Workers>,
}

impl std::fmt::Debug for Cluster {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Cluster")
            .field("node", &self.me)
            .finish_non_exhaustive()
    }
}

impl Cluster {
    /// Returns this node, with the address that the other members use.
    pub fn node(&self) -> &Node {
        &self.me
    }

    /// Sends a message to the [`incoming`](Cluster::incoming) queue of a member. Messages to one
    /// member keep their order.
    ///
    /// This function never waits. A message is dropped and counted if the receiver is not a member,
    /// if its queue is full (1,024 messages or 64 MiB), or if the message is longer than 32 MiB. A
    /// message can also be lost together with its connection, so the caller has to repeat important
    /// messages. The channel's name has at most 255 bytes.
    pub fn send(&self, to: &NodeName, channel: &str, payload: Bytes) {
        let command = Command::Send {
            to: to.clone(),
            channel: channel.to_owned(),
            payload,
        };
        if channel.len() > 255 || self.commands.try_send(command).is_err() {
            self.counters.frames_dropped.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns the queue of messages from the peers, or `None` if it was taken before. A caller
    /// that takes the queue but does not read it blocks its peers.
    pub fn incoming(&self) -> Option<mpsc::Receiver<Incoming>> {
        lock(&self.incoming).take()
    }

    /// Returns the queue of cluster events, which are meant for logs, or `None` if it was taken
    /// before.
    pub fn events(&self) -> Option<mpsc::Receiver<ClusterEvent>> {
        lock(&self.events).take()
    }

    /// Takes the queue of [events](Cluster::events), and returns a future that calls `handle` for each of them until the
    /// node has ended. The future ends at once if the queue was taken before.
    pub fn for_each_event<F: FnMut(ClusterEvent)>(
        &self,
        mut handle: F,
    ) -> impl Future<Output = ()> + use<F> {
        let events = self.events();
        async move {
            let Some(mut events) = events else { return };
            while let Some(event) = events.recv().await {
                handle(event);
            }
        }
    }

    /// Takes over a stream that begins with [`LINK_MAGIC`](crate::network::LINK_MAGIC). The caller must have
    /// peeked at these bytes without consuming them.
    pub async fn accept(&self, stream: TcpStream) {
        // Sending fails only after the driver has ended. The stream is then closed, as it should
        // be.
        let _ended = self.commands.send(Command::Accept(stream)).await;
    }

    /// Replaces the keys for encryption while the node runs, and returns once the new keys are in use. [`KeyRing`]
    /// describes how a cluster changes its keys without interruption.
    pub async fn set_key_ring(&self, keys: Option<KeyRing>) {
        self.ask(|done| Command::SetKeyRing(keys, done)).await;
    }

    /// Waits until the cluster has at least `wanted` members, this node included, but at most for
    /// `patience`. If the cluster is still smaller then, the current view is returned as the error,
    /// and [`ClusterEvent::TooSmall`] reports it. The caller decides what to do in that case.
    pub async fn wait_for_size(
        &self,
        wanted: usize,
        patience: Duration,
    ) -> Result<Arc<View>, Arc<View>> {
        let mut views = self.views.clone();
        let is_enough = |view: &Arc<View>| view.members().len() >= wanted;
        if let Ok(Ok(view)) = tokio::time::timeout(patience, views.wait_for(is_enough)).await {
            return Ok(view.clone());
        }
        let view = self.view();
        self.tell(ClusterEvent::TooSmall {
            members: view.members().len(),
            wanted,
        });
        Err(view)
    }

    /// Returns true if the key belongs to this member in its current view. The first call makes the member active, and waits
    /// for the others as long as [`ClusterConfig::join_timeout`]. The [`Driver`] has to run meanwhile.
    ///
    /// The owner is that of [`Rendezvous`]. [`OwnedKeys`](crate::OwnedKeys) takes any sharder, and reports the changes.
    /// While the views differ, two members or none can own a key. A [`Worker`](crate::Worker) starts a key only when its last
    /// owner has stopped.
    pub async fn owns(&self, key: Key) -> bool {
        if self
            .view()
            .member(self.me())
            .is_some_and(|me| me.phase == Phase::Joining)
        {
            self.set_phase(Phase::Active).await;
        }
        let view = self.view();
        Rendezvous
            .owner(key, &view)
            .is_some_and(|owner| view.index_of(self.me()) == Some(owner))
    }

    /// Returns the node's current lease, for [`Handover::may_act`](crate::Handover::may_act).
    pub fn lease(&self) -> Lease {
        let mut lease = lock(&self.counters.lease)
            .clone()
            .expect("it is set when the node is created");
        if let Some(pulse) = self.counters.pulse.get() {
            lease.resumed = lease.resumed.max(pulse.stalled_until(Instant::now()));
        }
        lease
    }

    /// Returns true if [`ClusterConfig::join`] leads to an address of another node, or has a name that is not
    /// resolved. A node that is alone although this is true may have started before its cluster.
    pub fn expects_members(&self) -> bool {
        self.counters.has_candidates.load(Ordering::Relaxed)
    }

    /// Returns true if the last lookup of a name in [`ClusterConfig::join`] has failed.
    #[doc(hidden)]
    pub fn has_unresolved_names(&self) -> bool {
        self.counters.has_unresolved.load(Ordering::Relaxed)
    }

    /// Returns each place in [`ClusterConfig::join`] with the reason why its last try has led to no member. The list is
    /// empty while this node has other members.
    pub fn join_errors(&self) -> Vec<(String, String)> {
        if self.view().members().len() > 1 {
            return Vec::new();
        }
        lock(&self.counters.join_errors)
            .clone()
            .into_iter()
            .collect()
    }

    /// Returns the node's counters.
    pub fn stats(&self) -> Stats {
        self.counters.stats()
    }

    /// Returns the traffic between this node and the others.
    pub fn traffic(&self) -> Traffic {
        self.counters.traffic()
    }

    /// Returns the numbers of refused messages, by reason.
    pub fn refused(&self) -> Refused {
        *lock(&self.counters.refused)
    }

    /// Returns the current problems between this node and others that a person has to correct.
    ///
    /// Nodes that belong to other clusters are listed for two minutes after their last packet. The connections to the
    /// other members are checked one after the other, every 10 s, if the node was created by [`bind`]. The list includes
    /// members whose [workers](crate::Worker) have another sharder or other options.
    pub fn problems(&self) -> Vec<PeerProblem> {
        let mut problems = lock(&self.counters.problems).clone();
        for problem in self.workers.problems() {
            if !problems.contains(&problem) {
                problems.push(problem);
            }
        }
        problems
    }

    /// Returns the nodes that this node has tried to reach in the last two minutes, and that have refused its packets.
    #[doc(hidden)]
    pub fn refused_by(&self) -> Vec<std::net::SocketAddr> {
        lock(&self.counters.refused_by).clone()
    }

    /// Returns the largest difference between the clocks of other members and this node's, in milliseconds. It is
    /// positive if the other clock is ahead, and 0 as long as no member has told its time.
    pub fn clock_offset_ms(&self) -> i64 {
        self.counters.clock_offset_ms.load(Ordering::Relaxed)
    }

    /// Adds an event to the queue, unless that is full or the driver has ended.
    pub(crate) fn tell(&self, event: ClusterEvent) {
        #[cfg(feature = "tracing")]
        event.trace();
        if let Some(events) = self.event_sender.upgrade() {
            let _full_or_closed = events.try_send(event);
        }
    }

    /// Sets the phase of an active node to leaving, without waiting for the driver.
    pub(crate) fn begin_leaving(&self) {
        if self
            .view()
            .member(self.me())
            .is_some_and(|me| me.phase == Phase::Active)
        {
            let _full_or_ended = self
                .commands
                .try_send(Command::SetPhase(Phase::Leaving, oneshot::channel().0));
        }
    }

    /// Returns the newer process that runs under this node's name, if this node has withdrawn.
    pub(crate) fn namesake(&self) -> Option<&Node> {
        self.counters.namesake.get()
    }

    /// Waits until the driver has ended or was dropped.
    pub(crate) async fn driver_gone(&self) {
        self.commands.closed().await;
    }

    /// Sends a command and waits until it is acknowledged. Returns at once if the driver has ended.
    async fn ask(&self, command: impl FnOnce(oneshot::Sender<()>) -> Command) {
        let (done, wait) = oneshot::channel();
        if self.commands.send(command(done)).await.is_ok() {
            let _done_or_ended = wait.await;
        }
    }
}

#[async_trait]
impl Membership for Cluster {
    fn me(&self) -> &NodeName {
        &self.me.name
    }

    fn view(&self) -> Arc<View> {
        self.views.borrow().clone()
    }

    async fn changed(&self, seen: u64) -> Arc<View> {
        let mut views = self.views.clone();
        if let Ok(view) = views.wait_for(|view| view.epoch() != seen).await {
            return view.clone();
        }
        // The driver has ended, so the view never changes again.
        std::future::pending().await
    }

    async fn set_phase(&self, phase: Phase) {
        self.ask(|done| Command::SetPhase(phase, done)).await;
    }

    async fn set_metadata(&self, metadata: &[u8]) -> Result<(), Error> {
        check_metadata(metadata)?;
        self.ask(|done| Command::SetMetadata(metadata.to_vec(), done))
            .await;
        Ok(())
    }

    async fn leave(&self) {
        self.ask(Command::Leave).await;
    }
}
