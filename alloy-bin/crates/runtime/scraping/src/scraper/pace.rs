//! The interval and the timeout of a target: from its labels, or from the component's arguments.

use std::time::Duration;

use alloy_component::Target;
use alloy_go_compat::duration::parse_duration;

/// The interval and the timeout of scrapes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Pace {
    /// The time from one scrape to the next.
    pub interval: Duration,
    /// The longest that one scrape may take.
    pub timeout: Duration,
}

/// The shortest interval. With a shorter one, a target would be scraped without a pause.
pub(super) const INTERVAL_MIN: Duration = Duration::from_millis(10);

impl Pace {
    /// The target's pace, from `__scrape_interval__` and `__scrape_timeout__`. A missing label is
    /// replaced by the value from `default`. A default timeout is never longer than the interval.
    pub fn of(target: &Target, default: Pace) -> Result<Pace, String> {
        let own = |name: &str| {
            let text = target.get(name).filter(|text| !text.is_empty());
            let read = |text| {
                duration(text).ok_or_else(|| {
                    format!("invalid {name} {text:?}: it is no duration such as 1m30s")
                })
            };
            text.map(read).transpose()
        };
        let interval = own("__scrape_interval__")?.unwrap_or(default.interval);
        let timeout = own("__scrape_timeout__")?.unwrap_or_else(|| default.timeout.min(interval));
        if interval < INTERVAL_MIN {
            return Err(format!(
                "invalid __scrape_interval__ {interval:?}: it is at least 10ms"
            ));
        }
        if timeout.is_zero() || timeout > interval {
            let reason = format!("it is above zero and not longer than the interval, {interval:?}");
            return Err(format!("invalid __scrape_timeout__ {timeout:?}: {reason}"));
        }
        Ok(Pace { interval, timeout })
    }
}

/// Parses a duration in the syntax of Prometheus, which also has years, weeks and days.
pub fn duration(text: &str) -> Option<Duration> {
    let unit = |unit: char, days: u64| (unit, Duration::from_secs(days * 86_400));
    let (mut rest, mut total) = (text, Duration::ZERO);
    for (unit, length) in [unit('y', 365), unit('w', 7), unit('d', 1)] {
        if let Some((number, behind)) = rest.split_once(unit) {
            total = total.checked_add(length.checked_mul(number.parse().ok()?)?)?;
            rest = behind;
        }
    }
    let rest = if rest.is_empty() && !text.is_empty() {
        Duration::ZERO
    } else {
        parse_duration(rest)?
    };
    total.checked_add(rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_targets_labels_say_how_often_and_how_long_it_is_scraped() {
        let seconds = |interval, timeout| Pace {
            interval: Duration::from_secs(interval),
            timeout: Duration::from_secs(timeout),
        };
        let check = |interval: &str, timeout: &str, expected: Result<Pace, &str>| {
            let labels = [
                ("__scrape_interval__", interval),
                ("__scrape_timeout__", timeout),
            ];
            let target = Target(
                labels
                    .map(|(name, value)| (name.to_owned(), value.to_owned()))
                    .into(),
            );
            match (Pace::of(&target, seconds(60, 10)), expected) {
                (Err(error), Err(expected)) => assert!(error.starts_with(expected), "{error}"),
                (found, expected) => {
                    assert_eq!(
                        found,
                        expected.map_err(str::to_owned),
                        "{interval} {timeout}"
                    )
                }
            }
        };
        check("", "", Ok(seconds(60, 10)));
        check("5s", "3s", Ok(seconds(5, 3)));
        check("5s", "", Ok(seconds(5, 5)));
        check("", "60s", Ok(seconds(60, 60)));
        check("1d12h", "2m", Ok(seconds(129_600, 120)));
        check(
            "5s",
            "6s",
            Err("invalid __scrape_timeout__ 6s: it is above zero and not longer than the interval"),
        );
        check("", "0s", Err("invalid __scrape_timeout__ 0ns"));
        check(
            "0s",
            "",
            Err("invalid __scrape_interval__ 0ns: it is at least 10ms"),
        );
        for text in ["often", "5", "-5s", "5 s"] {
            check(text, "", Err("invalid __scrape_interval__ \""));
            check("", text, Err("invalid __scrape_timeout__ \""));
        }
    }
}
