//! The numbers in the texts that a server shows.

use jiff::civil::DateTime;
use jiff::fmt::strtime;
use jiff::tz::TimeZone;

/// Returns the number that a value stands for: states are 1 or 0, times are in seconds since 1970. Other
/// texts have none.
pub(super) fn number_of(value: &str) -> Option<f64> {
    match value.to_ascii_lowercase().as_str() {
        "yes" | "on" | "primary" => return Some(1.0),
        // A replica that is connecting does not run.
        "no" | "off" | "disabled" | "connecting" | "non-primary" | "disconnected" => {
            return Some(0.0);
        }
        _ => {}
    }
    // Most values are numbers. A number that is too large for a float is none.
    if let Ok(number) = value.parse::<f64>() {
        return Some(number)
            .filter(|number| number.is_finite() || !value.bytes().any(|c| c.is_ascii_digit()));
    }
    // `2026-12-23 17:00:00`, or `Dec 23 17:00:00 2026 GMT` for certificates.
    let time = strtime::parse("%Y-%m-%d %H:%M:%S%.f", value).or_else(|error| {
        match value.strip_suffix(" GMT") {
            Some(value) => strtime::parse("%b %e %H:%M:%S %Y", value),
            None => Err(error),
        }
    });
    let time: DateTime = time.ok()?.to_datetime().ok()?;
    Some(TimeZone::UTC.to_timestamp(time).ok()?.as_second() as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_that_stand_for_numbers_are_found() {
        let check = |value: &str, expected: Option<f64>| {
            assert_eq!(number_of(value), expected, "{value:?}")
        };
        check("ON", Some(1.0));
        check("Connecting", Some(0.0));
        check("non-Primary", Some(0.0));
        check("12.5", Some(12.5));
        check("-1", Some(-1.0));
        check("18446744073709551615", Some(18_446_744_073_709_551_615.0));
        check("2026-12-23 17:00:01", Some(1_798_045_201.0));
        check("Dec  3 17:00:01 2026 GMT", Some(1_796_317_201.0));
        check("Dec 23 17:00:01 2026 GMT", Some(1_798_045_201.0));
        check("", None);
        check("1e999", None);
        check("mysql-bin.000001", None);
        check("127.0.0.1", None);
        check("0000-00-00 00:00:00", None);
    }
}
