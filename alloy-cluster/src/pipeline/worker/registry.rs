//! [`Workers`]: the workers of one member. They share its queue of messages, its phase and one [`HandoverDriver`].
//!
//! The library spawns nothing, so the future of one worker runs the driver for all. When that future ends, the next one
//! takes over. A worker that has ended stays in the list with a retired handover, until its name is used again or the
//! last worker ends.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::poll_fn;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use tokio::sync::{Notify, mpsc};
use tokio::task::yield_now;

use super::shared::{Shared, lock};
use crate::dispatch::backlogs::Backlogs;
use crate::error::Error;
use crate::handover::Handover;
use crate::handover::driver::{Group, Groups, HandoverDriver};
use crate::membership::net::Incoming;
use crate::membership::{ClusterEvent, Membership, PeerProblem};
use crate::sharding::balance::MemberLoad;

/// The suffix of a worker's name that forms the channel of its outbox.
pub(crate) const BACKLOGS: &str = "#backlogs";
/// The time after which a busy driver lets the other tasks of its thread run.
const TIME_SLICE: Duration = Duration::from_millis(5);

#[derive(Default)]
pub(crate) struct Workers {
    inner: Mutex<Inner>,
    changed: Notify,
    pub(super) loads: Mutex<Vec<MemberLoad>>,
}

#[derive(Default)]
struct Inner {
    by_name: BTreeMap<String, Entry>,
    /// The queue of the cluster, once a worker without a queue of its own has taken it.
    incoming: Option<mpsc::Receiver<Incoming>>,
    /// Locked by the worker that runs the driver.
    driving: Arc<tokio::sync::Mutex<()>>,
}

struct Entry {
    shared: Arc<Shared>,
    stage: Stage,
    incoming: Option<mpsc::Receiver<Incoming>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Running,
    Departing,
    Ended,
}

/// The place of a worker among those of its member. Dropping it ends the worker.
pub(super) struct Registration {
    shared: Arc<Shared>,
    has_ended: bool,
}

impl Workers {
    /// Returns the members whose workers distribute keys by other rules.
    pub(crate) fn problems(&self) -> Vec<PeerProblem> {
        self.groups()
            .iter()
            .flat_map(|shared| shared.with_handover(|handover| handover.problems()))
            .collect()
    }

    /// Returns true if all workers have ended.
    #[cfg(feature = "wal")]
    pub(crate) fn is_empty(&self) -> bool {
        lock(&self.inner).by_name.is_empty()
    }

    pub(super) fn wake_driver(&self) {
        self.changed.notify_one();
    }

    fn groups(&self) -> Vec<Arc<Shared>> {
        lock(&self.inner)
            .by_name
            .values()
            .map(|entry| entry.shared.clone())
            .collect()
    }

    fn poll_incoming(&self, context: &mut Context<'_>) -> Poll<Option<Incoming>> {
        let Inner {
            by_name, incoming, ..
        } = &mut *lock(&self.inner);
        for (name, entry) in by_name {
            while let Some(queue) = &mut entry.incoming
                && let Poll::Ready(Some(message)) = queue.poll_recv(context)
            {
                // The caller may pass all messages to each worker.
                if matches!(
                    message.channel.strip_prefix(name.as_str()),
                    Some("" | BACKLOGS)
                ) {
                    return Poll::Ready(Some(message));
                }
            }
        }
        match incoming.as_mut().map(|queue| queue.poll_recv(context)) {
            Some(Poll::Ready(Some(message))) => Poll::Ready(Some(message)),
            _ => Poll::Pending,
        }
    }
}

impl Registration {
    /// Adds a worker to its member, and gives its handover the first view.
    pub(super) fn new(
        shared: Arc<Shared>,
        incoming: Option<mpsc::Receiver<Incoming>>,
    ) -> Result<Self, Error> {
        let cluster = &shared.cluster;
        let mut inner = lock(&cluster.workers.inner);
        if inner
            .by_name
            .get(&shared.name)
            .is_some_and(|entry| entry.stage != Stage::Ended)
        {
            return Err(Error::WorkerExists {
                name: shared.name.clone(),
            });
        }
        if incoming.is_none() && inner.incoming.is_none() {
            inner.incoming = Some(cluster.incoming().ok_or(Error::IncomingTaken)?);
        }
        // The new worker makes the member active, even if the others have begun to leave.
        for entry in inner
            .by_name
            .values()
            .filter(|entry| entry.stage == Stage::Departing)
        {
            entry.shared.change(Handover::retire);
        }
        shared.change(|handover, now| handover.set_view(now, cluster.view()));
        let entry = Entry {
            shared: shared.clone(),
            stage: Stage::Running,
            incoming,
        };
        inner.by_name.insert(shared.name.clone(), entry);
        drop(inner);
        Ok(Registration {
            shared,
            has_ended: false,
        })
    }

