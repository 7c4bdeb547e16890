//! [`Costs`]: the costs of the keys that this node owns, for the balancer.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::sharding::Key;
use crate::sharding::balance::{Cost, Load};

/// The shortest time between two samples. Every second round of the balancer takes one.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(3500);

#[derive(Default)]
pub(super) struct Costs {
    by_key: BTreeMap<Key, Cost>,
    sampled_at: Option<Instant>,
}

impl Costs {
    pub(super) fn iter(&self) -> impl Iterator<Item = (Key, Cost)> {
        self.by_key.iter().map(|(key, cost)| (*key, *cost))
    }

    /// Returns the cost of a key, which is zero at first.
    pub(super) fn of_key(&mut self, key: Key) -> &mut Cost {
        self.by_key.entry(key).or_default()
    }

    /// Forgets the keys of other members, and returns the load of the remaining ones.
    pub(super) fn measure(&mut self, now: Instant, is_mine: impl Fn(Key) -> bool) -> Load {
        self.by_key.retain(|key, _| is_mine(*key));
        let elapsed = now.saturating_duration_since(*self.sampled_at.get_or_insert(now));
        if elapsed >= SAMPLE_INTERVAL {
            self.sampled_at = Some(now);
            for cost in self.by_key.values_mut() {
                cost.sample(elapsed);
            }
        }
        self.by_key.values().map(Load::of).sum()
    }
}
