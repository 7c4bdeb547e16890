//! [`Placer`]: says which member ranks first for a key, from the order of the sharder and the overrides (`overrides.rs`).
//!
//! Each function that can change a rank returns [`Moved`], which the compiler does not let its caller ignore.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::ability::{Ability, Failures};
use super::key_sets::{KeySets, hash};
use super::loans::Loan;
use super::members::{Members, ViewChange};
use super::overrides::{Obstacle, Overrides, Row, Terms};
use super::send_queue::SendQueue;
use super::table::Table;
use super::types::{KeyProblem, KeyProblemKind};
use super::wire::{BucketKeys, Message, Summary};
use crate::membership::{NodeName, Phase, View};
use crate::sharding::rendezvous::is_another_zone;
use crate::sharding::{Key, Rank, Sharder, StableKey};

/// The reasons for the owner of a key.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct Placement {
    /// The active members, the best first, whether or not they can work on the key.
    pub ranking: Vec<NodeName>,
    /// The key's preferred zone.
    pub zone: Option<Arc<str>>,
    /// True if the zone has no effect, because a member has other zones.
    pub is_zone_ignored: bool,
    /// The member that would rank first, if the key has moved to balance the load.
    pub moved_from: Option<NodeName>,
}

/// The keys whose owner or successor may have changed.
#[must_use = "these keys have to be placed again"]
#[derive(Default)]
pub(super) struct Moved {
    pub(super) keys: Vec<Key>,
    /// True if any other key may have moved, too.
    pub(super) is_all: bool,
}

impl Moved {
    pub(super) fn keys(keys: impl IntoIterator<Item = Key>) -> Self {
        Moved {
            keys: keys.into_iter().collect(),
            is_all: false,
        }
    }

    pub(super) fn all_if(is_all: bool) -> Self {
        Moved {
            keys: Vec::new(),
            is_all,
        }
    }
}

/// The first two members for a key.
#[derive(Clone, Default, PartialEq)]
pub(super) struct Seats {
    pub(super) owner: Option<NodeName>,
    pub(super) successor: Option<NodeName>,
}

impl Seats {
    pub(super) fn contains(&self, name: &NodeName) -> bool {
        self.successor
            .iter()
            .chain(&self.owner)
            .any(|one| one == name)
    }

    /// Returns the member that keeps a copy while `me` acts on the key. This is the successor, or if `me` is the
    /// successor, the owner that has not claimed the key yet.
    pub(super) fn keeper(&self, me: &NodeName) -> Option<&NodeName> {
        self.successor
            .iter()
            .chain(&self.owner)
            .find(|name| *name != me)
    }
}

pub(super) struct Placer {
    me: NodeName,
    view: Arc<View>,
    sharder: Arc<dyn Sharder>,
    overrides: Overrides,
    pub(super) key_sets: KeySets,
    ability: Ability,
    failures: Failures,
    /// True if the view is that of a cluster. A node without one has nobody to give a key to, so obstacles, zones and pins do not count.
    is_in_cluster: bool,
    /// The digest of the zones of the keys in the set; 0 if none has a zone.
    zones_digest: u64,
    has_announced_zones: bool,
    /// True if the preferences of the keys count: their zones and their affinities.
    uses_preferences: bool,
}

impl Placer {
    pub(super) fn new(members: &Members, sharder: Arc<dyn Sharder>) -> Self {
        Placer {
            me: members.me().clone(),
            view: members.view().clone(),
            sharder,
            overrides: Overrides::default(),
            key_sets: KeySets::default(),
            ability: Ability::Able,
            failures: Failures::default(),
            is_in_cluster: false,
            zones_digest: 0,
            has_announced_zones: false,
            uses_preferences: false,
        }
    }

    pub(super) fn sharder(&self) -> &dyn Sharder {
        &*self.sharder
    }

    #[cfg(feature = "tokio")]
    pub(super) fn set_sharder(&mut self, sharder: Arc<dyn Sharder>) {
        self.sharder = sharder;
    }

    pub(super) fn overrides(&self) -> &Overrides {
        &self.overrides
    }

    pub(super) fn ability(&self) -> Ability {
        self.ability
    }

