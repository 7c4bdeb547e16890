//! The pieces of a layout, and how each of them is parsed.

use jiff::tz::Offset;

use super::calendar::{Fields, Length, MONTHS, WEEKDAYS, fraction, name, nanosecond};

/// A piece of a layout.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Chunk {
    Text(String),
    LongMonth,
    Month,
    NumMonth {
        padded: bool,
    },
    LongWeekday,
    Weekday,
    Day {
        padded: bool,
    },
    UnderDay,
    YearDay {
        padded: bool,
    },
    Hour24,
    Hour12 {
        padded: bool,
    },
    Minute {
        padded: bool,
    },
    Second {
        padded: bool,
    },
    LongYear,
    Year,
    Pm,
    PmLower,
    ZoneName,
    Zone {
        z: bool,
        colon: bool,
        parts: usize,
    },
    /// A separator and exactly this many digits.
    Fraction(usize),
    /// A separator and any number of digits, or nothing.
    FractionMaybe,
}

impl Chunk {
    /// Returns true if the piece is a part of a date or of the time of day. Texts, weekdays, AM/PM,
    /// zones and fractions alone do not make a time.
    pub(super) fn is_of_a_time(&self) -> bool {
        use Chunk::{
            Fraction, FractionMaybe, LongWeekday, Pm, PmLower, Text, Weekday, Zone, ZoneName,
        };
        !matches!(
            self,
            Text(_)
                | LongWeekday
                | Weekday
                | Pm
                | PmLower
                | ZoneName
                | Zone { .. }
                | Fraction(_)
                | FractionMaybe
        )
    }
}

/// The pieces that a layout may contain. If several match, the first one counts.
const PIECES: &[(&str, Chunk)] = &[
    ("January", Chunk::LongMonth),
    ("Jan", Chunk::Month),
    ("Monday", Chunk::LongWeekday),
    ("Mon", Chunk::Weekday),
    ("MST", Chunk::ZoneName),
    ("002", Chunk::YearDay { padded: true }),
    ("01", Chunk::NumMonth { padded: true }),
    ("02", Chunk::Day { padded: true }),
    ("03", Chunk::Hour12 { padded: true }),
    ("04", Chunk::Minute { padded: true }),
    ("05", Chunk::Second { padded: true }),
    ("06", Chunk::Year),
    ("15", Chunk::Hour24),
    ("1", Chunk::NumMonth { padded: false }),
    ("2006", Chunk::LongYear),
    ("2", Chunk::Day { padded: false }),
    ("__2", Chunk::YearDay { padded: false }),
    ("_2", Chunk::UnderDay),
    ("3", Chunk::Hour12 { padded: false }),
    ("4", Chunk::Minute { padded: false }),
    ("5", Chunk::Second { padded: false }),
    ("PM", Chunk::Pm),
    ("pm", Chunk::PmLower),
    (
        "-07:00:00",
        Chunk::Zone {
            z: false,
            colon: true,
            parts: 3,
        },
    ),
    (
        "-070000",
        Chunk::Zone {
            z: false,
            colon: false,
            parts: 3,
        },
    ),
    (
        "-07:00",
        Chunk::Zone {
            z: false,
            colon: true,
            parts: 2,
        },
    ),
    (
        "-0700",
        Chunk::Zone {
            z: false,
            colon: false,
            parts: 2,
        },
    ),
    (
        "-07",
        Chunk::Zone {
            z: false,
            colon: false,
            parts: 1,
        },
    ),
    (
        "Z07:00:00",
        Chunk::Zone {
            z: true,
            colon: true,
            parts: 3,
        },
    ),
    (
        "Z070000",
        Chunk::Zone {
            z: true,
            colon: false,
            parts: 3,
        },
    ),
    (
        "Z07:00",
        Chunk::Zone {
            z: true,
            colon: true,
            parts: 2,
        },
    ),
    (
        "Z0700",
        Chunk::Zone {
            z: true,
            colon: false,
            parts: 2,
        },
    ),
    (
        "Z07",
        Chunk::Zone {
            z: true,
            colon: false,
            parts: 1,
        },
    ),
];

pub(super) fn chunks(layout: &str) -> Vec<Chunk> {
    let mut found = Vec::new();
    let mut text = String::new();
    let mut rest = layout;
    while let Some(first) = rest.chars().next() {
        let Some((taken, chunk)) = piece(rest) else {
            text.push(first);
            rest = &rest[first.len_utf8()..];
            continue;
        };
        if !text.is_empty() {
            found.push(Chunk::Text(std::mem::take(&mut text)));
        }
        found.push(chunk);
        rest = &rest[taken..];
    }
    if !text.is_empty() {
        found.push(Chunk::Text(text));
    }
    found
}

