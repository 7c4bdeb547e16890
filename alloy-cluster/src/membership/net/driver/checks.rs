//! Checks of the connections to other nodes, which find faults that the protocol alone cannot tell from a dead node: a
//! port that is open for only one of TCP and UDP, and a clock that is off.
//!
//! Every 10 s a node asks the next member over a connection of its own. It also asks nodes whose packets do not arrive:
//! members that were declared down, and the addresses to join while it is alone. A question to a member concerns no other
//! process that has its address by now.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant, UNIX_EPOCH};

use tokio::sync::oneshot;
use tokio::task::JoinSet;

use super::Driver;
use crate::lock::lock;
use crate::membership::net::findings::Findings;
use crate::membership::net::link::ask;
use crate::membership::wire::check::Check;
use crate::membership::{ClusterEvent, Node, NodeName, PeerProblem, ProblemKind};

/// Interval between two checks. While this node is alone, it is a third of that.
const INTERVAL: Duration = Duration::from_secs(10);
/// Largest number of nodes that are asked at a time.
const ASKED_MAX: usize = 8;
/// Time after which a member that was declared down is asked. A member that only restarts is back by then.
const DOWN_PATIENCE: Duration = Duration::from_secs(5);
/// Time for which members that were declared down are asked.
const DOWN_MEMORY: Duration = Duration::from_secs(300);
/// Difference between two clocks from which on it is a fault.
const CLOCK_OFFSET_MAX: Duration = Duration::from_secs(1);

/// The state of the checks of one node.
pub(super) struct Checks {
    pub(super) at: Instant,
    interval: Duration,
    last: Option<NodeName>,
    /// The members that were declared down, with the time at which this happened.
    down: BTreeMap<NodeName, (Node, Instant)>,
    /// The members to which this node's own last check could not connect. Only these are told so, or two members would
    /// repeat each other's report for ever.
    unreached: BTreeSet<SocketAddr>,
    /// The addresses to join.
    pub(super) candidates: Vec<SocketAddr>,
    pub(super) running: JoinSet<Checked>,
    findings: Findings,
    /// The differences between this node's clock and those of the members that were asked last.
    offsets_ms: BTreeMap<NodeName, i64>,
    /// Added to this node's clock in tests.
    clock_ahead: Duration,
}

/// The result of a check.
pub(super) struct Checked {
    node: Asked,
    result: io::Result<Option<Check>>,
    clock_ms: u64,
    took: Duration,
    /// True if the address is this node's own.
    is_self: bool,
}

/// A node that is asked.
#[derive(Debug, Clone)]
struct Asked {
    /// `None` for an address to join.
    member: Option<Node>,
    address: SocketAddr,
    /// True if its packets do not arrive.
    is_silent: bool,
}

impl Checks {
    pub(super) fn new(now: Instant) -> Self {
        Checks {
            at: now + INTERVAL / 3,
            interval: INTERVAL,
            last: None,
            down: BTreeMap::new(),
            unreached: BTreeSet::new(),
            candidates: Vec::new(),
            running: JoinSet::new(),
            findings: Findings::default(),
            offsets_ms: BTreeMap::new(),
            clock_ahead: Duration::ZERO,
        }
    }

    /// Ends the running checks, and forgets the faults that were found.
    pub(super) fn end(&mut self) {
        self.running.abort_all();
        self.findings = Findings::default();
    }

    fn clock_ms(&self) -> u64 {
        (UNIX_EPOCH.elapsed().unwrap_or_default() + self.clock_ahead).as_millis() as u64
    }

    /// Notes members that came and went.
    pub(super) fn follow(&mut self, now: Instant, event: &ClusterEvent) -> Option<ClusterEvent> {
        match event {
            ClusterEvent::MemberDown(node) => {
                self.down.insert(node.name.clone(), (node.clone(), now));
                self.offsets_ms.remove(&node.name);
                None
            }
            ClusterEvent::MemberLeft(node) => {
                self.offsets_ms.remove(&node.name);
                None
            }
            ClusterEvent::MemberUp(Node { name, address, .. })
            | ClusterEvent::MemberReplaced(Node { name, address, .. }) => {
                self.down.remove(name);
                self.findings.solve(*address, &ProblemKind::PacketsBlocked)
            }
            _ => None,
        }
    }
}

