//! Points in time and durations, and their text forms. Directives such as `%Y` have the meaning that
//! they have in the OpenTelemetry Collector.

use std::fmt::Write as _;

use jiff::Timestamp;
use jiff::civil::{Date, DateTime, Weekday};
use jiff::tz::{Offset, TimeZone};

/// A point in time with the offset from UTC at which it is shown.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Time {
    pub(crate) at: Timestamp,
    pub(crate) offset: Offset,
}

const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
const DAYS: [&str; 7] = ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"];

impl Time {
    /// Returns the time with this number of nanoseconds since the Unix epoch, in UTC.
    pub(crate) fn from_nanos(nanos: i64) -> Self {
        let at =
            Timestamp::from_nanosecond(nanos.into()).expect("64 bits of nanoseconds are three centuries");
        Time { at, offset: Offset::UTC }
    }

    /// Returns the nanoseconds since the Unix epoch.
    pub(crate) fn nanos(self) -> i64 {
        self.at.as_nanosecond() as i64
    }

    /// Returns date and time of day at the offset of this time.
    pub(crate) fn local(self) -> DateTime {
        self.offset.to_datetime(self.at)
    }

    /// Returns the time that is later by this duration.
    pub(crate) fn plus(self, nanos: i64) -> Result<Self, &'static str> {
        let at = Timestamp::from_nanosecond(self.at.as_nanosecond() + i128::from(nanos));
        at.map(|at| Time { at, ..self }).map_err(|_| "the time is out of range")
    }

    /// Returns the text of RFC 3339, with the digits that the fraction needs.
    pub(crate) fn rfc3339(self) -> String {
        let mut text = self.format("%Y-%m-%dT%H:%M:%S.%s").expect("the directives are known");
        if self.offset.is_zero() {
            text.push('Z')
        } else {
            text.push_str(&offset_text(self.offset, ":", 2))
        }
        text
    }

    /// Formats the time by directives such as `%Y`.
    pub(crate) fn format(self, format: &str) -> Result<String, String> {
        let local = self.local();
        let mut out = String::new();
        let mut rest = format.chars();
        while let Some(c) = rest.next() {
            if c != '%' {
                out.push(c);
                continue;
            }
            let directive = rest.next().unwrap_or_default();
            let (month, day) = (MONTHS[local.month() as usize - 1], DAYS[weekday(local.date())]);
            let hour = if local.hour() % 12 == 0 { 12 } else { local.hour() % 12 };
            let written = match directive {
                'Y' => write!(out, "{:04}", local.year()),
                'y' => write!(out, "{:02}", local.year() % 100),
                'm' => write!(out, "{:02}", local.month()),
                'o' => write!(out, "{:2}", local.month()),
                'q' => write!(out, "{}", local.month()),
                'b' | 'h' => write!(out, "{}", &month[..3]),
                'B' => write!(out, "{month}"),
                'd' => write!(out, "{:02}", local.day()),
                'e' => write!(out, "{:2}", local.day()),
                'g' => write!(out, "{}", local.day()),
                'a' => write!(out, "{}", &day[..3]),
                'A' => write!(out, "{day}"),
                'H' => write!(out, "{:02}", local.hour()),
                'I' => write!(out, "{hour:02}"),
                'l' => write!(out, "{hour}"),
                'p' => write!(out, "{}", if local.hour() < 12 { "AM" } else { "PM" }),
                'P' => write!(out, "{}", if local.hour() < 12 { "am" } else { "pm" }),
                'M' => write!(out, "{:02}", local.minute()),
                'S' => write!(out, "{:02}", local.second()),
                'L' | 'f' | 's' => {
                    fraction(&mut out, local.subsec_nanosecond(), directive);
                    Ok(())
                }
                'z' if self.offset.is_zero() => write!(out, "Z"),
                'z' => write!(out, "{}", offset_text(self.offset, "", 2)),
                'Z' if self.offset.is_zero() => write!(out, "UTC"),
                'Z' | 'i' => write!(out, "{}", offset_text(self.offset, "", 1)),
                'j' => write!(out, "{}", offset_text(self.offset, ":", 2)),
                'k' => write!(out, "{}", offset_text(self.offset, ":", 3)),
                'w' => write!(out, "{}", offset_text(self.offset, "", 3)),
                '%' => write!(out, "%"),
                other => match long_form(other) {
                    Some(long) => write!(out, "{}", self.format(long)?),
                    None => return Err(format!("the time format has no %{other}")),
                },
            };
            written.expect("a String takes everything");
        }
        Ok(out)
    }
}

