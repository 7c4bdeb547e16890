//! [`Listed`]: a schedule in a file. The schedule of a known fault has a mark, which names the violations that show its cause:
//!
//! ```text
//! seed SEED, 3 members
//! expected to fail with Samples Missed, Samples Late
//!    20000 to  40000 ms: HangingDisk (0)
//! ```
//!
//! The test fails if one of these violations is absent, and other violations of a marked schedule do not count. Choose times at
//! which the fault occurs in every build. A schedule ends early if its first line says so, as in `seed SEED, 3 members, until 30000
//! ms`.

use super::schedule::Schedule;

const MARK: &str = "expected to fail with ";

pub(crate) struct Listed {
    pub(crate) schedule: Schedule,
    /// The kinds of violations in the mark.
    expected: Vec<String>,
}

impl Listed {
    /// Reads schedules that have empty lines between them. Panics at a text that is no schedule.
    /// With `PROMISE_MATCH`, only the schedules that have this text count.
    pub(crate) fn parse_all(list: &str) -> Vec<Listed> {
        let wanted = std::env::var("PROMISE_MATCH").unwrap_or_default();
        let list = list.replace('\r', "");
        let texts = list.trim().split("\n\n");
        texts
            .filter(|text| !text.lines().all(|line| line.starts_with('#')))
            .filter(|text| text.contains(&wanted))
            .map(|text| Self::parse(text).unwrap_or_else(|| panic!("this is no schedule:\n{text}")))
            .collect()
    }

    pub(crate) fn is_marked(&self) -> bool {
        !self.expected.is_empty()
    }

    /// Returns the reasons for which the test fails. A marked schedule has to have each violation that its mark names.
    /// Other violations do not count, because the further effects of a fault change with the timing of a build.
    pub(crate) fn unexpected(&self, violations: &[String]) -> Vec<String> {
        if !self.is_marked() {
            return violations.to_vec();
        }
        let mut absent = self.expected.clone();
        absent.retain(|one| violations.iter().all(|text| kind(text) != one));
        if absent.is_empty() {
            return Vec::new();
        }
        let advice = format!(
            "Mark: the schedule does not fail with {}. Remove its mark if the fault is fixed",
            absent.join(", ")
        );
        [&[advice], violations].concat()
    }

    fn parse(text: &str) -> Option<Listed> {
        let mut expected = Vec::new();
        let mut others = Vec::new();
        for line in text.lines() {
            match line.strip_prefix(MARK) {
                Some(kinds) => expected.extend(kinds.split(", ").map(str::to_owned)),
                None => others.push(line),
            }
        }
        let schedule = Schedule::parse(&others.join("\n"))?;
        Some(Listed { schedule, expected })
    }
}

/// Returns the words before the colon of a violation.
pub(crate) fn kind(violation: &str) -> &str {
    violation.split(':').next().unwrap_or(violation)
}
