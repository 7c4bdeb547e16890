//! Functions that replace parts of strings.

use std::borrow::Cow;

use alloy_go_compat::regex::{expand, replace_all};
use regex::Regex;

use crate::call::{Argument, Call, Function, Parameter, Wants, function, may, need};
use crate::context::Scene;
use crate::map::Map;
use crate::problem::Fault;
use crate::value::Value;

type Result<'b> = std::result::Result<Value<'b>, Fault>;

const TARGET: Parameter = need("target", Wants::Target);
const REPLACEMENT: Parameter = need("replacement", Wants::Text);
const FUNCTION: Parameter = may("function", Wants::Function);
const FORMAT: Parameter = may("replacement_format", Wants::Text);

pub(super) const ALL: &[Function] = &[
    function(
        "replace_pattern",
        &[
            TARGET,
            need("regex_pattern", Wants::Pattern),
            REPLACEMENT,
            FUNCTION,
            FORMAT,
        ],
        replace_pattern,
    ),
    Function {
        check: |call| match call.constant_text(1) {
            Some("key" | "value") => Ok(()),
            other => Err(format!(
                "expected \"key\" or \"value\", got {:?}",
                other.unwrap_or_default()
            )),
        },
        ..function(
            "replace_all_patterns",
            &[
                TARGET,
                need("mode", Wants::ConstantText),
                need("regex_pattern", Wants::Pattern),
                REPLACEMENT,
                FUNCTION,
                FORMAT,
            ],
            replace_all_patterns,
        )
    },
    function(
        "replace_match",
        &[
            TARGET,
            need("pattern", Wants::Glob),
            REPLACEMENT,
            FUNCTION,
            FORMAT,
        ],
        replace_match,
    ),
    function(
        "replace_all_matches",
        &[
            TARGET,
            need("pattern", Wants::Glob),
            REPLACEMENT,
            FUNCTION,
            FORMAT,
        ],
        replace_all_matches,
    ),
];

/// The text that replaces a match.
struct Replacement<'b> {
    text: Cow<'b, str>,
    function: Option<fn(&str) -> String>,
    format: Option<Cow<'b, str>>,
}

impl<'b> Replacement<'b> {
    /// Reads the arguments from this index on.
    fn of(
        call: &'b Call,
        at: usize,
        scene: &mut Scene<'_, 'b>,
    ) -> std::result::Result<Self, Fault> {
        let function = match call.arguments[at + 1] {
            Argument::Function(function) => Some(function),
            _ => None,
        };
        let format = if call.has(at + 2) {
            Some(call.text(at + 2, scene)?)
        } else {
            None
        };
        if format
            .as_ref()
            .is_some_and(|format| format.matches("%s").count() != 1)
        {
            return Err("the replacement format must contain %s once".into());
        }
        Ok(Replacement {
            text: call.text(at, scene)?,
            function,
            format,
        })
    }

    /// Applies the function and the format to the text of a replacement.
    fn finish(&self, text: &str) -> String {
        let Some(function) = self.function else {
            return text.to_owned();
        };
        let text = function(text);
        self.format
            .as_ref()
            .map_or(text.clone(), |format| format.replacen("%s", &text, 1))
    }

    /// Replaces all matches. `$1` and `${name}` are groups. Returns `None` if nothing matches.
    fn in_text(&self, pattern: &Regex, text: &str) -> Option<String> {
        let replaced = match self.function {
            None => replace_all(pattern, text, &self.text),
            Some(_) => pattern.replace_all(text, |groups: &regex::Captures<'_>| {
                self.finish(&expand(groups, &self.text))
            }),
        };
        if let Cow::Owned(replaced) = replaced {
            Some(replaced)
        } else {
            None
        }
    }
}

fn replace_pattern<'b>(call: &'b Call, scene: &mut Scene<'_, 'b>) -> Result<'b> {
    let Value::Text(text) = call.target().get(scene)? else {
        return Ok(Value::Nil);
    };
    let pattern = call.pattern(1, scene)?;
    let replacement = Replacement::of(call, 2, scene)?;
    if let Some(replaced) = replacement.in_text(&pattern, &text) {
        call.target().set(scene, Value::text(replaced))?;
    }
    Ok(Value::Nil)
}

fn replace_all_patterns<'b>(call: &'b Call, scene: &mut Scene<'_, 'b>) -> Result<'b> {
    let pattern = call.pattern(2, scene)?;
    let replacement = Replacement::of(call, 3, scene)?;
    let of_keys = call.constant_text(1) == Some("key");
    call.edit_map(scene, |map, _| {
        if !of_keys {
            return map.update(|value| match value {
                Value::Text(text) => Ok(replacement.in_text(&pattern, text).map(Value::text)),
                _ => Ok(None),
            });
        }
        if !map.iter().any(|(key, _)| pattern.is_match(key)) {
            return Ok(());
        }
        let mut renamed = Map::default();
        for (key, value) in map.iter() {
            let new = replacement.in_text(&pattern, key);
            renamed.set(new.as_deref().unwrap_or(key), value.clone());
        }
        *map = renamed;
        Ok(())
    })
}

fn replace_match<'b>(call: &'b Call, scene: &mut Scene<'_, 'b>) -> Result<'b> {
    let pattern = call.pattern(1, scene)?;
    let replacement = Replacement::of(call, 2, scene)?;
    if let Value::Text(text) = call.target().get(scene)?
        && pattern.is_match(&text)
    {
        call.target()
            .set(scene, Value::text(replacement.finish(&replacement.text)))?;
    }
    Ok(Value::Nil)
}

fn replace_all_matches<'b>(call: &'b Call, scene: &mut Scene<'_, 'b>) -> Result<'b> {
    let pattern = call.pattern(1, scene)?;
    let replacement = Replacement::of(call, 2, scene)?;
    call.edit_map(scene, |map, _| {
        map.update(|value| match value {
            Value::Text(text) if pattern.is_match(text) => {
                Ok(Some(Value::text(replacement.finish(&replacement.text))))
            }
            _ => Ok(None),
        })
    })
}
