//! Functions: how they are declared, and how they get their arguments.

use std::borrow::Cow;

use regex::Regex;

use crate::access::expected;
use crate::context::{Context, Scene};
use crate::grok::Grok;
use crate::map::Map;
use crate::problem::Fault;
use crate::program::{Expression, Keys, Path};
use crate::time::Time;
use crate::value::Value;

/// The code of a function.
pub(crate) type Run = for<'s, 'b> fn(&'b Call, &mut Scene<'s, 'b>) -> Result<Value<'b>, Fault>;

/// A function of the language.
pub(crate) struct Function {
    pub(crate) name: &'static str,
    pub(crate) parameters: &'static [Parameter],
    /// The contexts that have the function.
    pub(crate) contexts: &'static [Context],
    /// Checks constant arguments when a statement is compiled.
    pub(crate) check: fn(&Call) -> Result<(), String>,
    /// Replaces constant arguments with a form that is faster to use.
    pub(crate) prepare: fn(&mut Call) -> Result<(), String>,
    pub(crate) run: Run,
    /// A function of one string, which can be an argument of other functions.
    pub(crate) of_text: Option<fn(&str) -> String>,
}

impl std::fmt::Debug for Function {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name)
    }
}

/// A parameter of a function.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Parameter {
    pub(crate) name: &'static str,
    pub(crate) wants: Wants,
    pub(crate) is_optional: bool,
}

/// The arguments that a parameter takes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wants {
    Any,
    /// A path that is changed.
    Target,
    Text,
    Int,
    Map,
    List,
    Time,
    Duration,
    /// A regular expression, which is compiled in advance if it is constant.
    Pattern,
    /// A pattern with `*` and `?`.
    Glob,
    /// A function of one string.
    Function,
    /// Values that must be written in the statement.
    ConstantText,
    ConstantTexts,
    ConstantInt,
    ConstantDouble,
    ConstantBool,
}

/// An argument of a call.
#[derive(Debug)]
pub(crate) enum Argument {
    Missing,
    Value(Expression),
    Pattern(Regex),
    Grok(Box<Grok>),
    Function(fn(&str) -> String),
}

/// A function with its arguments.
#[derive(Debug)]
pub(crate) struct Call {
    pub(crate) function: &'static Function,
    pub(crate) arguments: Vec<Argument>,
    pub(crate) keys: Keys,
}

/// Declares a function that all contexts have.
pub(crate) const fn function(
    name: &'static str,
    parameters: &'static [Parameter],
    run: Run,
) -> Function {
    Function {
        name,
        parameters,
        contexts: &Context::ALL,
        check: |_| Ok(()),
        prepare: |_| Ok(()),
        run,
        of_text: None,
    }
}

/// Declares a parameter.
pub(crate) const fn need(name: &'static str, wants: Wants) -> Parameter {
    Parameter {
        name,
        wants,
        is_optional: false,
    }
}

/// Declares a parameter that may be left out.
pub(crate) const fn may(name: &'static str, wants: Wants) -> Parameter {
    Parameter {
        name,
        wants,
        is_optional: true,
    }
}

