//! Tests of statements and conditions on whole messages. `alloy-bin/tests/system/collector.py` compares many more with a real
//! OpenTelemetry Collector.

mod expressions;
mod messages;
mod texts;

use alloy_formats::telemetry::{OtlpBatch, Signal};
use alloy_otlp_core::otlp_from_json;

use crate::{Conditions, Context, ErrorMode, Fault, Statements, filter, transform};

/// A message of one resource with one scope.
fn message(signal: Signal, items: &str) -> OtlpBatch {
    let (resources, scopes, list) = match signal {
        Signal::Traces => ("resourceSpans", "scopeSpans", "spans"),
        Signal::Metrics => ("resourceMetrics", "scopeMetrics", "metrics"),
        Signal::Logs => ("resourceLogs", "scopeLogs", "logRecords"),
    };
    let resource = r#"{"attributes":[{"key":"pod","value":{"stringValue":"p"}},{"key":"pid","value":{"intValue":7}}]}"#;
    let text = format!(
        r#"{{"{resources}":[{{"resource":{resource},"{scopes}":[{{"scope":{{"name":"lib"}},"{list}":[{items}]}}]}}]}}"#
    );
    otlp_from_json(signal, text.as_bytes(), 1 << 20).expect("a valid message")
}

/// A span with these members and attributes `a` = "b", `n` = 5 and `m` = {"x": [1, "y"]}.
fn span(members: &str) -> String {
    let map = r#"{"kvlistValue":{"values":[{"key":"x","value":{"arrayValue":{"values":[{"intValue":1},{"stringValue":"y"}]}}}]}}"#;
    format!(
        r#"{{"traceId":"0102030405060708090a0b0c0d0e0f10","spanId":"0102030405060708",{members}"attributes":[
            {{"key":"a","value":{{"stringValue":"b"}}}},{{"key":"n","value":{{"intValue":5}}}},{{"key":"m","value":{map}}}]}}"#
    )
}

fn texts(all: &[&str]) -> Vec<String> {
    all.iter().map(|text| (*text).to_owned()).collect()
}

/// Executes statements and returns the message with the errors.
fn execute(batch: &OtlpBatch, context: Context, statements: &[&str]) -> (OtlpBatch, Vec<String>) {
    let group = Statements::compile(
        batch.signal,
        Some(context),
        &texts(statements),
        &[],
        ErrorMode::Ignore,
    );
    let group = group.unwrap_or_else(|refused| panic!("{refused:?}"));
    let mut faults = Vec::new();
    let mut report = |_: &str, _, fault: &Fault| faults.push(fault.to_string());
    let changed = transform(batch, &[group], &mut report).expect("errors are ignored");
    (changed, faults)
}

/// Returns the message without the items for which a condition holds.
fn without(batch: &OtlpBatch, context: Option<Context>, conditions: &[&str]) -> OtlpBatch {
    let groups = Conditions::compile(batch.signal, context, &texts(conditions), ErrorMode::Ignore);
    let groups = groups.unwrap_or_else(|refused| panic!("{refused:?}"));
    filter(batch, &groups, &mut |text, _, fault| {
        panic!("{text}: {fault}")
    })
    .expect("no errors")
}
