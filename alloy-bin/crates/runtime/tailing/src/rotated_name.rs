//! The names of rotated files: from which file they were rotated, and which one is older.
//!
//! Numbers may count up (log4j2) or down (logrotate) or start again (weeks, hours), and dates may
//! begin with the day or the month. If the names are ambiguous, the order is chosen that fits the
//! times at which the files were written.

use std::ops::RangeInclusive;
use std::time::SystemTime;

use super::packed::Format;

/// The minimum number of digits of a date or a time; a shorter number is a counter.
const DATE_DIGITS: usize = 6;

const YEARS: RangeInclusive<u64> = 1970..=2199;

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];

/// A name that was made from another one by adding numbers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RotatedName {
    place: Place,
    separator: Option<char>,
    is_date: bool,
    /// True if the number has two digits, with a leading zero if necessary: an hour, a day or a
    /// week, which start again.
    is_short: bool,
    /// The numbers in the name. A date that consists only of digits counts as three numbers.
    numbers: Vec<u64>,
    is_compressed: bool,
}

/// The place of the numbers in the name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Place {
    /// After the name: `app.log.1`
    End,
    /// Before the extension: `app-20260101.log`
    BeforeExtension,
    /// Before the name: `20260101-app.log`
    Begin,
}

impl RotatedName {
    /// Parses `other`. Returns `None` unless it was made from `name`, and perhaps compressed.
    pub(super) fn parse(name: &str, other: &str) -> Option<Self> {
        let (other, format) = Format::strip(other);
        Self::parse_bare(name, other).map(|name| RotatedName {
            is_compressed: format.is_some(),
            ..name
        })
    }

    fn parse_bare(name: &str, other: &str) -> Option<Self> {
        if name == "current" {
            return tai64n(other);
        }
        let (stem, extension) = match name.rfind('.') {
            Some(dot) if dot > 0 => name.split_at(dot),
            _ => (name, ""),
        };
        if let Some(added) = other.strip_prefix(name) {
            return Self::of(added, Place::End, name);
        }
        let between = other
            .strip_prefix(stem)
            .and_then(|rest| rest.strip_suffix(extension));
        if let Some(added) = between.filter(|_| !extension.is_empty()) {
            return Self::of(added, Place::BeforeExtension, stem);
        }
        let added = other.strip_suffix(name)?.strip_suffix(['.', '-', '_'])?;
        Self::of(&format!("-{added}"), Place::Begin, "").filter(|name| name.is_date)
    }

    /// Parses `added`, the text that follows `before` in the name.
    fn of(added: &str, place: Place, before: &str) -> Option<Self> {
        let separator = added.chars().next().filter(|first| ".-_".contains(*first));
        let text = &added[separator.map_or(0, char::len_utf8)..];
        let (numbers, is_date) = numbers(text)?;
        let ends_with_digit = before.ends_with(|last: char| last.is_ascii_digit());
        // `app2.log` belongs to another program, `app20260101.log` does not.
        let is_joined = separator.is_none() && (!is_date || ends_with_digit);
        let is_short = text.len() == 2;
        (!is_joined).then_some(RotatedName {
            place,
            separator,
            is_date,
            is_short,
            numbers,
            is_compressed: false,
        })
    }

    /// Returns true if both names have the same form, so that their numbers can be compared.
    pub(super) fn is_alike(&self, other: &Self) -> bool {
        (self.place, self.separator, self.is_date) == (other.place, other.separator, other.is_date)
    }

    /// Returns true if the name is unlikely to be that of another program's log. `app-8080.log` is
    /// an ambiguous one.
    pub(super) fn is_certain(&self) -> bool {
        self.is_date || self.place == Place::End
    }
}

/// Returns the numbers in a text that contains only numbers, names of months and separators, and
/// true if they are a date or a time.
fn numbers(text: &str) -> Option<(Vec<u64>, bool)> {
    let (mut numbers, mut digits, mut has_month) = (Vec::new(), 0, false);
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        let is_same_kind = |c: char| {
            c.is_ascii_digit() == first.is_ascii_digit()
                && c.is_ascii_alphabetic() == first.is_ascii_alphabetic()
        };
        let (word, behind) = rest.split_at(rest.find(|c| !is_same_kind(c)).unwrap_or(rest.len()));
        if first.is_ascii_digit() {
            digits += word.len();
            split_date(word, numbers.is_empty(), &mut numbers)?;
        } else if let Some(month) = month(word) {
            has_month = true;
            numbers.push(month);
        } else if numbers.is_empty()
            || !["T", "Z", "t", "z"].contains(&word) && !word.chars().all(|c| "-_.:+".contains(c))
        {
            return None;
        }
        rest = behind;
    }
    let is_whole = text.ends_with(|last: char| last.is_ascii_alphanumeric());
    is_whole.then_some((numbers, has_month || digits >= DATE_DIGITS))
}

