//! [`HandoverDriver`]: connects the handovers of a member with its cluster and with the clock.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::time::sleep_until;

use super::bundles::{self, Addressed, Bundles};
use super::deadlines::Deadlines;

use crate::handover::Handover;
use crate::membership::net::{Cluster, Incoming};
use crate::membership::{ClusterEvent, Membership, NodeName, Phase, View};
use crate::sharding::balance::{Balancer, KeyCost, Load, MemberLoad, Workload};
use crate::sharding::{Key, StableKey};
use crate::timeouts::{MEMBER_TIMEOUT, NEVER};

/// A set of keys with its [`Handover`], which the [`HandoverDriver`] shares with the code that works on the keys.
pub trait Group: Send + Sync {
    /// Returns the name of the group, which is the same on all members. It is the channel of the group's messages.
    fn name(&self) -> &str;

    /// Locks the handover for a call that causes no [`Event`](crate::Event).
    fn with_handover<T>(&self, call: impl FnOnce(&mut Handover) -> T) -> T;

    /// Locks the handover for a call that may cause events, and wakes the code that handles them.
    fn change<T>(&self, change: impl FnOnce(&mut Handover, Instant) -> T) -> T;

    /// Returns false if this member works on all keys of the group. The driver then passes it only timeouts.
    fn is_shared(&self) -> bool {
        true
    }

    /// Returns the time at which the driver has to take its next turn for this group.
    fn poll_deadline(&self) -> Option<Instant> {
        self.with_handover(|handover| handover.poll_deadline())
    }

    /// Returns the messages to send, with their receivers.
    fn take_messages(&self) -> Vec<(NodeName, Bytes)> {
        self.with_handover(|handover| std::iter::from_fn(|| handover.poll_message()).collect())
    }
}

/// All groups of a member. They may come and go while the driver runs. The caller gives a new group its first view.
pub trait Groups: Sync {
    /// The type of the groups.
    type Group: Group;

    /// Returns the current groups.
    fn all(&self) -> Vec<Arc<Self::Group>>;

    /// Returns the group with this name.
    fn find(&self, name: &str) -> Option<Arc<Self::Group>>;

    /// Waits until a group was added, or the caller has changed a handover. Cancelling this must be safe.
    fn changed(&self) -> impl Future<Output = ()> + Send;

    /// Returns the names of the groups that may have got a message to send, a report or an earlier deadline since the last
    /// call, also by the driver's own changes. Apart from views and rounds, the driver looks only at these.
    #[doc(hidden)]
    fn take_changed(&self) -> Vec<Arc<str>> {
        self.all().iter().map(|group| group.name().into()).collect()
    }

    /// Does the caller's own work for a changed group, after its messages are sent.
    #[doc(hidden)]
    fn after_sending(&self, _group: &Self::Group) {}

    /// Takes a [report](Handover::poll_report) for the logs.
    fn report(&self, event: ClusterEvent);

    /// Returns false while this member must neither offer nor take keys to balance the load.
    fn may_balance(&self) -> bool {
        true
    }

    /// Returns true if this member gives keys away while it is far above its share, although it may not balance.
    #[doc(hidden)]
    fn may_shed(&self) -> bool {
        false
    }

    /// Returns the time for which keys with saved states wait if this member becomes active without the members that it expects.
    #[doc(hidden)]
    fn patience_alone(&self) -> Duration {
        MEMBER_TIMEOUT
    }

    /// Returns true if the messages of all groups may travel together. The driver then has to get those of every channel.
    #[doc(hidden)]
    fn takes_bundles(&self) -> bool {
        false
    }

    /// Takes the loads of the members, every 2 s.
    fn note_loads(&self, _loads: Vec<MemberLoad>) {}
}

/// Passes views, messages and timeouts to the handovers of a member, and sends their messages. The caller only starts
/// and stops the work on keys. [`Worker`](crate::Worker) is built on it.
///
/// - A message for a group that does not exist here is answered, so that its sender does not wait for this member.
/// - A [`Balancer`] moves keys by their [costs](Handover::set_cost), over all shared groups together.
/// - If the member becomes active without having found the members that it is told to join, keys with saved states
///   [wait](Handover::wait_if_alone) for 10 s.
pub struct HandoverDriver<'a, G> {
    membership: &'a dyn Membership,
    cluster: Option<&'a Cluster>,
    groups: &'a G,
    view: Arc<View>,
    balancer: Balancer,
    bundles: Bundles,
    deadlines: Deadlines,
    /// The groups that have changed since their messages were sent.
    changed: BTreeSet<Arc<str>>,
    /// True from the change of a shared group until a round of the balancer finds none.
    has_shared: bool,
}

