//! Reads and writes the fields that paths name.

use std::borrow::Cow;

use alloy_formats::proto::otlp::metric;
use alloy_formats::proto::otlp::number_point::{AS_DOUBLE, AS_INT};
use alloy_formats::protobuf::tag;
use alloy_formats::wire::unzigzag;
use alloy_formats::{put_varint, zigzag};

use crate::context::{Point, Scene};
use crate::fields::{
    delimited, fixed_list, fixed64_field, id_field, integer, messages, read_any, read_bytes,
    read_double, read_integer, read_text, text_field, varint_field, varint_list,
};
use crate::message::{Message, Read};
use crate::metric::{data_field, type_of};
use crate::paths::{Kind, Leaf, Number};
use crate::problem::Fault;
use crate::time::Time;
use crate::trace_state;
use crate::value::Value;

/// A field of one of the messages that a statement can reach.
#[derive(Debug, Clone)]
pub(crate) struct Access {
    /// The index in [`Scene::places`].
    pub(crate) place: usize,
    pub(crate) leaf: Leaf,
}

/// A key in square brackets.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Key<'b> {
    Text(Cow<'b, str>),
    Index(i64),
}

const SPAN_KINDS: [&str; 6] = [
    "Unspecified",
    "Internal",
    "Server",
    "Client",
    "Producer",
    "Consumer",
];

impl Access {
    /// Returns the number of the field, or `None` if the kind of data point has no such field.
    fn number(&self, point: Point) -> Option<u64> {
        match self.leaf.number {
            Number::One(number) => Some(number),
            Number::PerPoint(numbers) => {
                Some(numbers[point as usize]).filter(|number| *number != 0)
            }
        }
    }

