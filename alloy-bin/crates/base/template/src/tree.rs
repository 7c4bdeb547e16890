//! The nodes of a template.

use std::collections::BTreeMap;

use regex::Regex;

use crate::functions::Function;
use crate::value::Value;

/// A parsed template.
#[derive(Debug, Clone, Default)]
pub(crate) struct Tree {
    pub(crate) nodes: Vec<Node>,
    /// The templates that `define` and `block` have defined, by name.
    pub(crate) defined: BTreeMap<String, Vec<Node>>,
    /// The names of the fields in use, or `None` if any field may be used.
    pub(crate) fields: Option<Vec<String>>,
}

#[derive(Debug, Clone)]
pub(crate) enum Node {
    Text(String),
    /// `{{ pipeline }}`
    Print(Pipeline),
    If(Branch),
    With(Branch),
    Range(Branch),
    Break,
    Continue,
    /// `{{ template "name" pipeline }}`
    Template(String, Option<Pipeline>),
}

/// The parts of `if`, `with` and `range`.
#[derive(Debug, Clone)]
pub(crate) struct Branch {
    pub(crate) pipeline: Pipeline,
    pub(crate) then: Vec<Node>,
    pub(crate) otherwise: Vec<Node>,
}

/// Commands that are connected by `|`. Each result is the last argument of the next command.
#[derive(Debug, Clone)]
pub(crate) struct Pipeline {
    /// The variables that get the result: `$x := ...`.
    pub(crate) variables: Vec<String>,
    /// True if existing variables are changed: `$x = ...`.
    pub(crate) assigns: bool,
    pub(crate) commands: Vec<Command>,
}

#[derive(Debug, Clone)]
pub(crate) enum Command {
    Value(Operand),
    Call(Call),
}

#[derive(Debug, Clone)]
pub(crate) struct Call {
    pub(crate) function: &'static Function,
    pub(crate) arguments: Vec<Operand>,
    /// The regular expression, if the function needs one and it is a constant.
    pub(crate) regex: Option<Regex>,
}

/// A value followed by the names of fields inside it: `$x.a.b`.
#[derive(Debug, Clone)]
pub(crate) struct Operand {
    pub(crate) term: Term,
    pub(crate) path: Vec<String>,
}

#[derive(Debug, Clone)]
pub(crate) enum Term {
    /// `.`, or the start of `.name`.
    Dot,
    Constant(Value),
    Variable(String),
    /// A pipeline in parentheses, or a function without arguments as an argument.
    Pipeline(Box<Pipeline>),
}
