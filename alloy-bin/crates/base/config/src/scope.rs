//! The values of names. A name may contain dots: a component's exports are stored under its id,
//! such as `prometheus.remote_write.default`.

use super::suggest::did_you_mean;
use super::value::Value;
use crate::syntax::{Diagnostic, Span};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};

/// The maximum number of parts in a name: a component's name has at most four, and a namespace may
/// precede it.
pub(super) const PARTS_MAX: usize = 8;

/// The names that an expression can use: the scope's own names, then those of the enclosing scope.
#[derive(Clone, Debug, Default)]
pub struct Scope {
    parent: Option<Arc<Scope>>,
    values: BTreeMap<String, Value>,
    /// The names whose values come from a file or a response.
    private: BTreeSet<String>,
    /// The kinds of blocks that are read, but have no effect.
    turned_off: Vec<&'static str>,
    /// The lists and objects that expressions have returned. `None`: each expression is evaluated anew.
    evaluated: Option<Arc<Mutex<BTreeMap<Span, Value>>>>,
}

impl Scope {
    /// Creates an empty scope inside another one.
    pub fn inside(parent: Arc<Scope>) -> Scope {
        Scope {
            parent: Some(parent),
            ..Scope::default()
        }
    }

    /// Returns a scope that keeps lists and objects, so that an expression that is evaluated again returns the same one.
    /// All expressions must be of the same [`Sources`](crate::syntax::Sources): they are recognized by their positions.
    #[must_use]
    pub fn keeping_results(self) -> Scope {
        Scope {
            evaluated: Some(Arc::default()),
            ..self
        }
    }

    /// Sets the value of a name: a single word, or a component's id with dots.
    pub fn set(&mut self, name: impl Into<String>, value: Value) {
        self.values.insert(name.into(), value);
        self.forget_results();
    }

    /// Marks the value of a name as private: it comes from a file or a response. Of each value that is computed from it, only
    /// the size is shown.
    pub fn mark_private(&mut self, name: impl Into<String>) {
        self.private.insert(name.into());
    }

    pub(super) fn has_private(&self) -> bool {
        self.chain().any(|scope| !scope.private.is_empty())
    }

    pub(super) fn is_private(&self, name: &str) -> bool {
        self.chain().any(|scope| scope.private.contains(name))
    }

    /// Makes the blocks of this name have no effect, in this scope and in all inside it. Their decoder asks
    /// [`Body::is_turned_off`](crate::Body::is_turned_off).
    pub fn turn_off(&mut self, block: &'static str) {
        self.turned_off.push(block);
    }

    pub(super) fn is_turned_off(&self, block: &str) -> bool {
        self.chain().any(|scope| scope.turned_off.contains(&block))
    }

    /// Removes a name.
    pub fn remove(&mut self, name: &str) {
        self.values.remove(name);
        self.forget_results();
    }

    fn forget_results(&mut self) {
        self.evaluated = self.evaluated.take().map(|_| Arc::default());
    }

    /// Returns the kept result of the expression at this position, or that of `evaluate`.
    pub(super) fn result(
        &self,
        expression: Span,
        evaluate: impl FnOnce() -> Result<Value, Diagnostic>,
    ) -> Result<Value, Diagnostic> {
        let Some(evaluated) = &self.evaluated else {
            return evaluate();
        };
        let kept = || evaluated.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = kept().get(&expression) {
            return Ok(known.clone());
        }
        let value = evaluate()?;
        if let Value::Array(_) | Value::Object(_) = &value {
            kept().insert(expression, value.clone());
        }
        Ok(value)
    }

    /// Finds the longest name at the beginning of `path`. Returns the number of its parts and its
    /// value. If several scopes have this name, the innermost one wins.
    pub fn resolve(&self, path: &[&str]) -> Option<(usize, &Value)> {
        (1..=path.len().min(PARTS_MAX)).rev().find_map(|parts| {
            let name = path[..parts].join(".");
            self.chain()
                .find_map(|scope| scope.values.get(&name))
                .map(|value| (parts, value))
        })
    }

    /// Returns a hint for a path that was not found.
    pub(super) fn suggest(&self, path: &[&str]) -> Option<String> {
        let names = self.chain().flat_map(|scope| scope.values.keys());
        let parts = |name: &str| name.split('.').count();
        // A path names a component and an export, so only its first parts are compared with the
        // component's id.
        (1..=path.len().min(PARTS_MAX)).rev().find_map(|length| {
            let same_length = names
                .clone()
                .filter(|name| parts(name) == length)
                .map(String::as_str);
            did_you_mean(&path[..length].join("."), same_length)
        })
    }

    fn chain(&self) -> impl Iterator<Item = &Scope> + Clone {
        std::iter::successors(Some(self), |scope| scope.parent.as_deref())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::eval::evaluate;
    use crate::syntax::{Sources, parse_expression};

    #[test]
    fn a_scope_can_keep_results_until_a_name_changes() {
        let mut sources = Sources::default();
        let source = sources.add("test", "[a, [a]]");
        let expression = parse_expression(&sources, source).unwrap();
        let list = |scope: &Scope| match evaluate(&expression, scope).unwrap() {
            Value::Array(list) => list,
            other => panic!("{other:?}"),
        };
        let mut scope = Scope::default().keeping_results();
        scope.set("a", Value::Bool(true));
        let first = list(&scope);
        assert!(Arc::ptr_eq(&first, &list(&scope)));
        scope.set("a", Value::Bool(false));
        assert_eq!(
            (&first[0], &list(&scope)[0]),
            (&Value::Bool(true), &Value::Bool(false))
        );
        let mut plain = Scope::default();
        plain.set("a", Value::Null);
        assert!(!Arc::ptr_eq(&list(&plain), &list(&plain)));
    }
}
