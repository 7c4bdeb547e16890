//! Values of attributes in configurations: `value = 5` is an integer, `value = 5.5` a double.

use alloy_config::{ConversionError, FromValue, Number, Value};
use alloy_otlp_core::{AnyValue, Scalar};

/// The value of an attribute, encoded once when the configuration is loaded.
#[derive(Debug, Clone)]
pub(crate) struct AttributeValue(pub(crate) AnyValue<'static>);

impl FromValue for AttributeValue {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        encode(value).map(AttributeValue)
    }
}

fn encode(value: &Value) -> Result<AnyValue<'static>, ConversionError> {
    Ok(match value {
        Value::Null => AnyValue::of(Scalar::Other),
        Value::Bool(value) => AnyValue::of(Scalar::Bool(*value)),
        Value::String(text) => AnyValue::text(text),
        Value::Number(number) => AnyValue::of(scalar(*number)),
        Value::Array(members) => {
            let members: Result<Vec<_>, _> = members.iter().map(encode).collect();
            AnyValue::list(members?)
        }
        Value::Object(members) => {
            let member = |(name, value)| encode(value).map(|value| (name, value));
            let members: Result<Vec<_>, _> = members.iter().map(member).collect();
            AnyValue::object(members?)
        }
        other => return Err(ConversionError::expected("string", other)),
    })
}

fn scalar(number: Number) -> Scalar<'static> {
    let integer = number
        .as_integer()
        .filter(|_| !matches!(number, Number::Float(_)));
    match integer.map(i64::try_from) {
        Some(Ok(integer)) => Scalar::Int(integer),
        _ => Scalar::Double(number.as_float()),
    }
}
