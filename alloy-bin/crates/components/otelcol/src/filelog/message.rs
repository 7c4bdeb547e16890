//! Converts entries to an OTLP message.

use serde_json::{Map, Value as Json};

use super::details::severity_name;
use super::entry::Entry;
use alloy_formats::telemetry::OtlpBatch;
use alloy_otlp_core::{AnyValue, FullRecord, NewAttributes, RecordGroup, Scalar, new_otlp_records};

/// The deepest nesting that every receiver accepts; what is deeper becomes a JSON text.
const DEPTH_MAX: usize = 16;

/// Returns a message with these entries, which were read at the given time.
pub(super) fn message(entries: &[Entry], observed_ns: i64) -> OtlpBatch {
    let names: Vec<String> = entries
        .iter()
        .map(
            |entry| match (entry.severity_text.as_str(), entry.severity) {
                ("", 1..) => severity_name(entry.severity),
                (text, _) => text.to_owned(),
            },
        )
        .collect();
    // IMPORTANT: rules copy values of a record to its resource, so no two records share one.
    let mut groups = Vec::with_capacity(entries.len());
    for (entry, severity_text) in entries.iter().zip(&names) {
        let record = FullRecord {
            time_ns: entry.time_ns.map_or(0, |time| time.max(0) as u64),
            // Loki keeps only one of several equal lines with the same time.
            observed_ns: observed_ns.max(0) as u64 + entry.from as u64,
            severity: entry.severity,
            severity_text,
            body: (!entry.body.is_null()).then(|| value(&entry.body, 0)),
            attributes: attributes(&entry.attributes),
            trace_id: &entry.trace_id,
            span_id: &entry.span_id,
            flags: entry.flags,
        };
        groups.push(RecordGroup {
            resource: attributes(&entry.resource),
            scope: &entry.scope,
            records: vec![record],
        });
    }
    new_otlp_records(&groups)
}

fn attributes(map: &Map<String, Json>) -> NewAttributes<'_> {
    map.iter()
        .map(|(name, member)| (name.as_str(), value(member, 0)))
        .collect()
}

fn value(json: &Json, depth: usize) -> AnyValue<'static> {
    match json {
        Json::Null => AnyValue::of(Scalar::Other),
        Json::Bool(value) => AnyValue::of(Scalar::Bool(*value)),
        Json::Number(number) => match number.as_i64() {
            Some(integer) => AnyValue::of(Scalar::Int(integer)),
            None => AnyValue::of(Scalar::Double(number.as_f64().unwrap_or(f64::NAN))),
        },
        Json::String(text) => AnyValue::text(text),
        nested if depth == DEPTH_MAX => AnyValue::text(&nested.to_string()),
        Json::Array(members) => {
            AnyValue::list(members.iter().map(|member| value(member, depth + 1)))
        }
        Json::Object(members) => AnyValue::object(
            members
                .iter()
                .map(|(name, member)| (name.as_str(), value(member, depth + 1))),
        ),
    }
}

#[cfg(test)]
mod tests {
    use alloy_otlp_core::for_each_otlp_resource;

    use super::*;

    #[test]
    fn equal_entries_share_no_resource() {
        let (entries, mut resources) = ([Entry::default(), Entry::default()], 0);
        for_each_otlp_resource(&message(&entries, 1), |_| resources += 1);
        assert_eq!(resources, 2);
    }
}
