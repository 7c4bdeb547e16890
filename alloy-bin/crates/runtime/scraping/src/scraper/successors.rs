//! Lets a new target go on with the series of a removed one that has the same labels, as when a pod comes back with
//! another address. The old target stops first, and its series get no staleness markers.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use super::{Plan, RunningTarget, Scraper, ended};
use crate::Before;

/// The state of removed targets, until their successors start.
#[derive(Default)]
pub(super) struct Successors {
    /// The last plan that was followed, and its keys in ascending order.
    plan: Weak<Plan>,
    keys: Vec<u64>,
    /// The state for each successor, by its key. There is at most one for each target of the plan.
    waiting: HashMap<u64, Before>,
}

impl Successors {
    /// Stops the running targets that the current plan replaces by new ones with the same labels.
    pub(super) async fn follow(
        &mut self,
        scraper: &Scraper,
        targets: &mut HashMap<u64, RunningTarget>,
    ) {
        let plan = scraper.current();
        if self.plan.as_ptr() == Arc::as_ptr(&plan) {
            return;
        }
        let added = plan
            .targets
            .iter()
            .filter(|(key, _)| self.keys.binary_search(key).is_err());
        let mut added: HashMap<u64, u64> = added
            .map(|(key, (spec, _))| (spec.labels.lane(), *key))
            .collect();
        let removed = targets
            .iter()
            .filter(|(key, _)| !plan.targets.contains_key(key));
        let replaced: Vec<(u64, u64)> = removed
            .filter_map(|(key, running)| Some((*key, added.remove(&running.spec.labels.lane())?)))
            .collect();
        (self.plan, self.keys) = (
            Arc::downgrade(&plan),
            plan.targets.keys().copied().collect(),
        );
        self.keys.sort_unstable();
        self.waiting.retain(|key, _| plan.targets.contains_key(key));
        for (key, _) in &replaced {
            targets[key].stop.cancel();
        }
        for (key, successor) in replaced {
            let Some(running) = targets.remove(&key) else {
                continue;
            };
            self.waiting
                .extend(ended(running.task.await).map(|ended| (successor, ended.for_successor())));
            scraper.forget(key);
        }
    }

    /// Returns the state with which a target starts, if it replaces another one.
    pub(super) fn take(&mut self, key: u64) -> Option<Before> {
        self.waiting.remove(&key)
    }
}
