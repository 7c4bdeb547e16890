//! Runs listed schedules with the last release and with this version, one by one. The last release is the limit: a mark excuses
//! a violation only if that release has it, too.

use std::collections::BTreeSet;
use std::path::PathBuf;

use crate::agent::with_program;
use crate::promise::checker::Verdict;
use crate::promise::history::SLOT_MS;
use crate::promise::listed::{Listed, kind};
use crate::promise::record::sums;
use crate::promise::run::SLOW_SENDER_MS;
use crate::promise::seeds::Simulation;
use crate::properties::RETURNED;
use crate::targets::learn_offsets;

/// The number of items by which a total changes with the timing of a build: the work of one member in one slot.
const NOISE: u64 = 6;

/// The kinds of violations of a run, and its lost, missed, doubled and late items.
#[derive(Debug)]
struct Outcome {
    violations: BTreeSet<String>,
    totals: [(&'static str, u64); 4],
    /// The number of targets that have changed their owners while the requests of all members were slow.
    returned: u64,
}

/// Prints both outcomes of each schedule. Returns the schedules in which this version is worse, with the reasons.
pub(crate) fn compare<S: Simulation>(simulation: fn() -> S, list: &str) -> Vec<String> {
    let released = std::env::var_os("ALLOY_TEST_RELEASED_AGENT");
    let released = PathBuf::from(released.expect("ALLOY_TEST_RELEASED_AGENT names a program"));
    learn_offsets();
    let mut worse = Vec::new();
    for Listed { schedule, .. } in Listed::parse_all(list) {
        let run = || Outcome::of(simulation().verdict(&schedule));
        let (old, new) = (with_program(&released, run), run());
        println!("{schedule}  released: {old:?}\n  this one: {new:?}");
        let reasons = new.worse_than(&old);
        if !reasons.is_empty() {
            worse.push(format!("{schedule}  {}", reasons.join("\n  ")));
        }
    }
    worse
}

impl Outcome {
    fn of(verdict: Verdict) -> Outcome {
        let violations = verdict.violations.iter();
        let returned = verdict.totals.counts().find(|(name, _)| *name == RETURNED);
        Outcome {
            returned: returned.map_or(0, |(_, count)| count),
            violations: violations.map(|text| kind(text).to_owned()).collect(),
            totals: sums(&[verdict.totals]),
        }
    }

    /// Returns the new kinds of violations, and the totals that have risen by a quarter and by more than the noise.
    fn worse_than(&self, old: &Outcome) -> Vec<String> {
        let new_kinds = self.violations.difference(&old.violations);
        let mut reasons = Vec::from_iter(new_kinds.map(|kind| format!("{kind} is new")));
        // A release that lacks an argument of the schedule ends at once, and has no items.
        if old.violations.contains("Exit") {
            return reasons;
        }
        for ((name, count), (_, before)) in self.totals.into_iter().zip(old.totals) {
            let allowance = if name == "late" {
                self.cost_of_even_shares(old)
            } else {
                0
            };
            if count > before + NOISE.max(allowance) && 4 * count >= 5 * before {
                reasons.push(format!("{count} items are {name} instead of {before}"));
            }
        }
        reasons
    }

    /// Returns the late items that this version may pay for even shares, where the release leaves all targets on the member that
    /// became slow last. The new data of a target that goes back waits for one more request of that member.
    fn cost_of_even_shares(&self, old: &Outcome) -> u64 {
        let is_mended = old.violations.contains("Uneven") && !self.violations.contains("Uneven");
        match is_mended {
            true => self.returned * SLOW_SENDER_MS / SLOT_MS,
            false => 0,
        }
    }
}

#[test]
fn a_new_violation_or_a_higher_total_is_worse() {
    let outcome = |violation: &str, late| {
        let mut verdict = Verdict::default();
        verdict.violations.push(format!("{violation}: details"));
        verdict.totals.add("Samples Late", late, 0);
        Outcome::of(verdict)
    };
    let old = outcome("Share", 100);
    assert_eq!(outcome("Share", 124).worse_than(&old), [""; 0]);
    assert_eq!(outcome("Stale", 0).worse_than(&old), ["Stale is new"]);
    assert_eq!(
        outcome("Share", 125).worse_than(&old),
        ["125 items are late instead of 100"]
    );
}

#[test]
fn even_shares_may_delay_each_returned_target_for_one_request() {
    let outcome = |violations: &[&str], total, count, returned| {
        let mut verdict = Verdict::default();
        let violations = violations.iter().map(|kind| format!("{kind}: details"));
        verdict.violations.extend(violations);
        verdict.totals.add(total, count, 0);
        verdict.totals.add(RETURNED, returned, 0);
        Outcome::of(verdict)
    };
    let (even, uneven): (&[&str], &[&str]) = (&[], &["Uneven"]);
    // The violations of the release and of this version, a total of 128 and its new value, and the returned targets.
    let cases = [
        (uneven, even, "Samples Late", 188, 15, false),
        (uneven, even, "Samples Late", 189, 15, true),
        (uneven, even, "Samples Late", 163, 8, true),
        (uneven, even, "Samples Late", 163, 0, true),
        (even, even, "Samples Late", 163, 15, true),
        (uneven, uneven, "Samples Late", 163, 15, true),
        (uneven, even, "Samples Lost", 163, 15, true),
    ];
    for case @ (old, new, total, count, returned, is_worse) in cases {
        let old = outcome(old, total, 128, 0);
        let reasons = outcome(new, total, count, returned).worse_than(&old);
        assert_eq!(!reasons.is_empty(), is_worse, "{case:?}");
    }
}
