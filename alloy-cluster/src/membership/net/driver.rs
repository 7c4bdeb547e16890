//! [`Driver`]: the sockets and the clock around the membership protocol. The driver is one
//! future. It owns the tasks of the links, which end together with it.

mod checks;
mod joining;
mod leaving;
mod pauses;

use std::collections::{HashMap, HashSet};
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, sleep_until};

use self::checks::Checks;
use self::leaving::Leaving;
use self::pauses::Pauses;
use super::cluster::{ClusterConfig, Command};
use super::counters::Counters;
use super::link::{Incoming, Introduction, LinkEvent, Outgoing, Receiver, receive_all};
use super::link_seal::LinkKeys;
use super::place::{Lookup, Place};
use crate::lock::lock;
use crate::membership::event::ClusterEvent;
use crate::membership::net::Transport;
use crate::membership::wire::frame::{Frame, Hello};
use crate::membership::wire::installation::Installation;
use crate::membership::wire::packet::{PACKET_BYTES_MAX, cluster_hash};
use crate::membership::{Node, NodeName, Phase, Swim, View};

/// Largest number of incoming connections without a first valid frame. Further connections are
/// closed.
const STRANGERS_MAX: usize = 256;
/// Largest number of link events that wait for the driver.
const LINK_EVENTS_MAX: usize = 256;
/// Largest number of packets that are processed in a row before timers and commands get their turn.
const PACKETS_IN_A_ROW: usize = 64;

/// The parts from which a driver is built.
pub(crate) struct Parts {
    pub(crate) swim: Swim,
    pub(crate) places: Vec<Place>,
    pub(crate) transport: Box<dyn Transport>,
    pub(crate) listener: Option<TcpListener>,
    pub(crate) commands: mpsc::Receiver<Command>,
    pub(crate) incoming: mpsc::Sender<Incoming>,
    pub(crate) events: mpsc::Sender<ClusterEvent>,
    pub(crate) view: watch::Sender<Arc<View>>,
    pub(crate) counters: Arc<Counters>,
    pub(crate) has_checks: bool,
}

/// The future that runs a node. See [`bind`](crate::bind).
pub struct Driver {
    me: Node,
    swim: Swim,
    transport: Box<dyn Transport>,
    listener: Option<TcpListener>,
    commands: mpsc::Receiver<Command>,
    events: mpsc::Sender<ClusterEvent>,
    view: watch::Sender<Arc<View>>,
    counters: Arc<Counters>,
    hello: Hello,
    keys: LinkKeys,
    receiver: Receiver,
    link_events: mpsc::Receiver<LinkEvent>,
    tasks: JoinSet<()>,
    outgoing: HashMap<NodeName, (Outgoing, AbortHandle)>,
    strangers: HashMap<u64, AbortHandle>,
    peers: HashMap<NodeName, (u64, AbortHandle)>,
    next_link: u64,
    /// The places to join, each with its text in the configuration.
    join: Vec<(String, Place)>,
    lookup: Lookup,
    rejoin_interval: Duration,
    lookups: JoinSet<(String, io::Result<Vec<SocketAddr>>)>,
    unresolved: HashSet<String>,
    is_lonely_told: bool,
    started: Instant,
    join_timeout: Duration,
    /// The members that this node knew before its restart. This node waits for them for `isolation_patience`.
    hint: Vec<(NodeName, SocketAddr)>,
    isolation_patience: Duration,
    /// The places to join, except those whose last lookup has found no other address than that of this node.
    expected: HashSet<String>,
    /// The callers that wait until this node has joined and becomes active.
    waiting: Vec<oneshot::Sender<()>>,
    leaving: Option<Leaving>,
    pauses: Pauses,
    checks: Checks,
    /// False if the caller has its own transport, which may have no streams, and after the node has withdrawn.
    has_checks: bool,
}

impl std::fmt::Debug for Driver {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Driver")
            .field("view", &self.swim.view())
            .finish_non_exhaustive()
    }
}

