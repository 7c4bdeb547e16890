//! Sets the time, the severity, the trace and the scope of an entry from its fields.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::Value as Json;

use super::entry::{Entry, Field, text_of};
use alloy_config::{Body, Decode, Value};
use alloy_go_compat::time::TimeFormat as GoFormat;
use alloy_otlp_core::JsonValue;
use alloy_ottl::TimeFormat;

/// The severities by their names, as numbers of OTLP.
const SEVERITIES: [&str; 6] = ["trace", "debug", "info", "warn", "error", "fatal"];

/// The additional work of a parser: the blocks `timestamp`, `severity`, `trace` and `scope_name`.
#[derive(Debug, Clone, Default)]
pub(super) struct Details {
    time: Option<Time>,
    severity: Option<Severity>,
    trace: Option<Trace>,
    scope: Option<Scope>,
}

impl Details {
    pub(super) fn read(body: &mut Body<'_>) -> Self {
        Details {
            time: body.block("timestamp"),
            severity: body.block("severity"),
            trace: body.block("trace"),
            scope: body.block("scope_name"),
        }
    }

    /// Sets everything that can be read. Returns the first error.
    pub(super) fn set(&self, entry: &mut Entry<'_>) -> Result<(), String> {
        let time = self.time.iter().try_for_each(|time| time.set(entry));
        let severity = self
            .severity
            .iter()
            .try_for_each(|severity| severity.set(entry));
        let trace = self.trace.iter().try_for_each(|trace| trace.set(entry));
        time.and(severity)
            .and(trace)
            .and(self.scope.iter().try_for_each(|scope| scope.set(entry)))
    }
}

fn missing(field: &Field) -> String {
    format!("the entry has no {field}")
}

/// A `timestamp` block, or the operator `time_parser`.
#[derive(Debug, Clone)]
pub(super) struct Time {
    from: Field,
    layout: Layout,
}

#[derive(Debug, Clone)]
enum Layout {
    Directives(TimeFormat),
    Go(GoFormat),
    /// A number of units of this many nanoseconds, which may have a fraction.
    Epoch(i64),
}

impl Decode for Time {
    fn decode(body: &mut Body<'_>) -> Self {
        let from: Option<Field> = body.optional("parse_from", None);
        if from.is_none() && !body.has("parse_from") {
            body.error("missing required attribute \"parse_from\"");
        }
        body.unsupported(
            &["time_zone_locations"],
            "set location, or use a layout with an offset",
        );
        let kind = body.optional("layout_type", "strptime".to_owned());
        let text: String = body.required("layout");
        let location: Option<String> = body
            .optional("location", None)
            .filter(|name: &String| !name.is_empty());
        let epoch = match text.as_str() {
            "s" | "s.ms" | "s.us" | "s.ns" => Ok(1_000_000_000),
            "ms" => Ok(1_000_000),
            "us" => Ok(1_000),
            "ns" => Ok(1),
            _ => Err("an epoch layout is s, ms, us, ns, s.ms, s.us or s.ns".to_owned()),
        };
        let is_utc = text.ends_with('Z') && location.is_none();
        let layout = match kind.as_str() {
            "strptime" | "" => TimeFormat::new(&text, location.as_deref()).map(Layout::Directives),
            "gotime" => {
                let location = if is_utc {
                    Some("UTC")
                } else {
                    Some(location.as_deref().unwrap_or("Local"))
                };
                GoFormat::new(&text, location).map(Layout::Go)
            }
            "epoch" => epoch.map(Layout::Epoch),
            other => Err(format!("{other:?} is not strptime, gotime or epoch")),
        };
        let layout = layout.unwrap_or_else(|error| {
            if body.has("layout") {
                body.error_at("layout", error);
            }
            Layout::Epoch(1)
        });
        Time {
            from: from.unwrap_or_else(Field::body),
            layout,
        }
    }
}

