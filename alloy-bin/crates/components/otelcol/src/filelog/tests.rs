//! Compares the receiver with that of the OpenTelemetry Collector (`table.json`, created by `alloy-bin/tests/system/tables.py`), and
//! tests what is different here.

use bytes::Bytes;
use serde_json::{Map, Value as Json, json};

use super::expression::Expression;
use super::*;
use crate::test_tools::decode;
use alloy_component::{Consumer, Unfinished};
use alloy_formats::telemetry::{Labels, LogBatch, LogEntry, LogStream};
use alloy_otlp_core::{JsonValue, otlp_to_json};

/// Writes a value in the configuration language.
fn written(value: &Json) -> String {
    match value {
        Json::Array(members) => format!(
            "[{}]",
            members.iter().map(written).collect::<Vec<_>>().join(", ")
        ),
        Json::Object(members) => {
            let members = members
                .iter()
                .map(|(name, value)| format!("{name:?} = {}", written(value)));
            format!("{{{}}}", members.collect::<Vec<_>>().join(", "))
        }
        plain => plain.to_string(),
    }
}

fn arguments(fields: &Json) -> Result<Arguments, String> {
    let mut text = "include = [\"/x\"]\noutput { }\n".to_owned();
    for (name, value) in fields.as_object().expect("arguments") {
        text += &match value {
            Json::Object(members) if name == "multiline" => {
                let members = members
                    .iter()
                    .map(|(name, value)| format!("{name} = {}\n", written(value)));
                format!("{name} {{\n{}}}\n", members.collect::<String>())
            }
            value => format!("{name} = {}\n", written(value)),
        };
    }
    decode(&text)
}

fn batch(path: &str, lines: &[&str]) -> LogBatch {
    let entries = (1..)
        .zip(lines)
        .map(|(time, line)| LogEntry::new(time, Bytes::from((*line).to_owned())))
        .collect();
    let streams = vec![LogStream {
        labels: Labels::new([("filename", path)]),
        entries,
    }];
    LogBatch {
        streams,
        taken_ns: 7,
        ..LogBatch::default()
    }
}

/// Returns the records in the form of the table.
fn records(arguments: &Arguments, batch: &LogBatch) -> Json {
    let message: Json =
        serde_json::from_str(&otlp_to_json(&arguments.reader.message(batch))).expect("JSON");
    let mut records = Vec::new();
    for resource in message["resourceLogs"].as_array().into_iter().flatten() {
        for scope in resource["scopeLogs"].as_array().into_iter().flatten() {
            for record in scope["logRecords"].as_array().into_iter().flatten() {
                let mut record = record.as_object().expect("a record").clone();
                let observed = record
                    .remove("observedTimeUnixNano")
                    .expect("the time of reading");
                let observed: usize = observed
                    .as_str()
                    .expect("a text")
                    .parse()
                    .expect("a number");
                assert!((7..7 + batch.len()).contains(&observed), "{observed}");
                if let Some(body) = record.remove("body") {
                    record.insert("body".to_owned(), value(&body));
                }
                let own = record.remove("attributes").unwrap_or_default();
                record.insert("attributes".to_owned(), attributes(&own));
                record.insert(
                    "resource".to_owned(),
                    attributes(&resource["resource"]["attributes"]),
                );
                if let Some(name) = scope["scope"].get("name") {
                    record.insert("scope".to_owned(), name.clone());
                }
                records.push(Json::Object(record));
            }
        }
    }
    records.into()
}

fn value(any: &Json) -> Json {
    let Some((kind, content)) = any.as_object().and_then(|any| any.iter().next()) else {
        return Json::Null;
    };
    match kind.as_str() {
        "intValue" => content
            .as_str()
            .and_then(|text| text.parse::<i64>().ok())
            .into(),
        "doubleValue" => json!({"double": content.as_f64()}),
        "arrayValue" => content["values"]
            .as_array()
            .into_iter()
            .flatten()
            .map(value)
            .collect(),
        "kvlistValue" => attributes(&content["values"]),
        _ => content.clone(),
    }
}

fn attributes(pairs: &Json) -> Json {
    let pairs = pairs.as_array().into_iter().flatten();
    Json::Object(
        pairs
            .map(|pair| {
                (
                    pair["key"].as_str().expect("a key").to_owned(),
                    value(&pair["value"]),
                )
            })
            .collect::<Map<_, _>>(),
    )
}

