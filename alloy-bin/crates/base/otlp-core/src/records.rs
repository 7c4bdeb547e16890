//! Builds a message of log records with all their fields, for components that read logs.

use super::build::put_text;
use super::json_value::{JsonMember, JsonValue};
use alloy_formats::proto::otlp::{
    any_value, array_value, export_request, key_value, key_value_list, log_record, resource,
    resource_items, scope, scope_items,
};
use alloy_formats::protobuf::tag::{delimited, fixed32, fixed64, varint};
use alloy_formats::protobuf::{put_bytes, put_message, put_varint};
use alloy_formats::telemetry::{OtlpBatch, Signal};

/// The usual size of an encoded record.
const RECORD_BYTES: usize = 400;
/// The deepest nesting that every receiver accepts; what is deeper becomes a JSON text.
const DEPTH_MAX: usize = 16;

/// A log record with its resource and scope. Fields that are zero or empty are left out.
#[derive(Debug, Clone, Default)]
pub struct FullRecord<'t> {
    /// The time of the event, in nanoseconds since the Unix epoch.
    pub time_ns: u64,
    /// The time at which the record was read, in nanoseconds since the Unix epoch.
    pub observed_ns: u64,
    /// The severity, from 1 to 24.
    pub severity: u8,
    /// The severity as the source names it.
    pub severity_text: &'t str,
    /// The body.
    pub body: Option<&'t JsonValue<'t>>,
    /// The attributes.
    pub attributes: &'t [JsonMember<'t>],
    /// The attributes of the resource.
    pub resource: &'t [JsonMember<'t>],
    /// The name of the instrumentation scope.
    pub scope: &'t str,
    /// The ID of the trace: 16 bytes, or none.
    pub trace_id: &'t [u8],
    /// The ID of the span: 8 bytes, or none.
    pub span_id: &'t [u8],
    /// The trace flags.
    pub flags: u8,
}

/// A message of log records while it is being written.
#[derive(Debug, Default)]
pub struct RecordWriter {
    out: Vec<u8>,
    items: u32,
}

impl RecordWriter {
    /// Creates a message with room for this number of bytes.
    pub fn with_capacity(bytes: usize) -> Self {
        RecordWriter {
            out: Vec::with_capacity(bytes),
            items: 0,
        }
    }

    /// Appends a record.
    ///
    /// IMPORTANT: rules copy values of a record to its resource, so no two records share one.
    pub fn push(&mut self, record: &FullRecord<'_>) {
        self.items += 1;
        let tag = delimited(export_request::RESOURCES);
        put_message(&mut self.out, tag, RECORD_BYTES, |out| {
            if !record.resource.is_empty() {
                put_message(out, delimited(resource_items::RESOURCE), 200, |out| {
                    put_members(out, delimited(resource::ATTRIBUTES), record.resource, 0);
                });
            }
            put_message(
                out,
                delimited(resource_items::SCOPES),
                RECORD_BYTES,
                |out| {
                    if !record.scope.is_empty() {
                        put_message(
                            out,
                            delimited(scope_items::SCOPE),
                            record.scope.len(),
                            |out| {
                                put_text(out, delimited(scope::NAME), record.scope);
                            },
                        );
                    }
                    put_message(out, delimited(scope_items::ITEMS), RECORD_BYTES, |out| {
                        put_record(out, record)
                    });
                },
            );
        });
    }

    /// Returns the message.
    pub fn finish(mut self) -> OtlpBatch {
        // Components that keep a message count only its length.
        self.out.shrink_to_fit();
        OtlpBatch::new(Signal::Logs, self.out.into(), self.items)
    }
}

fn put_record(out: &mut Vec<u8>, record: &FullRecord<'_>) {
    for (field, time_ns) in [
        (log_record::TIME_UNIX_NANO, record.time_ns),
        (log_record::OBSERVED_TIME_UNIX_NANO, record.observed_ns),
    ] {
        if time_ns != 0 {
            out.push(fixed64(field));
            out.extend_from_slice(&time_ns.to_le_bytes());
        }
    }
    if record.severity != 0 {
        out.push(varint(log_record::SEVERITY_NUMBER));
        put_varint(out, record.severity.into());
    }
    put_text(
        out,
        delimited(log_record::SEVERITY_TEXT),
        record.severity_text,
    );
    if let Some(body) = record.body {
        put_value(out, delimited(log_record::BODY), body, 0);
    }
    put_members(out, delimited(log_record::ATTRIBUTES), record.attributes, 0);
    if record.flags != 0 {
        out.push(fixed32(log_record::FLAGS));
        out.extend_from_slice(&u32::from(record.flags).to_le_bytes());
    }
    for (field, id) in [
        (log_record::TRACE_ID, record.trace_id),
        (log_record::SPAN_ID, record.span_id),
    ] {
        if !id.is_empty() {
            put_bytes(out, delimited(field), id);
        }
    }
}