impl Call {
    /// Calls the function. Keys select a part of its result.
    pub(crate) fn run<'b>(&'b self, scene: &mut Scene<'_, 'b>) -> Result<Value<'b>, Fault> {
        let result = (self.function.run)(self, scene)?;
        if matches!(&self.keys, Keys::Constant(keys) if keys.is_empty()) {
            return Ok(result);
        }
        let keys = self.keys.get(scene)?;
        let part = crate::access::index(&result, &keys)?;
        if matches!(part, Value::Nil) {
            return Err("the result has no such key".into());
        }
        Ok(part.clone())
    }

    /// True if the argument was given.
    pub(crate) fn has(&self, at: usize) -> bool {
        !matches!(self.arguments[at], Argument::Missing)
    }

    /// True if the argument is written as a value.
    pub(crate) fn is_constant(&self, at: usize) -> bool {
        matches!(self.arguments[at], Argument::Value(Expression::Constant(_)))
    }

    /// Returns an argument of any type. A missing one is nil.
    pub(crate) fn any<'b>(
        &'b self,
        at: usize,
        scene: &mut Scene<'_, 'b>,
    ) -> Result<Value<'b>, Fault> {
        match &self.arguments[at] {
            Argument::Value(expression) => expression.get(scene),
            _ => Ok(Value::Nil),
        }
    }

    pub(crate) fn text<'b>(
        &'b self,
        at: usize,
        scene: &mut Scene<'_, 'b>,
    ) -> Result<Cow<'b, str>, Fault> {
        match self.any(at, scene)? {
            Value::Text(text) => Ok(text),
            other => Err(expected("a string", &other)),
        }
    }

    pub(crate) fn int<'b>(&'b self, at: usize, scene: &mut Scene<'_, 'b>) -> Result<i64, Fault> {
        match self.any(at, scene)? {
            Value::Int(value) => Ok(value),
            other => Err(expected("an int", &other)),
        }
    }

    pub(crate) fn map<'b>(
        &'b self,
        at: usize,
        scene: &mut Scene<'_, 'b>,
    ) -> Result<Map<'b>, Fault> {
        match self.any(at, scene)? {
            Value::Map(map) => Ok(map),
            other => Err(expected("a map", &other)),
        }
    }

    pub(crate) fn list<'b>(
        &'b self,
        at: usize,
        scene: &mut Scene<'_, 'b>,
    ) -> Result<Vec<Value<'b>>, Fault> {
        match self.any(at, scene)? {
            Value::List(list) => Ok(list),
            other => Err(expected("a list", &other)),
        }
    }

    pub(crate) fn time<'b>(&'b self, at: usize, scene: &mut Scene<'_, 'b>) -> Result<Time, Fault> {
        match self.any(at, scene)? {
            Value::Time(time) => Ok(time),
            other => Err(expected("a time", &other)),
        }
    }

    pub(crate) fn duration<'b>(
        &'b self,
        at: usize,
        scene: &mut Scene<'_, 'b>,
    ) -> Result<i64, Fault> {
        match self.any(at, scene)? {
            Value::Duration(duration) => Ok(duration),
            other => Err(expected("a duration", &other)),
        }
    }

    /// Returns a regular expression.
    pub(crate) fn pattern<'b>(
        &'b self,
        at: usize,
        scene: &mut Scene<'_, 'b>,
    ) -> Result<Cow<'b, Regex>, Fault> {
        if let Argument::Pattern(pattern) = &self.arguments[at] {
            return Ok(Cow::Borrowed(pattern));
        }
        let text = self.text(at, scene)?;
        let is_glob = self.function.parameters[at].wants == Wants::Glob;
        let pattern = if is_glob {
            crate::glob::compile_glob(&text, None)
        } else {
            alloy_go_compat::regex::go_regex(&text)
        };
        Ok(Cow::Owned(pattern?))
    }

    /// Returns a constant string.
    pub(crate) fn constant_text(&self, at: usize) -> Option<&str> {
        match &self.arguments[at] {
            Argument::Value(Expression::Constant(Value::Text(text))) => Some(text),
            _ => None,
        }
    }

    /// Returns the strings of a constant list.
    pub(crate) fn constant_texts(&self, at: usize) -> impl Iterator<Item = &str> + Clone {
        let members = match &self.arguments[at] {
            Argument::Value(Expression::Constant(Value::List(members))) => members.as_slice(),
            _ => &[],
        };
        members.iter().filter_map(|member| {
            if let Value::Text(text) = member {
                Some(&**text)
            } else {
                None
            }
        })
    }

    /// Returns a constant whole number.
    pub(crate) fn constant_int(&self, at: usize) -> Option<i64> {
        match &self.arguments[at] {
            Argument::Value(Expression::Constant(Value::Int(value))) => Some(*value),
            _ => None,
        }
    }

    /// Returns a constant number with a fraction.
    pub(crate) fn constant_double(&self, at: usize) -> Option<f64> {
        match &self.arguments[at] {
            Argument::Value(Expression::Constant(Value::Double(value))) => Some(*value),
            _ => None,
        }
    }

    /// Returns a constant boolean.
    pub(crate) fn constant_bool(&self, at: usize) -> Option<bool> {
        match &self.arguments[at] {
            Argument::Value(Expression::Constant(Value::Bool(value))) => Some(*value),
            _ => None,
        }
    }

    /// Returns the path that the function changes, which is its first argument.
    pub(crate) fn target(&self) -> &Path {
        match &self.arguments[0] {
            Argument::Value(Expression::Path(path)) => path,
            _ => unreachable!("the compiler checks targets"),
        }
    }

    /// Changes the map that is the first argument.
    pub(crate) fn edit_map<'b>(
        &'b self,
        scene: &mut Scene<'_, 'b>,
        edit: impl FnOnce(&mut Map<'b>, &mut Scene<'_, 'b>) -> Result<(), Fault>,
    ) -> Result<Value<'b>, Fault> {
        let target = self.target();
        let mut map = match target.get(scene)? {
            Value::Map(map) => map,
            other => return Err(expected("a map", &other)),
        };
        edit(&mut map, scene)?;
        if map.is_changed() {
            target.set(scene, Value::Map(map))?;
        }
        Ok(Value::Nil)
    }
}

impl<'b> Value<'b> {
    /// Returns the text of any value, as functions that take everything read it. Nil has none.
    pub(crate) fn to_text(&self) -> Result<Option<Cow<'_, str>>, Fault> {
        Ok(Some(match self {
            Value::Nil => return Ok(None),
            Value::Text(text) => Cow::Borrowed(&**text),
            Value::Bytes(bytes) => hex::encode(bytes).into(),
            other => other.to_json()?.into(),
        }))
    }

    /// Returns the text of a value that a message contains.
    pub(crate) fn stored_text(&self) -> Cow<'_, str> {
        match self {
            Value::Nil => "".into(),
            Value::Text(text) => Cow::Borrowed(&**text),
            Value::Double(value) => alloy_formats::go_number(*value).into(),
            Value::Bytes(_) => self
                .to_json()
                .unwrap_or_default()
                .trim_matches('"')
                .to_owned()
                .into(),
            other => other.to_json().unwrap_or_default().into(),
        }
    }
}
