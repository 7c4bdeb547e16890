//! `otelcol.processor.attributes`: changes the attributes of spans, log records and data points.

use regex::Regex;

use crate::attribute_value::AttributeValue;
use crate::matching::Selection;
use crate::processing::Process;
use alloy_config::{Body, ConversionError, Decode, FromValue, Value};
use alloy_formats::telemetry::{OtlpBatch, RequestHeaders, Signal};
use alloy_go_compat::number::parse_float;
use alloy_go_compat::regex::go_regex;
use alloy_otlp_core::{AnyValue, Attributes, OtlpEditor, OtlpItem, Scalar, edit_otlp};
use sha2::{Digest as _, Sha256};

/// The component `otelcol.processor.attributes`.
pub struct ProcessorAttributes {
    selection: Selection,
    actions: Vec<Action>,
}

impl Process for ProcessorAttributes {
    const NAME: &'static str = "otelcol.processor.attributes";

    fn decode(body: &mut Body<'_>, signals: &[Signal]) -> Self {
        // Generated configurations have this component without actions, as a part of every pipeline.
        let actions = body.blocks("action");
        ProcessorAttributes {
            selection: Selection::decode(body, signals),
            actions,
        }
    }

    fn process(&self, batch: &OtlpBatch) -> OtlpBatch {
        edit_otlp(
            batch,
            &mut Edit {
                processor: self,
                batch,
            },
        )
    }
}

struct Edit<'p> {
    processor: &'p ProcessorAttributes,
    batch: &'p OtlpBatch,
}

impl OtlpEditor for Edit<'_> {
    const READS_ITEMS: bool = true;

    fn item(&mut self, item: &mut OtlpItem<'_, '_>) -> bool {
        if self.processor.selection.has(self.batch.signal, item) {
            self.processor
                .actions
                .iter()
                .for_each(|action| action.apply(&mut item.attributes, self.batch));
        }
        true
    }
}

/// One change of attributes.
enum Action {
    Insert(String, Source),
    Update(String, Source),
    Upsert(String, Source),
    Delete(Names),
    Hash(Names),
    Extract(String, Regex),
    Convert(String, Type),
    /// The block has an error.
    Nothing,
}

/// The source of a new value.
enum Source {
    Value(AnyValue<'static>),
    Attribute(String),
    /// A header of the request.
    Header(String),
    /// The address of the client.
    Client,
}

/// An attribute's name, an expression that matches a part of names, or both.
struct Names {
    name: String,
    pattern: Option<Regex>,
}

/// The target of a conversion.
#[derive(Clone, Copy, PartialEq)]
enum Type {
    Text,
    Int,
    Double,
}

impl FromValue for Type {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        let choices = [
            ("string", Type::Text),
            ("int", Type::Int),
            ("double", Type::Double),
        ];
        ConversionError::one_of(value, &choices)
    }
}

/// The arguments of each action, except for `key`. An action refuses the others.
const ARGUMENTS: [(&str, &[&str]); 7] = [
    ("insert", &["value", "from_attribute", "from_context"]),
    ("update", &["value", "from_attribute", "from_context"]),
    ("upsert", &["value", "from_attribute", "from_context"]),
    ("delete", &["pattern"]),
    ("hash", &["pattern"]),
    ("extract", &["pattern"]),
    ("convert", &["converted_type"]),
];

