//! Builds a message of log records with all their fields, for components that read logs.

use super::attributes::{AnyValue, put_pair};
use super::build::NewAttributes;
use alloy_formats::proto::otlp::{
    export_request, log_record, resource, resource_items, scope, scope_items,
};
use alloy_formats::protobuf::tag::{delimited, fixed32, fixed64, varint};
use alloy_formats::protobuf::{put_bytes, put_message, put_varint};
use alloy_formats::telemetry::{OtlpBatch, Signal};

/// The usual size of an encoded record.
const RECORD_BYTES: usize = 400;

/// Log records of one resource and one instrumentation scope.
#[derive(Debug, Clone, Default)]
pub struct RecordGroup<'m> {
    /// The attributes of the resource.
    pub resource: NewAttributes<'m>,
    /// The name of the scope.
    pub scope: &'m str,
    /// The records.
    pub records: Vec<FullRecord<'m>>,
}

/// A log record. Fields that are zero or empty are left out.
#[derive(Debug, Clone, Default)]
pub struct FullRecord<'m> {
    /// The time of the event, in nanoseconds since the Unix epoch.
    pub time_ns: u64,
    /// The time at which the record was read, in nanoseconds since the Unix epoch.
    pub observed_ns: u64,
    /// The severity, from 1 to 24.
    pub severity: u8,
    /// The severity as the source names it.
    pub severity_text: &'m str,
    /// The body.
    pub body: Option<AnyValue<'m>>,
    /// The attributes.
    pub attributes: NewAttributes<'m>,
    /// The ID of the trace: 16 bytes, or none.
    pub trace_id: &'m [u8],
    /// The ID of the span: 8 bytes, or none.
    pub span_id: &'m [u8],
    /// The trace flags.
    pub flags: u8,
}

/// Returns a message with these log records.
pub fn new_otlp_records(groups: &[RecordGroup<'_>]) -> OtlpBatch {
    let (mut out, mut items) = (Vec::new(), 0);
    for group in groups {
        items += group.records.len();
        let bytes = RECORD_BYTES * group.records.len();
        put_message(
            &mut out,
            delimited(export_request::RESOURCES),
            bytes,
            |out| {
                if !group.resource.is_empty() {
                    put_message(out, delimited(resource_items::RESOURCE), 200, |out| {
                        group.resource.iter().for_each(|(name, value)| {
                            put_pair(out, delimited(resource::ATTRIBUTES), name, value)
                        });
                    });
                }
                put_message(out, delimited(resource_items::SCOPES), bytes, |out| {
                    if !group.scope.is_empty() {
                        put_message(
                            out,
                            delimited(scope_items::SCOPE),
                            group.scope.len() + 4,
                            |out| {
                                put_bytes(out, delimited(scope::NAME), group.scope.as_bytes());
                            },
                        );
                    }
                    for record in &group.records {
                        put_message(out, delimited(scope_items::ITEMS), RECORD_BYTES, |out| {
                            put_record(out, record)
                        });
                    }
                });
            },
        );
    }
    OtlpBatch::new(Signal::Logs, out.into(), items as u32)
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
    put_unless_empty(
        out,
        delimited(log_record::SEVERITY_TEXT),
        record.severity_text.as_bytes(),
    );
    if let Some(body) = &record.body {
        put_bytes(out, delimited(log_record::BODY), body.as_encoded());
    }
    record
        .attributes
        .iter()
        .for_each(|(name, value)| put_pair(out, delimited(log_record::ATTRIBUTES), name, value));
    if record.flags != 0 {
        out.push(fixed32(log_record::FLAGS));
        out.extend_from_slice(&u32::from(record.flags).to_le_bytes());
    }
    put_unless_empty(out, delimited(log_record::TRACE_ID), record.trace_id);
    put_unless_empty(out, delimited(log_record::SPAN_ID), record.span_id);
}

fn put_unless_empty(out: &mut Vec<u8>, tag: u8, bytes: &[u8]) {
    if !bytes.is_empty() {
        put_bytes(out, tag, bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Scalar, check_otlp, otlp_from_json, print_otlp};

    #[test]
    fn every_field_is_where_otlp_has_it() {
        let full = FullRecord {
            time_ns: 5,
            observed_ns: 9,
            severity: 17,
            severity_text: "error",
            body: Some(AnyValue::object([("a", AnyValue::of(Scalar::Int(1)))])),
            attributes: vec![("k", AnyValue::text("v"))],
            trace_id: &[1; 16],
            span_id: &[2; 8],
            flags: 1,
        };
        let records = vec![
            full,
            FullRecord {
                observed_ns: 9,
                ..FullRecord::default()
            },
        ];
        let resource = vec![("service.name", AnyValue::text("shop"))];
        let batch = new_otlp_records(&[RecordGroup {
            resource,
            scope: "app",
            records,
        }]);
        let expected = r#"{"resourceLogs":[{"resource":{"attributes":[{"key":"service.name","value":{"stringValue":"shop"}}]},
            "scopeLogs":[{"scope":{"name":"app"},"logRecords":[
              {"timeUnixNano":"5","observedTimeUnixNano":"9","severityNumber":17,"severityText":"error",
               "body":{"kvlistValue":{"values":[{"key":"a","value":{"intValue":"1"}}]}},
               "attributes":[{"key":"k","value":{"stringValue":"v"}}],"flags":1,
               "traceId":"01010101010101010101010101010101","spanId":"0202020202020202"},
              {"observedTimeUnixNano":"9"}]}]}]}"#;
        let expected = otlp_from_json(Signal::Logs, expected.as_bytes(), 1 << 20).expect("valid");
        assert_eq!(print_otlp(&batch), print_otlp(&expected));
        assert_eq!(
            check_otlp(Signal::Logs, batch.body).expect("sound").items,
            2
        );
    }
}
