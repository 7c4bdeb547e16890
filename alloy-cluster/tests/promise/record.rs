//! [`Record`]: the totals of a simulation's fixed sets, as a file has them. Budgets bound the harm of each fault, but a
//! product can get much worse within them.
//!
//! The totals are the lost, missed, doubled and late items of the fixed seeds and listed schedules. Partial outages, rollouts
//! and marked schedules do not count. An item is late if it arrives more than 10 s after it was due, also in an outage. The test
//! that ends last compares the sums with the file, so a run with a filter or with other seeds compares nothing.

use std::io::Write as _;
use std::sync::Mutex;

use super::checker::Totals;

/// The variables with which a run is not that of the fixed sets.
const OTHER_RUNS: [&str; 4] = [
    "PROMISE_SEEDS",
    "PROMISE_SCHEDULES",
    "PROMISE_MATCH",
    "PROMISE_SHARED_TICKS",
];
const REWRITE: &str = "PROMISE_RECORD";

/// The totals that are recorded, each with the endings of the names that it adds up.
const SUMS: [(&str, &[&str]); 4] = [
    ("lost", &["Lost", "without a marker"]),
    ("missed", &["Missed"]),
    ("doubled", &["Doubled", "Reread"]),
    ("late", &["Late"]),
];

/// The sets are added up, because the small totals of a single one change with the timing of a build.
pub(crate) struct Record {
    /// A file with lines such as `lost: 12`.
    path: &'static str,
    set_count: usize,
    /// The totals of the sets that have run.
    sets: Mutex<Vec<Totals>>,
}

impl Record {
    pub(crate) const fn new(path: &'static str, set_count: usize) -> Self {
        Record {
            path,
            set_count,
            sets: Mutex::new(Vec::new()),
        }
    }

    /// Adds the totals of one set. After the last set, it panics if a sum is too high. With `PROMISE_RECORD`, it writes the
    /// sums into the file instead.
    pub(crate) fn add(&self, totals: Totals) {
        let is_set = |name: &str| std::env::var_os(name).is_some();
        let mut sets = self.sets.lock().unwrap();
        sets.push(totals);
        if sets.len() < self.set_count || OTHER_RUNS.into_iter().any(is_set) {
            return;
        }
        if is_set(REWRITE) {
            let lines = sums(&sets).map(|(name, count)| format!("{name}: {count}\n"));
            return std::fs::write(self.path, lines.concat()).unwrap();
        }
        self.compare(&sets);
    }

    /// Panics if a sum of these sets is too high.
    pub(crate) fn compare(&self, sets: &[Totals]) {
        let mut too_high = Vec::new();
        for (name, count) in sums(sets) {
            let record = self.read(name);
            let text = format!("{count} items are {name}, and {} has {record}", self.path);
            if count > record && 4 * count >= 5 * record {
                too_high.push(text);
            } else if count < record {
                // The test runner would hide the output of `eprintln!`.
                let advice = format!("{text}. Lower the record with {REWRITE}=1.\n");
                std::io::stderr().write_all(advice.as_bytes()).unwrap();
            }
        }
        assert!(
            too_high.is_empty(),
            "these totals of all fixed sets have risen by a quarter or more:\n{}\nIf that is intended, run the tests with \
             {REWRITE}=1, and give the reason in a commit of its own.",
            too_high.join("\n")
        );
    }

    fn read(&self, name: &str) -> u64 {
        let text = std::fs::read_to_string(self.path).unwrap();
        let mut lines = text.lines();
        let count =
            lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(": ")?.parse().ok());
        count.unwrap_or_else(|| panic!("{} has no line `{name}: NUMBER`", self.path))
    }
}

pub(crate) fn sums(sets: &[Totals]) -> [(&'static str, u64); 4] {
    SUMS.map(|(name, endings)| (name, sum(sets, endings)))
}

fn sum(sets: &[Totals], endings: &[&str]) -> u64 {
    let all = sets.iter().flat_map(Totals::counts);
    all.filter(|(name, _)| endings.iter().any(|ending| name.ends_with(ending)))
        .map(|(_, count)| count)
        .sum()
}
