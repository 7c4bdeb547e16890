//! A protobuf message that can be changed. What is not changed keeps the bytes that were received.
//!
//! A message stays one slice until a field is changed or taken out. Then it becomes a list of its
//! fields, in which most fields are slices still.

use std::borrow::Cow;

use alloy_formats::proto::otlp::key_value;
use alloy_formats::protobuf::{put_message, tag};
use alloy_formats::put_varint;
use alloy_formats::wire::{Field, Fields, WholeField, pair};

use crate::fields::fixed64_field;
use crate::map::{Map, key_of, value_of};
use crate::value::Value;

/// The number of fields for which an opened message has room at first. Most spans and log records have fewer.
const USUAL_FIELDS: usize = 12;

/// A function that reads the value of a field.
pub(crate) type Read = for<'x> fn(Field<'x>) -> Value<'x>;

/// A message with its changes.
#[derive(Debug, Clone, Default)]
pub(crate) struct Message<'b> {
    /// The field that contained the message when it was received, with its tag and length. It is
    /// empty for a new message.
    whole: &'b [u8],
    /// The content as it was received.
    received: &'b [u8],
    /// The fields, if one of them was changed or taken out.
    parts: Option<Vec<Part<'b>>>,
    /// True if a field of this message, but not of an inner one, was changed.
    is_changed: bool,
}

#[derive(Debug, Clone)]
enum Part<'b> {
    Received(WholeField<'b>),
    /// A new field with its tag.
    New(u64, Vec<u8>),
    /// A message that may have changes.
    Inner(u64, Message<'b>),
    /// The place of messages that were taken out, and their number.
    Taken(u64, usize),
}

impl<'b> Part<'b> {
    fn number(&self) -> u64 {
        match self {
            Part::Received(field) => field.number,
            Part::New(number, _) | Part::Inner(number, _) | Part::Taken(number, _) => *number,
        }
    }

    /// Returns the encoded field.
    fn encoded(&self) -> Cow<'_, [u8]> {
        match self {
            Part::Received(field) => Cow::Borrowed(field.whole),
            Part::New(_, whole) => Cow::Borrowed(whole),
            Part::Inner(number, message) => {
                let mut out = Vec::new();
                message.write(*number, &mut out);
                Cow::Owned(out)
            }
            Part::Taken(..) => Cow::Borrowed(&[]),
        }
    }

    /// Reads the value. Only a value of a received field can be borrowed for long.
    fn read(&self, read: Read) -> Option<Value<'b>> {
        match self {
            Part::Received(field) => Some(read(field.value)),
            part => {
                let encoded = part.encoded();
                let (_, field) = Fields::of(&encoded).next()?.ok()?;
                Some(read(field).into_owned())
            }
        }
    }

    /// True if this is a `KeyValue` message with this key.
    fn has_key(&self, key: &str) -> bool {
        let is_its = |field: &WholeField<'_>| {
            field
                .content()
                .is_some_and(|entry| pair(entry).0 == key.as_bytes())
        };
        match self {
            Part::Received(field) => is_its(field),
            part => Fields::whole(&part.encoded())
                .flatten()
                .any(|field| is_its(&field)),
        }
    }

    fn write(&self, out: &mut Vec<u8>) {
        match self {
            Part::Received(field) => out.extend_from_slice(field.whole),
            Part::New(_, whole) => out.extend_from_slice(whole),
            Part::Inner(number, message) => _ = message.write(*number, out),
            Part::Taken(..) => {}
        }
    }
}

impl<'b> Message<'b> {
    /// Returns the message in a field that was received.
    pub(crate) fn of(field: &WholeField<'b>) -> Self {
        let received = field.content().unwrap_or_default();
        Message {
            whole: field.whole,
            received,
            parts: None,
            is_changed: false,
        }
    }

    /// Returns a message without the fields with this number, for code that handles those itself.
    pub(crate) fn without(received: &'b [u8], number: u64) -> Self {
        let (mut parts, mut has_place) = (Vec::new(), false);
        for field in Fields::whole(received).flatten() {
            if field.number != number {
                parts.push(Part::Received(field));
            } else if !std::mem::replace(&mut has_place, true) {
                parts.push(Part::Taken(number, 0));
            }
        }
        Message {
            parts: Some(parts),
            ..Message::default()
        }
    }

    /// Returns the message in a new field.
    fn new_field(whole: &[u8]) -> Self {
        let content = Fields::whole(whole)
            .next()
            .flatten()
            .and_then(|field| field.content());
        let fields = Fields::whole(content.unwrap_or_default()).flatten();
        let parts = fields
            .map(|field| Part::New(field.number, field.whole.to_vec()))
            .collect();
        Message {
            parts: Some(parts),
            is_changed: true,
            ..Message::default()
        }
    }

