//! The rank of the members for a key: those in its zone, among them the one that has pinned it, then the sharder's order.

use std::sync::Arc;

use super::machine::Handover;
use crate::sharding::rendezvous::is_another_zone;
use crate::{Key, NodeName, Rank, View};

/// The reasons for the owner of a key.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct Placement {
    /// The active members, the best first, whether or not they can work on the key.
    pub ranking: Vec<NodeName>,
    /// The key's preferred zone.
    pub zone: Option<Arc<str>>,
    /// True if the zone has no effect, because a member has other zones or an older version.
    pub is_zone_ignored: bool,
    /// The member that would rank first, if the key has moved to balance the load.
    pub moved_from: Option<NodeName>,
}

impl Handover {
    /// Returns the reasons for the owner of a key.
    pub fn placement(&self, key: Key) -> Placement {
        let ranking = self.first_ranked(key, self.view.members().len());
        let zone = self.zones.by_key.get(&key).cloned();
        let moved_from = self
            .owner_without_pin(key)
            .filter(|name| ranking.first() != Some(name))
            .cloned();
        Placement {
            is_zone_ignored: zone.is_some() && !self.zones.are_used,
            ranking,
            zone,
            moved_from,
        }
    }

    /// Returns the first member in rank for each key under any view, as an index in its members, or `u32::MAX` if none is
    /// active. The result is that of [`Sharder::assign`](crate::Sharder::assign), with the zones and the keys that have moved
    /// to balance the load.
    pub fn owners_under(&self, view: &View, keys: &[Key]) -> Vec<u32> {
        let (mut owners, mut draws) = (vec![u32::MAX; keys.len()], vec![0; keys.len()]);
        self.sharder.assign(keys, view, &mut owners, &mut draws);
        let mut rank = Rank::new();
        for (key, owner) in keys.iter().zip(&mut owners) {
            if self.zone_of(*key).is_some() || self.pins.of_key(*key, view).is_some() {
                self.rank(*key, view, 1, &mut rank);
                *owner = rank.first().map_or(u32::MAX, |index| *index as u32);
            }
        }
        owners
    }

    /// Writes the best `count` members for the key to `rank`. As with a sharder, the second one is in another zone than the
    /// first, if possible.
    pub(super) fn rank(&self, key: Key, view: &View, count: usize, rank: &mut Rank) {
        let (zone, pin) = (self.zone_of(key), self.pins.of_key(key, view));
        if zone.is_none() && pin.is_none() {
            return self.sharder.rank(key, view, count, rank);
        }
        let members = view.members();
        self.sharder.rank(key, view, members.len(), rank);
        rank.sort_by_key(|index| {
            let member = &members[*index];
            (
                zone.is_some_and(|zone| *member.zone != *zone),
                pin.is_none_or(|(_, name)| *name != member.node.name),
            )
        });
        let is_elsewhere =
            |index: &usize| is_another_zone(&members[rank[0]].zone, &members[*index].zone);
        if let Some(place) = rank.iter().position(is_elsewhere) {
            rank[1..=place].rotate_right(1);
        }
        rank.truncate(count);
    }

    pub(super) fn owner_without_pin(&self, key: Key) -> Option<&NodeName> {
        let (members, zone) = (self.view.members(), self.zone_of(key));
        let mut rank = Rank::new();
        self.sharder.rank(
            key,
            &self.view,
            if zone.is_some() { members.len() } else { 1 },
            &mut rank,
        );
        let in_zone = rank
            .iter()
            .find(|index| zone == Some(&*members[**index].zone));
        in_zone
            .or(rank.first())
            .map(|index| &members[*index].node.name)
    }
}