impl Driver {
    /// Sets this node's clock ahead, and the interval between two checks of the connections to other nodes. For tests.
    #[cfg(feature = "testing")]
    pub fn set_checks(&mut self, clock_ahead: Duration, interval: Duration) {
        (self.checks.clock_ahead, self.checks.interval) = (clock_ahead, interval);
        self.checks.at = Instant::now() + interval;
    }

    /// Starts the checks that are due.
    pub(super) fn check_others(&mut self, now: Instant) {
        let is_alone = self.swim.view().members().len() == 1;
        self.checks.at = now
            + if is_alone {
                self.checks.interval / 3
            } else {
                self.checks.interval
            };
        for event in self.checks.findings.expire(now) {
            self.tell(event);
        }
        self.publish_problems();
        // A new member can have the address of one that is down.
        let members = self.swim.view().members();
        let is_member = |address| members.iter().any(|member| member.node.address == address);
        self.checks
            .down
            .retain(|_, (node, at)| now < *at + DOWN_MEMORY && !is_member(node.address));
        self.checks.unreached.retain(|address| is_member(*address));
        for node in self.take_due(now, is_alone) {
            let (hello, keys, counters) =
                (self.hello.clone(), self.keys.clone(), self.counters.clone());
            let clock_ms = self.checks.clock_ms();
            let question = Check {
                hears_no_packets: node.is_silent,
                recipient: node.member.clone(),
                ..Check::of(&self.current_node(), clock_ms)
            };
            self.checks.running.spawn(async move {
                let links_to_self = counters.links_to_self.load(Ordering::Relaxed);
                let started = Instant::now();
                let result = ask(node.address, &hello, &keys, question).await;
                let is_self = links_to_self != counters.links_to_self.load(Ordering::Relaxed);
                Checked {
                    node,
                    result,
                    clock_ms,
                    took: started.elapsed(),
                    is_self,
                }
            });
        }
    }

    /// Returns the nodes to ask: the next member, those with faults, and those that are silent.
    fn take_due(&mut self, now: Instant, is_alone: bool) -> Vec<Asked> {
        let view = self.swim.view().clone();
        let member = |node: &Node| Asked {
            member: Some(node.clone()),
            address: node.address,
            is_silent: false,
        };
        let others = || {
            view.members()
                .iter()
                .map(|member| &member.node)
                .filter(|node| node.name != self.me.name)
        };
        let next = others()
            .find(|node| Some(&node.name) > self.checks.last.as_ref())
            .or_else(|| others().next());
        self.checks.last = next.map(|node| node.name.clone());
        let faulty = others().filter(|node| {
            Some(&node.name) != self.checks.last.as_ref()
                && self
                    .checks
                    .findings
                    .addresses()
                    .any(|address| address == node.address)
        });
        let down = self
            .checks
            .down
            .iter()
            .filter(|(_, (_, at))| now >= *at + DOWN_PATIENCE);
        let down = down.map(|(_, (node, _))| Asked {
            is_silent: true,
            ..member(node)
        });
        let candidates = self
            .checks
            .candidates
            .iter()
            .filter(|address| is_alone && **address != self.me.address);
        let candidates = candidates.map(|address| Asked {
            member: None,
            address: *address,
            is_silent: true,
        });
        next.into_iter()
            .chain(faulty)
            .map(member)
            .chain(down)
            .chain(candidates)
            .take(ASKED_MAX)
            .collect()
    }

    pub(super) fn handle_checked(&mut self, checked: Checked) {
        let Checked {
            node,
            result,
            clock_ms,
            took,
            is_self,
        } = checked;
        let now = Instant::now();
        let view = self.swim.view();
        let is_member = view
            .members()
            .iter()
            .any(|member| member.node.address == node.address);
        if is_self || is_member == node.is_silent {
            // Something has changed in the meantime.
            return;
        }
        if let (Some(member), Ok(answer)) = (&node.member, &result)
            && !answer.as_ref().is_some_and(|answer| answer.is_from(member))
        {
            // Another process has the address now. If it is of this cluster, it finds the members by itself.
            return;
        }
        let name = node.member.map(|member| member.name);
        let problem = |kind| PeerProblem {
            name: name.clone(),
            address: node.address,
            kind,
        };
        if node.is_silent {
            if result.is_ok() {
                self.suspect_packets(now, problem(ProblemKind::PacketsBlocked));
            }
            return;
        }
        let blocked = |reason| ProblemKind::StreamsBlocked { reason };
        let answer = match result {
            Err(error) => {
                self.checks.unreached.insert(node.address);
                return self.find(now, problem(blocked(error.to_string())));
            }
            Ok(answer) => answer,
        };
        self.checks.unreached.remove(&node.address);
        if answer.as_ref().is_some_and(|answer| answer.cannot_connect) {
            self.find(
                now,
                problem(blocked("it cannot connect to this node".to_owned())),
            );
        } else {
            self.solve(node.address, &blocked(String::new()));
        }
        if let (Some(answer), Some(name)) = (answer, &name) {
            // The other node has read its clock between the question and the answer.
            let middle_ms = clock_ms as i64 + took.as_millis() as i64 / 2;
            self.compare_clocks(
                now,
                name,
                node.address,
                answer.clock_ms as i64 - middle_ms,
                took / 2,
            );
        }
    }