    /// Returns the owner and the successor with all overrides.
    pub(super) fn seats(&self, key: Key) -> Seats {
        let ranked = self.ranked(key);
        let borrower = match self.overrides.loan(key) {
            Some(Loan::Lent(to)) => to,
            Some(Loan::Borrowed(_)) => &self.me,
            _ => return ranked,
        };
        Seats {
            owner: Some(borrower.clone()),
            successor: ranked.owner,
        }
    }

    /// Returns the owner and the successor without the key's loan.
    fn ranked(&self, key: Key) -> Seats {
        let members = self.view.members();
        let mut rank = self.rank(key, &self.view, 2);
        let lacks_group = |index: &usize| self.key_sets.lacks_group(self.name(*index));
        let is_skipped = rank
            .iter()
            .any(|index| !self.is_eligible(self.name(*index), key) || lacks_group(index));
        if is_skipped && !self.key_sets.is_deleted(key) {
            rank = self.rank(key, &self.view, members.len());
            // The sort is stable, so an obstacle that all members share changes nothing.
            let zone = self.zone_of(key);
            rank.sort_by_key(|index| {
                let is_outside = zone.is_some_and(|zone| *members[*index].zone != *zone);
                (self.obstacle(self.name(*index), key), is_outside)
            });
            // A member without the group stays the owner of a new key during the grace, but it keeps no copy.
            rank[1..].sort_by_key(lacks_group);
        }
        let mut names = rank.into_iter().map(|index| self.name(index).clone());
        Seats {
            owner: names.next(),
            successor: names.next(),
        }
    }

    /// Returns the first members in rank, whether or not they are eligible.
    pub(super) fn first_ranked(&self, key: Key, count: usize) -> Vec<NodeName> {
        let rank = self.rank(key, &self.view, count);
        rank.into_iter()
            .map(|index| self.name(index).clone())
            .collect()
    }

    /// Returns the best `count` members by zone, pin and sharder. As with a sharder, the second one is in another zone than
    /// the first, if possible.
    fn rank(&self, key: Key, view: &View, count: usize) -> Rank {
        let zone = self.zone_of(key);
        let own_pin = self.overrides.pin(key, view);
        let key = self.affinity_of(key).unwrap_or(key);
        let pin = own_pin.or_else(|| self.overrides.pin(key, view));
        let mut rank = Rank::new();
        if zone.is_none() && pin.is_none() {
            self.sharder.rank(key, view, count, &mut rank);
            return rank;
        }
        let members = view.members();
        self.sharder.rank(key, view, members.len(), &mut rank);
        rank.sort_by_key(|index| {
            let member = &members[*index];
            let is_outside = zone.is_some_and(|zone| *member.zone != *zone);
            (
                is_outside,
                pin.is_none_or(|(_, name)| *name != member.node.name),
            )
        });
        let elsewhere = rank
            .iter()
            .position(|index| is_another_zone(&members[rank[0]].zone, &members[*index].zone));
        if let Some(place) = elsewhere {
            rank[1..=place].rotate_right(1);
        }
        rank.truncate(count);
        rank
    }

    fn name(&self, index: usize) -> &NodeName {
        &self.view.members()[index].node.name
    }

    fn owner_without_pin(&self, key: Key) -> Option<&NodeName> {
        let members = self.view.members();
        let zone = self.zone_of(key);
        let count = if zone.is_some() { members.len() } else { 1 };
        let mut rank = Rank::new();
        let key = self.affinity_of(key).unwrap_or(key);
        self.sharder.rank(key, &self.view, count, &mut rank);
        let in_zone = rank
            .iter()
            .find(|index| zone == Some(&*members[**index].zone));
        in_zone.or(rank.first()).map(|index| self.name(*index))
    }

    /// Returns the zone whose members rank first for the key.
    fn zone_of(&self, key: Key) -> Option<&str> {
        let zone = self.overrides.zone(key)?;
        self.uses_preferences.then_some(&**zone)
    }

    pub(super) fn affinity_of(&self, key: Key) -> Option<Key> {
        self.overrides
            .affinity(key)
            .filter(|_| self.uses_preferences)
    }

    pub(super) fn is_in_zone(&self, name: &NodeName, key: Key) -> bool {
        self.view
            .member(name)
            .is_some_and(|member| self.zone_of(key) == Some(&*member.zone))
    }

    pub(super) fn obstacle(&self, name: &NodeName, key: Key) -> Option<Obstacle> {
        if !self.is_in_cluster {
            None
        } else if *name == self.me {
            Obstacle::of(self.ability)
        } else {
            self.key_sets.obstacle(name, key)
        }
    }

