//! Incoming packets and states of peers, packets of other clusters, and news about this node's own
//! name.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use foca::{Message, State};

use super::attributes::ATTRIBUTES_MAX;
use super::duties::NEWCOMERS_MAX;
use super::protocol::{Participation, Swim};
use super::screen::screen;
use super::sync::{FullState, SyncKind, Told};
use crate::membership::event::ClusterEvent;
use crate::membership::node::{Identity, Life};
use crate::membership::wire::codec::{self, Attributes, CodecError};
use crate::membership::wire::packet::{self, NOTICE, Packet, PacketError, PacketKind};
use crate::membership::wire::versions::REVISION_COUNTER;
use crate::membership::{NodeName, Phase, View};

impl Swim {
    /// Processes a datagram. Any bytes are safe: a datagram that cannot be decoded completely
    /// changes nothing.
    pub fn handle_packet(&mut self, now: Instant, from: SocketAddr, bytes: &[u8]) {
        if let Some(caller) = self.take_packet(now, from, bytes) {
            self.greet(now, &caller);
        }
    }

    /// Processes a datagram. Returns its sender if that is an unknown node which writes to an earlier process with this
    /// node's name. That process may have been a member of another cluster, so the caller decides on a [greeting](Swim::greet).
    pub(crate) fn take_packet(
        &mut self,
        now: Instant,
        from: SocketAddr,
        bytes: &[u8],
    ) -> Option<Identity> {
        self.stats.packets_received += 1;
        if self.participation != Participation::Member {
            return None;
        }
        self.renew_lease(now);
        match packet::open(&mut self.sealer, self.speaks, self.cluster, bytes) {
            Ok(packet) if packet.digest == NOTICE => self.strangers.note(now, from, packet.speaks),
            Ok(packet)
                if self
                    .installation
                    .is_some_and(|mine| mine.refuses(packet.digest)) =>
            {
                self.handle_foreign(now, from, false);
            }
            Ok(packet) => self.handle_opened(now, from, &packet),
            Err(PacketError::Malformed) => self.stats.malformed += 1,
            Err(PacketError::Foreign) => self.handle_foreign(now, from, packet::is_notice(bytes)),
            Err(PacketError::OtherVersion(theirs)) => {
                self.handle_other_version(now, from, packet::is_notice(bytes), theirs);
            }
            Err(PacketError::UnknownKind) => {}
            Err(PacketError::Unsealed) => self.handle_unsealed(now, from, packet::is_notice(bytes)),
            Err(PacketError::Repeated) => self.stats.unsealed += 1,
        }
        self.unknown_caller.take()
    }

    fn handle_opened(&mut self, now: Instant, from: SocketAddr, packet: &Packet<'_>) {
        if packet.speaks.lowest > self.speaks.lowest {
            // The answer must not be in the version for unknown nodes.
            self.strangers.note(now, from, packet.speaks);
        }
        match packet.kind {
            PacketKind::Swim => self.handle_swim(now, packet.digest, &packet.payload),
            PacketKind::Accuse => self.handle_accusation(now, &packet.payload),
            PacketKind::Watch => self.handle_watch(now, packet.digest, &packet.payload),
            PacketKind::Beat => self.handle_beat(now, packet.digest, &packet.payload),
        }
    }

    /// Processes a message that a peer returned from [`poll_message`](Swim::poll_message).
    pub fn handle_message(&mut self, now: Instant, from: &NodeName, bytes: &[u8]) {
        if self.participation != Participation::Member {
            return;
        }
        self.renew_lease(now);
        match FullState::decode(bytes) {
            Ok(state) => self.handle_state(now, from, state),
            Err(error) => self.count(error),
        }
    }

