//! JSONPath as the function `json_path` reads it: RFC 9535, with the operators and the order of Alloy's library.
//!
//! This file has the form of a path and its evaluation; `parser.rs` reads its text.

mod parser;

use std::borrow::Cow;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use alloy_go_compat::regex::go_regex;
use regex::Regex;

use super::operators::binary;
use super::value::{Number, Value};
use crate::syntax::ast::BinaryOperator;

/// The maximum number of values that one path may visit. Each `..` multiplies them by the depth of the document.
const VISITS_MAX: usize = 4_000_000;
/// The maximum number of compiled expressions that are kept. A document can have one in each element.
const PATTERNS_MAX: usize = 64;

/// Returns all values that a path finds in a document. The error is human-readable.
pub(super) fn find(path: &str, document: &Value) -> Result<Vec<Value>, String> {
    let path = parser::parse(path)
        .map_err(|error| format!("not a JSONPath such as \"$.a[0].b\": {error}"))?;
    let search = Search {
        document,
        visits: Cell::new(0),
        patterns: RefCell::default(),
    };
    let found = search.follow(&path, document);
    if search.visits.get() > VISITS_MAX {
        return Err(format!("the path visits more than {VISITS_MAX} values"));
    }
    Ok(found.into_iter().cloned().collect())
}

struct Path {
    /// True if the path begins at the document (`$`), and not at the value that a filter tests (`@`).
    is_absolute: bool,
    steps: Vec<Step>,
}

enum Step {
    /// `..`: the value and everything inside it.
    Descend,
    /// `.name`, `.*` or `[a, b]`.
    Select(Vec<Selector>),
}

enum Selector {
    Name(String),
    Index(i64),
    Slice {
        start: Option<i64>,
        end: Option<i64>,
        step: i64,
    },
    All,
    Filter(Term),
}

/// A part of a filter.
enum Term {
    Constant(Value),
    /// The value of a path that finds nothing.
    Nothing,
    Path(Path),
    Not(Box<Term>),
    Length(Box<Term>),
    Count(Path),
    Binary(Box<Term>, Operator, Box<Term>),
}

#[derive(Clone, Copy)]
enum Operator {
    /// An operator that the configuration language has, too.
    Common(BinaryOperator),
    In,
    Empty,
    Exists,
    /// A regular expression matches a part of the text.
    Search,
    /// A regular expression matches the whole text.
    Match,
}

struct Search<'a> {
    document: &'a Value,
    visits: Cell<usize>,
    patterns: RefCell<BTreeMap<String, Option<Regex>>>,
}

