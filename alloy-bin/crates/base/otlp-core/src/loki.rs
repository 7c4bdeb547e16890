//! Converts OTLP logs to lines in the way that is usual for Loki.
//!
//! An attribute becomes a label only if the record or its resource asks for it:
//! `loki.attribute.labels` and `loki.resource.labels` name the attributes, `loki.tenant` names one
//! more, and `loki.format` selects the format of the line. These names and the JSON format are
//! those of the Loki translator in the OpenTelemetry collector, which Alloy uses.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};
use std::fmt::Write as _;

use bytes::Bytes;

use super::prometheus::label_name;
use super::schema::SEVERITIES;
use super::value::{Value, all, append, attributes, fields, last, text, write_json_object};
use alloy_formats::logfmt;
use alloy_formats::proto::otlp::{
    export_request, key_value_list, log_record, resource, resource_items, scope, scope_items,
};
use alloy_formats::telemetry::{Labels, LogBatch, LogEntry, LogStream, OtlpBatch};
use alloy_formats::wire::Field;

const ATTRIBUTE_LABELS: &str = "loki.attribute.labels";
const RESOURCE_LABELS: &str = "loki.resource.labels";
const TENANT: &str = "loki.tenant";
const FORMAT: &str = "loki.format";
const LEVEL: &str = "level";
/// The most names of a hint that become labels. Loki takes 15 labels by default.
const PROMOTED_MAX: usize = 128;

/// Converts a message that was checked before. Returns the lines, the number of records that can't
/// be converted, and the reason for the last of them.
pub fn otlp_to_loki(batch: &OtlpBatch, lane: u64, now_ns: i64) -> (LogBatch, u64, &'static str) {
    let mut streams: Vec<LogStream> = Vec::new();
    let mut places: HashMap<Labels, usize> = HashMap::new();
    let (mut dropped, mut reason) = (0, "");
    let mut room = Vec::new();
    for resource_logs in all(&batch.body, export_request::RESOURCES) {
        let resource = Resource::of(
            attributes(
                last(resource_logs, resource_items::RESOURCE),
                resource::ATTRIBUTES,
            )
            .collect(),
        );
        // Most records of a resource have the same labels.
        let mut known: HashMap<Named, usize> = HashMap::new();
        for scope_logs in all(resource_logs, resource_items::SCOPES) {
            let scope = Scope::of(last(scope_logs, scope_items::SCOPE));
            for bytes in all(scope_logs, scope_items::ITEMS) {
                let record = Record::of(bytes, &resource, &scope);
                let line = match record.line(&mut room) {
                    Ok(line) => line,
                    Err(fault) => {
                        (dropped, reason) = (dropped + 1, fault);
                        continue;
                    }
                };
                let time_ns = record.time_ns.map_or(now_ns, |time_ns| time_ns as i64);
                let place = known.get(&record.labels).copied().unwrap_or_else(|| {
                    let named = resource.labels.iter().chain(&record.labels);
                    let labels = Labels::new(named.map(|(name, value)| (label_name(name), value)));
                    let place = *places.entry(labels.clone()).or_insert_with(|| {
                        streams.push(LogStream {
                            labels,
                            entries: Vec::new(),
                        });
                        streams.len() - 1
                    });
                    known.insert(record.labels, place);
                    place
                });
                streams[place].entries.push(LogEntry::new(time_ns, line));
            }
        }
    }
    (
        LogBatch {
            streams,
            lane,
            taken_ns: now_ns,
            origin: None,
        },
        dropped,
        reason,
    )
}

type Attributes<'b> = Vec<(&'b str, Value<'b>)>;

fn find<'b>(attributes: &Attributes<'b>, wanted: &str) -> Option<Value<'b>> {
    attributes
        .iter()
        .find(|(name, _)| *name == wanted)
        .map(|(_, value)| *value)
}

