//! Converts log lines to OTLP logs: the opposite direction of `loki.rs`.

use super::attributes::{AnyValue, put_pair};
use super::build::put_lone_record;
use alloy_formats::proto::otlp::{
    any_value, export_request, log_record, resource, resource_items, scope_items,
};
use alloy_formats::protobuf::tag::{delimited, fixed64};
use alloy_formats::protobuf::{put_bytes, put_message};
use alloy_formats::telemetry::{Labels, LogBatch, LogEntry, LogStream, OtlpBatch, Signal};

/// The attribute that names the labels, so that they become labels again on the way to Loki.
const HINT: &str = "loki.attribute.labels";
/// The label with the path of the file from which a line was read.
const FILENAME: &str = "filename";
/// The tag of the attributes of a log record.
const ATTRIBUTE: u8 = delimited(log_record::ATTRIBUTES);

/// Converts lines to a message. Labels and structured metadata become attributes of the record. Each record has a
/// resource and a scope of its own.
pub fn loki_to_otlp(batch: &LogBatch) -> OtlpBatch {
    let mut out = Vec::new();
    for stream in &batch.streams {
        let shared = Shared::of(stream);
        for entry in &stream.entries {
            put_lone_record(&mut out, shared.all.len() + entry.line.len() + 32, |out| {
                put_record(out, stream, &shared, entry, batch.taken_ns);
            });
        }
    }
    OtlpBatch::new(Signal::Logs, out.into(), batch.len() as u32)
}

/// Does the same, but each stream is a resource, whose attributes are its labels without the internal ones.
pub fn loki_to_otlp_resources(batch: &LogBatch) -> OtlpBatch {
    let mut out = Vec::new();
    let bare = LogStream {
        labels: Labels::new([("", ""); 0]),
        entries: Vec::new(),
    };
    let shared = Shared::of(&bare);
    for stream in &batch.streams {
        put_message(
            &mut out,
            delimited(export_request::RESOURCES),
            1 << 14,
            |out| {
                put_message(out, delimited(resource_items::RESOURCE), 200, |out| {
                    for (name, value) in stream
                        .labels
                        .iter()
                        .filter(|(name, _)| !name.starts_with("__"))
                    {
                        put_pair(
                            out,
                            delimited(resource::ATTRIBUTES),
                            name,
                            &AnyValue::text(value),
                        );
                    }
                });
                put_message(out, delimited(resource_items::SCOPES), 1 << 14, |out| {
                    for entry in &stream.entries {
                        put_message(
                            out,
                            delimited(scope_items::ITEMS),
                            entry.line.len() + 32,
                            |out| {
                                put_record(out, &bare, &shared, entry, batch.taken_ns);
                            },
                        );
                    }
                });
            },
        );
    }
    OtlpBatch::new(Signal::Logs, out.into(), batch.len() as u32)
}

/// The attributes that all lines of a stream have.
struct Shared {
    /// Those that are made of labels, encoded.
    all: Vec<u8>,
    /// The start of `all` that does not consist of labels.
    hints: usize,
}

impl Shared {
    fn of(stream: &LogStream) -> Self {
        let mut all = Vec::new();
        let mut put =
            |name: &str, value: &str| put_pair(&mut all, ATTRIBUTE, name, &AnyValue::text(value));
        if let Some(path) = stream.labels.get(FILENAME) {
            put("log.file.path", path);
            put(
                "log.file.name",
                path.trim_end_matches('/')
                    .rsplit('/')
                    .next()
                    .unwrap_or_default(),
            );
        }
        let names: Vec<&str> = stream.labels.iter().map(|(name, _)| name).collect();
        if !names.is_empty() {
            put(HINT, &names.join(","));
        }
        let hints = all.len();
        for (name, value) in stream.labels.iter() {
            put_pair(&mut all, ATTRIBUTE, name, &AnyValue::text(value));
        }
        Shared { all, hints }
    }
}

