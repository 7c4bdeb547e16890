//! Hashes, base64 and JSON.

use alloy_formats::go_json;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Number, Value as Document};
use sha2::{Digest, Sha256, Sha512};
use sha3::Sha3_256;

use super::{Function, Outcome, plain, text};
use crate::Value;

pub(super) static FUNCTIONS: &[Function] = &[
    // Alloy hashes the first argument before the second. Its documentation writes the salt last.
    plain("Hash", 2, 2, |all| {
        Ok(digits(&Sha3_256::digest(
            [text(all, 0)?, text(all, 1)?].concat(),
        )))
    }),
    plain("Sha2Hash", 2, 2, |all| {
        Ok(digits(&Sha256::digest(
            [text(all, 0)?, text(all, 1)?].concat(),
        )))
    }),
    plain("sha256sum", 1, 1, |all| {
        Ok(digits(&Sha256::digest(text(all, 0)?)))
    }),
    plain("sha512sum", 1, 1, |all| {
        Ok(digits(&Sha512::digest(text(all, 0)?)))
    }),
    plain("b64enc", 1, 1, |all| {
        Ok(Value::Text(STANDARD.encode(text(all, 0)?)))
    }),
    plain("b64dec", 1, 1, |all| {
        // Line ends inside the text are allowed, as in Go.
        let text: String = text(all, 0)?
            .chars()
            .filter(|c| !matches!(c, '\r' | '\n'))
            .collect();
        let bytes = STANDARD
            .decode(text)
            .map_err(|error| format!("the text is no base64: {error}"))?;
        Ok(Value::Text(String::from_utf8_lossy(&bytes).into_owned()))
    }),
    plain("fromJson", 1, 1, |all| {
        Ok(alloy_formats::lenient_json(text(all, 0)?)
            .map_or(Value::Nil, |document| value(&document)))
    }),
    plain("mustFromJson", 1, 1, |all| {
        let read = alloy_formats::lenient_json(text(all, 0)?);
        read.map(|document| value(&document))
            .map_err(|error| format!("the text is no JSON: {error}"))
    }),
    plain("toJson", 1, 1, to_json),
    plain("mustToJson", 1, 1, to_json),
    plain("toRawJson", 1, 1, to_raw_json),
    plain("mustToRawJson", 1, 1, to_raw_json),
];

fn digits(bytes: &[u8]) -> Value {
    Value::Text(hex::encode(bytes))
}

fn to_json(all: &[Value]) -> Outcome {
    Ok(Value::Text(go_json(&document(&all[0]))))
}

/// Returns JSON in which `<`, `>` and `&` stay as they are.
fn to_raw_json(all: &[Value]) -> Outcome {
    let escaped = go_json(&document(&all[0]));
    // A backslash before the escape would itself be escaped, so the text has an even number of them.
    let mut out = String::with_capacity(escaped.len());
    let mut rest = escaped.as_str();
    while let Some(at) = rest.find('\\') {
        out.push_str(&rest[..at]);
        let (plain, length) = match rest.get(at..at + 6) {
            Some("\\u003c") => ("<", 6),
            Some("\\u003e") => (">", 6),
            Some("\\u0026") => ("&", 6),
            _ => (&rest[at..at + 2], 2),
        };
        out.push_str(plain);
        rest = &rest[at + length..];
    }
    out.push_str(rest);
    Ok(Value::Text(out))
}

/// In Go, all numbers of JSON are floating-point numbers.
fn value(document: &Document) -> Value {
    match document {
        Document::Null => Value::Nil,
        Document::Bool(value) => Value::Bool(*value),
        Document::Number(number) => Value::Float(number.as_f64().unwrap_or_default()),
        Document::String(text) => Value::text(text),
        Document::Array(values) => Value::list(values.iter().map(value)),
        Document::Object(fields) => Value::map(
            fields
                .iter()
                .map(|(name, inner)| (name.clone(), value(inner))),
        ),
    }
}

fn document(value: &Value) -> Document {
    match value {
        Value::Nil | Value::Fields => Document::Null,
        Value::Bool(value) => Document::Bool(*value),
        Value::Integer(number) => Document::Number((*number).into()),
        Value::Float(number) if number.fract() == 0.0 && number.abs() < 9e15 => {
            Document::Number((*number as i64).into())
        }
        Value::Float(number) => Number::from_f64(*number).map_or(Document::Null, Document::Number),
        Value::Text(text) => Document::String(text.clone()),
        Value::List(values) => Document::Array(values.iter().map(document).collect()),
        Value::Map(values) => {
            let fields = values
                .iter()
                .map(|(name, inner)| (name.clone(), document(inner)));
            Document::Object(fields.collect::<Map<_, _>>())
        }
    }
}
