//! The grammar that durations and sizes share: decimal numbers, each followed by a unit.

/// Adds up a text such as `1h30.5m`. `factor` returns the value of a unit.
pub(crate) fn sum(text: &str, factor: impl Fn(&str) -> Option<u64>) -> Option<u64> {
    let mut total: u64 = 0;
    let mut rest = text;
    loop {
        let (number, behind) = rest.split_at(rest.find(|c| !is_of_number(c)).unwrap_or(rest.len()));
        let (unit, behind) = behind.split_at(behind.find(is_of_number).unwrap_or(behind.len()));
        total = total.checked_add(multiply(number, factor(unit)?)?)?;
        if behind.is_empty() {
            return Some(total);
        }
        rest = behind;
    }
}

/// Multiplies a decimal number by a unit. The whole part is exact; the fraction is rounded down as in Go.
pub(crate) fn multiply(number: &str, unit: u64) -> Option<u64> {
    // A `u64` holds 18 digits for certain, and further ones are too small to count.
    const FRACTION_DIGITS_MAX: usize = 18;
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let is_digits = whole
        .bytes()
        .chain(fraction.bytes())
        .all(|byte| byte.is_ascii_digit());
    if !is_digits || whole.len() + fraction.len() == 0 {
        return None;
    }
    let whole: u64 = if whole.is_empty() {
        0
    } else {
        whole.parse().ok()?
    };
    let fraction = &fraction[..fraction.len().min(FRACTION_DIGITS_MAX)];
    let scale = 10_u64.pow(fraction.len() as u32) as f64;
    let part = fraction.parse::<u64>().unwrap_or(0) as f64 * (unit as f64 / scale);
    whole.checked_mul(unit)?.checked_add(part as u64)
}

fn is_of_number(c: char) -> bool {
    c.is_ascii_digit() || c == '.'
}
