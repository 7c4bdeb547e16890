//! Compares what the targets and log files gave with what the receiver has stored. No I/O.
//!
//! A slot is one turn of one target. Its samples carry its time, or a later one before the next slot if
//! the scrape was late.

use std::collections::BTreeMap;
use std::fmt;

/// Milliseconds since the Unix epoch.
pub(crate) type Millis = i64;

const INTERVAL_MS: Millis = crate::INTERVAL.as_millis() as Millis;
/// A killed agent may not have delivered the scrapes of this time, or not have told the others of them.
const LAST_MS: Millis = 1_000;

/// The time in which slots are checked, and the moment of the kill.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Period {
    pub begin: Millis,
    pub kill: Millis,
    pub end: Millis,
}

/// What is known of one target.
#[derive(Debug, Default)]
pub(crate) struct Target {
    /// When it answered each scrape.
    pub answered: Vec<Millis>,
    /// The timestamps of its samples at the receiver.
    pub stored: Vec<Millis>,
}

/// The counts of one kind of data.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Counts {
    pub due: u64,
    pub lost: u64,
    pub doubled: u64,
}

/// The result of the comparison.
#[derive(Debug, Default)]
pub(crate) struct Report {
    scrapes: Counts,
    lines: Counts,
    /// The slots among `scrapes` that are empty or doubled because their scrape was in the last second of the killed agent.
    in_last_second: u64,
}

impl Counts {
    fn add(&mut self, copies: usize) {
        self.due += 1;
        self.lost += u64::from(copies == 0);
        self.doubled += u64::from(copies > 1);
    }

    fn is_clean_but_for(self, excused: u64) -> bool {
        self.due > 0 && self.lost + self.doubled == excused
    }
}

impl Report {
    /// `lines` has the number of stored copies of each line that was written.
    pub(crate) fn new(period: Period, targets: &[Target], lines: &[usize]) -> Report {
        let mut report = Report::default();
        for target in targets {
            report.add_target(period, target);
        }
        for copies in lines {
            report.lines.add(*copies);
        }
        report
    }

    pub(crate) fn is_clean(&self) -> bool {
        self.scrapes.is_clean_but_for(self.in_last_second) && self.lines.is_clean_but_for(0)
    }

    fn add_target(&mut self, period: Period, target: &Target) {
        let phase =
            most_frequent(target.stored.iter().map(|at| at.rem_euclid(INTERVAL_MS))).unwrap_or(0);
        let first = period.begin + (phase - period.begin).rem_euclid(INTERVAL_MS);
        let last_second = period.kill - LAST_MS..=period.kill + LAST_MS / 10;
        for begin in (first..period.end).step_by(INTERVAL_MS as usize) {
            let slot = begin..begin + INTERVAL_MS;
            let copies = target.stored.iter().filter(|at| slot.contains(at)).count();
            if copies != 1
                && target
                    .answered
                    .iter()
                    .any(|at| slot.contains(at) && last_second.contains(at))
            {
                self.in_last_second += 1;
            }
            self.scrapes.add(copies);
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "{:18}{:>8}{:>8}{:>8}", "", "due", "lost", "doubled")?;
        for (name, Counts { due, lost, doubled }) in
            [("scrapes", self.scrapes), ("log lines", self.lines)]
        {
            writeln!(out, "{:8}{name:10}{due:8}{lost:8}{doubled:8}", "")?;
        }
        match (self.is_clean(), self.in_last_second) {
            (false, _) => Ok(()),
            (true, 0) => writeln!(out, "\nNothing was lost or doubled."),
            (true, count) => writeln!(
                out,
                "\nNothing was lost or doubled, except {count} of the scrapes in the last second before the kill."
            ),
        }
    }
}

fn most_frequent(values: impl Iterator<Item = Millis>) -> Option<Millis> {
    let mut counts: BTreeMap<Millis, u64> = BTreeMap::new();
    for value in values {
        *counts.entry(value).or_default() += 1;
    }
    counts
        .into_iter()
        .max_by_key(|(_, count)| *count)
        .map(|(value, _)| value)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The target answers at 1000, 6000, 11000 and 16000, and the kill is at 6500.
    fn check(stored: &[Millis], lost: u64, doubled: u64, excused: u64) {
        let target = Target {
            answered: vec![1_000, 6_000, 11_000, 16_000],
            stored: stored.to_vec(),
        };
        let report = Report::new(
            Period {
                begin: 0,
                kill: 6_500,
                end: 20_000,
            },
            &[target],
            &[1],
        );
        assert_eq!(
            (report.scrapes.lost, report.scrapes.doubled),
            (lost, doubled),
            "{stored:?}"
        );
        assert_eq!(report.is_clean(), lost + doubled == excused);
    }

    #[test]
    fn each_slot_needs_one_sample_except_in_the_last_second_before_the_kill() {
        check(&[1_000, 6_000, 11_000, 16_000], 0, 0, 0);
        check(&[1_000, 6_000, 15_600, 16_000], 0, 0, 0);
        check(&[1_000, 11_000, 16_000], 1, 0, 1);
        check(&[1_000, 6_000, 9_000, 11_000, 16_000], 0, 1, 1);
        check(&[1_000, 6_000, 16_000], 1, 0, 0);
        check(&[1_000, 6_000, 11_000, 12_000, 16_000], 0, 1, 0);
    }

    #[test]
    fn each_line_needs_one_copy() {
        let report = Report::new(
            Period {
                begin: 0,
                kill: 0,
                end: 0,
            },
            &[],
            &[1, 0, 2, 1],
        );
        assert_eq!(
            report.lines,
            Counts {
                due: 4,
                lost: 1,
                doubled: 1
            }
        );
        assert!(!report.is_clean());
    }
}
