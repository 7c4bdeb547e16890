//! Compiled statements, and how they are executed.

use crate::access::{Access, Key, expected};
use crate::call::Call;
use crate::compare::compare;
use crate::context::{Context, Scene};
use crate::map::Map;
use crate::paths::Kind;
use crate::problem::Fault;
use crate::syntax::{Comparison, Operator};
use crate::value::Value;

/// A compiled statement.
#[derive(Debug)]
pub(crate) struct Program {
    pub(crate) editor: Call,
    pub(crate) condition: Condition,
}

/// A compiled expression.
#[derive(Debug)]
pub(crate) enum Expression {
    Constant(Value<'static>),
    Path(Path),
    Call(Box<Call>),
    List(Vec<Expression>),
    Map(Vec<(String, Expression)>),
    Negative(Box<Expression>),
    Math(Box<Expression>, Operator, Box<Expression>),
}

/// A field with the keys behind it.
#[derive(Debug)]
pub(crate) struct Path {
    pub(crate) access: Access,
    pub(crate) keys: Keys,
}

/// Keys in square brackets.
#[derive(Debug)]
pub(crate) enum Keys {
    Constant(Vec<Key<'static>>),
    Computed(Vec<Expression>),
}

/// A compiled condition.
#[derive(Debug)]
#[allow(
    clippy::large_enum_variant,
    reason = "there are few, and each is read for every item"
)]
pub(crate) enum Condition {
    Constant(bool),
    Call(Call),
    Compare(Expression, Comparison, Expression),
    Not(Box<Condition>),
    All(Vec<Condition>),
    Any(Vec<Condition>),
}

impl Program {
    /// Executes the statement on one item.
    pub(crate) fn execute<'b>(&'b self, scene: &mut Scene<'_, 'b>) -> Result<(), Fault> {
        if self.condition.holds(scene)? {
            self.editor.run(scene)?;
        }
        Ok(())
    }
}

impl Condition {
    /// Returns true if the condition is met.
    pub(crate) fn holds<'b>(&'b self, scene: &mut Scene<'_, 'b>) -> Result<bool, Fault> {
        match self {
            Condition::Constant(value) => Ok(*value),
            Condition::Not(inner) => Ok(!inner.holds(scene)?),
            Condition::Compare(left, comparison, right) => {
                let left = left.get(scene)?;
                Ok(compare(&left, *comparison, &right.get(scene)?))
            }
            Condition::Call(call) => match call.run(scene)? {
                Value::Bool(value) => Ok(value),
                other => Err(expected("a bool", &other)),
            },
            Condition::All(all) => {
                for condition in all {
                    if !condition.holds(scene)? {
                        return Ok(false);
                    }
                }
                Ok(true)
            }
            Condition::Any(any) => {
                for condition in any {
                    if condition.holds(scene)? {
                        return Ok(true);
                    }
                }
                Ok(false)
            }
        }
    }
}

impl Condition {
    /// True if nothing but the resource decides whether the condition is met.
    pub(crate) fn is_about_resource(&self) -> bool {
        match self {
            Condition::Constant(_) => true,
            // Some functions return something else each time.
            Condition::Call(_) => false,
            Condition::Compare(left, _, right) => {
                left.is_about_resource() && right.is_about_resource()
            }
            Condition::Not(inner) => inner.is_about_resource(),
            Condition::All(all) | Condition::Any(all) => {
                all.iter().all(Condition::is_about_resource)
            }
        }
    }
}

impl Expression {
    fn is_about_resource(&self) -> bool {
        match self {
            Expression::Constant(_) => true,
            Expression::Path(Path {
                access,
                keys: Keys::Constant(_),
            }) => access.place == Context::Resource.place() && access.leaf.kind != Kind::Cache,
            _ => false,
        }
    }

    /// Returns the value.
    pub(crate) fn get<'b>(&'b self, scene: &mut Scene<'_, 'b>) -> Result<Value<'b>, Fault> {
        Ok(match self {
            Expression::Constant(value) => value.borrowed(),
            Expression::Path(path) => return path.get(scene),
            Expression::Call(call) => return call.run(scene),
            Expression::List(members) => Value::List(
                members
                    .iter()
                    .map(|member| member.get(scene))
                    .collect::<Result<_, _>>()?,
            ),
            Expression::Map(pairs) => {
                let mut map = Map::default();
                for (key, value) in pairs {
                    map.set(key, value.get(scene)?);
                }
                Value::Map(map)
            }
            Expression::Negative(inner) => match inner.get(scene)? {
                Value::Int(value) => Value::Int(value.wrapping_neg()),
                Value::Double(value) => Value::Double(-value),
                other => return Err(expected("a number behind `-`", &other)),
            },
            Expression::Math(left, operator, right) => {
                let left = left.get(scene)?;
                return calculate(left, *operator, right.get(scene)?);
            }
        })
    }
}