fn month(word: &str) -> Option<u64> {
    let word = word.to_ascii_lowercase();
    let is_name = |name: &&str| *name == word || name[..3] == *word;
    MONTHS
        .iter()
        .position(is_name)
        .map(|index| index as u64 + 1)
}

/// Adds a number. A date is split into its three numbers and the digits after it: `20260131`,
/// `31012026`, `260131`, `20260131235959`.
fn split_date(digits: &str, is_first: bool, numbers: &mut Vec<u64>) -> Option<()> {
    let number =
        |range: std::ops::Range<usize>| digits.get(range).and_then(|digits| digits.parse().ok());
    let is_day = |day: u64, month: u64| (1..=31).contains(&day) && (1..=12).contains(&month);
    let widths = match digits.len() {
        _ if !is_first => None,
        6 => Some([2, 2, 2]),
        8 | 10 | 12 | 14 | 17 => {
            let year_first = YEARS.contains(&number(0..4)?) && is_day(number(6..8)?, number(4..6)?);
            let has_year_behind = digits.len() != 10 && YEARS.contains(&number(4..8)?);
            let (one, two) = (number(0..2)?, number(2..4)?);
            let year_last = has_year_behind && (is_day(one, two) || is_day(two, one));
            year_first
                .then_some([4, 2, 2])
                .or(year_last.then_some([2, 2, 4]))
        }
        _ => None,
    };
    let mut at = 0;
    for width in widths.into_iter().flatten() {
        numbers.push(number(at..at + width)?);
        at += width;
    }
    if at < digits.len() {
        numbers.push(number(at..digits.len())?);
    }
    Some(())
}

/// Parses the names that multilog, svlogd and s6-log give to old `current` files:
/// `@4000000060b5a3c01d3d8a14.s`.
fn tai64n(name: &str) -> Option<RotatedName> {
    let digits = name.strip_prefix('@')?;
    let number = |range| u64::from_str_radix(digits.get(range)?, 16).ok();
    let numbers = vec![number(0..16)?, number(16..24)?];
    Some(RotatedName {
        place: Place::End,
        separator: Some('@'),
        is_date: true,
        is_short: false,
        numbers,
        is_compressed: false,
    })
}

/// The interpretation of the numbers in names of the same form.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reading {
    /// A date: the places of year, month and day; true if the last number is larger for older
    /// files.
    Date([usize; 3], bool),
    /// The larger number is older.
    Down,
    /// The larger number is newer.
    Up,
    /// The larger number is newer, but the numbers start again.
    Ring,
}

impl Reading {
    /// Returns the key for sorting the names, oldest first.
    fn key(self, numbers: &[u64]) -> Vec<i128> {
        let mut key: Vec<i128> = numbers.iter().map(|number| i128::from(*number)).collect();
        match self {
            Reading::Date(places, is_last_down) => {
                if numbers.len() >= 3 {
                    places
                        .iter()
                        .enumerate()
                        .for_each(|(to, from)| key[to] = i128::from(numbers[*from]));
                }
                if is_last_down && numbers.len() == 4 {
                    key[3] = -key[3];
                }
            }
            Reading::Down => key.iter_mut().for_each(|number| *number = -*number),
            Reading::Up | Reading::Ring => {}
        }
        key
    }
}

const YEAR_MONTH_DAY: [usize; 3] = [0, 1, 2];
const DAY_MONTH_YEAR: [usize; 3] = [2, 1, 0];
const MONTH_DAY_YEAR: [usize; 3] = [2, 0, 1];

/// Returns the possible interpretations, the most usual first.
fn readings(names: &[(&RotatedName, Option<SystemTime>)]) -> Vec<Reading> {
    if !names.iter().any(|(name, _)| name.is_date) {
        let are_short = names.iter().all(|(name, _)| name.is_short)
            && names.iter().any(|(name, _)| name.numbers[0] < 10);
        return [Reading::Down, Reading::Up]
            .into_iter()
            .chain(are_short.then_some(Reading::Ring))
            .collect();
    }
    let numbers = || names.iter().map(|(name, _)| &name.numbers[..]);
    let all =
        |is: &dyn Fn(&[u64]) -> bool| numbers().all(|numbers| numbers.len() >= 3 && is(numbers));
    let can_be = |places: &[usize; 3]| {
        let [year, month, day] = *places;
        let is_year = |number: u64| number < 100 || YEARS.contains(&number);
        all(&|numbers| {
            is_year(numbers[year])
                && (1..=12).contains(&numbers[month])
                && (1..=31).contains(&numbers[day])
        })
    };
    let mut dates: Vec<_> = [YEAR_MONTH_DAY, DAY_MONTH_YEAR, MONTH_DAY_YEAR]
        .into_iter()
        .filter(can_be)
        .collect();
    if dates.is_empty() {
        // The numbers are seconds since 1970, or times in another format.
        dates.push(YEAR_MONTH_DAY);
    }
    let have_index = numbers().any(|numbers| numbers.len() == 4);
    let with = |is_last_down| {
        dates
            .iter()
            .map(move |places| Reading::Date(*places, is_last_down))
    };
    with(false)
        .chain(with(true).filter(|_| have_index))
        .collect()
}