    /// True if anything in the message was changed.
    pub(crate) fn is_changed(&self) -> bool {
        let inner =
            |part: &Part<'_>| matches!(part, Part::Inner(_, message) if message.is_changed());
        self.is_changed
            || self
                .parts
                .as_ref()
                .is_some_and(|parts| parts.iter().any(inner))
    }

    /// True if the message has a field with this number.
    pub(crate) fn has(&self, number: u64) -> bool {
        match &self.parts {
            None => Fields::of(self.received)
                .flatten()
                .any(|(other, _)| other == number),
            Some(parts) => parts.iter().any(|part| part.number() == number),
        }
    }

    /// Reads the last field with this number, which is the valid one.
    pub(crate) fn read(&self, number: u64, read: Read) -> Option<Value<'b>> {
        match &self.parts {
            None => {
                let fields = Fields::of(self.received).flatten();
                fields
                    .filter(|(other, _)| *other == number)
                    .last()
                    .map(|(_, field)| read(field))
            }
            Some(parts) => parts
                .iter()
                .rev()
                .find(|part| part.number() == number)?
                .read(read),
        }
    }

    /// Reads all fields with this number.
    pub(crate) fn read_all(&self, number: u64, read: Read) -> Vec<Value<'b>> {
        match &self.parts {
            None => {
                let fields = Fields::of(self.received).flatten();
                fields
                    .filter(|(other, _)| *other == number)
                    .map(|(_, field)| read(field))
                    .collect()
            }
            Some(parts) => {
                let wanted = parts.iter().filter(|part| part.number() == number);
                wanted.filter_map(|part| part.read(read)).collect()
            }
        }
    }

    /// Calls `look` with an inner message. A missing one is an empty message.
    pub(crate) fn look<T>(&self, number: u64, look: impl FnOnce(&Message<'b>) -> T) -> T {
        match &self.parts {
            None => {
                let fields = Fields::whole(self.received).flatten();
                let last = fields.filter(|field| field.number == number).last();
                look(&last.map(|field| Message::of(&field)).unwrap_or_default())
            }
            Some(parts) => match parts.iter().rev().find(|part| part.number() == number) {
                Some(Part::Received(field)) => look(&Message::of(field)),
                Some(Part::Inner(_, message)) => look(message),
                Some(Part::New(_, whole)) => look(&Message::new_field(whole)),
                _ => look(&Message::default()),
            },
        }
    }

    /// Returns an inner message, to change it. A missing one is created.
    pub(crate) fn inner(&mut self, number: u64) -> &mut Message<'b> {
        let parts = self.open();
        let at = parts
            .iter()
            .rposition(|part| part.number() == number)
            .unwrap_or_else(|| {
                parts.push(Part::Inner(number, Message::default()));
                parts.len() - 1
            });
        match &parts[at] {
            Part::Received(field) => parts[at] = Part::Inner(number, Message::of(field)),
            Part::New(_, whole) => parts[at] = Part::Inner(number, Message::new_field(whole)),
            Part::Inner(..) | Part::Taken(..) => {}
        }
        match &mut parts[at] {
            Part::Inner(_, message) => message,
            _ => unreachable!(
                "messages that were taken out are put back before anything else is done"
            ),
        }
    }

    /// Replaces the fields with this number by one field, or removes them. `field` has a tag.
    pub(crate) fn set(&mut self, number: u64, field: Option<Vec<u8>>) {
        let mut rest = field;
        let mut is_changed = false;
        self.open().retain_mut(|part| {
            if part.number() != number {
                return true;
            }
            let Some(field) = rest.take() else {
                is_changed = true;
                return false;
            };
            if *part.encoded() != *field {
                *part = Part::New(number, field);
                is_changed = true;
            }
            true
        });
        if let Some(field) = rest {
            self.open().push(Part::New(number, field));
            is_changed = true;
        }
        self.is_changed |= is_changed;
    }

    /// Replaces all fields with this number.
    pub(crate) fn set_all(&mut self, number: u64, fields: Vec<Vec<u8>>) {
        let parts = self.open();
        let at = parts
            .iter()
            .position(|part| part.number() == number)
            .unwrap_or(parts.len());
        parts.retain(|part| part.number() != number);
        parts.splice(
            at..at,
            fields.into_iter().map(|field| Part::New(number, field)),
        );
        self.is_changed = true;
    }

    /// Changes the number of a field that is a message.
    pub(crate) fn renumber(&mut self, from: u64, to: u64) {
        self.inner(from);
        for part in self.open() {
            if let Part::Inner(number, message) = part
                && *number == from
            {
                (*number, message.whole) = (to, &[]);
                // The tag is a change, even if the content stays.
                message.is_changed = true;
            }
        }
        self.is_changed = true;
    }

    /// Returns the value of an attribute. `number` is the field of the attributes.
    pub(crate) fn entry(&self, number: u64, key: &str) -> Option<Value<'b>> {
        match &self.parts {
            None => Fields::of(self.received)
                .flatten()
                .find_map(|field| match field {
                    (other, Field::Bytes(entry)) if other == number => {
                        let (name, value) = pair(entry);
                        (name == key.as_bytes()).then(|| Value::read(value))
                    }
                    _ => None,
                }),
            Some(parts) => {
                let is_wanted = |part: &&Part<'_>| part.number() == number && part.has_key(key);
                parts.iter().find(is_wanted)?.read(read_pair)
            }
        }
    }

    /// Sets an attribute, or removes it.
    pub(crate) fn set_entry(&mut self, number: u64, key: &str, value: Option<&Value<'_>>) {
        let field = value.map(|value| pair_field(number, key, value));
        let parts = self.open();
        let found = parts
            .iter()
            .position(|part| part.number() == number && part.has_key(key));
        match (found, field) {
            (None, None) => return,
            (None, Some(field)) => {
                // New attributes come after the others.
                let last = parts.iter().rposition(|part| part.number() == number);
                parts.insert(
                    last.map_or(parts.len(), |at| at + 1),
                    Part::New(number, field),
                );
            }
            (Some(at), None) => drop(parts.remove(at)),
            (Some(at), Some(field)) if *parts[at].encoded() == *field => return,
            (Some(at), Some(field)) => parts[at] = Part::New(number, field),
        }
        self.is_changed = true;
    }

    /// Returns all attributes.
    pub(crate) fn entries(&self, number: u64) -> Map<'b> {
        let mut map = Map::default();
        match &self.parts {
            None => {
                let fields = Fields::whole(self.received).flatten();
                fields
                    .filter(|field| field.number == number)
                    .for_each(|field| map.push_received(field));
            }
            Some(parts) => {
                for part in parts.iter().filter(|part| part.number() == number) {
                    if let Part::Received(field) = part {
                        map.push_received(*field);
                    } else {
                        let encoded = part.encoded();
                        let pair = Fields::whole(&encoded)
                            .next()
                            .flatten()
                            .and_then(|field| field.content());
                        let pair = pair.unwrap_or_default();
                        map.push(key_of(pair).to_owned(), value_of(pair).into_owned());
                    }
                }
            }
        }
        map
    }

    /// Replaces all attributes. Those that were received and not changed keep their bytes.
    pub(crate) fn set_entries(&mut self, number: u64, map: &Map<'b>) {
        let new = map.entries().iter().map(|entry| match entry.received {
            Some(field) if field.number == number => Part::Received(field),
            _ => Part::New(number, pair_field(number, &entry.key, &entry.value)),
        });
        let new: Vec<Part<'b>> = new.collect();
        let parts = self.open();
        let at = parts
            .iter()
            .position(|part| part.number() == number)
            .unwrap_or(parts.len());
        parts.retain(|part| part.number() != number);
        parts.splice(at..at, new);
        self.is_changed = true;
    }

    /// Takes out all inner messages with this number. [`Message::put`] brings them back.
    pub(crate) fn take(&mut self, number: u64) -> Vec<Message<'b>> {
        let mut taken = Vec::new();
        self.open().retain_mut(|part| {
            if part.number() != number {
                return true;
            }
            taken.push(match part {
                Part::Received(field) => Message::of(field),
                Part::Inner(_, message) => std::mem::take(message),
                Part::New(_, whole) => Message::new_field(whole),
                Part::Taken(..) => return false,
            });
            // The place of the first one is kept for all of them.
            *part = Part::Taken(number, 0);
            taken.len() == 1
        });
        for part in self.open() {
            if let Part::Taken(other, count) = part
                && *other == number
            {
                *count = taken.len();
            }
        }
        taken
    }

    /// Puts messages to the place from which they were taken.
    pub(crate) fn put(&mut self, number: u64, messages: Vec<Message<'b>>) {
        let parts = self.open();
        let place = parts
            .iter()
            .position(|part| matches!(part, Part::Taken(other, _) if *other == number));
        let (at, count) = match place.map(|at| (at, parts.remove(at))) {
            Some((at, Part::Taken(_, count))) => (at, count),
            _ => (parts.len(), 0),
        };
        let is_changed = count != messages.len();
        parts.splice(
            at..at,
            messages
                .into_iter()
                .map(|message| Part::Inner(number, message)),
        );
        self.is_changed |= is_changed;
    }

    /// Replaces a `fixed64`, `sfixed64` or `double`.
    pub(crate) fn set_fixed64(&mut self, number: u64, bits: u64) {
        self.set(number, Some(fixed64_field(number, bits)));
    }

    /// Returns the same message as a new one, which is written even though nothing in it was changed.
    pub(crate) fn new_copy(&self) -> Self {
        let mut copy = self.clone();
        copy.open();
        copy.is_changed = true;
        copy
    }

    /// Calls `look` with each inner message with this number.
    pub(crate) fn map_inner<T>(
        &self,
        number: u64,
        mut look: impl FnMut(&Message<'b>) -> T,
    ) -> Vec<T> {
        match &self.parts {
            None => {
                let fields = Fields::whole(self.received)
                    .flatten()
                    .filter(|field| field.number == number);
                fields.map(|field| look(&Message::of(&field))).collect()
            }
            Some(parts) => {
                let seen = parts.iter().filter_map(|part| match part {
                    Part::Received(field) if field.number == number => {
                        Some(look(&Message::of(field)))
                    }
                    Part::Inner(other, message) if *other == number => Some(look(message)),
                    Part::New(other, whole) if *other == number => {
                        Some(look(&Message::new_field(whole)))
                    }
                    _ => None,
                });
                seen.collect()
            }
        }
    }

    /// Writes the content.
    pub(crate) fn write_content(&self, out: &mut Vec<u8>) {
        let Some(parts) = self.parts.as_ref().filter(|_| self.is_changed()) else {
            return out.extend_from_slice(self.received);
        };
        parts.iter().for_each(|part| part.write(out));
    }

    /// Writes the message as a field. Returns true if it was changed.
    pub(crate) fn write(&self, number: u64, out: &mut Vec<u8>) -> bool {
        let is_changed = self.is_changed();
        if is_changed {
            self.write_around(number, &[], out);
        } else {
            // A message that was created and never changed is not written: its field was missing.
            out.extend_from_slice(self.whole);
        }
        is_changed
    }

    /// Writes the message as a field, with `taken` in the place of the fields that [`Message::without`] has left out.
    pub(crate) fn write_around(&self, number: u64, taken: &[u8], out: &mut Vec<u8>) {
        let bytes = self.received.len() + taken.len();
        put_message(out, tag::delimited(number), bytes, |out| {
            let Some(parts) = &self.parts else {
                return out.extend_from_slice(self.received);
            };
            for part in parts {
                match part {
                    Part::Taken(..) => out.extend_from_slice(taken),
                    part => part.write(out),
                }
            }
        });
    }

    fn open(&mut self) -> &mut Vec<Part<'b>> {
        let received = self.received;
        self.parts.get_or_insert_with(|| {
            let mut parts = Vec::with_capacity(USUAL_FIELDS);
            for field in Fields::whole(received).flatten() {
                parts.push(Part::Received(field));
            }
            parts
        })
    }
}

/// Writes a string, bytes or message field.
pub(crate) fn put_delimited(out: &mut Vec<u8>, number: u64, content: &[u8]) {
    put_varint(out, tag::of(number, tag::LEN));
    put_varint(out, content.len() as u64);
    out.extend_from_slice(content);
}

/// Returns a field with a `KeyValue` message.
pub(crate) fn pair_field(number: u64, key: &str, value: &Value<'_>) -> Vec<u8> {
    let mut out = Vec::with_capacity(key.len() + value.usual_bytes() + 12);
    put_pair(&mut out, number, key, value);
    out
}

/// Writes a field with a `KeyValue` message.
pub(crate) fn put_pair(out: &mut Vec<u8>, number: u64, key: &str, value: &Value<'_>) {
    let bytes = key.len() + value.usual_bytes();
    put_message(out, tag::delimited(number), bytes, |out| {
        put_delimited(out, key_value::KEY, key.as_bytes());
        value.write_field(key_value::VALUE, out);
    });
}

fn read_pair(field: Field<'_>) -> Value<'_> {
    if let Field::Bytes(pair) = field {
        value_of(pair)
    } else {
        Value::Nil
    }
}
