//! Evaluates expressions on an entry, and texts that contain them, such as `EXPR(body.host)`.

use std::borrow::Cow;
use std::cmp::Ordering;

use super::entry::{Entry, Field, Root};
use super::expression::{Expression, Function, Node, Operator};
use alloy_config::{ConversionError, FromValue, Value};
use alloy_otlp_core::JsonValue;

impl Expression {
    /// Returns true if the condition holds. The error is human-readable.
    pub(super) fn holds(&self, entry: &Entry<'_>) -> Result<bool, String> {
        truth(&*self.0.evaluate(entry)?)
    }

    pub(super) fn value<'t>(&self, entry: &Entry<'t>) -> Result<JsonValue<'t>, String> {
        self.0.evaluate(entry).map(Cow::into_owned)
    }
}

fn truth(value: &JsonValue<'_>) -> Result<bool, String> {
    match value {
        JsonValue::Bool(truth) => Ok(*truth),
        _ => Err(format!("{value} is neither true nor false")),
    }
}

impl Node {
    fn evaluate<'e, 't>(&'e self, entry: &'e Entry<'t>) -> Result<Cow<'e, JsonValue<'t>>, String> {
        let made = |value: JsonValue<'t>| Ok(Cow::Owned(value));
        match self {
            Node::Constant(value) => Ok(Cow::Borrowed(value)),
            Node::List(members) => {
                let members = members
                    .iter()
                    .map(|member| member.evaluate(entry).map(Cow::into_owned));
                made(JsonValue::Array(members.collect::<Result<_, _>>()?))
            }
            Node::Part(root) => Ok(whole(*root, entry)),
            Node::Member(of, key) => {
                let key = key.evaluate(entry)?;
                // Attributes are looked up in their map, which is not copied.
                if let (Node::Part(root @ (Root::Attributes | Root::Resource)), Some(key)) =
                    (&**of, key.as_str())
                {
                    let map = if *root == Root::Attributes {
                        &entry.attributes
                    } else {
                        &entry.resource
                    };
                    return Ok(map
                        .get(key)
                        .map_or(Cow::Owned(JsonValue::Null), Cow::Borrowed));
                }
                member(of.evaluate(entry)?, &key)
            }
            Node::Not(value) => made((!truth(&*value.evaluate(entry)?)?).into()),
            Node::Negative(value) => {
                let value = value.evaluate(entry)?;
                match (value.as_i64(), value.as_f64()) {
                    (Some(integer), _) => made(integer.wrapping_neg().into()),
                    (None, Some(float)) => made((-float).into()),
                    (None, None) => Err(format!("{value} is not a number")),
                }
            }
            Node::Matches(value, regex) => {
                let value = value.evaluate(entry)?;
                let is_match = texts(&value, &"".into(), |text, _| regex.is_match(text));
                made(is_match?.into())
            }
            Node::Binary(Operator::Or, left, right) => {
                made((truth(&*left.evaluate(entry)?)? || truth(&*right.evaluate(entry)?)?).into())
            }
            Node::Binary(Operator::And, left, right) => {
                made((truth(&*left.evaluate(entry)?)? && truth(&*right.evaluate(entry)?)?).into())
            }
            Node::Binary(Operator::OrElse, left, right) => {
                let left = left.evaluate(entry)?;
                if left.is_null() {
                    right.evaluate(entry)
                } else {
                    Ok(left)
                }
            }
            Node::Binary(operator, left, right) => made(binary(
                *operator,
                &*left.evaluate(entry)?,
                &*right.evaluate(entry)?,
            )?),
            Node::Call(function, argument) => made(call(*function, &*argument.evaluate(entry)?)?),
        }
    }
}

fn whole<'e, 't>(root: Root, entry: &'e Entry<'t>) -> Cow<'e, JsonValue<'t>> {
    Field {
        root,
        keys: Vec::new(),
    }
    .get(entry)
    .unwrap_or(Cow::Owned(JsonValue::Null))
}

