//! Floating-point numbers as Go's `strconv.FormatFloat` writes them.

use std::fmt::Write as _;

const WRITES: &str = "a String takes every write";

/// Returns a number as Go's `%v` and `%g` write it: with the fewest digits that identify it, and with an exponent below
/// 10^-4 and from 10^6 on.
pub fn shortest(number: f64) -> String {
    let mut text = String::new();
    push_shortest(&mut text, number);
    text
}

/// Appends what [`shortest`] returns.
pub fn push_shortest(out: &mut String, number: f64) {
    if number.is_nan() {
        out.push_str("NaN");
    } else if number.is_infinite() {
        out.push_str(if number > 0.0 { "+Inf" } else { "-Inf" });
    } else if number == 0.0 || (1e-4..1e6).contains(&number.abs()) {
        write!(out, "{number}").expect(WRITES);
    } else {
        write!(out, "{number:e}").expect(WRITES);
        let exponent = pop_exponent(out);
        push_exponent(out, exponent);
    }
}

/// Returns a finite number as `%e` writes it: `1.500e+03`.
pub(crate) fn scientific(number: f64, decimals: usize) -> String {
    let mut text = format!("{number:.decimals$e}");
    let exponent = pop_exponent(&mut text);
    push_exponent(&mut text, exponent);
    text
}

/// Returns a finite number as `%g` writes it with a precision: rounded to that many digits, without zeros at the end.
pub(crate) fn significant(number: f64, digits: usize) -> String {
    let decimals = digits.saturating_sub(1);
    let mut text = format!("{number:.decimals$e}");
    let exponent = pop_exponent(&mut text);
    let plain_decimals = decimals
        .checked_add_signed(-exponent)
        .filter(|_| exponent >= -4);
    if let Some(decimals) = plain_decimals {
        text = format!("{number:.decimals$}");
    }
    if text.contains('.') {
        text.truncate(text.trim_end_matches('0').trim_end_matches('.').len());
    }
    if plain_decimals.is_none() {
        push_exponent(&mut text, exponent);
    }
    text
}

/// Removes the exponent that Rust's `{:e}` has written at the end of the text.
fn pop_exponent(text: &mut String) -> isize {
    let at = text.rfind('e').expect("the number has an exponent");
    let exponent = text[at + 1..].parse().expect("digits follow");
    text.truncate(at);
    exponent
}

/// Appends an exponent with its sign and at least two digits.
fn push_exponent(out: &mut String, exponent: isize) {
    write!(out, "e{exponent:+03}").expect(WRITES);
}
