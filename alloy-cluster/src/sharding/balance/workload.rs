//! [`Workload`]: the keys of one member, as its balancer sees them.

use std::time::{Duration, Instant};

use super::balancer::INTERVAL_MIN;
use super::cost::{Cost, bounded};
use crate::membership::NodeName;
use crate::sharding::Key;

/// The keys of one member. A [`Handover`](crate::Handover) is a workload, and the `HandoverDriver` combines those of all
/// groups into one.
pub trait Workload {
    /// Returns the load of the keys that this member owns. The balancer calls this every 2 s.
    fn measure(&mut self, now: Instant) -> Load;

    /// Returns the keys of this member that have a cost and may move at this time.
    fn movable(&self) -> Vec<KeyCost>;

    /// Makes this member the owner of keys that their owner offers, as far as it can work on them. Returns the sum of
    /// their costs per second. From then on they count for its load, and not for that of `from`.
    fn take(&mut self, now: Instant, from: &NodeName, keys: &[KeyCost]) -> f64;
}

/// The sum of the costs of some keys.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Load {
    pub(super) per_second: f64,
    /// The variance of `per_second`.
    pub(super) uncertainty: f64,
    /// The sum of the keys' intervals in seconds, each multiplied by the key's cost.
    pub(super) weighted_intervals: f64,
}

impl Load {
    /// Returns a load without noise.
    pub fn steady(per_second: f64) -> Self {
        Load {
            per_second: f64::from(bounded(per_second)),
            ..Load::default()
        }
    }

    pub(crate) fn of(cost: &Cost) -> Self {
        let per_second = cost.per_second();
        let weighted_intervals = per_second * f64::from(cost.interval_seconds);
        Load {
            per_second,
            uncertainty: cost.uncertainty(),
            weighted_intervals,
        }
    }
}

impl std::iter::Sum for Load {
    fn sum<I: Iterator<Item = Load>>(loads: I) -> Self {
        loads.fold(Load::default(), |sum, load| Load {
            per_second: sum.per_second + load.per_second,
            uncertainty: sum.uncertainty + load.uncertainty,
            weighted_intervals: sum.weighted_intervals + load.weighted_intervals,
        })
    }
}

/// A key that may move, with its cost.
#[derive(Debug, Clone, PartialEq)]
pub struct KeyCost {
    /// The hash of the name of the key's group.
    pub(crate) group: u64,
    pub(crate) key: Key,
    pub(crate) cost: Cost,
    /// True if the key has to stay in the zone of its owner.
    pub(crate) stays_in_zone: bool,
    /// The members that do not know the key or cannot work.
    pub(crate) excluded: Vec<NodeName>,
    /// The keys for which an affinity stands, if they may be split.
    pub(crate) parts: Vec<KeyCost>,
}

impl KeyCost {
    /// Returns a key whose cost has no noise, and that any member can take.
    pub fn steady(key: Key, per_second: f64) -> Self {
        let mean = bounded(per_second);
        KeyCost::new(
            key,
            Cost {
                mean,
                last: mean,
                samples: 1,
                ..Cost::default()
            },
        )
    }

    pub(crate) fn new(key: Key, cost: Cost) -> Self {
        KeyCost {
            group: 0,
            key,
            cost,
            stays_in_zone: false,
            excluded: Vec::new(),
            parts: Vec::new(),
        }
    }

    /// Returns one entry for all keys of an affinity. There is at least one, and each has a cost.
    pub(crate) fn joined(affinity: Key, parts: &[KeyCost]) -> Self {
        let sum: f32 = parts.iter().map(|part| part.cost.mean).sum();
        let mut whole = parts[0].clone();
        whole.key = affinity;
        whole.cost = whole.cost.scaled(sum / whole.cost.mean);
        whole.excluded = Vec::from_iter(parts.iter().flat_map(|part| part.excluded.clone()));
        whole
    }

    /// Returns the time in which a member gets keys like this one, works on each, and samples the costs.
    pub(crate) fn time_to_measure(&self) -> Duration {
        let interval = Duration::try_from_secs_f32(self.cost.interval_seconds).unwrap_or_default();
        interval.max(INTERVAL_MIN).saturating_add(2 * INTERVAL_MIN)
    }

    /// Returns the key.
    pub fn key(&self) -> Key {
        self.key
    }

    /// Returns the cost per second.
    pub fn per_second(&self) -> f64 {
        self.cost.per_second()
    }
}