fn piece(rest: &str) -> Option<(usize, Chunk)> {
    if rest.starts_with(['.', ',']) {
        let digit = rest[1..]
            .chars()
            .next()
            .filter(|digit| matches!(digit, '0' | '9'))?;
        let count = rest[1..]
            .chars()
            .take_while(|other| *other == digit)
            .count();
        let is_end = !rest[1 + count..].starts_with(|next: char| next.is_ascii_digit());
        let chunk = if digit == '0' {
            Chunk::Fraction(count)
        } else {
            Chunk::FractionMaybe
        };
        return is_end.then_some((1 + count, chunk));
    }
    // `_2006` is an underscore and a year. `Janet` is not a month, because lower-case letters
    // continue the word.
    if rest.starts_with("_2006") {
        return None;
    }
    PIECES.iter().find_map(|(name, chunk)| {
        let behind = rest.strip_prefix(name)?;
        let is_word = matches!(chunk, Chunk::Month | Chunk::Weekday);
        let goes_on = is_word && behind.starts_with(|next: char| next.is_ascii_lowercase());
        (!goes_on).then(|| (name.len(), chunk.clone()))
    })
}

/// Parses a text that has the form of the layout.
pub(super) fn fields<'t>(chunks: &[Chunk], text: &'t str) -> Option<Fields<'t>> {
    let mut fields = Fields::default();
    let mut rest = text;
    for (index, chunk) in chunks.iter().enumerate() {
        rest = read(chunk, chunks.get(index + 1), rest, &mut fields)?;
    }
    rest.is_empty().then_some(fields)
}

fn read<'t>(
    chunk: &Chunk,
    next: Option<&Chunk>,
    text: &'t str,
    fields: &mut Fields<'t>,
) -> Option<&'t str> {
    match chunk {
        Chunk::Text(expected) => skip(text, expected),
        Chunk::LongYear => {
            let (year, rest) = fixed(text, 4)?;
            fields.year = Some(year);
            Some(rest)
        }
        Chunk::Year => {
            let (year, rest) = fixed(text, 2)?;
            fields.year = Some(if year >= 69 { year + 1900 } else { year + 2000 });
            Some(rest)
        }
        Chunk::LongMonth | Chunk::Month => {
            let length = if *chunk == Chunk::Month {
                Length::ThreeLetters
            } else {
                Length::Whole
            };
            let (month, rest) = name(text, &MONTHS, length)?;
            fields.month = Some(month);
            Some(rest)
        }
        Chunk::LongWeekday => Some(name(text, &WEEKDAYS, Length::Whole)?.1),
        Chunk::Weekday => Some(name(text, &WEEKDAYS, Length::ThreeLetters)?.1),
        Chunk::NumMonth { padded } => {
            number(text, *padded, 1..=12, |month| fields.month = Some(month))
        }
        Chunk::Day { padded } => number(text, *padded, 0..=99, |day| fields.day = Some(day)),
        Chunk::UnderDay => {
            let text = text.strip_prefix(' ').unwrap_or(text);
            number(text, false, 0..=99, |day| fields.day = Some(day))
        }
        Chunk::YearDay { padded } => {
            let blanks = if *padded {
                0
            } else {
                text.bytes().take(2).take_while(|b| *b == b' ').count()
            };
            let text = &text[blanks..];
            let count = if *padded {
                3
            } else {
                text.bytes().take(3).take_while(u8::is_ascii_digit).count()
            };
            let (day, rest) = fixed(text, count)?;
            fields.year_day = Some(day);
            Some(rest)
        }
        Chunk::Hour24 => number(text, false, 0..=23, |hour| fields.hour = hour),
        Chunk::Hour12 { padded } => number(text, *padded, 0..=12, |hour| fields.hour = hour),
        Chunk::Minute { padded } => number(text, *padded, 0..=59, |minute| fields.minute = minute),
        Chunk::Second { padded } => {
            let rest = number(text, *padded, 0..=59, |second| fields.second = second)?;
            // A fraction may follow even if the layout has none.
            let is_said = matches!(next, Some(Chunk::Fraction(_) | Chunk::FractionMaybe));
            if is_said {
                Some(rest)
            } else {
                Some(fraction(rest, fields))
            }
        }
        Chunk::Pm | Chunk::PmLower => {
            let (pm, am) = if *chunk == Chunk::Pm {
                ("PM", "AM")
            } else {
                ("pm", "am")
            };
            fields.is_pm = Some(text.starts_with(pm));
            text.strip_prefix(pm).or_else(|| text.strip_prefix(am))
        }
        Chunk::ZoneName => zone_name(text, fields),
        Chunk::Zone { z, colon, parts } => zone(text, (*z, *colon, *parts), fields),
        Chunk::Fraction(count) => {
            let digits = text.strip_prefix(['.', ','])?;
            let (digits, rest) = digits.split_at_checked(*count)?;
            fields.nanosecond = digits
                .bytes()
                .all(|byte| byte.is_ascii_digit())
                .then(|| nanosecond(digits))?;
            Some(rest)
        }
        Chunk::FractionMaybe => Some(fraction(text, fields)),
    }
}

