//! Values of the language, and their form in OTLP messages.

use std::borrow::Cow;

use alloy_formats::proto::otlp::{any_value, array_value, key_value_list};
use alloy_formats::protobuf::put_message;
use alloy_formats::protobuf::tag::{delimited, fixed64, varint};
use alloy_formats::put_varint;
use alloy_formats::utf8;
use alloy_formats::wire::{Field, Fields};

use crate::map::Map;
use crate::message::{put_delimited, put_pair};
use crate::time::Time;

/// A value. It borrows from the message or the statement, if it can.
#[derive(Debug, Clone, Default)]
pub(crate) enum Value<'b> {
    /// No value.
    #[default]
    Nil,
    /// A boolean.
    Bool(bool),
    /// A whole number.
    Int(i64),
    /// A number with a fraction.
    Double(f64),
    /// A string.
    Text(Cow<'b, str>),
    /// Binary data.
    Bytes(Cow<'b, [u8]>),
    /// A list.
    List(Vec<Value<'b>>),
    /// A map.
    Map(Map<'b>),
    /// The ID of a trace (16 bytes) or a span (8 bytes).
    Id(Cow<'b, [u8]>),
    /// A point in time.
    Time(Time),
    /// A duration in nanoseconds.
    Duration(i64),
    /// Messages that have no other form in the language, such as the events of a span: the name of
    /// their type, and their content.
    Messages(&'static str, Vec<Cow<'b, [u8]>>),
}

/// The deepest nesting of lists and maps that can be written to a message. Each level of a map
/// takes three messages, and receivers accept at least 64; eight are around the value.
const DEPTH_MAX: usize = 18;

impl<'b> Value<'b> {
    /// Returns a text.
    pub(crate) fn text(text: impl Into<Cow<'b, str>>) -> Self {
        Value::Text(text.into())
    }

    /// Reads an `AnyValue` message.
    pub(crate) fn read(any: &'b [u8]) -> Self {
        let known = Fields::of(any).flatten().filter_map(|field| {
            Some(match field {
                (any_value::STRING_VALUE, Field::Bytes(text)) => {
                    Value::Text(utf8::checked(text).unwrap_or_default().into())
                }
                (any_value::BOOL_VALUE, Field::Varint(value)) => Value::Bool(value != 0),
                (any_value::INT_VALUE, Field::Varint(value)) => Value::Int(value as i64),
                (any_value::DOUBLE_VALUE, Field::Fixed64(bits)) => {
                    Value::Double(f64::from_bits(bits))
                }
                (any_value::ARRAY_VALUE, Field::Bytes(list)) => {
                    let members = Fields::of(list).flatten().filter_map(|field| match field {
                        (array_value::VALUES, Field::Bytes(member)) => Some(Value::read(member)),
                        _ => None,
                    });
                    Value::List(members.collect())
                }
                (any_value::KVLIST_VALUE, Field::Bytes(object)) => {
                    let mut map = Map::default();
                    let fields = Fields::whole(object).flatten();
                    fields
                        .filter(|field| field.number == key_value_list::VALUES)
                        .for_each(|field| map.push_received(field));
                    Value::Map(map)
                }
                (any_value::BYTES_VALUE, Field::Bytes(bytes)) => Value::Bytes(bytes.into()),
                _ => return None,
            })
        });
        known.last().unwrap_or_default()
    }

    /// Writes the content of an `AnyValue` message. [`Value::check`] says what cannot be written.
    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        match self {
            Value::Text(text) => put_delimited(out, any_value::STRING_VALUE, text.as_bytes()),
            Value::Bool(value) => out.extend([varint(any_value::BOOL_VALUE), u8::from(*value)]),
            Value::Int(value) => {
                out.push(varint(any_value::INT_VALUE));
                put_varint(out, *value as u64);
            }
            Value::Double(value) => {
                out.push(fixed64(any_value::DOUBLE_VALUE));
                out.extend(value.to_le_bytes());
            }
            Value::List(members) => {
                put_message(out, delimited(any_value::ARRAY_VALUE), 0, |out| {
                    for member in members {
                        member.write_field(array_value::VALUES, out);
                    }
                });
            }
            Value::Map(map) => {
                put_message(out, delimited(any_value::KVLIST_VALUE), 0, |out| {
                    for entry in map.entries() {
                        match &entry.received {
                            Some(field) if field.number == key_value_list::VALUES => {
                                out.extend_from_slice(field.whole)
                            }
                            _ => put_pair(out, key_value_list::VALUES, &entry.key, &entry.value),
                        }
                    }
                });
            }
            Value::Bytes(bytes) => put_delimited(out, any_value::BYTES_VALUE, bytes),
            Value::Nil
            | Value::Id(_)
            | Value::Time(_)
            | Value::Duration(_)
            | Value::Messages(..) => {}
        }
    }

    /// Writes a field with an `AnyValue` message.
    pub(crate) fn write_field(&self, number: u64, out: &mut Vec<u8>) {
        put_message(out, delimited(number), self.usual_bytes(), |out| {
            self.write(out)
        });
    }

    /// Returns a guess of the size of the written value.
    pub(crate) fn usual_bytes(&self) -> usize {
        match self {
            Value::Text(text) => text.len() + 4,
            Value::Bytes(bytes) => bytes.len() + 4,
            Value::List(_) | Value::Map(_) => 120,
            _ => 12,
        }
    }

    /// Returns the reason why the value cannot be an attribute or the body of a log record.
    pub(crate) fn check(&self) -> Result<(), String> {
        self.check_within(DEPTH_MAX)
    }

    fn check_within(&self, depth: usize) -> Result<(), String> {
        if depth == 0 {
            return Err(format!(
                "lists and maps can be nested {DEPTH_MAX} levels deep, not deeper"
            ));
        }
        match self {
            Value::List(members) => members
                .iter()
                .try_for_each(|member| member.check_within(depth - 1)),
            Value::Map(map) => map
                .iter()
                .try_for_each(|(_, value)| value.check_within(depth - 1)),
            Value::Id(_) | Value::Time(_) | Value::Duration(_) | Value::Messages(..) => {
                Err(format!("{} cannot be stored here; convert it", self.kind()))
            }
            _ => Ok(()),
        }
    }

    /// Returns the type, as errors name it.
    pub(crate) fn kind(&self) -> &'static str {
        match self {
            Value::Nil => "nil",
            Value::Bool(_) => "a bool",
            Value::Int(_) => "an int",
            Value::Double(_) => "a double",
            Value::Text(_) => "a string",
            Value::Bytes(_) => "bytes",
            Value::List(_) => "a list",
            Value::Map(_) => "a map",
            Value::Id(_) => "an ID",
            Value::Time(_) => "a time",
            Value::Duration(_) => "a duration",
            Value::Messages(name, _) => name,
        }
    }

    /// Returns a value that does not borrow.
    pub(crate) fn into_owned<'n>(self) -> Value<'n> {
        match self {
            Value::Nil => Value::Nil,
            Value::Bool(value) => Value::Bool(value),
            Value::Int(value) => Value::Int(value),
            Value::Double(value) => Value::Double(value),
            Value::Text(text) => Value::Text(text.into_owned().into()),
            Value::Bytes(bytes) => Value::Bytes(bytes.into_owned().into()),
            Value::List(members) => {
                Value::List(members.into_iter().map(Value::into_owned).collect())
            }
            Value::Map(map) => Value::Map(map.into_owned()),
            Value::Id(id) => Value::Id(id.into_owned().into()),
            Value::Time(time) => Value::Time(time),
            Value::Duration(duration) => Value::Duration(duration),
            Value::Messages(name, all) => Value::Messages(
                name,
                all.into_iter()
                    .map(|message| message.into_owned().into())
                    .collect(),
            ),
        }
    }

    /// Returns a value that borrows from this one.
    pub(crate) fn borrowed<'n>(&'n self) -> Value<'n> {
        match self {
            Value::Nil => Value::Nil,
            Value::Bool(value) => Value::Bool(*value),
            Value::Int(value) => Value::Int(*value),
            Value::Double(value) => Value::Double(*value),
            Value::Text(text) => Value::Text(Cow::Borrowed(text)),
            Value::Bytes(bytes) => Value::Bytes(Cow::Borrowed(bytes)),
            Value::List(members) => Value::List(members.iter().map(Value::borrowed).collect()),
            Value::Map(map) => Value::Map(map.borrowed()),
            Value::Id(id) => Value::Id(Cow::Borrowed(id)),
            Value::Time(time) => Value::Time(*time),
            Value::Duration(duration) => Value::Duration(*duration),
            Value::Messages(name, all) => Value::Messages(
                name,
                all.iter()
                    .map(|message| Cow::Borrowed(&**message))
                    .collect(),
            ),
        }
    }
}
