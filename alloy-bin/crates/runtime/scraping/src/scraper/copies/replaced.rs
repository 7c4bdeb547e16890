//! Sends the series of a replaced target to the member that owns its replacement, which has the same labels and another key.
//! That member ends the series that the new page lacks.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Instant;

use async_trait::async_trait;
use bytes::Bytes;

use super::held::HeldSeries;
use super::{COPY_BYTES_MAX, DOUBT_MAX, message};
use alloy_component::Context;
use alloy_ownership::{Keeper, Recipient, Relay, Undelivered};

/// The series of replaced targets, by the keys of their replacements.
pub(super) struct Replaced {
    me: String,
    relay: Relay,
    unsent: Pages,
    /// These wait for a run of their key. This member's discovery may list it later than the sender's.
    received: Pages,
}

/// Series with the time since which they wait.
#[derive(Default)]
struct Pages(Mutex<HashMap<u64, (Arc<HeldSeries>, Instant)>>);

impl Replaced {
    pub(super) fn new(context: &Context) -> Arc<Self> {
        let name = format!("{} replaced", context.id);
        Arc::new_cyclic(|replaced: &Weak<Replaced>| Replaced {
            me: context.ownership.me().to_string(),
            relay: context.ownership.relay(&name, replaced.clone()),
            unsent: Pages::default(),
            received: Pages::default(),
        })
    }

    /// Notes the last series of the target that `key` replaces.
    pub(super) fn note(&self, key: u64, series: &[u8]) {
        if series.len() <= COPY_BYTES_MAX {
            self.unsent.insert(&[key], series);
        }
    }

    /// Sends the noted series to the owners of their keys. Those of this member's keys start with their runs instead.
    pub(super) async fn send(&self, keeper: &Keeper) {
        let mut by_owner: HashMap<String, HashMap<u64, Bytes>> = HashMap::new();
        for (key, series) in self.unsent.unexpired() {
            if let Some(owner) = keeper.owner(key) {
                by_owner.entry(owner).or_default().insert(key, series);
            }
        }
        for (owner, pages) in by_owner {
            if owner == self.me || self.send_to(&owner, &pages).await {
                self.unsent.lock().retain(|key, _| !pages.contains_key(key));
            }
        }
    }

    /// Returns the keys for which series have come.
    pub(super) fn received_keys(&self) -> Vec<u64> {
        Vec::from_iter(self.received.unexpired().into_iter().map(|(key, _)| key))
    }

    pub(super) fn take(&self, key: u64) -> Option<Bytes> {
        let (series, _) = self.received.lock().remove(&key)?;
        Some(series.bytes().clone())
    }

    /// Returns false if the series have to be sent again. Versions up to 0.5.0 answer that they have no such component.
    async fn send_to(&self, owner: &str, pages: &HashMap<u64, Bytes>) -> bool {
        for message in message::encode(&self.me, pages) {
            match self.relay.send(owner, &message).await {
                Ok(()) => {}
                Err(error) => return error == Undelivered::Unknown,
            }
        }
        true
    }
}

#[async_trait]
impl Recipient for Replaced {
    async fn receive(&self, content: Bytes) -> Result<(), String> {
        let (_, entries) = message::decode(content).ok_or("the series have an unknown format")?;
        for entry in entries {
            self.received.insert(&entry.keys, &entry.series);
        }
        Ok(())
    }
}

impl Pages {
    /// Keeps the series for these keys, if there is room for them.
    fn insert(&self, keys: &[u64], series: &[u8]) {
        let (series, now) = (Arc::new(HeldSeries::new(series)), Instant::now());
        if !series.bytes().is_empty() {
            self.lock()
                .extend(keys.iter().map(|key| (*key, (series.clone(), now))));
        }
    }

    /// Drops the series that queries no longer find, and returns the others.
    fn unexpired(&self) -> Vec<(u64, Bytes)> {
        let mut pages = self.lock();
        pages.retain(|_, (_, since)| since.elapsed() < DOUBT_MAX);
        pages.shrink_to_fit();
        let all = pages.iter();
        Vec::from_iter(all.map(|(key, (series, _))| (*key, series.bytes().clone())))
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<u64, (Arc<HeldSeries>, Instant)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
