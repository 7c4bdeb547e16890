//! Values: literals, paths, functions and comparisons.

use super::{execute, message, span};
use crate::Context;
use alloy_formats::telemetry::Signal;
use alloy_otlp_core::print_otlp;

/// Stores the value of an expression as JSON, and compares it. An error is `error: ...`.
fn check(expression: &str, expected: &str) {
    let batch = message(Signal::Traces, &span(r#""name":"query","kind":3,"#));
    let statement = format!(r#"set(name, String({expression}))"#);
    let (changed, faults) = execute(&batch, Context::Span, &[&statement]);
    let got = match faults.first() {
        Some(fault) => format!("error: {fault}"),
        None => {
            let printed = print_otlp(&changed);
            let line = printed
                .lines()
                .map(str::trim)
                .filter_map(|line| line.strip_prefix("name: "))
                .nth(1);
            line.unwrap_or_default()
                .trim_matches('"')
                .replace("\\\"", "\"")
                .replace("\\\\", "\\")
        }
    };
    assert_eq!(got, expected, "{expression}");
}

#[test]
fn paths_lead_to_fields_attributes_and_their_parts() {
    check("name", "query");
    check("span.name", "query");
    check("kind", "3");
    check("kind.string", "Client");
    check("trace_id.string", "0102030405060708090a0b0c0d0e0f10");
    check(r#"attributes["a"]"#, "b");
    check(r#"attributes["m"]["x"][1]"#, "y");
    check(
        r#"attributes["m"]["x"][2]"#,
        "error: index 2 is out of bounds",
    );
    check(r#"attributes["m"]["none"]["x"]"#, "query");
    check(
        r#"attributes["a"]["x"]"#,
        "error: a string cannot be indexed like this",
    );
    check(r#"resource.attributes["pid"]"#, "7");
    check("instrumentation_scope.name", "lib");
}

#[test]
fn numbers_are_calculated_as_in_go() {
    check("1 + 2 * 3", "7");
    check("(1 + 2) * 3 - 1", "8");
    check("-7 / 2", "-3");
    check("-7 / 2.0", "-3.5");
    check(r#"-attributes["n"]"#, "-5");
    check("1 / 0", "error: division by zero");
    check(
        r#"attributes["n"] + name"#,
        "error: cannot calculate with an int and a string",
    );
    check("Duration(\"1m\") - Duration(\"1s\")", "59000000000");
}

#[test]
fn functions_have_the_results_of_the_collector() {
    check(r#"Concat([name, 1, true, nil], "-")"#, "query-1-true-<nil>");
    check(r#"Len({"a": 1, "b": 2,})"#, "2");
    check(r#"Base64Decode("c2hvcA==")"#, "shop");
    check(
        r#"ExtractGrokPatterns("id=7", "%{ID}", true, ["ID=id=%{INT:id:int}"])["id"]"#,
        "7",
    );
    check(
        r#"UnixSeconds(Time("2024-07-15 10:30:45 CEST", "%F %T %Z", "Europe/Berlin"))"#,
        "1721032245",
    );
    check(r#"Split("a/b/c", "/")[1]"#, "b");
    check(
        r#"Split("a/b/c", "/")[3]"#,
        "error: index 3 is out of bounds",
    );
    check(r#"Substring("abcdef", 1, 3)"#, "bcd");
    check(r#"IsInCIDR("::ffff:10.1.2.3", ["10.0.0.0/8"])"#, "true");
    check(r#"IsInCIDR("unknown", ["0.0.0.0/0", "::/0"])"#, "false");
    check(r#"Int(Double("0x1p4"))"#, "16");
    check(
        r#"ConvertCase("HTTPServerName2x", "snake")"#,
        "http_server_name_2_x",
    );
    check(
        r#"ConvertCase("http_server-name", "camel")"#,
        "HttpServerName",
    );
    check(
        r#"SHA256("name")"#,
        "82a3537ff0dbce7eec35d69edc3a189ee6f17d82f353a553f9aa96cb0be3ce89",
    );
    check(r#"FNV("name")"#, "-4270347329889690746");
    check(r#"Murmur3Hash("")"#, "00000000");
    check(r#"Murmur3Hash128("")"#, "00000000000000000000000000000000");
    check(r#"Murmur3Hash("name")"#, "f043afdb");
    check(
        r#"Murmur3Hash128("name")"#,
        "ebda08fcdf95ce673ac70be02c22e003",
    );
    check(r#"Murmur3Hash("a longer name")"#, "f8afd893");
    check(
        r#"Murmur3Hash128("a longer name")"#,
        "1601b9b718edbdac6971ef300d228e8e",
    );
    check(
        r#"Murmur3Hash("a much longer name that has more than one block")"#,
        "c0cad1c3",
    );
    check(
        r#"Murmur3Hash128("a much longer name that has more than one block")"#,
        "5c1119bd7efad3b1638a116cee9a786e",
    );
    for (function, version) in [("UUID", 4), ("UUIDv7", 7)] {
        let form = format!(
            "^[0-9a-f]{{8}}-[0-9a-f]{{4}}-{version}[0-9a-f]{{3}}-[89ab][0-9a-f]{{3}}-[0-9a-f]{{12}}$"
        );
        check(&format!("IsMatch({function}(), {form:?})"), "true");
    }
    check(r#"ParseJSON("{\"a\":[1,\"<\"]}")"#, r#"{"a":[1,"\u003c"]}"#);
    check(r#"ParseKeyValue("a=1 b='2 3'")"#, r#"{"a":"1","b":"2 3"}"#);
    check(r#"ExtractPatterns("user 42", "(?P<id>\\d+)")["id"]"#, "42");
    check(r#"Int("12") + Int(2.9)"#, "14");
    check(r#"Int("x")"#, r#"error: "x" is no whole number"#);
    check(r#"Len(attributes["m"]["x"])"#, "2");
    check(
        r#"Format("%x|%#x|%.3d|%d", [-255, 255, 7, "a"])"#,
        "-ff|0xff|007|%!d(string=a)",
    );
    check(
        r#"UnixSeconds(Time("2024-07-15 10:30:45 CEST", "%F %T %Z", "Europe/Berlin"))"#,
        "1721032245",
    );
    check(
        r#"Format("%03d|%-4s|%.1f", [7, "a", 2.55])"#,
        "007|a   |2.5",
    );
    check(
        r#"FormatTime(Time("2023-05-06 07:08:09", "%Y-%m-%d %H:%M:%S", "UTC"), "%e %b %Y, %l:%M %P")"#,
        " 6 May 2023, 7:08 am",
    );
    check(
        r#"UnixSeconds(Time("2012-11-01T22:08:41+0200", "%Y-%m-%dT%H:%M:%S%z"))"#,
        "1351800521",
    );
    check(r#"Hours(Duration("1h30m"))"#, "1.5");
    check("IsRootSpan()", "true");
}

#[test]
fn values_of_different_types_are_never_equal_nor_less() {
    let holds = |condition: &str| {
        let batch = message(Signal::Traces, &span(""));
        let all = super::without(&batch, Some(Context::Span), &[condition]).items;
        all == 0
    };
    for condition in [
        r#"attributes["n"] == 5"#,
        r#"attributes["n"] == 5.0"#,
        r#"attributes["n"] != "5""#,
        r#"attributes["none"] == nil"#,
        r#"attributes["m"]["x"] == [1, "y"]"#,
        r#"not (attributes["n"] < 5 or attributes["a"] != "b")"#,
        r#"(attributes["n"] + 1) * 2 == 12"#,
        r#"IsMatch(attributes["a"], "^b$") and true"#,
        "0x01 < 0x02",
    ] {
        assert!(holds(condition), "{condition}");
    }
    for condition in [
        r#"attributes["n"] == "5""#,
        r#"attributes["n"] < "6""#,
        r#"attributes["none"] < 1"#,
        r#"attributes["m"]["x"] == [1.0, "y"]"#,
        "not true",
    ] {
        assert!(!holds(condition), "{condition}");
    }
}

#[test]
fn a_text_cannot_become_many_times_its_size() {
    let faults = |body: String, statement: &str| {
        let record = serde_json::json!({"body": {"stringValue": body}}).to_string();
        let batch = super::message(alloy_formats::telemetry::Signal::Logs, &record);
        super::execute(
            &batch,
            crate::Context::Log,
            &["set(cache[\"a\"], ParseJSON(body))", statement],
        )
        .1
        .concat()
    };
    let list = |count: usize| format!("[{}1]", "1,".repeat(count));
    assert_eq!(faults(list(90_000), "flatten(cache)"), "");
    assert!(faults(list(110_000), "flatten(cache)").contains("more than 100000 values"));
    let long_key = format!("{{\"{}\": {}}}", "k".repeat(10_000), list(1000));
    assert!(faults(long_key, "flatten(cache)").contains("the flattened keys have more than"));
}
