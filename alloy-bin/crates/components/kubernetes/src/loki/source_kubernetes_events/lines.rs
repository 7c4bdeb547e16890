//! Converts events to lines with labels, in the same format as Alloy.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::json;

use alloy_formats::logfmt::needs_quotes;
use alloy_formats::telemetry::{Labels, LogBatch, LogEntry, LogStream};
use alloy_kube_client::{Meta, Object};

/// The format of the lines and labels.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Shape {
    /// True if the lines are JSON objects, false for logfmt.
    pub(super) is_json: bool,
    /// The label `job`.
    pub(super) job: String,
}

/// A Kubernetes event.
#[derive(Debug, PartialEq, Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Event {
    metadata: Meta,
    involved_object: Involved,
    action: String,
    reporting_instance: String,
    reporting_component: String,
    source: Source,
    reason: String,
    r#type: String,
    count: u64,
    message: String,
    last_timestamp: Option<String>,
    event_time: Option<String>,
    series: Option<Series>,
    /// A copy of the object's version, because the watcher removes the version from the metadata.
    #[serde(skip)]
    version: String,
}

#[derive(Debug, PartialEq, Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
struct Involved {
    kind: String,
    namespace: String,
    name: String,
    api_version: String,
    resource_version: String,
}

#[derive(Debug, PartialEq, Deserialize, Default)]
#[serde(default)]
struct Source {
    component: String,
    host: String,
}

/// The repetitions of an event.
#[derive(Debug, PartialEq, Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
struct Series {
    last_observed_time: Option<String>,
}

impl Object for Event {
    const GROUP: &'static str = "/api/v1";
    const PLURAL: &'static str = "events";

    fn meta(&mut self) -> &mut Meta {
        // The version is part of the line, so it is copied before the watcher removes it.
        if self.version.is_empty() {
            self.version = self.metadata.resource_version.to_string();
        }
        &mut self.metadata
    }
}

/// Returns the lines of the events, in order within each stream. Events without an object are left
/// out.
pub(super) fn batch<'e>(
    shape: &Shape,
    id: &str,
    lane: u64,
    events: impl IntoIterator<Item = &'e Event>,
) -> LogBatch {
    let mut streams: BTreeMap<&str, Vec<LogEntry>> = BTreeMap::new();
    for event in events {
        if !event.involved_object.name.is_empty() {
            let entry = LogEntry::new(event.time_ns(), event.line(shape.is_json));
            streams
                .entry(&event.involved_object.namespace)
                .or_default()
                .push(entry);
        }
    }
    let taken_ns = alloy_system::now_ns();
    let stream = |(namespace, entries)| {
        let labels = Labels::new([
            ("namespace", namespace),
            ("job", shape.job.as_str()),
            ("instance", id),
        ]);
        LogStream { labels, entries }
    };
    LogBatch {
        streams: streams.into_iter().map(stream).collect(),
        lane,
        taken_ns,
        origin: None,
    }
}

impl Event {
    /// Returns the time of the last occurrence.
    pub(super) fn time_ns(&self) -> i64 {
        let observed = self
            .series
            .as_ref()
            .map(|series| &series.last_observed_time);
        let times = observed
            .into_iter()
            .chain([&self.last_timestamp, &self.event_time])
            .flatten();
        let parsed = times
            .filter_map(|time| time.parse::<jiff::Timestamp>().ok())
            .next();
        parsed
            .and_then(|time| i64::try_from(time.as_nanosecond()).ok())
            .unwrap_or_default()
    }

