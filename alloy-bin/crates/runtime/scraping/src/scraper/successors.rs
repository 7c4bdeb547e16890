//! Lets a new target go on with the series of a removed one that has the same labels, as when a pod comes back with
//! another address. The old target stops first, and its series get no staleness markers.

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
        let mut added = HashMap::new();
        let mut removed = Vec::new();
        for (key, was_listed) in touched {
            let lane = scraper.current().table.entry(*key).map(|entry| entry.lane);
            match lane {
                Some(_) if *was_listed => {}
                Some(lane) => _ = added.insert(lane, *key),
                None => {
                    self.waiting.remove(key);
                    removed.extend(
                        targets
                            .get(key)
                            .map(|running| (*key, running.spec.labels.lane())),
                    );
                }
            }
        }
        let replaced: Vec<(u64, u64)> = removed
            .into_iter()
            .filter_map(|(key, lane)| Some((key, added.remove(&lane)?)))
            .collect();
        for (key, _) in &replaced {
            targets[key].run.stop();
        }
        for &(key, successor) in &replaced {
            let Some(running) = targets.remove(&key) else {
                continue;
            };
            self.waiting.extend(
                running
                    .run
                    .ended()
                    .await
                    .map(|ended| (successor, ended.for_successor())),
            );
            scraper.withdraw_copy(key);
        }
        scraper.forget_slots(replaced.iter().map(|(key, _)| *key));
    }

    /// Returns the state with which a target starts, if it replaces another one.
    pub(super) fn take(&mut self, key: u64) -> Option<Before> {
        self.waiting.remove(&key)
    }
}
