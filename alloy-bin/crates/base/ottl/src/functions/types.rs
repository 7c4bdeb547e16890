//! Functions that say what a value is, or convert it to another type.

use crate::access::expected;
use crate::call::{Call, Function, Parameter, Wants, function, need};
use crate::context::{Context, Scene};
use crate::fields::read_bytes;
use crate::problem::Fault;
use crate::value::Value;
use alloy_formats::proto::otlp::span;
use alloy_go_compat::number::parse_float;

type Result<'b> = std::result::Result<Value<'b>, Fault>;

const TARGET: &[Parameter] = &[need("target", Wants::Any)];

pub(super) const ALL: &[Function] = &[
    function("IsString", TARGET, |call, scene| {
        Ok(Value::Bool(matches!(call.any(0, scene)?, Value::Text(_))))
    }),
    function("IsMap", TARGET, |call, scene| {
        Ok(Value::Bool(matches!(call.any(0, scene)?, Value::Map(_))))
    }),
    function("IsInt", TARGET, |call, scene| {
        Ok(Value::Bool(matches!(call.any(0, scene)?, Value::Int(_))))
    }),
    function("IsDouble", TARGET, |call, scene| {
        Ok(Value::Bool(matches!(call.any(0, scene)?, Value::Double(_))))
    }),
    function("IsBool", TARGET, |call, scene| {
        Ok(Value::Bool(matches!(call.any(0, scene)?, Value::Bool(_))))
    }),
    function("IsList", TARGET, |call, scene| {
        let value = call.any(0, scene)?;
        Ok(Value::Bool(matches!(
            value,
            Value::List(_) | Value::Messages(..)
        )))
    }),
    function("IsEmpty", TARGET, is_empty),
    function("String", TARGET, |call, scene| {
        Ok(call
            .any(0, scene)?
            .to_text()?
            .map_or(Value::Nil, |text| Value::text(text.into_owned())))
    }),
    function("Int", TARGET, int),
    function("Double", TARGET, |call, scene| {
        Ok(call
            .any(0, scene)?
            .to_double()?
            .map_or(Value::Nil, Value::Double))
    }),
    function("Bool", TARGET, bool),
    function("Log", TARGET, |call, scene| {
        match call.any(0, scene)?.to_double()? {
            Some(value) if value > 0.0 => Ok(Value::Double(value.ln())),
            _ => Err("only numbers above zero have a logarithm".into()),
        }
    }),
    function("TraceID", TARGET, |call, scene| {
        id(&call.any(0, scene)?, 16)
    }),
    function("SpanID", TARGET, |call, scene| id(&call.any(0, scene)?, 8)),
    Function {
        contexts: &[Context::Span],
        ..function("IsRootSpan", &[], |_, scene| {
            let parent = scene.places[Context::Span.place()].read(span::PARENT_SPAN_ID, read_bytes);
            let has_parent =
                matches!(parent, Some(Value::Bytes(id)) if id.iter().any(|byte| *byte != 0));
            Ok(Value::Bool(!has_parent))
        })
    },
];

fn is_empty<'b>(call: &'b Call, scene: &mut Scene<'_, 'b>) -> Result<'b> {
    Ok(Value::Bool(match call.any(0, scene)? {
        Value::Nil => true,
        Value::Bool(value) => !value,
        Value::Int(value) | Value::Duration(value) => value == 0,
        Value::Double(value) => value == 0.0,
        Value::Text(text) => text.is_empty(),
        Value::Bytes(bytes) => bytes.is_empty(),
        Value::Id(id) => id.iter().all(|byte| *byte == 0),
        Value::List(list) => list.is_empty(),
        Value::Map(map) => map.is_empty(),
        Value::Time(_) => false,
        Value::Messages(_, all) => all.is_empty(),
    }))
}

fn int<'b>(call: &'b Call, scene: &mut Scene<'_, 'b>) -> Result<'b> {
    Ok(Value::Int(match call.any(0, scene)? {
        Value::Nil => return Ok(Value::Nil),
        Value::Int(value) => value,
        Value::Double(value) => value as i64,
        Value::Bool(value) => value.into(),
        Value::Text(text) => text
            .parse()
            .map_err(|_| format!("{text:?} is no whole number"))?,
        other => return Err(expected("a number, a string or a bool", &other)),
    }))
}

fn bool<'b>(call: &'b Call, scene: &mut Scene<'_, 'b>) -> Result<'b> {
    Ok(Value::Bool(match call.any(0, scene)? {
        Value::Nil => return Ok(Value::Nil),
        Value::Bool(value) => value,
        Value::Int(value) => value != 0,
        Value::Double(value) => value != 0.0,
        Value::Text(text) => match &*text {
            "1" | "t" | "T" | "true" | "TRUE" | "True" => true,
            "0" | "f" | "F" | "false" | "FALSE" | "False" => false,
            other => return Err(format!("{other:?} is neither true nor false").into()),
        },
        other => return Err(expected("a bool, a number or a string", &other)),
    }))
}

impl Value<'_> {
    /// Returns the number that the value is or contains.
    fn to_double(&self) -> std::result::Result<Option<f64>, Fault> {
        Ok(Some(match self {
            Value::Nil => return Ok(None),
            Value::Int(value) => *value as f64,
            Value::Double(value) => *value,
            Value::Bool(value) => f64::from(u8::from(*value)),
            Value::Text(text) => {
                parse_float(text).ok_or_else(|| format!("{text:?} is no number"))?
            }
            other => return Err(expected("a number, a string or a bool", other)),
        }))
    }
}

/// Returns an ID from its bytes or their hexadecimal digits.
fn id<'b>(value: &Value<'b>, length: usize) -> Result<'b> {
    let id = match value {
        Value::Bytes(bytes) => Some(bytes.to_vec()),
        Value::Text(digits) if digits.len() == length => Some(digits.as_bytes().to_vec()),
        Value::Text(digits) => hex::decode(&**digits).ok(),
        other => return Err(expected("bytes or a string", other)),
    };
    let id = id.filter(|id| id.len() == length);
    id.map(|id| Value::Id(id.into()))
        .ok_or_else(|| format!("the ID needs {length} bytes").into())
}
