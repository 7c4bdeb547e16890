//! Finds the targets of a removed component that another one goes on with, as after a change of its name. Their series get
//! no staleness markers, which would hide them from queries, or arrive after the next samples. The new
//! component learns their last slots, so that it neither repeats nor skips one.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use super::updates::{Current, lock};
use super::{RunningTarget, find};
use crate::Ended;
use alloy_component::Removal;

/// The longest wait for removed components to stop, and the interval of the checks. A running scrape gets one second.
const STOP_PATIENCE: Duration = Duration::from_secs(2);
const CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// The targets of one component, and the sign of its removal.
type Entry = (Weak<Mutex<Current>>, Removal);

/// The components of one agent that scrape.
#[derive(Default)]
pub(super) struct Scrapers(Mutex<Vec<Entry>>);

/// A component that goes on with a target.
pub(super) struct Continuation(Arc<Mutex<Current>>);

impl Scrapers {
    /// Enters a new component.
    pub(super) fn register(&self, current: &Arc<Mutex<Current>>, removal: &Removal) {
        let mut entries = self.entries();
        entries.retain(|(current, _)| current.strong_count() > 0);
        entries.push((Arc::downgrade(current), removal.clone()));
    }

    /// Takes out a component whose targets have all stopped.
    pub(super) fn unregister(&self, current: &Arc<Mutex<Current>>) {
        self.entries()
            .retain(|(other, _)| other.as_ptr() != Arc::as_ptr(current));
    }

    /// Waits until the removed components have passed on their last slots.
    pub(super) async fn wait_for_removed(&self) {
        let deadline = tokio::time::Instant::now() + STOP_PATIENCE;
        let is_stopping =
            |(current, removal): &Entry| removal.is_announced() && current.strong_count() > 0;
        while self.entries().iter().any(is_stopping) && tokio::time::Instant::now() < deadline {
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    /// Finds a component that stays, and has the target with the same labels and the same destination.
    pub(super) fn continuation(&self, key: u64, target: &RunningTarget) -> Option<Continuation> {
        let destination = target.way.receivers.destination()?;
        let goes_on = |(current, removal): &&Entry| {
            let listed = find(current, key).filter(|_| !removal.is_announced());
            listed.is_some_and(|listed| {
                let (spec, way) = listed.resolve();
                spec.labels == target.spec.labels
                    && way.receivers.destination().as_ref() == Some(&destination)
            })
        };
        let current = self.entries().iter().find(goes_on)?.0.upgrade();
        current.map(Continuation)
    }

    fn entries(&self) -> MutexGuard<'_, Vec<Entry>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Continuation {
    pub(super) fn inherit(&self, key: u64, ended: &Ended) {
        let page = ended.reduced_series();
        let mut current = lock(&self.0);
        current
            .inherited_slots
            .extend(ended.done_ms().map(|slot_ms| (key, slot_ms)));
        current
            .inherited_pages
            .extend(page.map(|page| (key, page.into())));
    }
}
