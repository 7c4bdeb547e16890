//! JSON as Go's `json.Marshal` writes it.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use serde_json::Value;

/// Returns JSON with sorted keys, and with `<`, `>` and `&` escaped.
pub fn go_json(json: &Value) -> String {
    let mut out = String::new();
    put_json(&mut out, json);
    out
}

fn put_json(out: &mut String, json: &Value) {
    match json {
        Value::Null => out.push_str("null"),
        Value::Bool(value) => out.push_str(if *value { "true" } else { "false" }),
        // Whole numbers keep all digits. A float would lose some beyond 2^53.
        Value::Number(number) if number.is_i64() || number.is_u64() => _ = write!(out, "{number}"),
        Value::Number(number) => out.push_str(&go_number(number.as_f64().unwrap_or_default())),
        Value::String(text) => put_string(out, text),
        Value::Array(elements) => {
            for (index, element) in elements.iter().enumerate() {
                out.push(if index == 0 { '[' } else { ',' });
                put_json(out, element);
            }
            out.push_str(if elements.is_empty() { "[]" } else { "]" });
        }
        Value::Object(fields) => {
            let sorted: BTreeMap<_, _> = fields.iter().collect();
            for (index, (name, value)) in sorted.iter().enumerate() {
                out.push(if index == 0 { '{' } else { ',' });
                put_string(out, name);
                out.push(':');
                put_json(out, value);
            }
            out.push_str(if fields.is_empty() { "{}" } else { "}" });
        }
    }
}

/// Returns a number as Go and JavaScript write it in JSON: with an exponent only if it is very small or very
/// large.
pub fn go_number(number: f64) -> String {
    let size = number.abs();
    if !number.is_finite() || size == 0.0 || (1e-6..1e21).contains(&size) {
        return number.to_string();
    }
    let text = format!("{number:e}");
    if size < 1.0 {
        text
    } else {
        text.replace('e', "e+")
    }
}

fn put_string(out: &mut String, text: &str) {
    out.push('"');
    for character in text.chars() {
        match character {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            '\u{8}' => out.push_str("\\b"),
            '\u{c}' => out.push_str("\\f"),
            '<' | '>' | '&' | '\u{2028}' | '\u{2029}' | '\0'..='\x1f' => {
                let _ = write!(out, "\\u{:04x}", character as u32);
            }
            other => out.push(other),
        }
    }
    out.push('"');
}
