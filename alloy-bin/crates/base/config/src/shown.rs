//! Human-readable arguments and exports: JSON in the format of Alloy's API, without secrets.

use serde_json::{Value as Json, json};

use super::private::{Size, by_size};
use super::urls::shown_label;
use super::value::{Number, Value};

/// The maximum number of list elements in the output. Lists of targets may have tens of thousands.
const ELEMENTS_MAX: usize = 1000;

/// An argument as it was decoded.
#[derive(Debug, Clone)]
pub struct Argument {
    /// The name of an attribute or a block.
    pub name: String,
    /// A block's label.
    pub label: Option<String>,
    /// The content of the attribute or block.
    pub content: Content,
}

/// The content of an argument.
#[derive(Debug, Clone)]
pub enum Content {
    /// The value of an attribute.
    Value(Value),
    /// The arguments in a block.
    Body(Vec<Argument>),
}

impl Argument {
    /// Returns `{"name", "type": "attr", "value": {"type", "value"}}`, or
    /// `{"name", "type": "block", "label", "body": [...]}`.
    pub fn to_json(&self) -> Json {
        let Argument {
            name,
            label,
            content,
        } = self;
        match content {
            Content::Value(value) => {
                json!({ "name": name, "type": "attr", "value": shown(name, value) })
            }
            Content::Body(arguments) => {
                let body: Vec<Json> = arguments.iter().map(Argument::to_json).collect();
                let mut block = json!({ "name": name, "type": "block", "body": body });
                if let Some(label) = label {
                    block["label"] = label.as_str().into();
                }
                block
            }
        }
    }
}

/// Returns the value of an attribute or a label of this name as `{"type": "string", "value": "..."}`.
fn shown(name: &str, value: &Value) -> Json {
    let (kind, value) = match value {
        Value::Number(number) if name.starts_with("__param_") => {
            ("string", shown_label(name, &number.to_string()).into())
        }
        Value::Null => ("null", Json::Null),
        Value::Bool(value) => ("bool", (*value).into()),
        Value::Number(Number::Int(number)) => ("number", (*number).into()),
        Value::Number(Number::Uint(number)) => ("number", (*number).into()),
        Value::Number(Number::Float(number)) => ("number", (*number).into()),
        // A question mark in a regular expression begins no query.
        Value::String(text) if matches!(name, "regex" | "expression") => {
            ("string", (**text).into())
        }
        Value::String(text) => ("string", shown_label(name, text).into()),
        Value::Secret(_) => ("capsule", "(secret)".into()),
        Value::Array(elements) => {
            let first = elements.iter().take(ELEMENTS_MAX);
            let mut list: Vec<Json> = first.map(|element| shown(name, element)).collect();
            if let Some(more) = elements
                .len()
                .checked_sub(ELEMENTS_MAX)
                .filter(|more| *more > 0)
            {
                list.push(json!({ "type": "string", "value": format!("({more} more)") }));
            }
            ("array", list.into())
        }
        Value::Object(fields) => fields.peek(|fields| {
            let prefix = if name == "params" { "__param_" } else { "" };
            let fields = fields.iter().map(|(key, value)| {
                json!({ "key": key, "value": shown(&format!("{prefix}{key}"), value) })
            });
            ("object", fields.collect::<Vec<_>>().into())
        }),
        Value::Function(_) => ("function", "function".into()),
        Value::Capsule(capsule) => match capsule.downcast::<Size>() {
            Some(size) => ("capsule", format!("({} bytes)", size.0).into()),
            None => ("capsule", format!("{capsule:?}").into()),
        },
        Value::Unknown(kind) => ("unknown", (*kind).into()),
    };
    json!({ "type": kind, "value": value })
}

/// Returns the exports of a component in the same format.
pub fn shown_exports(exports: &Value) -> Vec<Json> {
    let Value::Object(fields) = exports else {
        return Vec::new();
    };
    let shown_field = |(name, value): (&str, &Value)| json!({ "name": name, "type": "attr", "value": shown(name, value) });
    fields.iter().map(shown_field).collect()
}

/// Returns the exports of a component that reads a file or a response: their sizes, and the keys of a map.
pub fn shown_private_exports(exports: &Value) -> Vec<Json> {
    let each_field = |value: &Value, show: &dyn Fn(&Value) -> Value| match value {
        Value::Object(fields) => Value::object(fields.iter().map(|(key, one)| (key, show(one)))),
        other => by_size(other),
    };
    shown_exports(&each_field(exports, &|export| each_field(export, &by_size)))
}

#[cfg(test)]
mod tests {
    use super::super::{Body, Decode, Scope, Secret, shown_arguments};
    use super::*;
    use crate::syntax::{Sources, parse};

    struct Inner;

    impl Decode for Inner {
        fn decode(body: &mut Body<'_>) -> Self {
            body.label();
            body.optional("keys", Vec::<Secret>::new());
            Inner
        }
    }

    struct Outer;

    impl Decode for Outer {
        fn decode(body: &mut Body<'_>) -> Self {
            body.optional("url", String::new());
            body.optional("password", None::<Secret>);
            body.optional("list", Vec::<i64>::new());
            body.blocks::<Inner>("inner");
            Outer
        }
    }

    #[test]
    fn arguments_are_shown_as_they_are_read_and_secrets_are_not() {
        let mut sources = Sources::default();
        let text = r#"outer {
            password = "one"
            url      = "https://me:two@host/path@x"
            inner "a" {
                keys = ["three"]
            }
            list     = [1, 2]
        }"#;
        let id = sources.add("main.alloy", text);
        let (file, _) = parse(&sources, id);
        let block = file.statements[0].as_block().expect("a block");
        let shown: Vec<Json> = shown_arguments::<Outer>(block, &Scope::default())
            .iter()
            .map(Argument::to_json)
            .collect();
        let expected = json!([
            { "name": "url", "type": "attr", "value": { "type": "string", "value": "https://(secret)@host/path@x" } },
            { "name": "password", "type": "attr", "value": { "type": "capsule", "value": "(secret)" } },
            { "name": "list", "type": "attr", "value": { "type": "array", "value": [
                { "type": "number", "value": 1 }, { "type": "number", "value": 2 } ] } },
            { "name": "inner", "type": "block", "label": "a", "body": [
                { "name": "keys", "type": "attr", "value": { "type": "capsule", "value": "(secret)" } } ] },
        ]);
        assert_eq!(Json::Array(shown), expected);
    }

    #[test]
    fn long_lists_are_cut() {
        let list = Value::array((0..1002).map(|number| Value::from(Number::Int(number))));
        let shown = shown("list", &list);
        assert_eq!(shown["value"].as_array().map(Vec::len), Some(1001));
        assert_eq!(shown["value"][1000]["value"], "(2 more)");
    }
}
