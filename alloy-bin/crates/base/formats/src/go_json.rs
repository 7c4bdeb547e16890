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
        Value::String(text) => put_go_string(out, text),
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
                put_go_string(out, name);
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

/// Appends a string as [`go_json`] writes it.
pub fn put_go_string(out: &mut String, text: &str) {
    out.push('"');
    let mut rest = text;
    while let Some(at) = rest
        .bytes()
        .position(|byte| MAY_NEED_ESCAPE[usize::from(byte)])
    {
        out.push_str(&rest[..at]);
        let mut characters = rest[at..].chars();
        match characters.next().expect("a character begins there") {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            '\u{8}' => out.push_str("\\b"),
            '\u{c}' => out.push_str("\\f"),
            character @ ('\0'..='\x7f' | '\u{2028}' | '\u{2029}') => {
                let _ = write!(out, "\\u{:04x}", character as u32);
            }
            other => out.push(other),
        }
        rest = characters.as_str();
    }
    out.push_str(rest);
    out.push('"');
}

/// True for the first byte of each character that is escaped. U+2028 and U+2029 share 0xe2 with other characters.
const MAY_NEED_ESCAPE: [bool; 256] = {
    let (mut table, mut byte) = ([false; 256], 0);
    while byte < table.len() {
        table[byte] = matches!(
            byte as u8,
            0..0x20 | b'"' | b'\\' | b'<' | b'>' | b'&' | 0xe2
        );
        byte += 1;
    }
    table
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strings_are_escaped_as_in_go() {
        let text = "a\"\\\n\r\t\u{8}\u{c}\0\x1f\x7f<>&é€\u{2027}\u{2028}\u{2029}z";
        let expected = concat!(
            r#""a\"\\\n\r\t\b\f\u0000\u001f"#,
            "\x7f",
            r"\u003c\u003e\u0026",
            "é€\u{2027}",
            r#"\u2028\u2029z""#
        );
        assert_eq!(go_json(&text.into()), expected);
    }
}
