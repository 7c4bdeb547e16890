//! Reads and writes the fields of messages by their types in protobuf. Functions that return an `Option` leave
//! out default values.

use alloy_formats::protobuf::tag;
use alloy_formats::put_varint;
use alloy_formats::utf8;
use alloy_formats::wire::{Field, packed_varints};

use crate::message::{Message, put_delimited};
use crate::value::Value;

pub(crate) fn delimited(number: u64, content: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(content.len() + 6);
    put_delimited(&mut out, number, content);
    out
}

pub(crate) fn text_field(number: u64, text: &str) -> Option<Vec<u8>> {
    (!text.is_empty()).then(|| delimited(number, text.as_bytes()))
}

pub(crate) fn id_field(number: u64, id: &[u8]) -> Option<Vec<u8>> {
    id.iter()
        .any(|byte| *byte != 0)
        .then(|| delimited(number, id))
}

pub(crate) fn varint_field(number: u64, value: u64) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(4);
    put_varint(&mut out, tag::of(number, tag::VARINT));
    put_varint(&mut out, value);
    (value != 0).then_some(out)
}

pub(crate) fn fixed64_field(number: u64, bits: u64) -> Vec<u8> {
    let mut out = Vec::with_capacity(10);
    put_varint(&mut out, tag::of(number, tag::I64));
    out.extend(bits.to_le_bytes());
    out
}

pub(crate) fn messages<'b>(message: &Message<'b>, number: u64, name: &'static str) -> Value<'b> {
    let all = message.read_all(number, read_bytes).into_iter();
    Value::Messages(
        name,
        all.filter_map(|one| {
            if let Value::Bytes(one) = one {
                Some(one)
            } else {
                None
            }
        })
        .collect(),
    )
}

pub(crate) fn integer(field: Field<'_>) -> i64 {
    match field {
        Field::Varint(value) | Field::Fixed64(value) => value as i64,
        Field::Fixed32(value) => value.into(),
        Field::Bytes(_) => 0,
    }
}

pub(crate) fn read_integer(field: Field<'_>) -> Value<'_> {
    Value::Int(integer(field))
}

pub(crate) fn read_double(field: Field<'_>) -> Value<'_> {
    if let Field::Fixed64(bits) = field {
        Value::Double(f64::from_bits(bits))
    } else {
        Value::Nil
    }
}

pub(crate) fn read_bytes(field: Field<'_>) -> Value<'_> {
    if let Field::Bytes(bytes) = field {
        Value::Bytes(bytes.into())
    } else {
        Value::Nil
    }
}

pub(crate) fn read_text(field: Field<'_>) -> Value<'_> {
    if let Field::Bytes(text) = field {
        Value::text(utf8::checked(text).unwrap_or_default())
    } else {
        Value::Nil
    }
}

pub(crate) fn read_any(field: Field<'_>) -> Value<'_> {
    if let Field::Bytes(any) = field {
        Value::read(any)
    } else {
        Value::Nil
    }
}

pub(crate) fn fixed_list(field: Field<'_>, value: fn(u64) -> Value<'static>) -> Value<'_> {
    match field {
        Field::Fixed64(bits) => Value::List(vec![value(bits)]),
        Field::Bytes(packed) => {
            let numbers = packed.as_chunks().0.iter().copied().map(u64::from_le_bytes);
            Value::List(numbers.map(value).collect())
        }
        _ => Value::Nil,
    }
}

pub(crate) fn varint_list(field: Field<'_>) -> Value<'_> {
    match field {
        Field::Varint(value) => Value::List(vec![Value::Int(value as i64)]),
        Field::Bytes(packed) => Value::List(
            packed_varints(packed)
                .flatten()
                .map(|value| Value::Int(value as i64))
                .collect(),
        ),
        _ => Value::Nil,
    }
}
