//! Parses times like Go's `time.Parse`: a layout shows how the moment `Mon Jan 2 15:04:05 MST 2006`
//! would be written.
//! Reference: <https://pkg.go.dev/time#Layout>.

use std::sync::LazyLock;

use jiff::civil::Date;
use jiff::tz::{Offset, TimeZone};

use super::calendar::{offset_of_local, offset_of_name, unix_ns, year_near};
use super::chunks::{Chunk, chunks, fields};

const SECOND: i128 = 1_000_000_000;

/// The format of a time: a name that Promtail knows (`RFC3339`, `UnixMs`), or a layout.
#[derive(Debug, Clone)]
pub struct TimeFormat(Kind);

#[derive(Debug, Clone)]
enum Kind {
    Unix,
    /// A number of units of this many nanoseconds.
    Count(i128),
    Layout {
        chunks: Vec<Chunk>,
        /// The time zone of texts that do not contain one.
        zone: Option<TimeZone>,
        /// The time zone whose abbreviations are known, such as `EST`.
        names: TimeZone,
        /// False if the layout has no year: the year then comes from the line's own time.
        has_year: bool,
        /// True if the fast parser for RFC 3339 is tried first.
        is_rfc3339: bool,
    },
}

/// The moment that layouts show.
const REFERENCE: &str = "Mon Jan 2 15:04:05 MST 2006";

const NAMED: &[(&str, &str)] = &[
    ("ANSIC", "Mon Jan _2 15:04:05 2006"),
    ("UnixDate", "Mon Jan _2 15:04:05 MST 2006"),
    ("RubyDate", "Mon Jan 02 15:04:05 -0700 2006"),
    ("RFC822", "02 Jan 06 15:04 MST"),
    ("RFC822Z", "02 Jan 06 15:04 -0700"),
    ("RFC850", "Monday, 02-Jan-06 15:04:05 MST"),
    ("RFC1123", "Mon, 02 Jan 2006 15:04:05 MST"),
    ("RFC1123Z", "Mon, 02 Jan 2006 15:04:05 -0700"),
];

/// The format RFC 3339, whose layout is split once.
static RFC3339: LazyLock<TimeFormat> = LazyLock::new(|| {
    let chunks = chunks("2006-01-02T15:04:05.999999999Z07:00");
    TimeFormat(Kind::Layout {
        chunks,
        zone: None,
        names: TimeZone::UTC,
        has_year: true,
        is_rfc3339: true,
    })
});

impl TimeFormat {
    /// Returns the format RFC 3339, with any number of digits after the second.
    pub fn rfc3339() -> Self {
        RFC3339.clone()
    }

    /// Parses a text as [`TimeFormat::rfc3339`] does, without a copy of the format.
    pub fn parse_rfc3339(text: &str) -> Option<i64> {
        RFC3339.parse(text, 0)
    }

    /// Creates the format with that name or, if there is none, with that layout. `location` is the
    /// time zone of texts that do not contain one: a name from the time zone database, or `Local`
    /// for the zone of the machine. The error is human-readable.
    pub fn new(format: &str, location: Option<&str>) -> Result<Self, String> {
        // Go also uses UTC if the machine has no time zone.
        TimeFormat::seen_from(
            TimeZone::try_system().unwrap_or(TimeZone::UTC),
            format,
            location,
        )
    }

    fn seen_from(local: TimeZone, format: &str, location: Option<&str>) -> Result<Self, String> {
        let kind = match format {
            "Unix" => Kind::Unix,
            "UnixMs" => Kind::Count(1_000_000),
            "UnixUs" => Kind::Count(1_000),
            "UnixNs" => Kind::Count(1),
            "RFC3339" | "RFC3339Nano" => return Ok(TimeFormat::rfc3339()),
            other => {
                let named = NAMED.iter().find(|(name, _)| *name == other);
                // As in Promtail, the location is used only for custom layouts.
                let location = location.filter(|_| named.is_none());
                let layout = named.map_or(other, |(_, layout)| layout);
                let zone = location
                    .map(|location| zone(location, &local))
                    .transpose()?;
                let has_year = named.is_some() || layout.contains("06");
                let chunks = chunks(layout);
                if !chunks.iter().any(Chunk::is_of_a_time) {
                    return Err(format!(
                        "the layout {layout:?} names no part of a time: it has to show how {REFERENCE} would be written, such as \"2006-01-02 15:04:05\""
                    ));
                }
                let names = zone.clone().unwrap_or(local);
                Kind::Layout {
                    chunks,
                    zone,
                    names,
                    has_year,
                    is_rfc3339: false,
                }
            }
        };
        Ok(TimeFormat(kind))
    }

