//! The task that runs the library's `HandoverDriver` for all shards, and passes other messages to their receivers.

use std::sync::Arc;
use std::time::Duration;

use alloy_cluster::handovers::{Groups, HandoverDriver};
use alloy_cluster::network::Incoming;
use alloy_cluster::ownership::MemberLoad;
use alloy_cluster::timeouts::HEALTH_INTERVAL;
use alloy_cluster::{ClusterEvent, Handover};
use alloy_system::storage_watch;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::backlogs::BACKLOGS;
use crate::files::log_shard::{LOOKUPS, deliver_lookup};
use crate::files::periods::{PERIODS, ask_about_periods, deliver_periods};
use crate::files::readers::{READERS, deliver_to_readers};
use crate::inspection::costs::COSTS;
use crate::inspection::diagnosis::PROBLEMS;
use crate::inspection::facts::FACTS;
use crate::inspection::views::VIEWS;
use crate::member::admission::FOUNDING;
use crate::member::alone::patience_alone;
use crate::member::shard::Core;
use crate::member::sharing::Sharing;
use crate::relay::RELAY;
use crate::service::Ownership;

impl Ownership {
    /// Passes views, messages and timeouts to the shards until `stop` is cancelled.
    pub async fn run(
        &self,
        mut incoming: Option<mpsc::Receiver<Incoming>>,
        stop: CancellationToken,
    ) {
        let cluster = self.member().network().map(|peers| &peers.cluster);
        let shards = Driven(self);
        let mut driver = HandoverDriver::new(self.member().membership(), cluster, &shards);
        while !stop.is_cancelled() {
            let message = tokio::select! {
                message = driver.turn(receive(&mut incoming)) => message,
                () = self.admission().founding_ended() => {
                    stop.run_until_cancelled(self.admission().end_founding()).await;
                    None
                }
                () = stop.cancelled() => return,
            };
            if let Some(message) = message {
                self.deliver(&message);
            }
        }
    }

    /// Handles a message that is not for a handover.
    fn deliver(&self, message: &Incoming) {
        if let Some(component) = message.channel.strip_suffix(PERIODS) {
            deliver_periods(self.member(), self.shards(), component, message);
        } else if let Some(component) = message.channel.strip_suffix(LOOKUPS) {
            deliver_lookup(self.member(), self.shards(), component, message);
        } else if let Some(component) = message.channel.strip_suffix(READERS) {
            deliver_to_readers(self.member(), self.shards(), component, message);
        } else if let Some(component) = message.channel.strip_suffix(FACTS) {
            self.deliver_facts(component, message);
        } else if message.channel == PROBLEMS {
            self.deliver_problems(message);
        } else if message.channel == VIEWS {
            self.deliver_views(message);
        } else if message.channel == FOUNDING {
            self.admission().deliver_founding(&message.from);
        } else if message.channel == COSTS {
            self.deliver_costs(message);
        } else if message.channel.ends_with(BACKLOGS) {
            self.destinations().deliver_backlogs(message);
        } else if let Some(component) = message.channel.strip_suffix(RELAY) {
            self.relays().deliver_relayed(component, message);
        }
    }

    /// Tells the components whether this member stores and delivers in time, and whether the logs take data again after a
    /// refusal. A member that has given its keys away writes nothing, so it would not notice. This never returns.
    ///
    /// If a hanging call blocks the handover, too, the member is stuck and silent, and the others go on as after its death.
    pub(crate) async fn probe_storage(&self) {
        loop {
            // Only one second lies between the beginning of a handover and the silence.
            let looks = if storage_watch::is_urgent() { 10 } else { 1 };
            tokio::time::sleep(HEALTH_INTERVAL / looks).await;
            storage_watch::look();
            let failing = self.destinations().failing_sinks();
            let (mut is_another_able, mut has_work) = (false, self.destinations().has_backlog());
            for core in self.shards().groups() {
                if core.sharing == Sharing::Alone {
                    continue;
                }
                let is_broken = storage_watch::is_broken_for(core.folder.get().map(AsRef::as_ref));
                let inner = core.lock();
                let receivers = inner.receivers.as_ref().unwrap_or(&failing);
                let is_unable = is_broken || !receivers.is_disjoint(&failing);
                let is_failing = inner.handover.is_failing();
                is_another_able |= inner.handover.is_another_able();
                has_work |= !inner.handover.is_drained();
                drop(inner);
                if is_unable || is_failing {
                    core.change(if !is_unable && self.has_storage_room() {
                        Handover::report_success
                    } else {
                        Handover::report_failure
                    });
                }
            }
            // A member that stops needs its membership to say goodbye.
            storage_watch::set_replaceable(
                is_another_able && has_work && self.leave_deadline().is_none(),
            );
        }
    }
}

/// The shards as the driver sees them.
pub(super) struct Driven<'a>(pub(super) &'a Ownership);

impl Groups for Driven<'_> {
    type Group = Core;

    fn all(&self) -> Vec<Arc<Core>> {
        self.0.shards().groups()
    }

    fn find(&self, name: &str) -> Option<Arc<Core>> {
        self.0.shards().find_group(name)
    }

    fn changed(&self) -> impl Future<Output = ()> + Send {
        self.0.shards().changed()
    }

    fn take_changed(&self) -> Vec<Arc<str>> {
        self.0.shards().take_changed()
    }

    fn after_sending(&self, core: &Core) {
        ask_about_periods(self.0.member(), core);
    }

    fn report(&self, event: ClusterEvent) {
        self.0.member().history().note(&event);
    }

    /// Returns false if balancing is off, or while this member has a backlog: the next owner of a key would have to hold
    /// its data until that is delivered.
    fn may_balance(&self) -> bool {
        self.may_shed() && !self.0.destinations().has_backlog()
    }

    /// Returns true unless balancing is off. A backlog that comes from too much load ends only if keys move. In an outage
    /// the others have backlogs, too, and take none.
    fn may_shed(&self) -> bool {
        self.0.loads().is_balancing()
    }

    fn patience_alone(&self) -> Duration {
        patience_alone(self.0.member())
    }

    fn takes_bundles(&self) -> bool {
        true
    }

    fn note_loads(&self, loads: Vec<MemberLoad>) {
        self.0.loads().set_members(loads);
    }
}

/// Waits for the next message. In a cluster of one, this waits forever.
async fn receive(incoming: &mut Option<mpsc::Receiver<Incoming>>) -> Option<Incoming> {
    match incoming {
        Some(incoming) => incoming.recv().await,
        None => std::future::pending().await,
    }
}
