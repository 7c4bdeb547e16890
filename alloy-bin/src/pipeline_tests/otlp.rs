//! OTLP in tests: messages in JSON are the input, and each span, log record and data point becomes a record with all its
//! fields, so that the grouping into messages does not matter.

use alloy_formats::telemetry::{OtlpBatch, Signal};
use alloy_otlp_core::{otlp_from_json, otlp_to_json};
use serde_json::Value as Json;

use super::execution::Batch;
use super::record::{Kind, NAME, Pairs, Record, quote};
use super::yaml::{Content, Error, Node};

/// The maximum size of a message in protobuf.
const MESSAGE_BYTES_MAX: usize = 64 << 20;
/// The lists of items, each with the name of their records.
const ITEMS: [(&str, &str); 3] = [
    ("spans", "span"),
    ("logRecords", "log"),
    ("dataPoints", "point"),
];
/// The kinds of metrics, which have the data points.
const METRIC_TYPES: [&str; 5] = [
    "gauge",
    "sum",
    "histogram",
    "exponentialHistogram",
    "summary",
];

/// Reads one message in JSON, or several after each other, as `otelcol.exporter.file` writes them.
pub(super) fn batches(text: &str) -> Result<Vec<Batch>, String> {
    let mut batches = Vec::new();
    for message in serde_json::Deserializer::from_str(text).into_iter::<Json>() {
        let message = message.map_err(|error| format!("this is not JSON: {error}"))?;
        let before = batches.len();
        for signal in Signal::ALL {
            let batch = otlp_from_json(signal, message.to_string().as_bytes(), MESSAGE_BYTES_MAX);
            let batch = batch.map_err(|error| error.to_string())?;
            if batch.items > 0 {
                batches.push(Batch::Otlp(batch));
            }
        }
        if batches.len() == before {
            return Err(
                "a message has no items in resourceSpans, resourceLogs or resourceMetrics"
                    .to_owned(),
            );
        }
    }
    Ok(batches)
}

/// Converts a message that is written in YAML.
pub(super) fn json_of(node: &Node) -> Result<Json, Error> {
    Ok(match &*node.content {
        Content::Plain(text) => text.parse().unwrap_or_else(|_| text.as_str().into()),
        Content::Quoted(text) | Content::Block(text) => text.as_str().into(),
        Content::List(nodes) => Json::Array(nodes.iter().map(json_of).collect::<Result<_, _>>()?),
        Content::Map(pairs) => {
            let mut fields = serde_json::Map::new();
            for (key, value) in pairs {
                let key = key.text()?;
                // These may look like numbers.
                let is_text =
                    key.ends_with("Id") || ["key", "name", "stringValue", "version"].contains(&key);
                let value = if is_text {
                    value.text()?.into()
                } else {
                    json_of(value)?
                };
                fields.insert(key.to_owned(), value);
            }
            Json::Object(fields)
        }
    })
}

/// Returns a record for each item of a message.
pub(super) fn records(batch: &OtlpBatch) -> Vec<Record> {
    let message = otlp_to_json(batch).parse().unwrap_or_default();
    let mut records = Vec::new();
    collect(&message, "", Pairs::new(), &mut records);
    records
}

/// Adds the items below a message. They get `shared` and the message's other fields, whose names begin with `prefix`.
fn collect(message: &Json, prefix: &str, mut shared: Pairs, records: &mut Vec<Record>) {
    let mut below = Vec::new();
    for (name, value) in message.as_object().into_iter().flatten() {
        let is_group =
            name.starts_with("resource") || name.starts_with("scope") || name == "metrics";
        let is_type = value.is_object() && METRIC_TYPES.contains(&name.as_str());
        if is_type || (value.is_array() && is_group) || ITEMS.iter().any(|(list, _)| list == name) {
            below.push((name.as_str(), value));
        } else {
            flatten(&format!("{prefix}{name}"), value, &mut shared);
        }
    }
    for (name, value) in below {
        let Json::Array(elements) = value else {
            let mut shared = shared.clone();
            shared.insert("metric.type".to_owned(), quote(name));
            collect(value, prefix, shared, records);
            continue;
        };
        let kind = ITEMS.iter().find(|(list, _)| *list == name);
        for element in elements {
            let mut pairs = shared.clone();
            let Some((_, kind)) = kind else {
                let prefix = match name {
                    "metrics" => "metric.",
                    scopes if scopes.starts_with("scope") => "scope.",
                    _ => "resource.",
                };
                collect(element, prefix, pairs, records);
                continue;
            };
            flatten("", element, &mut pairs);
            // The agent writes its own version here, and an upgrade must not fail tests.
            if pairs
                .get("scope.name")
                .is_some_and(|name| name.starts_with("\"otelcol/"))
            {
                pairs.remove("scope.version");
            }
            pairs.insert(NAME.to_owned(), (*kind).to_owned());
            records.push(Record::new(Kind::Otlp, pairs));
        }
    }
}

/// Adds each scalar in a value under its path, such as `attributes.http.route` or `events.0.name`.
fn flatten(path: &str, value: &Json, pairs: &mut Pairs) {
    // `ResourceSpans` has a field `resource` beside `schemaUrl`, and likewise for scopes.
    let path = match path {
        "resource.resource" => "resource",
        "scope.scope" => "scope",
        other => other,
    };
    let inner = |name: &str| format!("{path}{}{name}", if path.is_empty() { "" } else { "." });
    match value {
        Json::Array(elements) => {
            for (index, element) in elements.iter().enumerate() {
                match element["key"].as_str() {
                    Some(key) => flatten_any(&inner(key), &element["value"], pairs),
                    None => flatten_any(&inner(&index.to_string()), element, pairs),
                }
            }
        }
        Json::Object(fields) => {
            for (name, field) in fields {
                match (name.as_str(), field) {
                    ("body", _) => flatten_any(&inner(name), field, pairs),
                    // JSON has these integers in quotes.
                    (_, Json::String(number))
                        if name.ends_with("UnixNano") || name == "count" || name == "asInt" =>
                    {
                        pairs.insert(inner(name), number.clone());
                    }
                    _ => flatten(&inner(name), field, pairs),
                }
            }
        }
        Json::String(text) => drop(pairs.insert(path.to_owned(), quote(text))),
        scalar => drop(pairs.insert(path.to_owned(), scalar.to_string())),
    }
}

/// Adds an `AnyValue` without the field that names its type, and any other value as it is.
fn flatten_any(path: &str, value: &Json, pairs: &mut Pairs) {
    let only = value.as_object().and_then(|fields| fields.iter().next());
    match only.filter(|(name, _)| name.ends_with("Value")) {
        Some((name, Json::String(number))) if name == "intValue" => {
            pairs.insert(path.to_owned(), number.clone());
        }
        Some((_, list @ Json::Object(_))) => flatten(path, &list["values"], pairs),
        Some((_, scalar)) => flatten(path, scalar, pairs),
        None => flatten(path, value, pairs),
    }
}
