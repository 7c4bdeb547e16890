//! [`RuleCounts`]: the items that rules have taken, and those that each rule has dropped.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::Rules;

/// The counts of one list of rules. They are added once for each batch.
#[derive(Debug)]
pub struct RuleCounts {
    taken: AtomicU64,
    /// One count for each rule, and a last one for items that have no label left.
    dropped: Box<[AtomicU64]>,
}

/// The dropped items of one batch, by the index of their rule. Items without a label have the index after the last rule.
#[derive(Debug, Default)]
pub struct Drops(Vec<(usize, u64)>);

impl RuleCounts {
    /// Creates the counts of these rules.
    pub fn new(rules: &Rules) -> Self {
        RuleCounts {
            taken: AtomicU64::new(0),
            dropped: (0..=rules.len()).map(|_| AtomicU64::new(0)).collect(),
        }
    }

    /// Counts items that the rules have taken, and those of them that are dropped.
    pub fn add(&self, taken: usize, drops: &Drops) {
        self.taken.fetch_add(taken as u64, Relaxed);
        for (rule, items) in &drops.0 {
            self.dropped[*rule].fetch_add(*items, Relaxed);
        }
    }

    /// Returns the items that have reached each rule and those that it has dropped. The last element stands for the
    /// check that a label is left.
    pub fn by_rule(&self) -> Vec<(u64, u64)> {
        let mut left = self.taken.load(Relaxed);
        let of_rule = |dropped: &AtomicU64| {
            let (taken, dropped) = (left, dropped.load(Relaxed));
            left = left.saturating_sub(dropped);
            (taken, dropped)
        };
        self.dropped.iter().map(of_rule).collect()
    }
}

impl Drops {
    /// Counts items that the rule with this index has dropped.
    pub fn add(&mut self, rule: usize, items: usize) {
        match self.0.iter_mut().find(|(other, _)| *other == rule) {
            Some((_, count)) => *count += items as u64,
            None => self.0.push((rule, items as u64)),
        }
    }
}