/// Returns the indexes of names of the same form, sorted by age with the oldest file first. Files
/// without a time do not influence the order.
pub(super) fn oldest_first(names: &[(&RotatedName, Option<SystemTime>)]) -> Vec<usize> {
    let order = |reading: Reading| {
        let mut order: Vec<usize> = (0..names.len()).collect();
        order.sort_by_cached_key(|index| (reading.key(&names[*index].0.numbers), names[*index].1));
        if reading == Reading::Ring {
            let oldest = order
                .iter()
                .enumerate()
                .filter_map(|(place, index)| Some((names[*index].1?, place)))
                .min();
            order.rotate_left(oldest.map_or(0, |(_, place)| place));
        }
        order
    };
    let contradictions = |order: &Vec<usize>| {
        let timed: Vec<_> = order
            .iter()
            .map(|index| names[*index])
            .filter(|(_, time)| time.is_some())
            .collect();
        // With `delaycompress`, a file is compressed after the last write to the next one.
        let is_delayed =
            |older: &RotatedName, newer: &RotatedName| older.is_compressed && !newer.is_compressed;
        timed
            .windows(2)
            .filter(|pair| pair[0].1 > pair[1].1 && !is_delayed(pair[0].0, pair[1].0))
            .count()
    };
    readings(names)
        .into_iter()
        .map(order)
        .min_by_key(contradictions)
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Checks that the names of files, given in the order in which they were written, are
    /// recognized and sorted into that order.
    fn check(name: &str, rotated: &[&str]) {
        let parsed: Vec<RotatedName> = rotated
            .iter()
            .map(|other| {
                RotatedName::parse(name, other)
                    .unwrap_or_else(|| panic!("{other} is not from {name}"))
            })
            .collect();
        assert!(
            parsed.iter().all(|other| other.is_alike(&parsed[0])),
            "{rotated:?}"
        );
        // The names are passed in a different order from the one in which the files were written.
        let times = |index: usize| SystemTime::UNIX_EPOCH + Duration::from_secs(index as u64);
        let mut shuffled: Vec<usize> = (0..rotated.len()).collect();
        shuffled.sort_by_key(|index| (index * 7 + 3) % 11);
        let names: Vec<_> = shuffled
            .iter()
            .map(|index| (&parsed[*index], Some(times(*index))))
            .collect();
        let order: Vec<&str> = oldest_first(&names)
            .into_iter()
            .map(|index| rotated[shuffled[index]])
            .collect();
        assert_eq!(order, rotated);
    }

    #[test]
    fn rotated_files_are_put_in_order_whatever_names_them() {
        // The names of logrotate, savelog, Docker and Python's `RotatingFileHandler`.
        check(
            "app.log",
            &[
                "app.log.11",
                "app.log.10.gz",
                "app.log.9.gz",
                "app.log.2",
                "app.log.1",
            ],
        );
        check("messages", &["messages.2.bz2", "messages.1", "messages.0"]);
        check("app.log", &["app.10.log", "app.9.log", "app.1.log"]);
        // The names of logrotate with `dateext`, for each `dateformat`.
        check(
            "app.log",
            &[
                "app.log-20251231",
                "app.log-20260101",
                "app.log-20260201.gz",
            ],
        );
        check("app.log", &["app-20251231.log", "app-20260101.log"]);
        check(
            "app.log",
            &[
                "app.log-31-12-2025",
                "app.log-31-01-2026",
                "app.log-01-02-2026",
                "app.log-02-02-2026",
            ],
        );
        check(
            "app.log",
            &["app.log-31122025", "app.log-31012026", "app.log-01022026"],
        );
        check(
            "app.log",
            &[
                "app.log-12-31-2025",
                "app.log-01-30-2026",
                "app.log-02-01-2026",
            ],
        );
        check(
            "app.log",
            &["app.log-311225", "app.log-310126", "app.log-010226"],
        );
        check("app.log", &["app.log-1767225600", "app.log-1767225601"]);
        check(
            "app.log",
            &["app.log-20260101-235959", "app.log-20260102-000000"],
        );
        check("app.log", &["app.log-2026010109", "app.log-2026010110"]);
        check("app.log", &["app.log20251231", "app.log20260101"]);
        check(
            "app.log",
            &["app.log-51", "app.log-52", "app.log-01", "app.log-02"],
        );
        // The names of logback and Spring Boot.
        check(
            "app.log",
            &[
                "app.log.2025-12-31.0.gz",
                "app.log.2026-01-01.9.gz",
                "app.log.2026-01-01.10.gz",
            ],
        );
        check(
            "app.log",
            &[
                "app.2026-01-01.9.log",
                "app.2026-01-01.10.log",
                "app.2026-01-02.0.log",
            ],
        );
        // The names of log4j and log4j2, with numbers counting up and down.
        check(
            "app.log",
            &["app.log.2026-01-01-09", "app.log.2026-01-01-10"],
        );
        check(
            "app.log",
            &[
                "app-01-31-2026-1.log.gz",
                "app-02-01-2026-1.log.gz",
                "app-02-01-2026-2.log.gz",
            ],
        );
        check(
            "app.log",
            &[
                "app-2026-01-01-2.log",
                "app-2026-01-01-1.log",
                "app-2026-01-02-2.log",
                "app-2026-01-02-1.log",
            ],
        );
        check("app.log", &["app.log.8", "app.log.9", "app.log.10"]);
        check(
            "app.log",
            &[
                "app.log.31-Dec-2025",
                "app.log.01-Jan-2026",
                "app.log.02-Jan-2026",
            ],
        );
        // The names of Python's `TimedRotatingFileHandler`, Go's lumberjack, the kubelet and
        // svlogd.
        check(
            "app.log",
            &["app.log.2026-01-01_09-59", "app.log.2026-01-01_10-00"],
        );
        check(
            "app.log",
            &[
                "app-2026-01-01T09-30-00.000.log.gz",
                "app-2026-01-01T18-30-00.000.log",
            ],
        );
        check(
            "0.log",
            &["0.log.20260101-101010.gz", "0.log.20260101-101020"],
        );
        check(
            "current",
            &["@4000000060b5a3c01d3d8a14.s", "@4000000060b5a3c11d3d8a14.u"],
        );
        // Names that begin with the date, and hours that start again each day.
        check("app.log", &["2025-12-31-app.log", "2026-01-01-app.log"]);
        check(
            "app.log",
            &["app.log.22", "app.log.23", "app.log.00", "app.log.01"],
        );
    }

    #[test]
    fn names_tell_the_order_where_times_do_not() {
        let order = |names: &[&str]| {
            let names: Vec<_> = names
                .iter()
                .map(|name| RotatedName::parse("a.log", name).expect("rotated"))
                .collect();
            let names: Vec<_> = names
                .iter()
                .map(|name| (name, Some(SystemTime::UNIX_EPOCH)))
                .collect();
            oldest_first(&names)
        };
        assert_eq!(order(&["a.log.1", "a.log.10", "a.log.2"]), [1, 2, 0]);
        assert_eq!(
            order(&[
                "a.log.2026-01-01.9",
                "a.log.2026-01-01.10",
                "a.log.2025-01-01.11"
            ]),
            [2, 0, 1]
        );
        assert_eq!(order(&["a.log-01-02-2026", "a.log-31-01-2026"]), [1, 0]);
    }

    #[test]
    fn other_files_are_not_taken_for_rotated_ones() {
        let check = |name: &str, other: &str| {
            assert_eq!(RotatedName::parse(name, other), None, "{name} {other}")
        };
        for other in [
            "app.log",
            "app.log.gz",
            "app.log.err",
            "app.log.",
            "app.log.1.",
            "app.log.1.xz",
            "app2.log",
        ] {
            check("app.log", other);
        }
        for other in [
            "other.log.1",
            "app.log.bak",
            "app.log.T1",
            "1-app.log",
            "20260101app.log",
            "my-app.log",
            "app.log.1-old",
        ] {
            check("app.log", other);
        }
        check("7.log", "17.log");
        check("7.log", "70.log");
        check("7.log", "720260101.log");
        check(".log", "a-1.log");
        check("current", "@4000");
        check("app.log", "app.log.99999999999999999999999999");
        let port = RotatedName::parse("app.log", "app-8080.log").expect("it may be");
        let rotated = RotatedName::parse("app.log", "app.log.1").expect("it is");
        assert!(!port.is_certain() && !port.is_alike(&rotated) && rotated.is_certain());
    }
}