impl Path {
    pub(crate) fn get<'b>(&'b self, scene: &mut Scene<'_, 'b>) -> Result<Value<'b>, Fault> {
        match &self.keys {
            Keys::Constant(keys) => self.access.get(scene, keys),
            Keys::Computed(_) => {
                let keys = self.keys.get(scene)?;
                self.access.get(scene, &keys)
            }
        }
    }

    pub(crate) fn set<'b>(
        &'b self,
        scene: &mut Scene<'_, 'b>,
        value: Value<'b>,
    ) -> Result<(), Fault> {
        match &self.keys {
            Keys::Constant(keys) => self.access.set(scene, keys, value),
            Keys::Computed(_) => {
                let keys = self.keys.get(scene)?;
                self.access.set(scene, &keys, value)
            }
        }
    }
}

impl Path {
    /// Removes a key of attributes without reading the others. Returns false for other maps.
    pub(crate) fn remove(&self, scene: &mut Scene<'_, '_>, key: &str) -> Result<bool, Fault> {
        match &self.keys {
            Keys::Constant(keys) if keys.is_empty() => Ok(self.access.remove(scene, key)),
            _ => Ok(false),
        }
    }
}

impl Keys {
    pub(crate) fn get<'b>(&'b self, scene: &mut Scene<'_, 'b>) -> Result<Vec<Key<'b>>, Fault> {
        match self {
            Keys::Constant(keys) => Ok(keys.clone()),
            Keys::Computed(keys) => {
                let key = |key: &'b Expression| match key.get(scene)? {
                    Value::Text(text) => Ok(Key::Text(text)),
                    Value::Int(index) => Ok(Key::Index(index)),
                    other => Err(expected("a string or an int as a key", &other)),
                };
                keys.iter().map(key).collect()
            }
        }
    }
}

/// Calculates with numbers, times and durations.
fn calculate<'b>(
    left: Value<'b>,
    operator: Operator,
    right: Value<'b>,
) -> Result<Value<'b>, Fault> {
    use Operator::{Add, Divide, Multiply, Subtract};
    Ok(match (left, operator, right) {
        (Value::Int(_), Divide, Value::Int(0)) => return Err("division by zero".into()),
        (Value::Int(left), operator, Value::Int(right)) => Value::Int(match operator {
            Add => left.wrapping_add(right),
            Subtract => left.wrapping_sub(right),
            Multiply => left.wrapping_mul(right),
            Divide => left.wrapping_div(right),
        }),
        (Value::Int(left), operator, Value::Double(right)) => double(left as f64, operator, right)?,
        (Value::Double(left), operator, Value::Int(right)) => double(left, operator, right as f64)?,
        (Value::Double(left), operator, Value::Double(right)) => double(left, operator, right)?,
        (Value::Time(time), Add, Value::Duration(duration))
        | (Value::Duration(duration), Add, Value::Time(time)) => Value::Time(time.plus(duration)?),
        (Value::Time(time), Subtract, Value::Duration(duration)) => {
            Value::Time(time.plus(duration.saturating_neg())?)
        }
        (Value::Time(left), Subtract, Value::Time(right)) => {
            let nanos = left.at.as_nanosecond() - right.at.as_nanosecond();
            // As in Go, a longer duration is the longest that fits.
            Value::Duration(nanos.clamp(i64::MIN.into(), i64::MAX.into()) as i64)
        }
        (Value::Duration(left), Add, Value::Duration(right)) => {
            Value::Duration(left.wrapping_add(right))
        }
        (Value::Duration(left), Subtract, Value::Duration(right)) => {
            Value::Duration(left.wrapping_sub(right))
        }
        (left, _, right) => {
            return Err(
                format!("cannot calculate with {} and {}", left.kind(), right.kind()).into(),
            );
        }
    })
}

fn double<'b>(left: f64, operator: Operator, right: f64) -> Result<Value<'b>, Fault> {
    Ok(Value::Double(match operator {
        Operator::Add => left + right,
        Operator::Subtract => left - right,
        Operator::Multiply => left * right,
        Operator::Divide if right == 0.0 => return Err("division by zero".into()),
        Operator::Divide => left / right,
    }))
}
