//! Numbers as Go's `strconv` reads them. Rust's parsers know no prefixes and underscores, and take `1e999` for infinity.

/// The number of bits that a double stores of its mantissa.
const MANTISSA_BITS: i64 = 52;
/// The exponent of the lowest bit of the smallest double.
const EXPONENT_MIN: i64 = -1074;

/// Reads a whole number like `strconv.ParseInt`. Base 0 is that of a prefix such as `0x`, and allows underscores.
pub fn parse_int(text: &str, base: u32) -> Option<i64> {
    if base != 0 {
        let is_known = (2..=36).contains(&base);
        return is_known.then(|| i64::from_str_radix(text, base).ok())?;
    }
    let (sign, unsigned) = split_sign(text);
    let plain = without_underscores(&unsigned.to_ascii_lowercase())?;
    let (digits, base) = match plain.split_at_checked(2) {
        Some(("0x", digits)) => (digits, 16),
        Some(("0o", digits)) => (digits, 8),
        Some(("0b", digits)) => (digits, 2),
        _ if plain.starts_with('0') => (plain.as_str(), 8),
        _ => (plain.as_str(), 10),
    };
    i64::from_str_radix(&format!("{sign}{digits}"), base).ok()
}

/// Reads a number like `strconv.ParseFloat`. One that is too large for a double is refused.
pub fn parse_float(text: &str) -> Option<f64> {
    let usual = text.parse::<f64>().ok();
    if usual.is_some_and(f64::is_finite) {
        return usual;
    }
    let (sign, unsigned) = split_sign(text);
    if !unsigned.starts_with(|first: char| first.is_ascii_digit() || first == '.') {
        // Only infinity may have a sign.
        return usual.filter(|word| word.is_infinite() || unsigned == text);
    }
    let plain = without_underscores(&unsigned.to_ascii_lowercase())?;
    let number = match plain.strip_prefix("0x") {
        Some(digits) => hexadecimal(digits)?,
        None => plain.parse().ok()?,
    };
    let signed = if sign == '-' { -number } else { number };
    signed.is_finite().then_some(signed)
}

fn split_sign(text: &str) -> (char, &str) {
    match text.strip_prefix('-') {
        Some(rest) => ('-', rest),
        None => ('+', text.strip_prefix('+').unwrap_or(text)),
    }
}

/// Removes the underscores from a number in lower case. Each must stand between two digits, or a prefix and a digit.
fn without_underscores(text: &str) -> Option<String> {
    let base = if text.starts_with("0x") { 16 } else { 10 };
    let is_digit = |next: char| next.is_digit(base);
    let is_between = |(at, _): (usize, &str)| {
        let (before, behind) = (&text[..at], &text[at + 1..]);
        (before.ends_with(is_digit) || ["0x", "0o", "0b"].contains(&before))
            && behind.starts_with(is_digit)
    };
    let is_valid = text.match_indices('_').all(is_between);
    is_valid.then(|| text.replace('_', ""))
}

/// Reads the `1.8p3` of `0x1.8p3`.
fn hexadecimal(text: &str) -> Option<f64> {
    let (digits, exponent) = text.split_once('p')?;
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    if whole.is_empty() && fraction.is_empty() {
        return None;
    }
    let mut exponent = i64::from(exponent.parse::<i32>().ok()?) - 4 * fraction.len() as i64;
    let mut mantissa = 0_u64;
    for digit in whole.chars().chain(fraction.chars()) {
        let digit = u64::from(digit.to_digit(16)?);
        if mantissa >> 60 == 0 {
            mantissa = mantissa << 4 | digit;
        } else {
            // Further digits only decide the rounding.
            mantissa |= u64::from(digit != 0);
            exponent += 4;
        }
    }
    Some(nearest_double(mantissa, exponent))
}

/// Returns the double that is nearest to `mantissa` times two to the power of `exponent`. A tie goes to the even one.
fn nearest_double(mantissa: u64, exponent: i64) -> f64 {
    let Some(highest_bit) = mantissa.checked_ilog2() else {
        return 0.0;
    };
    let lowest = (exponent + i64::from(highest_bit) - MANTISSA_BITS).max(EXPONENT_MIN);
    if lowest + MANTISSA_BITS >= i64::from(f64::MAX_EXP) {
        return f64::INFINITY;
    }
    let kept = match lowest - exponent {
        shift @ ..=0 => mantissa << -shift,
        shift @ 1..=64 => {
            let wide = u128::from(mantissa);
            let below_half = (1_u128 << (shift - 1)) - 1;
            ((wide + below_half + (wide >> shift & 1)) >> shift) as u64
        }
        _ => 0,
    };
    // The highest bit of a normal number adds one to the stored exponent.
    f64::from_bits((((lowest - EXPONENT_MIN) as u64) << MANTISSA_BITS) + kept)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tables;

    /// A row has a text, a base and, unless Go refuses them, the number.
    #[test]
    fn whole_numbers_are_read_as_in_go() {
        tables::check(
            include_str!("../fixtures/integer.jsonl"),
            |(text, base, go): (String, u32, Option<i64>)| (parse_int(&text, base), go),
        );
    }

    /// A row has a text and, unless Go refuses it, the number as Go writes it.
    #[test]
    fn other_numbers_are_read_as_in_go() {
        tables::check(
            include_str!("../fixtures/float.jsonl"),
            |(text, go): (String, Option<String>)| {
                (parse_float(&text).map(crate::float::shortest), go)
            },
        );
    }
}
