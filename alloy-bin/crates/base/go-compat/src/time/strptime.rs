//! Time formats with directives such as `%Y`, which have the meaning that they have in the OpenTelemetry Collector.

use std::fmt::Write as _;

use jiff::Timestamp;
use jiff::tz::{Offset, TimeZone};

use super::calendar::{
    Fields, Length, MONTHS, WEEKDAYS, fraction, name, offset_of_local, offset_of_name,
};

/// Checks a time format before it is used. The error is human-readable.
pub fn check_format(format: &str) -> Result<(), String> {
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
            return Err(
                "%L, %f and %s are fractions of a second and stand behind `.` or `,`".to_owned(),
            );
        }
    }
    self::format(format, Timestamp::UNIX_EPOCH, Offset::UTC).map(drop)
}

/// Reads a time, and returns it with its offset from UTC. `zone` is used if the text names none, and `now` is asked if
/// the text has no year. The error is human-readable.
pub fn parse(
    format: &str,
    text: &str,
    zone: &TimeZone,
    now: impl FnOnce() -> Timestamp,
) -> Result<(Timestamp, Offset), String> {
    let mut fields = Fields::default();
    let rest = read(format, text, &mut fields).map_err(|at| mismatch(format, text, at))?;
    if !rest.is_empty() {
        return Err(format!(
            "{text:?} goes on behind the time format {format:?}"
        ));
    }
    if let Some(year) = fields.year {
        return in_year(year, &fields, zone, text);
    }
    // A text without a year is of the last twelve months; its clock may be a week ahead.
    let now = now();
    let this_year = zone.to_datetime(now).year();
    let (at, offset) = in_year(this_year, &fields, zone, text)?;
    let is_ahead = at.as_second() > now.as_second() + 7 * 86_400;
    if is_ahead {
        in_year(this_year - 1, &fields, zone, text)
    } else {
        Ok((at, offset))
    }
}

/// Returns the text of RFC 3339, with the digits that the fraction needs.
pub fn format_rfc3339(at: Timestamp, offset: Offset) -> String {
    let directives = if offset.is_zero() {
        "%Y-%m-%dT%H:%M:%S.%sZ"
    } else {
        "%Y-%m-%dT%H:%M:%S.%s%j"
    };
    format(directives, at, offset).expect("the directives are known")
}

/// Writes a time as it is at that offset from UTC. The error is human-readable.
pub fn format(format: &str, at: Timestamp, offset: Offset) -> Result<String, String> {
    let local = offset.to_datetime(at);
    let mut out = String::new();
    let mut rest = format.chars();
    while let Some(c) = rest.next() {
        if c != '%' {
            out.push(c);
            continue;
        }
        let directive = rest.next().unwrap_or_default();
        let month = MONTHS[local.month() as usize - 1];
        let day = WEEKDAYS[local.weekday().to_sunday_zero_offset() as usize];
        let hour = if local.hour() % 12 == 0 {
            12
        } else {
            local.hour() % 12
        };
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
                push_fraction(&mut out, local.subsec_nanosecond(), directive);
                Ok(())
            }
            'z' if offset.is_zero() => write!(out, "Z"),
            'z' => write!(out, "{}", offset_text(offset, "", 2)),
            'Z' if offset.is_zero() => write!(out, "UTC"),
            'Z' | 'i' => write!(out, "{}", offset_text(offset, "", 1)),
            'j' => write!(out, "{}", offset_text(offset, ":", 2)),
            'k' => write!(out, "{}", offset_text(offset, ":", 3)),
            'w' => write!(out, "{}", offset_text(offset, "", 3)),
            '%' => write!(out, "%"),
            other => match long_form(other) {
                Some(long) => write!(out, "{}", self::format(long, at, offset)?),
                None => return Err(format!("the time format has no %{other}")),
            },
        };
        written.expect("a String takes everything");
    }
    Ok(out)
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

/// Writes the digits of a fraction after the `.` that stands there. Zeros at the end are left out, and
/// the `.`, too, if there is nothing else.
fn push_fraction(out: &mut String, nanos: i32, directive: char) {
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
    let all = [
        seconds.abs() / 3600,
        seconds.abs() / 60 % 60,
        seconds.abs() % 60,
    ];
    let all: Vec<String> = all[..parts]
        .iter()
        .map(|part| format!("{part:02}"))
        .collect();
    format!(
        "{}{}",
        if seconds < 0 { '-' } else { '+' },
        all.join(separator)
    )
}