    pub(super) fn handle_state(&mut self, now: Instant, from: &NodeName, state: FullState) {
        self.hear(now);
        // A newcomer receives the states of all members. The others already know them, so it does
        // not pass them on.
        let news = state
            .members
            .iter()
            .filter(|member| self.known.is_news(member))
            .count();
        let is_passed_on = news * 4 <= self.view.members().len() + 4;
        let told =
            (state.kind == SyncKind::Ask).then(|| Told::by(&state, &self.known, &self.attributes));
        let mut identities = state.members.iter().map(|member| member.id());
        let sender = identities.rfind(|identity| identity.name == *from).cloned();
        for member in state.members.into_iter().take(ATTRIBUTES_MAX) {
            let me = self.foca.identity();
            if member.id().name == me.name {
                if member.id() != me {
                    self.handle_namesake(now, &member.id().clone(), member.state());
                }
            } else if self.known.is_news(&member) {
                self.apply_from_state(now, member, is_passed_on);
            }
        }
        for attributes in state.attributes {
            if attributes.name == self.mine.name {
                self.handle_earlier_life(now, &attributes);
                continue;
            }
            if !self.attributes.is_news(&attributes) {
                continue;
            }
            if is_passed_on {
                let mut bytes = Vec::new();
                attributes.encode(&mut bytes);
                let _known_or_new = self.foca.add_broadcast(&bytes);
            } else {
                self.attributes.insert(attributes);
            }
        }
        // An older node has no cluster that this one could have joined.
        if sender.is_some_and(|sender| self.refuse_if_too_old(now, &sender)) {
            return self.settle(now);
        }
        if let Some(told) = told {
            let answer = self.full_state(SyncKind::Answer, &told);
            self.push_message(from.clone(), answer);
        }
        self.is_joined = true;
        self.settle(now);
    }

    /// Counts a message that does not decode, unless it only is of an unknown kind.
    fn count(&mut self, error: CodecError) {
        self.stats.malformed += u64::from(error != CodecError::Unknown);
    }

    fn handle_swim(&mut self, now: Instant, digest: u64, payload: &[u8]) {
        let me = self.foca.identity().clone();
        let screened = match screen(&me.name, payload) {
            Ok(screened) => screened,
            Err(error) => return self.count(error),
        };
        let source = screened.header.src.clone();
        if self.refuse_if_too_old(now, &source) || self.is_shut_out(&source) {
            return;
        }
        // An address is no identity: the member that this packet is meant for is gone, and may have been of another cluster.
        if screened.header.dst.name != me.name {
            return;
        }
        if source.name != me.name && self.is_from_unknown_caller(&screened.header) {
            return self.handle_call(now, &source);
        }
        if source.name == me.name {
            // This is our own packet, because one of the addresses to join is our own.
            if source != me {
                self.handle_namesake(now, &source, State::Alive);
            }
            return;
        }
        let namesakes: Vec<_> = screened
            .namesakes(&me)
            .map(|(identity, state)| (identity.clone(), state))
            .collect();
        for (identity, state) in namesakes {
            self.handle_namesake(now, &identity, state);
        }
        if self.participation != Participation::Member
            || !self.has_room_for(&screened.members, &source)
        {
            return;
        }
        self.hear(now);
        let is_renewed = *self.foca.identity() != me;
        if !is_renewed {
            self.watch.heard(now, &source);
            // A packet is outdated if its sender is down or if it is addressed to an earlier life
            // of this node.
            let is_taken = screened.header.dst == me && !self.known.is_down(&source);
            let (own, others): (Vec<_>, Vec<_>) = screened
                .members
                .iter()
                .partition(|member| *member.id() == source);
            if is_taken {
                self.apply_news(
                    now,
                    others
                        .iter()
                        .copied()
                        .filter(|member| member.id().name != me.name),
                );
                self.apply_about_me(others.iter().copied().filter(|member| *member.id() == me));
            }
            // Foca ignores a packet for an earlier life. Its sender must remain news, or the full state would not add it.
            if screened.header.dst == me || screened.header.message == Message::Announce {
                self.known.note(&foca::Member::new(
                    source.clone(),
                    screened.header.src_incarnation,
                    State::Alive,
                ));
            }
            // Errors have been counted or concern another life of this node. In both cases nothing
            // has been applied.
            let payload = screened.without_members(payload);
            self.attributes
                .pass_on(self.foca.custom_broadcast_backlog() < NEWCOMERS_MAX);
            let _refused = self.foca.handle_data(&payload, &mut self.runtime);
            // News about the sender itself comes last, because foca ignores the rest of a packet if
            // its sender is down or has left.
            if is_taken {
                self.apply_news(now, own.into_iter());
            }
        }
        if screened.header.dst != me && screened.header.message != Message::Announce {
            self.greet(now, &source);
        }
        self.settle(now);
        self.compare(now, digest, &source);
    }