impl<G> std::fmt::Debug for HandoverDriver<'_, G> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("HandoverDriver")
            .field("view", &self.view)
            .finish_non_exhaustive()
    }
}

impl<'a, G: Groups> HandoverDriver<'a, G> {
    /// Creates a driver, and passes the current view to the groups. `cluster` sends the messages; it is `None` if there
    /// is no network, as with [`Solo`](crate::membership::Solo).
    pub fn new(
        membership: &'a dyn Membership,
        cluster: Option<&'a Cluster>,
        groups: &'a G,
    ) -> Self {
        let balancer = Balancer::new(Instant::now(), membership.me().clone());
        let mut driver = HandoverDriver {
            membership,
            cluster,
            groups,
            view: membership.view(),
            balancer,
            bundles: Bundles::default(),
            deadlines: Deadlines::default(),
            changed: BTreeSet::new(),
            has_shared: false,
        };
        driver.pass_view();
        driver.send();
        driver
    }

    /// Waits for the next view, message, deadline or change, and handles it. Call it in a loop; cancelling it is safe.
    ///
    /// `incoming` waits for the next message, as the `recv` of [`Cluster::incoming`] does. A message is returned if no
    /// group has its channel and the channel contains `#`: such channels are for the caller's own messages.
    pub async fn turn(
        &mut self,
        incoming: impl Future<Output = Option<Incoming>>,
    ) -> Option<Incoming> {
        for name in self.groups.take_changed() {
            self.plan(&name, self.groups.find(&name).as_deref());
            self.changed.insert(name);
        }
        let balances = self.has_shared && self.cluster.is_some();
        let deadline = self
            .deadlines
            .first()
            .unwrap_or_else(|| Instant::now() + NEVER);
        let mut for_caller = None;
        tokio::select! {
            view = self.membership.changed(self.view.epoch()) => {
                self.wait_if_first(&view);
                self.view = view;
                self.pass_view();
            }
            Some(message) = incoming => for_caller = self.deliver(message),
            () = self.groups.changed() => {}
            () = sleep_until(self.balancer.poll_deadline().into()), if balances => self.begin_round(),
            () = sleep_until(deadline.into()) => {
                self.handle_timeout(deadline);
            }
        }
        #[cfg(feature = "testing")]
        for group in self.shared_groups() {
            group.with_handover(Handover::check_step);
        }
        self.send();
        for_caller
    }

    fn begin_round(&mut self) {
        let mut shared = SharedGroups(self.shared_groups().collect());
        self.has_shared = !shared.0.is_empty();
        if !self.has_shared {
            return;
        }
        self.balancer.set_paused(!self.groups.may_balance());
        self.balancer.may_shed = self.groups.may_shed();
        self.balancer.handle_timeout(Instant::now(), &mut shared);
        self.groups.note_loads(self.balancer.loads());
        // All groups compare their keys at once, so a round wakes each member once.
        for group in shared.0 {
            group.change(Handover::compare_keys);
        }
    }

    fn handle_timeout(&mut self, deadline: Instant) {
        let now = Instant::now().max(deadline);
        // Groups that are not shared have timers, too. A deadline that is not handled would be due again at once.
        while let Some(name) = self.deadlines.pop_due(now) {
            if let Some(group) = self.groups.find(&name)
                && group.poll_deadline().is_some_and(|due| due <= now)
            {
                group.change(Handover::handle_timeout);
            }
            self.changed.insert(name);
        }
    }

    /// Notes when a changed group needs its next turn. `None` stands for a group that is gone.
    fn plan(&mut self, name: &Arc<str>, group: Option<&G::Group>) {
        self.has_shared |= group.is_some_and(Group::is_shared);
        self.deadlines
            .set(name, group.and_then(Group::poll_deadline));
    }

    fn shared_groups(&self) -> impl Iterator<Item = Arc<G::Group>> {
        self.groups
            .all()
            .into_iter()
            .filter(|group| group.is_shared())
    }

    fn pass_view(&mut self) {
        self.bundles.follow(&self.view);
        self.balancer.set_view(Instant::now(), self.view.clone());
        for group in self.shared_groups() {
            group.change(|handover, now| {
                // A new group may have got a later view than the driver has seen.
                if handover.view_epoch() <= self.view.epoch() {
                    handover.set_view(now, self.view.clone());
                }
            });
        }
    }

    /// Holds back the keys with saved states if the next view makes this node active, and it has not found the members
    /// that it is told to join: they may be about to start.
    fn wait_if_first(&self, next: &View) {
        let phase = |view: &View| view.member(self.membership.me()).map(|me| me.phase);
        let is_activated =
            phase(&self.view) == Some(Phase::Joining) && phase(next) == Some(Phase::Active);
        if is_activated
            && next.members().len() == 1
            && self.cluster.is_some_and(Cluster::expects_members)
        {
            let patience = self.groups.patience_alone();
            for group in self.shared_groups() {
                group.change(|handover, now| handover.wait_if_alone(now, patience));
            }
        }
    }

