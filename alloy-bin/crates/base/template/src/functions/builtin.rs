//! The functions of Go's `text/template`.

use std::cmp::Ordering;

use alloy_go_compat::sprintf::sprintf;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::{Function, MANY, Outcome, Work, integer, plain, text};
use crate::Value;
use crate::run::TEXT_MAX;

pub(super) static FUNCTIONS: &[Function] = &[
    Function {
        name: "and",
        least: 1,
        most: MANY,
        work: Work::Until(false),
    },
    Function {
        name: "or",
        least: 1,
        most: MANY,
        work: Work::Until(true),
    },
    plain("not", 1, 1, |all| Ok(Value::Bool(!all[0].is_true()))),
    plain("eq", 2, MANY, |all| {
        for other in &all[1..] {
            if is_equal(&all[0], other)? {
                return Ok(Value::Bool(true));
            }
        }
        Ok(Value::Bool(false))
    }),
    plain("ne", 2, 2, |all| {
        Ok(Value::Bool(!is_equal(&all[0], &all[1])?))
    }),
    plain("lt", 2, 2, |all| Ok(Value::Bool(order(all)?.is_lt()))),
    plain("le", 2, 2, |all| Ok(Value::Bool(order(all)?.is_le()))),
    plain("gt", 2, 2, |all| Ok(Value::Bool(order(all)?.is_gt()))),
    plain("ge", 2, 2, |all| Ok(Value::Bool(order(all)?.is_ge()))),
    plain("len", 1, 1, |all| match &all[0] {
        Value::Text(text) => Ok(Value::Integer(text.len() as i64)),
        Value::List(values) => Ok(Value::Integer(values.len() as i64)),
        Value::Map(values) => Ok(Value::Integer(values.len() as i64)),
        other => Err(format!("a {} has no length", other.kind())),
    }),
    plain("index", 1, MANY, |all| {
        (1..all.len()).try_fold(all[0].clone(), |value, index| element(&value, all, index))
    }),
    plain("print", 0, MANY, |all| Ok(Value::Text(print(all)))),
    plain("println", 0, MANY, |all| {
        let texts: Vec<String> = all.iter().map(Value::printed).collect();
        Ok(Value::Text(texts.join(" ") + "\n"))
    }),
    plain("printf", 1, MANY, |all| {
        let arguments: Vec<_> = all[1..].iter().map(Value::argument).collect();
        sprintf(text(all, 0)?, &arguments, TEXT_MAX).map(Value::Text)
    }),
    plain("html", 0, MANY, |all| {
        Ok(Value::Text(print(all).chars().map(html).collect()))
    }),
    plain("js", 0, MANY, |all| {
        Ok(Value::Text(print(all).chars().map(javascript).collect()))
    }),
    plain("urlquery", 0, MANY, |all| {
        Ok(Value::Text(in_query(&print(all))))
    }),
];

/// Values of different kinds are an error, as in Go: `eq "1" 1`. A missing value equals nothing.
fn is_equal(one: &Value, other: &Value) -> Result<bool, String> {
    match (one, other) {
        (Value::Nil, Value::Nil) => Ok(true),
        (Value::Nil, _) | (_, Value::Nil) => Ok(false),
        (Value::List(_) | Value::Map(_), _) | (_, Value::List(_) | Value::Map(_)) => Err(format!(
            "a {} cannot be compared with a {}",
            one.kind(),
            other.kind()
        )),
        _ if one.kind() == other.kind() => Ok(one == other),
        _ => Err(different(one, other)),
    }
}

fn order(all: &[Value]) -> Result<Ordering, String> {
    match (&all[0], &all[1]) {
        (Value::Integer(one), Value::Integer(other)) => Ok(one.cmp(other)),
        (Value::Text(one), Value::Text(other)) => Ok(one.cmp(other)),
        (Value::Float(one), Value::Float(other)) => one
            .partial_cmp(other)
            .ok_or_else(|| "NaN has no order".to_owned()),
        (one, other) => Err(different(one, other)),
    }
}

fn different(one: &Value, other: &Value) -> String {
    format!(
        "a {} cannot be compared with a {}; int and float64 convert texts",
        one.kind(),
        other.kind()
    )
}

fn element(value: &Value, all: &[Value], index: usize) -> Outcome {
    match value {
        Value::Map(values) => Ok(values.get(text(all, index)?).cloned().unwrap_or(Value::Nil)),
        Value::List(values) => {
            let place = integer(all, index)?;
            let found = usize::try_from(place)
                .ok()
                .and_then(|place| values.get(place))
                .cloned();
            found.ok_or_else(|| {
                format!(
                    "the list has {} elements, not an element {place}",
                    values.len()
                )
            })
        }
        Value::Text(bytes) => {
            let place = integer(all, index)?;
            let found = usize::try_from(place)
                .ok()
                .and_then(|place| bytes.as_bytes().get(place));
            found
                .map(|byte| Value::Integer(i64::from(*byte)))
                .ok_or_else(|| format!("the text has {} bytes, not a byte {place}", bytes.len()))
        }
        other => Err(format!("a {} has no elements", other.kind())),
    }
}

/// Joins the texts of all values, with blanks between two values that are no texts.
fn print(all: &[Value]) -> String {
    let mut out = String::new();
    for (index, value) in all.iter().enumerate() {
        let is_text = |value: &Value| matches!(value, Value::Text(_));
        if index > 0 && !is_text(value) && !is_text(&all[index - 1]) {
            out.push(' ');
        }
        out.push_str(&value.printed());
    }
    out
}

fn html(c: char) -> String {
    match c {
        '\0' => "\u{fffd}".to_owned(),
        '"' => "&#34;".to_owned(),
        '\'' => "&#39;".to_owned(),
        '&' => "&amp;".to_owned(),
        '<' => "&lt;".to_owned(),
        '>' => "&gt;".to_owned(),
        other => other.to_string(),
    }
}

fn javascript(c: char) -> String {
    match c {
        '\\' | '\'' | '"' => format!("\\{c}"),
        '<' | '>' | '&' | '=' | '\0'..='\x1f' => format!("\\u{:04X}", u32::from(c)),
        other => other.to_string(),
    }
}

/// Escapes a text as Go's `url.QueryEscape` does.
fn in_query(text: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
        .remove(b'-')
        .remove(b'_')
        .remove(b'.')
        .remove(b'~')
        .remove(b' ');
    utf8_percent_encode(text, RESERVED)
        .to_string()
        .replace(' ', "+")
}