impl Decode for Action {
    fn decode(body: &mut Body<'_>) -> Self {
        let action: String = body.required("action");
        let action = action.to_lowercase();
        let name: String = body.optional("key", String::new());
        let value: Option<AttributeValue> = body.optional("value", None);
        let from_attribute: String = body.optional("from_attribute", String::new());
        let from_context: String = body.optional("from_context", String::new());
        let header = from_context
            .strip_prefix("metadata.")
            .unwrap_or(&from_context)
            .to_ascii_lowercase();
        if RequestHeaders::is_credential(&header) {
            body.error_at(
                "from_context",
                "may name a credential, which is never stored; use another header",
            );
        }
        let pattern: String = body.optional("pattern", String::new());
        let converted_type: Option<Type> = match body.optional("converted_type", String::new()) {
            empty if empty.is_empty() => None,
            _ => body.optional("converted_type", None),
        };
        let Some((_, arguments)) = ARGUMENTS.iter().find(|(name, _)| *name == action) else {
            if body.has("action") {
                let names: Vec<&str> = ARGUMENTS.iter().map(|(name, _)| *name).collect();
                body.error_at(
                    "action",
                    format!("{action:?} is none of {}", names.join(", ")),
                );
            }
            return Action::Nothing;
        };
        let set = [
            ("value", value.is_some()),
            ("from_attribute", !from_attribute.is_empty()),
            ("from_context", !header.is_empty()),
            ("pattern", !pattern.is_empty()),
            ("converted_type", converted_type.is_some()),
        ];
        for (name, _) in set
            .iter()
            .filter(|(name, is_set)| *is_set && !arguments.contains(name))
        {
            body.error_at(name, format!("the action {action:?} does not use {name}"));
        }
        let is_pattern_enough = matches!(action.as_str(), "delete" | "hash");
        if name.is_empty() && (pattern.is_empty() || !is_pattern_enough) {
            let what = if is_pattern_enough {
                "key or pattern"
            } else {
                "key"
            };
            body.error(format!("the action {action:?} needs {what}"));
        }
        let compiled = |body: &mut Body<'_>| {
            go_regex(&pattern)
                .map_err(|error| body.error_at("pattern", error))
                .ok()
        };
        match action.as_str() {
            "insert" | "update" | "upsert" => {
                if set[..3].iter().filter(|(_, is_set)| *is_set).count() != 1 {
                    body.error(format!(
                        "the action {action:?} needs either value or from_attribute, or from_context"
                    ));
                }
                let source = match (value, header.as_str()) {
                    (Some(value), _) => Source::Value(value.0),
                    (None, "") => Source::Attribute(from_attribute),
                    (None, "client.address") => Source::Client,
                    (None, _) => Source::Header(header),
                };
                match action.as_str() {
                    "insert" => Action::Insert(name, source),
                    "update" => Action::Update(name, source),
                    _ => Action::Upsert(name, source),
                }
            }
            "delete" | "hash" => {
                let pattern = if pattern.is_empty() {
                    None
                } else {
                    compiled(body)
                };
                let names = Names { name, pattern };
                if action == "delete" {
                    Action::Delete(names)
                } else {
                    Action::Hash(names)
                }
            }
            "extract" => {
                let Some(pattern) = compiled(body) else {
                    return Action::Nothing;
                };
                if pattern.captures_len() == 1
                    || pattern.capture_names().skip(1).any(|name| name.is_none())
                {
                    let message = "every group needs a name, such as (?P<version>.*), and there has to be one";
                    body.error(format!("pattern: {message}"));
                }
                Action::Extract(name, pattern)
            }
            _ => match converted_type {
                Some(to) => Action::Convert(name, to),
                None => {
                    if !body.has("converted_type") {
                        body.error("the action \"convert\" needs converted_type");
                    }
                    Action::Nothing
                }
            },
        }
    }
}

impl Action {
    fn apply(&self, attributes: &mut Attributes<'_>, batch: &OtlpBatch) {
        match self {
            Action::Insert(name, source) => {
                if attributes.get(name).is_none() {
                    source.put(name, attributes, batch);
                }
            }
            Action::Update(name, source) => {
                if attributes.get(name).is_some() {
                    source.put(name, attributes, batch);
                }
            }
            Action::Upsert(name, source) => source.put(name, attributes, batch),
            Action::Delete(Names {
                name,
                pattern: None,
            }) => attributes.remove_named(name),
            Action::Delete(names) => attributes.remove(|name| names.has(name)),
            Action::Hash(names) => {
                hash_all(attributes, |name| name == names.name);
                // An attribute that fits both is hashed twice, as in the Collector.
                if let Some(pattern) = &names.pattern {
                    hash_all(attributes, |name| pattern.is_match(name));
                }
            }
            Action::Extract(name, pattern) => extract(name, pattern, attributes),
            Action::Convert(name, to) => {
                if let Some(converted) = attributes.get(name).and_then(|value| convert(value, *to))
                {
                    attributes.set(name, converted);
                }
            }
            Action::Nothing => {}
        }
    }
}