    /// Returns the value. Without keys it is the value of the whole field.
    pub(crate) fn get<'b>(
        &self,
        scene: &Scene<'_, 'b>,
        keys: &[Key<'b>],
    ) -> Result<Value<'b>, Fault> {
        if self.leaf.kind == Kind::Cache {
            let Some((first, rest)) = keys.split_first() else {
                return Ok(Value::Map(scene.cache.clone()));
            };
            let found = scene.cache.get(text_key(first)?);
            return found.map_or(Ok(Value::Nil), |value| Ok(index(value, rest)?.clone()));
        }
        let Some(number) = self.number(scene.point) else {
            return Ok(Value::Nil);
        };
        let place = &*scene.places[self.place];
        match self.leaf.inner {
            Some(inner) => place.look(inner, |message| self.read(message, number, keys)),
            None => self.read(place, number, keys),
        }
    }

    fn read<'b>(
        &self,
        message: &Message<'b>,
        number: u64,
        keys: &[Key<'b>],
    ) -> Result<Value<'b>, Fault> {
        if let (Kind::Map, Some((first, rest))) = (self.leaf.kind, keys.split_first()) {
            let Some(value) = message.entry(number, text_key(first)?) else {
                return Ok(Value::Nil);
            };
            return if rest.is_empty() {
                Ok(value)
            } else {
                Ok(index(&value, rest)?.clone())
            };
        }
        if let (Kind::TraceState, Some((first, _))) = (self.leaf.kind, keys.split_first()) {
            let state = message.read(number, read_text).unwrap_or(Value::text(""));
            let Value::Text(state) = state else {
                return Ok(Value::Nil);
            };
            return Ok(Value::text(
                trace_state::get(&state, text_key(first)?).to_owned(),
            ));
        }
        let whole = self.read_whole(message, number);
        if keys.is_empty() {
            Ok(whole)
        } else {
            Ok(index(&whole, keys)?.clone())
        }
    }

    fn read_whole<'b>(&self, message: &Message<'b>, number: u64) -> Value<'b> {
        let read = |read: Read, missing: Value<'b>| message.read(number, read).unwrap_or(missing);
        match self.leaf.kind {
            Kind::Text | Kind::TraceState => read(read_text, Value::text("")),
            Kind::Varint | Kind::Fixed32 | Kind::Fixed64 => read(read_integer, Value::Int(0)),
            Kind::Sint => read(
                |field| Value::Int(unzigzag(integer(field) as u64)),
                Value::Int(0),
            ),
            Kind::Time => read(
                |field| Value::Time(Time::from_nanos(integer(field))),
                Value::Time(Time::from_nanos(0)),
            ),
            Kind::Double | Kind::DoublePoint => read(read_double, Value::Double(0.0)),
            Kind::IntPoint => read(read_integer, Value::Int(0)),
            Kind::Map => Value::Map(message.entries(number)),
            Kind::Any => read(read_any, Value::Nil),
            Kind::AnyText => Value::text(read(read_any, Value::Nil).stored_text().into_owned()),
            Kind::Id(length) => match read(read_bytes, Value::Nil) {
                Value::Bytes(id) if id.len() == length => Value::Id(id),
                _ => Value::Id(vec![0; length].into()),
            },
            Kind::HexId(length) => match read(read_bytes, Value::Nil) {
                Value::Bytes(id) if id.len() == length => Value::text(hex::encode(&id)),
                _ => Value::text("0".repeat(length * 2)),
            },
            Kind::NameOfSpan | Kind::OldNameOfSpan => {
                let Value::Int(kind) = read(read_integer, Value::Int(0)) else {
                    return Value::Nil;
                };
                let name = usize::try_from(kind)
                    .ok()
                    .and_then(|kind| SPAN_KINDS.get(kind))
                    .unwrap_or(&"");
                let is_old = self.leaf.kind == Kind::OldNameOfSpan && !name.is_empty();
                if is_old {
                    Value::text(old_span_kind(name))
                } else {
                    Value::text(*name)
                }
            }
            Kind::Fixed64List | Kind::VarintList | Kind::DoubleList => {
                let numbers: Read = match self.leaf.kind {
                    Kind::Fixed64List => |field| fixed_list(field, |bits| Value::Int(bits as i64)),
                    Kind::DoubleList => {
                        |field| fixed_list(field, |bits| Value::Double(f64::from_bits(bits)))
                    }
                    _ => varint_list,
                };
                let lists = message.read_all(number, numbers).into_iter();
                Value::List(
                    lists
                        .flat_map(|list| {
                            if let Value::List(list) = list {
                                list
                            } else {
                                vec![]
                            }
                        })
                        .collect(),
                )
            }
            Kind::Messages(name) => messages(message, number, name),
            Kind::MetricType => Value::Int(type_of(message)),
            Kind::Temporality | Kind::Monotonic | Kind::DataPoints => {
                let data = data_field(message);
                let Some(data) = data.filter(|data| self.leaf.kind.is_in(*data)) else {
                    return Value::Nil;
                };
                message.look(data, |data| match self.leaf.kind {
                    Kind::Temporality => data.read(number, read_integer).unwrap_or(Value::Int(0)),
                    Kind::Monotonic => data
                        .read(number, |field| Value::Bool(integer(field) != 0))
                        .unwrap_or(Value::Bool(false)),
                    _ => messages(data, number, "data points"),
                })
            }
            Kind::Cache => Value::Nil,
        }
    }

    /// Sets the value. With keys, only a part of the field is set.
    pub(crate) fn set<'b>(
        &self,
        scene: &mut Scene<'_, 'b>,
        keys: &[Key<'b>],
        value: Value<'b>,
    ) -> Result<(), Fault> {
        if self.leaf.kind == Kind::Cache {
            match (keys.split_first(), value) {
                (None, Value::Map(map)) => scene.cache = map,
                (None, other) => return Err(expected("a map", &other)),
                (Some((first, rest)), value) => {
                    set_part(scene.cache.at(text_key(first)?), rest, value)?
                }
            }
            return Ok(());
        }
        let point = scene.point;
        let place = &mut *scene.places[self.place];
        let Some(number) = self.number(point) else {
            // A kind of data point without a count or a sum is left as it is.
            return match self.leaf.kind {
                Kind::Map | Kind::Fixed64 | Kind::Time | Kind::Double | Kind::Varint => Ok(()),
                _ => Err(format!("this kind of data point has no field {}", self.leaf.name).into()),
            };
        };
        if let Kind::MetricType | Kind::Temporality | Kind::Monotonic | Kind::DataPoints =
            self.leaf.kind
        {
            return self.set_in_data(place, number, value);
        }
        let message = match self.leaf.inner {
            Some(inner) => place.inner(inner),
            None => place,
        };
        if let Kind::Map | Kind::Any = self.leaf.kind {
            value.check()?;
        }
        match (self.leaf.kind, keys.split_first()) {
            (Kind::Map, None) => match value {
                Value::Map(map) => message.set_entries(number, &map),
                Value::Nil => message.set_entries(number, &crate::map::Map::default()),
                other => return Err(expected("a map", &other)),
            },
            (Kind::Map, Some((first, []))) => {
                message.set_entry(number, text_key(first)?, Some(&value))
            }
            (Kind::Map, Some((first, rest))) => {
                let key = text_key(first)?;
                let mut whole = message.entry(number, key).unwrap_or_default();
                set_part(&mut whole, rest, value)?;
                whole.check()?;
                message.set_entry(number, key, Some(&whole));
            }
            (Kind::TraceState, Some((first, _))) => {
                let Value::Text(new) = &value else {
                    return Err(expected("a string", &value));
                };
                let state = message.read(number, read_text).unwrap_or(Value::text(""));
                let Value::Text(state) = state else {
                    return Ok(());
                };
                let changed = trace_state::with(&state, text_key(first)?, new);
                message.set(number, text_field(number, &changed));
            }
            (Kind::IntPoint | Kind::DoublePoint, _) => {
                let field = self.field(number, value)?;
                message.set(
                    if number == AS_DOUBLE {
                        AS_INT
                    } else {
                        AS_DOUBLE
                    },
                    None,
                );
                message.set(number, field);
            }
            (Kind::Messages(name), _) => {
                let all = match value {
                    Value::Messages(other, all) if other == name => all,
                    Value::Nil => Vec::new(),
                    other => return Err(expected(name, &other)),
                };
                message.set_all(
                    number,
                    all.iter()
                        .map(|content| delimited(number, content))
                        .collect(),
                );
            }
            (_, None) => {
                let field = self.field(number, value)?;
                message.set(number, field);
            }
            (_, Some(_)) => {
                let mut whole = self.read_whole(message, number);
                set_part(&mut whole, keys, value)?;
                let field = self.field(number, whole)?;
                message.set(number, field);
            }
        }
        Ok(())
    }

    /// Multiplies the members of a list of doubles.
    pub(crate) fn scale_list(&self, message: &mut Message<'_>, factor: f64) {
        let Some(number) = self.number(Point::Histogram) else {
            return;
        };
        let Value::List(mut list) = self.read_whole(message, number) else {
            return;
        };
        for member in &mut list {
            if let Value::Double(value) = member {
                *value *= factor;
            }
        }
        if let Ok(field) = self.field(number, Value::List(list)) {
            message.set(number, field);
        }
    }

    /// Removes an attribute. Returns false if the field has no attributes.
    pub(crate) fn remove(&self, scene: &mut Scene<'_, '_>, key: &str) -> bool {
        let (Kind::Map, Some(number)) = (self.leaf.kind, self.number(scene.point)) else {
            return false;
        };
        let place = &mut *scene.places[self.place];
        let is_there = match self.leaf.inner {
            Some(inner) => place.look(inner, |message| message.entry(number, key).is_some()),
            None => place.entry(number, key).is_some(),
        };
        match self.leaf.inner {
            _ if !is_there => {}
            Some(inner) => place.inner(inner).set_entry(number, key, None),
            None => place.set_entry(number, key, None),
        }
        true
    }

    /// Sets a field of the message with a metric's data.
    fn set_in_data<'b>(
        &self,
        metric: &mut Message<'b>,
        number: u64,
        value: Value<'b>,
    ) -> Result<(), Fault> {
        let data = data_field(metric).filter(|data| self.leaf.kind.is_in(*data));
        match (self.leaf.kind, value) {
            (Kind::Temporality, Value::Int(value)) => {
                if let Some(data) = data {
                    metric
                        .inner(data)
                        .set(number, varint_field(number, value as u32 as u64));
                }
            }
            (Kind::Monotonic, Value::Bool(value)) => {
                if let Some(data) = data {
                    metric
                        .inner(data)
                        .set(number, varint_field(number, value.into()));
                }
            }
            (Kind::DataPoints, Value::Messages("data points", all)) => {
                if let Some(data) = data {
                    let all = all
                        .iter()
                        .map(|content| delimited(number, content))
                        .collect();
                    metric.inner(data).set_all(number, all);
                }
            }
            // As in the Collector, the type is changed by functions such as convert_sum_to_gauge.
            (Kind::MetricType, _) => {}
            (Kind::Temporality, other) => return Err(expected("an int", &other)),
            (Kind::Monotonic, other) => return Err(expected("a bool", &other)),
            (_, other) => return Err(expected("data points", &other)),
        }
        Ok(())
    }

    /// Returns the field with its tag, or `None` if the value is the default, which is not written.
    fn field(&self, number: u64, value: Value<'_>) -> Result<Option<Vec<u8>>, Fault> {
        let default = matches!(value, Value::Int(0)) && self.leaf.kind != Kind::IntPoint;
        Ok(match (self.leaf.kind, value) {
            (Kind::Text | Kind::TraceState, Value::Text(text)) => text_field(number, &text),
            (
                Kind::Varint | Kind::Fixed32 | Kind::Fixed64 | Kind::Sint | Kind::IntPoint,
                Value::Int(_),
            ) if default => None,
            (Kind::Varint, Value::Int(value)) => varint_field(number, (value as u32).into()),
            (Kind::Sint, Value::Int(value)) => varint_field(number, zigzag((value as i32).into())),
            (Kind::Fixed32, Value::Int(value)) => {
                let value = u32::try_from(value)
                    .map_err(|_| format!("{value} does not fit into 32 bits"))?;
                let mut out = Vec::with_capacity(6);
                put_varint(&mut out, tag::of(number, tag::I32));
                out.extend(value.to_le_bytes());
                Some(out)
            }
            (Kind::Fixed64 | Kind::IntPoint, Value::Int(value)) => {
                Some(fixed64_field(number, value as u64))
            }
            (Kind::Time, Value::Time(time)) => {
                (time.nanos() != 0).then(|| fixed64_field(number, time.nanos() as u64))
            }
            (Kind::Double | Kind::DoublePoint, Value::Double(value)) => {
                Some(fixed64_field(number, value.to_bits()))
            }
            (Kind::Any | Kind::AnyText, Value::Nil) => None,
            (Kind::Any | Kind::AnyText, value) => {
                if !matches!(
                    (self.leaf.kind, &value),
                    (Kind::Any, _) | (_, Value::Text(_))
                ) {
                    return Err(expected("a string", &value));
                }
                let mut field = Vec::with_capacity(value.usual_bytes() + 4);
                value.write_field(number, &mut field);
                Some(field)
            }
            (Kind::Id(length), Value::Id(id)) if id.len() == length => id_field(number, &id),
            (Kind::HexId(length), Value::Text(digits)) => {
                let id = hex::decode(&*digits).ok().filter(|id| id.len() == length);
                id_field(
                    number,
                    &id.ok_or_else(|| {
                        format!("{digits:?} has not {} hexadecimal digits", length * 2)
                    })?,
                )
            }
            (Kind::NameOfSpan | Kind::OldNameOfSpan, Value::Text(name)) => {
                let is_old = self.leaf.kind == Kind::OldNameOfSpan;
                let known = |kind: &&str| {
                    if is_old {
                        old_span_kind(kind) == name
                    } else {
                        **kind == name
                    }
                };
                let kind = SPAN_KINDS.iter().position(known);
                varint_field(
                    number,
                    kind.ok_or_else(|| format!("{name:?} is no span kind"))? as u64,
                )
            }
            (Kind::Fixed64List | Kind::VarintList | Kind::DoubleList, Value::Nil) => None,
            (Kind::Fixed64List | Kind::VarintList | Kind::DoubleList, Value::List(members)) => {
                let mut packed = Vec::new();
                for member in members {
                    match (self.leaf.kind, member) {
                        (Kind::Fixed64List, Value::Int(value)) => {
                            packed.extend(value.to_le_bytes())
                        }
                        (Kind::VarintList, Value::Int(value)) => {
                            put_varint(&mut packed, value as u64)
                        }
                        (Kind::DoubleList, Value::Double(value)) => {
                            packed.extend(value.to_le_bytes())
                        }
                        (Kind::DoubleList, other) => return Err(expected("a double", &other)),
                        (_, other) => return Err(expected("an int", &other)),
                    }
                }
                (!packed.is_empty()).then(|| delimited(number, &packed))
            }
            (kind, other) => return Err(expected(kind.wants(), &other)),
        })
    }
}