/// Skips literal text. Blanks in the layout match any number of blanks, or none at the end of the
/// text.
fn skip<'t>(mut text: &'t str, expected: &str) -> Option<&'t str> {
    let mut wanted = expected;
    while let Some(first) = wanted.chars().next() {
        if first == ' ' {
            if !text.is_empty() && !text.starts_with(' ') {
                return None;
            }
            wanted = wanted.trim_start_matches(' ');
            text = text.trim_start_matches(' ');
            continue;
        }
        text = text.strip_prefix(first)?;
        wanted = &wanted[first.len_utf8()..];
    }
    Some(text)
}

/// Parses a number of exactly `count` digits, which are at most four.
fn fixed(text: &str, count: usize) -> Option<(i16, &str)> {
    let digits = text
        .get(..count)
        .filter(|digits| digits.bytes().all(|byte| byte.is_ascii_digit()))?;
    Some((digits.parse().ok()?, &text[count..]))
}

/// Parses a number of one or two digits, or exactly two if it is padded.
fn number(
    text: &str,
    padded: bool,
    range: std::ops::RangeInclusive<i16>,
    set: impl FnOnce(i8),
) -> Option<&str> {
    let found = fixed(text, 2).or_else(|| if padded { None } else { fixed(text, 1) });
    let (value, rest) = found.filter(|(value, _)| range.contains(value))?;
    set(value as i8);
    Some(rest)
}

fn zone<'t>(
    text: &'t str,
    (z, colon, parts): (bool, bool, usize),
    fields: &mut Fields<'t>,
) -> Option<&'t str> {
    if z && let Some(rest) = text.strip_prefix('Z') {
        fields.offset = Some(Offset::UTC);
        return Some(rest);
    }
    let sign = match text.bytes().next()? {
        b'+' => 1,
        b'-' => -1,
        _ => return None,
    };
    let mut rest = &text[1..];
    let mut offset_s = 0;
    for (part, unit) in [3600, 60, 1].into_iter().take(parts).enumerate() {
        if colon && part > 0 {
            rest = rest.strip_prefix(':')?;
        }
        let (value, behind) = fixed(rest, 2)?;
        if value > if part == 0 { 24 } else { 60 } {
            return None;
        }
        offset_s += i32::from(value) * unit;
        rest = behind;
    }
    fields.offset = Some(Offset::from_seconds(sign * offset_s).ok()?);
    Some(rest)
}

/// Parses the abbreviation of a zone: three or four capital letters, `GMT` with hours, or `+03`.
fn zone_name<'t>(text: &'t str, fields: &mut Fields<'t>) -> Option<&'t str> {
    if let Some(rest) = text.strip_prefix("UTC") {
        fields.zone_name = Some("UTC");
        return Some(rest);
    }
    let signed = |text: &str| -> Option<usize> {
        let digits = text
            .strip_prefix(['+', '-'])?
            .bytes()
            .take_while(u8::is_ascii_digit)
            .count();
        let hours: i64 = text.get(1..1 + digits)?.parse().ok()?;
        (hours < 24).then_some(1 + digits)
    };
    let capitals = text
        .bytes()
        .take(6)
        .take_while(u8::is_ascii_uppercase)
        .count();
    let length = match capitals {
        _ if text.starts_with("ChST") || text.starts_with("MeST") => 4,
        _ if text.starts_with("GMT") => 3 + signed(&text[3..]).unwrap_or(0),
        0 => signed(text).filter(|_| text.len() >= 3)?,
        3 => 3,
        4 if text.as_bytes()[3] == b'T' || text.starts_with("WITA") => 4,
        5 if text.as_bytes()[4] == b'T' => 5,
        _ => return None,
    };
    fields.zone_name = Some(&text[..length]);
    Some(&text[length..])
}