    /// Handles the difference between the clocks of a member and of this node, which is known except for an error.
    fn compare_clocks(
        &mut self,
        now: Instant,
        name: &NodeName,
        address: SocketAddr,
        ahead_ms: i64,
        error: Duration,
    ) {
        self.checks.offsets_ms.insert(name.clone(), ahead_ms);
        let largest = self
            .checks
            .offsets_ms
            .values()
            .copied()
            .max_by_key(|offset| offset.unsigned_abs());
        self.counters
            .clock_offset_ms
            .store(largest.unwrap_or(0), Ordering::Relaxed);
        let difference = Duration::from_millis(ahead_ms.unsigned_abs());
        let kind = ProblemKind::ClockDiffers { ahead_ms };
        if difference > CLOCK_OFFSET_MAX + error {
            self.find(
                now,
                PeerProblem {
                    name: Some(name.clone()),
                    address,
                    kind,
                },
            );
        } else if difference + error < CLOCK_OFFSET_MAX {
            self.solve(address, &kind);
        }
    }

    /// Answers the question of another node.
    pub(super) fn answer_check(&mut self, question: &Check, answer: oneshot::Sender<Check>) {
        let address = question.address;
        let plain = Check::of(&self.current_node(), self.checks.clock_ms());
        if !question.recipient.iter().all(|node| plain.is_from(node)) {
            let _gone = answer.send(plain);
            return;
        }
        if question.hears_no_packets {
            let (name, kind) = (Some(question.name.clone()), ProblemKind::PacketsBlocked);
            self.suspect_packets(
                Instant::now(),
                PeerProblem {
                    name,
                    address,
                    kind,
                },
            );
        } else {
            self.solve(address, &ProblemKind::PacketsBlocked);
        }
        let is_blocked = self.checks.findings.has(
            address,
            &ProblemKind::StreamsBlocked {
                reason: String::new(),
            },
        );
        let mine = Check {
            cannot_connect: is_blocked && self.checks.unreached.contains(&address),
            ..plain
        };
        // The other node may have stopped waiting.
        let _gone = answer.send(mine);
    }

    /// Returns this node as the members know it. Its incarnation can have grown since its start.
    fn current_node(&self) -> Node {
        let member = self.swim.view().member(&self.me.name);
        member.map_or(&self.me, |member| &member.node).clone()
    }

    /// Notes a node that only TCP reaches, and sends it a packet. If a split has just ended, or the node is of another
    /// installation, its answer shows that before the next check.
    fn suspect_packets(&mut self, now: Instant, problem: PeerProblem) {
        let mut known = self.swim.problems(now).into_iter();
        if known.any(|known| known.address == problem.address) {
            return self.solve(problem.address, &problem.kind);
        }
        self.swim.handle_join(now, &[problem.address]);
        self.find(now, problem);
    }

    fn find(&mut self, now: Instant, problem: PeerProblem) {
        let event = self.checks.findings.find(now, problem);
        self.report(event);
    }

    fn solve(&mut self, address: SocketAddr, kind: &ProblemKind) {
        let event = self.checks.findings.solve(address, kind);
        self.report(event);
    }

    pub(super) fn report(&mut self, event: Option<ClusterEvent>) {
        if let Some(event) = event {
            self.publish_problems();
            self.tell(event);
        }
    }

    /// Publishes the current problems for [`Cluster::problems`](crate::Cluster::problems).
    pub(super) fn publish_problems(&self) {
        *lock(&self.counters.refused_by) = self.swim.refused_by(Instant::now());
        let problems = self
            .swim
            .problems(Instant::now())
            .into_iter()
            .chain(self.checks.findings.problems());
        *lock(&self.counters.problems) = problems.collect();
    }
}
