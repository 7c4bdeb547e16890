//! [`Swim`]: takes times and packets, and returns packets, messages, events and deadlines.

use std::collections::{HashSet, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use foca::{Foca, State, Timer};
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use super::attributes::AttributeStore;
use super::isolation::Isolation;
use super::known::Known;
use super::renewal::Renewal;
use super::runtime::{Collected, foca_config, transmissions};
use super::strangers::Strangers;
use super::suspicion::{Due, Suspicions};
use super::types::{Refused, SwimConfig, SwimStats};
use super::watch::{TICKS, Watch};
use crate::error::Error;
use crate::membership::config::Timing;
use crate::membership::event::ClusterEvent;
use crate::membership::node::Identity;
use crate::membership::wire::codec::{self, Attributes, Codec};
use crate::membership::wire::installation::Installation;
use crate::membership::wire::packet;
use crate::membership::wire::seal::{KeyRing, Sealer};
use crate::membership::wire::versions::{REVISION_COUNTER, Versions};
use crate::membership::{NodeName, Phase, View};
use crate::timers::Timers;

/// Largest number of packets that wait to be sent. New ones are dropped. A caller that polls after each call stays
/// far below this limit.
const PACKETS_MAX: usize = 4096;
/// Largest number of events that wait to be polled. New ones are dropped.
const EVENTS_MAX: usize = 1024;
/// Number of events for which memory is kept when the queue is empty.
const EVENTS_KEPT: usize = 16;
/// Largest number of stream messages that wait to be sent. New ones are dropped, and the member that asked for one
/// asks another member. The full state of 1,000 members takes 60 KiB.
const MESSAGES_MAX: usize = 128;
/// Number of randomly chosen join addresses that are contacted at a time. One answer is enough, and 1,000 nodes
/// that start together must not all contact all others.
const JOIN_FAN_OUT: usize = 8;
/// Number of members that are notified directly when this node leaves. Gossip notifies the others.
const GOODBYE_FAN_OUT: u8 = 32;
/// Time for which news waits for more news before it is sent outside the regular gossip interval.
const GOSSIP_DELAY: Duration = Duration::from_millis(10);

/// Tells whether this node still takes part in the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Participation {
    Member,
    Left,
    Withdrawn,
}

enum Alarm {
    Foca(Timer<Identity>),
    Gossip,
    Reconnect,
    Watch,
}

/// The membership protocol of one node, without a clock and without sockets. Poll for output after every call of a
/// `handle_*` function.
///
/// A node uses about 1 KiB of memory per known name (at most 20,000 names), plus the queues, whose sizes are
/// limited.
pub struct Swim {
    pub(super) foca: Foca<Identity, Codec, StdRng, AttributeStore>,
    pub(super) runtime: Collected,
    pub(super) attributes: AttributeStore,
    pub(super) mine: Attributes,
    pub(super) cluster: u64,
    pub(super) installation: Option<Installation>,
    pub(super) speaks: Versions,
    /// The caller's check of [`Member::version`](crate::Member::version).
    pub(super) is_program_too_old: fn(&str) -> bool,
    pub(super) timing: Timing,
    pub(super) participation: Participation,
    pub(super) view: Arc<View>,
    pub(super) view_changed_at: Instant,
    /// True if foca has changes that are not in the view yet.
    pub(super) view_is_stale: bool,
    alarms: Timers<Alarm>,
    gossip_is_due: bool,
    transmissions: u8,
    pub(super) known: Known,
    pub(super) suspicions: Suspicions,
    pub(super) watch: Watch,
    pub(super) isolation: Isolation,
    pub(super) renewal: Renewal,
    pub(super) sealer: Sealer,
    pub(super) syncs: super::sync::Syncs,
    pub(super) packets: VecDeque<(SocketAddr, Bytes)>,
    pub(super) messages: VecDeque<(NodeName, Bytes)>,
    pub(super) events: VecDeque<ClusterEvent>,
    pub(super) strangers: Strangers,
    pub(super) greeted_at: Option<Instant>,
    /// The result of [`take_packet`](Swim::take_packet) for the packet that is being processed.
    pub(super) unknown_caller: Option<Identity>,
    pub(super) is_joined: bool,
    pub(super) stats: SwimStats,
    pub(super) other_versions: u64,
    pub(super) random: StdRng,
}