impl<'a> Search<'a> {
    fn follow(&self, path: &Path, current: &'a Value) -> Vec<&'a Value> {
        let start = if path.is_absolute {
            self.document
        } else {
            current
        };
        let mut found = vec![start];
        for step in &path.steps {
            let mut next = Vec::new();
            for value in found {
                match step {
                    Step::Descend => self.descend(value, &mut next),
                    Step::Select(selectors) => {
                        for selector in selectors {
                            self.select(selector, value, &mut next);
                        }
                    }
                }
            }
            found = next;
        }
        found
    }

    /// Counts visits. Returns false if there have been too many.
    fn visit(&self, count: usize) -> bool {
        self.visits.set(self.visits.get().saturating_add(count));
        self.visits.get() <= VISITS_MAX
    }

    fn children(&self, value: &'a Value) -> Vec<&'a Value> {
        match value {
            Value::Array(elements) if self.visit(elements.len()) => elements.iter().collect(),
            Value::Object(fields) if self.visit(fields.len()) => fields.values().collect(),
            _ => Vec::new(),
        }
    }

    /// As in Alloy, the inner values come before the value that contains them.
    fn descend(&self, value: &'a Value, found: &mut Vec<&'a Value>) {
        for child in self.children(value) {
            self.descend(child, found);
        }
        found.push(value);
    }

    fn select(&self, selector: &Selector, value: &'a Value, found: &mut Vec<&'a Value>) {
        if !self.visit(1) {
            return;
        }
        match (selector, value) {
            (Selector::Name(name), Value::Object(fields)) => found.extend(fields.get(name)),
            (Selector::Index(index), Value::Array(elements)) => {
                let index = usize::try_from(from_start(*index, elements.len())).ok();
                found.extend(index.and_then(|index| elements.get(index)));
            }
            (Selector::Slice { start, end, step }, Value::Array(_)) => {
                found.extend(slice(&self.children(value), *start, *end, *step));
            }
            (Selector::All, _) => found.extend(self.children(value)),
            (Selector::Filter(term), _) => {
                let children = self.children(value).into_iter();
                found.extend(children.filter(|child| self.holds(term, child)));
            }
            _ => {}
        }
    }

    /// A path holds if it finds a value; any other term if it is true.
    fn holds(&self, term: &Term, current: &'a Value) -> bool {
        match term {
            Term::Path(path) => !self.follow(path, current).is_empty(),
            term => self.values(term, current).contains(&Value::Bool(true)),
        }
    }

    /// Returns the values of a term: none for "nothing", and several for a path that finds several.
    fn values(&self, term: &Term, current: &'a Value) -> Vec<Value> {
        let number = |count: usize| Value::from(Number::from_integer(count as i128));
        match term {
            Term::Constant(value) => vec![value.clone()],
            Term::Nothing => Vec::new(),
            Term::Path(path) => self.follow(path, current).into_iter().cloned().collect(),
            Term::Not(term) => vec![Value::Bool(!self.holds(term, current))],
            Term::Length(term) => {
                let values = self.values(term, current);
                values.iter().filter_map(length).map(number).collect()
            }
            Term::Count(path) => vec![number(self.follow(path, current).len())],
            Term::Binary(left, Operator::Common(BinaryOperator::And), right) => {
                vec![(self.holds(left, current) && self.holds(right, current)).into()]
            }
            Term::Binary(left, Operator::Common(BinaryOperator::Or), right) => {
                vec![(self.holds(left, current) || self.holds(right, current)).into()]
            }
            Term::Binary(left, operator, right) => {
                let (left, right) = (self.values(left, current), self.values(right, current));
                self.combine(&left, *operator, &right)
            }
        }
    }

    /// Applies an operator to each pair of values.
    fn combine(&self, left: &[Value], operator: Operator, right: &[Value]) -> Vec<Value> {
        let are_both_nothing = left.is_empty() && right.is_empty();
        match operator {
            Operator::Exists => return vec![(right == [Value::Bool(!left.is_empty())]).into()],
            Operator::Common(BinaryOperator::Equal) if are_both_nothing => {
                return vec![true.into()];
            }
            Operator::Common(BinaryOperator::NotEqual) if left.is_empty() || right.is_empty() => {
                return vec![(!are_both_nothing).into()];
            }
            _ => {}
        }
        let mut results = Vec::new();
        if self.visit(left.len().saturating_mul(right.len())) {
            for left in left {
                let apply = |right| self.apply(left, operator, right);
                results.extend(right.iter().filter_map(apply));
            }
        }
        results
    }

    fn apply(&self, left: &Value, operator: Operator, right: &Value) -> Option<Value> {
        match (left, operator, right) {
            (_, Operator::Common(operator), _) => {
                let result = binary(left, operator, right).ok()?;
                // A text that `+` has made counts by its size.
                self.visit(length(&result).unwrap_or(0)).then_some(result)
            }
            (_, Operator::In, Value::Array(elements)) if self.visit(elements.len()) => {
                Some(elements.contains(left).into())
            }
            (_, Operator::Empty, Value::Bool(wanted)) => {
                Some(((length(left)? == 0) == *wanted).into())
            }
            (Value::String(text), Operator::Search, Value::String(pattern)) => {
                self.is_match(text, pattern.as_ref().into())
            }
            (Value::String(text), Operator::Match, Value::String(pattern)) => {
                self.is_match(text, format!("^(?:{pattern})$").into())
            }
            _ => None,
        }
    }

    fn is_match(&self, text: &str, pattern: Cow<'_, str>) -> Option<Value> {
        let mut patterns = self.patterns.borrow_mut();
        if patterns.len() > PATTERNS_MAX {
            patterns.clear();
        }
        let compile = |pattern: &String| go_regex(pattern).ok();
        let regex = patterns
            .entry(pattern.into_owned())
            .or_insert_with_key(compile);
        Some(regex.as_ref()?.is_match(text).into())
    }
}

fn length(value: &Value) -> Option<usize> {
    match value {
        Value::String(text) => Some(text.len()),
        Value::Array(elements) => Some(elements.len()),
        Value::Object(fields) => Some(fields.len()),
        _ => None,
    }
}

/// Converts a negative index, which counts from the end.
fn from_start(index: i64, length: usize) -> i64 {
    if index < 0 {
        index + length as i64
    } else {
        index
    }
}

/// Returns the elements from `start` up to, but without, `end`. A negative step goes backwards.
fn slice<'a>(all: &[&'a Value], start: Option<i64>, end: Option<i64>, step: i64) -> Vec<&'a Value> {
    let bound = |index: i64, behind: i64| {
        let index = from_start(index, all.len()).saturating_add(behind);
        index.clamp(0, all.len() as i64) as usize
    };
    let stride = usize::try_from(step.unsigned_abs()).unwrap_or(usize::MAX);
    if step > 0 {
        let first = start.map_or(0, |start| bound(start, 0));
        let behind = end.map_or(all.len(), |end| bound(end, 0));
        let part = all.get(first..behind).unwrap_or_default();
        part.iter().step_by(stride).copied().collect()
    } else if step < 0 {
        let first = end.map_or(0, |end| bound(end, 1));
        let behind = start.map_or(all.len(), |start| bound(start, 1));
        let part = all.get(first..behind).unwrap_or_default();
        part.iter().rev().step_by(stride).copied().collect()
    } else {
        Vec::new()
    }
}