fn put_record(
    out: &mut Vec<u8>,
    stream: &LogStream,
    shared: &Shared,
    entry: &LogEntry,
    taken_ns: i64,
) {
    let time_ns = if entry.timestamp_ns == 0 {
        taken_ns
    } else {
        entry.timestamp_ns
    };
    for (field, time_ns) in [
        (log_record::TIME_UNIX_NANO, time_ns),
        (log_record::OBSERVED_TIME_UNIX_NANO, taken_ns),
    ] {
        out.push(fixed64(field));
        out.extend_from_slice(&time_ns.to_le_bytes());
    }
    put_message(
        out,
        delimited(log_record::BODY),
        entry.line.len() + 8,
        |out| put_bytes(out, delimited(any_value::STRING_VALUE), &entry.line),
    );
    let own = |name: &str| {
        entry
            .metadata
            .as_ref()
            .is_some_and(|metadata| metadata.get(name).is_some())
    };
    if stream.labels.iter().any(|(name, _)| own(name)) {
        // The line's own value replaces that of the stream.
        out.extend_from_slice(&shared.all[..shared.hints]);
        for (name, value) in stream.labels.iter().filter(|(name, _)| !own(name)) {
            put_pair(out, ATTRIBUTE, name, &AnyValue::text(value));
        }
    } else {
        out.extend_from_slice(&shared.all);
    }
    for (name, value) in entry.metadata.iter().flat_map(|metadata| metadata.iter()) {
        put_pair(out, ATTRIBUTE, name, &AnyValue::text(value));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{check_otlp, otlp_from_json, otlp_to_loki, print_otlp};
    use alloy_formats::telemetry::Labels;

    fn batch(labels: &[(&str, &str)], metadata: &[(&str, &str)]) -> LogBatch {
        let metadata = (!metadata.is_empty()).then(|| Labels::new(metadata.iter().copied()));
        let entries = vec![
            LogEntry {
                metadata,
                ..LogEntry::new(5, "a line")
            },
            LogEntry::new(0, ""),
        ];
        let stream = LogStream {
            labels: Labels::new(labels.iter().copied()),
            entries,
        };
        LogBatch {
            streams: vec![stream],
            lane: 1,
            taken_ns: 9,
            origin: None,
        }
    }

    #[test]
    fn labels_and_metadata_are_attributes() {
        let seen = loki_to_otlp(&batch(
            &[("filename", "/var/log/a.log"), ("job", "x")],
            &[("job", "y"), ("id", "7")],
        ));
        let pair = |name: &str, value: &str| {
            format!(r#"{{"key":"{name}","value":{{"stringValue":"{value}"}}}}"#)
        };
        let hints = [
            pair("log.file.path", "/var/log/a.log"),
            pair("log.file.name", "a.log"),
            pair("loki.attribute.labels", "filename,job"),
            pair("filename", "/var/log/a.log"),
        ];
        let hints = hints.join(",");
        let expected = format!(
            r#"{{"resourceLogs":[{{"scopeLogs":[{{"logRecords":[
              {{"timeUnixNano":"5","observedTimeUnixNano":"9","body":{{"stringValue":"a line"}},"attributes":[{hints},{},{}]}}]}}]}},
              {{"scopeLogs":[{{"logRecords":[
              {{"timeUnixNano":"9","observedTimeUnixNano":"9","body":{{"stringValue":""}},"attributes":[{hints},{}]}}]}}]}}]}}"#,
            pair("id", "7"),
            pair("job", "y"),
            pair("job", "x")
        );
        let expected = otlp_from_json(Signal::Logs, expected.as_bytes(), 1 << 20).expect("valid");
        assert_eq!(print_otlp(&seen), print_otlp(&expected));
        assert_eq!(check_otlp(Signal::Logs, seen.body).expect("sound").items, 2);
    }

    #[test]
    fn the_labels_are_labels_again_on_the_way_back() {
        let before = batch(&[("app", "shop"), ("env", "eu")], &[]);
        let (after, dropped, _) = otlp_to_loki(&loki_to_otlp(&before), 1, 9);
        let labels = after.streams[0].labels.as_ref().to_string();
        assert_eq!(
            (labels.as_str(), dropped),
            (r#"{app="shop", env="eu", exporter="OTLP"}"#, 0)
        );
    }
}
