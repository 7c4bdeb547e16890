//! Functions that change a value where it is.

use std::borrow::Cow;

use crate::access::expected;
use crate::call::{Call, Function, Wants, function, may, need};
use crate::context::Scene;
use crate::map::Map;
use crate::problem::Fault;
use crate::value::Value;

type Result<'b> = std::result::Result<Value<'b>, Fault>;

const MAP: crate::call::Parameter = need("target", Wants::Target);

pub(super) const ALL: &[Function] = &[
    function("set", &[MAP, need("value", Wants::Any)], set),
    function("clear", &[MAP], clear),
    function("delete_key", &[MAP, need("key", Wants::Text)], delete_key),
    function(
        "delete_matching_keys",
        &[MAP, need("pattern", Wants::Pattern)],
        delete_matching_keys,
    ),
    function("keep_keys", &[MAP, need("keys", Wants::List)], keep_keys),
    function(
        "keep_matching_keys",
        &[MAP, need("pattern", Wants::Pattern)],
        keep_matching_keys,
    ),
    Function {
        check: check_limit,
        ..function(
            "limit",
            &[
                MAP,
                need("limit", Wants::ConstantInt),
                need("priority_keys", Wants::ConstantTexts),
            ],
            limit,
        )
    },
    Function {
        check: check_truncation,
        ..function(
            "truncate_all",
            &[
                MAP,
                need("limit", Wants::ConstantInt),
                may("utf8_safe", Wants::ConstantBool),
                may("truncation_marker", Wants::ConstantText),
            ],
            truncate_all,
        )
    },
    function("stringify_all", &[MAP], stringify_all),
    Function {
        check: check_strategy,
        ..function(
            "merge_maps",
            &[
                MAP,
                need("source", Wants::Map),
                need("strategy", Wants::ConstantText),
            ],
            merge_maps,
        )
    },
    Function {
        check: |call| {
            if call.has(1) || call.has(2) {
                Ok(())
            } else {
                Err("append needs a value or values".to_owned())
            }
        },
        ..function(
            "append",
            &[MAP, may("value", Wants::Any), may("values", Wants::List)],
            append,
        )
    },
    function(
        "delete_index",
        &[
            MAP,
            need("start_index", Wants::Int),
            may("end_index", Wants::Int),
        ],
        delete_index,
    ),
    Function {
        check: |call| match call.constant_int(2) {
            Some(..1) => Err("depth must be above zero".to_owned()),
            _ => Ok(()),
        },
        ..function(
            "flatten",
            &[
                MAP,
                may("prefix", Wants::ConstantText),
                may("depth", Wants::ConstantInt),
                may("resolve_conflicts", Wants::ConstantBool),
            ],
            flatten,
        )
    },
];

fn set<'b>(call: &'b Call, scene: &mut Scene<'_, 'b>) -> Result<'b> {
    // A value that is missing changes nothing, so `set(body, attributes["a"])` cannot erase a body. Only a written `nil` does.
    let value = call.any(1, scene)?;
    if !matches!(value, Value::Nil) || call.is_constant(1) {
        call.target().set(scene, value)?;
    }
    Ok(Value::Nil)
}

fn clear<'b>(call: &'b Call, scene: &mut Scene<'_, 'b>) -> Result<'b> {
    let empty = match call.target().get(scene)? {
        Value::Nil => return Ok(Value::Nil),
        Value::Bool(_) => Value::Bool(false),
        Value::Int(_) => Value::Int(0),
        Value::Double(_) => Value::Double(0.0),
        Value::Text(_) => Value::text(""),
        Value::Id(id) => Value::Id(vec![0; id.len()].into()),
        Value::Time(_) => Value::Time(crate::time::Time::from_nanos(0)),
        Value::Duration(_) => Value::Duration(0),
        Value::List(_) => Value::List(Vec::new()),
        Value::Map(_) => Value::Map(Map::default()),
        Value::Bytes(_) => Value::Nil,
        Value::Messages(name, _) => Value::Messages(name, Vec::new()),
    };
    call.target().set(scene, empty)?;
    Ok(Value::Nil)
}

fn delete_key<'b>(call: &'b Call, scene: &mut Scene<'_, 'b>) -> Result<'b> {
    let key = call.text(1, scene)?;
    if !call.target().remove(scene, &key)? {
        call.edit_map(scene, |map, _| {
            map.retain(|other| other != key);
            Ok(())
        })?;
    }
    Ok(Value::Nil)
}

