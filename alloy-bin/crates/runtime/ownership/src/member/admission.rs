//! [`Admission`]: a member takes its share at once, when there are enough members (`--cluster.wait-for-size`), or together with
//! the others of a new cluster (`--cluster.initial-size`), so that the first does not take all.
//!
//! A member that is merely present may need much longer for its discovery. So each founder that is ready tells the others,
//! with an empty message that it repeats while it waits. Nobody waits after any member has been active.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use alloy_cluster::{ClusterEvent, Member, NodeName, Phase, View};
use bytes::Bytes;
use tokio::sync::Notify;
use tokio::time::timeout;

use super::local::{LocalMember, Peers};
use crate::lock::lock;

/// The channel on which a member says that it is ready.
pub(crate) const FOUNDING: &str = "#founding";
const TELL_INTERVAL: Duration = Duration::from_millis(250);
/// The default of the wait for the next member. Its pod may need a new node and the image.
pub(crate) const PATIENCE: Duration = Duration::from_secs(120);
/// The longest wait for the news that members are active. It is the time for joining, and less than that of a claim.
const NEWS_PATIENCE: Duration = Duration::from_secs(3);

/// Decides when this member takes its share of the keys.
pub(crate) struct Admission {
    member: Arc<LocalMember>,
    /// Notified when this member is ready for its share, but has to wait for a number of members.
    waits: Notify,
    /// The number of members with which a new cluster begins, if this member waits for them.
    size: Option<usize>,
    /// The incarnations of the other members that are ready.
    ready: Mutex<BTreeMap<NodeName, u64>>,
    /// True once any member has been active.
    has_run: AtomicBool,
    /// Notified when this member is ready.
    begun: Notify,
    /// Notified when its wait is over.
    ended: Notify,
}

impl Admission {
    pub(crate) fn new(member: Arc<LocalMember>, size: usize) -> Self {
        // `--cluster.wait-for-size` has priority.
        let waits = size > 1 && member.network().is_some_and(|peers| peers.wanted == 0);
        Admission {
            member,
            waits: Notify::new(),
            size: waits.then_some(size),
            ready: Mutex::default(),
            has_run: AtomicBool::new(false),
            begun: Notify::new(),
            ended: Notify::new(),
        }
    }

    /// See [`Ownership::activate`](crate::Ownership::activate).
    pub(crate) async fn activate(&self) {
        match self.member.network() {
            Some(peers) if peers.wanted > 1 => self.waits.notify_one(),
            _ if self.founders().is_some() => self.begin_founding().await,
            _ => self.member.set_phase(Phase::Active).await,
        }
    }

    /// Takes this node's share once it is activated and there are enough members, or the time to
    /// wait for them is over.
    pub(crate) async fn admit(&self) {
        let Some(Peers {
            cluster,
            wanted,
            patience,
            ..
        }) = self.member.network()
        else {
            return;
        };
        loop {
            self.waits.notified().await;
            let members = self.member.view().members().len();
            tracing::info!(
                members,
                wanted,
                "waiting for members (--cluster.wait-for-size)"
            );
            // If too few members come, the cluster has reported this, and the node continues.
            let patience = patience.unwrap_or(Duration::MAX);
            let _enough_or_logged = cluster.wait_for_size(*wanted, patience).await;
            self.member.become_active().await;
        }
    }

    /// Returns the numbers of ready and of wanted members, while the cluster has never run.
    pub(crate) fn founders(&self) -> Option<(usize, usize)> {
        let view = self.member.view();
        let size = self.size?;
        if self.has_run.load(Ordering::Relaxed) || is_running(&view) {
            return None;
        }
        let mut ready = lock(&self.ready);
        ready.retain(|name, life| incarnation(&view, name) == Some(*life));
        Some((ready.len() + 1, size))
    }

    /// Begins the wait. A member of a running cluster is active when this returns, as a rolling update needs it. One of a
    /// new cluster may not be, because the next pod may start only when this one is ready.
    pub(crate) async fn begin_founding(&self) {
        self.begun.notify_one();
        let _active_or_waiting = timeout(
            NEWS_PATIENCE,
            self.member.until(|_| !self.member.is_joining()),
        )
        .await;
    }

    /// Runs beside the handovers, and tells them when the wait is over.
    pub(crate) async fn follow_founding(&self) {
        let Some(peers) = self.member.network() else {
            return;
        };
        let watching = async {
            self.member.until(is_running).await;
            self.has_run.store(true, Ordering::Relaxed);
        };
        let waiting = async {
            self.begun.notified().await;
            self.wait_for_founders(peers).await;
            self.ended.notify_one();
        };
        tokio::join!(watching, waiting);
    }

    pub(crate) fn deliver_founding(&self, from: &NodeName) {
        if self.founders().is_some()
            && let Some(life) = incarnation(&self.member.view(), from)
        {
            lock(&self.ready).insert(from.clone(), life);
        }
    }

    /// Waits until [`Admission::end_founding`] is due.
    pub(crate) async fn founding_ended(&self) {
        self.ended.notified().await;
    }

    /// Makes this member active, and waits until those that were ready are active, too.
    ///
    /// IMPORTANT: the handovers must get no view meanwhile. In the first one, this member may own all keys.
    pub(crate) async fn end_founding(&self) {
        self.member.become_active().await;
        let ready = std::mem::take(&mut *lock(&self.ready));
        let is_awaited = |member: &Member| {
            member.phase == Phase::Joining && ready.contains_key(&member.node.name)
        };
        let together = self
            .member
            .until(|view| !view.members().iter().any(is_awaited));
        let _together_or_late = timeout(NEWS_PATIENCE, together).await;
    }

    async fn wait_for_founders(&self, peers: &Peers) {
        let patience = peers.patience.unwrap_or(PATIENCE);
        let (mut most, mut since) = (0, Instant::now());
        while let Some((members, wanted)) = self.founders() {
            let view = self.member.view();
            let names = view.members().iter().map(|member| &member.node.name);
            for name in names.filter(|name| *name != self.member.name()) {
                peers.cluster.send(name, FOUNDING, Bytes::new());
            }
            if members >= wanted {
                return;
            }
            if members > most {
                (most, since) = (members, Instant::now());
                tracing::info!(
                    members,
                    wanted,
                    "waiting for members (--cluster.initial-size)"
                );
            } else if since.elapsed() >= patience {
                return self
                    .member
                    .history()
                    .note(&ClusterEvent::TooSmall { members, wanted });
            }
            let _due_or_over = timeout(TELL_INTERVAL, self.member.until(is_running)).await;
        }
    }
}

/// Returns true if a member is active, or was so.
fn is_running(view: &View) -> bool {
    view.members()
        .iter()
        .any(|member| member.phase != Phase::Joining)
}

fn incarnation(view: &View, name: &NodeName) -> Option<u64> {
    Some(view.member(name)?.node.incarnation)
}
