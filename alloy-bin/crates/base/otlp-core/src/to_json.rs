//! Writes a message in the JSON form of OTLP.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::schema::{self, Kind, Message};
use super::value::{append, fields, text};
use alloy_formats::telemetry::OtlpBatch;
use alloy_formats::wire::{Field, packed_varints, unzigzag};

/// Returns the message as JSON on one line, with members in the order of their names. As the specification requires,
/// integers of 64 bits are strings, those of 32 bits are numbers, IDs are hexadecimal, and enums are numbers.
pub fn otlp_to_json(batch: &OtlpBatch) -> String {
    let mut writer = Writer {
        json: Vec::with_capacity(batch.body.len() * 3),
        members: Vec::new(),
    };
    writer.object(schema::request(batch.signal), &batch.body);
    writer.json.pop();
    String::from_utf8(writer.json).expect("JSON is text")
}

/// Writes each value with a comma behind it. The end of a list or an object replaces the last one.
struct Writer<'b> {
    json: Vec<u8>,
    /// The fields of the messages that are being written, from the outermost message on.
    members: Vec<(&'static schema::Field, Field<'b>)>,
}

impl<'b> Writer<'b> {
    fn object(&mut self, message: &'static Message, bytes: &'b [u8]) {
        let begin = self.members.len();
        for (number, value) in fields(bytes) {
            if let Some(field) = message.field(number) {
                self.members.push((field, value));
            }
        }
        self.members[begin..].sort_by_key(|(field, _)| message.ranks[field.number as usize]);
        self.json.push(b'{');
        let (mut first, end) = (begin, self.members.len());
        while first < end {
            let field = self.members[first].0;
            let same = self.members[first..].iter();
            let next = first
                + same
                    .take_while(|(other, _)| other.number == field.number)
                    .count();
            self.json.push(b'"');
            self.json.extend_from_slice(field.json_name());
            self.json.extend_from_slice(b"\":");
            if field.is_repeated {
                self.json.push(b'[');
                (first..next).for_each(|at| self.values(field.kind, self.members[at].1));
                self.close(b']');
            } else {
                // In protobuf the last one is the valid one.
                self.values(field.kind, self.members[next - 1].1);
            }
            first = next;
        }
        self.members.truncate(begin);
        self.close(b'}');
    }

    fn close(&mut self, bracket: u8) {
        self.json.pop_if(|last| *last == b',');
        self.json.extend([bracket, b',']);
    }

    /// Writes the values of a field: one, or those of a packed list.
    fn values(&mut self, kind: Kind, value: Field<'b>) {
        match (kind, value) {
            (Kind::Message(inner), Field::Bytes(inside)) => self.object(inner, inside),
            (Kind::Text, Field::Bytes(bytes)) => self.plain(text(bytes)),
            (Kind::Bytes, Field::Bytes(bytes)) => self.plain(&*STANDARD.encode(bytes)),
            (Kind::Id, Field::Bytes(id)) => self.quoted(|json| {
                let begin = json.len();
                json.resize(begin + 2 * id.len(), 0);
                hex::encode_to_slice(id, &mut json[begin..]).expect("each byte has two digits");
            }),
            (Kind::Double | Kind::Fixed64 | Kind::Sfixed64, Field::Bytes(packed)) => {
                for bytes in packed.as_chunks::<8>().0 {
                    self.number(kind, u64::from_le_bytes(*bytes));
                }
            }
            (_, Field::Bytes(packed)) => {
                for bits in packed_varints(packed).flatten() {
                    self.number(kind, bits);
                }
            }
            (_, Field::Fixed64(bits) | Field::Varint(bits)) => self.number(kind, bits),
            (_, Field::Fixed32(value)) => self.plain(value),
        }
    }

    fn number(&mut self, kind: Kind, bits: u64) {
        match kind {
            Kind::Bool => self.plain(bits != 0),
            Kind::Uint => self.plain(bits as u32),
            Kind::Sint => self.plain(unzigzag(bits)),
            Kind::Enum(..) => self.plain(i64::from(bits as i32)),
            Kind::Double => match f64::from_bits(bits) {
                value if value.is_nan() => self.plain("NaN"),
                f64::INFINITY => self.plain("Infinity"),
                f64::NEG_INFINITY => self.plain("-Infinity"),
                value => self.plain(value),
            },
            Kind::Int | Kind::Sfixed64 => self.quoted(|json| append(json, bits as i64)),
            _ => self.quoted(|json| append(json, bits)),
        }
    }

    fn plain(&mut self, value: impl serde::Serialize) {
        append(&mut self.json, value);
        self.json.push(b',');
    }

    /// Writes a string that needs no escapes.
    fn quoted(&mut self, write: impl FnOnce(&mut Vec<u8>)) {
        self.json.push(b'"');
        write(&mut self.json);
        self.json.extend_from_slice(b"\",");
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value as Json;

    use super::*;
    use crate::{otlp_from_json, print_otlp};
    use alloy_formats::telemetry::Signal;

    #[test]
    fn the_parts_of_a_list_are_joined_and_the_last_of_other_fields_counts() {
        // A record, a URL, an unknown field, a record with a text that ends in a comma, and another URL.
        let scope = b"\x12\x00\x1a\x01a\x78\x01\x12\x03\x1a\x01,\x1a\x01b";
        let body = [&b"\x0a\x11\x12\x0f"[..], scope].concat();
        let batch = crate::check_otlp(Signal::Logs, body.into()).unwrap();
        assert_eq!(
            otlp_to_json(&batch),
            r#"{"resourceLogs":[{"scopeLogs":[{"logRecords":[{},{"severityText":","}],"schemaUrl":"b"}]}]}"#
        );
    }

    #[test]
    fn what_is_written_is_read_again() {
        let check = |signal, text: &str| {
            let batch = otlp_from_json(signal, text.as_bytes(), 1 << 20).expect("valid");
            let written = otlp_to_json(&batch);
            assert_eq!(written, text.parse::<Json>().unwrap().to_string());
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
