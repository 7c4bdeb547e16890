//! Attributes and their values, with conversions to text and JSON.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use alloy_formats::go_number;
use alloy_formats::proto::otlp::{any_value, array_value, key_value_list};
use alloy_formats::protobuf::tag::delimited;
use alloy_formats::utf8;
use alloy_formats::wire::{Field, Fields, pair, short_field};

/// Returns the fields of a message that was checked when it was received, so errors are impossible.
pub(super) fn fields(message: &[u8]) -> impl Iterator<Item = (u64, Field<'_>)> {
    Fields::of(message).map_while(Result::ok)
}

/// Returns the messages, strings or byte fields with this number.
pub fn all(message: &[u8], wanted: u64) -> impl Iterator<Item = &[u8]> {
    fields(message).filter_map(move |(number, field)| match field {
        Field::Bytes(bytes) if number == wanted => Some(bytes),
        _ => None,
    })
}

/// Returns the last field with this number. In protobuf the last one is the valid one.
pub(super) fn last(message: &[u8], wanted: u64) -> &[u8] {
    all(message, wanted).last().unwrap_or_default()
}

/// Returns the bytes as a string. They were checked when the message was received.
pub(super) fn text(bytes: &[u8]) -> &str {
    utf8::checked(bytes).unwrap_or_default()
}

/// Returns the attributes in the fields with this number.
pub(super) fn attributes(message: &[u8], number: u64) -> impl Iterator<Item = (&str, Value<'_>)> {
    all(message, number).map(|attribute| {
        let (key, value) = pair(attribute);
        (text(key), Value::of(value))
    })
}

/// The value of an `AnyValue` message.
#[derive(Clone, Copy)]
pub(super) enum Value<'b> {
    Nothing,
    Text(&'b str),
    Bool(bool),
    Int(i64),
    Double(f64),
    /// An `ArrayValue`.
    List(&'b [u8]),
    /// A `KeyValueList`.
    Object(&'b [u8]),
    Bytes(&'b [u8]),
}

impl<'b> Value<'b> {
    /// Reads an `AnyValue` message. If it has several values, the last one is used.
    pub(super) fn of(any: &'b [u8]) -> Self {
        // Most values are short strings.
        if let Some((string, [])) = short_field(any, delimited(any_value::STRING_VALUE)) {
            return Value::Text(text(string));
        }
        let known = fields(any).filter_map(|(number, field)| {
            Some(match (number, field) {
                (any_value::STRING_VALUE, Field::Bytes(bytes)) => Value::Text(text(bytes)),
                (any_value::BOOL_VALUE, Field::Varint(value)) => Value::Bool(value != 0),
                (any_value::INT_VALUE, Field::Varint(value)) => Value::Int(value as i64),
                (any_value::DOUBLE_VALUE, Field::Fixed64(bits)) => {
                    Value::Double(f64::from_bits(bits))
                }
                (any_value::ARRAY_VALUE, Field::Bytes(list)) => Value::List(list),
                (any_value::KVLIST_VALUE, Field::Bytes(object)) => Value::Object(object),
                (any_value::BYTES_VALUE, Field::Bytes(bytes)) => Value::Bytes(bytes),
                _ => return None,
            })
        });
        known.last().unwrap_or(Value::Nothing)
    }

    /// Returns the members of a list.
    pub(super) fn members(list: &'b [u8]) -> impl Iterator<Item = Value<'b>> {
        all(list, array_value::VALUES).map(Value::of)
    }

    /// Returns the value as the text of a label. Lists and objects become JSON, and bytes become
    /// base64.
    pub(super) fn text(self) -> Cow<'b, str> {
        match self {
            Value::Nothing => Cow::Borrowed(""),
            Value::Text(text) => Cow::Borrowed(text),
            Value::Bool(value) => Cow::Borrowed(if value { "true" } else { "false" }),
            Value::Int(value) => Cow::Owned(value.to_string()),
            Value::Double(value) => Cow::Owned(number(value)),
            Value::Bytes(bytes) => Cow::Owned(STANDARD.encode(bytes)),
            Value::List(_) | Value::Object(_) => {
                let mut json = Vec::new();
                self.write_json(&mut json);
                Cow::Owned(String::from_utf8(json).unwrap_or_default())
            }
        }
    }

    /// Appends the value as JSON, with the members of objects sorted by name. Numbers that JSON
    /// can't represent become strings.
    pub(super) fn write_json(self, json: &mut Vec<u8>) {
        match self {
            Value::Nothing => json.extend_from_slice(b"null"),
            Value::Bool(value) => append(json, value),
            Value::Int(value) => append(json, value),
            // Whole numbers are written without a fraction, as is usual in JSON.
            Value::Double(value) if value.fract() == 0.0 && value.abs() < (1_u64 << 53) as f64 => {
                append(json, value as i64);
            }
            Value::Double(value) if value.is_finite() => append(json, value),
            Value::Double(value) => append(json, &*number(value)),
            Value::List(list) => {
                json.push(b'[');
                for (index, member) in Value::members(list).enumerate() {
                    if index > 0 {
                        json.push(b',');
                    }
                    member.write_json(json);
                }
                json.push(b']');
            }
            Value::Object(object) => {
                write_json_object(json, attributes(object, key_value_list::VALUES).collect())
            }
            Value::Text(_) | Value::Bytes(_) => append(json, &*self.text()),
        }
    }
}

/// Appends attributes as a JSON object. If a name occurs several times, the last value is used.
pub(super) fn write_json_object(json: &mut Vec<u8>, mut members: Vec<(&str, Value<'_>)>) {
    members.sort_by_key(|(name, _)| *name);
    json.push(b'{');
    for (index, (name, value)) in members.iter().enumerate() {
        if members.get(index + 1).is_some_and(|(next, _)| next == name) {
            continue;
        }
        if json.last() != Some(&b'{') {
            json.push(b',');
        }
        append(json, *name);
        json.push(b':');
        value.write_json(json);
    }
    json.push(b'}');
}

/// Appends a string, a number or a truth value as JSON.
pub(super) fn append(json: &mut Vec<u8>, value: impl serde::Serialize) {
    serde_json::to_writer(json, &value)
        .expect("memory takes all bytes, and simple values are valid JSON");
}

fn number(value: f64) -> String {
    match value {
        f64::INFINITY => "+Inf".to_owned(),
        f64::NEG_INFINITY => "-Inf".to_owned(),
        _ => go_number(value),
    }
}