impl Time {
    pub(super) fn set(&self, entry: &mut Entry<'_>) -> Result<(), String> {
        let value = self.from.get(entry).ok_or_else(|| missing(&self.from))?;
        let invalid = || format!("{value} is not a time of the layout");
        let time = match &self.layout {
            Layout::Directives(format) => format.read(value.as_str().ok_or_else(invalid)?)?,
            Layout::Go(format) => {
                let now = jiff::Timestamp::now().as_nanosecond() as i64;
                format
                    .parse(value.as_str().ok_or_else(invalid)?, now)
                    .ok_or_else(invalid)?
            }
            Layout::Epoch(unit) => epoch(text_of(&value).trim(), *unit).ok_or_else(invalid)?,
        };
        entry.time_ns = Some(time);
        Ok(())
    }
}

/// Reads a number of units. Only seconds may have a fraction that counts.
fn epoch(text: &str, unit_ns: i64) -> Option<i64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let whole = whole.parse::<i64>().ok()?.checked_mul(unit_ns)?;
    if unit_ns != Duration::from_secs(1).as_nanos() as i64 || fraction.is_empty() {
        return Some(whole);
    }
    let digits: String = fraction
        .chars()
        .chain(std::iter::repeat('0'))
        .take(9)
        .collect();
    let fraction: i64 = digits.parse().ok()?;
    whole.checked_add(if text.starts_with('-') {
        -fraction
    } else {
        fraction
    })
}

/// A `severity` block, or the operator `severity_parser`.
#[derive(Debug, Clone)]
pub(super) struct Severity {
    from: Field,
    /// The severities by the texts that stand for them.
    mapping: BTreeMap<String, u8>,
    overwrites_text: bool,
}

impl Decode for Severity {
    fn decode(body: &mut Body<'_>) -> Self {
        let from: Option<Field> = body.optional("parse_from", None);
        if from.is_none() && !body.has("parse_from") {
            body.error("missing required attribute \"parse_from\"");
        }
        let preset = body.optional("preset", "default".to_owned());
        let mut mapping = preset_mapping(&preset);
        let own: BTreeMap<String, Value> = body.optional("mapping", BTreeMap::new());
        for (name, values) in own {
            let Some(severity) = preset_mapping("otel").get(&name.to_lowercase()).copied() else {
                body.error_at(
                    "mapping",
                    format!("{name:?} is no severity such as \"error\" or \"info2\""),
                );
                continue;
            };
            let values = serde_json::to_value(&values).unwrap_or_default();
            let values = if let Json::Array(values) = values {
                values
            } else {
                vec![values]
            };
            for value in values {
                match texts(&value) {
                    Some(texts) => mapping.extend(texts.into_iter().map(|text| (text, severity))),
                    None => {
                        body.error_at("mapping", format!("{value} cannot stand for a severity"))
                    }
                }
            }
        }
        let overwrites_text = body.optional("overwrite_text", false);
        Severity {
            from: from.unwrap_or_else(Field::body),
            mapping,
            overwrites_text,
        }
    }
}

fn preset_mapping(preset: &str) -> BTreeMap<String, u8> {
    let mut mapping = BTreeMap::new();
    if preset == "none" {
        return mapping;
    }
    for (first, name) in (1..).step_by(4).zip(SEVERITIES) {
        for step in 0..4 {
            let severity = first + step;
            let suffix = if step == 0 {
                String::new()
            } else {
                (step + 1).to_string()
            };
            mapping.insert(severity.to_string(), severity);
            mapping.insert(format!("{name}{suffix}"), severity);
            let alias = match name {
                "warn" => "warning",
                "error" => "err",
                _ => continue,
            };
            if !matches!(preset, "otel" | "aliases") {
                mapping.insert(format!("{alias}{suffix}"), severity);
            }
        }
    }
    mapping
}

