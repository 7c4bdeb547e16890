//! Keeps the series of targets that other members scrape, and finds the targets that have ended with their owner.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use async_trait::async_trait;
use bytes::Bytes;

use super::{DOUBT_MAX, LastSlot, Member, Orphan, message};
use crate::reducer::Arrival;
use crate::scraper::listed::Listed;
use alloy_formats::SharedValues;
use alloy_ownership::{Keeper, Recipient, Relay};
use alloy_system::memory::{StatePool, StateShare};

/// The copies that other members have sent.
pub(super) struct Held {
    relay: Relay,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    copies: HashMap<u64, HeldCopy>,
    series: SharedValues<HeldSeries>,
    /// The keys to check: their copy or their target has changed, or the last check missed the target or the owner.
    unsettled: HashSet<u64>,
    /// The other members at the last check. If one of them is gone, all copies are checked.
    members: Vec<Member>,
}

struct HeldCopy {
    owner: Member,
    series: Arc<HeldSeries>,
    /// The target as it was last listed.
    target: Option<Listed>,
    /// The time since which the target or its owner is gone.
    doubted_since: Option<Instant>,
}

/// The series of all targets that run the same program.
pub(super) struct HeldSeries {
    bytes: Bytes,
    _memory: StateShare,
}

impl Held {
    pub(super) fn new(relay: Relay) -> Self {
        let state = Mutex::default();
        Held { relay, state }
    }

    pub(super) fn relay(&self) -> &Relay {
        &self.relay
    }

    /// Removes a copy, and returns its series if there was room for them.
    pub(super) fn take(&self, key: u64) -> Option<(Bytes, Arrival)> {
        let copy = self.state().copies.remove(&key)?;
        let arrival = if copy.owner.is_in(&self.relay.route()) {
            Arrival::Doubtful
        } else {
            Arrival::Orphaned
        };
        let series = &copy.series.bytes;
        (!series.is_empty()).then(|| (series.clone(), arrival))
    }

    /// Makes the next check look at the copies of these keys.
    pub(super) fn note_changed(&self, keys: impl Iterator<Item = u64>) {
        let State {
            copies, unsettled, ..
        } = &mut *self.state();
        unsettled.extend(keys.filter(|key| copies.contains_key(key)));
    }

    /// Removes the copies that are no longer needed, and returns those whose target and owner are both gone.
    pub(super) fn take_orphans(
        &self,
        listed: impl Fn(u64) -> Option<Listed>,
        keeper: &Keeper,
        now: Instant,
    ) -> Vec<Orphan> {
        let (route, mut orphans) = (self.relay.route(), Vec::new());
        let mut state = self.state();
        let mut keys = std::mem::take(&mut state.unsettled);
        if !state.members.iter().all(|member| member.is_in(&route)) {
            keys.extend(state.copies.keys());
        }
        state.members = Member::all(&route);
        for key in keys {
            let Some(mut copy) = state.copies.remove(&key) else {
                continue;
            };
            let target = listed(key);
            let is_listed = target.is_some();
            copy.target = target.or(copy.target);
            match (is_listed, copy.owner.is_in(&route)) {
                (true, true) => copy.doubted_since = None,
                (false, false) => {
                    orphans.extend(copy.target.map(|target| Orphan {
                        key,
                        target,
                        series: copy.series.bytes.clone(),
                        last_slot: LastSlot::Copied,
                    }));
                    continue;
                }
                // Other members own and follow the target now.
                (true, false) if !keeper.may_inherit(key) => continue,
                _ if now >= *copy.doubted_since.get_or_insert(now) + DOUBT_MAX => continue,
                _ => _ = state.unsettled.insert(key),
            }
            state.copies.insert(key, copy);
        }
        orphans
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Returns these series, or the equal ones of another target. If they are left out, series such as `up` get their markers even so.
    fn share(&mut self, series: &[u8]) -> Arc<HeldSeries> {
        if let Some(known) = self
            .series
            .get(&series)
            .filter(|known| known.bytes == series)
        {
            return known;
        }
        let held = Arc::new(HeldSeries::new(series));
        self.series.insert(&&*held.bytes, &held);
        held
    }

    fn withdraw(&mut self, key: u64, owner: &Member) {
        // The next owner may have sent its copy already.
        if self
            .copies
            .get(&key)
            .is_some_and(|copy| copy.owner == *owner)
        {
            self.copies.remove(&key);
        }
    }
}

impl HeldSeries {
    /// Copies the series. They are left out if more than half of the memory for state is used, because this member's own work
    /// needs it more.
    pub(super) fn new(series: &[u8]) -> Self {
        let pool = StatePool::shared();
        let has_room = pool.used_bytes() + series.len() <= pool.bytes() / 2;
        let series = if has_room { series } else { &[] };
        let mut memory = pool.share();
        memory.set(series.len());
        HeldSeries {
            // A slice would keep the whole message in memory.
            bytes: Bytes::copy_from_slice(series),
            _memory: memory,
        }
    }

    pub(super) fn bytes(&self) -> &Bytes {
        &self.bytes
    }
}

#[async_trait]
impl Recipient for Held {
    async fn receive(&self, content: Bytes) -> Result<(), String> {
        let (sender, entries) =
            message::decode(content).ok_or("the copies of series have an unknown format")?;
        let owner = Member::find(&self.relay.route(), &sender).ok_or("the sender is no member")?;
        let mut state = self.state();
        for entry in entries {
            let series = (!entry.series.is_empty()).then(|| state.share(&entry.series));
            for key in entry.keys {
                let Some(series) = series.clone() else {
                    state.withdraw(key, &owner);
                    continue;
                };
                let copy = HeldCopy {
                    owner: owner.clone(),
                    series,
                    target: state.copies.remove(&key).and_then(|copy| copy.target),
                    doubted_since: None,
                };
                state.copies.insert(key, copy);
                state.unsettled.insert(key);
            }
        }
        Ok(())
    }
}