/// Returns the attribute with this name. If there is none, the part of the name before the first
/// dot is taken as the name of an object, and the rest is looked up inside it.
fn find_inside<'b>(all: &Attributes<'b>, wanted: &str) -> Option<Value<'b>> {
    find(all, wanted).or_else(|| {
        let (outer, inner) = wanted.split_once('.')?;
        let Some(Value::Object(object)) = find(all, outer) else {
            return None;
        };
        find_inside(&attributes(object, key_value_list::VALUES).collect(), inner)
    })
}

/// Names and values. The names are those of the attributes, not yet converted to valid label names.
type Named<'b> = Vec<(Cow<'b, str>, Cow<'b, str>)>;

/// The data that all records of a resource share.
struct Resource<'b> {
    attributes: Attributes<'b>,
    labels: Named<'b>,
    /// The attributes that are not labels of all records, as JSON.
    json: Vec<u8>,
}

impl<'b> Resource<'b> {
    fn of(attributes: Attributes<'b>) -> Self {
        let mut labels: Named<'b> = vec![("exporter".into(), "OTLP".into())];
        let [namespace, name] =
            ["service.namespace", "service.name"].map(|wanted| find(&attributes, wanted));
        match (namespace, name) {
            (Some(namespace), Some(name)) => {
                labels.push((
                    "job".into(),
                    format!("{}/{}", namespace.text(), name.text()).into(),
                ));
            }
            (_, Some(name)) => labels.push(("job".into(), name.text())),
            _ => {}
        }
        if let Some(instance) = find(&attributes, "service.instance.id") {
            labels.push(("instance".into(), instance.text()));
        }
        if let Some(names) = find(&attributes, RESOURCE_LABELS) {
            promote(&mut labels, &attributes, names);
        }
        let json = json(left(&attributes, &[&labels]));
        Resource {
            attributes,
            labels,
            json,
        }
    }
}

/// Adds the attributes with these names to the labels.
fn promote<'b>(labels: &mut Named<'b>, from: &Attributes<'b>, names: Value<'b>) {
    // The sender chooses the names. Each is searched in all attributes, and copies a value.
    let mut seen = HashSet::new();
    for name in listed(names)
        .into_iter()
        .take(PROMOTED_MAX)
        .filter(|name| seen.insert(name.trim().to_owned()))
    {
        if let Some(value) = find_inside(from, name.trim()) {
            labels.push((name.trim().to_owned().into(), value.text()));
        }
    }
}

/// Returns the attributes that are neither labels nor hints.
fn left<'b>(of: &Attributes<'b>, labels: &[&Named<'_>]) -> Attributes<'b> {
    let is_hint = |name: &str| [ATTRIBUTE_LABELS, RESOURCE_LABELS, TENANT, FORMAT].contains(&name);
    let is_label = |name: &str| {
        labels
            .iter()
            .any(|labels| labels.iter().any(|(label, _)| label == name))
    };
    of.iter()
        .copied()
        .filter(|(name, _)| !is_hint(name) && !is_label(name))
        .collect()
}

/// Returns the attributes as a JSON object, or nothing if there are none.
fn json(attributes: Attributes<'_>) -> Vec<u8> {
    let mut json = Vec::new();
    if !attributes.is_empty() {
        write_json_object(&mut json, attributes);
    }
    json
}

/// The instrumentation scope of records.
struct Scope<'b> {
    name: &'b str,
    version: &'b str,
    /// Both as a JSON object, or nothing if there is no name.
    json: Vec<u8>,
}

impl<'b> Scope<'b> {
    fn of(bytes: &'b [u8]) -> Self {
        let [name, version] = [scope::NAME, scope::VERSION].map(|number| text(last(bytes, number)));
        let members = [("name", name), ("version", version)];
        let members = members
            .into_iter()
            .filter(|(_, text)| !name.is_empty() && !text.is_empty());
        let json = json(
            members
                .map(|(name, text)| (name, Value::Text(text)))
                .collect(),
        );
        Scope {
            name,
            version,
            json,
        }
    }
}

