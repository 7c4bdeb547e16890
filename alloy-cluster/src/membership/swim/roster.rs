//! Foca's members and their attributes as a [`View`], and the changes between two views.

use std::sync::Arc;
use std::time::Instant;

use super::attributes::ATTRIBUTES_MAX;
use super::protocol::{Participation, Swim};
use crate::membership::event::ClusterEvent;
use crate::membership::node::Identity;
use crate::membership::wire::codec::Attributes;
use crate::membership::wire::installation::Installation;
use crate::membership::wire::versions::MEMBER_VERSION_MIN;
use crate::membership::{Member, Node, NodeName, Phase, View};

impl Swim {
    pub(super) fn renew_view(&mut self, now: Instant) {
        if self.participation != Participation::Member {
            return;
        }
        self.view_is_stale = false;
        let mut identities: Vec<Identity> = self
            .foca
            .iter_members()
            .map(|member| member.id().clone())
            .filter(|identity| !self.is_foreign(identity))
            .collect();
        identities.retain(|identity| !self.refuse_if_too_old(now, identity));
        identities.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        let members = self.attributes.with(|known| {
            let others = identities
                .iter()
                .map(|identity| member_of(identity, known.get(&identity.name)));
            others.chain([self.my_member()]).collect()
        });
        let next = View {
            interruptions: self.view.interruptions,
            ..View::new(self.view.epoch() + 1, members)
        };
        let next = self.attributes.with(|known| {
            next.with_unknown(|node| {
                let is_other_life = |known: &Arc<Attributes>| known.incarnation != node.incarnation;
                node.name != self.mine.name && known.get(&node.name).is_none_or(is_other_life)
            })
        });
        self.follow(now, &next, &identities);
        if next.content == self.view.content {
            return;
        }
        let (events, gone) = changes(&self.view, &next, &self.mine.name);
        for event in events {
            self.push_event(event);
        }
        for node in gone {
            // A member that leaves sends its last phase in the same packet, so the last view does
            // not have this phase yet.
            let last = self.attributes.of(&node.name, node.incarnation);
            let said_goodbye = last.is_some_and(|attributes| attributes.phase == Phase::Leaving);
            self.push_event(match said_goodbye {
                true => ClusterEvent::MemberLeft(node),
                false => ClusterEvent::MemberDown(node),
            });
        }
        self.attributes.prune(|name| next.member(name).is_some());
        self.known.prune(ATTRIBUTES_MAX);
        let was_alone = self.view.members().len() == 1;
        self.view = Arc::new(next);
        if was_alone {
            self.regain_contact();
        }
        self.view_changed_at = now;
        self.follow_size();
        self.gossip_soon(now);
    }

    /// Returns true if no packet is exchanged with a node that is too old or of another installation, so that each forgets the other.
    /// The latter waits until all members have a mark: one without would tell the node's own installation that it is down.
    pub(super) fn is_shut_out(&self, identity: &Identity) -> bool {
        let mut nodes = self.view.members().iter().map(|member| &member.node);
        self.too_old(identity).is_some()
            || self.is_foreign(identity)
                && nodes.all(|node| self.mark_of(&node.name, node.incarnation).is_some())
    }

    /// Returns the attributes of a node if they show that it is too old to be a member. This is the only check of versions above the envelope
    /// of a packet.
    pub(super) fn too_old(&self, node: &Identity) -> Option<Arc<Attributes>> {
        let attributes = self.attributes.of(&node.name, node.incarnation)?;
        let is_too_old = attributes.versions().highest < MEMBER_VERSION_MIN
            || (self.is_program_too_old)(&attributes.version);
        is_too_old.then_some(attributes)
    }

    fn is_foreign(&self, identity: &Identity) -> bool {
        self.installation.is_some_and(|mine| {
            let theirs = self.mark_of(&identity.name, identity.incarnation);
            theirs.is_some_and(|theirs| theirs != mine.in_revision())
        })
    }

    fn mark_of(&self, name: &NodeName, incarnation: u64) -> Option<u32> {
        Installation::of_revision(self.attributes.of(name, incarnation)?.revision)
    }

    /// Watches the members that are next on the circle in this view.
    fn follow(&mut self, now: Instant, view: &View, identities: &[Identity]) {
        let Some(me) = view.index_of(&self.mine.name) else {
            return;
        };
        self.watch.follow(now, me, view, |index| {
            let name = &view.members()[index].node.name;
            let found = identities
                .binary_search_by(|identity| identity.name.cmp(name))
                .ok()?;
            Some(identities[found].clone())
        });
    }

    pub(super) fn my_member(&self) -> Member {
        member_with(self.foca.identity().node(), &self.mine)
    }
}

/// Returns a member with its attributes. If they have not arrived yet, the member owns nothing.
fn member_of(identity: &Identity, attributes: Option<&Arc<Attributes>>) -> Member {
    match attributes.filter(|attributes| attributes.incarnation == identity.incarnation) {
        Some(attributes) => member_with(identity.node(), attributes),
        None => Member::new(identity.node()),
    }
}

fn member_with(node: Node, attributes: &Attributes) -> Member {
    Member {
        node,
        phase: attributes.phase,
        zone: attributes.zone.clone(),
        weight: attributes.weight,
        version: attributes.version.clone(),
        metadata: attributes.metadata.clone(),
    }
}

/// Returns the events for members that joined, restarted or changed their phase, and the nodes that
/// are no longer in the view.
fn changes(old: &View, new: &View, me: &NodeName) -> (Vec<ClusterEvent>, Vec<Node>) {
    let (mut events, mut gone) = (Vec::new(), Vec::new());
    let mut before = old.members().iter().peekable();
    for member in new.members() {
        // Both lists are sorted by name.
        while let Some(old) = before.next_if(|old| old.node.name < member.node.name) {
            gone.push(old.node.clone());
        }
        let before = before.next_if(|old| old.node.name == member.node.name);
        if member.node.name == *me {
            continue;
        }
        match before {
            None => events.push(ClusterEvent::MemberUp(member.node.clone())),
            Some(before) if before.node != member.node => {
                events.push(ClusterEvent::MemberReplaced(member.node.clone()));
            }
            Some(before) if before.phase != member.phase => {
                let name = member.node.name.clone();
                events.push(ClusterEvent::MemberPhase {
                    name,
                    phase: member.phase,
                });
            }
            Some(_) => {}
        }
    }
    gone.extend(before.map(|old| old.node.clone()));
    (events, gone)
}
