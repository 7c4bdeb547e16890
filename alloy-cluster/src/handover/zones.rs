//! Zones of keys: the members in a key's zone rank before all others.
//!
//! Members that disagree on the zone of a key would leave it to each other, or both work on it. So zones count only while
//! all members have the same ones, which the digests in their summaries (`key_sets.rs`) show.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::key_sets::hash;
use super::machine::Handover;
use super::wire::Summary;
use crate::{Key, NodeName, StableKey};

/// Time for which a member may give the same keys other zones, as when it is the first to learn of a change.
const GRACE: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Zones {
    pub(super) by_key: BTreeMap<Key, Arc<str>>,
    /// The digest of the zones of the keys in the set; 0 if none has a zone.
    pub(super) digest: u64,
    pub(super) are_used: bool,
}

/// The result of comparing the zones of this node's keys with those of another member.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Agreement {
    #[default]
    Same,
    DifferentSince(Instant),
    Different,
    /// The member has keys, and none of them has a zone.
    NoZones,
}

impl Handover {
    /// Replaces the preferred zones of the keys. A key belongs to a member whose [zone](crate::Member::zone) is the same,
    /// as long as one is active and can work on it, and otherwise to any member. Its successor is in another zone.
    ///
    /// All members have to set the same zones. They have no effect while one member has none or others, or does not speak
    /// version 4 of the protocol. Set the zone of a new key first, or use [`set_keys_and_zones`](Handover::set_keys_and_zones).
    pub fn set_zones(&mut self, now: Instant, zones: impl IntoIterator<Item = (Key, Arc<str>)>) {
        self.set_keys_and_zones(now, self.wanted().collect::<Vec<Key>>(), zones);
    }

    /// Does the work of [`set_keys`](Handover::set_keys) and [`set_zones`](Handover::set_zones) in one step.
    pub fn set_keys_and_zones(
        &mut self,
        now: Instant,
        keys: impl IntoIterator<Item = Key>,
        zones: impl IntoIterator<Item = (Key, Arc<str>)>,
    ) {
        let zones = zones
            .into_iter()
            .filter(|(_, zone)| !zone.is_empty())
            .collect();
        let before = std::mem::replace(&mut self.zones.by_key, zones);
        let zones = &self.zones.by_key;
        let changed = before
            .keys()
            .chain(zones.keys())
            .filter(|key| before.get(key) != zones.get(key));
        let changed: Vec<Key> = changed
            .filter(|key| self.entries.contains_key(key))
            .copied()
            .collect();
        self.set_keys(now, keys);
        self.place_known(now, changed);
    }

    /// Returns the zone whose members rank first for the key.
    pub(super) fn zone_of(&self, key: Key) -> Option<&str> {
        self.zones
            .by_key
            .get(&key)
            .filter(|_| self.zones.are_used)
            .map(|zone| &**zone)
    }

    /// Computes the digest after a change of the keys or their zones.
    pub(super) fn digest_zones(&mut self) {
        let is_wanted = |key: &Key| self.entries.get(key).is_some_and(|entry| entry.wanted);
        let zones = self.zones.by_key.iter().filter(|(key, _)| is_wanted(key));
        let digest = zones.fold(0, |sum, (key, zone)| {
            hash(key ^ Key::of(&**zone)).wrapping_add(sum)
        });
        let before = std::mem::replace(&mut self.zones.digest, digest);
        if (before == 0) != (digest == 0) {
            self.others()
                .iter()
                .for_each(|name| self.ask_for_summary(name));
        }
    }

    pub(super) fn compare_zones(&mut self, now: Instant, from: &NodeName, summary: Summary) {
        let has_same_keys = summary.digest == self.key_sets.digest;
        let Some(peer) = self.key_sets.peers.get_mut(from) else {
            return;
        };
        peer.zones = match peer.zones {
            _ if summary.digest != 0 && summary.zones == 0 => Agreement::NoZones,
            _ if summary.digest == 0 || summary.zones == self.zones.digest => Agreement::Same,
            Agreement::Different => Agreement::Different,
            // The digests of different keys say nothing about their zones.
            _ if !has_same_keys => Agreement::Same,
            Agreement::DifferentSince(since) if now >= since + GRACE => Agreement::Different,
            Agreement::DifferentSince(since) => Agreement::DifferentSince(since),
            Agreement::Same | Agreement::NoZones => Agreement::DifferentSince(now),
        };
        if self.review_zones() {
            self.place_known(now, self.zones.by_key.keys().copied().collect::<Vec<Key>>());
        }
    }

    /// Decides whether the zones count. Returns true if that has changed.
    pub(super) fn review_zones(&mut self) -> bool {
        let mut peers = self.key_sets.peers.values();
        let differ =
            peers.any(|peer| matches!(peer.zones, Agreement::Different | Agreement::NoZones));
        let are_used = self.all_know_placement && !differ;
        std::mem::replace(&mut self.zones.are_used, are_used) != are_used
    }
}