    /// Returns true if an unknown node writes to an earlier life of this node's name. Nothing in such a packet is believed.
    fn is_from_unknown_caller(&self, header: &foca::Header<Identity>) -> bool {
        let is_join = header.message == Message::Announce && header.dst.is_wildcard();
        !is_join && header.dst != *self.foca.identity() && self.known.of(&header.src).is_none()
    }

    /// Handles a node that knows only an earlier life of this node's name.
    fn handle_call(&mut self, now: Instant, caller: &Identity) {
        match self.known.of(caller) {
            Some(_) => self.greet(now, caller),
            None => self.unknown_caller = Some(caller.clone()),
        }
    }

    fn apply_news<'a>(
        &mut self,
        now: Instant,
        members: impl Iterator<Item = &'a foca::Member<Identity>>,
    ) {
        for member in members {
            if self.known.is_news(member) {
                if member.state() == State::Alive {
                    // The member has objected to a suspicion, and others have heard it. If only
                    // this node cannot hear the member, it must not suspect it again and again.
                    self.watch.heard(now, member.id());
                }
                self.apply(member.clone());
            }
        }
    }

    /// Passes news about this node itself to foca, which objects to a suspicion and rejoins if this
    /// node was declared down.
    fn apply_about_me<'a>(&mut self, members: impl Iterator<Item = &'a foca::Member<Identity>>) {
        for member in members.filter(|member| member.state() != State::Alive) {
            let _sent =
                self.foca
                    .apply_many(std::iter::once(member.clone()), true, &mut self.runtime);
        }
    }

    /// Announces this life of the node to a living member that knows only an earlier one.
    pub(crate) fn greet(&mut self, now: Instant, source: &Identity) {
        if self
            .greeted_at
            .is_none_or(|at| now >= at + self.timing.gossip_interval)
        {
            self.greeted_at = Some(now);
            let _sent_or_too_long = self.foca.announce(source.clone(), &mut self.runtime);
            self.settle(now);
        }
    }

    fn has_room_for(&self, members: &[foca::Member<Identity>], source: &Identity) -> bool {
        let known = self.foca.iter_membership_state();
        if known.len() + members.len() < ATTRIBUTES_MAX {
            return true;
        }
        known
            .map(|member| &member.id().name)
            .any(|name| *name == source.name)
            && members.is_empty()
    }

    /// Handles news about another life of this node's name. An older life is ignored. A newer life
    /// that is down was an earlier run of this node, with a clock that was ahead. The same is true
    /// for a living one at this node's own address. A living one at another address has taken over
    /// the name.
    fn handle_namesake(&mut self, now: Instant, other: &Identity, state: State) {
        let me = self.foca.identity();
        if !other.beats(me) || self.participation != Participation::Member {
            return;
        }
        if state == State::Down || other.address == me.address {
            self.take_incarnation(other.incarnation.max(me.incarnation).saturating_add(1));
            self.publish_mine(now);
            return;
        }
        self.participation = Participation::Withdrawn;
        self.push_event(ClusterEvent::NameTaken(other.node()));
        self.packets.clear();
        self.mine.phase = Phase::Joining;
        let me = self.my_member();
        self.view = Arc::new(View::new(self.view.epoch() + 1, vec![me]));
    }

    /// Handles attributes that others know of this node. If they are from an earlier run with the same incarnation,
    /// the others would take them for newer than this node's own.
    fn handle_earlier_life(&mut self, now: Instant, known: &Attributes) {
        let is_current =
            known.incarnation == self.mine.incarnation && known.revision >= self.mine.revision;
        if is_current && *known != self.mine {
            self.take_incarnation(known.incarnation.saturating_add(1));
            self.publish_mine(now);
        }
    }

    /// Continues under a higher incarnation, as if this node had restarted.
    pub(super) fn take_incarnation(&mut self, incarnation: u64) {
        let next = Identity::new(Life {
            incarnation,
            renewal: 0,
            ..Life::clone(self.foca.identity())
        });
        let _sent_or_too_long = self.foca.change_identity(next, &mut self.runtime);
        self.mine.incarnation = incarnation;
        self.mine.revision &= !REVISION_COUNTER;
    }

    fn handle_accusation(&mut self, now: Instant, mut payload: &[u8]) {
        let accused = codec::take_identity(&mut payload);
        let incarnation = codec::take_u16(&mut payload);
        let accuser = codec::take_identity(&mut payload);
        let (Ok(accused), Ok(incarnation), Ok(accuser)) = (accused, incarnation, accuser) else {
            self.stats.malformed += 1;
            return;
        };
        if accused == *self.foca.identity() && accuser.name != accused.name {
            self.hear(now);
            let suspicion = foca::Member::new(accused, incarnation, State::Suspect);
            self.apply_about_me(std::iter::once(&suspicion));
            // The announcement contains our incarnation number, which is now newer than the
            // suspicion.
            let _sent_or_too_long = self.foca.announce(accuser, &mut self.runtime);
            self.settle(now);
        } else if accused.name == self.foca.identity().name {
            self.handle_call(now, &accuser);
        }
    }

    /// Answers a member that asks whether this node lives.
    fn handle_watch(&mut self, now: Instant, digest: u64, mut payload: &[u8]) {
        let asked = codec::take_identity(&mut payload);
        let (Ok(asked), Ok(source)) = (asked, codec::take_identity(&mut payload)) else {
            self.stats.malformed += 1;
            return;
        };
        let me = self.foca.identity().clone();
        if asked == me && source.name != me.name {
            self.hear(now);
            self.watch.heard(now, &source);
            self.send_beat(&source);
            self.compare(now, digest, &source);
        } else if asked.name == me.name && source.name != me.name {
            self.handle_call(now, &source);
        }
    }

    /// Processes the heartbeat of another member.
    fn handle_beat(&mut self, now: Instant, digest: u64, mut payload: &[u8]) {
        let to = codec::take_u64(&mut payload);
        let (Ok(to), Ok(source)) = (to, codec::take_u64(&mut payload)) else {
            self.stats.malformed += 1;
            return;
        };
        // If the sender does not know this life of the node yet, its heartbeat is ignored. The
        // sender is probed later, when its heartbeats are missing.
        if to != self.foca.identity().tag() {
            return;
        }
        self.hear(now);
        if let Some(source) = self.watch.heard_tag(now, source) {
            self.compare(now, digest, &source);
        }
    }

    /// Applies a state that a peer sent about a member. If the peer reports a member as down that
    /// this node considers alive, the member is only suspected: the peer may have been cut off from
    /// it, and the state "down" cannot be reverted.
    fn apply_from_state(
        &mut self,
        now: Instant,
        member: foca::Member<Identity>,
        is_passed_on: bool,
    ) {
        let known = self.known.of(member.id());
        match member.state() {
            State::Alive => self.apply_quietly(member, is_passed_on),
            State::Suspect if known.is_none() => {
                let member =
                    foca::Member::new(member.id().clone(), member.incarnation(), State::Alive);
                self.apply_quietly(member, is_passed_on);
            }
            State::Suspect => {}
            State::Down => match known.map(|known| (known.state(), known.incarnation())) {
                Some((State::Alive | State::Suspect, incarnation))
                    if !self.is_leaving(&member.id().name) =>
                {
                    self.suspect(now, member.id().clone(), incarnation);
                }
                _ => self.apply(member),
            },
        }
    }

    pub(super) fn apply_quietly(&mut self, member: foca::Member<Identity>, is_passed_on: bool) {
        self.known.note(&member);
        let _sent = self
            .foca
            .apply_many(std::iter::once(member), is_passed_on, &mut self.runtime);
    }
}