/// Returns the directives that a short one stands for.
fn long_form(directive: char) -> Option<&'static str> {
    Some(match directive {
        'D' | 'x' => "%m/%d/%Y",
        'F' => "%Y-%m-%d",
        'T' | 'X' => "%H:%M:%S",
        'r' => "%I:%M:%S %P",
        'R' => "%H:%M",
        'c' => "%a %b %d %H:%M:%S %Y",
        'n' => "\n",
        't' => "\t",
        _ => return None,
    })
}

fn weekday(date: Date) -> usize {
    date.weekday().since(Weekday::Sunday) as usize
}

/// Writes the digits of a fraction after the `.` that stands there. Zeros at the end are left out, and
/// the `.`, too, if there is nothing else.
fn fraction(out: &mut String, nanos: i32, directive: char) {
    let digits = match directive {
        'L' => 3,
        'f' => 6,
        _ => 9,
    };
    let all = format!("{nanos:09}");
    let shown = all[..digits].trim_end_matches('0');
    if shown.is_empty() && out.ends_with(['.', ',']) {
        out.pop();
    }
    out.push_str(shown);
}

/// Returns `+02`, `+02:00` or `+02:00:00`.
fn offset_text(offset: Offset, separator: &str, parts: usize) -> String {
    let seconds = offset.seconds();
    let all = [seconds.abs() / 3600, seconds.abs() / 60 % 60, seconds.abs() % 60];
    let all: Vec<String> = all[..parts].iter().map(|part| format!("{part:02}")).collect();
    format!("{}{}", if seconds < 0 { '-' } else { '+' }, all.join(separator))
}

/// Checks a time format when a statement is compiled.
pub(crate) fn check_format(format: &str) -> Result<(), String> {
    if format.is_empty() {
        return Err("the time format is empty".to_owned());
    }
    if format.contains(|c: char| c.is_ascii_digit()) {
        return Err("a time format has directives such as %Y and no digits".to_owned());
    }
    let bytes = format.as_bytes();
    for (at, _) in format.match_indices('%') {
        let is_fraction = matches!(bytes.get(at + 1), Some(b'L' | b'f' | b's'));
        if is_fraction && !(at > 0 && matches!(bytes[at - 1], b'.' | b',')) {
            return Err("%L, %f and %s are fractions of a second and stand behind `.` or `,`".to_owned());
        }
    }
    Time::from_nanos(0).format(format).map(drop)
}

/// The parts of a time while it is being read.
#[derive(Default)]
struct Parts {
    year: Option<i16>,
    month: i8,
    day: i8,
    hour: i8,
    is_afternoon: Option<bool>,
    minute: i8,
    second: i8,
    nanos: i32,
    offset: Option<Offset>,
    zone: Option<TimeZone>,
}

/// Reads a time by directives such as `%Y`. `zone` is used if the text names none.
pub(crate) fn parse(format: &str, text: &str, zone: &TimeZone) -> Result<Time, String> {
    let mut parts = Parts { month: 1, day: 1, ..Parts::default() };
    let rest = read(format, text, &mut parts).map_err(|at| mismatch(format, text, at))?;
    if !rest.is_empty() {
        return Err(format!("{text:?} goes on behind the time format {format:?}"));
    }
    let hour = match (parts.is_afternoon, parts.hour) {
        (Some(false), 12) => 0,
        (Some(true), hour) if hour < 12 => hour + 12,
        (_, hour) => hour,
    };
    let date_time = |year| {
        let Parts { month, day, minute, second, nanos, .. } = parts;
        DateTime::new(year, month, day, hour, minute, second, nanos)
            .map_err(|_| format!("{text:?} is no valid time"))
    };
    let zone = parts.zone.as_ref().unwrap_or(zone);
    let resolve = |local: DateTime| match parts.offset {
        Some(offset) => offset.to_timestamp(local).map(|at| Time { at, offset }),
        None => zone.to_zoned(local).map(|zoned| Time { at: zoned.timestamp(), offset: zoned.offset() }),
    };
    let resolve = |local| resolve(local).map_err(|_| format!("{text:?} is out of range"));
    if let Some(year) = parts.year {
        return resolve(date_time(year)?);
    }
    // A text without a year is of the last twelve months; its clock may be a week ahead.
    let now = Timestamp::now();
    let this_year = zone.to_datetime(now).year();
    let time = resolve(date_time(this_year)?)?;
    let is_ahead = time.at.as_second() > now.as_second() + 7 * 86_400;
    if is_ahead { resolve(date_time(this_year - 1)?) } else { Ok(time) }
}