    pub(super) fn is_eligible(&self, name: &NodeName, key: Key) -> bool {
        self.obstacle(name, key).is_none()
    }

    /// Returns true if some member may be skipped for some key.
    pub(super) fn has_obstacles(&self) -> bool {
        Obstacle::of(self.ability).is_some() || self.key_sets.has_obstacles()
    }

    fn is_active(&self, name: &NodeName) -> bool {
        self.view
            .member(name)
            .is_some_and(|member| member.phase == Phase::Active)
    }

    pub(super) fn may_pin(&self, name: &NodeName) -> bool {
        self.is_in_cluster && self.is_active(name)
    }

    /// Returns true if another member works on the keys of this group, or is about to, and would take those of this node.
    pub(super) fn has_successors(&self) -> bool {
        self.view.members().iter().any(|member| {
            let name = &member.node.name;
            let takes_none = self.key_sets.ability(name) == Some(Ability::Retired)
                || self.key_sets.lacks_group(name);
            *name != self.me && member.phase != Phase::Leaving && !takes_none
        })
    }

    pub(super) fn placement(&self, key: Key) -> Placement {
        let ranking = self.first_ranked(key, self.view.members().len());
        let zone = self.overrides.zone(key).cloned();
        let moved_from = self
            .owner_without_pin(key)
            .filter(|name| ranking.first() != Some(name))
            .cloned();
        Placement {
            is_zone_ignored: zone.is_some() && !self.uses_preferences,
            ranking,
            zone,
            moved_from,
        }
    }

    pub(super) fn owners_under(&self, view: &View, keys: &[Key]) -> Vec<u32> {
        let mut owners = vec![u32::MAX; keys.len()];
        self.sharder
            .assign(keys, view, &mut owners, &mut vec![0; keys.len()]);
        for (key, owner) in keys.iter().zip(&mut owners) {
            if self.preference_hash(*key) != 0 || self.overrides.pin(*key, view).is_some() {
                *owner = self
                    .rank(*key, view, 1)
                    .first()
                    .map_or(u32::MAX, |index| *index as u32);
            }
        }
        owners
    }

    pub(super) fn key_problem(&self, key: Key, table: &Table) -> Option<KeyProblem> {
        let entry = table.get(key)?;
        let owner = self.first_ranked(key, 1).pop()?;
        let is_owned = entry
            .owner()
            .is_some_and(|name| self.is_eligible(name, key));
        let kind = match self.obstacle(&owner, key)? {
            _ if !is_owned => KeyProblemKind::NoOwner,
            _ if !entry.acts() => return None,
            Obstacle::UnknownKey => KeyProblemKind::UnknownToOwner,
            Obstacle::Unable | Obstacle::Retired => KeyProblemKind::OwnerCannotWork,
        };
        Some(KeyProblem { key, owner, kind })
    }

    /// Takes a new view. Without overrides, the result lacks the keys that the sharder moves (`affected.rs`).
    pub(super) fn follow_view(
        &mut self,
        now: Instant,
        members: &Members,
        change: Option<&ViewChange>,
        queue: &mut SendQueue,
    ) -> Moved {
        self.view = members.view().clone();
        let Some(change) = change else {
            return Moved::default();
        };
        let had_obstacles = self.has_obstacles();
        self.is_in_cluster = self.view.is_admitted(&self.me);
        let pinned = self.overrides.keys_with(|row| !row.pins.is_empty());
        for name in self.overrides.pinning_members() {
            if change.restarted.contains(&name) || !self.may_pin(&name) {
                self.overrides.set_pins(&name, Terms::new());
            }
        }
        for name in self.key_sets.follow_members(now, &self.me, &self.view) {
            self.ask_for_summary(&name, queue);
        }
        self.review_zones();
        if had_obstacles || self.overrides.rows().any(|(_, row)| row.needs_agreement()) {
            return Moved::all_if(true);
        }
        Moved::keys(pinned)
    }

    /// Notes that a key has joined the set of this node.
    pub(super) fn add_key(&mut self, now: Instant, key: Key) {
        self.key_sets.add_key(now, key);
        self.zones_digest = self.zones_digest.wrapping_add(self.preference_hash(key));
    }

