//! A time format with directives such as `%Y`, for other code that reads times.

use jiff::tz::TimeZone;

use crate::time;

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
        time::check_format(format)?;
        let zone = match location {
            Some(name) => TimeZone::get(name).map_err(|_| format!("there is no time zone {name:?}"))?,
            None if format.ends_with('Z') && !format.ends_with("%Z") => TimeZone::UTC,
            None => TimeZone::try_system().unwrap_or(TimeZone::UTC),
        };
        Ok(TimeFormat { format: format.to_owned(), zone })
    }

    /// Reads a time, and returns nanoseconds since the Unix epoch. The error is human-readable.
    pub fn read(&self, text: &str) -> Result<i64, String> {
        time::parse(&self.format, text, &self.zone).map(time::Time::nanos)
    }
}
