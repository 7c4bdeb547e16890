//! Durations as Go's `time.ParseDuration` reads them: `1h30m`, `1.5s`, `-250ms`.

use std::time::Duration;

use crate::quantity::sum;

/// Reads a duration: a sequence of numbers with units such as `1h30m`, `1.5s`, `250ms`, or `0`. The
/// maximum is 584 years; a duration is never negative.
pub fn parse_duration(text: &str) -> Option<Duration> {
    u64::try_from(nanoseconds(text)?)
        .ok()
        .map(Duration::from_nanos)
}

/// Reads a duration that may be negative, and returns its nanoseconds. The maximum is 292 years.
pub fn parse_signed_duration(text: &str) -> Option<i64> {
    i64::try_from(nanoseconds(text)?).ok()
}

/// Writes a duration so that [`parse_duration`] reads it: `1h30m`, `1.5s`, `250ms`. Unlike Go, it leaves out the
/// units that are zero.
pub fn format_duration(duration: Duration) -> String {
    let seconds = duration.as_secs();
    let nanos = duration.subsec_nanos();
    if seconds == 0 && nanos > 0 {
        let units = [(1_000_000, "ms"), (1_000, "us"), (1, "ns")];
        let unit = units
            .into_iter()
            .find(|(unit, _)| nanos.is_multiple_of(*unit));
        return unit
            .map(|(unit, name)| format!("{}{name}", nanos / unit))
            .unwrap_or_default();
    }
    let mut out = String::new();
    for (count, name) in [(seconds / 3600, "h"), (seconds / 60 % 60, "m")] {
        if count > 0 {
            out += &format!("{count}{name}");
        }
    }
    let fraction = format!(".{nanos:09}");
    let fraction = fraction.trim_end_matches('0').trim_end_matches('.');
    if !seconds.is_multiple_of(60) || nanos > 0 || out.is_empty() {
        out += &format!("{}{fraction}s", seconds % 60);
    }
    out
}

fn nanoseconds(text: &str) -> Option<i128> {
    let size = text.strip_prefix(['-', '+']).unwrap_or(text);
    let nanoseconds = if size == "0" {
        0
    } else {
        i128::from(sum(size, unit_ns)?)
    };
    Some(if text.starts_with('-') {
        -nanoseconds
    } else {
        nanoseconds
    })
}

fn unit_ns(unit: &str) -> Option<u64> {
    Some(match unit {
        "ns" => 1,
        "us" | "\u{b5}s" | "\u{3bc}s" => 1_000,
        "ms" => 1_000_000,
        "s" => 1_000_000_000,
        "m" => 60_000_000_000,
        "h" => 3_600_000_000_000,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tables;

    /// A row has a text, and its nanoseconds unless Go refuses it.
    #[test]
    fn durations_are_read_as_in_go() {
        tables::check(
            include_str!("../fixtures/duration.jsonl"),
            |(text, go): (String, Option<i64>)| (parse_signed_duration(&text), go),
        );
    }

    fn check_duration(text: &str, expected: Option<&str>) {
        let printed = parse_duration(text).map(format_duration);
        assert_eq!(printed.as_deref(), expected, "{text}");
    }

    #[test]
    fn durations_of_a_configuration_are_not_negative() {
        for text in [
            "1m30s",
            "250ms",
            "1h",
            "1.5s",
            "24h",
            "1h0.000000001s",
            "3us",
            "7ns",
            "0s",
        ] {
            check_duration(text, Some(text));
        }
        check_duration("0", Some("0s"));
        // Go refuses more than 292 years.
        check_duration("4000000h", Some("4000000h"));
        check_duration("90s", Some("1m30s"));
        check_duration("1h90m", Some("2h30m"));
        check_duration("1500ms", Some("1.5s"));
        check_duration("2\u{b5}s", Some("2us"));
        for text in [
            "",
            "1",
            "s",
            "1d",
            "-1s",
            "1s ",
            "1..5s",
            "1.s2",
            "99999999h",
            "\u{e4}",
        ] {
            check_duration(text, None);
        }
    }

    proptest::proptest! {
        #[test]
        fn a_written_duration_is_read_again(nanos: u64) {
            let duration = Duration::from_nanos(nanos);
            proptest::prop_assert_eq!(parse_duration(&format_duration(duration)), Some(duration));
        }

        #[test]
        fn no_text_panics(text: String) {
            parse_duration(&text);
        }
    }
}
