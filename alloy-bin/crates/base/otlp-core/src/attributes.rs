//! Attributes that can be changed. Those that are not changed keep the bytes that were received.

use std::borrow::Cow;
use std::collections::HashMap;

use super::content::Content;
use super::loki::pairs;
use super::value::{Value, all, attributes, text};
use alloy_formats::proto::otlp::{any_value, array_value, key_value, key_value_list};
use alloy_formats::protobuf::tag::{delimited, fixed64, varint};
use alloy_formats::protobuf::{put_bytes, put_message, put_varint};
use alloy_formats::wire::pair;

/// The encoded value of an attribute: an `AnyValue` message.
#[derive(Debug, Clone)]
pub struct AnyValue<'b>(Content<'b>);

/// A value with its type, as far as components calculate with it.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Scalar<'v> {
    /// `string_value`.
    Text(&'v str),
    /// `bool_value`.
    Bool(bool),
    /// `int_value`.
    Int(i64),
    /// `double_value`.
    Double(f64),
    /// A list, an object, bytes, or no value at all.
    Other,
}

impl<'b> AnyValue<'b> {
    /// Encodes a scalar value. [`Scalar::Other`] becomes an empty value.
    pub fn of(value: Scalar<'_>) -> AnyValue<'static> {
        let mut out = Vec::new();
        match value {
            Scalar::Text(text) => put_bytes(
                &mut out,
                delimited(any_value::STRING_VALUE),
                text.as_bytes(),
            ),
            Scalar::Bool(value) => out.extend([varint(any_value::BOOL_VALUE), u8::from(value)]),
            Scalar::Int(value) => {
                out.push(varint(any_value::INT_VALUE));
                put_varint(&mut out, value as u64);
            }
            Scalar::Double(value) => {
                out.push(fixed64(any_value::DOUBLE_VALUE));
                out.extend(value.to_le_bytes());
            }
            Scalar::Other => {}
        }
        AnyValue(out.into())
    }

    /// Encodes a text.
    pub fn text(text: &str) -> AnyValue<'static> {
        AnyValue::of(Scalar::Text(text))
    }

    /// Encodes binary data.
    pub fn bytes(bytes: &[u8]) -> AnyValue<'static> {
        let mut out = Vec::new();
        put_bytes(&mut out, delimited(any_value::BYTES_VALUE), bytes);
        AnyValue(out.into())
    }

    /// Encodes a list.
    pub fn list<'v>(members: impl IntoIterator<Item = AnyValue<'v>>) -> AnyValue<'static> {
        let mut out = Vec::new();
        put_message(&mut out, delimited(any_value::ARRAY_VALUE), 0, |out| {
            members
                .into_iter()
                .for_each(|member| put_bytes(out, delimited(array_value::VALUES), &member.0));
        });
        AnyValue(out.into())
    }

    /// Encodes an object.
    pub fn object<'v>(
        members: impl IntoIterator<Item = (&'v str, AnyValue<'v>)>,
    ) -> AnyValue<'static> {
        let mut out = Vec::new();
        put_message(&mut out, delimited(any_value::KVLIST_VALUE), 0, |out| {
            members.into_iter().for_each(|(name, value)| {
                put_pair(out, delimited(key_value_list::VALUES), name, &value)
            });
        });
        AnyValue(out.into())
    }

    /// Returns the value with its type.
    pub fn scalar(&self) -> Scalar<'_> {
        match Value::of(&self.0) {
            Value::Text(text) => Scalar::Text(text),
            Value::Bool(value) => Scalar::Bool(value),
            Value::Int(value) => Scalar::Int(value),
            Value::Double(value) => Scalar::Double(value),
            Value::Nothing | Value::List(_) | Value::Object(_) | Value::Bytes(_) => Scalar::Other,
        }
    }

    /// Returns the value as text. Lists and objects become JSON, and bytes become base64.
    pub fn to_text(&self) -> Cow<'_, str> {
        Value::of(&self.0).text()
    }

    /// Appends `name=value` to a line in the format logfmt. For nested values, the names are joined with
    /// `_`.
    pub fn to_logfmt(&self, name: &str, line: &mut String) {
        pairs(line, name, Value::of(&self.0));
    }

    /// Returns the content of a value of type bytes, and the text of any other value.
    pub fn bytes_or_text(&self) -> Cow<'_, [u8]> {
        match Value::of(&self.0) {
            Value::Bytes(bytes) => Cow::Borrowed(bytes),
            value => match value.text() {
                Cow::Borrowed(text) => Cow::Borrowed(text.as_bytes()),
                Cow::Owned(text) => Cow::Owned(text.into_bytes()),
            },
        }
    }

    /// Returns true if both values have the same type and content. The order of an object's members
    /// does not matter.
    pub fn is_same(&self, other: &AnyValue<'_>) -> bool {
        *self.0 == *other.0 || is_same(Value::of(&self.0), Value::of(&other.0))
    }

    /// Returns a value that does not borrow from a message.
    pub fn into_owned(self) -> AnyValue<'static> {
        AnyValue(self.0.into_owned())
    }

    /// Returns the value that these bytes encode.
    pub(super) fn encoded(bytes: &'b [u8]) -> Self {
        AnyValue(Content::Received(bytes))
    }
}