    /// Parses a text and returns nanoseconds since the Unix epoch. If the text has no year, the
    /// year is chosen as in Promtail: the last year for December if it is January now, the next
    /// year for January if it is December now, or else this year.
    pub fn parse(&self, text: &str, now_ns: i64) -> Option<i64> {
        match &self.0 {
            Kind::Unix => unix(text),
            Kind::Count(nanoseconds) => {
                i64::try_from(i128::from(integer(text)?) * nanoseconds).ok()
            }
            Kind::Layout {
                chunks,
                zone,
                names,
                has_year,
                is_rfc3339,
            } => {
                if *is_rfc3339 && let Some(time) = rfc3339(text.as_bytes()) {
                    return Some(time);
                }
                let fields = fields(chunks, text)?;
                let year = match fields.year {
                    Some(year) if *has_year => year,
                    None | Some(0) if !has_year => year_near(fields.month.unwrap_or(1), now_ns)?,
                    _ => return None,
                };
                let local = fields.local(year)?;
                let offset = match (fields.offset, fields.zone_name, zone) {
                    (Some(offset), _, _) => offset,
                    (None, Some("UTC"), _) | (None, None, None) => Offset::UTC,
                    // Names of other zones, also `GMT+3`, count as UTC.
                    (None, Some(name), _) => {
                        offset_of_name(names, name, local).unwrap_or(Offset::UTC)
                    }
                    (None, None, Some(zone)) => offset_of_local(zone, local)?,
                };
                let of_day_s = seconds_of(local.hour(), local.minute(), local.second());
                unix_ns(
                    local.date(),
                    of_day_s - offset.seconds(),
                    local.subsec_nanosecond(),
                )
            }
        }
    }
}

fn zone(name: &str, local: &TimeZone) -> Result<TimeZone, String> {
    match name {
        "" | "UTC" => Ok(TimeZone::UTC),
        "Local" => Ok(local.clone()),
        name => TimeZone::get(name).map_err(|error| format!("unknown location {name:?}: {error}")),
    }
}

/// Parses a number like Go's `ParseInt`.
fn integer(text: &str) -> Option<i64> {
    text.parse().ok()
}

fn unix(text: &str) -> Option<i64> {
    let (seconds, fraction) = match text.split_once('.') {
        Some((seconds, fraction)) if !fraction.contains('.') => (seconds, fraction),
        Some(_) => return None,
        None => (text, "0"),
    };
    let exponent = 9 - i32::try_from(fraction.len()).ok()?;
    let nanoseconds = (integer(fraction)? as f64 * 10f64.powi(exponent)) as i64;
    if !text.contains('.') {
        return integer(seconds)?.checked_mul(SECOND as i64);
    }
    i64::try_from(i128::from(integer(seconds)?) * SECOND + i128::from(nanoseconds)).ok()
}

/// Parses `2006-01-02T15:04:05.999Z` and no other form. Each line of a container's log begins with it.
fn rfc3339(text: &[u8]) -> Option<i64> {
    let (head, mut rest) = text.split_first_chunk::<19>()?;
    if [head[4], head[7], head[10], head[13], head[16]] != *b"--T::" {
        return None;
    }
    let mut nanosecond = 0;
    if let [b'.', digits @ ..] = rest {
        let mut count = 0;
        for place in 0..9 {
            nanosecond *= 10;
            if let Some(digit @ b'0'..=b'9') = digits.get(place).filter(|_| count == place) {
                nanosecond += i32::from(digit - b'0');
                count += 1;
            }
        }
        if count == 0 {
            return None;
        }
        rest = &digits[count..];
    }
    let offset_s = match rest {
        b"Z" => 0,
        [sign @ (b'+' | b'-'), _, _, b':', _, _] => {
            let size = seconds_of(two_digits(rest, 1, 24)?, two_digits(rest, 4, 59)?, 0);
            if *sign == b'-' { -size } else { size }
        }
        _ => return None,
    };
    let year = i16::from(two_digits(head, 0, 99)?) * 100 + i16::from(two_digits(head, 2, 99)?);
    let date = Date::new(year, two_digits(head, 5, 12)?, two_digits(head, 8, 31)?).ok()?;
    let of_day_s = seconds_of(
        two_digits(head, 11, 23)?,
        two_digits(head, 14, 59)?,
        two_digits(head, 17, 59)?,
    );
    unix_ns(date, of_day_s - offset_s, nanosecond)
}

