//! Properties of the parsers of Jaeger, Zipkin, remote write, OTTL and templates, for any input.

use std::collections::BTreeMap;

use alloy_formats::telemetry::{OtlpBatch, Signal};
use alloy_formats::{RemoteWriteVersion, read_remote_write};
use alloy_otlp::{
    ThriftProtocol, jaeger_packet_to_otlp, jaeger_protobuf_to_otlp, jaeger_thrift_within,
    zipkin_json_to_otlp, zipkin_protobuf_to_otlp,
};
use alloy_otlp_core::{check_otlp, otlp_from_json};
use alloy_ottl::{Conditions, ErrorMode, Statements, filter, transform};
use alloy_template::Template;

const BYTES_MAX: usize = 1 << 20;

/// Checks that a batch is valid OTLP with as many items as it says.
fn check_batch(batch: OtlpBatch) {
    assert_eq!(
        check_otlp(batch.signal, batch.body)
            .expect("our own message")
            .items,
        batch.items
    );
}

/// Jaeger's spans in both encodings of Thrift and in protobuf are refused, or become valid OTLP.
pub(crate) fn jaeger(bytes: &[u8]) {
    let packets = [ThriftProtocol::Binary, ThriftProtocol::Compact]
        .map(|protocol| jaeger_packet_to_otlp(bytes, protocol));
    let others = jaeger_thrift_within(bytes, BYTES_MAX)
        .into_iter()
        .chain([jaeger_protobuf_to_otlp(bytes)]);
    others.chain(packets).flatten().for_each(check_batch);
}

/// Zipkin's spans are refused, or become valid OTLP.
pub(crate) fn zipkin(bytes: &[u8]) {
    for reads_tags in [false, true] {
        let read = [zipkin_json_to_otlp, zipkin_protobuf_to_otlp]
            .map(|read| read(bytes, reads_tags, BYTES_MAX));
        read.into_iter().flatten().for_each(check_batch);
    }
}

/// A request of either version is refused, or has the samples that it counts, each with a name, within the limit.
pub(crate) fn remote_write(bytes: &[u8]) {
    for version in [RemoteWriteVersion::First, RemoteWriteVersion::Second] {
        let Ok(written) = read_remote_write(bytes, version, true, &[1, 2], BYTES_MAX) else {
            continue;
        };
        let samples = || written.batches.iter().flat_map(|batch| batch.iter());
        assert_eq!(
            samples().count() as u64,
            written.samples + written.histograms
        );
        assert!(samples().all(|sample| sample.labels.iter().any(|(name, _)| name == "__name__")));
        assert!(
            samples()
                .map(|sample| sample.labels.packed().len())
                .sum::<usize>()
                <= 2 * BYTES_MAX
        );
    }
}

/// Each line is a statement or a condition. It is refused, or leaves valid OTLP.
pub(crate) fn ottl(text: &str) {
    const ATTRIBUTES: &str = r#""attributes":[{"key":"a","value":{"stringValue":"b=1 ä=\"2\""}},{"key":"n","value":{"intValue":5}},
        {"key":"m","value":{"kvlistValue":{"values":[{"key":"x","value":{"arrayValue":{"values":[{"doubleValue":1.5}]}}}]}}}]"#;
    let messages = [
        (
            Signal::Logs,
            r#"{"resourceLogs":[{"scopeLogs":[{"logRecords":[{"body":{"stringValue":"{\"a\":[1]}"},@}]}]}]}"#,
        ),
        (
            Signal::Traces,
            r#"{"resourceSpans":[{"resource":{@},"scopeSpans":[{"spans":[{"name":"a","events":[{}],@}]}]}]}"#,
        ),
        (
            Signal::Metrics,
            r#"{"resourceMetrics":[{"scopeMetrics":[{"metrics":[{"name":"a","sum":{"dataPoints":[{"asInt":1,@}]}}]}]}]}"#,
        ),
    ];
    for (signal, json) in messages {
        let batch = otlp_from_json(signal, json.replace('@', ATTRIBUTES).as_bytes(), BYTES_MAX)
            .expect("a valid message");
        for line in text.lines().take(8).map(|line| [line.to_owned()]) {
            if let Ok(group) = Statements::compile(signal, None, &line, &[], ErrorMode::Ignore) {
                check_batch(
                    transform(&batch, &[group], &mut |_, _, _| {}).expect("errors are ignored"),
                );
            }
            if let Ok(groups) = Conditions::compile(signal, None, &line, ErrorMode::Ignore) {
                check_batch(
                    filter(&batch, &groups, &mut |_, _, _| {}).expect("errors are ignored"),
                );
            }
        }
    }
}

/// A template is refused at a place in its text, or its expansion ends within the limit.
pub(crate) fn template(text: &str) {
    match Template::new(text) {
        Ok(template) => {
            let fields =
                BTreeMap::from([("Value", " ä=1, b "), ("n", "5"), ("json", r#"{"a":[1]}"#)]);
            assert!(template.expand(&fields).unwrap_or_default().len() <= 2 * BYTES_MAX);
        }
        Err(mistake) => assert!(mistake.at <= text.len()),
    }
}
