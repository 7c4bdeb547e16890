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
    unsent: Recent<Page>,
    /// These wait for a run of their key. This member's discovery may list it later than the sender's.
    received: Recent<Page>,
    /// The end of the newest run whose series this member has had. A member that has stalled sends older ones, which that
    /// run has taken over.
    newest_ms: Recent<i64>,
}

/// The last series of a run, and the time at which it has ended.
#[derive(Clone)]
struct Page {
    series: Arc<HeldSeries>,
    ended_ms: i64,
}

/// Values by key, with the time since which they are kept.
struct Recent<T>(Mutex<HashMap<u64, (T, Instant)>>);

impl Replaced {
    pub(super) fn new(context: &Context) -> Arc<Self> {
        let name = format!("{} replaced", context.id);
        Arc::new_cyclic(|replaced: &Weak<Replaced>| Replaced {
            me: context.ownership.me().to_string(),
            relay: context.ownership.relay(&name, replaced.clone()),
            unsent: Recent(Mutex::default()),
            received: Recent(Mutex::default()),
            newest_ms: Recent(Mutex::default()),
        })
    }

    /// Notes the last series of the target that `key` replaces.
    pub(super) fn note(&self, key: u64, series: &[u8], ended_ms: i64) {
        if series.len() <= COPY_BYTES_MAX {
            let series = Arc::new(HeldSeries::new(series));
            self.keep(&self.unsent, key, Page { series, ended_ms });
        }
    }

    /// Sends the noted series to the owners of their keys. Those of this member's keys start with their runs instead.
    pub(super) async fn send(&self, keeper: &Keeper) {
        self.newest_ms.expire();
        let mut by_owner: HashMap<String, HashMap<u64, Page>> = HashMap::new();
        for (key, page) in self.unsent.unexpired() {
            if let Some(owner) = keeper.owner(key) {
                by_owner.entry(owner).or_default().insert(key, page);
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
        let (page, _) = self.received.lock().remove(&key)?;
        Some(page.series.bytes().clone())
    }

    /// Keeps a page, unless there was no room for its series, or this member has had a newer one.
    fn keep(&self, pages: &Recent<Page>, key: u64, page: Page) {
        let (mut newest_ms, now) = (self.newest_ms.lock(), Instant::now());
        let is_newest = newest_ms
            .get(&key)
            .is_none_or(|(known_ms, _)| *known_ms < page.ended_ms);
        if is_newest && !page.series.bytes().is_empty() {
            newest_ms.insert(key, (page.ended_ms, now));
            pages.lock().insert(key, (page, now));
        }
    }

    /// Returns false if the series have to be sent again.
    async fn send_to(&self, owner: &str, pages: &HashMap<u64, Page>) -> bool {
        let numbers = pages.iter().flat_map(|(key, page)| {
            [*key, page.ended_ms.cast_unsigned()].map(|number| (number, page.series.bytes()))
        });
        for message in message::encode_numbers(&self.me, numbers) {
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
            let series = Arc::new(HeldSeries::new(&entry.series));
            for [key, ended_ms] in entry.keys.as_chunks().0 {
                let (series, ended_ms) = (series.clone(), ended_ms.cast_signed());
                self.keep(&self.received, *key, Page { series, ended_ms });
            }
        }
        Ok(())
    }
}

impl<T: Clone> Recent<T> {
    /// Drops the values of series that queries no longer find.
    fn expire(&self) {
        let mut values = self.lock();
        values.retain(|_, (_, since)| since.elapsed() < DOUBT_MAX);
        values.shrink_to_fit();
    }

    fn unexpired(&self) -> Vec<(u64, T)> {
        self.expire();
        let values = self.lock();
        Vec::from_iter(values.iter().map(|(key, (value, _))| (*key, value.clone())))
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<u64, (T, Instant)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