    /// Notes that a key has left the set of this node.
    pub(super) fn remove_key(&mut self, key: Key) {
        self.key_sets.remove_key(key);
        self.zones_digest = self.zones_digest.wrapping_sub(self.preference_hash(key));
    }

    /// Replaces the zones of these keys.
    pub(super) fn set_zones(
        &mut self,
        zones: impl IntoIterator<Item = (Key, Option<Arc<str>>)>,
        table: &Table,
    ) -> Moved {
        let mut moved = Moved::default();
        for (key, zone) in zones {
            let zone = zone.filter(|zone| !zone.is_empty());
            if self.overrides.zone(key) == zone.as_ref() {
                continue;
            }
            let before = self.preference_hash(key);
            self.overrides.set_zone(key, zone);
            moved.keys.extend(self.update_digest(key, before, table));
        }
        moved
    }

    /// Replaces the affinities of these keys. A key with a new one loses this node's pin, so that it joins the others.
    pub(super) fn set_affinities(
        &mut self,
        affinities: &[(Key, Option<Key>)],
        table: &Table,
        queue: &mut SendQueue,
    ) -> Moved {
        let (mut keys, mut terms) = (Vec::new(), self.own_pins().clone());
        for &(key, affinity) in affinities {
            let before = self.preference_hash(key);
            if self.overrides.affinity(key) != affinity {
                self.overrides.set_affinity(key, affinity);
                keys.extend(self.update_digest(key, before, table));
                if affinity.is_some() {
                    terms.remove(&key);
                }
            }
        }
        keys.extend(self.set_own_pins(terms, queue).keys);
        Moved::keys(keys)
    }

    /// Replaces the digest of the setting for zones and affinities, and tells all members of a change.
    pub(super) fn set_setting(&mut self, setting: u64, queue: &mut SendQueue) -> Moved {
        if std::mem::replace(&mut self.key_sets.setting, setting) == setting {
            return Moved::default();
        }
        self.ask_all(queue);
        Moved::all_if(self.review_zones())
    }

    /// Replaces the key's part of the digest. Returns the key if it is in the table.
    fn update_digest(&mut self, key: Key, before: u64, table: &Table) -> Option<Key> {
        if table.get(key)?.wanted {
            let difference = self.preference_hash(key).wrapping_sub(before);
            self.zones_digest = self.zones_digest.wrapping_add(difference);
        }
        Some(key)
    }

    /// Returns the key's part of the digest of the zones. An affinity is compared like a zone, also by earlier versions.
    fn preference_hash(&self, key: Key) -> u64 {
        let zone = self.overrides.zone(key).map(|zone| Key::of(&**zone));
        let numbers = zone.into_iter().chain(self.overrides.affinity(key));
        numbers.fold(0, |sum, number| hash(sum ^ key ^ number))
    }

    /// Tells all members if the set has got its first key with a zone, or has lost its last one.
    pub(super) fn announce_zones(&mut self, queue: &mut SendQueue) {
        let has_zones = self.zones_digest != 0;
        if std::mem::replace(&mut self.has_announced_zones, has_zones) != has_zones {
            self.ask_all(queue);
        }
    }

    /// Decides whether the zones count. Returns true if that has changed.
    fn review_zones(&mut self) -> bool {
        let uses_preferences = self.is_in_cluster && !self.key_sets.do_zones_differ();
        std::mem::replace(&mut self.uses_preferences, uses_preferences) != uses_preferences
    }

    pub(super) fn set_skew(&mut self, skew: Duration) {
        self.key_sets.set_skew(skew);
    }

    pub(super) fn report_failure(&mut self, now: Instant, queue: &mut SendQueue) -> Moved {
        let ability = self.failures.fail(now, self.ability, self.best_other());
        self.set_ability(ability, queue)
    }

    pub(super) fn report_success(&mut self, now: Instant, queue: &mut SendQueue) -> Moved {
        let ability = self.failures.succeed(now, self.ability, self.best_other());
        self.set_ability(ability, queue)
    }

    pub(super) fn is_failing(&self) -> bool {
        self.ability != Ability::Able || self.failures.is_failing()
    }

    pub(super) fn recovered_at(&self) -> Option<Instant> {
        self.failures.recovered_at()
    }

    /// Returns the best ability among the members that could take over keys of this node.
    fn best_other(&self) -> Option<Ability> {
        self.key_sets.best_ability().filter(|_| self.is_in_cluster)
    }

