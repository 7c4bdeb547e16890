//! Lets a new target go on with the series of a removed one that has the same labels, as when a pod comes back with
//! another address, or when `excluded_labels` changes its key. The old target stops first, and its series get no staleness markers.

use std::collections::HashMap;

use super::{RunningTarget, Scraper};
use crate::Before;

/// The state of removed targets, until their successors start.
#[derive(Default)]
pub(super) struct Successors {
    /// The state for each successor, by its key. There is at most one for each target of the plan.
    waiting: HashMap<u64, Before>,
}

impl Successors {
    /// Stops the running targets that are replaced by new ones with the same labels. `touched` has the keys that have
    /// changed, each with true if it was listed before.
    pub(super) async fn follow(
        &mut self,
        scraper: &Scraper,
        touched: &HashMap<u64, bool>,
        targets: &mut HashMap<u64, RunningTarget>,
    ) {
        let (mut by_lane, mut by_identity) = (HashMap::new(), HashMap::new());
        let mut removed = Vec::new();
        for (key, was_listed) in touched {
            match scraper.current().table.entry(*key) {
                Some(_) if *was_listed => {}
                Some(entry) => {
                    by_lane.insert(entry.lane, *key);
                    by_identity.insert(entry.identity, entry.lane);
                }
                None => {
                    self.waiting.remove(key);
                    removed.extend(targets.get(key).map(|running| (*key, running)));
                }
            }
        }
        let replaced: Vec<(u64, u64)> = removed
            .into_iter()
            .filter_map(|(key, running)| {
                // The lane leaves out the excluded labels, so it changes with them. Sums need the end of the old key.
                let identity = running.identity.filter(|_| running.reducer.is_none());
                let lane = identity.and_then(|identity| by_identity.get(&identity).copied());
                let lane = lane.unwrap_or(running.spec.labels.lane());
                Some((key, by_lane.remove(&lane)?))
            })
            .collect();
        for (key, _) in &replaced {
            targets[key].run.stop();
        }
        for &(key, successor) in &replaced {
            let Some(running) = targets.remove(&key) else {
                continue;
            };
            if let Some(ended) = running.run.ended().await {
                if let Some(series) = scraper.copies.as_ref().and_then(|_| ended.plain_series()) {
                    scraper.note_replaced(successor, &series, ended.ended_ms);
                }
                self.waiting.insert(successor, ended.for_successor());
            }
            scraper.withdraw_copy(key);
        }
        scraper.forget_slots(replaced.iter().map(|(key, _)| *key));
    }

    /// Returns the state with which a target starts, if it replaces another one.
    pub(super) fn take(&mut self, key: u64) -> Option<Before> {
        self.waiting.remove(&key)
    }
}
