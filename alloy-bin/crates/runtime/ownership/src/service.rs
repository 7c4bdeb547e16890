//! [`Ownership`]: the parts of a member, and the methods by which the agent uses them.

use std::any::Any;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use alloy_cluster::delivery::DeliveryOptions;
use alloy_cluster::network::Pulse;
use alloy_cluster::ownership::MemberLoad;
use alloy_cluster::{HandoverOptions, Membership, Phase};
use alloy_formats::telemetry::Work;

use crate::backlogs::{Destination, Destinations};
use crate::files::log_shard::LogShard;
use crate::files::periods::OwnerFence;
use crate::inspection::diagnosis::Diagnosis;
use crate::inspection::views::Views;
use crate::intents::fence;
use crate::lock::lock;
use crate::member::admission::Admission;
use crate::member::alone;
use crate::member::load::Loads;
use crate::member::local::{LocalMember, Peers};
use crate::member::readiness::Readiness;
use crate::member::shard::Shard;
use crate::member::shards::Shards;
use crate::member::sharing::Sharing;
use crate::member::zone_labels::ZoneLabels;
use crate::options::StartOptions;
use crate::relay::{Recipient, Relay, Relays};
use crate::rollout::announcement::{Announcer, Status, statuses};

/// This agent's part in the cluster. Cheap to clone.
#[derive(Clone)]
pub struct Ownership {
    parts: Arc<Parts>,
}

struct Parts {
    member: Arc<LocalMember>,
    shards: Arc<Shards>,
    readiness: Readiness,
    admission: Admission,
    loads: Loads,
    destinations: Destinations,
    relays: Relays,
    announcer: Announcer,
    diagnosis: Diagnosis,
    views: Views,
    pulse: Pulse,
    zone_labels: ZoneLabels,
    /// The values that the components of this agent share, one of each type.
    shared: Mutex<Vec<Arc<dyn Any + Send + Sync>>>,
    /// Tells whether the logs take data.
    has_storage_room: fn() -> bool,
}

/// The keys of the components.
impl Ownership {
    /// Returns the shard for the keys of one component. If a component calls this again, it gets a
    /// new, empty shard.
    pub fn shard(&self, component: &str, sharing: Sharing) -> Shard {
        let shard = self
            .shards()
            .add(component, sharing, HandoverOptions::default());
        // These states are times, such as a target's last slot.
        shard.core.lock().handover.prefer_handed_states();
        shard
    }

    /// Tells each clustered component which others its data can reach. Only their faults move its keys.
    pub fn set_receivers(&self, receivers_of: &dyn Fn(&str) -> Option<BTreeSet<Arc<str>>>) {
        self.shards().set_receivers(receivers_of);
    }

    /// Sets the longest time that the discovery of a component takes to notice a change. For so long, the members may
    /// disagree on whether a target is deleted.
    pub fn set_refresh_interval(&self, component: &str, interval: Duration) {
        if let Some(core) = self.shards().find(component) {
            core.lock().handover.set_skew(interval);
        }
    }

    /// Sets whether the discovery of a component fails, so that it may still list targets that are deleted.
    pub fn set_outdated(&self, component: &str, is_outdated: bool) {
        if let Some(core) = self.shards().find(component) {
            core.lock().handover.set_outdated(is_outdated);
        }
    }

    /// Returns the loads of the active members that have reported one, in samples per second.
    pub fn member_loads(&self) -> Vec<MemberLoad> {
        self.loads().members()
    }

    /// Returns the value of this type that all components of this agent share, such as the list of those that scrape.
    pub fn shared<T: Any + Default + Send + Sync>(&self) -> Arc<T> {
        let mut all = lock(&self.parts.shared);
        if let Some(known) = all.iter().find_map(|value| value.clone().downcast().ok()) {
            return known;
        }
        let new = Arc::new(T::default());
        all.push(new.clone());
        new
    }

    pub(super) fn has_storage_room(&self) -> bool {
        (self.parts.has_storage_room)()
    }

    /// Returns the labels that name the zones of a component's targets.
    pub fn zone_labels(&self, sharing: Sharing) -> ZoneLabels {
        if sharing == Sharing::Clustered {
            self.parts.zone_labels.clone()
        } else {
            ZoneLabels::default()
        }
    }
}

/// Shared files.
impl Ownership {
    /// Does the same as [`Ownership::shard`], for a component whose files other members may have to
    /// read again.
    pub fn shard_of_files(&self, component: &str, sharing: Sharing) -> Shard {
        self.shards()
            .add(component, sharing, fence::handover_options())
    }

    /// Returns the interface for the log of one endpoint.
    pub fn owner_fence(&self) -> OwnerFence {
        OwnerFence::new(self.parts.shards.clone())
    }

