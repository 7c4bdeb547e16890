//! The fields of a log, an exception, a measurement or an event, with Alloy's names and in its order.

use std::borrow::Cow;
use std::fmt::Write as _;

use jiff::fmt::temporal::Pieces;
use jiff::tz::Offset;
use serde_json::{Map, Value};
use twox_hash::XxHash3_64;

use super::fields::Fields;
use super::map_files::MapFiles;
use super::source_map::SourceLocation;

/// An object of a payload.
pub(super) type Object = Map<String, Value>;

/// The kinds of signals. Each has a list in the payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Log,
    Exception,
    Measurement,
    Event,
}

impl Kind {
    /// Returns the fields of a signal. Stack traces get the places in the source files, if there are
    /// maps for this release.
    pub(super) fn fields(self, signal: &Object, maps: &MapFiles, release: &str) -> Fields {
        let mut fields = Fields::default();
        fields.add("timestamp", time(&text(signal, "timestamp")));
        match self {
            Kind::Log => {
                fields.add("kind", "log");
                fields.add("message", text(signal, "message"));
                fields.add("level", text(signal, "level"));
                add_all(&mut fields, "context_", signal, "context");
                add_trace(&mut fields, signal);
            }
            Kind::Exception => {
                fields.add("kind", "exception");
                let value = text(signal, "value");
                fields.add("type", text(signal, "type"));
                fields.add("value", &*value);
                fields.add("stacktrace", stack(signal, maps, release));
                fields.add("hash", XxHash3_64::oneshot(value.as_bytes()).to_string());
                add_all(&mut fields, "context_", signal, "context");
                add_trace(&mut fields, signal);
            }
            Kind::Measurement => {
                fields.add("kind", "measurement");
                fields.add("type", text(signal, "type"));
                let values = sorted(signal, "values");
                for (name, value) in &values {
                    let number = number(value);
                    fields.add(
                        name,
                        number.map_or_else(|| shown(value).into(), |it| format!("{it:.6}")),
                    );
                }
                add_trace(&mut fields, signal);
                add_all(&mut fields, "context_", signal, "context");
                for (name, value) in values {
                    let number = number(value).map_or_else(|| value.clone(), Value::from);
                    fields.set(format!("value_{name}"), number);
                }
            }
            Kind::Event => {
                fields.add("kind", "event");
                fields.add("event_name", text(signal, "name"));
                fields.add("event_domain", text(signal, "domain"));
                add_all(&mut fields, "event_data_", signal, "attributes");
                add_trace(&mut fields, signal);
            }
        }
        fields
    }
}

/// The objects in `meta` with their texts, and the prefix of the attributes that some of them have.
const META: [(&str, &[&str]); 7] = [
    ("sdk", &["name", "version"]),
    (
        "app",
        &["name", "namespace", "release", "version", "environment"],
    ),
    ("user", &["email", "id", "username"]),
    ("session", &["id"]),
    ("page", &["id", "url"]),
    (
        "browser",
        &[
            "name",
            "version",
            "os",
            "mobile",
            "userAgent",
            "language",
            "viewportWidth",
            "viewportHeight",
        ],
    ),
    ("view", &["name"]),
];

/// Returns the fields that all signals of a payload share.
pub(super) fn shared_fields(meta: &Object) -> Fields {
    let mut fields = Fields::default();
    let nothing = Object::new();
    for (part, names) in META {
        let object = meta
            .get(part)
            .and_then(Value::as_object)
            .unwrap_or(&nothing);
        for name in names {
            let value = match (*name, text(object, name)) {
                // Alloy writes this field of every browser.
                ("mobile", value) if value.is_empty() => "false".into(),
                (_, value) => value,
            };
            fields.add(&format!("{part}_{name}"), value);
        }
        match part {
            "sdk" => fields.add("sdk_integrations", integrations(object)),
            "user" | "session" | "page" => {
                add_all(&mut fields, &format!("{part}_attr_"), object, "attributes")
            }
            _ => {}
        }
    }
    fields
}

fn integrations(sdk: &Object) -> String {
    let all = sdk
        .get("integrations")
        .and_then(Value::as_array)
        .into_iter()
        .flatten();
    let named = all.filter_map(Value::as_object);
    named
        .map(|one| format!("{}:{}", text(one, "name"), text(one, "version")))
        .collect::<Vec<_>>()
        .join(",")
}

