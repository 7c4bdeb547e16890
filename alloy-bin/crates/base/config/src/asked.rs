//! The arguments that the decoding of a block asks for: names, types, defaults. Tests compare them
//! with the docs and with programs.

use std::sync::Arc;

use super::capsule::{Capsule, CapsuleType};
use super::from_value::{ConversionError, FromValue};
use super::value::Value;

/// The arguments that the decoding of a body asks for.
#[derive(Debug, Clone, Default)]
pub struct AskedBody {
    /// The arguments, in the order of the requests.
    pub asked: Vec<Asked>,
    /// The errors that an empty body causes.
    pub complaints: Vec<String>,
}

/// An attribute or a block that a body may contain.
#[derive(Debug, Clone)]
pub struct Asked {
    /// The name of the attribute or block.
    pub name: String,
    /// The kind of the argument.
    pub what: What,
    /// True if the argument is known, but every value except the default is an error or has no effect.
    pub is_refused: bool,
}

/// The kind of an argument.
#[derive(Debug, Clone)]
pub enum What {
    /// An attribute.
    Attribute {
        /// The type in the words of the docs, such as `list(string)`.
        type_name: String,
        /// The value if the attribute is not set.
        default: Fallback,
    },
    /// A block.
    Block(AskedBody),
    /// An attribute or a block that is always an error.
    Unsupported,
    /// An attribute or a block that has no effect. It causes a warning.
    Ignored,
}

/// The value of an attribute that is not set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fallback {
    /// There is none: the attribute must be set.
    Required,
    /// This value, written as in a configuration. It is `""` for `null` and for an empty text, list
    /// or object.
    Text(String),
    /// A value that cannot be written as text.
    Untold,
}

impl Asked {
    pub(super) fn attribute<T: FromValue>(name: &str, default: Option<&T>) -> Self {
        let default = match default.map(T::told) {
            None => Fallback::Required,
            Some(told) => told.map_or(Fallback::Untold, Fallback::Text),
        };
        let type_name = type_name(&|value| T::from_value(value).map(drop));
        Asked {
            name: name.to_owned(),
            what: What::Attribute { type_name, default },
            is_refused: false,
        }
    }
}

/// A type that no argument accepts, so that every type reports what it expects instead.
struct Odd;

impl CapsuleType for Odd {
    const NAME: &'static str = "odd";
}

fn type_name(convert: &dyn Fn(&Value) -> Result<(), ConversionError>) -> String {
    let Err(error) = convert(&Value::Capsule(Capsule::new(Arc::new(Odd)))) else {
        return "any".to_owned();
    };
    let expected = error
        .message
        .strip_prefix("expected ")
        .and_then(|rest| rest.split(", got ").next());
    match expected.unwrap_or_default() {
        "array" => format!(
            "list({})",
            type_name(&|element| convert(&Value::array([element.clone()])))
        ),
        "object" => {
            format!(
                "map({})",
                type_name(&|value| convert(&Value::object([("a", value.clone())])))
            )
        }
        // Examples: `a duration such as "1m"`, `capsule("LogsReceiver")`.
        text if text.starts_with("a ") => text.split(' ').nth(1).unwrap_or_default().to_owned(),
        text => text
            .strip_prefix("capsule(\"")
            .map_or(text, |name| name.trim_end_matches("\")"))
            .to_owned(),
    }
}