impl Source {
    /// Sets the attribute, unless the source does not exist.
    fn put(&self, name: &str, attributes: &mut Attributes<'_>, batch: &OtlpBatch) {
        let value = match self {
            Source::Value(value) => Some(value.clone()),
            Source::Attribute(source) => attributes.get(source).cloned(),
            Source::Header(header) => batch
                .headers
                .as_ref()
                .and_then(|all| all.find(header))
                .map(AnyValue::text),
            Source::Client => batch
                .client
                .map(|client| AnyValue::text(&client.to_string())),
        };
        if let Some(value) = value {
            attributes.set(name, value);
        }
    }
}

impl Names {
    fn has(&self, name: &str) -> bool {
        self.name == name
            || self
                .pattern
                .as_ref()
                .is_some_and(|pattern| pattern.is_match(name))
    }
}

fn hash_all(attributes: &mut Attributes<'_>, is_wanted: impl Fn(&str) -> bool) {
    let found = attributes.iter().filter(|(name, _)| is_wanted(name));
    let hashes: Vec<_> = found
        .map(|(name, value)| (name.to_owned(), hash(value)))
        .collect();
    hashes
        .into_iter()
        .for_each(|(name, hash)| attributes.set(&name, AnyValue::text(&hash)));
}

/// Returns the SHA-256 of a value in hexadecimal. Lists, objects and bytes become an empty text.
fn hash(value: &AnyValue<'_>) -> String {
    let digest = match value.scalar() {
        Scalar::Text(text) => Sha256::digest(text),
        Scalar::Bool(value) => Sha256::digest([u8::from(value)]),
        Scalar::Int(value) => Sha256::digest(value.to_le_bytes()),
        Scalar::Double(value) => Sha256::digest(value.to_le_bytes()),
        Scalar::Other => return String::new(),
    };
    hex::encode(digest)
}

/// Sets an attribute for each group of the expression. Only texts are searched.
fn extract(name: &str, pattern: &Regex, attributes: &mut Attributes<'_>) {
    let Some(Scalar::Text(text)) = attributes.get(name).map(AnyValue::scalar) else {
        return;
    };
    let Some(groups) = pattern.captures(text) else {
        return;
    };
    let found = pattern
        .capture_names()
        .enumerate()
        .filter_map(|(at, name)| Some((at, name?)));
    // A group that has no part in the match is an empty text, as in Go.
    let found = found.map(|(at, name)| {
        (
            name,
            groups.get(at).map_or("", |group| group.as_str()).to_owned(),
        )
    });
    let found: Vec<(&str, String)> = found.collect();
    found
        .into_iter()
        .for_each(|(name, text)| attributes.set(name, AnyValue::text(&text)));
}

/// Returns the converted value, or `None` if the value has this type already or can't be converted.
fn convert(value: &AnyValue<'_>, to: Type) -> Option<AnyValue<'static>> {
    let scalar = value.scalar();
    let converted = match (to, scalar) {
        (Type::Text, Scalar::Text(_))
        | (Type::Int, Scalar::Int(_))
        | (Type::Double, Scalar::Double(_)) => {
            return None;
        }
        (Type::Text, _) => return Some(AnyValue::text(&value.to_text())),
        (Type::Int, Scalar::Text(text)) => Scalar::Int(text.parse().ok()?),
        (Type::Int, Scalar::Bool(value)) => Scalar::Int(value.into()),
        (Type::Int, Scalar::Double(value)) => Scalar::Int(value as i64),
        (Type::Double, Scalar::Text(text)) => Scalar::Double(parse_float(text)?),
        (Type::Double, Scalar::Bool(value)) => Scalar::Double(f64::from(u8::from(value))),
        (Type::Double, Scalar::Int(value)) => Scalar::Double(value as f64),
        (Type::Int | Type::Double, Scalar::Other) => return None,
    };
    Some(AnyValue::of(converted))
}

#[cfg(test)]
mod tests;
