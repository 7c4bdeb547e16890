//! The text forms of values: JSON as the OpenTelemetry Collector writes it, and the letter case of names.

use std::fmt::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use alloy_formats::go_number;

use crate::map::Map;
use crate::value::Value;

impl Value<'_> {
    /// Returns the value as JSON. The keys of maps are sorted.
    pub(crate) fn to_json(&self) -> Result<String, &'static str> {
        let mut out = String::new();
        self.write_json(&mut out)?;
        Ok(out)
    }

    fn write_json(&self, out: &mut String) -> Result<(), &'static str> {
        match self {
            Value::Nil => out.push_str("null"),
            Value::Bool(value) => out.push_str(if *value { "true" } else { "false" }),
            Value::Int(value) | Value::Duration(value) => out.push_str(&value.to_string()),
            Value::Double(value) if !value.is_finite() => {
                return Err("JSON has no infinite numbers and no NaN");
            }
            Value::Double(value) => {
                // The Collector writes exponents with at least two digits.
                let text = go_number(*value);
                out.push_str(&match text.split_once("e-") {
                    Some((digits, exponent)) => format!("{digits}e-{exponent:0>2}"),
                    None => text,
                });
            }
            Value::Text(text) => quote(text, out),
            Value::Bytes(bytes) => quote(&STANDARD.encode(bytes), out),
            // As in the Collector; the digits are in paths such as `trace_id.string`.
            Value::Id(id) => {
                let bytes: Vec<String> = id.iter().map(u8::to_string).collect();
                write!(out, "[{}]", bytes.join(",")).expect("a String takes everything");
            }
            Value::Time(time) => quote(&time.rfc3339(), out),
            Value::List(members) => {
                out.push('[');
                for (index, member) in members.iter().enumerate() {
                    out.push_str(if index == 0 { "" } else { "," });
                    member.write_json(out)?;
                }
                out.push(']');
            }
            Value::Map(map) => write_object(map, out)?,
            Value::Messages(..) => return Err("this value has no JSON form"),
        }
        Ok(())
    }
}

fn write_object(map: &Map<'_>, out: &mut String) -> Result<(), &'static str> {
    let mut entries: Vec<_> = map.iter().collect();
    entries.sort_by_key(|(key, _)| *key);
    out.push('{');
    for (index, (key, value)) in entries.into_iter().enumerate() {
        out.push_str(if index == 0 { "" } else { "," });
        quote(key, out);
        out.push(':');
        value.write_json(out)?;
    }
    out.push('}');
    Ok(())
}

/// Writes a string with the escapes of Go, which also hides what has a meaning in HTML.
fn quote(text: &str, out: &mut String) {
    out.push('"');
    for c in text.chars() {
        match c {
            '"' | '\\' => out.extend(['\\', c]),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            '\0'..='\x1f' | '<' | '>' | '&' | '\u{2028}' | '\u{2029}' => {
                write!(out, "\\u{:04x}", c as u32).expect("a String takes everything");
            }
            c => out.push(c),
        }
    }
    out.push('"');
}

/// Converts letter by letter, as Go does: a letter without a single counterpart, such as `ß`, stays.
pub(crate) fn change_case<I: Iterator<Item = char>>(text: &str, change: fn(char) -> I) -> String {
    let letter = |c: char| {
        let mut changed = change(c);
        changed
            .next()
            .filter(|_| changed.next().is_none())
            .unwrap_or(c)
    };
    text.chars().map(letter).collect()
}

/// The kinds of characters between which a word can end.
#[derive(Clone, Copy, PartialEq)]
enum Letter {
    Capital,
    Small,
    Digit,
    Other,
}

impl Letter {
    fn of(c: char) -> Self {
        match c {
            'A'..='Z' => Letter::Capital,
            'a'..='z' => Letter::Small,
            '0'..='9' => Letter::Digit,
            _ => Letter::Other,
        }
    }
}

/// Returns a name in small letters, with `_` between its words: `HTTPServer2` is `http_server_2`.
pub(crate) fn snake_case(text: &str) -> String {
    use Letter::{Capital, Digit, Small};
    let mut out = String::with_capacity(text.len() + 4);
    let mut before = None;
    let mut rest = text.trim().chars().peekable();
    while let Some(c) = rest.next() {
        let letter = Letter::of(c);
        let starts_word = match (before, letter) {
            (Some(Small), Capital | Digit)
            | (Some(Digit), Capital | Small)
            | (Some(Capital), Digit) => true,
            // The last capital letter belongs to the next word.
            (Some(Capital), Capital) => rest.peek().is_some_and(|next| Letter::of(*next) == Small),
            _ => false,
        };
        if starts_word {
            out.push('_');
        }
        out.push(if matches!(c, ' ' | '-' | '.') {
            '_'
        } else {
            c.to_ascii_lowercase()
        });
        before = Some(letter);
    }
    out
}

/// Returns a name without the signs between its words, each of which begins with a capital letter.
pub(crate) fn camel_case(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let (mut starts_word, mut follows_capital) = (true, false);
    for c in text.trim().chars() {
        let letter = Letter::of(c);
        match letter {
            Letter::Capital | Letter::Small if starts_word => out.push(c.to_ascii_uppercase()),
            Letter::Capital if follows_capital => out.push(c.to_ascii_lowercase()),
            Letter::Capital | Letter::Small | Letter::Digit => out.push(c),
            Letter::Other => {}
        }
        starts_word = letter == Letter::Digit || matches!(c, '_' | ' ' | '-' | '.');
        follows_capital = letter == Letter::Capital;
    }
    out
}
