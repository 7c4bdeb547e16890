//! The expected results are those of a Collector with the same actions.

use super::*;
use crate::processing::Arguments;
use alloy_testing::otlp::{assert_same, attributes, decode, message, span};

struct Only(ProcessorAttributes);

impl Decode for Only {
    fn decode(body: &mut Body<'_>) -> Self {
        Only(ProcessorAttributes::decode(body, &[Signal::Traces]))
    }
}

fn check(action: &str, before: &[(&str, &str)], after: &[(&str, &str)]) {
    let Only(processor) = decode(&format!("action {{ {action} }}").replace("; ", "\n"))
        .unwrap_or_else(|error| panic!("{error}"));
    let of = |pairs| span(&format!(r#""name":"x","attributes":{}"#, attributes(pairs)));
    assert_same(&processor.process(&of(before)), &of(after));
}

#[test]
fn every_action_does_what_its_name_says() {
    let a = [("a", "\"1\"")];
    check(
        r#"key = "b"; action = "insert"; value = 5"#,
        &a,
        &[("a", "\"1\""), ("b", "5")],
    );
    check(r#"key = "a"; action = "insert"; value = 5"#, &a, &a);
    check(
        r#"key = "b"; action = "INSERT"; from_attribute = "a""#,
        &a,
        &[("a", "\"1\""), ("b", "\"1\"")],
    );
    check(
        r#"key = "b"; action = "upsert"; from_attribute = "c""#,
        &a,
        &a,
    );
    check(
        r#"key = "a"; action = "update"; value = 1.5"#,
        &a,
        &[("a", "1.5")],
    );
    check(r#"key = "b"; action = "update"; value = true"#, &a, &a);
    check(
        r#"key = "a"; action = "upsert"; value = true"#,
        &a,
        &[("a", "true")],
    );
    let three = [("a.x", "1"), ("b", "2"), ("a.y", "3")];
    check(
        r#"key = "b"; action = "delete""#,
        &three,
        &[("a.x", "1"), ("a.y", "3")],
    );
    check(
        r#"pattern = "^a"; action = "delete""#,
        &three,
        &[("b", "2")],
    );
    check(
        r#"key = "b"; pattern = "x"; action = "delete""#,
        &three,
        &[("a.y", "3")],
    );
}

#[test]
fn without_actions_nothing_changes() {
    let Only(processor) = decode("").unwrap_or_else(|error| panic!("{error}"));
    let batch = span(r#""name":"x","attributes":[]"#);
    assert_same(&processor.process(&batch), &batch);
}

#[test]
fn hashes_are_sha256_of_the_value() {
    let check = |value: &str, hash: &str| {
        check(
            r#"key = "a"; action = "hash""#,
            &[("a", value)],
            &[("a", &format!("\"{hash}\""))],
        );
    };
    // `printf a | sha256sum`, `printf '\x01' | sha256sum`, and eight bytes for numbers.
    check(
        "\"a\"",
        "ca978112ca1bbdcafac231b39a23dc4da786eff8147c4e72b9807785afee48bb",
    );
    check(
        "true",
        "4bf5122f344554c53bde2ebb8cd2b7e3d1600ad631c385a5d7cce23c7785459a",
    );
    check(
        "1",
        "7c9fa136d4413fa6173637e883b6998d32e1d675f88cddff9dcbcf331820f4b8",
    );
    check(r#"{"arrayValue":{}}"#, "");
}

#[test]
fn extracted_groups_replace_attributes() {
    let pattern =
        r#"key = "url"; action = "extract"; pattern = `^/v1/(?P<user>[^/]*)/(?P<id>\d+)?`"#;
    let before = [("url", "\"/v1/me/7\""), ("id", "0")];
    check(
        pattern,
        &before,
        &[("url", "\"/v1/me/7\""), ("id", "\"7\""), ("user", "\"me\"")],
    );
    check(pattern, &[("url", "\"/v2\"")], &[("url", "\"/v2\"")]);
    let after = [("url", "\"/v1/me/\""), ("user", "\"me\""), ("id", "\"\"")];
    check(pattern, &[("url", "\"/v1/me/\"")], &after);
    check(pattern, &[("url", "5")], &[("url", "5")]);
}

#[test]
fn what_cannot_be_converted_stays() {
    let check = |to: &str, before: &str, after: &str| {
        let action = format!(r#"key = "a"; action = "convert"; converted_type = "{to}""#);
        check(&action, &[("a", before)], &[("a", after)]);
    };
    check("int", "\"-12\"", "-12");
    check("int", "\"12 \"", "\"12 \"");
    check("int", "2.9", "2");
    check("int", "true", "1");
    check("double", "\"1e3\"", "1000.0");
    check("double", "\"1e999\"", "\"1e999\"");
    check("double", "3", "3.0");
    check("string", "2.50", "\"2.5\"");
    check("string", "false", "\"false\"");
    check(
        "string",
        r#"{"arrayValue":{"values":[{"intValue":1}]}}"#,
        "\"[1]\"",
    );
    check("int", r#"{"arrayValue":{}}"#, r#"{"arrayValue":{}}"#);
}

#[test]
fn include_and_exclude_select_spans() {
    let spans = r#"{"resourceSpans":[
        {"resource":{"attributes":[{"key":"service.name","value":{"stringValue":"shop"}}]},"scopeSpans":[{"scope":{"name":"lib","version":"2"},"spans":[
            {"name":"buy","kind":2,"attributes":[{"key":"n","value":{"intValue":1}}]},
            {"name":"sell","kind":3,"attributes":[{"key":"n","value":{"intValue":12}}]}]}]},
        {"scopeSpans":[{"spans":[{"name":"buy"}]}]}]}"#;
    let check = |blocks: &str, marked: [bool; 3]| {
        let text = format!("action {{\nkey = \"m\"\naction = \"insert\"\nvalue = 1\n}}\n{blocks}")
            .replace("; ", "\n");
        let Only(processor) = decode(&text).unwrap_or_else(|error| panic!("{error}"));
        let after = processor.process(&message(Signal::Traces, spans));
        let mut seen = Vec::new();
        alloy_otlp_core::for_each_otlp_item(&after, |item| {
            seen.push(item.attributes.get("m").is_some())
        });
        assert_eq!(seen, marked, "{blocks}");
    };
    check("", [true, true, true]);
    check(
        r#"include { match_type = "strict"; services = ["shop"]; }"#,
        [true, true, false],
    );
    check(
        r#"exclude { match_type = "regexp"; services = ["nil"]; }"#,
        [true, true, false],
    );
    check(
        r#"include { match_type = "regexp"; span_names = ["^b"]; }"#,
        [true, false, true],
    );
    check(
        r#"include { match_type = "strict"; span_kinds = ["SPAN_KIND_CLIENT"]; }"#,
        [false, true, false],
    );
    check(
        "include { match_type = \"strict\"; library {; name = \"lib\"; version = \"2\"; }; }",
        [true, true, false],
    );
    check(
        "exclude { match_type = \"strict\"; library {; name = \"\"; }; }",
        [true, true, false],
    );
    check(
        "include { match_type = \"strict\"; attribute {; key = \"n\"; }; }",
        [true, true, false],
    );
    check(
        "include { match_type = \"strict\"; attribute {; key = \"n\"; value = 1; }; }",
        [true, false, false],
    );
    check(
        "include { match_type = \"strict\"; attribute {; key = \"n\"; value = \"1\"; }; }",
        [false; 3],
    );
    check(
        "include { match_type = \"regexp\"; attribute {; key = \"n\"; value = \"^1\"; }; }",
        [true, true, false],
    );
    check(
        "include { match_type = \"strict\"; resource {; key = \"service.name\"; }; }
         exclude { match_type = \"strict\"; span_names = [\"buy\"]; }",
        [false, true, false],
    );
}

#[test]
fn logs_and_metrics_have_their_own_properties() {
    let check = |signal, include: &str, json: &str, marked: &[bool]| {
        struct All(ProcessorAttributes);
        impl Decode for All {
            fn decode(body: &mut Body<'_>) -> Self {
                All(ProcessorAttributes::decode(body, &[]))
            }
        }
        let text = format!(
            "action {{\nkey = \"m\"\naction = \"insert\"\nvalue = 1\n}}\ninclude {{\nmatch_type = \"strict\"\n{include}\n}}"
        );
        let All(processor) =
            decode(&text.replace("; ", "\n")).unwrap_or_else(|error| panic!("{error}"));
        let after = processor.process(&message(signal, json));
        let mut seen = Vec::new();
        alloy_otlp_core::for_each_otlp_item(&after, |item| {
            seen.push(item.attributes.get("m").is_some())
        });
        assert_eq!(seen, marked, "{include}");
    };
    let logs = r#"{"resourceLogs":[{"scopeLogs":[{"logRecords":[
        {"severityNumber":9,"severityText":"info","body":{"stringValue":"a"}},{"severityNumber":17,"body":{"intValue":7}},{}]}]}]}"#;
    check(
        Signal::Logs,
        r#"log_bodies = ["7"]"#,
        logs,
        &[false, true, false],
    );
    check(
        Signal::Logs,
        r#"log_severity_texts = ["info"]"#,
        logs,
        &[true, false, false],
    );
    check(
        Signal::Logs,
        "log_severity {; min = \"INFO2\"; match_undefined = true; }",
        logs,
        &[false, true, true],
    );
    let metrics = r#"{"resourceMetrics":[{"scopeMetrics":[{"metrics":[
        {"name":"a","gauge":{"dataPoints":[{},{}]}},{"name":"b","sum":{"dataPoints":[{}]}}]}]}]}"#;
    check(
        Signal::Metrics,
        r#"metric_names = ["a"]"#,
        metrics,
        &[true, true, false],
    );
    check(
        Signal::Metrics,
        "resource {; key = \"none\"; }",
        metrics,
        &[true, true, true],
    );
}

