//! Arithmetic. These functions convert texts to numbers; a text that is no number counts as zero.

use super::{Function, MANY, Outcome, check_length, integer, plain, text};
use crate::Value;
use alloy_go_compat::number::{parse_float, parse_int};

pub(super) static FUNCTIONS: &[Function] = &[
    plain("add", 0, MANY, |all| {
        Ok(whole(all.iter().map(to_integer).fold(0, i64::wrapping_add)))
    }),
    plain("add1", 1, 1, |all| {
        Ok(whole(to_integer(&all[0]).wrapping_add(1)))
    }),
    plain("sub", 2, 2, |all| {
        Ok(whole(to_integer(&all[0]).wrapping_sub(to_integer(&all[1]))))
    }),
    plain("mul", 1, MANY, |all| {
        Ok(whole(all.iter().map(to_integer).fold(1, i64::wrapping_mul)))
    }),
    plain("div", 2, 2, |all| divided(all, i64::checked_div)),
    plain("mod", 2, 2, |all| divided(all, i64::checked_rem)),
    plain("max", 1, MANY, largest),
    plain("biggest", 1, MANY, largest),
    plain("min", 1, MANY, |all| {
        Ok(whole(all.iter().map(to_integer).min().unwrap_or(0)))
    }),
    plain("addf", 0, MANY, |all| {
        Ok(Value::Float(
            all.iter().map(to_float).fold(0.0, |sum, next| sum + next),
        ))
    }),
    plain("add1f", 1, 1, |all| {
        Ok(Value::Float(to_float(&all[0]) + 1.0))
    }),
    plain("subf", 1, MANY, |all| {
        Ok(folded(all, |one, other| one - other))
    }),
    plain("mulf", 1, MANY, |all| {
        Ok(folded(all, |one, other| one * other))
    }),
    plain("divf", 1, MANY, |all| {
        if all[1..].iter().any(|value| to_float(value) == 0.0) {
            return Err("division by zero".to_owned());
        }
        Ok(folded(all, |one, other| one / other))
    }),
    plain("maxf", 1, MANY, |all| Ok(folded(all, f64::max))),
    plain("minf", 1, MANY, |all| Ok(folded(all, f64::min))),
    plain("floor", 1, 1, |all| {
        Ok(Value::Float(to_float(&all[0]).floor()))
    }),
    plain("ceil", 1, 1, |all| {
        Ok(Value::Float(to_float(&all[0]).ceil()))
    }),
    plain("round", 2, 3, round),
    plain("int", 1, 1, |all| Ok(whole(to_integer(&all[0])))),
    plain("int64", 1, 1, |all| Ok(whole(to_integer(&all[0])))),
    plain("float64", 1, 1, |all| Ok(Value::Float(to_float(&all[0])))),
    plain("atoi", 1, 1, |all| {
        Ok(whole(text(all, 0)?.parse().unwrap_or(0)))
    }),
    plain("toDecimal", 1, 1, |all| {
        Ok(whole(
            i64::from_str_radix(&all[0].printed(), 8).unwrap_or(0),
        ))
    }),
    plain("until", 1, 1, |all| {
        let count = integer(all, 0)?;
        steps(0, count, if count < 0 { -1 } else { 1 })
    }),
    plain("untilStep", 3, 3, |all| {
        steps(integer(all, 0)?, integer(all, 1)?, integer(all, 2)?)
    }),
    plain("seq", 0, 3, sequence),
];

fn whole(number: i64) -> Value {
    Value::Integer(number)
}

fn largest(all: &[Value]) -> Outcome {
    Ok(whole(all.iter().map(to_integer).max().unwrap_or(0)))
}

fn divided(all: &[Value], divide: fn(i64, i64) -> Option<i64>) -> Outcome {
    let (one, other) = (to_integer(&all[0]), to_integer(&all[1]));
    divide(one, other)
        .map(whole)
        .ok_or_else(|| format!("{one} cannot be divided by {other}"))
}

fn folded(all: &[Value], combine: fn(f64, f64) -> f64) -> Value {
    Value::Float(all.iter().map(to_float).reduce(combine).unwrap_or(0.0))
}

/// Converts a value to a whole number; a fraction is cut off. Texts may have Go's prefixes, such as
/// `0x`.
fn to_integer(value: &Value) -> i64 {
    match value {
        Value::Integer(number) => *number,
        Value::Float(number) => *number as i64,
        Value::Bool(value) => i64::from(*value),
        Value::Text(text) => {
            // `12.00` is a whole number, too.
            let plain = text
                .split_once('.')
                .filter(|(_, rest)| rest.bytes().all(|byte| byte == b'0'));
            parse_int(plain.map_or(text, |(whole, _)| whole), 0).unwrap_or(0)
        }
        _ => 0,
    }
}

fn to_float(value: &Value) -> f64 {
    match value {
        Value::Float(number) => *number,
        Value::Integer(number) => *number as f64,
        Value::Bool(value) => f64::from(u8::from(*value)),
        Value::Text(text) => parse_float(text).unwrap_or(0.0),
        _ => 0.0,
    }
}

/// `round number places`, with the fraction from which it rounds up as a third argument.
fn round(all: &[Value]) -> Outcome {
    let scale = 10_f64.powi(i32::try_from(integer(all, 1)?).unwrap_or(0));
    let scaled = to_float(&all[0]) * scale;
    let up_from = all.get(2).map_or(0.5, to_float);
    let rounded = if scaled.fract() >= up_from {
        scaled.ceil()
    } else {
        scaled.floor()
    };
    Ok(Value::Float(rounded / scale))
}

/// Returns the numbers from `start` up to `stop`, which is excluded.
fn steps(start: i64, stop: i64, step: i64) -> Outcome {
    let is_reachable = if stop < start { step < 0 } else { step > 0 };
    if !is_reachable {
        return Ok(Value::list([]));
    }
    let count = start.abs_diff(stop).div_ceil(step.unsigned_abs());
    check_length(usize::try_from(count).unwrap_or(usize::MAX))?;
    Ok(Value::list(
        (0..count as i64).map(|index| whole(start + index * step)),
    ))
}

/// `seq end`, `seq start end` or `seq start step end`: the numbers as a text, with the end.
fn sequence(all: &[Value]) -> Outcome {
    let numbers = (0..all.len())
        .map(|index| integer(all, index))
        .collect::<Result<Vec<i64>, String>>()?;
    let toward = |start: i64, end: i64| if end < start { -1 } else { 1 };
    let (start, end, step) = match numbers[..] {
        [end] => (1, end, toward(1, end)),
        [start, end] => (start, end, toward(start, end)),
        [start, step, end] if end >= start || step <= 0 => (start, end, step),
        _ => return Ok(Value::text("")),
    };
    let Value::List(all) = steps(start, end.saturating_add(toward(start, end)), step)? else {
        return Ok(Value::text(""));
    };
    let texts: Vec<String> = all.iter().map(Value::printed).collect();
    Ok(Value::Text(texts.join(" ")))
}