fn is_same(one: Value<'_>, other: Value<'_>) -> bool {
    match (one, other) {
        (Value::Nothing, Value::Nothing) => true,
        (Value::Text(one), Value::Text(other)) => one == other,
        (Value::Bool(one), Value::Bool(other)) => one == other,
        (Value::Int(one), Value::Int(other)) => one == other,
        (Value::Double(one), Value::Double(other)) => one == other,
        (Value::Bytes(one), Value::Bytes(other)) => one == other,
        (Value::List(one), Value::List(other)) => {
            let (one, other): (Vec<_>, Vec<_>) = (
                Value::members(one).collect(),
                Value::members(other).collect(),
            );
            one.len() == other.len()
                && one
                    .into_iter()
                    .zip(other)
                    .all(|(one, other)| is_same(one, other))
        }
        (Value::Object(one), Value::Object(other)) => {
            let sorted = |object| {
                let mut members: Vec<_> = attributes(object, key_value_list::VALUES).collect();
                members.sort_by_key(|(name, _)| *name);
                members
            };
            let (one, other) = (sorted(one), sorted(other));
            let pairs = one.iter().zip(&other);
            one.len() == other.len() && pairs.clone().all(|(a, b)| a.0 == b.0 && is_same(a.1, b.1))
        }
        _ => false,
    }
}

/// The attributes of a resource, a span, a log record or a data point, in their order.
#[derive(Debug, Clone, Default)]
pub struct Attributes<'b> {
    pairs: Vec<Pair<'b>>,
    is_changed: bool,
}

#[derive(Debug, Clone)]
struct Pair<'b> {
    /// The bytes of the name, which were checked when the message was received.
    name: Content<'b>,
    value: AnyValue<'b>,
    /// The `KeyValue` message as it was received, or an empty slice if the attribute is new.
    received: &'b [u8],
}

impl<'b> Attributes<'b> {
    /// Reads `KeyValue` messages.
    pub(super) fn read(pairs: impl Iterator<Item = &'b [u8]>) -> Self {
        Attributes {
            pairs: pairs.map(Pair::read).collect(),
            is_changed: false,
        }
    }

    /// Returns no attributes, in the memory of these.
    pub(super) fn emptied(mut self) -> Self {
        self.pairs.clear();
        self.is_changed = false;
        self
    }

    /// Appends a `KeyValue` message.
    pub(super) fn push_received(&mut self, pair: &'b [u8]) {
        self.pairs.push(Pair::read(pair));
    }

