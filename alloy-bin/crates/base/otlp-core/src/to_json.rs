//! Writes a message in the JSON form of OTLP.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value as Json};

use super::schema::{self, Kind, Message};
use alloy_formats::telemetry::OtlpBatch;
use alloy_formats::wire::{Field, Fields, packed_varints, unzigzag};

/// Returns the message as JSON on one line. As the specification requires, integers of 64 bits are strings, those of
/// 32 bits are numbers, IDs are hexadecimal, and enums are numbers.
pub fn otlp_to_json(batch: &OtlpBatch) -> String {
    object(schema::request(batch.signal), &batch.body).to_string()
}

fn object(message: &'static Message, bytes: &[u8]) -> Json {
    let mut members = Map::new();
    // Errors are impossible here: the message was checked when it was received.
    for (number, value) in Fields::of(bytes).flatten() {
        let Some(field) = message.field(number) else {
            continue;
        };
        let mut values = values(field.kind, value);
        let name = camel(field.name);
        if !field.is_repeated {
            members.extend(values.pop().map(|value| (name, value)));
        } else if let Json::Array(all) = members
            .entry(name)
            .or_insert_with(|| Json::Array(Vec::new()))
        {
            all.append(&mut values);
        }
    }
    Json::Object(members)
}

/// Returns the values of a field: one, or those of a packed list.
fn values(kind: Kind, value: Field<'_>) -> Vec<Json> {
    let fixed64 = |bits: u64| match kind {
        Kind::Double => double(f64::from_bits(bits)),
        Kind::Sfixed64 => (bits as i64).to_string().into(),
        _ => bits.to_string().into(),
    };
    let varint = |value: u64| match kind {
        Kind::Bool => (value != 0).into(),
        Kind::Int => (value as i64).to_string().into(),
        Kind::Uint => (value as u32).into(),
        Kind::Sint => unzigzag(value).into(),
        Kind::Enum(..) => (value as i32).into(),
        _ => value.to_string().into(),
    };
    match (kind, value) {
        (Kind::Message(inner), Field::Bytes(inside)) => vec![object(inner, inside)],
        (Kind::Text, Field::Bytes(text)) => vec![String::from_utf8_lossy(text).into()],
        (Kind::Bytes, Field::Bytes(bytes)) => vec![STANDARD.encode(bytes).into()],
        (Kind::Id, Field::Bytes(id)) => vec![hex::encode(id).into()],
        (Kind::Double | Kind::Fixed64 | Kind::Sfixed64, Field::Bytes(packed)) => packed
            .as_chunks::<8>()
            .0
            .iter()
            .map(|bytes| fixed64(u64::from_le_bytes(*bytes)))
            .collect(),
        (_, Field::Bytes(packed)) => packed_varints(packed).flatten().map(varint).collect(),
        (_, Field::Fixed64(bits)) => vec![fixed64(bits)],
        (_, Field::Varint(value)) => vec![varint(value)],
        (_, Field::Fixed32(value)) => vec![value.into()],
    }
}

fn double(value: f64) -> Json {
    let name = match value {
        _ if value.is_nan() => "NaN",
        f64::INFINITY => "Infinity",
        f64::NEG_INFINITY => "-Infinity",
        _ => return value.into(),
    };
    name.into()
}

/// Returns a name in lowerCamelCase.
fn camel(name: &str) -> String {
    let mut words = name.split('_');
    let mut camel = words.next().unwrap_or_default().to_owned();
    for word in words {
        let mut letters = word.chars();
        camel.extend(letters.next().map(|letter| letter.to_ascii_uppercase()));
        camel.push_str(letters.as_str());
    }
    camel
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{otlp_from_json, print_otlp};
    use alloy_formats::telemetry::Signal;

    #[test]
    fn what_is_written_is_read_again() {
        let check = |signal, text: &str| {
            let batch = otlp_from_json(signal, text.as_bytes(), 1 << 20).expect("valid");
            let written = otlp_to_json(&batch);
            assert_eq!(
                written.parse::<Json>().unwrap(),
                text.parse::<Json>().unwrap()
            );
            let again = otlp_from_json(signal, written.as_bytes(), 1 << 20).expect("valid");
            // The order of members has no meaning.
            let lines = |batch| {
                let printed = print_otlp(batch);
                let mut lines: Vec<String> = printed.lines().map(str::to_owned).collect();
                lines.sort();
                lines
            };
            assert_eq!(lines(&again), lines(&batch));
        };
        check(
            Signal::Traces,
            r#"{"resourceSpans":[{"resource":{"attributes":[{"key":"a","value":{"arrayValue":{"values":[{"intValue":"-5"},{"doubleValue":0.5}]}}}]},
               "scopeSpans":[{"spans":[{"traceId":"0102030405060708090a0b0c0d0e0f10","spanId":"0102030405060708","kind":2,
               "startTimeUnixNano":"1700000000000000001","events":[{"name":"x","droppedAttributesCount":1}],
               "droppedAttributesCount":2,"droppedEventsCount":3,"droppedLinksCount":4,"flags":257,"status":{"code":2,"message":"ä\n"}}]}]}]}"#,
        );
        check(
            Signal::Metrics,
            r#"{"resourceMetrics":[{"scopeMetrics":[{"metrics":[{"name":"m","histogram":{"aggregationTemporality":2,"dataPoints":[
               {"count":"3","sum":1.5,"bucketCounts":["1","2"],"explicitBounds":[0.25]}]}},
               {"name":"g","gauge":{"dataPoints":[{"asDouble":"NaN"},{"asInt":"7","flags":1}]}},
               {"name":"e","exponentialHistogram":{"dataPoints":[{"scale":-1,"positive":{"offset":2,"bucketCounts":["1","2"]}}]}}]}]}]}"#,
        );
        check(
            Signal::Logs,
            r#"{"resourceLogs":[{"scopeLogs":[{"logRecords":[{"severityNumber":9,"flags":1,"droppedAttributesCount":4294967295,"body":{"bytesValue":"AQI="}}]}]}]}"#,
        );
    }
}