/// A log record and its labels.
struct Record<'s, 'b> {
    resource: &'s Resource<'b>,
    scope: &'s Scope<'b>,
    body: Value<'b>,
    severity: &'b str,
    trace_id: &'b [u8],
    span_id: &'b [u8],
    attributes: Attributes<'b>,
    /// The labels that the record has in addition to those of its resource.
    labels: Named<'b>,
    time_ns: Option<u64>,
    flags: u32,
}

impl<'s, 'b> Record<'s, 'b> {
    fn of(bytes: &'b [u8], resource: &'s Resource<'b>, scope: &'s Scope<'b>) -> Self {
        let (mut times, mut severity, mut flags) = ([0; 2], 0, 0);
        let [mut body, mut severity_text, mut trace_id, mut span_id]: [&[u8]; 4] =
            Default::default();
        for (number, field) in fields(bytes) {
            match (number, field) {
                (log_record::TIME_UNIX_NANO, Field::Fixed64(time)) => times[0] = time,
                (log_record::OBSERVED_TIME_UNIX_NANO, Field::Fixed64(time)) => times[1] = time,
                (log_record::SEVERITY_NUMBER, Field::Varint(number)) => severity = number as usize,
                (log_record::FLAGS, Field::Fixed32(bits)) => flags = bits,
                (log_record::SEVERITY_TEXT, Field::Bytes(text)) => severity_text = text,
                (log_record::BODY, Field::Bytes(value)) => body = value,
                (log_record::TRACE_ID, Field::Bytes(id)) => trace_id = id,
                (log_record::SPAN_ID, Field::Bytes(id)) => span_id = id,
                _ => {}
            }
        }
        let mut attributes: Attributes<'b> = attributes(bytes, log_record::ATTRIBUTES).collect();
        let level = (severity > 0).then(|| SEVERITIES.get(severity)).flatten();
        if let Some(level) = level.filter(|_| find(&attributes, LEVEL).is_none()) {
            attributes.push((LEVEL, Value::Text(level)));
        }
        let own = &attributes;
        let tenant = [&resource.attributes, own]
            .into_iter()
            .find_map(|from| Some((from, find(from, TENANT)?)));
        let hints = [
            find(own, RESOURCE_LABELS).map(|names| (&resource.attributes, names)),
            find(own, ATTRIBUTE_LABELS).map(|names| (own, names)),
        ];
        let mut labels = Named::new();
        hints
            .into_iter()
            .flatten()
            .for_each(|(from, names)| promote(&mut labels, from, names));
        if let Some(level) = find(own, LEVEL).filter(|_| level.is_some()) {
            labels.push((LEVEL.into(), level.text()));
        }
        if let Some((from, names)) = tenant {
            promote(&mut labels, from, names);
        }
        Record {
            resource,
            scope,
            body: Value::of(body),
            severity: text(severity_text),
            trace_id,
            span_id,
            attributes,
            labels,
            time_ns: times.into_iter().find(|time| *time > 0),
            flags,
        }
    }