fn mismatch(format: &str, text: &str, at: &str) -> String {
    format!("{text:?} does not fit the time format {format:?} from {at:?} on")
}

/// Reads the text as far as the format goes, and returns the rest. The error is the text that does not fit.
fn read<'t>(format: &str, text: &'t str, parts: &mut Parts) -> Result<&'t str, &'t str> {
    let mut text = text;
    let mut rest = format.chars();
    while let Some(c) = rest.next() {
        if c != '%' {
            text = text.strip_prefix(c).or_else(|| optional_dot(c, rest.as_str(), text)).ok_or(text)?;
            continue;
        }
        text = directive(rest.next().unwrap_or_default(), text, parts)?;
    }
    Ok(text)
}

/// The fraction of a second may be missing together with its `.`, or was read with the seconds.
fn optional_dot<'t>(c: char, format: &str, text: &'t str) -> Option<&'t str> {
    (matches!(c, '.' | ',') && ["%L", "%f", "%s"].iter().any(|next| format.starts_with(next))).then_some(text)
}

fn directive<'t>(directive: char, text: &'t str, parts: &mut Parts) -> Result<&'t str, &'t str> {
    // Numbers may have spaces before them, and fewer digits.
    let number = |most: usize| {
        let trimmed = text.trim_start_matches(' ');
        let digits = trimmed.bytes().take(most).take_while(u8::is_ascii_digit).count();
        let value: i16 = trimmed[..digits].parse().map_err(|_| text)?;
        Ok::<_, &str>((value, &trimmed[digits..]))
    };
    let small = |most: usize| number(most).map(|(value, rest)| (value as i8, rest));
    let mut rest = text;
    match directive {
        'Y' => (parts.year, rest) = number(4).map(|(value, rest)| (Some(value), rest))?,
        'y' => {
            let (value, after) = number(2)?;
            (parts.year, rest) = (Some(if value < 69 { 2000 + value } else { 1900 + value }), after);
        }
        'm' | 'o' | 'q' => (parts.month, rest) = small(2)?,
        'd' | 'e' | 'g' => (parts.day, rest) = small(2)?,
        'H' | 'I' | 'l' => (parts.hour, rest) = small(2)?,
        'M' => (parts.minute, rest) = small(2)?,
        'S' => {
            (parts.second, rest) = small(2)?;
            rest = nanos(rest, parts);
        }
        // The seconds have read the fraction already.
        'L' | 'f' | 's' => {}
        'b' | 'h' | 'B' => {
            let (at, after) = name(text, &MONTHS, directive == 'B')?;
            (parts.month, rest) = (at as i8 + 1, after);
        }
        'a' | 'A' => rest = name(text, &DAYS, directive == 'A')?.1,
        'p' | 'P' => {
            let (before, after) = if directive == 'p' { ("AM", "PM") } else { ("am", "pm") };
            let is_afternoon = text.starts_with(after);
            if !is_afternoon && !text.starts_with(before) {
                return Err(text);
            }
            (parts.is_afternoon, rest) = (Some(is_afternoon), &text[2..]);
        }
        'z' | 'i' | 'j' | 'k' | 'w' => (parts.offset, rest) = offset(text)?,
        'Z' => {
            let length = text.bytes().take_while(u8::is_ascii_uppercase).count();
            let name = &text[..length];
            let zone = if name == "UTC" { Ok(TimeZone::UTC) } else { TimeZone::get(name) };
            (parts.zone, rest) = (Some(zone.map_err(|_| text)?), &text[length..]);
        }
        '%' => rest = text.strip_prefix('%').ok_or(text)?,
        'D' | 'x' => {
            let mut long = Parts { month: 1, day: 1, ..Parts::default() };
            rest = read("%m/%d/%Y", text, &mut long)?;
            // The year may have two digits.
            let is_short = long.year.is_some_and(|year| year < 100);
            rest = if is_short { read("%m/%d/%y", text, &mut long)? } else { rest };
            (parts.year, parts.month, parts.day) = (long.year, long.month, long.day);
        }
        other => rest = read(long_form(other).ok_or(text)?, text, parts)?,
    }
    Ok(rest)
}