#[test]
fn wrong_blocks_say_what_to_do() {
    let check = |text: &str, expected: &str| {
        let error = decode::<Only>(&text.replace("; ", "\n"))
            .err()
            .unwrap_or_default();
        assert!(error.contains(expected), "{text}: {error}");
    };
    check(
        r#"action {; key = "a"; action = "drop"; }"#,
        "\"drop\" is none of insert, update, upsert, delete",
    );
    check(r#"action {; action = "insert"; value = 1; }"#, "needs key");
    check(r#"action {; action = "delete"; }"#, "needs key or pattern");
    check(
        r#"action {; key = "a"; action = "insert"; }"#,
        "either value or from_attribute",
    );
    check(
        r#"action {; key = "a"; action = "insert"; value = 1; from_attribute = "b"; }"#,
        "either value or",
    );
    check(
        r#"action {; key = "a"; action = "hash"; value = 1; }"#,
        "does not use value",
    );
    check(
        r#"action {; key = "a"; action = "extract"; pattern = "(.*)"; }"#,
        "every group needs a name",
    );
    check(
        r#"action {; key = "a"; action = "extract"; pattern = "(?P<a>"; }"#,
        "pattern",
    );
    check(
        r#"action {; key = "a"; action = "convert"; }"#,
        "needs converted_type",
    );
    check(
        r#"action {; key = "a"; action = "convert"; converted_type = "bool"; }"#,
        "expected one of",
    );
    check(
        r#"action {; key = "a"; action = "upsert"; from_context = "metadata.X-Api-Key"; }"#,
        "may name a credential",
    );
    let action = r#"action {; key = "a"; action = "hash"; }; "#;
    check(
        &format!("{action}include {{; match_type = \"strict\"; }}"),
        "set at least one of services",
    );
    check(
        &format!("{action}exclude {{; match_type = \"strict\"; log_bodies = [\"a\"]; }}"),
        "\"log_bodies\" is not for traces",
    );
    check(
        &format!("{action}include {{; match_type = \"strict\"; span_kinds = [\"server\"]; }}"),
        "\"server\" is none of SPAN_KIND_INTERNAL",
    );
    let error = decode::<Arguments<ProcessorAttributes>>("")
        .err()
        .unwrap_or_default();
    assert!(
        error.contains("missing required block \"output\""),
        "{error}"
    );
}
