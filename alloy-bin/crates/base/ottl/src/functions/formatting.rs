//! `Format`: texts with placeholders such as `%02d`.

use crate::call::{Call, Function, Wants, function, need};
use crate::context::Scene;
use crate::problem::Fault;
use crate::value::Value;
use alloy_formats::hex;

pub(super) const ALL: &[Function] = &[Function {
    check: |call| {
        let format = call.constant_text(0).unwrap_or_default();
        pieces(format).find_map(Result::err).map_or(Ok(()), Err)
    },
    ..function("Format", &[need("format", Wants::ConstantText), need("vals", Wants::List)], format_values)
}];

/// The widest column. Go has no limit; this keeps a statement from asking for gigabytes.
const WIDTH_MAX: usize = 1000;

/// A part of a format.
enum Piece<'f> {
    Text(&'f str),
    Verb(Verb),
}

/// A placeholder.
struct Verb {
    is_left: bool,
    has_sign: bool,
    is_padded_with_zeros: bool,
    width: usize,
    precision: Option<usize>,
    letter: char,
}

/// Splits a format into texts and placeholders.
fn pieces(format: &str) -> impl Iterator<Item = Result<Piece<'_>, String>> {
    let mut rest = format;
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let Some(after) = rest.strip_prefix('%') else {
            let (text, behind) = rest.split_at(rest.find('%').unwrap_or(rest.len()));
            rest = behind;
            return Some(Ok(Piece::Text(text)));
        };
        if let Some(behind) = after.strip_prefix('%') {
            rest = behind;
            return Some(Ok(Piece::Text("%")));
        }
        let flags = after.find(|c| !matches!(c, '-' | '+' | '0' | ' ')).unwrap_or(after.len());
        let (flags, after) = after.split_at(flags);
        let number = |text: &mut &str| {
            let (digits, behind) =
                text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
            *text = behind;
            digits.parse().unwrap_or(0_usize).min(WIDTH_MAX)
        };
        let mut after = after;
        let width = number(&mut after);
        let precision = after.strip_prefix('.').map(|behind| {
            after = behind;
            number(&mut after)
        });
        let letter = after.chars().next().unwrap_or_default();
        if !matches!(letter, 's' | 'v' | 'd' | 'f' | 'g' | 'e' | 'x' | 'X' | 't' | 'q') {
            rest = "";
            return Some(Err(format!(
                "the format has no placeholder %{letter}; it has %s, %v, %d, %f, %x and %t"
            )));
        }
        rest = &after[1..];
        Some(Ok(Piece::Verb(Verb {
            is_left: flags.contains('-'),
            has_sign: flags.contains('+'),
            is_padded_with_zeros: flags.contains('0') && !flags.contains('-'),
            width,
            precision,
            letter,
        })))
    })
}

fn format_values<'b>(call: &'b Call, scene: &mut Scene<'_, 'b>) -> Result<Value<'b>, Fault> {
    let mut values = call.list(1, scene)?.into_iter();
    let mut out = String::new();
    for piece in pieces(call.constant_text(0).unwrap_or_default()) {
        match piece? {
            Piece::Text(text) => out.push_str(text),
            Piece::Verb(verb) => match values.next() {
                Some(value) => verb.write(&value, &mut out)?,
                None => out.push_str(&format!("%!{}(MISSING)", verb.letter)),
            },
        }
    }
    Ok(Value::text(out))
}

impl Verb {
    fn write(&self, value: &Value<'_>, out: &mut String) -> Result<(), Fault> {
        let number = |value: f64| match (self.letter, self.precision) {
            ('f', precision) => format!("{value:.*}", precision.unwrap_or(6)),
            ('e', precision) => exponential(value, precision.unwrap_or(6)),
            (_, Some(precision)) => format!("{value:.precision$}"),
            _ => alloy_formats::go_number(value),
        };
        let text = match (self.letter, value) {
            ('v' | 's', Value::Nil) => "<nil>".to_owned(),
            ('v' | 'd', Value::Int(value)) => value.to_string(),
            ('x', Value::Int(value)) => format!("{value:x}"),
            ('X', Value::Int(value)) => format!("{value:X}"),
            ('x', Value::Text(text)) => hex(text.as_bytes()),
            ('X', Value::Text(text)) => hex(text.as_bytes()).to_uppercase(),
            ('v' | 'f' | 'g' | 'e', Value::Double(value)) => number(*value),
            ('v' | 't', Value::Bool(value)) => value.to_string(),
            ('q', Value::Text(text)) => format!("{text:?}"),
            ('v' | 's', Value::Text(text)) => match self.precision {
                Some(precision) => text.chars().take(precision).collect(),
                None => text.clone().into_owned(),
            },
            ('v' | 's', Value::Map(_) | Value::List(_) | Value::Id(_) | Value::Time(_) | Value::Bytes(_)) => {
                value.to_text()?.unwrap_or_default().into_owned()
            }
            // As in Go, a wrong type is visible in the text.
            (letter, value) => {
                let kind = match value {
                    Value::Int(_) => "int64",
                    Value::Double(_) => "float64",
                    Value::Text(_) => "string",
                    Value::Bool(_) => "bool",
                    _ => "value",
                };
                let shown = value.to_text()?.unwrap_or_default();
                out.push_str(&format!("%!{letter}({kind}={shown})"));
                return Ok(());
            }
        };
        let is_number = matches!(value, Value::Int(_) | Value::Double(_));
        let text =
            if self.has_sign && is_number && !text.starts_with('-') { format!("+{text}") } else { text };
        let missing = self.width.saturating_sub(text.chars().count());
        if self.is_left {
            out.push_str(&text);
            out.extend(std::iter::repeat_n(' ', missing));
        } else if self.is_padded_with_zeros {
            let sign = text.len() - text.trim_start_matches(['-', '+']).len();
            out.push_str(&text[..sign]);
            out.extend(std::iter::repeat_n('0', missing));
            out.push_str(&text[sign..]);
        } else {
            out.extend(std::iter::repeat_n(' ', missing));
            out.push_str(&text);
        }
        Ok(())
    }
}

/// Returns `1.500000e+03`: the exponent has a sign and at least two digits.
fn exponential(value: f64, precision: usize) -> String {
    let text = format!("{value:.precision$e}");
    let Some((digits, exponent)) = text.split_once('e') else { return text };
    let (sign, exponent) = exponent.strip_prefix('-').map_or(('+', exponent), |exponent| ('-', exponent));
    format!("{digits}e{sign}{exponent:0>2}")
}