    fn line(&self, is_json: bool) -> String {
        let Event {
            source,
            involved_object: object,
            ..
        } = self;
        let texts = [
            ("name", &object.name),
            ("kind", &object.kind),
            ("action", &self.action),
            ("objectAPIversion", &object.api_version),
            ("objectRV", &object.resource_version),
            ("eventRV", &self.version),
            ("reportinginstance", &self.reporting_instance),
            ("reportingcontroller", &self.reporting_component),
            ("sourcecomponent", &source.component),
            ("sourcehost", &source.host),
            ("reason", &self.reason),
            ("type", &self.r#type),
        ];
        let texts = texts.into_iter().filter(|(_, value)| !value.is_empty());
        let (count, message) = (self.count, &self.message);
        if is_json {
            let mut fields: BTreeMap<&str, serde_json::Value> =
                texts.map(|(name, value)| (name, json!(value))).collect();
            if count != 0 {
                fields.insert("count", json!(count));
            }
            fields.insert("msg", json!(message));
            return serde_json::to_string(&fields).expect("text is always JSON");
        }
        let pair = |(name, value): (&str, &String)| match needs_quotes(value) {
            true => format!("{name}={} ", json!(value)),
            false => format!("{name}={value} "),
        };
        let mut line: String = texts.map(pair).collect();
        if count != 0 {
            line.push_str(&format!("count={count} "));
        }
        // JSON quotes strings in the same way as Go, except for characters that do not occur in
        // messages.
        line.push_str(&format!("msg={} ", json!(message)));
        line
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_event_has_its_last_time_and_free_text_gets_quotes() {
        let text = r#"{"reason": "Back off", "action": "a=b", "eventTime": "2023-11-14T20:00:00.000000Z",
            "series": {"count": 9, "lastObservedTime": "2023-11-14T22:13:20.000000Z"}}"#;
        let event: Event = serde_json::from_str(text).unwrap();
        assert_eq!(event.time_ns(), 1_700_000_000_000_000_000);
        assert_eq!(
            event.line(false),
            r#"action="a=b" reason="Back off" msg="" "#
        );
    }

    #[test]
    fn an_event_is_written_as_in_alloy() {
        let text = r#"{"metadata": {"name": "web.1", "namespace": "shop", "resourceVersion": "77"},
            "involvedObject": {"kind": "Pod", "namespace": "shop", "name": "web", "apiVersion": "v1", "resourceVersion": "70"},
            "reason": "Pulled", "message": "said \"yes\"", "type": "Normal", "count": 3,
            "source": {"component": "kubelet", "host": "node-1"}, "reportingComponent": "kubelet", "reportingInstance": "node-1",
            "firstTimestamp": null, "lastTimestamp": "2023-11-14T22:13:20Z", "eventTime": null}"#;
        let mut event: Event = serde_json::from_str(text).unwrap();
        std::mem::take(&mut event.meta().resource_version);
        let check = |is_json: bool, expected: &str| {
            let batch = batch(
                &Shape {
                    is_json,
                    job: "j".to_owned(),
                },
                "id",
                1,
                [&event],
            );
            let stream = &batch.streams[0];
            assert_eq!(
                format!("{:?}", stream.labels),
                r#"{instance="id", job="j", namespace="shop"}"#
            );
            assert_eq!(
                stream.entries,
                [LogEntry::new(
                    1_700_000_000_000_000_000,
                    expected.to_owned()
                )]
            );
        };
        check(
            false,
            "name=web kind=Pod objectAPIversion=v1 objectRV=70 eventRV=77 reportinginstance=node-1 \
             reportingcontroller=kubelet sourcecomponent=kubelet sourcehost=node-1 reason=Pulled type=Normal count=3 \
             msg=\"said \\\"yes\\\"\" ",
        );
        check(
            true,
            "{\"count\":3,\"eventRV\":\"77\",\"kind\":\"Pod\",\"msg\":\"said \\\"yes\\\"\",\"name\":\"web\",\
             \"objectAPIversion\":\"v1\",\"objectRV\":\"70\",\"reason\":\"Pulled\",\"reportingcontroller\":\"kubelet\",\
             \"reportinginstance\":\"node-1\",\"sourcecomponent\":\"kubelet\",\"sourcehost\":\"node-1\",\"type\":\"Normal\"}",
        );
    }
}
