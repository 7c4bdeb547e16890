//! Finds the targets of a removed component that another one goes on with, as after a change of its name. Their series get
//! no staleness markers, which would hide them from queries, or arrive after the next samples.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use super::updates::Current;
use super::{RunningTarget, find};
use alloy_component::Removal;

/// The targets of one component, and the sign of its removal.
type Entry = (Weak<Mutex<Current>>, Removal);

/// The components of this process that scrape.
static SCRAPERS: Mutex<Vec<Entry>> = Mutex::new(Vec::new());

/// Enters a new component.
pub(super) fn register(current: &Arc<Mutex<Current>>, removal: &Removal) {
    let mut scrapers = scrapers();
    scrapers.retain(|(current, _)| current.strong_count() > 0);
    scrapers.push((Arc::downgrade(current), removal.clone()));
}

/// True if a component that stays has the target with the same labels and the same destination.
pub(super) fn is_continued(key: u64, target: &RunningTarget) -> bool {
    let Some(destination) = target.way.receivers.destination() else {
        return false;
    };
    let scrapers = scrapers();
    let staying = scrapers
        .iter()
        .filter(|(_, removal)| !removal.is_announced());
    staying
        .filter_map(|(current, _)| find(current, key))
        .any(|listed| {
            let (spec, way) = listed.resolve();
            spec.labels == target.spec.labels
                && way.receivers.destination().as_ref() == Some(&destination)
        })
}

fn scrapers() -> MutexGuard<'static, Vec<Entry>> {
    SCRAPERS.lock().unwrap_or_else(PoisonError::into_inner)
}