impl std::fmt::Debug for Swim {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Swim")
            .field("view", &self.view())
            .finish_non_exhaustive()
    }
}

impl Swim {
    /// Creates a node that knows no other members yet.
    pub fn new(now: Instant, config: SwimConfig) -> Result<Self, Error> {
        Swim::speaking(now, config, Versions::SPOKEN)
    }

    /// Creates a node that speaks these versions, as an older or a newer program does.
    pub(crate) fn speaking(
        now: Instant,
        config: SwimConfig,
        speaks: Versions,
    ) -> Result<Self, Error> {
        let SwimConfig {
            cluster,
            me,
            timing,
            seed,
            keys,
        } = config;
        check_length("cluster name", cluster.len(), 1, 255)?;
        check_length(
            "node name",
            me.node.name.as_str().len(),
            1,
            codec::NAME_BYTES_MAX,
        )?;
        check_length("zone", me.zone.len(), 0, codec::ZONE_BYTES_MAX)?;
        check_length("version", me.version.len(), 0, codec::VERSION_BYTES_MAX)?;
        check_metadata(&me.metadata)?;
        if me.weight == 0 {
            return Err(Error::Weight);
        }
        let identity = Identity::from(me.node.clone());
        let attributes = AttributeStore::new(me.node.name.clone(), seed);
        let foca = Foca::with_custom_broadcast(
            identity,
            foca_config(&timing, transmissions(1)),
            StdRng::seed_from_u64(seed),
            Codec {
                me: me.node.name.clone(),
            },
            attributes.clone(),
        );
        let mine = Attributes {
            name: me.node.name.clone(),
            incarnation: me.node.incarnation,
            revision: speaks.in_revision(),
            phase: me.phase,
            weight: me.weight,
            zone: me.zone.clone(),
            version: me.version.clone(),
            metadata: me.metadata.clone(),
        };
        let sealer = Sealer::new(keys, seed, &me.node);
        let mut swim = Swim {
            foca,
            runtime: Collected::default(),
            attributes,
            mine,
            cluster: packet::cluster_hash(&cluster),
            installation: None,
            speaks,
            is_program_too_old: |_| false,
            timing,
            participation: Participation::Member,
            view: Arc::new(View::new(1, vec![me])),
            view_changed_at: now,
            view_is_stale: false,
            alarms: Timers::new(),
            gossip_is_due: false,
            transmissions: transmissions(1),
            known: Known::new(seed),
            suspicions: Suspicions::default(),
            watch: Watch::default(),
            isolation: Isolation::new(now),
            renewal: Renewal::new(now),
            sealer,
            syncs: super::sync::Syncs::default(),
            packets: VecDeque::new(),
            messages: VecDeque::new(),
            events: VecDeque::new(),
            strangers: Strangers::default(),
            greeted_at: None,
            unknown_caller: None,
            is_joined: false,
            stats: SwimStats::default(),
            other_versions: 0,
            // This random stream differs from foca's, though both have the same seed.
            random: StdRng::seed_from_u64(!seed),
        };
        if swim.sealer.is_open() {
            swim.push_event(ClusterEvent::InTheClear);
        }
        swim.alarms
            .push(now + swim.timing.reconnect_interval, Alarm::Reconnect);
        // The random delay prevents nodes that start together from sending their heartbeats together.
        let first = swim
            .timing
            .watch_interval
            .mul_f64(swim.random.random_range(0.0..1.0));
        swim.alarms.push(now + first, Alarm::Watch);
        swim.publish_mine(now);
        Ok(swim)
    }

    /// Refuses the nodes of other installations. Nodes that name none are accepted. Call it before the first packet.
    #[doc(hidden)]
    pub fn set_installation(&mut self, name: &str) {
        let installation = Installation::new(name);
        self.installation = Some(installation);
        self.mine.revision |= installation.in_revision();
        self.broadcast_mine();
    }

    /// Refuses the nodes for whose [version](crate::Member::version) the function returns true.
    pub fn refuse_older_programs(&mut self, is_too_old: fn(&str) -> bool) {
        self.is_program_too_old = is_too_old;
    }