    pub(super) fn set_ability(&mut self, ability: Ability, queue: &mut SendQueue) -> Moved {
        let before = std::mem::replace(&mut self.ability, ability);
        if before != ability {
            self.ask_all(queue);
        }
        Moved::all_if(Obstacle::of(before) != Obstacle::of(ability))
    }

    /// Asks the next members for their summaries, if it is time.
    pub(super) fn compare_keys(&mut self, now: Instant, queue: &mut SendQueue) {
        let own_index = self.view.index_of(&self.me).unwrap_or(0);
        for name in self.key_sets.poll_round(now, own_index) {
            self.ask_for_summary(&name, queue);
        }
    }

    fn ask_all(&self, queue: &mut SendQueue) {
        for member in self.view.members() {
            if member.node.name != self.me {
                self.ask_for_summary(&member.node.name, queue);
            }
        }
    }

    /// Sends this node's summary to a member, which answers with its own.
    fn ask_for_summary(&self, name: &NodeName, queue: &mut SendQueue) {
        if self.key_sets.digest() != 0 && self.view.is_admitted(name) {
            let mut summary = self.summary(name);
            summary.is_question = true;
            queue.first(name, Message::Summary(summary));
        }
    }

    fn summary(&self, to: &NodeName) -> Summary {
        Summary {
            is_question: false,
            ability: self.ability,
            digest: self.key_sets.digest(),
            zones: self.zones_digest,
            your_pins: self.overrides.pins_digest(to),
            setting: Some(self.key_sets.setting),
        }
    }

    pub(super) fn answer_summary(&self, from: &NodeName, summary: Summary, queue: &mut SendQueue) {
        if summary.is_question {
            queue.first(from, Message::Summary(self.summary(from)));
        }
        if self.key_sets.digest() != 0 && summary.your_pins != self.overrides.pins_digest(&self.me)
        {
            self.tell_pins(from, queue);
        }
    }

    pub(super) fn compare_zones(
        &mut self,
        now: Instant,
        from: &NodeName,
        summary: Summary,
    ) -> Moved {
        self.key_sets
            .compare_zones(now, from, summary, self.zones_digest);
        if !self.review_zones() {
            return Moved::default();
        }
        Moved::keys(self.overrides.keys_with(Row::needs_agreement))
    }

    pub(super) fn compare(
        &mut self,
        now: Instant,
        from: &NodeName,
        summary: Summary,
        table: &Table,
        queue: &mut SendQueue,
    ) -> Moved {
        let standing = |key_sets: &KeySets| {
            let obstacle = key_sets.ability(from).and_then(Obstacle::of);
            (obstacle, key_sets.lacks_group(from))
        };
        let before = standing(&self.key_sets);
        let keys = self.key_sets.compare(now, from, summary, table, queue);
        let is_all = standing(&self.key_sets) != before;
        Moved { keys, is_all }
    }

    pub(super) fn handle_keys(
        &mut self,
        now: Instant,
        from: &NodeName,
        reply: BucketKeys,
        table: &Table,
    ) -> Moved {
        Moved::keys(self.key_sets.handle_keys(now, from, reply, table))
    }

    /// Notes that a member knows a key, because it claims it.
    pub(super) fn note_known(&mut self, from: &NodeName, key: Key) -> Moved {
        Moved {
            is_all: self.key_sets.note_group(from),
            ..Moved::keys(self.key_sets.note_known(from, key))
        }
    }

    pub(super) fn own_pins(&self) -> &Terms {
        self.overrides.terms(&self.me)
    }

    /// Makes this node the owner of these keys.
    pub(super) fn pin(&mut self, keys: Vec<Key>, queue: &mut SendQueue) -> Moved {
        let mut terms = self.own_pins().clone();
        for key in keys {
            let pin = self.overrides.pin(key, &self.view);
            terms.insert(key, pin.map_or(0, |(term, _)| term.saturating_add(1)));
        }
        self.set_own_pins(terms, queue)
    }

    pub(super) fn handle_pins(&mut self, from: &NodeName, terms: Terms) -> Moved {
        if !self.may_pin(from) {
            return Moved::default();
        }
        Moved::keys(self.overrides.set_pins(from, terms))
    }

