//! The operators: they change, drop or pass on entries.

use std::borrow::Cow;

use super::container::Container;
use super::details::{Scope, Severity, Time, Trace};
use super::entry::{Entry, Field, Root};
use super::evaluate::Template;
use super::expression::Expression;
use super::parsers::Parser;
use super::recombine::Recombine;
use alloy_otlp_core::{JsonObject, JsonValue};

#[derive(Debug, Clone)]
pub(super) enum Operation {
    Noop,
    Parse(Box<Parser>),
    Time(Time),
    Severity(Severity),
    Trace(Trace),
    Scope(Scope),
    Add(Field, Template),
    Copy(Field, Field),
    Move(Field, Field),
    Remove(Field),
    Retain(Vec<Field>),
    Flatten(Field),
    Filter(Expression),
    Router(Vec<Route>),
    Container(Box<Container>, Recombine),
    Recombine(Recombine),
}

/// A route of the operator `router`.
#[derive(Debug, Clone)]
pub(super) struct Route {
    pub(super) condition: Expression,
    pub(super) attributes: Vec<(String, Template)>,
    pub(super) output: Vec<String>,
}

/// The next operator of an entry.
pub(super) enum Next<'o> {
    /// To the outputs of the operator.
    On,
    /// To the outputs of a route.
    Route(&'o Route),
    /// The entry is dropped on purpose.
    Dropped,
    /// The entry is joined with others first. The key names its source.
    Join(&'o Recombine, Cow<'o, str>, bool),
}

impl Operation {
    /// Changes the entry. After an error it may be changed in part.
    pub(super) fn apply<'t>(&'t self, entry: &mut Entry<'t>) -> Result<Next<'t>, String> {
        let missing = |field: &Field| format!("the entry has no {field}");
        match self {
            Operation::Noop => {}
            Operation::Parse(parser) => parser.parse(entry)?,
            Operation::Time(time) => time.set(entry)?,
            Operation::Severity(severity) => severity.set(entry)?,
            Operation::Trace(trace) => trace.set(entry)?,
            Operation::Scope(scope) => scope.set(entry)?,
            Operation::Add(field, value) => {
                let value = value.value(entry)?;
                field.set(entry, value)?;
            }
            Operation::Copy(from, to) => {
                let value = from.get(entry).ok_or_else(|| missing(from))?.into_owned();
                to.set(entry, value)?;
            }
            Operation::Move(from, to) => {
                let value = from.remove(entry).ok_or_else(|| missing(from))?;
                to.set(entry, value)?;
            }
            Operation::Remove(field) => drop(field.remove(entry).ok_or_else(|| missing(field))?),
            Operation::Retain(fields) => retain(fields, entry)?,
            Operation::Flatten(field) => flatten(field, entry)?,
            Operation::Filter(condition) => {
                if condition.holds(entry)? {
                    return Ok(Next::Dropped);
                }
            }
            Operation::Router(routes) => {
                for route in routes {
                    // A route whose condition cannot be evaluated is passed over.
                    if route.condition.holds(entry).unwrap_or(false) {
                        for (name, value) in &route.attributes {
                            let value = value.value(entry)?;
                            entry.attributes.insert(name, value);
                        }
                        return Ok(Next::Route(route));
                    }
                }
                return Ok(Next::Dropped);
            }
            Operation::Container(container, recombine) => {
                let is_partial = container.parse(entry)?;
                if entry.attributes.get("logtag").is_some() {
                    let stream = recombine.source.text(entry).unwrap_or_default();
                    return Ok(Next::Join(recombine, stream, !is_partial));
                }
            }
            Operation::Recombine(recombine) => {
                let (source, is_match) = recombine.place(entry)?;
                return Ok(Next::Join(recombine, source, is_match));
            }
        }
        Ok(Next::On)
    }
}

/// Removes everything from the parts that the fields name, but the fields.
fn retain<'t>(fields: &'t [Field], entry: &mut Entry<'t>) -> Result<(), String> {
    let kept: Vec<_> = fields
        .iter()
        .map(|field| field.get(entry).map(|value| value.into_owned()))
        .collect();
    for field in fields {
        match field.root {
            Root::Body => entry.body = JsonValue::Null,
            Root::Attributes => entry.attributes = JsonObject::new(),
            Root::Resource => entry.resource = JsonObject::new(),
        }
    }
    let kept = fields
        .iter()
        .zip(kept)
        .filter_map(|(field, value)| Some((field, value?)));
    kept.into_iter()
        .try_for_each(|(field, value)| field.set(entry, value))
}

/// Moves the members of an object one level up.
fn flatten<'t>(field: &'t Field, entry: &mut Entry<'t>) -> Result<(), String> {
    let is_object = matches!(field.get(entry).as_deref(), Some(JsonValue::Object(_)));
    if is_object && let Some(JsonValue::Object(members)) = field.remove(entry) {
        let parent = &field.keys[..field.keys.len().saturating_sub(1)];
        field.object(entry, parent).merge(members);
        return Ok(());
    }
    Err(format!("{field} is not an object"))
}
