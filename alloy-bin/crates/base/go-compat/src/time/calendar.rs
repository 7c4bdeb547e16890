//! The calendar that all time formats share: names, fractions of a second, and the way from the fields of a text to a
//! point in time.

use jiff::civil::{Date, DateTime, Time};
use jiff::tz::{Offset, TimeZone};
use jiff::{SignedDuration, Timestamp};

/// The English names of the months.
pub const MONTHS: [&str; 12] = [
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
pub(super) const WEEKDAYS: [&str; 7] = [
    "Sunday",
    "Monday",
    "Tuesday",
    "Wednesday",
    "Thursday",
    "Friday",
    "Saturday",
];

/// The values that were read from a text.
#[derive(Default)]
pub(super) struct Fields<'t> {
    pub(super) year: Option<i16>,
    pub(super) month: Option<i8>,
    pub(super) day: Option<i8>,
    pub(super) year_day: Option<i16>,
    pub(super) hour: i8,
    pub(super) minute: i8,
    pub(super) second: i8,
    pub(super) nanosecond: i32,
    pub(super) is_pm: Option<bool>,
    pub(super) offset: Option<Offset>,
    /// The abbreviation of a time zone, such as `CEST`.
    pub(super) zone_name: Option<&'t str>,
}

impl Fields<'_> {
    /// Returns the date and the time of day in that year, if they exist.
    pub(super) fn local(&self, year: i16) -> Option<DateTime> {
        let date = match self.year_day {
            Some(year_day) => Date::new(year, 1, 1)
                .ok()?
                .with()
                .day_of_year(year_day)
                .build()
                .ok()?,
            None => Date::new(year, self.month.unwrap_or(1), self.day.unwrap_or(1)).ok()?,
        };
        // A text with the day of the year may also have the month and its day.
        if self.month.is_some_and(|month| month != date.month())
            || self.day.is_some_and(|day| day != date.day())
        {
            return None;
        }
        let hour = match self.is_pm {
            Some(true) if self.hour < 12 => self.hour + 12,
            Some(false) if self.hour == 12 => 0,
            _ => self.hour,
        };
        Some(date.to_datetime(Time::new(hour, self.minute, self.second, self.nanosecond).ok()?))
    }
}

/// Returns the nanoseconds since the Unix epoch, if 64 bits hold them. `seconds` count from the date's midnight in UTC.
#[inline]
pub(super) fn unix_ns(date: Date, seconds: i32, nanosecond: i32) -> Option<i64> {
    const EPOCH: Date = Date::constant(1970, 1, 1);
    let seconds = date.duration_since(EPOCH).as_secs() + i64::from(seconds);
    i64::try_from(i128::from(seconds) * 1_000_000_000 + i128::from(nanosecond)).ok()
}

/// Returns the offset with which Go reads a local time, also if that exists twice or not at all.
pub(super) fn offset_of_local(zone: &TimeZone, local: DateTime) -> Option<Offset> {
    let guess = zone.to_offset(Offset::UTC.to_timestamp(local).ok()?);
    Some(zone.to_offset(guess.to_timestamp(local).ok()?))
}

/// Returns the offset for which the zone uses this abbreviation, at that time or in another season.
pub(super) fn offset_of_name(zone: &TimeZone, name: &str, local: DateTime) -> Option<Offset> {
    let time = Offset::UTC.to_timestamp(local).ok()?;
    // `time` is off by the offset, so the days next to it are asked before the other seasons.
    [0, -1, 1, -91, 91, -182, 182].into_iter().find_map(|days| {
        let info = zone.to_offset_info(
            time.checked_add(SignedDuration::from_hours(24 * days))
                .ok()?,
        );
        (info.abbreviation() == name).then(|| info.offset())
    })
}

/// Returns the year of a time that has none, as Promtail chooses it: the last year for December if it is January now,
/// the next year for January if it is December now, or else this year.
pub fn year_near(month: i8, now_ns: i64) -> Option<i16> {
    let now = Offset::UTC.to_datetime(Timestamp::from_nanosecond(now_ns.into()).ok()?);
    Some(match (month, now.month()) {
        (12, 1) => now.year() - 1,
        (1, 12) => now.year() + 1,
        _ => now.year(),
    })
}

/// The length of the name of a month or a day.
#[derive(Clone, Copy)]
pub(super) enum Length {
    ThreeLetters,
    Whole,
}

/// Reads one of the names in any letter case. Returns its number, counted from 1, and the rest.
pub(super) fn name<'t>(text: &'t str, names: &[&str], length: Length) -> Option<(i8, &'t str)> {
    names.iter().zip(1..).find_map(|(name, number)| {
        let name = match length {
            Length::ThreeLetters => &name[..3],
            Length::Whole => name,
        };
        let (found, rest) = text.split_at_checked(name.len())?;
        found.eq_ignore_ascii_case(name).then_some((number, rest))
    })
}

/// Reads a fraction of a second with its `.` or `,`, if there is one, and returns the rest.
pub(super) fn fraction<'t>(text: &'t str, fields: &mut Fields<'_>) -> &'t str {
    let Some(digits) = text.strip_prefix(['.', ',']) else {
        return text;
    };
    let count = digits.bytes().take_while(u8::is_ascii_digit).count();
    if count == 0 {
        return text;
    }
    fields.nanosecond = nanosecond(&digits[..count]);
    &digits[count..]
}

/// Converts the digits of a fraction to nanoseconds. Only the first nine digits count.
pub(super) fn nanosecond(digits: &str) -> i32 {
    let nine = digits.bytes().chain(std::iter::repeat(b'0')).take(9);
    nine.fold(0, |number, digit| number * 10 + i32::from(digit - b'0'))
}