#[test]
fn lines_become_the_records_that_the_collector_makes() {
    let table: Vec<Json> =
        serde_json::from_str(include_str!("table.json")).expect("the table is JSON");
    let mut differences = Vec::new();
    for row in &table {
        let arguments =
            arguments(&row["arguments"]).unwrap_or_else(|error| panic!("{}: {error}", row["name"]));
        let lines: Vec<&str> = row["lines"]
            .as_array()
            .unwrap()
            .iter()
            .filter_map(Json::as_str)
            .collect();
        let path = format!("FOLDER/{}", row["path"].as_str().unwrap_or("app.log"));
        // The Collector sends entries in the order in which they are complete.
        let sorted = |records: &Json| {
            let mut records: Vec<String> = records
                .as_array()
                .unwrap()
                .iter()
                .map(Json::to_string)
                .collect();
            records.sort_unstable();
            records
        };
        let (seen, expected) = (
            sorted(&records(&arguments, &batch(&path, &lines))),
            sorted(&row["expected"]),
        );
        if seen != expected {
            differences.push(format!(
                "{}\n seen {seen:#?}\n expected {expected:#?}",
                row["name"]
            ));
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    assert!(table.len() > 10);
}

#[test]
fn what_may_continue_stays_in_the_file() {
    let check = |arguments_json: Json, lines: &[&str], expected: Option<(usize, u64)>| {
        let arguments = arguments(&arguments_json).unwrap();
        assert!(arguments.reader.joins());
        let unfinished = arguments.reader.unfinished(&batch("/x", lines));
        let expected = expected.map(|(from, wait)| Unfinished {
            from,
            wait: std::time::Duration::from_millis(wait),
        });
        assert_eq!(unfinished, expected, "{arguments_json} {lines:?}");
    };
    let container =
        json!({"operators": [{"type": "container", "add_metadata_from_filepath": false}]});
    let (partial, whole) = (
        "2024-05-06T07:08:09Z stdout P a",
        "2024-05-06T07:08:09Z stdout F a",
    );
    check(container.clone(), &[whole, partial], Some((1, 5000)));
    check(container.clone(), &[partial, whole], None);
    let noop = json!({"type": "noop"});
    let between = json!({"operators": [noop, container["operators"][0], noop]});
    check(between, &[whole, partial], Some((1, 5000)));
    let first = json!({"operators": [{"type": "recombine", "combine_field": "body",
        "is_first_entry": "body matches \"^A\"", "force_flush_period": "1s"}]});
    check(first, &["A", "b", "A", "b"], Some((2, 1000)));
    let multiline = json!({"multiline": {"line_start_pattern": "^A"}});
    check(multiline, &["A", "b", "A"], Some((2, 500)));
    check(
        json!({"multiline": {"line_end_pattern": "Z$"}}),
        &["A", "Z"],
        None,
    );
    assert!(
        !arguments(&json!({"operators": [{"type": "json_parser"}]}))
            .unwrap()
            .reader
            .joins()
    );
}

#[test]
fn wrong_operators_are_named_with_their_place() {
    let check = |fields: Json, expected: &str| {
        let error = arguments(&fields).map(drop).unwrap_err();
        assert!(error.contains(expected), "{error}");
    };
    let operators = |operators: Json| json!({"operators": operators});
    check(
        operators(json!([{"type": "noop"}, {"type": "uri_parser"}])),
        "operators[1]: type: the operator \"uri_parser\" is not supported here",
    );
    check(
        operators(json!([{"type": "regex_parser", "regex": "a"}])),
        "needs a named group",
    );
    check(
        operators(json!([{"type": "regex_parser", "regex": "(?P<a>.)", "regx": 1}])),
        "unrecognized attribute name \"regx\"",
    );
    check(
        operators(json!([{"type": "move", "from": "a"}])),
        "must begin with body, attributes or resource",
    );
    check(
        operators(json!([{"type": "router", "routes": [{"expr": "true", "output": "x"}]}])),
        "the operator \"x\" does not exist",
    );
    check(
        operators(json!([{"type": "noop", "id": "a"}, {"type": "noop", "output": "a"}])),
        "must stand behind",
    );
    check(
        operators(json!([{"type": "filter", "expr": "body matches"}])),
        "a value is missing in the expression",
    );
    check(operators(json!(["noop"])), "expected an object such as");
    check(
        json!({"start_at": "middle"}),
        "must be \"end\" or \"beginning\"",
    );
    check(
        json!({"delete_after_read": true}),
        "files are never deleted",
    );
    check(json!({"max_log_size": "1GiB"}), "must be from 64B to 16MiB");
    check(
        json!({"multiline": {}}),
        "exactly one of line_start_pattern and line_end_pattern",
    );
}

#[test]
fn expressions_have_the_meaning_of_expr() {
    let entry = entry::Entry {
        body: JsonValue::parse(&r#"{"level": "error", "n": 5, "list": [1, "a"]}"#.into()).unwrap(),
        attributes: vec![("log.file.name".into(), "a.log".into())].into(),
        ..entry::Entry::default()
    };
    let check = |text: &str, expected: Result<bool, &str>| {
        let found = Expression::parse(text).and_then(|expression| expression.holds(&entry));
        match expected {
            Ok(expected) => assert_eq!(found, Ok(expected), "{text}"),
            Err(part) => {
                assert!(
                    found.as_ref().is_err_and(|error| error.contains(part)),
                    "{text}: {found:?}"
                )
            }
        }
    };
    for text in [
        "body.level == 'error'",
        "body[\"level\"] matches '^err' && body.n > 4",
        "attributes[\"log.file.name\"] endsWith \".log\"",
        "body.level in ['error', 'fatal'] and not (body.n == 6)",
        "body.n not in [1, 2]",
        "'level' in body",
        "body.missing == nil",
        "(body.missing ?? 'x') == 'x'",
        "body.n + 1 * 2 == 7",
        "body.list[1] == 'a'",
        "len(body.level) == 5 and upper(body.level) == \"ERROR\"",
        "type(body) == 'map' || false",
        "-body.n < -4.5",
        "$.n == 5.0",
    ] {
        check(text, Ok(true));
    }
    check("body.missing matches 'a'", Ok(false));
    check("body.missing contains 'a' or body.n == 1", Ok(false));
    check("body.n", Err("5 is neither true nor false"));
    check("body.n matches 'a'", Err("5 is not a text"));
    check("body.level < 3", Err("cannot be compared"));
    check(
        "level == 1",
        Err("\"level\" is neither body, attributes nor resource"),
    );
    check("body.level = 1", Err("\"=\" is not expected"));
    check("body.level == 'a", Err("a quote is not closed"));
    check(&"(".repeat(100_000), Err("more than 50 levels"));
    check(&"!".repeat(100_000), Err("more than 50 levels"));
}
