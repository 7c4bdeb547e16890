//! Durations and sizes, for which Prometheus and Promtail have more units than the agent.

use std::time::Duration;

use alloy_go_compat::duration::parse_duration;
use alloy_go_compat::size::ByteSize;

/// Reads a duration. Prometheus also has years, weeks and days, in this order.
pub(crate) fn duration(text: &str) -> Option<Duration> {
    let (mut rest, mut days) = (text, 0_u64);
    for (unit, factor) in [('y', 365), ('w', 7), ('d', 1)] {
        if let Some((count, behind)) = rest.split_once(unit) {
            days += u64::from(count.parse::<u32>().ok()?) * factor;
            rest = behind;
        }
    }
    let whole_days = Duration::from_secs(days.checked_mul(24 * 3600)?);
    if rest.is_empty() && !text.is_empty() {
        return Some(whole_days);
    }
    whole_days.checked_add(parse_duration(rest)?)
}

/// Reads a size. Promtail takes units in any letter case, with or without `B`. All are powers of 1024.
pub(crate) fn size(text: &str) -> Option<ByteSize> {
    let upper = text.trim().to_ascii_uppercase().replace("IB", "B");
    ByteSize::parse(&upper).or_else(|| ByteSize::parse(&format!("{upper}B")))
}