    /// Runs the driver for all workers of the member, as soon as no other worker does.
    pub(super) async fn drive(&self) -> Infallible {
        let cluster = &self.shared.cluster;
        let driving = lock(&cluster.workers.inner).driving.clone();
        let _driving = driving.lock().await;
        let mut driver = HandoverDriver::new(cluster, Some(cluster), self);
        let mut yielded_at = Instant::now();
        loop {
            if yielded_at.elapsed() >= TIME_SLICE {
                yield_now().await;
                yielded_at = Instant::now();
            }
            let incoming = poll_fn(|context| cluster.workers.poll_incoming(context));
            if let Some(message) = driver.turn(incoming).await {
                self.pass_to_outbox(message);
            }
        }
    }

    /// Passes on a message about backlogs. Nobody reads other channels while the workers have the queue.
    fn pass_to_outbox(&self, message: Incoming) {
        let Some(name) = message.channel.strip_suffix(BACKLOGS) else {
            return;
        };
        let queue = self
            .find(name)
            .and_then(|shared| shared.backlogs.get().cloned());
        if let Some(queue) = queue.filter(|queue| !queue.is_closed()) {
            // A slow disk must not keep messages from the workers. The sender repeats those that are needed.
            let _ = queue.try_send(message);
        } else if let Some(answer) = Backlogs::answer_without_destination(&message.payload) {
            self.shared
                .cluster
                .send(&message.from, &message.channel, answer);
        }
    }

    /// Notes that the worker hands its keys over.
    pub(super) fn begin_departure(&self) {
        self.set_stage(&mut lock(&self.workers().inner), Stage::Departing);
    }

    /// Returns true if a worker of the member runs that has not begun to depart.
    pub(super) fn does_any_stay(&self) -> bool {
        lock(&self.workers().inner)
            .by_name
            .values()
            .any(|entry| entry.stage == Stage::Running)
    }

    /// Ends the worker. Returns true if it was the last one of its member.
    pub(super) fn end(&mut self) -> bool {
        if std::mem::replace(&mut self.has_ended, true) {
            return false;
        }
        let mut inner = lock(&self.workers().inner);
        self.set_stage(&mut inner, Stage::Ended);
        let is_last = inner
            .by_name
            .values()
            .all(|entry| entry.stage == Stage::Ended);
        if is_last {
            // A queue that nobody reads would block the peers, and the entries would keep the cluster alive.
            inner.incoming = None;
            inner.by_name.clear();
        } else {
            self.shared.end();
        }
        is_last
    }

    fn set_stage(&self, inner: &mut Inner, stage: Stage) {
        inner
            .by_name
            .get_mut(&self.shared.name)
            .expect("an entry stays until its worker ends")
            .stage = stage;
    }

    fn workers(&self) -> &Workers {
        &self.shared.cluster.workers
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        if self.end() {
            // The member may live on without workers. Its keys would run nowhere if it stayed active.
            self.shared.cluster.begin_leaving();
        }
    }
}

impl Groups for Registration {
    type Group = Shared;

    fn all(&self) -> Vec<Arc<Shared>> {
        self.workers().groups()
    }

    fn find(&self, name: &str) -> Option<Arc<Shared>> {
        lock(&self.workers().inner)
            .by_name
            .get(name)
            .map(|entry| entry.shared.clone())
    }

    fn changed(&self) -> impl Future<Output = ()> + Send {
        self.workers().changed.notified()
    }

    fn report(&self, event: ClusterEvent) {
        self.shared.cluster.tell(event);
    }

    fn note_loads(&self, loads: Vec<MemberLoad>) {
        *lock(&self.workers().loads) = loads;
    }
}
