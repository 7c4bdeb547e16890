//! Lists and dicts, and the functions that choose between values.

use std::sync::Arc;

use super::{Function, MANY, Outcome, integer, list, map, plain, printed, text};
use crate::Value;

pub(super) static FUNCTIONS: &[Function] = &[
    plain("default", 1, MANY, |all| {
        Ok(all
            .get(1)
            .filter(|given| given.is_true())
            .unwrap_or(&all[0])
            .clone())
    }),
    plain("empty", 1, 1, |all| Ok(Value::Bool(!all[0].is_true()))),
    plain("coalesce", 0, MANY, |all| {
        Ok(all
            .iter()
            .find(|value| value.is_true())
            .cloned()
            .unwrap_or(Value::Nil))
    }),
    plain("all", 0, MANY, |all| {
        Ok(Value::Bool(all.iter().all(Value::is_true)))
    }),
    plain("any", 0, MANY, |all| {
        Ok(Value::Bool(all.iter().any(Value::is_true)))
    }),
    plain("ternary", 3, 3, |all| match &all[2] {
        Value::Bool(is_first) => Ok(all[usize::from(!is_first)].clone()),
        other => Err(format!(
            "argument 3 must be a bool, but it is {}",
            other.kind()
        )),
    }),
    plain("kindOf", 1, 1, |all| Ok(Value::text(all[0].kind()))),
    plain("kindIs", 2, 2, |all| {
        Ok(Value::Bool(text(all, 0)? == all[1].kind()))
    }),
    plain("deepEqual", 2, 2, |all| Ok(Value::Bool(all[0] == all[1]))),
    plain("fail", 1, 1, |all| Err(text(all, 0)?.to_owned())),
    plain("list", 0, MANY, |all| Ok(Value::list(all.to_vec()))),
    plain("tuple", 0, MANY, |all| Ok(Value::list(all.to_vec()))),
    plain("first", 1, 1, |all| {
        Ok(list(all, 0)?.first().cloned().unwrap_or(Value::Nil))
    }),
    plain("mustFirst", 1, 1, |all| {
        Ok(list(all, 0)?.first().cloned().unwrap_or(Value::Nil))
    }),
    plain("last", 1, 1, |all| {
        Ok(list(all, 0)?.last().cloned().unwrap_or(Value::Nil))
    }),
    plain("mustLast", 1, 1, |all| {
        Ok(list(all, 0)?.last().cloned().unwrap_or(Value::Nil))
    }),
    plain("rest", 1, 1, |all| {
        Ok(Value::list(list(all, 0)?.iter().skip(1).cloned()))
    }),
    plain("mustRest", 1, 1, |all| {
        Ok(Value::list(list(all, 0)?.iter().skip(1).cloned()))
    }),
    plain("initial", 1, 1, initial),
    plain("mustInitial", 1, 1, initial),
    plain("append", 2, 2, append),
    plain("push", 2, 2, append),
    plain("mustAppend", 2, 2, append),
    plain("mustPush", 2, 2, append),
    plain("prepend", 2, 2, prepend),
    plain("mustPrepend", 2, 2, prepend),
    plain("concat", 0, MANY, |all| {
        let lists = (0..all.len())
            .map(|index| list(all, index))
            .collect::<Result<Vec<_>, _>>()?;
        Ok(Value::list(lists.concat()))
    }),
    plain("reverse", 1, 1, |all| {
        Ok(Value::list(list(all, 0)?.iter().rev().cloned()))
    }),
    plain("mustReverse", 1, 1, |all| {
        Ok(Value::list(list(all, 0)?.iter().rev().cloned()))
    }),
    plain("compact", 1, 1, |all| {
        Ok(Value::list(
            list(all, 0)?
                .iter()
                .filter(|value| value.is_true())
                .cloned(),
        ))
    }),
    plain("mustCompact", 1, 1, |all| {
        Ok(Value::list(
            list(all, 0)?
                .iter()
                .filter(|value| value.is_true())
                .cloned(),
        ))
    }),
    plain("without", 1, MANY, without),
    plain("mustWithout", 1, MANY, without),
    plain("has", 2, 2, has),
    plain("mustHas", 2, 2, has),
    plain("slice", 1, 3, slice),
    plain("mustSlice", 1, 3, slice),
    plain("chunk", 2, 2, |all| {
        let size = usize::try_from(integer(all, 0)?)
            .ok()
            .filter(|size| *size > 0);
        let size = size.ok_or("the size must be above zero")?;
        Ok(Value::list(
            list(all, 1)?
                .chunks(size)
                .map(|part| Value::list(part.to_vec())),
        ))
    }),
    plain("dict", 0, MANY, |all| {
        let value = |pair: &[Value]| pair.get(1).cloned().unwrap_or_else(|| Value::text(""));
        Ok(Value::map(
            all.chunks(2).map(|pair| (printed(&pair[0]), value(pair))),
        ))
    }),
    plain("get", 2, 2, |all| {
        Ok(map(all, 0)?
            .get(text(all, 1)?)
            .cloned()
            .unwrap_or_else(|| Value::text("")))
    }),
    plain("hasKey", 2, 2, |all| {
        Ok(Value::Bool(map(all, 0)?.contains_key(text(all, 1)?)))
    }),
    plain("keys", 0, MANY, |all| {
        let mut keys = Vec::new();
        for index in 0..all.len() {
            keys.extend(map(all, index)?.keys().map(|key| Value::text(key)));
        }
        Ok(Value::list(keys))
    }),
    plain("values", 1, 1, |all| {
        Ok(Value::list(map(all, 0)?.values().cloned()))
    }),
    plain("pluck", 1, MANY, |all| {
        let key = text(all, 0)?;
        let dicts = (1..all.len())
            .map(|index| map(all, index))
            .collect::<Result<Vec<_>, _>>()?;
        Ok(Value::list(
            dicts.into_iter().filter_map(|dict| dict.get(key).cloned()),
        ))
    }),
    plain("pick", 1, MANY, |all| selected(all, true)),
    plain("omit", 1, MANY, |all| selected(all, false)),
    plain("dig", 3, MANY, |all| {
        let (keys, dict) = all.split_at(all.len() - 1);
        let (default, keys) = keys.split_last().ok_or("a key is missing")?;
        let mut value = dict[0].clone();
        for index in 0..keys.len() {
            match map(std::slice::from_ref(&value), 0)?
                .get(text(keys, index)?)
                .cloned()
            {
                Some(inner) => value = inner,
                None => return Ok(default.clone()),
            }
        }
        Ok(value)
    }),
];

