//! The operators of expressions. Unlike an assignment, they convert neither numbers nor strings.

use super::from_value::truth;
use super::secret::Secret;
use super::value::{Number, Value};
use crate::syntax::ast::{BinaryOperator, UnaryOperator};

pub(super) fn unary(operator: UnaryOperator, operand: &Value) -> Result<Value, String> {
    match (operator, operand) {
        (UnaryOperator::Not, _) => match truth(operand) {
            Some(value) => Ok(Value::Bool(!value)),
            None => Err(format!("expected bool, got {}", operand.type_name())),
        },
        (UnaryOperator::Negate, Value::Number(Number::Float(value))) => {
            Ok(Number::Float(-value).into())
        }
        (UnaryOperator::Negate, Value::Number(number)) => {
            Ok(Number::from_integer(-number.as_integer().unwrap_or(0)).into())
        }
        (UnaryOperator::Negate, other) => {
            Err(format!("expected number, got {}", other.type_name()))
        }
    }
}

pub(super) fn binary(
    left: &Value,
    operator: BinaryOperator,
    right: &Value,
) -> Result<Value, String> {
    use BinaryOperator::*;
    if matches!(operator, Or | And)
        && let (Some(a), Some(b)) = (truth(left), truth(right))
    {
        return Ok(Value::Bool(if matches!(operator, Or) {
            a || b
        } else {
            a && b
        }));
    }
    match (left, operator, right) {
        (_, Equal, _) => Ok(Value::Bool(are_equal(left, right))),
        (_, NotEqual, _) => Ok(Value::Bool(!are_equal(left, right))),
        (Value::Number(a), Less | LessOrEqual | Greater | GreaterOrEqual, Value::Number(b)) => {
            Ok(Value::Bool(compare(a, operator, b)))
        }
        (Value::String(a), Less | LessOrEqual | Greater | GreaterOrEqual, Value::String(b)) => {
            Ok(Value::Bool(compare(a, operator, b)))
        }
        (Value::String(a), Add, Value::String(b)) => Ok(format!("{a}{b}").into()),
        (Value::Secret(a), Add, Value::Secret(b)) => Ok(secret(a.expose(), b.expose())),
        (Value::Secret(a), Add, Value::String(b)) => Ok(secret(a.expose(), b)),
        (Value::String(a), Add, Value::Secret(b)) => Ok(secret(a, b.expose())),
        (
            Value::Number(a),
            Add | Subtract | Multiply | Divide | Modulo | Power,
            Value::Number(b),
        ) => arithmetic(*a, operator, *b).map(Value::Number),
        _ => Err(format!(
            "operator {} can't be used with {} and {}",
            operator.symbol(),
            left.type_name(),
            right.type_name()
        )),
    }
}

/// Values of different types are different, except for a secret and a string with the same text.
fn are_equal(left: &Value, right: &Value) -> bool {
    match (left, right) {
        (Value::Secret(secret), Value::String(text))
        | (Value::String(text), Value::Secret(secret)) => secret.expose() == &**text,
        _ => left == right,
    }
}

/// Joins two texts into a secret. The result is a secret if either text is one.
fn secret(a: &str, b: &str) -> Value {
    Value::Secret(Secret::new(format!("{a}{b}")))
}

fn compare<T: PartialOrd + ?Sized>(a: &T, operator: BinaryOperator, b: &T) -> bool {
    match operator {
        BinaryOperator::Less => a < b,
        BinaryOperator::LessOrEqual => a <= b,
        BinaryOperator::Greater => a > b,
        _ => a >= b,
    }
}

/// Calculates with two numbers. Integers stay integers; a result outside of the range of 64 bits
/// becomes a float instead of wrapping around.
fn arithmetic(a: Number, operator: BinaryOperator, b: Number) -> Result<Number, String> {
    use BinaryOperator::*;
    if matches!(operator, Divide | Modulo) && b.as_float() == 0.0 {
        return Err("division by zero".to_owned());
    }
    let integers = match (a, b) {
        (Number::Float(_), _) | (_, Number::Float(_)) => None,
        _ => a.as_integer().zip(b.as_integer()),
    };
    let whole = integers.and_then(|(a, b)| match operator {
        Add => a.checked_add(b),
        Subtract => a.checked_sub(b),
        Multiply => a.checked_mul(b),
        Divide => a.checked_div(b),
        Modulo => a.checked_rem(b),
        _ => u32::try_from(b).ok().and_then(|b| a.checked_pow(b)),
    });
    let (a, b) = (a.as_float(), b.as_float());
    Ok(whole.map(Number::from_integer).unwrap_or_else(|| {
        Number::Float(match operator {
            Add => a + b,
            Subtract => a - b,
            Multiply => a * b,
            Divide => a / b,
            Modulo => a % b,
            _ => a.powf(b),
        })
    }))
}
