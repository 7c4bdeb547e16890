//! [`Spread`]: tells a change that is on its way to all members from configurations that stay different.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The time in which a change reaches the next member. A kubelet takes up to two minutes for a ConfigMap.
const STEP_MAX: Duration = Duration::from_secs(180);

/// The progress of the members towards one version.
#[derive(Default)]
pub(super) struct Spread {
    /// The fewest members that each version has had since the last one came or went.
    fewest: BTreeMap<String, usize>,
    /// The time of the last progress, while there are several versions.
    moved_at: Option<Instant>,
}

impl Spread {
    /// Handles the versions that the members run. Only a new low is progress, so members that come and go hide nothing.
    pub(super) fn handle_versions(&mut self, now: Instant, versions: impl Iterator<Item = String>) {
        let mut counts = BTreeMap::new();
        for version in versions {
            *counts.entry(version).or_default() += 1;
        }
        if !counts.keys().eq(self.fewest.keys()) {
            self.moved_at = (counts.len() > 1).then_some(now);
            self.fewest = counts;
            return;
        }
        for (fewest, count) in self.fewest.values_mut().zip(counts.into_values()) {
            if count < *fewest {
                (*fewest, self.moved_at) = (count, self.moved_at.and(Some(now)));
            }
        }
    }

    /// Returns true if the members have different versions, and no change is on its way.
    pub(super) fn has_stalled(&self, now: Instant) -> bool {
        self.moved_at.is_some_and(|at| now >= at + STEP_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each step lasts 100 s, and has one letter for the version of each member.
    fn check(steps: &[(&str, bool)]) {
        let (mut spread, mut now) = (Spread::default(), Instant::now());
        for (versions, expected) in steps {
            spread.handle_versions(now, versions.chars().map(String::from));
            now += Duration::from_secs(100);
            assert_eq!(
                spread.has_stalled(now),
                *expected,
                "{versions} of {steps:?}"
            );
        }
    }

    #[test]
    fn a_difference_is_a_fault_only_when_it_stops_shrinking() {
        check(&["aaaa", "baaa", "bbaa", "bbba", "bbbb", "bbb", "bbb"].map(|step| (step, false)));
        check(&[
            ("ba", false),
            ("ba", true),
            ("ca", false),
            ("aa", false),
            ("aa", false),
        ]);
        check(&[("baa", false), ("baaa", true), ("baa", true)]);
    }
}