    /// Returns the value of an attribute.
    pub fn get(&self, name: &str) -> Option<&AnyValue<'b>> {
        self.pairs
            .iter()
            .find(|pair| pair.has(name))
            .map(|pair| &pair.value)
    }

    /// Returns the text of an attribute, or `None` if it does not exist.
    pub fn text(&self, name: &str) -> Option<Cow<'_, str>> {
        self.get(name).map(AnyValue::to_text)
    }

    /// Returns names and values in their order.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &AnyValue<'b>)> {
        self.pairs
            .iter()
            .map(|pair| (text(&pair.name), &pair.value))
    }

    /// Returns true if an attribute was added, changed or removed.
    pub(crate) fn is_changed(&self) -> bool {
        self.is_changed
    }

    /// Sets an attribute. An existing one keeps its place.
    pub fn set(&mut self, name: &str, value: AnyValue<'b>) {
        match self.pairs.iter_mut().find(|pair| pair.has(name)) {
            Some(pair) if *pair.value.0 == *value.0 => return,
            Some(pair) => (pair.value, pair.received) = (value, &[]),
            None => self.pairs.push(Pair {
                name: Content::copy(name.as_bytes()),
                value,
                received: &[],
            }),
        }
        self.is_changed = true;
    }

    /// Sets many attributes, in a time that grows only with their number.
    pub fn set_all<'n>(&mut self, pairs: impl ExactSizeIterator<Item = (&'n str, AnyValue<'b>)>) {
        /// The number up to which a search of the list is faster than an index.
        const FEW: usize = 32;
        if pairs.len() <= FEW {
            return pairs.for_each(|(name, value)| self.set(name, value));
        }
        let known = self.pairs.iter().enumerate().rev();
        let mut places: HashMap<Cow<'n, [u8]>, usize> = known
            .map(|(at, pair)| (pair.name.to_vec().into(), at))
            .collect();
        for (name, value) in pairs {
            let pair = Pair {
                name: Content::copy(name.as_bytes()),
                value,
                received: &[],
            };
            let at = *places
                .entry(name.as_bytes().into())
                .or_insert(self.pairs.len());
            match self.pairs.get_mut(at) {
                Some(known) => *known = pair,
                None => self.pairs.push(pair),
            }
        }
        self.is_changed = true;
    }

    /// Sets an attribute unless it exists.
    pub fn set_if_missing(&mut self, name: &str, value: impl FnOnce() -> AnyValue<'b>) {
        if self.get(name).is_none() {
            self.set(name, value());
        }
    }

    /// Removes all attributes with names for which `is_unwanted` returns true.
    pub fn remove(&mut self, is_unwanted: impl Fn(&str) -> bool) {
        self.retain(|pair| !is_unwanted(text(&pair.name)));
    }

    /// Removes all attributes with this name.
    pub fn remove_named(&mut self, name: &str) {
        self.retain(|pair| !pair.has(name));
    }

    fn retain(&mut self, is_wanted: impl Fn(&Pair<'b>) -> bool) {
        let before = self.pairs.len();
        self.pairs.retain(is_wanted);
        self.is_changed |= self.pairs.len() < before;
    }

    /// Writes the attributes as fields with this tag.
    pub fn write(&self, out: &mut Vec<u8>, tag: u8) {
        for pair in &self.pairs {
            match pair.received {
                [] => put_pair_bytes(out, tag, &pair.name, &pair.value),
                received => put_bytes(out, tag, received),
            }
        }
    }
}

impl<'b> Pair<'b> {
    /// Reads a `KeyValue` message.
    fn read(received: &'b [u8]) -> Self {
        let (name, value) = pair(received);
        Pair {
            name: Content::Received(name),
            value: AnyValue::encoded(value),
            received,
        }
    }

    fn has(&self, name: &str) -> bool {
        *self.name == *name.as_bytes()
    }
}

/// Writes a `KeyValue` message.
pub fn put_pair(out: &mut Vec<u8>, tag: u8, name: &str, value: &AnyValue<'_>) {
    put_pair_bytes(out, tag, name.as_bytes(), value);
}

fn put_pair_bytes(out: &mut Vec<u8>, tag: u8, name: &[u8], value: &AnyValue<'_>) {
    put_message(out, tag, name.len() + value.0.len() + 4, |out| {
        put_bytes(out, delimited(key_value::KEY), name);
        put_bytes(out, delimited(key_value::VALUE), &value.0);
    });
}

/// Returns the attributes in the fields with this number.
pub(super) fn read_attributes(message: &[u8], number: u64) -> Attributes<'_> {
    Attributes::read(all(message, number))
}