/// Returns the time that the fields of `text` mean in that year.
fn in_year(
    year: i16,
    fields: &Fields<'_>,
    zone: &TimeZone,
    text: &str,
) -> Result<(Timestamp, Offset), String> {
    let local = fields
        .local(year)
        .ok_or_else(|| format!("{text:?} is no valid time"))?;
    let named_zone;
    let (offset, zone) = match (fields.offset, fields.zone_name) {
        (Some(offset), _) => (Some(offset), None),
        (None, None) => (offset_of_local(zone, local), Some(zone)),
        (None, Some("UTC")) => (Some(Offset::UTC), None),
        (None, Some(name)) => match offset_of_name(zone, name, local) {
            Some(offset) => (Some(offset), Some(zone)),
            // Go takes an abbreviation of another zone for UTC. A few are the names of zones, such as `CET`.
            None => {
                named_zone = TimeZone::get(name).map_err(|_| {
                    format!("the time zone {name:?} of {text:?} is not known; set the location")
                })?;
                (offset_of_local(&named_zone, local), Some(&named_zone))
            }
        },
    };
    let found = offset.and_then(|offset| Some((offset.to_timestamp(local).ok()?, offset)));
    let (at, offset) = found.ok_or_else(|| format!("{text:?} is out of range"))?;
    Ok((at, zone.map_or(offset, |zone| zone.to_offset(at))))
}

fn mismatch(format: &str, text: &str, at: &str) -> String {
    format!("{text:?} does not fit the time format {format:?} from {at:?} on")
}

/// Reads the text as far as the format goes, and returns the rest. The error is the text that does not fit.
fn read<'t>(format: &str, text: &'t str, fields: &mut Fields<'t>) -> Result<&'t str, &'t str> {
    let mut text = text;
    let mut rest = format.chars();
    while let Some(c) = rest.next() {
        if c != '%' {
            text = text
                .strip_prefix(c)
                .or_else(|| optional_dot(c, rest.as_str(), text))
                .ok_or(text)?;
            continue;
        }
        let letter = rest.next().unwrap_or_default();
        text = match (letter, long_form(letter)) {
            ('D' | 'x', _) => american_date(text, fields)?,
            (_, Some(long)) => read(long, text, fields)?,
            (_, None) => directive(letter, text, fields).ok_or(text)?,
        };
    }
    Ok(text)
}

/// The fraction of a second may be missing together with its `.`, or was read with the seconds.
fn optional_dot<'t>(c: char, format: &str, text: &'t str) -> Option<&'t str> {
    (matches!(c, '.' | ',')
        && ["%L", "%f", "%s"]
            .iter()
            .any(|next| format.starts_with(next)))
    .then_some(text)
}

/// Reads month, day and year. The year may have two digits.
fn american_date<'t>(text: &'t str, fields: &mut Fields<'t>) -> Result<&'t str, &'t str> {
    let rest = read("%m/%d/%Y", text, fields)?;
    if fields.year.is_some_and(|year| year < 100) {
        read("%m/%d/%y", text, fields)
    } else {
        Ok(rest)
    }
}

/// Reads the value of one directive, and returns the rest.
fn directive<'t>(letter: char, text: &'t str, fields: &mut Fields<'t>) -> Option<&'t str> {
    let mut rest = text;
    match letter {
        'Y' => fields.year = Some(number(&mut rest, 4)?),
        'y' => {
            fields.year =
                number(&mut rest, 2).map(|year| Some(year + if year < 69 { 2000 } else { 1900 }))?
        }
        'm' | 'o' | 'q' => fields.month = Some(number(&mut rest, 2)? as i8),
        'd' | 'e' | 'g' => fields.day = Some(number(&mut rest, 2)? as i8),
        'H' | 'I' | 'l' => fields.hour = number(&mut rest, 2)? as i8,
        'M' => fields.minute = number(&mut rest, 2)? as i8,
        'S' => {
            fields.second = number(&mut rest, 2)? as i8;
            rest = fraction(rest, fields);
        }
        // The seconds have read the fraction already.
        'L' | 'f' | 's' => {}
        'b' | 'h' | 'B' => {
            let length = if letter == 'B' {
                Length::Whole
            } else {
                Length::ThreeLetters
            };
            let (month, behind) = name(text, &MONTHS, length)?;
            fields.month = Some(month);
            rest = behind;
        }
        'a' => rest = name(text, &WEEKDAYS, Length::ThreeLetters)?.1,
        'A' => rest = name(text, &WEEKDAYS, Length::Whole)?.1,
        'p' | 'P' => {
            let [am, pm] = if letter == 'p' {
                ["AM", "PM"]
            } else {
                ["am", "pm"]
            };
            fields.is_pm = Some(text.starts_with(pm));
            rest = text.strip_prefix(pm).or_else(|| text.strip_prefix(am))?;
        }
        'z' | 'i' | 'j' | 'k' | 'w' => {
            let (offset, behind) = offset(text)?;
            fields.offset = Some(offset);
            rest = behind;
        }
        'Z' => {
            let last = text
                .bytes()
                .take_while(u8::is_ascii_uppercase)
                .count()
                .checked_sub(1)?;
            fields.zone_name = Some(&text[..=last]);
            rest = &text[last + 1..];
        }
        '%' => rest = text.strip_prefix('%')?,
        _ => return None,
    }
    Some(rest)
}