/// Writes a `KeyValue` message for each member.
fn put_members(out: &mut Vec<u8>, tag: u8, members: &[JsonMember<'_>], depth: usize) {
    for (name, value) in members {
        put_message(out, tag, name.len() + text_bytes(value), |out| {
            put_bytes(out, delimited(key_value::KEY), name.as_bytes());
            put_value(out, delimited(key_value::VALUE), value, depth);
        });
    }
}

/// Writes an `AnyValue` message.
fn put_value(out: &mut Vec<u8>, tag: u8, value: &JsonValue<'_>, depth: usize) {
    let text_tag = delimited(any_value::STRING_VALUE);
    put_message(out, tag, text_bytes(value), |out| match value {
        JsonValue::Null => {}
        JsonValue::Bool(value) => out.extend([varint(any_value::BOOL_VALUE), u8::from(*value)]),
        JsonValue::Number(number) => match number.as_i64() {
            Some(integer) => {
                out.push(varint(any_value::INT_VALUE));
                put_varint(out, integer as u64);
            }
            None => {
                out.push(fixed64(any_value::DOUBLE_VALUE));
                out.extend(number.as_f64().unwrap_or(f64::NAN).to_le_bytes());
            }
        },
        JsonValue::String(text) => put_bytes(out, text_tag, text.as_bytes()),
        nested if depth == DEPTH_MAX => put_bytes(out, text_tag, nested.to_string().as_bytes()),
        JsonValue::Array(members) => {
            put_message(out, delimited(any_value::ARRAY_VALUE), 0, |out| {
                for member in members {
                    put_value(out, delimited(array_value::VALUES), member, depth + 1);
                }
            });
        }
        JsonValue::Object(members) => {
            put_message(out, delimited(any_value::KVLIST_VALUE), 0, |out| {
                put_members(
                    out,
                    delimited(key_value_list::VALUES),
                    members.members(),
                    depth + 1,
                );
            });
        }
    });
}

/// Returns a guess of the size of a value.
fn text_bytes(value: &JsonValue<'_>) -> usize {
    value.as_str().map_or(0, str::len)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{check_otlp, otlp_from_json, print_otlp};

    fn message(records: &[FullRecord<'_>]) -> OtlpBatch {
        let mut writer = RecordWriter::default();
        records.iter().for_each(|record| writer.push(record));
        let batch = writer.finish();
        let checked = check_otlp(Signal::Logs, batch.body.clone()).expect("sound");
        assert_eq!(checked.items, batch.items);
        batch
    }

    #[test]
    fn every_field_is_where_otlp_has_it() {
        let full = FullRecord {
            time_ns: 5,
            observed_ns: 9,
            severity: 17,
            severity_text: "error",
            body: Some(&JsonValue::parse(&r#"{"a":[1,0.5,true,null]}"#.into()).unwrap()),
            attributes: &[("k".into(), "v".into())],
            resource: &[("service.name".into(), "shop".into())],
            scope: "app",
            trace_id: &[1; 16],
            span_id: &[2; 8],
            flags: 1,
        };
        let bare = FullRecord {
            observed_ns: 9,
            ..FullRecord::default()
        };
        let expected = r#"{"resourceLogs":[{"resource":{"attributes":[{"key":"service.name","value":{"stringValue":"shop"}}]},
            "scopeLogs":[{"scope":{"name":"app"},"logRecords":[
              {"timeUnixNano":"5","observedTimeUnixNano":"9","severityNumber":17,"severityText":"error",
               "body":{"kvlistValue":{"values":[{"key":"a","value":{"arrayValue":{"values":[
                 {"intValue":"1"},{"doubleValue":0.5},{"boolValue":true},{}]}}}]}},
               "attributes":[{"key":"k","value":{"stringValue":"v"}}],"flags":1,
               "traceId":"01010101010101010101010101010101","spanId":"0202020202020202"}]}]},
            {"scopeLogs":[{"logRecords":[{"observedTimeUnixNano":"9"}]}]},
            {"scopeLogs":[{"logRecords":[{"observedTimeUnixNano":"9"}]}]}]}"#;
        let expected = otlp_from_json(Signal::Logs, expected.as_bytes(), 1 << 20).expect("valid");
        let batch = message(&[full, bare.clone(), bare]);
        assert_eq!(print_otlp(&batch), print_otlp(&expected));
    }

    #[test]
    fn what_is_nested_too_deep_becomes_a_text() {
        let text = format!(
            "{}1{}",
            r#"{"a":"#.repeat(DEPTH_MAX + 1),
            "}".repeat(DEPTH_MAX + 1)
        );
        let body = JsonValue::parse(&text.into()).unwrap();
        let batch = message(&[FullRecord {
            body: Some(&body),
            ..FullRecord::default()
        }]);
        assert!(batch.body.ends_with(br#"{"a":1}"#));
    }
}
