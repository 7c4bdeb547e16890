//! Joins the equal resources and scopes of log records. Each line has its own while rules may change them, and a request
//! needs them only once.

use std::collections::HashMap;

use super::attributes::Attributes;
use super::group::{attributes_of, put_around};
use super::value::all;
use alloy_formats::proto::otlp::{export_request, resource_items, scope_items};
use alloy_formats::telemetry::{OtlpBatch, Signal};
use alloy_formats::wire::Fields;

/// The attributes that are labels in any usual configuration of Loki. Records that differ in them are in different streams.
pub const STREAM_ATTRIBUTES: [&str; 2] = ["service.name", "k8s.namespace.name"];

/// Returns the same records with fewer resources and scopes. Messages of other signals stay as they are.
///
/// IMPORTANT: records that may be in one stream keep their order, because Loki refuses lines that are too far behind. So
/// a resource joins only the last one of its service, and a scope only the one before it.
pub fn join_equal_resources(batch: &OtlpBatch) -> OtlpBatch {
    if batch.signal != Signal::Logs {
        return batch.clone();
    }
    let mut groups: Vec<Vec<&[u8]>> = Vec::new();
    let mut last_of_service = HashMap::new();
    let mut place = 0;
    for resource in all(&batch.body, export_request::RESOURCES) {
        let is_equal = |group: &Vec<&[u8]>| are_equal(group[0], resource, resource_items::SCOPES);
        if !groups.get(place).is_some_and(is_equal) {
            let service = service(&attributes_of(resource));
            let last = last_of_service.entry(service).or_insert(groups.len());
            if !groups.get(*last).is_some_and(is_equal) {
                *last = groups.len();
                groups.push(Vec::new());
            }
            place = *last;
        }
        groups[place].push(resource);
    }
    if groups.iter().all(|group| group.len() == 1) {
        return batch.clone();
    }
    let mut out = Vec::with_capacity(batch.body.len());
    for group in groups {
        put_joined(&mut out, &group);
    }
    OtlpBatch {
        body: out.into(),
        ..batch.clone()
    }
}

fn service(resource: &Attributes<'_>) -> [String; 2] {
    STREAM_ATTRIBUTES.map(|name| resource.text(name).unwrap_or_default().into_owned())
}

/// Writes equal resources as one.
fn put_joined(out: &mut Vec<u8>, resources: &[&[u8]]) {
    let scopes = resources
        .iter()
        .flat_map(|resource| all(resource, resource_items::SCOPES));
    let scopes: Vec<&[u8]> = scopes.collect();
    let bytes = |messages: &[&[u8]]| messages.iter().map(|message| message.len()).sum();
    let outer = (resources[0], resource_items::SCOPES);
    put_around(
        out,
        export_request::RESOURCES,
        outer,
        bytes(&scopes),
        |out| {
            for equal in scopes.chunk_by(|one, next| are_equal(one, next, scope_items::ITEMS)) {
                let outer = (equal[0], scope_items::ITEMS);
                put_around(out, resource_items::SCOPES, outer, bytes(equal), |out| {
                    for scope in equal {
                        for field in Fields::whole(scope).flatten() {
                            if field.number == scope_items::ITEMS {
                                out.extend_from_slice(field.whole);
                            }
                        }
                    }
                });
            }
        },
    );
}

/// Returns true if two messages have the same bytes, apart from the field `content`.
fn are_equal(one: &[u8], other: &[u8], content: u64) -> bool {
    let [one, other] = [one, other].map(|message| {
        let fields = Fields::whole(message).flatten();
        fields
            .filter(move |field| field.number != content)
            .map(|field| field.whole)
    });
    one.eq(other)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{otlp_from_json, otlp_to_json};

    /// Makes a message of words such as `ax:s12,t3`: the service `a` on the host `x` has the records 1 and 2 in the scope
    /// `s`, and 3 in `t`.
    fn message(words: &str) -> OtlpBatch {
        let scope = |word: &str| {
            let (name, bodies) = word.split_at(1);
            let record = |body| format!(r#"{{"body":{{"stringValue":"{body}"}}}}"#);
            let records = Vec::from_iter(bodies.chars().map(record)).join(",");
            format!(r#"{{"scope":{{"name":"{name}"}},"logRecords":[{records}]}}"#)
        };
        let resource = |word: &str| {
            let pair =
                |key, value| format!(r#"{{"key":"{key}","value":{{"stringValue":"{value}"}}}}"#);
            let attributes =
                [pair("service.name", &word[..1]), pair("host", &word[1..2])].join(",");
            let scopes = Vec::from_iter(word[3..].split(',').map(scope)).join(",");
            format!(r#"{{"resource":{{"attributes":[{attributes}]}},"scopeLogs":[{scopes}]}}"#)
        };
        let resources = Vec::from_iter(words.split(' ').map(resource)).join(",");
        let text = format!(r#"{{"resourceLogs":[{resources}]}}"#);
        otlp_from_json(Signal::Logs, text.as_bytes(), 1 << 20).expect("valid")
    }

    #[test]
    fn equal_resources_are_joined_and_a_service_keeps_its_order() {
        let check = |given: &str, expected: &str| {
            let (joined, expected) = (join_equal_resources(&message(given)), message(expected));
            assert_eq!(otlp_to_json(&joined), otlp_to_json(&expected), "{given}");
            assert_eq!(
                (joined.items, joined.body.len()),
                (expected.items, expected.body.len())
            );
        };
        check("ax:s1 ax:s2 ax:s3", "ax:s123");
        check("ax:s1 bx:s2 ax:s3 bx:s4 bx:s5", "ax:s13 bx:s245");
        check("ax:s1 ax:t2 ax:t3,s4", "ax:s1,t23,s4");
        check("ax:s1 ay:s2 ax:s3 ax:s4", "ax:s1 ay:s2 ax:s34");
        check("ax:s1 bx:s2 ay:s3 bx:s4 ax:s5", "ax:s1 bx:s24 ay:s3 ax:s5");
    }
}
