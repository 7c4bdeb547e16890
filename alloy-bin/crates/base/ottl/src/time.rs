//! Points in time as values of OTTL, and the time formats that other code shares with it.

use std::sync::atomic::{AtomicI64, Ordering};

use alloy_go_compat::time::strptime;
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::{Offset, TimeZone};

/// The time at which the clock was stopped, in nanoseconds since the Unix epoch. Zero: the clock runs.
static FIXED_NS: AtomicI64 = AtomicI64::new(0);

/// Stops the clock of all statements in the process, for `alloy test`. Zero lets it run again.
pub fn fix_clock(at_ns: i64) {
    FIXED_NS.store(at_ns, Ordering::Relaxed);
}

/// Returns the current time.
pub(crate) fn now() -> Timestamp {
    match FIXED_NS.load(Ordering::Relaxed) {
        0 => Timestamp::now(),
        fixed_ns => Timestamp::from_nanosecond(fixed_ns.into()).unwrap_or_default(),
    }
}

/// A point in time with the offset from UTC at which it is shown.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Time {
    pub(crate) at: Timestamp,
    pub(crate) offset: Offset,
}

impl Time {
    /// Returns the time with this number of nanoseconds since the Unix epoch, in UTC.
    pub(crate) fn from_nanos(nanos: i64) -> Self {
        let at = Timestamp::from_nanosecond(nanos.into())
            .expect("64 bits of nanoseconds are three centuries");
        Time {
            at,
            offset: Offset::UTC,
        }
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
        at.map(|at| Time { at, ..self })
            .map_err(|_| "the time is out of range")
    }

    /// Returns the text of RFC 3339, with the digits that the fraction needs.
    pub(crate) fn rfc3339(self) -> String {
        strptime::format_rfc3339(self.at, self.offset)
    }

    /// Reads a time by directives such as `%Y`. `zone` is used if the text names none.
    pub(crate) fn parse(format: &str, text: &str, zone: &TimeZone) -> Result<Self, String> {
        strptime::parse(format, text, zone, now).map(|(at, offset)| Time { at, offset })
    }
}

/// A time format, and the time zone of texts that name none.
#[derive(Debug, Clone)]
pub struct TimeFormat {
    format: String,
    zone: TimeZone,
}

impl TimeFormat {
    /// Checks the format. Without a location, texts are in UTC if the format ends with `Z`, and in the
    /// machine's time zone otherwise. The error is human-readable.
    pub fn new(format: &str, location: Option<&str>) -> Result<Self, String> {
        strptime::check_format(format)?;
        let zone = match location {
            Some(name) => {
                TimeZone::get(name).map_err(|_| format!("there is no time zone {name:?}"))?
            }
            None if format.ends_with('Z') && !format.ends_with("%Z") => TimeZone::UTC,
            None => TimeZone::try_system().unwrap_or(TimeZone::UTC),
        };
        Ok(TimeFormat {
            format: format.to_owned(),
            zone,
        })
    }

    /// Reads a time, and returns nanoseconds since the Unix epoch. The error is human-readable.
    pub fn read(&self, text: &str) -> Result<i64, String> {
        Time::parse(&self.format, text, &self.zone).map(Time::nanos)
    }
}