    /// Returns the record as a line. `room` is for work in between: lines take no more memory than they need.
    fn line(&self, room: &mut Vec<u8>) -> Result<Bytes, &'static str> {
        let format =
            find(&self.resource.attributes, FORMAT).or_else(|| find(&self.attributes, FORMAT));
        match format.map_or("json".into(), Value::text).as_ref() {
            "json" => {
                room.clear();
                self.write_json(room);
                Ok(Bytes::copy_from_slice(room))
            }
            "logfmt" => Ok(self.logfmt().into()),
            "raw" => Ok(self.body.text().into_owned().into()),
            _ => Err("loki.format is none of \"json\", \"logfmt\" and \"raw\""),
        }
    }

    /// Writes the record as a JSON object. Members without a value are left out.
    fn write_json(&self, line: &mut Vec<u8>) {
        if !matches!(self.body, Value::Nothing) {
            self.body.write_json(member(line, "body"));
        }
        let texts = [
            ("traceid", &*id_text(self.trace_id)),
            ("spanid", &id_text(self.span_id)),
            ("severity", self.severity),
        ];
        for (name, text) in texts.into_iter().filter(|(_, text)| !text.is_empty()) {
            append(member(line, name), text);
        }
        if self.flags != 0 {
            append(member(line, "flags"), self.flags);
        }
        let (resource, labels) = (self.resource, [&self.resource.labels, &self.labels]);
        let own = left(&self.attributes, &labels);
        if !own.is_empty() {
            write_json_object(member(line, "attributes"), own);
        }
        let has_fewer = self
            .labels
            .iter()
            .any(|(name, _)| find(&resource.attributes, name).is_some());
        let fewer = has_fewer.then(|| json(left(&resource.attributes, &labels)));
        let resources = fewer.as_ref().unwrap_or(&resource.json);
        for (name, json) in [
            ("resources", resources),
            ("instrumentation_scope", &self.scope.json),
        ] {
            if !json.is_empty() {
                member(line, name).extend_from_slice(json);
            }
        }
        line.extend_from_slice(if line.is_empty() { b"{}" } else { b"}" });
    }

    fn logfmt(&self) -> String {
        let mut line = String::new();
        match self.body {
            Value::Text(text) if logfmt::is_pairs(text) => line.push_str(text),
            Value::Object(_) => pairs(&mut line, "", self.body),
            Value::List(_) => pairs(&mut line, "body", self.body),
            _ => pairs(&mut line, "msg", self.body),
        }
        let [trace, span] = [self.trace_id, self.span_id].map(id_text);
        let flags = if self.flags == 0 {
            String::new()
        } else {
            self.flags.to_string()
        };
        for (name, value) in [
            ("traceID", trace.as_str()),
            ("spanID", &span),
            ("severity", self.severity),
            ("flags", &flags),
        ] {
            if !value.is_empty() {
                pairs(&mut line, name, Value::Text(value));
            }
        }
        for (prefix, of) in [
            ("attribute_", &self.attributes),
            ("resource_", &self.resource.attributes),
        ] {
            for (name, value) in left(of, &[&self.resource.labels, &self.labels]) {
                pairs(&mut line, &format!("{prefix}{name}"), value);
            }
        }
        let Scope { name, version, .. } = self.scope;
        for (name, value) in [
            ("instrumentation_scope_name", name),
            ("instrumentation_scope_version", version),
        ] {
            if !value.is_empty() {
                pairs(&mut line, name, Value::Text(value));
            }
        }
        line
    }
}

/// Appends the name of a member of a JSON object, whose value follows.
fn member<'l>(object: &'l mut Vec<u8>, name: &str) -> &'l mut Vec<u8> {
    object.push(if object.is_empty() { b'{' } else { b',' });
    append(object, name);
    object.push(b':');
    object
}

/// Returns the ID in hexadecimal, or an empty string if it is all zeros.
fn id_text(id: &[u8]) -> String {
    if id.iter().all(|byte| *byte == 0) {
        String::new()
    } else {
        hex::encode(id)
    }
}

/// Returns the names in a hint, which is a list or a comma-separated string.
fn listed(names: Value<'_>) -> Vec<String> {
    match names {
        Value::List(list) => Value::members(list)
            .map(|name| name.text().into_owned())
            .collect(),
        names => names.text().split(',').map(str::to_owned).collect(),
    }
}

