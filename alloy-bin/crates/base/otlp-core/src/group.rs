//! Splits a message by a key, such as the ID of the trace.

use std::collections::HashMap;
use std::hash::Hash;

use bytes::Bytes;
use twox_hash::XxHash3_64;

use super::attributes::Attributes;
use super::value::{all, last};
use super::{Resource, count_otlp_items};
use alloy_formats::proto::otlp::{
    export_request, log_record, resource, resource_items, scope_items, span,
};
use alloy_formats::protobuf::put_message;
use alloy_formats::protobuf::tag::delimited;
use alloy_formats::telemetry::{OtlpBatch, Signal};
use alloy_formats::wire::{Field, Fields, WholeField};

/// The usual size of the spans that a trace has in one message.
const USUAL_BYTES: usize = 2000;

/// An item with the indices of its key, its resource and its scope.
struct Placed<'b> {
    key: usize,
    resource: usize,
    scope: usize,
    whole: &'b [u8],
}

/// Splits a message into one for each key, in the order in which the keys occur. `key` gets the
/// attributes of the resource and the ID of the trace. Each part has copies of its resources and scopes.
/// Items that consumers of a part drop are reported to the sender of the message.
///
/// Data points have no trace, so messages with metrics are returned as they are, with the key of the first
/// resource and an empty ID.
pub fn group_otlp<K: Eq + Hash + Clone>(
    batch: &OtlpBatch,
    mut key: impl FnMut(&Attributes<'_>, &[u8]) -> K,
) -> Vec<(K, OtlpBatch)> {
    let trace_id_at = match batch.signal {
        Signal::Traces => span::TRACE_ID,
        Signal::Logs => log_record::TRACE_ID,
        Signal::Metrics => {
            let attributes = all(&batch.body, export_request::RESOURCES)
                .next()
                .map(attributes_of)
                .unwrap_or_default();
            return vec![(key(&attributes, &[]), batch.clone())];
        }
    };
    let (mut keys, mut places) = (Vec::new(), HashMap::new());
    let mut items: Vec<Placed<'_>> = Vec::with_capacity(batch.items as usize);
    // The resources and scopes without their content.
    let mut heads = Vec::new();
    for resource in all(&batch.body, export_request::RESOURCES) {
        let (attributes, resource_at) = (attributes_of(resource), heads.len());
        heads.push(without(resource, resource_items::SCOPES));
        for scope in all(resource, resource_items::SCOPES) {
            for field in Fields::whole(scope).flatten() {
                let (scope_items::ITEMS, Field::Bytes(item)) = (field.number, field.value) else {
                    continue;
                };
                let key = key(&attributes, last(item, trace_id_at));
                let key = *places.entry(key).or_insert_with_key(|key| {
                    keys.push(key.clone());
                    keys.len() - 1
                });
                items.push(Placed {
                    key,
                    resource: resource_at,
                    scope: heads.len(),
                    whole: field.whole,
                });
            }
            heads.push(without(scope, scope_items::ITEMS));
        }
    }
    if let [key] = &keys[..] {
        return vec![(key.clone(), batch.clone())];
    }
    keys.into_iter().zip(parts(batch, items, &heads)).collect()
}

/// Returns a message for each key, in the order of their indices.
fn parts(batch: &OtlpBatch, mut items: Vec<Placed<'_>>, heads: &[Vec<u8>]) -> Vec<OtlpBatch> {
    items.sort_by_key(|item| item.key);
    let mut out = Vec::new();
    let part = |of_key: &[Placed<'_>]| {
        out.clear();
        for of_resource in of_key.chunk_by(|one, next| one.resource == next.resource) {
            put_message(
                &mut out,
                delimited(export_request::RESOURCES),
                USUAL_BYTES,
                |out| {
                    out.extend_from_slice(&heads[of_resource[0].resource]);
                    for of_scope in of_resource.chunk_by(|one, next| one.scope == next.scope) {
                        put_message(out, delimited(resource_items::SCOPES), USUAL_BYTES, |out| {
                            out.extend_from_slice(&heads[of_scope[0].scope]);
                            of_scope
                                .iter()
                                .for_each(|item| out.extend_from_slice(item.whole));
                        });
                    }
                },
            );
        }
        OtlpBatch {
            // Tail sampling keeps the parts, and counts only their lengths.
            body: Bytes::copy_from_slice(&out),
            items: of_key.len() as u32,
            ..batch.clone()
        }
    };
    items
        .chunk_by(|one, next| one.key == next.key)
        .map(part)
        .collect()
}

/// Splits a message with metrics into one for each key of its resources. Items that consumers of a part drop are
/// reported to the sender of the message.
pub fn group_otlp_metrics<K: Eq + Hash>(
    batch: &OtlpBatch,
    key: impl Fn(&Resource<'_>) -> K,
) -> Vec<(K, OtlpBatch)> {
    let mut groups: HashMap<K, Vec<&[u8]>> = HashMap::new();
    for WholeField {
        number,
        whole,
        value,
    } in Fields::whole(&batch.body).flatten()
    {
        if let (export_request::RESOURCES, Field::Bytes(resource)) = (number, value) {
            groups
                .entry(key(&Resource::of(resource)))
                .or_default()
                .push(whole);
        }
    }
    if groups.len() == 1 {
        return groups.into_keys().map(|key| (key, batch.clone())).collect();
    }
    let mut parts = Vec::with_capacity(groups.len());
    for (key, resources) in groups {
        let body = resources.concat();
        let items = count_otlp_items(Signal::Metrics, &body);
        parts.push((
            key,
            OtlpBatch {
                body: body.into(),
                items,
                ..batch.clone()
            },
        ));
    }
    parts
}

/// Returns a hash of each span, in the order in which [`group_otlp`] asks for their keys. A span without an ID has
/// none, because it cannot be told from another span with the same content.
pub fn hash_otlp_spans(batch: &OtlpBatch) -> Vec<Option<u64>> {
    let mut hashes = Vec::with_capacity(batch.items as usize);
    for scope in all(&batch.body, export_request::RESOURCES)
        .flat_map(|resource| all(resource, resource_items::SCOPES))
    {
        for span in all(scope, scope_items::ITEMS) {
            let has_id = all(span, span::SPAN_ID)
                .next()
                .is_some_and(|id| id.iter().any(|byte| *byte != 0));
            hashes.push(has_id.then(|| XxHash3_64::oneshot(span)));
        }
    }
    hashes
}

/// Returns the attributes of the resource in a `ResourceSpans`, `ResourceLogs` or `ResourceMetrics` message.
pub(super) fn attributes_of(resource: &[u8]) -> Attributes<'_> {
    // A message field that occurs twice is one message in two parts.
    Attributes::read(
        all(resource, resource_items::RESOURCE)
            .flat_map(|resource| all(resource, resource::ATTRIBUTES)),
    )
}

/// Returns the fields of a message that have another number than this.
pub(super) fn without(message: &[u8], number: u64) -> Vec<u8> {
    let mut out = Vec::new();
    for field in Fields::whole(message).flatten() {
        if field.number != number {
            out.extend_from_slice(field.whole);
        }
    }
    out
}

/// Writes the message `outer` with other content in its field `replaced`. The content has about `bytes` bytes.
pub(super) fn put_around(
    out: &mut Vec<u8>,
    field: u64,
    (outer, replaced): (&[u8], u64),
    bytes: usize,
    put_content: impl FnOnce(&mut Vec<u8>),
) {
    put_message(out, delimited(field), bytes, |out| {
        out.extend(without(outer, replaced));
        put_content(out);
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{otlp_from_json, print_otlp};

    fn message(signal: Signal, text: &str) -> OtlpBatch {
        otlp_from_json(signal, text.as_bytes(), 1 << 20).expect("valid")
    }

    fn span(trace: u8, name: &str) -> String {
        format!(r#"{{"traceId":"{trace:032x}","name":"{name}"}}"#)
    }

    #[test]
    fn each_trace_keeps_its_resources_and_scopes() {
        let scope = |name: &str, spans: &[String]| {
            format!(
                r#"{{"scope":{{"name":"{name}"}},"schemaUrl":"u","spans":[{}]}}"#,
                spans.join(",")
            )
        };
        let resource = |name: &str, scopes: &[String]| {
            format!(
                r#"{{"resource":{{"attributes":[{{"key":"service.name","value":{{"stringValue":"{name}"}}}}]}},"scopeSpans":[{}]}}"#,
                scopes.join(",")
            )
        };
        let request = |resources: &[String]| {
            message(
                Signal::Traces,
                &format!(r#"{{"resourceSpans":[{}]}}"#, resources.join(",")),
            )
        };
        let mixed = request(&[
            resource(
                "a",
                &[
                    scope("one", &[span(1, "x"), span(2, "y"), span(1, "z")]),
                    scope("two", &[span(2, "v")]),
                ],
            ),
            resource("b", &[scope("one", &[span(1, "w")])]),
        ]);
        let parts = group_otlp(&mixed, |_, trace| trace[15]);
        assert_eq!(
            parts
                .iter()
                .map(|(key, part)| (*key, part.items))
                .collect::<Vec<_>>(),
            [(1, 3), (2, 2)]
        );
        let first = request(&[
            resource("a", &[scope("one", &[span(1, "x"), span(1, "z")])]),
            resource("b", &[scope("one", &[span(1, "w")])]),
        ]);
        let second = request(&[resource(
            "a",
            &[scope("one", &[span(2, "y")]), scope("two", &[span(2, "v")])],
        )]);
        assert_eq!(print_otlp(&parts[0].1), print_otlp(&first));
        assert_eq!(print_otlp(&parts[1].1), print_otlp(&second));

        let by_service = group_otlp(&mixed, |resource, _| {
            resource.text("service.name").unwrap().into_owned()
        });
        let sizes = by_service
            .iter()
            .map(|(key, part)| (key.as_str(), part.items))
            .collect::<Vec<_>>();
        assert_eq!(sizes, [("a", 4), ("b", 1)]);
    }

    #[test]
    fn a_message_with_one_key_is_not_copied() {
        let one = message(
            Signal::Traces,
            &format!(
                r#"{{"resourceSpans":[{{"scopeSpans":[{{"spans":[{}]}}]}}]}}"#,
                span(7, "x")
            ),
        );
        let parts = group_otlp(&one, |_, trace| trace.to_vec());
        assert_eq!(parts.len(), 1);
        assert_eq!(parts[0].1.body.as_ptr(), one.body.as_ptr());
    }

    #[test]
    fn log_records_have_a_trace_too() {
        let record =
            |trace: u8| format!(r#"{{"traceId":"{trace:032x}","body":{{"stringValue":"x"}}}}"#);
        let records = [
            record(1),
            record(2),
            r#"{"body":{"stringValue":"none"}}"#.to_owned(),
        ]
        .join(",");
        let logs = message(
            Signal::Logs,
            &format!(r#"{{"resourceLogs":[{{"scopeLogs":[{{"logRecords":[{records}]}}]}}]}}"#),
        );
        let parts = group_otlp(&logs, |_, trace| trace.last().copied());
        assert_eq!(
            parts
                .iter()
                .map(|(key, part)| (*key, part.items))
                .collect::<Vec<_>>(),
            [(Some(1), 1), (Some(2), 1), (None, 1)]
        );
    }
}
