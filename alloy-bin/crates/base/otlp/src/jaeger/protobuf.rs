//! Reads `jaeger.api_v2.PostSpansRequest`.
//!
//! Source: `model.proto` and `collector.proto` of <https://github.com/jaegertracing/jaeger-idl>.

use super::JaegerError;
use super::model::{Batch, Process, Reference, Span, Tag, TagValue};
use alloy_formats::wire::{Fault, Field, Fields};

type Result<'b, T> = std::result::Result<T, Fault<'b>>;

pub(super) fn read(message: &[u8]) -> std::result::Result<Batch, JaegerError> {
    let mut batch = Batch::default();
    let mut nameless = None;
    let result = each(message, |number, field| {
        if number == 1 {
            return each(field.bytes()?, |number, field| {
                match number {
                    // After the first fault, no more memory is used.
                    1 if nameless.is_none() => match span(field.bytes()?)?.identified() {
                        Ok(span) => batch.spans.push(span),
                        Err(error) => nameless = Some(error),
                    },
                    2 => batch.process = process(field.bytes()?)?,
                    _ => {}
                }
                Ok(())
            });
        }
        Ok(())
    });
    result.map_err(|(_, expected)| JaegerError::Protobuf(expected))?;
    nameless.map_or(Ok(batch), Err)
}

/// Calls `read` for each field.
fn each<'b>(message: &'b [u8], mut read: impl FnMut(u64, Field<'b>) -> Result<'b, ()>) -> Result<'b, ()> {
    for field in Fields::of(message) {
        let (number, field) = field?;
        read(number, field)?;
    }
    Ok(())
}

fn span(message: &[u8]) -> Result<'_, Span> {
    let mut span = Span::default();
    each(message, |number, field| {
        match number {
            1 => span.trace = id(field.bytes()?),
            2 => span.id = u64::from_be_bytes(id(field.bytes()?)),
            3 => span.name = field.text()?.to_owned(),
            4 => span.references.push(reference(field.bytes()?)?),
            5 => span.flags = field.integer()? as u32,
            6 => span.start_ns = time(field.bytes()?)?,
            7 => span.duration_ns = time(field.bytes()?)?,
            8 => span.tags.push(tag(field.bytes()?)?),
            9 => span.logs.push(log(field.bytes()?)?),
            10 => span.process = Some(process(field.bytes()?)?),
            _ => {}
        }
        Ok(())
    })?;
    Ok(span)
}

/// Returns an ID with its whole length. A shorter one has leading zeros.
fn id<const N: usize>(bytes: &[u8]) -> [u8; N] {
    let mut id = [0; N];
    let bytes = &bytes[bytes.len().saturating_sub(N)..];
    id[N - bytes.len()..].copy_from_slice(bytes);
    id
}

fn reference(message: &[u8]) -> Result<'_, Reference> {
    let mut reference = Reference::default();
    each(message, |number, field| {
        match number {
            1 => reference.trace = id(field.bytes()?),
            2 => reference.span = u64::from_be_bytes(id(field.bytes()?)),
            3 => reference.follows = field.integer()? == 1,
            _ => {}
        }
        Ok(())
    })?;
    Ok(reference)
}

/// Reads a `Timestamp` or a `Duration`: seconds and nanoseconds.
fn time(message: &[u8]) -> Result<'_, u64> {
    let mut time_ns = 0_u64;
    each(message, |number, field| {
        match number {
            1 => time_ns = time_ns.saturating_add(field.integer()?.saturating_mul(1_000_000_000)),
            2 => time_ns = time_ns.saturating_add(field.integer()?),
            _ => {}
        }
        Ok(())
    })?;
    Ok(time_ns)
}

fn process(message: &[u8]) -> Result<'_, Process> {
    let mut process = Process::default();
    each(message, |number, field| {
        match number {
            1 => process.service = field.text()?.to_owned(),
            2 => process.tags.push(tag(field.bytes()?)?),
            _ => {}
        }
        Ok(())
    })?;
    Ok(process)
}

fn log(message: &[u8]) -> Result<'_, (u64, Vec<Tag>)> {
    let (mut time_ns, mut fields) = (0, Vec::new());
    each(message, |number, field| {
        match number {
            1 => time_ns = time(field.bytes()?)?,
            2 => fields.push(tag(field.bytes()?)?),
            _ => {}
        }
        Ok(())
    })?;
    Ok((time_ns, fields))
}

/// Reads a `KeyValue`. The field `v_type` says which of the others counts.
fn tag(message: &[u8]) -> Result<'_, Tag> {
    let (mut name, mut kind) = (String::new(), 0);
    let (mut text, mut number_value, mut double, mut bytes) = (String::new(), 0, 0.0, Vec::new());
    let mut truth = false;
    each(message, |number, field| {
        match number {
            1 => name = field.text()?.to_owned(),
            2 => kind = field.integer()?,
            3 => text = field.text()?.to_owned(),
            4 => truth = field.integer()? != 0,
            5 => number_value = field.integer()? as i64,
            6 => double = field.double()?,
            7 => bytes = field.bytes()?.to_vec(),
            _ => {}
        }
        Ok(())
    })?;
    let value = match kind {
        1 => TagValue::Bool(truth),
        2 => TagValue::Int(number_value),
        3 => TagValue::Double(double),
        4 => TagValue::Bytes(bytes),
        _ => TagValue::Text(text),
    };
    Ok((name, value))
}