fn member<'e, 't>(
    of: Cow<'e, JsonValue<'t>>,
    key: &JsonValue<'_>,
) -> Result<Cow<'e, JsonValue<'t>>, String> {
    fn find<'v, 't>(of: &'v JsonValue<'t>, key: &JsonValue<'_>) -> Option<&'v JsonValue<'t>> {
        match (of, key) {
            (JsonValue::Array(members), key) => members.get(usize::try_from(key.as_i64()?).ok()?),
            (of, key) => of.get(key.as_str()?),
        }
    }
    if !matches!(*of, JsonValue::Object(_) | JsonValue::Array(_)) {
        return Err(format!("{of} has no member {key}"));
    }
    Ok(match of {
        Cow::Borrowed(of) => find(of, key).map_or(Cow::Owned(JsonValue::Null), Cow::Borrowed),
        Cow::Owned(of) => Cow::Owned(find(&of, key).cloned().unwrap_or_default()),
    })
}

/// Compares two texts. A value that does not exist is no match.
fn texts(
    left: &JsonValue<'_>,
    right: &JsonValue<'_>,
    compare: impl Fn(&str, &str) -> bool,
) -> Result<bool, String> {
    match (left, right) {
        (JsonValue::Null, _) | (_, JsonValue::Null) => Ok(false),
        (JsonValue::String(left), JsonValue::String(right)) => Ok(compare(left, right)),
        (JsonValue::String(_), other) | (other, _) => Err(format!("{other} is not a text")),
    }
}

fn binary(
    operator: Operator,
    left: &JsonValue<'_>,
    right: &JsonValue<'_>,
) -> Result<JsonValue<'static>, String> {
    let ordered = |wanted: &[Ordering]| {
        let order = match (left, right) {
            (JsonValue::String(left), JsonValue::String(right)) => Some(left.cmp(right)),
            _ => left
                .as_f64()
                .zip(right.as_f64())
                .and_then(|(left, right)| left.partial_cmp(&right)),
        };
        let order = order.ok_or_else(|| format!("{left} and {right} cannot be compared"))?;
        Ok(JsonValue::Bool(wanted.contains(&order)))
    };
    let calculated = |integers: fn(i64, i64) -> i64, floats: fn(f64, f64) -> f64| match (
        left.as_i64().zip(right.as_i64()),
        left.as_f64().zip(right.as_f64()),
    ) {
        (Some((left, right)), _) => Ok(integers(left, right).into()),
        (None, Some((left, right))) => Ok(floats(left, right).into()),
        (None, None) => Err(format!("{left} and {right} are not both numbers")),
    };
    match operator {
        Operator::Equal => Ok(is_equal(left, right).into()),
        Operator::Unequal => Ok((!is_equal(left, right)).into()),
        Operator::Less => ordered(&[Ordering::Less]),
        Operator::LessOrEqual => ordered(&[Ordering::Less, Ordering::Equal]),
        Operator::Greater => ordered(&[Ordering::Greater]),
        Operator::GreaterOrEqual => ordered(&[Ordering::Greater, Ordering::Equal]),
        Operator::In => Ok(JsonValue::Bool(match right {
            JsonValue::Array(members) => members.iter().any(|member| is_equal(member, left)),
            JsonValue::Object(members) => {
                left.as_str().is_some_and(|key| members.get(key).is_some())
            }
            JsonValue::Null => false,
            other => return Err(format!("{other} has no members")),
        })),
        Operator::Contains => {
            texts(left, right, |left, right| left.contains(right)).map(JsonValue::from)
        }
        Operator::StartsWith => {
            texts(left, right, |left, right| left.starts_with(right)).map(JsonValue::from)
        }
        Operator::EndsWith => {
            texts(left, right, |left, right| left.ends_with(right)).map(JsonValue::from)
        }
        Operator::Plus => match (left, right) {
            (JsonValue::String(left), JsonValue::String(right)) => {
                Ok(format!("{left}{right}").into())
            }
            _ => calculated(i64::wrapping_add, |left, right| left + right),
        },
        Operator::Minus => calculated(i64::wrapping_sub, |left, right| left - right),
        Operator::Times => calculated(i64::wrapping_mul, |left, right| left * right),
        Operator::And | Operator::Or | Operator::OrElse => {
            unreachable!("the caller evaluates these")
        }
    }
}

