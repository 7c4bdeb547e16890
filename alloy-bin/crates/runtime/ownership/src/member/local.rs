//! [`LocalMember`]: this agent's name, phase and view, and its messages to the other members.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use alloy_cluster::membership::Hint;
use alloy_cluster::{Cluster, Membership, NodeName, Phase, View};
use bytes::Bytes;
use tokio::time::timeout_at;
use tokio_util::sync::CancellationToken;

use super::history::History;
use super::leaving::Leaving;
use super::questions::Questions;

/// This agent as a member. An agent without a cluster is the only member of its own.
pub(crate) struct LocalMember {
    membership: Arc<dyn Membership>,
    /// `None` in a cluster of one.
    peers: Option<Peers>,
    history: History,
    questions: Questions<(NodeName, Bytes)>,
    leaving: Leaving,
    is_handing_over: AtomicBool,
    is_handover_only: bool,
    /// The reason why this node has stopped working on keys, if it has.
    withdrawn: OnceLock<String>,
    /// Cancelled when that reason is set.
    withdrawal: CancellationToken,
}

/// The connection to the other members.
pub(crate) struct Peers {
    /// Sends messages to other members.
    pub(crate) cluster: Cluster,
    /// The members that this node saw before its start.
    pub(crate) hint: Hint,
    /// The time of that start.
    pub(crate) started: Instant,
    /// True if the volume was new then.
    pub(crate) is_newcomer: bool,
    /// True while no other machine can join without a key.
    pub(crate) is_closed: AtomicBool,
    /// The number of members that must exist before this node takes its share.
    pub(crate) wanted: usize,
    /// The longest time to wait for them, if a flag sets it.
    pub(crate) patience: Option<Duration>,
}

impl LocalMember {
    pub(crate) fn new(
        membership: Arc<dyn Membership>,
        peers: Option<Peers>,
        is_handover_only: bool,
    ) -> Self {
        LocalMember {
            membership,
            peers,
            history: History::default(),
            questions: Questions::new(),
            leaving: Leaving::default(),
            is_handing_over: AtomicBool::new(false),
            is_handover_only,
            withdrawn: OnceLock::new(),
            withdrawal: CancellationToken::new(),
        }
    }

    pub(crate) fn name(&self) -> &NodeName {
        self.membership.me()
    }

    pub(crate) fn view(&self) -> Arc<View> {
        self.membership.view()
    }

    pub(crate) fn leaving(&self) -> &Leaving {
        &self.leaving
    }

    pub(crate) fn membership(&self) -> &dyn Membership {
        &*self.membership
    }

    pub(crate) fn network(&self) -> Option<&Peers> {
        self.peers.as_ref()
    }

    pub(crate) fn history(&self) -> &History {
        &self.history
    }

    /// See [`Ownership::is_joining`](crate::Ownership::is_joining).
    pub(crate) fn is_joining(&self) -> bool {
        let view = self.view();
        view.member(self.name())
            .is_some_and(|me| me.phase == Phase::Joining)
    }

    pub(crate) async fn set_phase(&self, phase: Phase) {
        self.membership.set_phase(phase).await;
    }

    /// Makes this node active, unless it leaves.
    pub(crate) async fn become_active(&self) {
        if !self.is_handing_over.load(Ordering::SeqCst) {
            self.set_phase(Phase::Active).await;
            if self.is_handing_over.load(Ordering::SeqCst) {
                // The agent was told to stop in the meantime.
                self.set_phase(Phase::Leaving).await;
            }
        }
    }

    pub(crate) fn is_handover_only(&self) -> bool {
        self.is_handover_only
    }

    /// Keeps this node from becoming active again.
    pub(crate) fn begin_hand_over(&self) {
        self.is_handing_over.store(true, Ordering::SeqCst);
    }

    /// Waits for a view that passes the test.
    pub(crate) async fn until(&self, is_so: impl Fn(&View) -> bool) {
        let mut view = self.view();
        while !is_so(&view) {
            view = self.membership().changed(view.epoch()).await;
        }
    }

    /// See [`Ownership::withdrawn`](crate::Ownership::withdrawn).
    pub(crate) fn withdrawn(&self) -> Option<&str> {
        self.withdrawn.get().map(String::as_str)
    }

    /// See [`Ownership::withdrawal`](crate::Ownership::withdrawal).
    pub(crate) async fn withdrawal(&self) {
        self.withdrawal.cancelled().await;
    }

    /// Withdraws this node, because a newer node runs under the same name.
    pub(crate) fn withdraw(&self, other: SocketAddr) {
        let reason = format!(
            "another node runs under the name {} at {other} (--cluster.node-name)",
            self.name()
        );
        let _ = self.withdrawn.set(reason);
        self.withdrawal.cancel();
    }

    /// Sends a message to another member, if there is a cluster.
    pub(crate) fn send(&self, to: &NodeName, channel: &str, message: Bytes) {
        if let Some(peers) = self.network() {
            peers.cluster.send(to, channel, message);
        }
    }

    /// Sends a question to these members, and returns the answers that arrive in time. `encode` gets the question's ID.
    pub(crate) async fn ask_members(
        &self,
        members: &[&NodeName],
        channel: &str,
        patience: Duration,
        encode: impl FnOnce(u64) -> Bytes,
    ) -> HashMap<NodeName, Bytes> {
        let mut question = self.questions.open(members.len());
        let message = encode(question.id);
        for member in members {
            self.send(member, channel, message.clone());
        }
        let mut answers = HashMap::new();
        let deadline = tokio::time::Instant::now() + patience;
        while answers.len() < members.len()
            && let Ok(Some((from, answer))) = timeout_at(deadline, question.answers.recv()).await
        {
            answers.insert(from, answer);
        }
        answers
    }

    /// Passes the answer of another member to the question with this ID.
    pub(crate) fn handle_answer(&self, id: u64, from: &NodeName, answer: Bytes) {
        self.questions.handle_answer(id, (from.clone(), answer));
    }
}