impl Kind {
    /// Returns the type of value that the field takes, as errors name it.
    fn wants(self) -> &'static str {
        match self {
            Kind::Text | Kind::TraceState | Kind::AnyText | Kind::HexId(_) => "a string",
            Kind::NameOfSpan | Kind::OldNameOfSpan => "a string",
            Kind::Monotonic => "a bool",
            Kind::Time => "a time",
            Kind::Double | Kind::DoublePoint => "a double",
            Kind::Map | Kind::Cache => "a map",
            Kind::Id(_) => "an ID",
            Kind::Fixed64List | Kind::VarintList | Kind::DoubleList => "a list",
            Kind::Any => "a value",
            Kind::Messages(name) => name,
            Kind::DataPoints => "data points",
            _ => "an int",
        }
    }

    /// True if a metric with its data in this field has the field of this kind.
    fn is_in(self, data: u64) -> bool {
        match self {
            Kind::Temporality => {
                matches!(
                    data,
                    metric::SUM | metric::HISTOGRAM | metric::EXPONENTIAL_HISTOGRAM
                )
            }
            Kind::Monotonic => data == metric::SUM,
            _ => true,
        }
    }
}

/// Returns the error for a value of another type.
pub(crate) fn expected(what: &str, got: &Value<'_>) -> Fault {
    format!("expected {what}, got {}", got.kind()).into()
}