    /// Does the same as [`Ownership::shard_of_files`], and keeps the states of the keys in the component's `folder`.
    /// Call it as soon as the component runs, so that the other members wait for these states. No key starts before
    /// [`LogShard::restore`].
    pub fn shard_of_logs(&self, component: &str, sharing: Sharing, folder: &Path) -> LogShard {
        let shard = self.shard_of_files(component, sharing);
        LogShard::new(&self.parts.member, &self.parts.shards, shard, folder)
    }
}

/// The share of this member.
impl Ownership {
    /// Returns this node's name.
    pub fn me(&self) -> String {
        self.member().name().to_string()
    }

    /// Returns the epoch and the digest of this node's view.
    pub fn view(&self) -> (u64, u64) {
        let view = self.member().view();
        (view.epoch(), view.digest())
    }

    /// True until this member takes its share of the keys, and again when it has given it up.
    pub fn is_joining(&self) -> bool {
        self.member().is_joining()
    }

    /// Reports that this node's configuration and discovery are ready, so that it takes its share
    /// of the keys. If it has to wait for other members, this returns early, and the node's task
    /// does the waiting: such an agent is as ready as it can be.
    pub async fn activate(&self) {
        self.parts.admission.activate().await;
    }

    /// Waits until all discovery that feeds clustered components has answered, at most for `patience`. An agent without
    /// a cluster does not wait.
    pub async fn wait_for_discovery(&self, patience: Duration) {
        let Parts {
            readiness,
            admission,
            ..
        } = &*self.parts;
        readiness.wait_for_discovery(patience, admission).await;
    }

    /// Gives up this member's share of the keys. It can wait for its discovery and be activated again.
    pub async fn give_up_share(&self) {
        self.parts.readiness.give_up_share().await;
    }

    /// Sets the discovery components that have not answered yet. Returns true if the member waits for them, which it
    /// does only once.
    pub fn report_discovery(&self, awaited: Vec<Arc<str>>) -> bool {
        self.parts.readiness.report_discovery(awaited)
    }

    /// Returns the discovery components for which this member waits.
    pub fn awaited_discovery(&self) -> Vec<String> {
        self.parts.readiness.awaited_discovery()
    }

    /// True if this member is not active, and its work on all shared keys has ended.
    pub fn has_no_share(&self) -> bool {
        self.is_joining() && self.shards().is_drained()
    }

    /// Waits after [`Ownership::activate`] while a newcomer leaves work undone because it has met nobody. The agent is not
    /// ready meanwhile, so a rollout pauses.
    pub async fn wait_while_alone(&self) {
        alone::wait_while_alone(self.member(), self.shards()).await;
    }

    /// Returns true while the agent's work is stuck. This waits for no lock of that work.
    pub fn is_stuck(&self) -> bool {
        self.parts.pulse.is_stuck(Instant::now())
    }
}

/// Data between members.
impl Ownership {
    /// True if the agent runs with `--cluster.enabled`, even if it is the only member.
    pub fn has_cluster(&self) -> bool {
        self.member().network().is_some()
    }

    /// Returns the sharing of a component whose block `clustering` says this. Without the block, agents that can know
    /// others share.
    pub fn sharing_by_default(&self, block: Option<Sharing>) -> Sharing {
        block.unwrap_or(match self.has_cluster() {
            true => Sharing::Clustered,
            false => Sharing::Alone,
        })
    }

    /// Returns true for an agent with `--cluster.handover-address`. Such agents share only pushed data, and the targets that
    /// they add up.
    pub fn is_handover_only(&self) -> bool {
        self.member().is_handover_only()
    }

    /// Creates the relay of a component. Other members' data goes to `recipient` as long as it exists.
    pub fn relay(&self, component: &str, recipient: Weak<dyn Recipient>) -> Relay {
        self.parts.relays.relay(component, recipient)
    }

    /// Ends the wait for a member that is gone, on all members. Returns false if no data waits for it.
    pub fn end_backlog_wait(&self, member: &str) -> bool {
        self.destinations().end_backlog_wait(member)
    }

    /// Returns the components with an endpoint that has not answered since this member gave up its work for it.
    pub fn unanswered_sinks(&self) -> BTreeSet<Arc<str>> {
        self.destinations().unanswered_sinks()
    }

    /// Returns the destination of an endpoint that has these names, the most specific first. Its state is in the folder of
    /// its WAL, and moves there from the folder of its component.
    pub fn endpoint_destination(
        &self,
        component: &str,
        names: &[&str],
        folder: &Path,
        wal: &Path,
    ) -> Option<Destination> {
        self.destinations()
            .endpoint_destination(component, names, folder, wal)
    }
}

/// Configurations.
impl Ownership {
    /// Tells the other members this member's part in a rollout.
    pub async fn announce_rollout(&self, status: Status) {
        self.parts.announcer.announce_rollout(status).await;
    }

    /// Returns the members that take part in a rollout, by name.
    pub fn rollout_statuses(&self) -> Vec<(String, Status)> {
        statuses(&self.member().view())
    }

