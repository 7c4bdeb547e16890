//! Functions of lists and maps.

use crate::access::expected;
use crate::call::{Call, Function, Wants, function, may, need};
use crate::compare::compare;
use crate::context::Scene;
use crate::map::Map;
use crate::problem::Fault;
use crate::syntax::Comparison;
use crate::value::Value;

type Result<'b> = std::result::Result<Value<'b>, Fault>;

pub(super) const ALL: &[Function] = &[
    function("Len", &[need("target", Wants::Any)], |call, scene| {
        let length = match call.any(0, scene)? {
            Value::Text(text) => text.len(),
            Value::Bytes(bytes) => bytes.len(),
            Value::List(list) => list.len(),
            Value::Map(map) => map.len(),
            Value::Messages(_, all) => all.len(),
            other => return Err(expected("a string, a list or a map", &other)),
        };
        Ok(Value::Int(length as i64))
    }),
    function("Coalesce", &[need("values", Wants::List)], |call, scene| {
        let found = call
            .list(0, scene)?
            .into_iter()
            .find(|value| !matches!(value, Value::Nil));
        Ok(found.unwrap_or_default())
    }),
    function("Keys", &[need("target", Wants::Map)], |call, scene| {
        let map = call.map(0, scene)?;
        Ok(Value::List(
            map.iter()
                .map(|(key, _)| Value::text(key.to_owned()))
                .collect(),
        ))
    }),
    function("Values", &[need("target", Wants::Map)], |call, scene| {
        let map = call.map(0, scene)?;
        Ok(Value::List(
            map.iter().map(|(_, value)| value.clone()).collect(),
        ))
    }),
    function(
        "ContainsValue",
        &[need("target", Wants::List), need("item", Wants::Any)],
        |call, scene| {
            let (list, item) = (call.list(0, scene)?, call.any(1, scene)?);
            Ok(Value::Bool(
                list.iter()
                    .any(|member| compare(member, Comparison::Equal, &item)),
            ))
        },
    ),
    function(
        "Index",
        &[need("target", Wants::Any), need("value", Wants::Any)],
        index,
    ),
    Function {
        check: |call| match call.constant_text(1) {
            None | Some("asc" | "desc") => Ok(()),
            Some(other) => Err(format!("expected \"asc\" or \"desc\", got {other:?}")),
        },
        ..function(
            "Sort",
            &[
                need("target", Wants::List),
                may("order", Wants::ConstantText),
            ],
            sort,
        )
    },
    function(
        "SliceToMap",
        &[
            need("target", Wants::List),
            may("key_path", Wants::ConstantTexts),
            may("value_path", Wants::ConstantTexts),
        ],
        slice_to_map,
    ),
];

fn index<'b>(call: &'b Call, scene: &mut Scene<'_, 'b>) -> Result<'b> {
    let (target, value) = (call.any(0, scene)?, call.any(1, scene)?);
    let at = match (&target, &value) {
        (Value::Text(text), Value::Text(part)) => text.find(&**part),
        (Value::List(list), value) => list
            .iter()
            .position(|member| compare(member, Comparison::Equal, value)),
        (Value::Text(_), other) => return Err(expected("a string", other)),
        (other, _) => return Err(expected("a string or a list", other)),
    };
    Ok(Value::Int(at.map_or(-1, |at| at as i64)))
}

fn sort<'b>(call: &'b Call, scene: &mut Scene<'_, 'b>) -> Result<'b> {
    let mut list = call.list(0, scene)?;
    let is_number = |value: &Value<'_>| matches!(value, Value::Int(_) | Value::Double(_));
    if list
        .iter()
        .any(|value| matches!(value, Value::List(_) | Value::Map(_) | Value::Bytes(_)))
    {
        return Ok(Value::List(list));
    }
    // Lists with anything but numbers are sorted as texts.
    if list.iter().all(is_number) {
        list.sort_by(|left, right| match (left, right) {
            (Value::Int(left), Value::Int(right)) => left.cmp(right),
            _ => number(left).total_cmp(&number(right)),
        });
    } else {
        list.sort_by(|left, right| left.stored_text().cmp(&right.stored_text()));
    }
    if call.constant_text(1) == Some("desc") {
        list.reverse();
    }
    Ok(Value::List(list))
}

fn number(value: &Value<'_>) -> f64 {
    match value {
        Value::Int(value) => *value as f64,
        Value::Double(value) => *value,
        _ => 0.0,
    }
}

fn slice_to_map<'b>(call: &'b Call, scene: &mut Scene<'_, 'b>) -> Result<'b> {
    let mut map = Map::default();
    for (index, member) in call.list(0, scene)?.into_iter().enumerate() {
        let at = |argument: usize| {
            call.constant_texts(argument)
                .try_fold(&member, |value, key| match value {
                    Value::Map(map) => map
                        .get(key)
                        .ok_or_else(|| Fault::from(format!("a member has no {key:?}"))),
                    other => Err(expected("a map", other)),
                })
        };
        let key = if call.has(1) {
            match at(1)? {
                Value::Text(key) => key.clone().into_owned(),
                other => return Err(expected("a string as a key", other)),
            }
        } else {
            index.to_string()
        };
        let value = at(2)?.clone();
        map.set(&key, value);
    }
    Ok(Value::Map(map))
}
