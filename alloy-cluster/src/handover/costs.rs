//! The costs of the keys that this node owns, which make a handover the [`Workload`] of a balancer.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::entry::{Entry, Role};
use super::loans::Loan;
use super::machine::Handover;
use super::pins::PINS_MAX;
use crate::balance::Cost;
use crate::{Key, KeyCost, Load, NodeName, Workload};

/// The shortest time between two samples. Every second round of the balancer takes one.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(3500);

#[derive(Default)]
pub(super) struct Costs {
    by_key: BTreeMap<Key, Cost>,
    sampled_at: Option<Instant>,
}

impl Handover {
    /// Reports that a key on which this node acts costs `amount` in each `interval`, such as the rows of a poll. The cost
    /// holds until the next report, and is smoothed over about eight. The unit is the caller's choice, and has to be the
    /// same in all groups. Keys without a cost never move to [balance](crate::Balancer) the load.
    pub fn set_cost(&mut self, key: Key, amount: f64, interval: Duration) {
        if let Some(cost) = self.cost_of_acting(key) {
            cost.set(amount, interval);
        }
    }

    /// Does the same as [`set_cost`](Handover::set_cost) for work without an interval, such as the bytes of a stream. The
    /// cost is the sum of the amounts per second. Use only one of the two functions for a key.
    pub fn add_cost(&mut self, key: Key, amount: f64) {
        if let Some(cost) = self.cost_of_acting(key) {
            cost.add(amount);
        }
    }

    /// Returns the keys of this node that have a cost, with that cost per second.
    pub fn costs(&self) -> impl Iterator<Item = (Key, f64)> {
        self.costs
            .by_key
            .iter()
            .map(|(key, cost)| (*key, cost.per_second()))
    }

    fn cost_of_acting(&mut self, key: Key) -> Option<&mut Cost> {
        self.entries.get(&key).filter(|entry| entry.acts())?;
        Some(self.costs.by_key.entry(key).or_default())
    }

    fn is_in_own_zone(&self, key: Key) -> bool {
        self.zone_of(key).is_some_and(|zone| {
            self.view
                .member(&self.me)
                .is_some_and(|me| *me.zone == *zone)
        })
    }

    fn may_take(&self, from: &NodeName, key: Key) -> bool {
        let is_theirs = |entry: &Entry| entry.wanted && entry.owner.as_ref() == Some(from);
        let is_idle = |entry: &Entry| matches!(entry.role, Role::Idle) && entry.loan == Loan::None;
        let is_in_their_zone = self
            .view
            .member(from)
            .is_some_and(|from| self.zone_of(key) == Some(&*from.zone));
        self.entries
            .get(&key)
            .is_some_and(|entry| is_theirs(entry) && is_idle(entry))
            && (!is_in_their_zone || self.is_in_own_zone(key))
    }
}

impl Workload for Handover {
    fn measure(&mut self, now: Instant) -> Load {
        let is_mine = |entry: &Entry| entry.wanted && entry.owner.as_ref() == Some(&self.me);
        self.costs
            .by_key
            .retain(|key, _| self.entries.get(key).is_some_and(|entry| is_mine(entry)));
        let elapsed = now.saturating_duration_since(*self.costs.sampled_at.get_or_insert(now));
        if elapsed >= SAMPLE_INTERVAL {
            self.costs.sampled_at = Some(now);
            self.costs
                .by_key
                .values_mut()
                .for_each(|cost| cost.sample(elapsed));
        }
        self.costs.by_key.values().map(Load::of).sum()
    }

    fn movable(&self) -> Vec<KeyCost> {
        let mut keys = Vec::new();
        if !self.may_pin(&self.me) || self.is_on_hold() {
            return keys;
        }
        let doubtful = if self.has_obstacles() {
            self.others()
        } else {
            Vec::new()
        };
        for (key, cost) in self
            .costs
            .by_key
            .iter()
            .filter(|(_, cost)| cost.per_second() > 0.0)
        {
            let Some(entry) = self.entries.get(key) else {
                continue;
            };
            let is_settled = matches!(entry.role, Role::Acting) && entry.misplaced_since.is_none();
            if is_settled && entry.loan == Loan::None {
                keys.push(KeyCost {
                    stays_in_zone: self.is_in_own_zone(*key),
                    excluded: doubtful
                        .iter()
                        .filter(|name| !self.is_eligible(name, *key))
                        .cloned()
                        .collect(),
                    ..KeyCost::new(*key, *cost)
                });
            }
        }
        keys
    }

    fn take(&mut self, now: Instant, from: &NodeName, keys: &[KeyCost]) -> f64 {
        if !self.may_pin(&self.me) || self.is_on_hold() || self.is_failing() {
            return 0.0;
        }
        let room = PINS_MAX.saturating_sub(self.pinned());
        let keys: Vec<&KeyCost> = keys
            .iter()
            .filter(|key| self.may_take(from, key.key))
            .take(room)
            .collect();
        self.costs
            .by_key
            .extend(keys.iter().map(|key| (key.key, key.cost)));
        self.pin(now, keys.iter().map(|key| key.key));
        keys.iter().map(|key| key.per_second()).sum()
    }
}