fn initial(all: &[Value]) -> Outcome {
    let values = list(all, 0)?;
    Ok(Value::list(
        values[..values.len().saturating_sub(1)].to_vec(),
    ))
}

fn append(all: &[Value]) -> Outcome {
    Ok(Value::list(list(all, 0)?.iter().chain([&all[1]]).cloned()))
}

fn prepend(all: &[Value]) -> Outcome {
    Ok(Value::list(
        [&all[1]].into_iter().chain(list(all, 0)?).cloned(),
    ))
}

fn without(all: &[Value]) -> Outcome {
    Ok(Value::list(
        list(all, 0)?
            .iter()
            .filter(|value| !all[1..].contains(value))
            .cloned(),
    ))
}

/// `has value list`
fn has(all: &[Value]) -> Outcome {
    Ok(Value::Bool(
        all[1] != Value::Nil && list(all, 1)?.contains(&all[0]),
    ))
}

/// `slice list start end`: Sprig's function replaces Go's, which also accepts texts.
fn slice(all: &[Value]) -> Outcome {
    let values = list(all, 0)?;
    let place = |index: usize, default: usize| match all.get(index) {
        None => Ok(default),
        Some(_) => {
            usize::try_from(integer(all, index)?).map_err(|_| "a place is negative".to_owned())
        }
    };
    if values.is_empty() {
        return Ok(Value::Nil);
    }
    let (start, end) = (place(1, 0)?, place(2, values.len())?);
    let part = values.get(start..end);
    part.map(|part| Value::list(part.to_vec())).ok_or_else(|| {
        format!(
            "the list has {} elements, not a part from {start} to {end}",
            values.len()
        )
    })
}

fn selected(all: &[Value], wanted: bool) -> Outcome {
    let dict = map(all, 0)?;
    let names = (1..all.len())
        .map(|index| text(all, index))
        .collect::<Result<Vec<_>, _>>()?;
    let mut dict = dict.clone();
    dict.retain(|name, _| names.contains(&name.as_str()) == wanted);
    Ok(Value::Map(Arc::new(dict)))
}
