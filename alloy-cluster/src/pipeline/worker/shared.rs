//! [`Shared`]: the handover of a worker, which its session, its handles, its jobs and the driver use.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Instant;

use tokio::sync::{Notify, mpsc};

use super::JobStats;
use super::faults::Faults;
use crate::handover::driver::Group;
use crate::handover::{Activity, Event, Handover, HandoverOptions, StepLimits};
pub(super) use crate::lock::lock;
use crate::membership::net::{Cluster, Incoming};
use crate::membership::{ClusterEvent, MemberList, Membership, NodeName};
#[cfg(feature = "wal")]
use crate::pipeline::outbox::Lags;
use crate::sharding::{Key, Rendezvous};
use crate::worker_report::{WorkerReport, WorkerReportKind};

pub(crate) struct Shared {
    pub(super) name: String,
    pub(super) cluster: Cluster,
    handover: Mutex<Handover>,
    pub(super) stats: Mutex<JobStats>,
    /// This may be locked while the handover is, but not the other way round.
    pub(super) faults: Mutex<Faults>,
    /// The undelivered appends, if this is the worker of a pipeline.
    #[cfg(feature = "wal")]
    pub(super) lags: OnceLock<std::sync::Weak<Mutex<Lags>>>,
    /// Notified when the handover may have events for the session.
    pub(super) changed: Notify,
    /// The queue for messages about backlogs, if this is the worker of a pipeline.
    pub(super) backlogs: OnceLock<mpsc::Sender<Incoming>>,
    /// The list that decides which keys run here, if the node is alone and the members do not gossip.
    pub(super) list: OnceLock<MemberList>,
    /// True once the worker has no jobs and starts none.
    has_ended: AtomicBool,
}

impl Shared {
    pub(super) fn new(name: &str, cluster: Cluster) -> Shared {
        let (me, options) = (cluster.node().name.clone(), HandoverOptions::default());
        let mut handover = Handover::new(me, options, Arc::new(Rendezvous));
        handover.limit_steps(StepLimits::WORKER);
        handover.answer_leaders();
        Shared {
            name: name.to_owned(),
            cluster,
            handover: Mutex::new(handover),
            stats: Mutex::default(),
            faults: Mutex::default(),
            #[cfg(feature = "wal")]
            lags: OnceLock::new(),
            changed: Notify::new(),
            backlogs: OnceLock::new(),
            list: OnceLock::new(),
            has_ended: AtomicBool::new(false),
        }
    }

    /// Changes the handover and wakes only the driver. This is for the session itself, and for changes without events.
    pub(super) fn change_quietly<T>(&self, change: impl FnOnce(&mut Handover, Instant) -> T) -> T {
        let result = self.with_handover(|handover| change(handover, Instant::now()));
        self.cluster.workers.wake_driver();
        result
    }

    /// Returns the owner of a key among the members of the list, or `None` without a list.
    pub(super) fn listed_owner(&self, handover: &Handover, key: Key) -> Option<Option<NodeName>> {
        let view = self.list.get()?.view();
        let owner = handover.sharder().owner(key, &view);
        Some(owner.map(|index| view.members()[index].node.name.clone()))
    }

    /// Returns true if the handover has to know the key. With a list, it knows only the keys of this member.
    pub(super) fn selects(&self, handover: &Handover, key: Key) -> bool {
        self.listed_owner(handover, key)
            .is_none_or(|owner| owner.as_ref() == Some(self.cluster.me()))
    }

    pub(super) fn report(&self, kind: WorkerReportKind) {
        self.cluster.tell(ClusterEvent::Worker(WorkerReport {
            worker: self.name.clone(),
            kind,
        }));
    }

    /// Lets the handover continue without jobs: it gives each key that is still here to the member that claims it.
    pub(super) fn end(&self) {
        self.has_ended.store(true, Ordering::Relaxed);
        self.change(|handover, now| {
            handover.retire(now);
            let stopping = handover
                .statuses()
                .filter(|status| status.activity == Activity::Stopping);
            for key in stopping.map(|status| status.key).collect::<Vec<_>>() {
                handover.handle_stopped(now, key, None);
            }
        });
    }
}

impl Group for Shared {
    fn name(&self) -> &str {
        &self.name
    }

    fn with_handover<T>(&self, call: impl FnOnce(&mut Handover) -> T) -> T {
        call(&mut lock(&self.handover))
    }

    fn change<T>(&self, change: impl FnOnce(&mut Handover, Instant) -> T) -> T {
        let result = self.change_quietly(|handover, now| {
            let result = change(handover, now);
            while self.has_ended.load(Ordering::Relaxed)
                && let Some(event) = handover.poll_event()
            {
                if let Event::Stop { key } = event {
                    handover.handle_stopped(now, key, None);
                }
            }
            result
        });
        self.changed.notify_one();
        result
    }
}