fn delete_matching_keys<'b>(call: &'b Call, scene: &mut Scene<'_, 'b>) -> Result<'b> {
    let pattern = call.pattern(1, scene)?;
    call.edit_map(scene, |map, _| {
        map.retain(|key| !pattern.is_match(key));
        Ok(())
    })
}

fn keep_matching_keys<'b>(call: &'b Call, scene: &mut Scene<'_, 'b>) -> Result<'b> {
    let pattern = call.pattern(1, scene)?;
    call.edit_map(scene, |map, _| {
        map.retain(|key| pattern.is_match(key));
        Ok(())
    })
}

fn keep_keys<'b>(call: &'b Call, scene: &mut Scene<'_, 'b>) -> Result<'b> {
    let keys = call.list(1, scene)?;
    let mut kept = std::collections::BTreeSet::new();
    for key in &keys {
        let Value::Text(key) = key else {
            return Err(expected("a string as a key", key));
        };
        kept.insert(&**key);
    }
    call.edit_map(scene, |map, _| {
        map.retain(|key| kept.contains(key));
        Ok(())
    })
}

fn check_limit(call: &Call) -> std::result::Result<(), String> {
    let (limit, kept) = (
        call.constant_int(1).unwrap_or_default(),
        call.constant_texts(2).count() as i64,
    );
    if limit < kept {
        Err(format!(
            "the limit {limit} is below the number of priority keys, {kept}"
        ))
    } else {
        Ok(())
    }
}

fn limit<'b>(call: &'b Call, scene: &mut Scene<'_, 'b>) -> Result<'b> {
    let most = usize::try_from(call.constant_int(1).unwrap_or_default()).unwrap_or(usize::MAX);
    call.edit_map(scene, |map, _| {
        if map.len() <= most {
            return Ok(());
        }
        let kept = call.constant_texts(2);
        let mut count = kept.clone().filter(|key| map.get(key).is_some()).count();
        map.retain(|key| {
            if kept.clone().any(|kept| kept == key) {
                return true;
            }
            count += 1;
            count <= most
        });
        Ok(())
    })
}

fn check_truncation(call: &Call) -> std::result::Result<(), String> {
    let limit = call.constant_int(1).unwrap_or_default();
    let marker = call.constant_text(3).unwrap_or_default().len() as i64;
    if limit < 0 {
        return Err("the limit must not be negative".to_owned());
    }
    if marker > limit {
        Err("the truncation marker is longer than the limit".to_owned())
    } else {
        Ok(())
    }
}

fn truncate_all<'b>(call: &'b Call, scene: &mut Scene<'_, 'b>) -> Result<'b> {
    let limit = usize::try_from(call.constant_int(1).unwrap_or_default()).unwrap_or_default();
    let marker = call.constant_text(3).unwrap_or_default();
    call.edit_map(scene, |map, _| {
        map.update(|value| match value {
            Value::Text(text) if text.len() > limit => {
                // Texts in messages are UTF-8, so no character is cut, even if that was asked for.
                let end = text.floor_char_boundary(limit - marker.len());
                Ok(Some(Value::text(format!("{}{marker}", &text[..end]))))
            }
            _ => Ok(None),
        })
    })
}

fn stringify_all<'b>(call: &'b Call, scene: &mut Scene<'_, 'b>) -> Result<'b> {
    call.edit_map(scene, |map, _| {
        map.update(|value| match value {
            Value::Text(_) => Ok(None),
            other => Ok(Some(Value::text(other.stored_text().into_owned()))),
        })
    })
}

fn check_strategy(call: &Call) -> std::result::Result<(), String> {
    match call.constant_text(2) {
        Some("insert" | "update" | "upsert") => Ok(()),
        other => Err(format!(
            "expected \"insert\", \"update\" or \"upsert\", got {:?}",
            other.unwrap_or_default()
        )),
    }
}

fn merge_maps<'b>(call: &'b Call, scene: &mut Scene<'_, 'b>) -> Result<'b> {
    let source = call.map(1, scene)?;
    let strategy = call.constant_text(2).unwrap_or_default();
    call.edit_map(scene, |map, _| {
        map.merge(source, |is_there| {
            strategy != if is_there { "insert" } else { "update" }
        });
        Ok(())
    })
}