    /// Tells other members which configuration runs here, by a hash of at most 512 bytes. Called at
    /// the start and after each reload. This moves no keys.
    pub async fn announce_configuration(&self, hash: &str) {
        self.parts.announcer.announce_configuration(hash).await;
    }
}

/// The end of this member.
impl Ownership {
    /// Hands over all shared keys to other members, and waits for this at most for `patience`. Returns
    /// true if all keys are handed over, and also, at once, if there is no other active member.
    pub async fn hand_over(&self, patience: Duration) -> bool {
        self.member().begin_hand_over();
        let view = self.member().view();
        let me = self.member().name();
        if !view
            .members()
            .iter()
            .any(|member| member.node.name != *me && member.phase == Phase::Active)
        {
            return true;
        }
        let mut work = Work::begin("hand over");
        self.member().set_phase(Phase::Leaving).await;
        let drained = async {
            while !self.shards().is_drained() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        let is_drained = tokio::time::timeout(patience, drained).await.is_ok();
        if !is_drained {
            work.failed("not all keys were claimed in time");
        }
        is_drained
    }

    /// Tells the cluster that this node leaves.
    pub async fn leave(&self) {
        self.member().membership().leave().await;
    }

    /// Returns the reason why this node has stopped working on keys: another node runs under the
    /// same name.
    pub fn withdrawn(&self) -> Option<&str> {
        self.member().withdrawn()
    }

    /// Waits until this node has [withdrawn](Ownership::withdrawn).
    pub async fn withdrawal(&self) {
        self.member().withdrawal().await;
    }

    /// Notes that the agent stops, and that its logs have to be sent or handed over by `deadline`.
    pub fn begin_leaving(&self, deadline: tokio::time::Instant) {
        self.member().leaving().begin_leaving(deadline);
    }

    /// Returns the deadline of [`Ownership::begin_leaving`], or `None` if the agent does not stop.
    pub fn leave_deadline(&self) -> Option<tokio::time::Instant> {
        self.member().leaving().leave_deadline()
    }

    /// Notes that the volume may be deleted when the agent has stopped.
    pub fn set_storage_ephemeral(&self) {
        self.member().leaving().set_storage_ephemeral();
    }

    /// Returns the time after which undelivered data is lost. It is `None` if the agent does not stop, or if its volume lasts.
    pub fn loss_deadline(&self) -> Option<tokio::time::Instant> {
        self.member().leaving().loss_deadline()
    }

    /// Lets a component that has stopped finish its logs, while the other components stop. `work` returns the number
    /// of records that stay on the volume.
    pub fn finish_logs(&self, work: impl Future<Output = u64> + Send + 'static) {
        self.member().leaving().finish_logs(work);
    }

    /// Waits for all work of [`Ownership::finish_logs`]. Returns the number of records that stay on the volume.
    pub async fn logs_finished(&self) -> u64 {
        let member = self.member();
        member.leaving().logs_finished(member.membership()).await
    }
}

/// The parts.
impl Ownership {
    pub(crate) fn new(
        membership: Arc<dyn Membership>,
        peers: Option<Peers>,
        pulse: Pulse,
        options: &StartOptions,
    ) -> Self {
        let member = Arc::new(LocalMember::new(
            membership,
            peers,
            options.is_handover_only,
        ));
        let mut delivery = DeliveryOptions::default();
        delivery.backlog_wait = options.backlog_wait;
        delivery.copies = options.has_backlog_copies;
        let parts = Parts {
            shards: Arc::new(Shards::new(member.clone())),
            readiness: Readiness::new(member.clone()),
            admission: Admission::new(member.clone(), options.initial_size),
            loads: Loads::new(options.is_balancing),
            destinations: Destinations::new(member.clone(), delivery),
            relays: Relays::new(member.clone()),
            announcer: Announcer::new(member.clone()),
            diagnosis: Diagnosis::new(),
            views: Views::new(),
            member,
            pulse,
            zone_labels: options.zone_labels.clone(),
            shared: Mutex::default(),
            has_storage_room: options.has_storage_room,
        };
        Ownership {
            parts: Arc::new(parts),
        }
    }

    pub(crate) fn member(&self) -> &LocalMember {
        &self.parts.member
    }

    pub(crate) fn shards(&self) -> &Shards {
        &self.parts.shards
    }

    pub(crate) fn admission(&self) -> &Admission {
        &self.parts.admission
    }

    pub(crate) fn loads(&self) -> &Loads {
        &self.parts.loads
    }

    pub(crate) fn destinations(&self) -> &Destinations {
        &self.parts.destinations
    }

    pub(crate) fn relays(&self) -> &Relays {
        &self.parts.relays
    }

    pub(crate) fn diagnosis(&self) -> &Diagnosis {
        &self.parts.diagnosis
    }

    pub(crate) fn views(&self) -> &Views {
        &self.parts.views
    }

    pub(crate) fn pulse(&self) -> &Pulse {
        &self.parts.pulse
    }
}