impl Driver {
    pub(crate) fn new(config: ClusterConfig, parts: Parts) -> Self {
        let Parts {
            swim,
            places,
            transport,
            listener,
            commands,
            incoming,
            events,
            view,
            counters,
            has_checks,
        } = parts;
        let cluster = cluster_hash(&config.name);
        let name = config.node.name.clone();
        let hello = Hello {
            key_id: 0,
            cluster,
            incarnation: config.node.incarnation,
            name: name.clone(),
        };
        let keys = LinkKeys::new(config.keys);
        let (link_sender, link_events) = mpsc::channel(LINK_EVENTS_MAX);
        let receiver = Receiver {
            me: name,
            incarnation: config.node.incarnation,
            cluster,
            installation: None,
            keys: keys.clone(),
            driver: link_sender,
            caller: incoming,
            counters: counters.clone(),
        };
        let driver = Driver {
            me: config.node.clone(),
            swim,
            transport,
            listener,
            commands,
            events,
            view,
            counters,
            hello,
            keys,
            receiver,
            link_events,
            tasks: JoinSet::new(),
            outgoing: HashMap::new(),
            strangers: HashMap::new(),
            peers: HashMap::new(),
            next_link: 0,
            expected: config.join.iter().cloned().collect(),
            join: config.join.into_iter().zip(places).collect(),
            lookup: Lookup {
                port: config.node.address.port(),
                dns_server: config.dns_server,
            },
            rejoin_interval: config.rejoin_interval,
            lookups: JoinSet::new(),
            unresolved: HashSet::new(),
            is_lonely_told: false,
            started: Instant::now(),
            join_timeout: config.join_timeout,
            hint: config.hint.members().to_vec(),
            isolation_patience: config.timing.isolation_patience,
            waiting: Vec::new(),
            leaving: None,
            pauses: Pauses::default(),
            checks: Checks::new(Instant::now()),
            has_checks,
        };
        driver.publish_lookups();
        driver
    }

    /// Refuses the nodes for whose [version](crate::Member::version) the function returns true, and reports them as a problem.
    pub fn refuse_older_programs(&mut self, is_too_old: fn(&str) -> bool) {
        self.swim.refuse_older_programs(is_too_old);
    }

    /// Refuses the nodes of other installations, although their cluster has the same name. Nodes that name no installation
    /// are accepted, so a rolling update can add or remove it.
    #[doc(hidden)]
    pub fn set_installation(&mut self, name: &str) {
        self.swim.set_installation(name);
        self.receiver.installation = Some(Installation::new(name));
    }

    /// Runs the node until it has left or all handles are dropped. If the future is dropped, the
    /// node stops without telling the other members.
    pub async fn run(self) {
        self.run_boxed().await;
    }

