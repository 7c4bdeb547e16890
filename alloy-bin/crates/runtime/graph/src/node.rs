//! The nodes of a graph: everything with a value to which others can refer. The nodes of all
//! modules are in one list, and each node comes after the nodes that it depends on.

use std::sync::Arc;

use alloy_config::syntax::ast::Statement;
use alloy_config::syntax::{Diagnostic, Diagnostics};
use alloy_config::{Scope, Value, evaluate};

use super::live::Live;

/// A function that calculates the value of a node from a scope.
pub(super) type Formula = Arc<dyn Fn(&Scope) -> Result<Value, Diagnostics> + Send + Sync>;

/// One node.
pub(super) struct Node {
    /// The path and id. It is unique in the graph, and stays the same across reloads.
    pub(super) id: Arc<str>,
    /// The names that the node's expressions can use in addition to other nodes.
    pub(super) base: Arc<Scope>,
    /// The nodes that this one refers to, with the names that its expressions use for them.
    pub(super) needs: Vec<(String, usize)>,
    /// The function that calculates the value.
    pub(super) formula: Formula,
    /// The value from the last evaluation.
    pub(super) value: Value,
    /// The consequence of a changed value.
    pub(super) role: Role,
    /// True if other nodes get the content of a file or a response from this one, or a value that is computed from one.
    pub(super) is_private: bool,
    /// The reason why the last evaluation failed.
    pub(super) trouble: Option<String>,
}

/// The consequence of a change of a node's value.
pub(super) enum Role {
    /// Nodes that refer to this one get the new value.
    Value,
    /// The value determines which other nodes exist.
    Shape,
    /// The keys of the value determine which other nodes exist; other nodes get the values.
    Keys,
    /// The component gets new arguments; nodes that refer to it get its exports.
    Component(Arc<Live>),
}

impl Node {
    /// Returns the value that other nodes get.
    pub(super) fn seen(&self) -> Value {
        match &self.role {
            Role::Component(live) => live.context.exports.value(),
            _ => self.value.clone(),
        }
    }

    /// Returns the scope of the node's expressions.
    pub(super) fn scope(&self, nodes: &[Node]) -> Scope {
        let mut scope = Scope::inside(self.base.clone());
        for (name, need) in &self.needs {
            nodes[*need].add_to(&mut scope, name);
        }
        scope
    }

    /// Gives the node's value a name in a scope.
    pub(super) fn add_to(&self, scope: &mut Scope, name: &str) {
        scope.set(name, self.seen());
        if self.is_private {
            scope.mark_private(name);
        }
    }
}

/// Returns the values of all expressions in a body, together with their names. Two results are
/// equal if and only if the arguments are equal.
pub(super) fn content(statements: &[Statement], scope: &Scope) -> Result<Value, Diagnostic> {
    let parts = statements.iter().map(|statement| match statement {
        Statement::Attribute(attribute) => Ok(Value::array([
            attribute.name.text.as_str().into(),
            evaluate(&attribute.value, scope)?,
        ])),
        Statement::Block(block) => Ok(Value::array([
            block.id().into(),
            content(&block.statements, scope)?,
        ])),
    });
    Ok(Value::array(parts.collect::<Result<Vec<_>, _>>()?))
}