/// Returns a text, or an empty one if it is missing.
pub(super) fn text<'o>(object: &'o Object, name: &str) -> Cow<'o, str> {
    object.get(name).map_or(Cow::Borrowed(""), shown)
}

/// Returns a value as text. JavaScript programs also set attributes to numbers and objects.
fn shown(value: &Value) -> Cow<'_, str> {
    match value {
        Value::String(text) => Cow::Borrowed(text),
        Value::Null => Cow::Borrowed(""),
        other => Cow::Owned(other.to_string()),
    }
}

/// Returns a number. JavaScript writes `null` for a number that is none, and Alloy reads it as 0.
fn number(value: &Value) -> Option<f64> {
    if value.is_null() {
        Some(0.0)
    } else {
        value.as_f64()
    }
}

fn sorted<'o>(object: &'o Object, name: &str) -> Vec<(&'o String, &'o Value)> {
    let mut all: Vec<_> = object
        .get(name)
        .and_then(Value::as_object)
        .into_iter()
        .flatten()
        .collect();
    all.sort_by_key(|(name, _)| *name);
    all
}

/// Adds the members of the object `name`, sorted, with a prefix.
fn add_all(fields: &mut Fields, prefix: &str, object: &Object, name: &str) {
    for (name, value) in sorted(object, name) {
        fields.add(&format!("{prefix}{name}"), shown(value));
    }
}

fn add_trace(fields: &mut Fields, signal: &Object) {
    if let Some(trace) = signal.get("trace").and_then(Value::as_object) {
        fields.add("traceID", text(trace, "trace_id"));
        fields.add("spanID", text(trace, "span_id"));
    }
}

/// Returns the message of an exception and a line for each frame of its stack.
fn stack(exception: &Object, maps: &MapFiles, release: &str) -> String {
    let mut stack = format!("{}: {}", text(exception, "type"), text(exception, "value"));
    let frames = exception
        .get("stacktrace")
        .and_then(|stack| stack.get("frames"))
        .and_then(Value::as_array);
    for frame in frames.into_iter().flatten().filter_map(Value::as_object) {
        let file = text(frame, "filename");
        let number = |name| {
            frame
                .get(name)
                .and_then(Value::as_u64)
                .and_then(|number| u32::try_from(number).ok())
        };
        if let (Some(line), Some(column)) = (number("lineno"), number("colno"))
            && let Some(map) = maps.find(&file, release)
            && let Some(SourceLocation {
                file,
                line,
                column,
                name,
            }) = map.source_location(line, column)
        {
            let _ = write!(
                stack,
                "\n  at {} ({file}:{line}:{column})",
                name.unwrap_or("?")
            );
            continue;
        }
        let position = |name| {
            frame
                .get(name)
                .filter(|value| !value.is_null())
                .map_or("0".into(), shown)
        };
        let module = text(frame, "module");
        let separator = if module.is_empty() { "" } else { "|" };
        // Writing to a string never fails.
        let _ = write!(
            stack,
            "\n  at {} ({module}{separator}{file}:{}:{})",
            text(frame, "function"),
            position("lineno"),
            position("colno"),
        );
    }
    stack
}

/// Converts a time from RFC 3339 to the form in which Go prints it: `2021-09-30 10:46:17.68 +0000 UTC`.
/// Another text stays as it is.
fn time(text: &str) -> Cow<'_, str> {
    if text.is_empty() {
        // Go's zero time.
        return Cow::Borrowed("0001-01-01 00:00:00 +0000 UTC");
    }
    let Ok(pieces) = Pieces::parse(text) else {
        return Cow::Borrowed(text);
    };
    let Some(time) = pieces.time() else {
        return Cow::Borrowed(text);
    };
    let zone = match pieces.to_numeric_offset() {
        None | Some(Offset::UTC) => "+0000 UTC".to_owned(),
        Some(offset) => {
            let minutes = offset.seconds() / 60;
            let sign = if minutes < 0 { '-' } else { '+' };
            let zone = format!("{sign}{:02}{:02}", minutes.abs() / 60, minutes.abs() % 60);
            format!("{zone} {zone}")
        }
    };
    Cow::Owned(format!("{} {time} {zone}", pieces.date()))
}