/// Reads the fraction of a second, if there is one.
fn nanos<'t>(text: &'t str, parts: &mut Parts) -> &'t str {
    let Some(digits) = text.strip_prefix(['.', ',']) else { return text };
    let length = digits.bytes().take_while(u8::is_ascii_digit).count();
    if length == 0 {
        return text;
    }
    let shown: String = digits[..length].chars().chain(std::iter::repeat('0')).take(9).collect();
    parts.nanos = shown.parse().unwrap_or_default();
    &digits[length..]
}

/// Finds the name with which the text begins, in any letter case.
fn name<'t>(text: &'t str, names: &[&str], is_long: bool) -> Result<(usize, &'t str), &'t str> {
    let found = names.iter().enumerate().find_map(|(at, name)| {
        let name = if is_long { name } else { &name[..3] };
        let start = text.get(..name.len())?;
        start.eq_ignore_ascii_case(name).then(|| (at, &text[name.len()..]))
    });
    found.ok_or(text)
}

/// Reads `Z`, `+02`, `+0200` or `+02:00`.
fn offset(text: &str) -> Result<(Option<Offset>, &str), &str> {
    if let Some(rest) = text.strip_prefix('Z') {
        return Ok((Some(Offset::UTC), rest));
    }
    let sign = match text.as_bytes().first() {
        Some(b'+') => 1,
        Some(b'-') => -1,
        _ => return Err(text),
    };
    let (mut rest, mut seconds) = (&text[1..], 0);
    for (index, unit) in [3600, 60, 1].into_iter().enumerate() {
        let after = if index == 0 { rest } else { rest.strip_prefix(':').unwrap_or(rest) };
        let two = after.get(..2).filter(|two| two.bytes().all(|byte| byte.is_ascii_digit()));
        let Some(value) = two.and_then(|two| two.parse::<i32>().ok()) else {
            if index == 0 {
                return Err(text);
            }
            break;
        };
        (rest, seconds) = (&after[2..], seconds + value * unit);
    }
    Offset::from_seconds(sign * seconds).map(|offset| (Some(offset), rest)).map_err(|_| text)
}

/// Reads a duration such as `1h30m` or `-1.5s`, and returns its nanoseconds.
pub(crate) fn parse_duration(text: &str) -> Result<i64, String> {
    let wrong = || format!("{text:?} is not a duration such as \"1h30m\" or \"250ms\"");
    let (is_negative, mut rest) = match text.strip_prefix('-') {
        Some(rest) => (true, rest),
        None => (false, text.strip_prefix('+').unwrap_or(text)),
    };
    if rest == "0" {
        return Ok(0);
    }
    let mut total = 0_i128;
    while !rest.is_empty() || total == 0 {
        let length = rest.bytes().take_while(|byte| byte.is_ascii_digit() || *byte == b'.').count();
        let (whole, fraction) = rest[..length].split_once('.').unwrap_or((&rest[..length], ""));
        if (whole.len() + fraction.len() == 0) || whole.len() > 18 || fraction.contains('.') {
            return Err(wrong());
        }
        rest = &rest[length..];
        let length = rest.find(|c: char| c.is_ascii_digit() || c == '.').unwrap_or(rest.len());
        let unit: i128 = match &rest[..length] {
            "ns" => 1,
            "us" | "µs" | "μs" => 1_000,
            "ms" => 1_000_000,
            "s" => 1_000_000_000,
            "m" => 60_000_000_000,
            "h" => 3_600_000_000_000,
            _ => return Err(wrong()),
        };
        rest = &rest[length..];
        total += whole.parse::<i128>().unwrap_or_default() * unit;
        let digits = &fraction[..fraction.len().min(15)];
        total += digits.parse::<i128>().unwrap_or_default() * unit / 10_i128.pow(digits.len() as u32);
        if rest.is_empty() {
            break;
        }
    }
    i64::try_from(if is_negative { -total } else { total }).map_err(|_| wrong())
}
