//! The values of a template, and their text as Go prints it with `%v`.

use std::collections::BTreeMap;
use std::sync::Arc;

use alloy_go_compat::float::shortest;
use alloy_go_compat::sprintf::Argument;

/// A value.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Value {
    /// A missing field, or `nil`.
    Nil,
    Bool(bool),
    Integer(i64),
    Float(f64),
    Text(String),
    List(Arc<Vec<Value>>),
    Map(Arc<BTreeMap<String, Value>>),
    /// All fields of the line: the `.` at the beginning. Functions get them as a map.
    Fields,
}

impl Value {
    pub(crate) fn text(text: &str) -> Self {
        Value::Text(text.to_owned())
    }

    pub(crate) fn list(values: impl IntoIterator<Item = Value>) -> Self {
        Value::List(Arc::new(values.into_iter().collect()))
    }

    pub(crate) fn map(values: impl IntoIterator<Item = (String, Value)>) -> Self {
        Value::Map(Arc::new(values.into_iter().collect()))
    }

    /// Returns the name of the type, as Go's `reflect.Kind` has it.
    pub(crate) fn kind(&self) -> &'static str {
        match self {
            Value::Nil => "invalid",
            Value::Bool(_) => "bool",
            Value::Integer(_) => "int",
            Value::Float(_) => "float64",
            Value::Text(_) => "string",
            Value::List(_) => "slice",
            Value::Map(_) | Value::Fields => "map",
        }
    }

    /// Returns false for empty, zero and missing values, as `if` does.
    pub(crate) fn is_true(&self) -> bool {
        match self {
            Value::Nil => false,
            Value::Bool(value) => *value,
            Value::Integer(value) => *value != 0,
            Value::Float(value) => *value != 0.0,
            Value::Text(value) => !value.is_empty(),
            Value::List(values) => !values.is_empty(),
            Value::Map(values) => !values.is_empty(),
            Value::Fields => true,
        }
    }

    /// Returns the text that `%v` prints. A value that is missing inside another one is `<nil>`.
    pub(crate) fn printed(&self) -> String {
        match self {
            Value::Nil => "<nil>".to_owned(),
            Value::Bool(value) => value.to_string(),
            Value::Integer(value) => value.to_string(),
            Value::Float(value) => shortest(*value),
            Value::Text(value) => value.clone(),
            Value::List(values) => {
                let all: Vec<String> = values.iter().map(Value::printed).collect();
                format!("[{}]", all.join(" "))
            }
            Value::Map(values) => {
                let all: Vec<String> = values
                    .iter()
                    .map(|(name, value)| format!("{name}:{}", value.printed()))
                    .collect();
                format!("map[{}]", all.join(" "))
            }
            Value::Fields => String::new(),
        }
    }

    /// Returns the value as an argument of `printf`.
    pub(crate) fn argument(&self) -> Argument<'_> {
        match self {
            Value::Nil => Argument::Nil,
            Value::Bool(value) => Argument::Bool(*value),
            Value::Integer(value) => Argument::Int(*value),
            Value::Float(value) => Argument::Float(*value),
            Value::Text(value) => Argument::Text(value.into()),
            Value::List(values) => Argument::List(values.iter().map(Value::argument).collect()),
            Value::Map(values) => Argument::Map(
                values
                    .iter()
                    .map(|(name, value)| (name.as_str(), value.argument()))
                    .collect(),
            ),
            Value::Fields => Argument::Map(Vec::new()),
        }
    }

    /// Returns the approximate size in memory, which counts as work.
    pub(crate) fn size(&self) -> usize {
        match self {
            Value::Text(text) => text.len(),
            Value::List(values) => values.len(),
            Value::Map(values) => values.len(),
            _ => 1,
        }
    }
}
