//! Comparisons of values.

use std::cmp::Ordering;

use crate::map::Map;
use crate::syntax::Comparison;
use crate::value::Value;

/// Compares two values. Values of different types are not equal, and neither is less than the other.
pub(crate) fn compare(left: &Value<'_>, comparison: Comparison, right: &Value<'_>) -> bool {
    let ordering = match (left, right) {
        (Value::Nil, Value::Nil) => Some(Ordering::Equal),
        (Value::Bool(left), Value::Bool(right)) => Some(left.cmp(right)),
        (Value::Int(left), Value::Int(right)) => Some(left.cmp(right)),
        (Value::Int(left), Value::Double(right)) => (*left as f64).partial_cmp(right),
        (Value::Double(left), Value::Int(right)) => left.partial_cmp(&(*right as f64)),
        (Value::Double(left), Value::Double(right)) => left.partial_cmp(right),
        (Value::Text(left), Value::Text(right)) => Some(left.cmp(right)),
        (Value::Bytes(left), Value::Bytes(right)) => Some(left.cmp(right)),
        (Value::Time(left), Value::Time(right)) => Some(left.at.cmp(&right.at)),
        (Value::Duration(left), Value::Duration(right)) => Some(left.cmp(right)),
        _ => {
            return match comparison {
                Comparison::Equal => is_same(left, right),
                Comparison::NotEqual => !is_same(left, right),
                _ => false,
            };
        }
    };
    match comparison {
        Comparison::Equal => ordering == Some(Ordering::Equal),
        Comparison::NotEqual => ordering != Some(Ordering::Equal),
        Comparison::Less => ordering == Some(Ordering::Less),
        Comparison::LessOrEqual => matches!(ordering, Some(Ordering::Less | Ordering::Equal)),
        Comparison::Greater => ordering == Some(Ordering::Greater),
        Comparison::GreaterOrEqual => matches!(ordering, Some(Ordering::Greater | Ordering::Equal)),
    }
}

/// True if both values have the same type and content.
fn is_same(left: &Value<'_>, right: &Value<'_>) -> bool {
    match (left, right) {
        (Value::Id(left), Value::Id(right)) => left == right,
        (Value::List(left), Value::List(right)) => {
            left.len() == right.len()
                && left
                    .iter()
                    .zip(right)
                    .all(|(left, right)| is_same_member(left, right))
        }
        (Value::Map(left), Value::Map(right)) => is_same_map(left, right),
        (Value::Messages(left, all), Value::Messages(right, others)) => {
            left == right && all == others
        }
        _ => false,
    }
}

/// Inside of lists and maps, an int never equals a double.
fn is_same_member(left: &Value<'_>, right: &Value<'_>) -> bool {
    let are_mixed = matches!(
        (left, right),
        (Value::Int(_), Value::Double(_)) | (Value::Double(_), Value::Int(_))
    );
    !are_mixed && compare(left, Comparison::Equal, right)
}

fn is_same_map(left: &Map<'_>, right: &Map<'_>) -> bool {
    let is_there = |(key, value): (&str, &Value<'_>)| {
        right
            .get(key)
            .is_some_and(|other| is_same_member(value, other))
    };
    left.len() == right.len() && left.iter().all(is_there)
}
