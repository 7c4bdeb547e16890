//! Normalises the numbers in the labels `le` and `quantile`, so that a bucket is the same series in
//! every exposition format.

use std::borrow::Cow;

use alloy_go_compat::float::push_shortest;

use crate::telemetry::MetricType;

/// Returns the label's value as Prometheus 3 writes it, if the label is the upper bound of a
/// histogram's bucket or the quantile of a summary. Other values are returned unchanged. Only a
/// value whose form changes is copied.
pub(super) fn normal<'b>(metric_type: MetricType, name: &str, value: Cow<'b, str>) -> Cow<'b, str> {
    match (metric_type, name) {
        (MetricType::Histogram, "le") | (MetricType::Summary, "quantile") => {}
        _ => return value,
    }
    if is_normal(&value) {
        return value;
    }
    let Ok(number) = value.parse::<f64>() else {
        return value;
    };
    if number.is_infinite() && value.contains(|digit: char| digit.is_ascii_digit()) {
        // The number is too large for a double. Go reports an error in this case.
        return value;
    }
    // The text of a number is short.
    let mut text = String::with_capacity(24);
    write_float(&mut text, number);
    if text == *value {
        value
    } else {
        Cow::Owned(text)
    }
}

/// Returns true for the usual numbers that already have the normal form, such as `0.005` and `10.0`. This
/// takes a fraction of the time of reading and writing the number. It may return false for a normal one.
fn is_normal(text: &str) -> bool {
    // A double has at least 15 significant digits, so a number with fewer is written as it was read.
    const DIGITS_MAX: usize = 15;
    if text == "+Inf" {
        return true;
    }
    let Some(point) = text.bytes().position(|byte| byte == b'.') else {
        return false;
    };
    let (whole, fraction) = (&text.as_bytes()[..point], &text.as_bytes()[point + 1..]);
    let are_digits = |digits: &[u8]| !digits.is_empty() && digits.iter().all(u8::is_ascii_digit);
    if text.len() > DIGITS_MAX || !are_digits(whole) || !are_digits(fraction) {
        return false;
    }
    let has_no_zero_at_the_end = fraction == b"0" || fraction.last() != Some(&b'0');
    // Larger and smaller numbers have an exponent.
    let is_in_range = match whole {
        b"0" => fraction == b"0" || !fraction.starts_with(b"0000"),
        _ => whole[0] != b'0' && whole.len() <= 6,
    };
    has_no_zero_at_the_end && is_in_range
}

/// Writes a number as OpenMetrics does in `le` and `quantile`: `1.0`, `0.005`, `1e+06`, `+Inf`.
pub fn write_float(text: &mut String, number: f64) {
    let start = text.len();
    push_shortest(text, number);
    if number.is_finite() && !text[start..].contains(['.', 'e']) {
        text.push_str(".0");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounds_and_quantiles_have_one_form() {
        use MetricType::{Counter, GaugeHistogram, Histogram, Summary};
        for (metric_type, name, value, expected) in [
            (Histogram, "le", "1", "1.0"),
            (Histogram, "le", "1.0", "1.0"),
            (Histogram, "le", "1.00", "1.0"),
            (Histogram, "le", "+Inf", "+Inf"),
            (Histogram, "le", "inf", "+Inf"),
            (Histogram, "le", "1000000", "1e+06"),
            (Histogram, "le", "1e999", "1e999"),
            (Histogram, "le", "many", "many"),
            (Histogram, "le", "", ""),
            (Histogram, "quantile", "1", "1"),
            (Summary, "quantile", "1", "1.0"),
            (Summary, "quantile", ".5", "0.5"),
            (Summary, "le", "1", "1"),
            (Counter, "le", "1", "1"),
            (GaugeHistogram, "le", "1", "1"),
        ] {
            let seen = normal(metric_type, name, Cow::Borrowed(value));
            assert_eq!(seen, expected, "{metric_type:?} {name} {value}");
            assert_eq!(
                matches!(seen, Cow::Borrowed(_)),
                value == expected,
                "{value} is copied for a reason"
            );
        }
    }

    #[test]
    fn a_number_that_counts_as_normal_is_written_as_it_was_read() {
        let digits = [
            "0", "1", "00", "10", "01", "5", "005", "0001", "00001", "999999", "1000000",
            "12345678", "250",
        ];
        let (mut normal, mut others) = (0, 0);
        for (whole, fraction) in digits
            .iter()
            .flat_map(|whole| digits.map(|fraction| (*whole, fraction)))
        {
            let text = format!("{whole}.{fraction}");
            let mut written = String::new();
            write_float(&mut written, text.parse().expect("a number"));
            assert_eq!(is_normal(&text), written == text, "{text}: {written}");
            *(if is_normal(&text) {
                &mut normal
            } else {
                &mut others
            }) += 1;
        }
        assert!(normal > 30 && others > 30, "{normal} {others}");
        for text in [
            "", ".", "1.", ".5", "+Inf", "-1.0", "1", "1.0e1", "1.5x", "NaN",
        ] {
            assert_eq!(is_normal(text), text == "+Inf", "{text}");
        }
    }

    #[test]
    fn numbers_in_labels_are_written_as_go_writes_them() {
        for (number, expected) in [
            (0.0, "0.0"),
            (-0.0, "-0.0"),
            (1.0, "1.0"),
            (-1.0, "-1.0"),
            (0.25, "0.25"),
            (0.0001, "0.0001"),
            (0.00001, "1e-05"),
            (123456.0, "123456.0"),
            (1234567.0, "1.234567e+06"),
            (1e6, "1e+06"),
            (1e21, "1e+21"),
            (1.5e-10, "1.5e-10"),
            (f64::MAX, "1.7976931348623157e+308"),
            (f64::INFINITY, "+Inf"),
            (f64::NEG_INFINITY, "-Inf"),
            (f64::NAN, "NaN"),
        ] {
            let mut text = String::new();
            write_float(&mut text, number);
            assert_eq!(text, expected);
        }
    }
}
