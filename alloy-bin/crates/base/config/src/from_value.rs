//! Converts values for fields. The implicit conversions of the language happen only here: numbers
//! and booleans become strings and secrets; strings become numbers, secrets, durations and sizes; `null`
//! becomes the zero value.

use super::capsule::Shared;
use super::object::Object;
use super::secret::Secret;
use super::suggest::did_you_mean;
use super::value::{Number, Value};
use alloy_go_compat::duration::{format_duration, parse_duration};
use alloy_go_compat::size::ByteSize;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A type to which a value can be assigned.
///
/// # Contract
/// 1. `null` is an error unless it has a meaning for the type. Attributes, elements and the arguments of functions then
///    get the type's zero value: the first of `""`, `0`, `false`, `[]` and `{}` that it accepts.
/// 2. Only [`Secret`] and [`Value`] accept a secret. An error never contains its text.
pub trait FromValue: Sized {
    /// True if the source of the value must not be shown.
    const IS_SECRET: bool = false;

    /// True for targets, whose labels are shown even if they come from a file or a response.
    const IS_TARGET: bool = false;

    /// Converts a value, or returns an error that names the expected type.
    fn from_value(value: &Value) -> Result<Self, ConversionError>;

    /// Returns the value as it would be written in a configuration. The result is `""` for `null`
    /// and for an empty text, list or object, and `None` if the value cannot be written.
    fn told(&self) -> Option<String> {
        None
    }
}

/// Converts a value as Alloy does on every assignment: `null` is the zero value of the type. It is an error only for
/// types without one, such as receivers.
pub(super) fn assign<T: FromValue>(value: &Value) -> Result<T, ConversionError> {
    T::from_value(value).or_else(|error| match value {
        Value::Null => zero().ok_or(error),
        _ => Err(error),
    })
}

/// Returns the zero value of a type, if it has one.
pub(super) fn zero<T: FromValue>() -> Option<T> {
    zeros().iter().find_map(|zero| T::from_value(zero).ok())
}

fn zeros() -> [Value; 5] {
    let no_fields: [(&str, Value); 0] = [];
    [
        "".into(),
        Number::Int(0).into(),
        false.into(),
        Value::array([]),
        Value::object(no_fields),
    ]
}

/// The reason why a value does not fit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConversionError {
    /// The path to the wrong element: indexes and keys from the outside to the inside, so that the
    /// message points at the element.
    pub(super) path: Vec<String>,
    pub(super) message: String,
    pub(super) hint: Option<String>,
    /// True if this is not a real error: the value is not known yet, and may fit.
    pub(super) unknown: bool,
}

impl ConversionError {
    /// Creates an error about the whole value.
    pub fn new(message: impl Into<String>) -> ConversionError {
        ConversionError {
            path: Vec::new(),
            message: message.into(),
            hint: None,
            unknown: false,
        }
    }

    /// Creates an error such as `expected array, got string`.
    pub fn expected(what: &str, got: &Value) -> ConversionError {
        let mut error = ConversionError::new(format!("expected {what}, got {}", got.type_name()));
        if let Value::Unknown(type_name) = got {
            // Scalars can be converted to each other. Whether this one fits is known only when its
            // value is known.
            let is_composite =
                |name: &str| name == "array" || name == "object" || name.starts_with("capsule");
            error.unknown = *type_name == "anything"
                || *type_name == what
                || !(is_composite(type_name) || is_composite(what));
        }
        if matches!(got, Value::Secret(_)) {
            error.hint = Some("convert.nonsensitive(...) makes a string of a secret".to_owned());
        }
        error
    }

    /// Converts a value to a type with a fixed set of names. Returns the choice of that name, or an
    /// error that lists all names.
    pub fn one_of<T: Clone>(value: &Value, choices: &[(&str, T)]) -> Result<T, ConversionError> {
        let text = String::from_value(value)?;
        let names = choices.iter().map(|(name, _)| *name);
        choices
            .iter()
            .find(|(name, _)| *name == text)
            .map(|(_, choice)| choice.clone())
            .ok_or_else(|| {
                let list: Vec<String> = names.clone().map(|name| format!("{name:?}")).collect();
                let message = format!("expected one of {}, got {text:?}", list.join(", "));
                ConversionError {
                    hint: did_you_mean(&text, names),
                    ..ConversionError::new(message)
                }
            })
    }

    fn inside(mut self, part: impl ToString) -> ConversionError {
        self.path.insert(0, part.to_string());
        self
    }
}

impl FromValue for Value {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        Ok(value.clone())
    }

    fn told(&self) -> Option<String> {
        match self {
            Value::Null => Some(String::new()),
            Value::String(text) => text.to_string().told(),
            _ => None,
        }
    }
}

/// Returns a boolean, or the meaning of a word such as `yes` or `off`. `encoding.from_yaml` returns these words as
/// strings, as in Alloy; earlier releases returned booleans, and their configurations must still load.
pub(super) fn truth(value: &Value) -> Option<bool> {
    match value {
        Value::Bool(value) => Some(*value),
        Value::String(word) => match word.to_ascii_lowercase().as_str() {
            "y" | "yes" | "on" => Some(true),
            "n" | "no" | "off" => Some(false),
            _ => None,
        },
        _ => None,
    }
}

impl FromValue for bool {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        truth(value).ok_or_else(|| ConversionError::expected("bool", value))
    }

    fn told(&self) -> Option<String> {
        Some(self.to_string())
    }
}

