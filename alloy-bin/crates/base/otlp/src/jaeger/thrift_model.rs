//! Makes spans of values in Thrift.
//!
//! Source: `jaeger.thrift` and `agent.thrift` of <https://github.com/jaegertracing/jaeger-idl>.

use super::JaegerError;
use super::model::{Batch, Process, Reference, Span, Tag, TagValue};
use super::thrift::{Reader, ThriftProtocol, VALUES_MAX, Value};
use alloy_formats::utf8;

type Result<T> = std::result::Result<T, JaegerError>;

/// Reads a batch in the encoding binary.
pub(super) fn read_batch(message: &[u8], values_max: usize) -> Result<Batch> {
    let mut reader = Reader::new(ThriftProtocol::Binary, message, values_max);
    batch(&reader.fields()?)
}

/// Reads the argument of a call of `emitBatch`.
pub(super) fn read_call(packet: &[u8], protocol: ThriftProtocol) -> Result<Batch> {
    let mut reader = Reader::new(protocol, packet, VALUES_MAX);
    if reader.call()? != "emitBatch" {
        return Err(JaegerError::Thrift("the method is not emitBatch"));
    }
    let arguments = reader.fields()?;
    batch(field(&arguments, 1).ok_or(JaegerError::Thrift("there is no batch"))?)
}

fn field(of: &Value, number: i16) -> Option<&Value> {
    let Value::Struct(fields) = of else {
        return None;
    };
    fields
        .iter()
        .find(|(known, _)| *known == number)
        .map(|(_, value)| value)
}

fn list(of: &Value, number: i16) -> &[Value] {
    match field(of, number) {
        Some(Value::List(members)) => members,
        _ => &[],
    }
}

fn int(of: &Value, number: i16) -> i64 {
    if let Some(Value::Int(value)) = field(of, number) {
        *value
    } else {
        0
    }
}

fn text(of: &Value, number: i16) -> String {
    match field(of, number) {
        Some(Value::Bytes(bytes)) => utf8::lossy(bytes).into_owned(),
        _ => String::new(),
    }
}

fn batch(value: &Value) -> Result<Batch> {
    if field(value, 2).is_none() {
        return Err(JaegerError::Thrift("there are no spans"));
    }
    let process = field(value, 1).map(|process| Process {
        service: text(process, 1),
        tags: tags(process, 2),
    });
    let spans: Result<Vec<Span>> = list(value, 2)
        .iter()
        .map(|value| span(value).identified())
        .collect();
    Ok(Batch {
        process: process.unwrap_or_default(),
        spans: spans?,
    })
}

fn trace(low: i64, high: i64) -> [u8; 16] {
    (u128::from(high as u64) << 64 | u128::from(low as u64)).to_be_bytes()
}

/// Converts microseconds.
fn time_ns(time_us: i64) -> u64 {
    u64::try_from(time_us)
        .unwrap_or_default()
        .saturating_mul(1000)
}

fn span(value: &Value) -> Span {
    let reference = |value: &Value| Reference {
        follows: int(value, 1) == 1,
        trace: trace(int(value, 2), int(value, 3)),
        span: int(value, 4) as u64,
    };
    Span {
        trace: trace(int(value, 1), int(value, 2)),
        id: int(value, 3) as u64,
        parent: int(value, 4) as u64,
        name: text(value, 5),
        references: list(value, 6).iter().map(reference).collect(),
        flags: int(value, 7) as u32,
        start_ns: time_ns(int(value, 8)),
        duration_ns: time_ns(int(value, 9)),
        tags: tags(value, 10),
        logs: list(value, 11)
            .iter()
            .map(|log| (time_ns(int(log, 1)), tags(log, 2)))
            .collect(),
        process: None,
    }
}

fn tags(of: &Value, number: i16) -> Vec<Tag> {
    list(of, number).iter().map(tag).collect()
}

fn tag(value: &Value) -> Tag {
    let of_kind = match int(value, 2) {
        1 => TagValue::Double(if let Some(Value::Double(value)) = field(value, 4) {
            *value
        } else {
            0.0
        }),
        2 => TagValue::Bool(field(value, 5) == Some(&Value::Bool(true))),
        3 => TagValue::Int(int(value, 6)),
        4 => TagValue::Bytes(match field(value, 7) {
            Some(Value::Bytes(bytes)) => bytes.clone(),
            _ => Vec::new(),
        }),
        _ => TagValue::Text(text(value, 3)),
    };
    (text(value, 1), of_kind)
}