    /// Passes a message to its group. Returns it if it is for the caller.
    fn deliver(&mut self, message: Incoming) -> Option<Incoming> {
        if message.channel != bundles::CHANNEL || !self.groups.takes_bundles() {
            return self.deliver_one(message);
        }
        for (channel, payload) in self
            .bundles
            .unpack(&self.view, &message.from, &message.payload)
        {
            let from = message.from.clone();
            self.deliver_one(Incoming {
                from,
                channel,
                payload,
            });
        }
        None
    }

    /// Sends the messages of the changed groups, and plans their next turns.
    fn send(&mut self) {
        self.changed.extend(self.groups.take_changed());
        let names = std::mem::take(&mut self.changed);
        let groups: Vec<_> = names.iter().map(|name| self.groups.find(name)).collect();
        let shared = groups.iter().flatten().filter(|group| group.is_shared());
        self.send_messages(shared.map(Arc::as_ref));
        for (name, group) in names.iter().zip(&groups) {
            if let Some(group) = group {
                self.groups.after_sending(group);
            }
            self.plan(name, group.as_deref());
        }
    }

    fn send_messages<'g>(&mut self, groups: impl Iterator<Item = &'g G::Group>)
    where
        G::Group: 'g,
    {
        let Some(cluster) = self.cluster else { return };
        let of_balancer = Vec::from_iter(std::iter::from_fn(|| self.balancer.poll_message()));
        // The balancer uses the channel of a group, because a caller may pass on only those.
        let first = of_balancer
            .first()
            .and_then(|_| self.shared_groups().next());
        let mut by_member: BTreeMap<NodeName, Vec<Addressed<'_>>> = BTreeMap::new();
        for group in groups {
            for (to, message) in group.take_messages() {
                by_member
                    .entry(to)
                    .or_default()
                    .push((group.name(), message));
            }
            while let Some(report) = group.with_handover(Handover::poll_report) {
                self.groups.report(report);
            }
        }
        if let Some(group) = &first {
            for (to, message) in of_balancer {
                by_member
                    .entry(to)
                    .or_default()
                    .push((group.name(), message));
            }
        }
        let me = self.view.member(self.membership.me());
        let me = me.filter(|_| self.groups.takes_bundles());
        for (to, mut messages) in by_member {
            if let Some(me) = me {
                messages = self
                    .bundles
                    .pack(Instant::now(), me.node.incarnation, &to, messages);
            }
            for (channel, message) in messages {
                cluster.send(&to, channel, message);
            }
        }
    }

    fn deliver_one(&mut self, message: Incoming) -> Option<Incoming> {
        let group = self
            .groups
            .find(&message.channel)
            .filter(|group| group.is_shared());
        if group.is_none() && message.channel.contains('#') {
            return Some(message);
        }
        if Balancer::is_message(&message.payload) {
            let mut workload = SharedGroups(self.shared_groups().collect());
            self.balancer.set_paused(!self.groups.may_balance());
            self.balancer.handle_message(
                Instant::now(),
                &message.from,
                &message.payload,
                &mut workload,
            );
        } else if let Some(group) = group {
            group.change(|handover, now| {
                handover.handle_message(now, &message.from, &message.payload)
            });
        } else if let Some(cluster) = self.cluster
            && let Some(reply) = Handover::reply_without_group(&message.payload)
        {
            cluster.send(&message.from, &message.channel, reply);
        }
        None
    }
}

/// The keys of all shared groups together.
struct SharedGroups<G>(Vec<Arc<G>>);

impl<G: Group> Workload for SharedGroups<G> {
    fn measure(&mut self, now: Instant) -> Load {
        self.0
            .iter()
            .map(|group| group.with_handover(|handover| handover.measure(now)))
            .sum()
    }

    fn movable(&self) -> Vec<KeyCost> {
        let mut all = Vec::new();
        for group in &self.0 {
            let (id, keys) = (
                Key::of(group.name()),
                group.with_handover(|handover| handover.movable()),
            );
            all.extend(keys.into_iter().map(|key| KeyCost { group: id, ..key }));
        }
        all
    }

    fn take(&mut self, _now: Instant, from: &NodeName, keys: &[KeyCost]) -> f64 {
        let mut taken = 0.0;
        for group in &self.0 {
            let id = Key::of(group.name());
            let keys: Vec<KeyCost> = keys.iter().filter(|key| key.group == id).cloned().collect();
            if !keys.is_empty() {
                taken += group.change(|handover, now| handover.take(now, from, &keys));
            }
        }
        taken
    }
}