/// Returns the texts that a value of a mapping means: itself, a range of numbers, or a class such as `5xx`.
fn texts(value: &Json) -> Option<Vec<String>> {
    let range = |min: i64, max: i64| {
        (max - min < 100_000).then(|| (min..=max).map(|n| n.to_string()).collect())
    };
    match value {
        Json::String(text) => match text
            .strip_suffix("xx")
            .and_then(|class| class.parse::<i64>().ok())
        {
            Some(class @ 2..=5) => range(class * 100, class * 100 + 99),
            _ => Some(vec![text.to_lowercase()]),
        },
        Json::Number(number) => Some(vec![number.to_string()]),
        Json::Object(limits) => {
            let (min, max) = (limits.get("min")?.as_i64()?, limits.get("max")?.as_i64()?);
            range(min.min(max), min.max(max))
        }
        _ => None,
    }
}

impl Severity {
    pub(super) fn set(&self, entry: &mut Entry<'_>) -> Result<(), String> {
        let value = self.from.get(entry).ok_or_else(|| missing(&self.from))?;
        let text = match &*value {
            JsonValue::String(text) => text.clone(),
            JsonValue::Number(number) => match number.as_f64().filter(|float| float.fract() == 0.0)
            {
                Some(whole) => (whole as i64).to_string().into(),
                None => return Err(format!("{number} cannot be a severity")),
            },
            other => return Err(format!("{other} cannot be a severity")),
        };
        drop(value);
        entry.severity = self.mapping.get(&text.to_lowercase()).copied().unwrap_or(0);
        entry.severity_text = text;
        if self.overwrites_text && entry.severity > 0 {
            entry.severity_text = severity_name(entry.severity).into();
        }
        Ok(())
    }
}

/// Returns the name of a severity: `ERROR`, `INFO2`.
pub(super) fn severity_name(severity: u8) -> String {
    let (name, step) = (
        SEVERITIES[usize::from((severity - 1) / 4).min(5)],
        (severity - 1) % 4,
    );
    format!(
        "{}{}",
        name.to_uppercase(),
        if step == 0 {
            String::new()
        } else {
            (step + 1).to_string()
        }
    )
}

/// A `trace` block, or the operator `trace_parser`.
#[derive(Debug, Clone)]
pub(super) struct Trace([Field; 3]);

impl Decode for Trace {
    fn decode(body: &mut Body<'_>) -> Self {
        struct Source(Option<Field>);
        impl Decode for Source {
            fn decode(body: &mut Body<'_>) -> Self {
                Source(body.optional("parse_from", None))
            }
        }
        Trace(["trace_id", "span_id", "trace_flags"].map(|name| {
            let source: Option<Source> = body.block(name);
            let default = || Field {
                keys: vec![name.to_owned()],
                ..Field::body()
            };
            source.and_then(|source| source.0).unwrap_or_else(default)
        }))
    }
}

impl Trace {
    pub(super) fn set(&self, entry: &mut Entry<'_>) -> Result<(), String> {
        let [trace_id, span_id, flags] = &self.0;
        let read = |field: &Field, length: usize| match field.get(entry) {
            None => Ok(Vec::new()),
            Some(value) => {
                let bytes = value
                    .as_str()
                    .and_then(|digits| hex::decode(digits).ok())
                    .filter(|bytes| bytes.len() == length);
                bytes.ok_or_else(|| {
                    format!("{field} is {value}, and not {length} bytes in hexadecimal digits")
                })
            }
        };
        let (trace_id, span_id, flags) = (read(trace_id, 16)?, read(span_id, 8)?, read(flags, 1)?);
        (entry.trace_id, entry.span_id) = (trace_id, span_id);
        entry.flags = flags.first().copied().unwrap_or(0);
        Ok(())
    }
}

/// A `scope_name` block, or the operator `scope_name_parser`.
#[derive(Debug, Clone)]
pub(super) struct Scope(Field);

impl Decode for Scope {
    fn decode(body: &mut Body<'_>) -> Self {
        Scope(body.optional("parse_from", Field::body()))
    }
}

impl Scope {
    pub(super) fn set(&self, entry: &mut Entry<'_>) -> Result<(), String> {
        entry.scope = self.0.text(entry).ok_or_else(|| match self.0.get(entry) {
            Some(value) => format!("{value} is not a text"),
            None => missing(&self.0),
        })?;
        Ok(())
    }
}