/// Numbers are equal whether they are whole numbers or not.
fn is_equal(left: &JsonValue<'_>, right: &JsonValue<'_>) -> bool {
    match (left, right) {
        (JsonValue::Number(left), JsonValue::Number(right)) => left.as_f64() == right.as_f64(),
        _ => left == right,
    }
}

fn call(function: Function, argument: &JsonValue<'_>) -> Result<JsonValue<'static>, String> {
    let text = || {
        argument
            .as_str()
            .ok_or_else(|| format!("{argument} is not a text"))
    };
    Ok(match function {
        Function::Env => std::env::var(text()?).unwrap_or_default().into(),
        Function::Len => match argument {
            JsonValue::String(text) => (text.chars().count() as i64).into(),
            JsonValue::Array(members) => (members.len() as i64).into(),
            JsonValue::Object(members) => (members.len() as i64).into(),
            other => return Err(format!("{other} has no length")),
        },
        Function::Lower => text()?.to_lowercase().into(),
        Function::Upper => text()?.to_uppercase().into(),
        Function::Trim => text()?.trim().to_owned().into(),
        Function::String => super::entry::text_of(argument).into(),
        Function::Type => match argument {
            JsonValue::Null => "nil",
            JsonValue::Bool(_) => "bool",
            JsonValue::Number(number) if number.is_f64() => "float",
            JsonValue::Number(_) => "int",
            JsonValue::String(_) => "string",
            JsonValue::Array(_) => "array",
            JsonValue::Object(_) => "map",
        }
        .into(),
    })
}

/// A value that may contain expressions: `EXPR(body.host)`, `host-EXPR(env("NAME"))`.
#[derive(Debug, Clone)]
pub(super) enum Template {
    Constant(JsonValue<'static>),
    /// A whole value, which may have any type.
    Whole(Expression),
    /// Texts, each with the expression behind it.
    Text(Vec<(String, Option<Expression>)>),
}

impl Template {
    fn parse(text: &str) -> Result<Self, String> {
        const START: &str = "EXPR(";
        if !text.contains(START) {
            return Ok(Template::Constant(text.to_owned().into()));
        }
        let (mut parts, mut rest) = (Vec::new(), text);
        while let Some((before, behind)) = rest.split_once(START) {
            // The expression may contain parentheses: it ends with the last one before the next one begins.
            let end = behind.find(START).unwrap_or(behind.len());
            let Some(end) = behind[..end].rfind(')') else {
                break;
            };
            parts.push((before.to_owned(), Some(Expression::parse(&behind[..end])?)));
            rest = &behind[end + 1..];
        }
        if let ([(before, Some(only))], "") = (&parts[..], rest)
            && before.is_empty()
        {
            return Ok(Template::Whole(only.clone()));
        }
        parts.push((rest.to_owned(), None));
        Ok(Template::Text(parts))
    }

    pub(super) fn value<'t>(&self, entry: &Entry<'t>) -> Result<JsonValue<'t>, String> {
        match self {
            Template::Constant(value) => Ok(value.clone()),
            Template::Whole(expression) => expression.value(entry),
            Template::Text(parts) => {
                let mut text = String::new();
                for (before, expression) in parts {
                    text.push_str(before);
                    if let Some(expression) = expression {
                        let value = expression.value(entry)?;
                        text.push_str(
                            value
                                .as_str()
                                .ok_or_else(|| format!("{value} is not a text"))?,
                        );
                    }
                }
                Ok(text.into())
            }
        }
    }
}

impl FromValue for Template {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        match value {
            Value::String(text) => Template::parse(text).map_err(ConversionError::new),
            other => serde_json::to_string(other)
                .and_then(|text| JsonValue::parse(&text.into()))
                .map(Template::Constant)
                .map_err(|error| ConversionError::new(error.to_string())),
        }
    }
}
