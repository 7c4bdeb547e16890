//! Finds the targets that were removed on their way to this member. The old owner has passed their series on, and no run
//! here ends them.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use bytes::Bytes;

use super::{DOUBT_MAX, LastSlot, Orphan};
use crate::Series;
use crate::scraper::decode;
use crate::scraper::listed::Listed;
use alloy_ownership::{Activity, Keeper, Version};

/// The removed targets whose last state may still come.
#[derive(Default)]
pub(super) struct Arriving(Mutex<HashMap<u64, Awaited>>);

struct Awaited {
    target: Listed,
    /// The version that this member had before the old owner's answer. It can be that of a run long ago.
    outdated: Option<Version>,
    since: Instant,
}

impl Arriving {
    /// Notes a removed target if it is on its way. The handover must not know of the removal yet.
    pub(super) fn note_removed(&self, key: u64, target: &Listed, keeper: &Keeper, now: Instant) {
        let outdated = match keeper.activity(key) {
            Some((Activity::Claiming, version)) => version,
            // A run replaces the series in the state as it begins.
            Some((Activity::Acting, _)) if passed_on(key, keeper).is_some() => None,
            _ => return,
        };
        let awaited = Awaited {
            target: target.clone(),
            outdated,
            since: now,
        };
        self.awaited().insert(key, awaited);
    }

    /// Forgets a target that has a run here, which ends its series.
    pub(super) fn forget(&self, key: u64) {
        self.awaited().remove(&key);
    }

    /// Removes and returns the targets whose series have come.
    pub(super) fn take_orphans(
        &self,
        is_listed: impl Fn(u64) -> bool,
        keeper: &Keeper,
        now: Instant,
    ) -> Vec<Orphan> {
        let mut orphans = Vec::new();
        let mut awaited = self.awaited();
        awaited.retain(|&key, awaited| {
            if is_listed(key) || now >= awaited.since + DOUBT_MAX {
                return false;
            }
            let has_news = keeper.activity(key).is_some_and(|(activity, version)| {
                activity == Activity::Idle && version != awaited.outdated
            });
            let Some((done_ms, series)) = passed_on(key, keeper).filter(|_| has_news) else {
                return true;
            };
            orphans.push(Orphan {
                key,
                target: awaited.target.clone(),
                series,
                last_slot: LastSlot::Exact(done_ms),
            });
            false
        });
        awaited.shrink_to_fit();
        orphans
    }

    fn awaited(&self) -> MutexGuard<'_, HashMap<u64, Awaited>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the last slot and the series of a target, if its newest state is that of an owner that has passed it on.
fn passed_on(key: u64, keeper: &Keeper) -> Option<(i64, Bytes)> {
    let before = decode(keeper.state(key)?);
    match before.series {
        Series::Handed(series) => Some((before.done_ms?, series)),
        _ => None,
    }
}