    /// Removes this node's pins of keys that it has forgotten, that another member has taken, or that it owns anyway. A key
    /// that has just left the set stays pinned. Otherwise a member that has not learned of that yet would start it again.
    pub(super) fn remove_needless_pins(&mut self, table: &Table, queue: &mut SendQueue) -> Moved {
        let mut terms = self.own_pins().clone();
        terms.retain(|key, _| {
            let counts = self
                .overrides
                .pin(*key, &self.view)
                .is_some_and(|(_, name)| *name == self.me);
            let is_needed = self.overrides.pins(*key).len() > 1
                || self.affinity_of(*key).is_some()
                || self.owner_without_pin(*key) != Some(&self.me);
            let is_affinity = self.overrides.keys_of(*key).next().is_some();
            counts && (is_affinity || is_needed && table.get(*key).is_some())
        });
        self.set_own_pins(terms, queue)
    }

    /// Sends this node's pins to a member if they include the key, because the member may not know that.
    pub(super) fn tell_pin(&self, to: &NodeName, key: Key, queue: &mut SendQueue) {
        let mut keys = self.affinity_of(key).into_iter().chain([key]);
        if keys.any(|key| self.own_pins().contains_key(&key)) {
            self.tell_pins(to, queue);
        }
    }

    fn tell_pins(&self, to: &NodeName, queue: &mut SendQueue) {
        if *to != self.me && self.view.is_admitted(to) {
            queue.pins(to);
        }
    }

    fn set_own_pins(&mut self, terms: Terms, queue: &mut SendQueue) -> Moved {
        let changed = self.overrides.set_pins(&self.me, terms);
        if !changed.is_empty() {
            for member in self.view.members() {
                self.tell_pins(&member.node.name, queue);
            }
        }
        Moved::keys(changed)
    }

    /// Replaces the loan of a key. An offer moves nothing until it is accepted.
    pub(super) fn set_loan(&mut self, key: Key, loan: Option<Loan>) -> Moved {
        let is_offer = matches!(loan, Some(Loan::Offered(_) | Loan::Asked(_)));
        self.overrides.set_loan(key, loan);
        Moved::keys((!is_offer).then_some(key))
    }

    /// Ends the key's loan if it is no longer valid, and returns the owner and the successor.
    pub(super) fn review(&mut self, key: Key, is_wanted: bool) -> Seats {
        let (lender, borrower) = match self.overrides.loan(key) {
            None => return self.ranked(key),
            Some(Loan::Offered(to) | Loan::Lent(to)) => (&self.me, to),
            Some(Loan::Asked(from) | Loan::Borrowed(from)) => (from, &self.me),
        };
        let can_borrow = self.is_active(borrower) && self.is_eligible(borrower, key);
        if !is_wanted || !can_borrow || self.ranked(key).owner.as_ref() != Some(lender) {
            self.overrides.set_loan(key, None);
        }
        self.seats(key)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;

    use super::*;
    use crate::handover::{Handover, HandoverOptions};
    use crate::sharding::Rendezvous;

    proptest! {
        /// Members of earlier versions compute the digests from the whole set, as this test does.
        #[test]
        fn the_digests_depend_only_on_the_present_keys_and_zones(
            steps in vec((btree_map(0..20_u64, 0..3_usize, 0..12), any::<bool>()), 1..8),
        ) {
            let mut handover = Handover::new("a".into(), HandoverOptions::default(), Arc::new(Rendezvous));
            let now = Instant::now();
            for (set, is_whole) in steps {
                let zones = set.iter().map(|(key, zone)| (*key, Arc::from(["", "x", "y"][*zone])));
                if is_whole {
                    handover.set_keys_and_zones(now, set.keys().copied(), zones.clone());
                } else {
                    let added: Vec<_> = zones.clone().map(|(key, zone)| (key, Some(zone))).collect();
                    let removed: Vec<Key> = (0..20).filter(|key| !set.contains_key(key)).collect();
                    handover.update_keys(now, &added, &removed);
                }
                prop_assert!(handover.table.wanted().eq(set.keys().copied()));
                let summary = handover.placer.summary(&"b".into());
                prop_assert_eq!(summary.digest, set.keys().map(|key| hash(*key)).fold(0, u64::wrapping_add));
                let zoned = zones.filter(|(_, zone)| !zone.is_empty());
                let hashes = zoned.map(|(key, zone)| hash(key ^ Key::of(&*zone)));
                prop_assert_eq!(summary.zones, hashes.fold(0, u64::wrapping_add));
            }
        }
    }
}