impl FromValue for Number {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        let parsed = match value {
            Value::Number(number) => Some(*number),
            Value::String(text) => Number::parse(text),
            _ => None,
        };
        parsed.ok_or_else(|| ConversionError::expected("number", value))
    }
}

impl FromValue for f64 {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        Number::from_value(value).map(Number::as_float)
    }

    fn told(&self) -> Option<String> {
        Some(self.to_string())
    }
}

/// Implements the conversion for several integer types.
macro_rules! integers {
    ($($integer:ty),*) => {$(
        impl FromValue for $integer {
            fn from_value(value: &Value) -> Result<Self, ConversionError> {
                let number = Number::from_value(value)?;
                let integer = number.truncated().ok_or_else(|| {
                    ConversionError::new(format!("expected a whole number, got {number}"))
                })?;
                integer.try_into().map_err(|_| {
                    let (min, max) = (<$integer>::MIN, <$integer>::MAX);
                    ConversionError::new(format!("{number} is out of range: {min} to {max}"))
                })
            }

            fn told(&self) -> Option<String> {
                Some(self.to_string())
            }
        }
    )*};
}
integers!(i32, i64, u16, u32, u64, usize);

impl FromValue for String {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        match value {
            Value::String(text) => Ok(text.to_string()),
            Value::Number(number) => Ok(number.to_string()),
            Value::Bool(value) => Ok(value.to_string()),
            other => Err(ConversionError::expected("string", other)),
        }
    }

    fn told(&self) -> Option<String> {
        Some(if self.is_empty() {
            String::new()
        } else {
            format!("{self:?}")
        })
    }
}

impl FromValue for Secret {
    const IS_SECRET: bool = true;

    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        match value {
            Value::Secret(secret) => Ok(secret.clone()),
            Value::String(text) => Ok(Secret::new(Arc::clone(text))),
            Value::Number(_) | Value::Bool(_) => String::from_value(value).map(Secret::new),
            other => Err(ConversionError::expected("secret", other)),
        }
    }

    fn told(&self) -> Option<String> {
        self.is_empty().then(String::new)
    }
}

impl FromValue for Duration {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        match value {
            Value::Number(number) if number.as_integer() == Some(0) => Ok(Duration::ZERO),
            Value::String(text) => parse_duration(text).ok_or_else(|| {
                ConversionError::new(format!(
                    "{text:?} is not a duration such as \"1m30s\" or \"250ms\""
                ))
            }),
            other => Err(ConversionError::expected(
                "a duration such as \"1m30s\"",
                other,
            )),
        }
    }

    fn told(&self) -> Option<String> {
        Some(format!("{:?}", format_duration(*self)))
    }
}

impl FromValue for ByteSize {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        match value {
            Value::Number(_) => u64::from_value(value).map(ByteSize),
            Value::String(text) => ByteSize::parse(text).ok_or_else(|| {
                ConversionError::new(format!(
                    "{text:?} is not a size such as \"1MiB\" or \"512KB\""
                ))
            }),
            other => Err(ConversionError::expected("a size such as \"1MiB\"", other)),
        }
    }

    fn told(&self) -> Option<String> {
        Some(format!("\"{self}\""))
    }
}

impl<T: FromValue> FromValue for Option<T> {
    const IS_SECRET: bool = T::IS_SECRET;
    const IS_TARGET: bool = T::IS_TARGET;

    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        match value {
            Value::Null => Ok(None),
            value => T::from_value(value).map(Some),
        }
    }

    fn told(&self) -> Option<String> {
        self.as_ref().map_or(Some(String::new()), T::told)
    }
}

impl<T: FromValue> FromValue for Vec<T> {
    const IS_SECRET: bool = T::IS_SECRET;
    const IS_TARGET: bool = T::IS_TARGET;

    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        let Value::Array(elements) = value else {
            return Err(ConversionError::expected("array", value));
        };
        let convert = |(index, element)| assign(element).map_err(|error| error.inside(index));
        elements.iter().enumerate().map(convert).collect()
    }

    fn told(&self) -> Option<String> {
        let told = |element: &T| {
            Some(element.told()?).map(|text| if text.is_empty() { "\"\"".into() } else { text })
        };
        let elements: Option<Vec<String>> = self.iter().map(told).collect();
        elements.map(|all| {
            if all.is_empty() {
                String::new()
            } else {
                format!("[{}]", all.join(", "))
            }
        })
    }
}

impl<T: FromValue> FromValue for BTreeMap<String, T> {
    const IS_SECRET: bool = T::IS_SECRET;

    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        let Value::Object(fields) = value else {
            return Err(ConversionError::expected("object", value));
        };
        let convert = |(key, value): (&str, &Value)| {
            assign(value)
                .map(|value| (key.to_owned(), value))
                .map_err(|error| error.inside(key))
        };
        fields.peek(|fields| fields.iter().map(convert).collect())
    }

    fn told(&self) -> Option<String> {
        self.is_empty().then(String::new)
    }
}

impl FromValue for Arc<Object> {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        match value {
            Value::Object(fields) => Ok(Arc::clone(fields)),
            other => Err(ConversionError::expected("object", other)),
        }
    }
}

impl<T: Shared + ?Sized> FromValue for Arc<T> {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        T::from_value(value)
    }
}