    /// Returns the current members.
    pub fn view(&self) -> &Arc<View> {
        &self.view
    }

    /// Returns true once a member has sent its full state to this node. Before that, the view may lack existing
    /// members, so it is too early to own keys. The first node of a cluster never receives a state and has to
    /// continue after some time.
    pub fn is_joined(&self) -> bool {
        self.is_joined
    }

    /// Returns the counters.
    pub fn stats(&self) -> SwimStats {
        self.stats
    }

    /// Returns the numbers of refused messages.
    pub fn refused(&self) -> Refused {
        Refused {
            damaged: self.stats.malformed,
            other_cluster: self.stats.foreign,
            other_version: self.other_versions,
            other_key: self.stats.unsealed,
        }
    }

    /// Replaces the keys. The next packet is encrypted with the new ring. Packets that only the old ring can
    /// decrypt are refused from now on.
    pub fn set_key_ring(&mut self, keys: Option<KeyRing>) {
        let was_open = self.sealer.is_open();
        self.sealer.set_keys(keys);
        if self.sealer.is_open() && !was_open {
            self.push_event(ClusterEvent::InTheClear);
        }
    }

    /// Asks the nodes at these addresses to accept this node into the cluster. If more than eight addresses are
    /// unknown, eight of them are chosen at random. Repeated calls reach all addresses.
    pub fn handle_join(&mut self, now: Instant, addresses: &[SocketAddr]) {
        self.contact(now, addresses.iter().copied().map(Identity::wildcard));
    }

    /// Does the same as [`handle_join`](Swim::handle_join) for the members of a hint. Other nodes at their addresses ignore it.
    #[cfg(feature = "tokio")]
    pub(crate) fn handle_hint(&mut self, now: Instant, members: &[(NodeName, SocketAddr)]) {
        let members = members.iter().cloned();
        let named = members.map(|(name, address)| Identity::any_life(name, address));
        self.contact(now, named);
    }

    fn contact(&mut self, now: Instant, nodes: impl Iterator<Item = Identity>) {
        if self.participation != Participation::Member {
            return;
        }
        let known: HashSet<SocketAddr> = self
            .view
            .members()
            .iter()
            .map(|member| member.node.address)
            .collect();
        let mut strange: Vec<_> = nodes
            .filter(|node| !known.contains(&node.address))
            // An older node would take each announcement for a new member, which then never answers.
            .filter(|node| !self.strangers.was_too_old(now, node.address))
            .collect();
        strange.shuffle(&mut self.random);
        for node in strange.into_iter().take(JOIN_FAN_OUT) {
            let _sent_or_too_long = self.foca.announce(node, &mut self.runtime);
        }
        self.settle(now);
    }

    /// Announces a new phase of this node to the other members.
    pub fn set_phase(&mut self, now: Instant, phase: Phase) {
        if self.participation == Participation::Member && self.mine.phase != phase {
            self.mine.phase = phase;
            self.publish_mine(now);
        }
    }

    /// Announces new metadata of this node to the other members. More than 512 bytes are an error and change
    /// nothing. Ownership does not depend on metadata.
    pub fn set_metadata(&mut self, now: Instant, metadata: &[u8]) -> Result<(), Error> {
        check_metadata(metadata)?;
        if self.participation == Participation::Member && *self.mine.metadata != *metadata {
            self.mine.metadata = metadata.into();
            self.publish_mine(now);
        }
        Ok(())
    }

    /// Announces that this node leaves. Poll the packets once more, and then drop the node. The others know after
    /// one or two gossip intervals.
    pub fn handle_leave(&mut self, now: Instant) {
        if self.participation != Participation::Member {
            return;
        }
        // Every packet of the two rounds announces that this node leaves.
        let mut config = foca_config(&self.timing, 2 * GOODBYE_FAN_OUT);
        config.num_indirect_probes =
            std::num::NonZeroUsize::new(GOODBYE_FAN_OUT.into()).expect("32 is not zero");
        let _only_intervals_are_refused = self.foca.set_config(config);
        self.set_phase(now, Phase::Leaving);
        // The announcement is sent twice, because a packet may be lost and nobody would notice.
        let _sent_or_too_long = self.foca.leave_cluster(&mut self.runtime);
        let _sent_or_too_long = self.foca.gossip(&mut self.runtime);
        self.settle(now);
        self.participation = Participation::Left;
    }