/// Appends `key=value` to the line. For nested values, the keys are joined with `_`.
pub(super) fn pairs(line: &mut String, key: &str, value: Value<'_>) {
    let inside = |name: &str| {
        if key.is_empty() {
            name.to_owned()
        } else {
            format!("{key}_{name}")
        }
    };
    match value {
        Value::Nothing => {}
        Value::Object(object) => {
            attributes(object, key_value_list::VALUES)
                .for_each(|(name, value)| pairs(line, &inside(name), value));
        }
        Value::List(list) => {
            let members = Value::members(list).enumerate();
            members.for_each(|(index, value)| pairs(line, &inside(&index.to_string()), value));
        }
        value => {
            let value = value.text();
            line.push_str(if line.is_empty() { "" } else { " " });
            line.extend(key.chars().filter(|c| !logfmt::is_special(*c)));
            let _ = if logfmt::needs_quotes(&value) || value == "null" {
                write!(line, "={}", serde_json::Value::from(value))
            } else {
                write!(line, "={value}")
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::otlp_from_json;
    use alloy_formats::telemetry::Signal;

    /// Checks the streams that one record becomes, in text form.
    fn check(resource: &str, record: &str, labels: &str, line: &str) {
        let text = format!(
            r#"{{"resourceLogs":[{{"resource":{{"attributes":[{resource}]}},
               "scopeLogs":[{{"scope":{{"name":"lib","version":"1"}},"logRecords":[{{{record}}}]}}]}}]}}"#
        );
        let batch = otlp_from_json(Signal::Logs, text.as_bytes(), 1 << 20)
            .unwrap_or_else(|error| panic!("{error}: {text}"));
        let (lines, dropped, reason) = otlp_to_loki(&batch, 0, 7);
        let seen: Vec<_> = lines
            .streams
            .iter()
            .map(|stream| {
                let texts: Vec<_> = stream
                    .entries
                    .iter()
                    .map(|entry| {
                        format!(
                            "{} {}",
                            entry.timestamp_ns,
                            String::from_utf8_lossy(&entry.line)
                        )
                    })
                    .collect();
                (stream.labels.as_ref().to_string(), texts.join("\n"))
            })
            .collect();
        let expected: Vec<_> = (!line.is_empty())
            .then(|| (labels.to_owned(), line.to_owned()))
            .into_iter()
            .collect();
        assert_eq!(
            (seen, dropped > 0),
            (expected, !reason.is_empty()),
            "{record}"
        );
    }

    const SHOP: &str = r#"{"key":"service.name","value":{"stringValue":"shop"}},{"key":"service.namespace","value":{"stringValue":"web"}},
        {"key":"service.instance.id","value":{"stringValue":"i"}}"#;

    #[test]
    fn a_record_is_a_line_of_json_with_the_labels_that_everybody_has() {
        check(
            SHOP,
            r#""timeUnixNano":"5","severityNumber":10,"severityText":"info","body":{"stringValue":"hi <b>"},"flags":1,
               "traceId":"01020304000000000000000000000000","spanId":"0506070800000000","attributes":[{"key":"a","value":{"doubleValue":2}}]"#,
            r#"{exporter="OTLP", instance="i", job="web/shop", level="INFO2"}"#,
            r#"5 {"body":"hi <b>","traceid":"01020304000000000000000000000000","spanid":"0506070800000000","severity":"info","flags":1,"attributes":{"a":2},"resources":{"service.instance.id":"i","service.name":"shop","service.namespace":"web"},"instrumentation_scope":{"name":"lib","version":"1"}}"#,
        );
        check(
            "",
            r#""observedTimeUnixNano":"6""#,
            r#"{exporter="OTLP"}"#,
            r#"6 {"instrumentation_scope":{"name":"lib","version":"1"}}"#,
        );
        check(
            "",
            "",
            r#"{exporter="OTLP"}"#,
            r#"7 {"instrumentation_scope":{"name":"lib","version":"1"}}"#,
        );
        let body = r#"{"kvlistValue":{"values":[{"key":"b","value":{"intValue":1}},{"key":"b","value":{"doubleValue":"Infinity"}},
            {"key":"a","value":{"arrayValue":{"values":[{"boolValue":true},{"doubleValue":0.5},{"stringValue":"\"\n"},{}]}}},
            {"key":"c","value":{"kvlistValue":{}}}]}}"#;
        check(
            "",
            &format!(r#""body":{body}"#),
            r#"{exporter="OTLP"}"#,
            r#"7 {"body":{"a":[true,0.5,"\"\n",null],"b":"+Inf","c":{}},"instrumentation_scope":{"name":"lib","version":"1"}}"#,
        );
    }

    #[test]
    fn hints_name_what_becomes_a_label() {
        let hint = |name: &str, value: &str| {
            format!(r#"{{"key":"loki.{name}","value":{{"stringValue":"{value}"}}}}"#)
        };
        let host = r#"{"key":"host.name","value":{"stringValue":"h"}}"#;
        let nested = r#"{"key":"http","value":{"kvlistValue":{"values":[{"key":"status","value":{"intValue":200}}]}}}"#;
        let raw = hint("format", "raw");
        check(
            &format!(
                "{host},{raw},{}",
                hint("resource.labels", "host.name, gone")
            ),
            &format!(
                r#""body":{{"stringValue":"x"}},"attributes":[{nested},{}]"#,
                hint("attribute.labels", "http.status")
            ),
            r#"{exporter="OTLP", host_name="h", http_status="200"}"#,
            "7 x",
        );
        check(
            host,
            &format!(
                r#""severityNumber":17,"attributes":[{},{{"key":"level","value":{{"stringValue":"bad"}}}},{{"key":"loki.resource.labels",
                   "value":{{"arrayValue":{{"values":[{{"stringValue":"host.name"}}]}}}}}},{},{{"key":"t","value":{{"stringValue":"me"}}}}]"#,
                raw,
                hint("tenant", "t")
            ),
            r#"{exporter="OTLP", host_name="h", level="bad", t="me"}"#,
            "7 ",
        );
        check(
            "",
            &format!(r#""attributes":[{}]"#, hint("format", "xml")),
            "",
            "",
        );
        // An attribute that one record uses as a label is missing from this record's line, but not
        // from the next record's line.
        check(
            &format!(r#"{host},{{"key":"os","value":{{"stringValue":"linux"}}}}"#),
            &format!(
                r#""body":{{"stringValue":""}},"attributes":[{}]"#,
                hint("resource.labels", "host.name")
            ),
            r#"{exporter="OTLP", host_name="h"}"#,
            r#"7 {"body":"","resources":{"os":"linux"},"instrumentation_scope":{"name":"lib","version":"1"}}"#,
        );
    }

    #[test]
    fn logfmt_says_the_same_in_pairs() {
        let with = |body: &str| {
            format!(
                r#""body":{body},"severityText":"error","attributes":[{{"key":"loki.format","value":{{"stringValue":"logfmt"}}}},
                   {{"key":"a b","value":{{"arrayValue":{{"values":[{{"stringValue":"two words"}},{{"boolValue":true}}]}}}}}}]"#
            )
        };
        let rest = r#"severity=error attribute_ab_0="two words" attribute_ab_1=true resource_host.name=h instrumentation_scope_name=lib instrumentation_scope_version=1"#;
        let host = r#"{"key":"host.name","value":{"stringValue":"h"}}"#;
        for (body, begin) in [
            (r#"{"stringValue":"it works"}"#, r#"msg="it works""#),
            (r#"{"stringValue":"a=1 b=2"}"#, "a=1 b=2"),
            (r#"{"stringValue":"n = 6"}"#, r#"msg="n = 6""#),
            (
                r#"{"kvlistValue":{"values":[{"key":"k","value":{"stringValue":"say \"it\""}}]}}"#,
                r#"k="say \"it\"""#,
            ),
            (r#"{"arrayValue":{"values":[{"intValue":3}]}}"#, "body_0=3"),
        ] {
            check(
                host,
                &with(body),
                r#"{exporter="OTLP"}"#,
                &format!("7 {begin} {rest}"),
            );
        }
    }

    #[test]
    fn lines_of_one_stream_are_together() {
        let text = r#"{"resourceLogs":[{"scopeLogs":[{"logRecords":[{"severityNumber":9},{"severityNumber":17},{"severityNumber":9}]}]}]}"#;
        let batch = otlp_from_json(Signal::Logs, text.as_bytes(), 1 << 20).expect("valid");
        let (lines, ..) = otlp_to_loki(&batch, 3, 7);
        let lengths: Vec<_> = lines
            .streams
            .iter()
            .map(|stream| stream.entries.len())
            .collect();
        assert_eq!((lengths, lines.lane, lines.taken_ns), (vec![2, 1], 3, 7));
    }
}