fn two_digits(text: &[u8], at: usize, most: u8) -> Option<i8> {
    let tens = text[at].wrapping_sub(b'0');
    let ones = text[at + 1].wrapping_sub(b'0');
    (tens < 10 && ones < 10 && tens * 10 + ones <= most).then(|| (tens * 10 + ones) as i8)
}

fn seconds_of(hours: i8, minutes: i8, seconds: i8) -> i32 {
    i32::from(hours) * 3600 + i32::from(minutes) * 60 + i32::from(seconds)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tables;

    /// A row has a layout, a location, a text, and its time unless Go refuses it.
    #[test]
    fn layouts_are_read_as_in_go() {
        let table = include_str!("../../fixtures/layout.jsonl");
        tables::check(
            table,
            |(layout, location, text, go): (String, String, String, Option<i64>)| {
                (
                    TimeFormat::seen_from(TimeZone::UTC, &layout, Some(&location))
                        .unwrap()
                        .parse(&text, 0),
                    go,
                )
            },
        );
    }

    #[test]
    fn some_times_differ_from_go_on_purpose() {
        // 64 bits of nanoseconds reach from 1677 to 2262.
        assert_eq!(TimeFormat::parse_rfc3339("1677-01-01T00:00:00Z"), None);
        assert_eq!(TimeFormat::parse_rfc3339("2263-01-01T00:00:00Z"), None);
        // Go accepts a sign in place of the first digit of a short year and of a fraction.
        assert_eq!(TimeFormat::new("06", None).unwrap().parse("+5", 0), None);
        assert_eq!(
            TimeFormat::new("2006 05.000", None)
                .unwrap()
                .parse("2024 01.+25", 0),
            None
        );
    }

    #[test]
    fn texts_are_read_as_go_reads_them() {
        const NOW: i64 = 1_700_000_000_000_000_000;
        let check = |format: &str, location: Option<&str>, text: &str, expected: Option<&str>| {
            let found = TimeFormat::new(format, location).unwrap().parse(text, NOW);
            let found = found.map(|time| {
                jiff::Timestamp::from_nanosecond(time.into())
                    .unwrap()
                    .to_string()
            });
            assert_eq!(found.as_deref(), expected, "{format} {text}");
        };
        check(
            "RFC3339",
            None,
            "2024-02-29T12:00:01+02:00",
            Some("2024-02-29T10:00:01Z"),
        );
        check(
            "RFC3339Nano",
            None,
            "2024-02-29T12:00:01.123456789123Z",
            Some("2024-02-29T12:00:01.123456789Z"),
        );
        check("RFC3339", None, "2023-02-29T12:00:01Z", None);
        check("RFC3339", None, "2023-02-28T24:00:01Z", None);
        check("RFC3339", None, "2023-02-28t12:00:01Z", None);
        check(
            "ANSIC",
            None,
            "Mon Jan  2 15:04:05 2006",
            Some("2006-01-02T15:04:05Z"),
        );
        check(
            "RFC1123Z",
            None,
            "Tue, 03 Jan 2006 15:04:05 -0700",
            Some("2006-01-03T22:04:05Z"),
        );
        check(
            "RFC822",
            None,
            "02 Jan 70 15:04 GMT+3",
            Some("1970-01-02T15:04:00Z"),
        );
        check(
            "Unix",
            None,
            "1700000000.25",
            Some("2023-11-14T22:13:20.25Z"),
        );
        check("Unix", None, "x", None);
        check(
            "UnixMs",
            None,
            "1700000000001",
            Some("2023-11-14T22:13:20.001Z"),
        );
        check(
            "2006-01-02 15:04:05",
            Some("Europe/Berlin"),
            "2024-07-01 12:00:00",
            Some("2024-07-01T10:00:00Z"),
        );
        check(
            "2006-01-02 15:04:05.000",
            None,
            "2024-07-01 12:00:00,250",
            Some("2024-07-01T12:00:00.25Z"),
        );
        check(
            "2006-01-02 15:04:05",
            None,
            "2024-07-01 12:00:00.25",
            Some("2024-07-01T12:00:00.25Z"),
        );
        check("2006-01-02 15:04:05", None, "2024-07-01 12:00:00 ", None);
        check(
            "Jan _2 15:04:05",
            None,
            "Nov  4 01:02:03",
            Some("2023-11-04T01:02:03Z"),
        );
        check(
            "2006-002 3:4PM",
            None,
            "2024-060 3:07AM",
            Some("2024-02-29T03:07:00Z"),
        );
        check(
            "02/Jan/2006:15:04:05 -0700",
            None,
            "10/Oct/2000:13:55:36 -0700",
            Some("2000-10-10T20:55:36Z"),
        );
    }

    #[test]
    fn times_of_the_machines_zone_and_its_abbreviations_are_known() {
        let local = TimeZone::get("America/New_York").unwrap();
        let check = |format: &str, location: Option<&str>, text: &str, expected: &str| {
            let format = TimeFormat::seen_from(local.clone(), format, location).unwrap();
            let expected: jiff::Timestamp = expected.parse().unwrap();
            assert_eq!(
                format.parse(text, 0).map(i128::from),
                Some(expected.as_nanosecond()),
                "{text}"
            );
        };
        let layout = "2006-01-02 15:04:05";
        check(
            layout,
            Some("Local"),
            "2026-01-05 12:00:00",
            "2026-01-05T17:00:00Z",
        );
        check(
            layout,
            Some("Local"),
            "2026-07-05 12:00:00",
            "2026-07-05T16:00:00Z",
        );
        check(layout, None, "2026-01-05 12:00:00", "2026-01-05T12:00:00Z");
        let named = "2006-01-02 15:04:05 MST";
        check(
            named,
            None,
            "2026-01-05 12:00:00 EST",
            "2026-01-05T17:00:00Z",
        );
        check(
            named,
            None,
            "2026-07-05 12:00:00 EDT",
            "2026-07-05T16:00:00Z",
        );
        check(
            named,
            None,
            "2012-11-04 02:32:27 EST",
            "2012-11-04T07:32:27Z",
        );
        check(
            named,
            None,
            "2026-01-05 12:00:00 CET",
            "2026-01-05T12:00:00Z",
        );
        check(
            named,
            Some("Europe/Berlin"),
            "2026-01-05 12:00:00 CET",
            "2026-01-05T11:00:00Z",
        );
        check(
            "UnixDate",
            None,
            "Mon Jan  5 12:00:00 EST 2026",
            "2026-01-05T17:00:00Z",
        );
    }

    #[test]
    fn a_layout_without_a_part_of_a_time_is_refused() {
        for layout in [
            "yyyy-MM-dd HH:mm:ss,SSS",
            "%Y-%m-%dT%H:%M:%S",
            "dd/MMM/yyyy:HH:mm:ss Z",
            "unix",
            "MST",
            "-0700",
        ] {
            let error = TimeFormat::new(layout, None).expect_err(layout);
            assert!(error.contains("names no part of a time"), "{error}");
        }
    }

    #[test]
    fn a_time_without_a_year_is_near_the_lines_own() {
        let format = TimeFormat::new("Jan 2", None).unwrap();
        let at = |text: &str| text.parse::<jiff::Timestamp>().unwrap().as_nanosecond() as i64;
        let check = |text: &str, now: &str, expected: &str| {
            assert_eq!(
                format.parse(text, at(now)),
                Some(at(expected)),
                "{text} at {now}"
            );
        };
        check("Dec 31", "2024-01-01T00:00:01Z", "2023-12-31T00:00:00Z");
        check("Jan 1", "2024-12-31T23:59:59Z", "2025-01-01T00:00:00Z");
        check("Feb 29", "2024-03-01T00:00:00Z", "2024-02-29T00:00:00Z");
        assert!(TimeFormat::new("2006", Some("Mars/Olympus")).is_err());
    }
}