    /// Does all work that is due at `now`.
    pub fn handle_timeout(&mut self, now: Instant) {
        if self.participation != Participation::Member {
            return;
        }
        self.renew_lease(now);
        self.check_contact(now);
        let stalled = self
            .poll_deadline()
            .is_some_and(|due| now > due + self.timing.watch_interval / 2);
        if stalled {
            self.suspicions.grant_after_stall(now);
            self.watch.forgive(now);
        }
        while let Some(alarm) = self.alarms.pop_due(now) {
            match alarm {
                Alarm::Foca(timer) => {
                    // Errors concern only timers that were set before a change of identity, and are harmless.
                    let _stale = self.foca.handle_timer(timer, &mut self.runtime);
                }
                Alarm::Gossip => {
                    self.gossip_is_due = false;
                    let _sent_or_too_long = self.foca.gossip(&mut self.runtime);
                }
                Alarm::Watch => {
                    self.watch_others(now);
                    self.seek_contact(now);
                    self.alarms
                        .push(now + self.timing.watch_interval / TICKS, Alarm::Watch);
                }
                Alarm::Reconnect => {
                    let pause = self.reconnect();
                    self.alarms.push(now + pause, Alarm::Reconnect);
                }
            }
            self.settle(now);
        }
        self.judge(now);
        self.settle(now);
    }

    /// Notifies suspects again, and declares those down whose time is over.
    fn judge(&mut self, now: Instant) {
        if self.suspicions.next().is_none_or(|at| at > now) {
            return;
        }
        let foca = &self.foca;
        let due = self.suspicions.take_due(now, |suspicion| {
            foca.iter_membership_state().any(|member| {
                *member.id() == suspicion.identity
                    && member.incarnation() == suspicion.incarnation
                    && member.state() == State::Suspect
            })
        });
        for due in due {
            match due {
                Due::Accuse(suspicion) => self.accuse(&suspicion),
                Due::Declare(suspicion) => {
                    if let Some(until) = self.isolated_until(now) {
                        self.suspicions.postpone(suspicion, until);
                        continue;
                    }
                    self.stats.declared_down += 1;
                    let down =
                        foca::Member::new(suspicion.identity, suspicion.incarnation, State::Down);
                    // A node that hears nobody keeps this to itself. When it is back, the others would believe it.
                    let is_passed_on = self.lease().cut_off.is_none();
                    self.apply_quietly(down, is_passed_on);
                }
            }
        }
    }

    /// Returns the time at which [`handle_timeout`](Swim::handle_timeout) has to be called next.
    pub fn poll_deadline(&self) -> Option<Instant> {
        if self.participation != Participation::Member {
            return None;
        }
        let view = self
            .view_is_stale
            .then(|| self.view_changed_at + self.view_pause());
        [self.alarms.next(), self.suspicions.next(), view]
            .into_iter()
            .flatten()
            .min()
    }

    /// Returns the next datagram to send, with its destination.
    pub fn poll_packet(&mut self) -> Option<(SocketAddr, Bytes)> {
        self.packets.pop_front()
    }

    /// Returns the next message that has to reach a member over a stream, because it is too long for a datagram.
    pub fn poll_message(&mut self) -> Option<(NodeName, Bytes)> {
        self.messages.pop_front()
    }

    /// Returns the next event.
    pub fn poll_event(&mut self) -> Option<ClusterEvent> {
        if self.events.is_empty() {
            // A start of 1,000 nodes causes 1,000 events, but later there are hardly any.
            self.events.shrink_to(EVENTS_KEPT);
        }
        self.events.pop_front()
    }

    pub(super) fn publish_mine(&mut self, now: Instant) {
        if self.mine.revision & REVISION_COUNTER == REVISION_COUNTER {
            self.take_incarnation(self.mine.incarnation.saturating_add(1));
        }
        self.mine.revision += 1;
        self.broadcast_mine();
        self.settle(now);
        // This node's own changes appear in its own view at once.
        self.renew_view(now);
    }