/// Reads a number of at most `digits_max` digits. Blanks may precede it.
fn number(rest: &mut &str, digits_max: usize) -> Option<i16> {
    let text = rest.trim_start_matches(' ');
    let (digits, behind) = text.split_at(
        text.bytes()
            .take(digits_max)
            .take_while(u8::is_ascii_digit)
            .count(),
    );
    *rest = behind;
    digits.parse().ok()
}

/// Reads `Z`, `+02`, `+0200` or `+02:00`.
fn offset(text: &str) -> Option<(Offset, &str)> {
    if let Some(rest) = text.strip_prefix('Z') {
        return Some((Offset::UTC, rest));
    }
    let sign = match text.as_bytes().first() {
        Some(b'+') => 1,
        Some(b'-') => -1,
        _ => return None,
    };
    let mut rest = &text[1..];
    let mut seconds = 0;
    for (index, unit) in [3600, 60, 1].into_iter().enumerate() {
        let after = if index == 0 {
            rest
        } else {
            rest.strip_prefix(':').unwrap_or(rest)
        };
        let two = after
            .get(..2)
            .filter(|two| two.bytes().all(|byte| byte.is_ascii_digit()));
        let Some(value) = two.and_then(|two| two.parse::<i32>().ok()) else {
            if index == 0 {
                return None;
            }
            break;
        };
        rest = &after[2..];
        seconds += value * unit;
    }
    Some((Offset::from_seconds(sign * seconds).ok()?, rest))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tables;

    fn now() -> Timestamp {
        "2024-03-01T00:00:00Z".parse().unwrap()
    }

    /// A row has directives, a location and a time; the text that Go writes with the layout of the same meaning; and the
    /// time that Go reads from that text.
    #[test]
    fn directives_write_and_read_as_the_layouts_of_go() {
        let table = include_str!("../../fixtures/strptime.jsonl");
        tables::check(
            table,
            |(directives, location, ns, text, read): (String, String, i64, String, i64)| {
                let zone = TimeZone::get(&location).unwrap();
                let at = Timestamp::from_nanosecond(ns.into()).unwrap();
                // An offset has no abbreviation, so `%Z` is only read.
                let written = if directives.contains("%Z") {
                    Ok(text.clone())
                } else {
                    format(&directives, at, zone.to_offset(at))
                };
                let parsed =
                    parse(&directives, &text, &zone, now).map(|(at, _)| at.as_nanosecond());
                ((written, parsed), (Ok(text), Ok(read.into())))
            },
        );
    }

    #[test]
    fn some_texts_differ_from_go_on_purpose() {
        let cases = [
            // Go takes both abbreviations for UTC, which is wrong by hours.
            (
                "%F %R %Z",
                "2024-01-15 10:30 CET",
                Ok("2024-01-15T10:30:00+01:00"),
            ),
            (
                "%F %R %Z",
                "2024-07-15 10:30 PDT",
                Err(
                    "the time zone \"PDT\" of \"2024-07-15 10:30 PDT\" is not known; set the location",
                ),
            ),
            // Go wants all digits, and the offset in the form of the layout.
            (
                "%F %T%z",
                "2024-7-5 1:2:3.5+02:30",
                Ok("2024-07-05T01:02:03.5+02:30"),
            ),
            // Go has the year 0 for a text without one.
            ("%b %e", "Mar  7", Ok("2024-03-07T00:00:00Z")),
            ("%b %e", "Mar  9", Ok("2023-03-09T00:00:00Z")),
        ];
        for (directives, text, expected) in cases {
            let time = parse(directives, text, &TimeZone::UTC, now)
                .map(|(at, offset)| format_rfc3339(at, offset));
            assert_eq!(time.as_deref().map_err(String::as_str), expected, "{text}");
        }
    }
}
