//! One line for each condition: the spans of a trace, and whether the condition holds. The results of the OpenTelemetry
//! Collector are compared in `alloy-bin/tests/system/collector.py`.

use std::time::Duration;

use regex::Regex;

use super::*;
use crate::{Part, Wanted};
use alloy_formats::telemetry::Signal;
use alloy_otlp_core::otlp_from_json;
use alloy_ottl::{Context, ErrorMode};

/// Returns a message with spans of trace 1, each with these fields in JSON.
pub(crate) fn spans(all: &[&str]) -> OtlpBatch {
    let all: Vec<String> = all
        .iter()
        .map(|fields| format!(r#"{{"traceId":"{:032x}",{fields}}}"#, 1))
        .collect();
    let resource = r#"{"attributes":[{"key":"zone","value":{"stringValue":"a"}},{"key":"empty","value":{"stringValue":""}}]}"#;
    let text = format!(
        r#"{{"resourceSpans":[{{"resource":{resource},"scopeSpans":[{{"spans":[{}]}}]}}]}}"#,
        all.join(",")
    );
    otlp_from_json(Signal::Traces, text.as_bytes(), 1 << 20)
        .unwrap_or_else(|error| panic!("{error}: {text}"))
}

fn attribute(key: &str, value: &str) -> String {
    format!(r#""attributes":[{{"key":"{key}","value":{value}}}]"#)
}

fn holds(rule: &mut Rule, spans: &OtlpBatch, now: Instant) -> Result<bool, Fault> {
    let id = TraceId::of(&1_u128.to_be_bytes());
    rule.holds(&Trace { id, spans }, now, &mut |_, _, _| ())
}

#[track_caller]
fn check(mut rule: Rule, all: &[&str], expected: bool) {
    let result = holds(&mut rule, &spans(all), Instant::now());
    assert_eq!(result.ok(), Some(expected), "{rule:?}: {all:?}");
}

#[test]
fn a_latency_is_the_time_between_the_first_start_and_the_last_end() {
    let one = r#""startTimeUnixNano":"5000000000","endTimeUnixNano":"5010000000""#;
    let other = r#""startTimeUnixNano":"4990000000","endTimeUnixNano":"5005000000""#;
    let latency = |above_ms, up_to_ms| Rule::Latency { above_ms, up_to_ms };
    check(latency(10, None), &[one], false);
    check(latency(9, None), &[one], true);
    check(latency(19, None), &[one, other], true);
    check(latency(20, None), &[one, other], false);
    check(latency(5, Some(20)), &[one, other], true);
    check(latency(5, Some(19)), &[one, other], false);
}

#[test]
fn attributes_of_resources_and_spans_count() {
    let rule = |key: &str, wanted: Wanted, is_inverted| {
        Rule::Attribute(Attribute {
            key: key.to_owned(),
            wanted,
            is_inverted,
        })
    };
    let texts =
        |texts: &[&str]| Wanted::Texts(texts.iter().map(|text| (*text).to_owned()).collect());
    let pattern = |pattern: &str| Wanted::Patterns(vec![Regex::new(pattern).unwrap()]);
    let user = attribute("user", r#"{"stringValue":"ann"}"#);
    let size = attribute("size", r#"{"intValue":"7"}"#);
    let flag = attribute("flag", r#"{"boolValue":true}"#);
    check(rule("zone", texts(&["a"]), false), &[&size], true);
    check(rule("zone", texts(&["b"]), false), &[&size], false);
    check(
        rule("user", texts(&["ann", "bob"]), false),
        &[&size, &user],
        true,
    );
    check(rule("user", texts(&["ann"]), true), &[&size, &user], false);
    check(rule("user", texts(&["ann"]), true), &[&size], true);
    check(rule("user", pattern("^a"), false), &[&user], true);
    check(rule("user", pattern("^n"), false), &[&user], false);
    check(
        rule("size", Wanted::Integer { min: 7, max: 9 }, false),
        &[&size],
        true,
    );
    check(
        rule("size", Wanted::Integer { min: 8, max: 9 }, false),
        &[&size],
        false,
    );
    check(
        rule("size", Wanted::Integer { min: 7, max: 7 }, true),
        &[&size],
        false,
    );
    check(rule("flag", Wanted::Bool(true), false), &[&flag], true);
    check(rule("flag", Wanted::Bool(false), false), &[&flag], false);
    // Values of other types.
    check(rule("size", texts(&["7"]), false), &[&size], false);
    check(
        rule("user", Wanted::Integer { min: -1, max: 1 }, false),
        &[&user],
        true,
    );
    check(rule("user", Wanted::Bool(false), false), &[&user], true);
    check(rule("empty", pattern("^$"), false), &[&size], true);
    check(
        rule("none", pattern("^$"), false),
        &[&attribute("none", r#"{"stringValue":""}"#)],
        false,
    );
}

#[test]
fn other_properties_of_spans() {
    let (failed, fine) = (r#""name":"a","status":{"code":2}"#, r#""name":"b""#);
    check(Rule::StatusCode(vec![2]), &[fine, failed], true);
    check(Rule::StatusCode(vec![1, 2]), &[fine], false);
    check(Rule::StatusCode(vec![0]), &[fine], true);
    check(Rule::SpanCount(2..=2), &[fine, failed], true);
    check(Rule::SpanCount(3..=9), &[fine, failed], false);
    check(Rule::TraceFlags, &[r#""flags":257"#], true);
    check(Rule::TraceFlags, &[r#""flags":256"#, fine], false);
    let state = |values: &[&str]| Rule::TraceState {
        key: "b".to_owned(),
        values: values.iter().map(|value| (*value).to_owned()).collect(),
    };
    check(state(&["2"]), &[fine, r#""traceState":"a=1, b=2""#], true);
    check(state(&["1"]), &[r#""traceState":"a=1,b=2""#], false);
    check(state(&[""]), &[r#""traceState":"b=""#], false);
}

#[test]
fn conditions_in_ottl_look_at_spans_and_events() {
    let rule = |context, condition: &str, mode| {
        Rule::Ottl(
            Conditions::compile(Signal::Traces, Some(context), &[condition.to_owned()], mode)
                .unwrap(),
        )
    };
    let span = r#""name":"a","events":[{"name":"boom"}]"#;
    check(
        rule(Context::Span, r#"name == "a""#, ErrorMode::Ignore),
        &[r#""name":"b""#, span],
        true,
    );
    check(
        rule(Context::Span, r#"name == "c""#, ErrorMode::Ignore),
        &[span],
        false,
    );
    check(
        rule(Context::SpanEvent, r#"name == "boom""#, ErrorMode::Ignore),
        &[span],
        true,
    );
    check(
        rule(Context::SpanEvent, r#"name == "a""#, ErrorMode::Ignore),
        &[span],
        false,
    );
    let fails = r#"Int(ParseJSON(name)) == 1"#;
    check(
        rule(Context::Span, fails, ErrorMode::Ignore),
        &[span],
        false,
    );
    let mut failing = rule(Context::Span, fails, ErrorMode::Propagate);
    assert!(holds(&mut failing, &spans(&[span]), Instant::now()).is_err());
}

#[test]
fn policies_contain_others() {
    let failed = || Rule::StatusCode(vec![2]);
    let (bad, fine) = (r#""status":{"code":2}"#, r#""name":"b""#);
    check(Rule::Not(Box::new(failed())), &[bad], false);
    check(Rule::Not(Box::new(failed())), &[fine], true);
    check(
        Rule::And(vec![failed(), Rule::SpanCount(1..=1)]),
        &[bad],
        true,
    );
    check(
        Rule::And(vec![failed(), Rule::SpanCount(1..=1)]),
        &[bad, fine],
        false,
    );
}

#[test]
fn limits_let_bursts_pass_and_fill_up_again() {
    let start = Instant::now();
    let two = spans(&[r#""name":"a""#; 2]);
    let at = |rule: &mut Rule, ms| holds(rule, &two, start + Duration::from_millis(ms)).unwrap();
    let mut rate = Rule::Spans(Limit::new(2, None));
    assert_eq!(
        [0, 0, 0, 500, 999, 1000].map(|ms| at(&mut rate, ms)),
        [true, true, false, false, false, true]
    );
    let mut small = Rule::Spans(Limit::new(100, Some(1)));
    assert!(
        !at(&mut small, 0) && !at(&mut small, 60_000),
        "the trace is larger than a burst"
    );
    let bytes = two.body.len() as u64;
    let mut bytes = Rule::Bytes(Limit::new(bytes, Some(bytes)));
    assert_eq!(
        [0, 500, 1000].map(|ms| at(&mut bytes, ms)),
        [true, false, true]
    );
}

#[test]
fn parts_of_a_composite_have_their_own_room() {
    let start = Instant::now();
    let (bad, fine) = (
        spans(&[r#""status":{"code":2}"#; 2]),
        spans(&[r#""name":"b""#; 2]),
    );
    let part = |rule, spans_max| Part {
        rule,
        spans_max,
        spans: 0,
    };
    let parts = vec![part(Rule::StatusCode(vec![2]), 4), part(Rule::Always, 2)];
    let mut rule = Rule::Composite(Composite::new(10, parts));
    let mut at = |spans, ms| holds(&mut rule, spans, start + Duration::from_millis(ms)).unwrap();
    assert_eq!([at(&bad, 0), at(&bad, 0), at(&bad, 0)], [true, true, false]);
    assert_eq!([at(&fine, 10), at(&fine, 10)], [true, false]);
    assert_eq!(
        [at(&bad, 1000), at(&fine, 1999)],
        [true, true],
        "the next second has room again"
    );
}

#[test]
fn a_share_of_the_ids_is_sampled() {
    let threshold = trace_id_threshold(25.0);
    let id = |number: u128| {
        number
            .wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835)
            .to_be_bytes()
    };
    let is_sampled = |number: &u128| hash("default-hash-seed", TraceId(id(*number))) <= threshold;
    let sampled = (1..=10_000).filter(is_sampled).count();
    assert!((2_350..2_650).contains(&sampled), "{sampled}");
    assert_eq!(
        [
            trace_id_threshold(0.0),
            trace_id_threshold(100.0),
            trace_id_threshold(-5.0)
        ],
        [0, u64::MAX, 0]
    );
    // Members of all versions must sample the same traces.
    assert_eq!(
        hash("salt", TraceId(*b"0123456789abcdef")),
        14793480036978897265
    );
    // The first value is that of FNV-1a for an empty text.
    assert_eq!(
        hash("", TraceId([0; 16])),
        (0..16).fold(0xcbf2_9ce4_8422_2325_u64, |hash, _| hash
            .wrapping_mul(0x0100_0000_01b3))
    );
}