    fn broadcast_mine(&mut self) {
        let mut bytes = Vec::new();
        self.mine.encode(&mut bytes);
        let _fits = self.foca.add_broadcast(&bytes);
    }

    /// Processes the output of foca, and renews the view if it has changed.
    pub(super) fn settle(&mut self, now: Instant) {
        let mut runtime = std::mem::take(&mut self.runtime);
        for (to, data) in runtime.packets.drain(..) {
            let data = self.with_winner(&to, data);
            self.send(packet::PacketKind::Swim, &to, &data);
        }
        for (timer, after) in runtime.timers.drain(..) {
            if let Timer::ChangeSuspectToDown {
                member_id,
                incarnation,
                ..
            } = timer
            {
                self.suspect(now, member_id, incarnation);
            } else {
                self.alarms.push(now + after, Alarm::Foca(timer));
            }
        }
        if runtime.rejoined {
            self.stats.rejoins += 1;
            self.push_event(ClusterEvent::Rejoined);
        }
        self.view_is_stale |= self.attributes.take_changed() | runtime.changed;
        if self.view_is_stale && now >= self.view_changed_at + self.view_pause() {
            self.renew_view(now);
        }
        runtime.changed = false;
        runtime.rejoined = false;
        self.runtime = runtime;
    }

    /// Returns the time for which changes are collected before the view is renewed. Creating a view of 1,000
    /// members takes half a millisecond, and there are 1,000 changes per second while they all start. The first
    /// change after a quiet period is applied at once, and so are all changes below 64 members.
    pub(super) fn view_pause(&self) -> Duration {
        match self.foca.num_members() {
            ..64 => Duration::ZERO,
            members => Duration::from_millis((members * 3 / 4).min(750) as u64),
        }
    }

    /// Adapts the number of times that each piece of news is sent to the number of members.
    pub(super) fn follow_size(&mut self) {
        let wanted = transmissions(self.foca.num_members() + 1);
        if wanted != self.transmissions && self.participation == Participation::Member {
            self.transmissions = wanted;
            let _only_intervals_are_refused =
                self.foca.set_config(foca_config(&self.timing, wanted));
        }
    }

    /// Schedules gossip outside the regular interval, so that news reaches all members in a few round trips.
    pub(super) fn gossip_soon(&mut self, now: Instant) {
        if !self.gossip_is_due {
            self.gossip_is_due = true;
            self.alarms.push(now + GOSSIP_DELAY, Alarm::Gossip);
        }
    }

    /// Returns the time that a suspect has to object. Above ten members, it grows by a quarter for each tenfold
    /// increase in members. The suspect is asked directly, so gossip only has to deliver its answer in time if the
    /// direct path is broken.
    pub(super) fn patience(&self) -> Duration {
        let members = self.view.members().len().max(10) as f64;
        self.timing.suspicion.mul_f64(0.75 + members.log10() / 4.0)
    }

    pub(super) fn push_packet(&mut self, to: SocketAddr, packet: Bytes) {
        if self.packets.len() < PACKETS_MAX {
            self.stats.packets_sent += 1;
            self.stats.bytes_sent += packet.len() as u64;
            self.packets.push_back((to, packet));
        } else {
            self.stats.dropped += 1;
        }
    }

    pub(super) fn push_message(&mut self, to: NodeName, message: Bytes) {
        if self.messages.len() < MESSAGES_MAX {
            self.messages.push_back((to, message));
        } else {
            self.stats.dropped += 1;
        }
    }

    pub(super) fn push_event(&mut self, event: ClusterEvent) {
        if self.events.len() < EVENTS_MAX {
            self.events.push_back(event);
        } else {
            self.stats.dropped += 1;
        }
    }
}

pub(crate) fn check_metadata(metadata: &[u8]) -> Result<(), Error> {
    check_length("metadata", metadata.len(), 0, codec::METADATA_BYTES_MAX)
}

fn check_length(field: &'static str, bytes: usize, min: usize, max: usize) -> Result<(), Error> {
    if (min..=max).contains(&bytes) {
        Ok(())
    } else {
        Err(Error::Length {
            field,
            bytes,
            min,
            max,
        })
    }
}