fn text_key<'k>(key: &'k Key<'_>) -> Result<&'k str, Fault> {
    match key {
        Key::Text(text) => Ok(text),
        Key::Index(index) => Err(format!("a map has strings as keys, not {index}").into()),
    }
}

/// Follows keys into a value. A missing key of a map is no value.
pub(crate) fn index<'v, 'b>(
    value: &'v Value<'b>,
    keys: &[Key<'_>],
) -> Result<&'v Value<'b>, Fault> {
    let mut value = value;
    for key in keys {
        value = match (value, key) {
            (Value::Map(map), key) => match map.get(text_key(key)?) {
                Some(value) => value,
                None => return Ok(&Value::Nil),
            },
            (Value::List(list), Key::Index(at)) => {
                let member = usize::try_from(*at).ok().and_then(|at| list.get(at));
                member.ok_or_else(|| format!("index {at} is out of bounds"))?
            }
            (other, _) => {
                return Err(format!("{} cannot be indexed like this", other.kind()).into());
            }
        };
    }
    Ok(value)
}

/// The largest index at which a list is created.
const NEW_LIST_MAX: i64 = 1000;

/// Sets the part of a value to which the keys lead. Missing maps and lists on the way are created.
fn set_part<'b>(whole: &mut Value<'b>, keys: &[Key<'b>], value: Value<'b>) -> Result<(), Fault> {
    let mut part = whole;
    for key in keys {
        if matches!(part, Value::Nil) {
            *part = match key {
                Key::Text(_) => Value::Map(crate::map::Map::default()),
                Key::Index(at @ 0..=NEW_LIST_MAX) => {
                    Value::List(vec![Value::Nil; *at as usize + 1])
                }
                Key::Index(at) => return Err(format!("index {at} is out of bounds").into()),
            };
        }
        part = match (part, key) {
            (Value::Map(map), key) => map.at(text_key(key)?),
            (Value::List(list), Key::Index(at)) => {
                let member = usize::try_from(*at).ok().and_then(|at| list.get_mut(at));
                member.ok_or_else(|| format!("index {at} is out of bounds"))?
            }
            (other, _) => {
                return Err(format!("{} cannot be indexed like this", other.kind()).into());
            }
        };
    }
    *part = value;
    Ok(())
}

fn old_span_kind(name: &str) -> String {
    format!("SPAN_KIND_{}", name.to_ascii_uppercase())
}
