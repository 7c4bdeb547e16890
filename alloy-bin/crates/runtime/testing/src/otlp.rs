//! Short texts as configurations of components and as OTLP messages, for unit tests.

use alloy_config::syntax::{Sources, Span, parse};
use alloy_config::{Decode, Scope, decode_statements};
use alloy_formats::telemetry::{OtlpBatch, Signal};
use alloy_otlp_core::{otlp_from_json, print_otlp};

/// Decodes the text of a block's body. The error is what the user would see.
pub fn decode<T: Decode>(text: &str) -> Result<T, String> {
    let mut sources = Sources::default();
    let source = sources.add("test.alloy", text.to_owned());
    let (file, diagnostics) = parse(&sources, source);
    assert!(
        !diagnostics.has_errors(),
        "{}",
        diagnostics.render(&sources)
    );
    let header = Span {
        source,
        ..Span::default()
    };
    decode_statements(&file.statements, header, &Scope::default())
        .map_err(|found| found.render(&sources))
}

/// Reads a message from JSON.
pub fn message(signal: Signal, json: &str) -> OtlpBatch {
    otlp_from_json(signal, json.as_bytes(), 1 << 20)
        .unwrap_or_else(|error| panic!("{error}: {json}"))
}

/// Returns a message with one span that has these fields, in JSON.
pub fn span(fields: &str) -> OtlpBatch {
    message(
        Signal::Traces,
        &format!(r#"{{"resourceSpans":[{{"scopeSpans":[{{"spans":[{{{fields}}}]}}]}}]}}"#),
    )
}

/// Returns attributes in JSON. A value is written as in JSON; a whole number becomes an integer.
pub fn attributes(pairs: &[(&str, &str)]) -> String {
    let pair = |(name, value): &(&str, &str)| {
        let kind = match value.as_bytes()[0] {
            b'"' => "stringValue",
            b't' | b'f' => "boolValue",
            _ if value.contains('.') => "doubleValue",
            b'{' => return format!(r#"{{"key":"{name}","value":{value}}}"#),
            _ => "intValue",
        };
        format!(r#"{{"key":"{name}","value":{{"{kind}":{value}}}}}"#)
    };
    format!("[{}]", pairs.iter().map(pair).collect::<Vec<_>>().join(","))
}

/// Checks that two messages have the same fields.
#[track_caller]
pub fn assert_same(seen: &OtlpBatch, expected: &OtlpBatch) {
    assert_eq!(print_otlp(seen), print_otlp(expected));
    assert_eq!(seen.items, expected.items);
}