fn append<'b>(call: &'b Call, scene: &mut Scene<'_, 'b>) -> Result<'b> {
    let mut members = match call.target().get(scene)? {
        Value::Nil => Vec::new(),
        Value::List(members) => members,
        map @ Value::Map(_) => return Err(expected("a list", &map)),
        single => vec![single],
    };
    if call.has(1) {
        members.push(call.any(1, scene)?);
    }
    if call.has(2) {
        members.extend(call.list(2, scene)?);
    }
    call.target().set(scene, Value::List(members))?;
    Ok(Value::Nil)
}

fn delete_index<'b>(call: &'b Call, scene: &mut Scene<'_, 'b>) -> Result<'b> {
    let mut members = match call.target().get(scene)? {
        Value::List(members) => members,
        other => return Err(expected("a list", &other)),
    };
    let start = call.int(1, scene)?;
    let end = if call.has(2) {
        call.int(2, scene)?
    } else {
        start.saturating_add(1)
    };
    let length = members.len() as i64;
    let is_inside = (0..length).contains(&start) || (start, end) == (0, length);
    if !is_inside || end < start || end > length {
        return Err(format!("{start} to {end} is out of the bounds of a list of {length}").into());
    }
    members.drain(start as usize..end as usize);
    call.target().set(scene, Value::List(members))?;
    Ok(Value::Nil)
}

/// The most bytes of the keys that `flatten` makes. Each repeats the keys above it, so a small map could become huge.
const FLAT_KEY_BYTES_MAX: usize = 4 << 20;

/// The result of `flatten` while it is being built.
struct Flat<'b> {
    map: Map<'b>,
    depth: i64,
    key_bytes: usize,
    /// The next number for each key that belongs to several values.
    repeated: Option<std::collections::BTreeMap<String, u32>>,
}

fn flatten<'b>(call: &'b Call, scene: &mut Scene<'_, 'b>) -> Result<'b> {
    let whole = match call.target().get(scene)? {
        Value::Map(map) => map,
        other => return Err(expected("a map", &other)),
    };
    let prefix = call.constant_text(1).unwrap_or_default();
    let repeated = call
        .constant_bool(3)
        .unwrap_or_default()
        .then(Default::default);
    let mut flat = Flat {
        map: Map::default(),
        depth: call.constant_int(2).unwrap_or(i64::MAX),
        key_bytes: 0,
        repeated,
    };
    for (key, value) in whole.iter() {
        flat.add(&join(prefix, key), value, 0);
    }
    if flat.key_bytes > FLAT_KEY_BYTES_MAX {
        return Err(format!("the flattened keys have more than {FLAT_KEY_BYTES_MAX} bytes").into());
    }
    call.target().set(scene, Value::Map(flat.map))?;
    Ok(Value::Nil)
}

fn join(prefix: &str, key: &str) -> String {
    if prefix.is_empty() {
        key.to_owned()
    } else {
        format!("{prefix}.{key}")
    }
}

impl<'b> Flat<'b> {
    fn add(&mut self, key: &str, value: &Value<'b>, depth: i64) {
        self.key_bytes += key.len();
        match value {
            Value::Map(map) if depth < self.depth => {
                for (inner, value) in map.iter() {
                    if self.key_bytes > FLAT_KEY_BYTES_MAX {
                        return;
                    }
                    self.add(&join(key, inner), value, depth + 1);
                }
            }
            Value::List(members) if depth < self.depth => {
                for (index, member) in members.iter().enumerate() {
                    if self.key_bytes > FLAT_KEY_BYTES_MAX {
                        return;
                    }
                    let is_leaf = !matches!(member, Value::Map(_) | Value::List(_));
                    let key = match &self.repeated {
                        // Members of a list are conflicts of its key.
                        Some(_) if is_leaf => Cow::Borrowed(key),
                        _ => Cow::Owned(format!("{key}.{index}")),
                    };
                    self.add(&key, member, depth + 1);
                }
            }
            value => {
                let mut key = Cow::Borrowed(key);
                if let Some(repeated) = &mut self.repeated
                    && self.map.get(&key).is_some()
                {
                    let number = repeated.entry(key.clone().into_owned()).or_default();
                    (key, *number) = (format!("{key}.{number}").into(), *number + 1);
                }
                self.map.set(&key, value.clone());
            }
        }
    }
}