    /// The box keeps the driver from being compiled again in each crate that awaits it.
    #[inline(never)]
    fn run_boxed(self) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        Box::pin(self.run_until_left())
    }

    async fn run_until_left(mut self) {
        let mut buffer = vec![0; PACKET_BYTES_MAX + 1];
        let mut rejoin_at = Instant::now();
        self.started = rejoin_at;
        self.drain().await;
        while !self.may_leave() {
            self.follow_pulse().await;
            let ready_at = (!self.waiting.is_empty()).then(|| self.started + self.patience());
            let leave_at = self.leaving.as_ref().map(|leaving| leaving.until);
            let check_at = self.has_checks.then_some(self.checks.at);
            let deadlines = [self.swim.poll_deadline(), ready_at, leave_at, check_at];
            let due = deadlines
                .into_iter()
                .flatten()
                .fold(rejoin_at, Instant::min);
            tokio::select! {
                // Packets come first: after a stall, answers that have already arrived must be
                // processed before their timers.
                biased;
                received = self.transport.receive(&mut buffer) => {
                    self.take_packets(received, &mut buffer).await;
                }
                Some(event) = self.link_events.recv() => self.handle_link_event(event),
                command = self.commands.recv(), if self.leaving.is_none() => match command {
                    Some(command) => self.handle_command(command).await,
                    None => return,
                },
                accepted = accept(self.listener.as_ref()) => match accepted {
                    Ok(stream) => self.receive_link(stream),
                    // The process has probably reached its limit of open files. Without a pause,
                    // this loop would use all of the CPU.
                    Err(_) => sleep(Duration::from_millis(10)).await,
                },
                Some(Ok((address, found))) = self.lookups.join_next() => self.handle_lookup(address, found),
                Some(_ended) = self.tasks.join_next() => self.forget_ended_links(),
                Some(Ok(checked)) = self.checks.running.join_next() => self.handle_checked(checked),
                () = sleep_until(due.into()) => {
                    let now = Instant::now();
                    if now >= rejoin_at {
                        self.look_up();
                        rejoin_at = now + self.rejoin_pause();
                    }
                    self.swim.handle_timeout(now);
                    if self.has_checks && now >= self.checks.at {
                        self.check_others(now);
                    }
                }
            }
            self.drain().await;
        }
        self.say_goodbye().await;
        if let Some(leaving) = self.leaving {
            // The caller may have stopped waiting.
            let _gone = leaving.done.send(());
        }
    }

    /// Processes one packet and the packets that wait behind it, before anything else gets its
    /// turn.
    async fn take_packets(&mut self, received: io::Result<(usize, SocketAddr)>, buffer: &mut [u8]) {
        let mut received = Some(received);
        for _ in 0..PACKETS_IN_A_ROW {
            match received.take() {
                Some(Ok((len, from))) => self.handle_packet(from, &buffer[..len]),
                // Some systems report an unreachable peer here. The error does not concern other
                // packets.
                Some(Err(_)) => self.count_failed_packet(),
                None => break,
            }
            self.send_packets().await;
            tokio::select! {
                biased;
                more = self.transport.receive(buffer) => received = Some(more),
                () = std::future::ready(()) => {}
            }
        }
        if let Some(Ok((len, from))) = received {
            self.handle_packet(from, &buffer[..len]);
        }
    }

    fn handle_packet(&mut self, from: SocketAddr, packet: &[u8]) {
        self.counters
            .packet_bytes_received
            .fetch_add(packet.len() as u64, Ordering::Relaxed);
        let now = Instant::now();
        if let Some(caller) = self.swim.take_packet(now, from, packet)
            && self.may_be_of_own_cluster(caller.address)
        {
            self.swim.greet(now, &caller);
        }
    }

    async fn handle_command(&mut self, command: Command) {
        match command {
            Command::SetPhase(Phase::Active, done) => self.waiting.push(done),
            Command::SetPhase(phase, done) => {
                // A newer phase replaces the request to become active, so those callers no longer
                // wait.
                self.waiting.clear();
                self.swim.set_phase(Instant::now(), phase);
                self.publish_view();
                let _gone = done.send(());
            }
            Command::SetMetadata(metadata, done) => {
                let _was_checked = self.swim.set_metadata(Instant::now(), &metadata);
                self.publish_view();
                let _gone = done.send(());
            }
            Command::Send {
                to,
                channel,
                payload,
            } => {
                self.push_frame(&to, Frame::Message { channel, payload });
            }
            Command::Accept(stream) => self.receive_link(stream),
            Command::SetKeyRing(keys, done) => {
                self.keys.replace(keys.clone());
                self.swim.set_key_ring(keys);
                let _gone = done.send(());
            }
            Command::Leave(done) => self.leave(done),
        }
    }

    fn handle_link_event(&mut self, event: LinkEvent) {
        match event {
            LinkEvent::Opened { link, hello } => {
                let Some(task) = self.strangers.remove(&link) else {
                    return;
                };
                if let Some((_, older)) = self.peers.insert(hello.name, (link, task)) {
                    older.abort();
                }
            }
            LinkEvent::State { from, payload } => {
                self.swim.handle_message(Instant::now(), &from, &payload)
            }
            LinkEvent::Asked { question, answer } => self.answer_check(&question, answer),
        }
    }

    fn receive_link(&mut self, stream: TcpStream) {
        if self.strangers.len() >= STRANGERS_MAX {
            self.counters.links_refused.fetch_add(1, Ordering::Relaxed);
            return;
        }
        self.next_link += 1;
        let task = self
            .tasks
            .spawn(receive_all(stream, self.next_link, self.receiver.clone()));
        self.strangers.insert(self.next_link, task);
    }

    fn forget_ended_links(&mut self) {
        self.strangers.retain(|_, task| !task.is_finished());
        self.peers.retain(|_, (_, task)| !task.is_finished());
    }

    /// Queues a frame for a member, and creates the queue if necessary.
    fn push_frame(&mut self, to: &NodeName, frame: Frame) {
        let is_queued = match self.swim.view().member(to).map(|member| &member.node) {
            Some(node) if *to != self.receiver.me && self.leaving.is_none() => {
                let is_open = self
                    .outgoing
                    .get(to)
                    .is_some_and(|(queue, _)| queue.recipient == *node);
                if !is_open {
                    let introduction = Introduction {
                        hello: self.hello.clone(),
                        installation: self.receiver.installation,
                        recipient: node.clone(),
                    };
                    let (queue, task) =
                        Outgoing::new(introduction, self.keys.clone(), self.counters.clone());
                    let task = self.tasks.spawn(task);
                    if let Some((_, older)) = self.outgoing.insert(to.clone(), (queue, task)) {
                        older.abort();
                    }
                }
                self.outgoing
                    .get(to)
                    .is_some_and(|(queue, _)| queue.push(frame))
            }
            _ => false,
        };
        if !is_queued {
            self.counters.frames_dropped.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Processes all output of the membership protocol.
    async fn drain(&mut self) {
        self.activate();
        *lock(&self.counters.lease) = Some(self.swim.lease());
        self.send_packets().await;
        // This comes first, so that no message goes to a link that is then closed.
        self.publish_view();
        if self.swim.stats().rejoins > lock(&self.counters.swim).rejoins {
            // The members have closed their ends. This node may not have received that, and would write into dead connections.
            self.outgoing
                .drain()
                .for_each(|(_, (_, task))| task.abort());
        }
        while let Some((to, payload)) = self.swim.poll_message() {
            self.push_frame(&to, Frame::State(payload));
        }
        while let Some(event) = self.swim.poll_event() {
            let solved = self.checks.follow(Instant::now(), &event);
            if matches!(
                event,
                ClusterEvent::Problem(_) | ClusterEvent::ForeignCluster(_)
            ) {
                self.publish_problems();
            }
            if let ClusterEvent::NameTaken(other) = &event {
                self.counters.namesake.get_or_init(|| other.clone());
                // A withdrawn node hears no packets by its own choice. Checks would report them as blocked.
                self.has_checks = false;
                self.checks.end();
                self.publish_problems();
            }
            self.tell(event);
            self.report(solved);
        }
        *lock(&self.counters.swim) = self.swim.stats();
        *lock(&self.counters.refused) = self.swim.refused();
    }

    async fn send_packets(&mut self) {
        while let Some((to, packet)) = self.swim.poll_packet() {
            if self.transport.send(to, &packet).await.is_err() {
                self.count_failed_packet();
            }
        }
    }

    fn count_failed_packet(&self) {
        self.counters.packets_failed.fetch_add(1, Ordering::Relaxed);
    }

    fn tell(&self, event: ClusterEvent) {
        #[cfg(feature = "tracing")]
        event.trace();
        // Events are for human readers. If nobody reads them, the driver does not wait.
        let _full_or_closed = self.events.try_send(event);
    }

    /// Publishes the view if it is new, and closes the links of members that are no longer in it. After an interruption
    /// it closes all outgoing links.
    fn publish_view(&mut self) {
        let view = self.swim.view().clone();
        if self.view.borrow().epoch() == view.epoch() {
            return;
        }
        let before = self.view.borrow().clone();
        self.pauses.handle_view(Instant::now(), &before, &view);
        // TCP doubles its pauses while a node is cut off. An old connection would stay silent for as long again.
        let is_interrupted = view.interruptions > before.interruptions;
        self.outgoing.retain(|name, (queue, task)| {
            let member = view.member(name).map(|member| &member.node);
            let stays = member == Some(&queue.recipient) && !is_interrupted;
            if !stays {
                task.abort();
            }
            stays
        });
        self.peers.retain(|name, (_, task)| {
            // A link that a peer opened before it became a member stays open. The link of a member
            // that has left is closed.
            let is_gone = before.member(name).is_some() && view.member(name).is_none();
            if is_gone {
                task.abort();
            }
            !is_gone
        });
        self.view.send_replace(view);
    }
}

async fn accept(listener: Option<&TcpListener>) -> io::Result<TcpStream> {
    match listener {
        Some(listener) => listener.accept().await.map(|(stream, _)| stream),
        None => std::future::pending().await,
    }
}
