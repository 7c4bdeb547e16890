//! A block together with the values of its names. The value of an argument can be replaced, so that the component's own
//! code decodes it with another path, for example.

use std::sync::Arc;

use alloy_config::syntax::Span;
use alloy_config::syntax::ast::{Block, ExprKind, Statement};
use alloy_config::{Scope, Value, evaluate};
use alloy_graph::Site;

/// A block and its scope.
#[derive(Clone)]
pub(crate) struct BoundBlock {
    pub(crate) block: Block,
    pub(crate) scope: Scope,
}

/// An attribute at any depth of a block.
pub(crate) struct Argument {
    /// The names of the blocks between the component and the attribute.
    pub(crate) inside: Vec<String>,
    pub(crate) name: String,
    /// The position of the value.
    pub(crate) span: Span,
    pub(crate) value: Value,
}

impl BoundBlock {
    pub(crate) fn new(site: Site<'_>) -> Self {
        BoundBlock {
            block: site.block.clone(),
            // The scope of the graph keeps results by their positions, which replaced values share.
            scope: Scope::inside(Arc::new(site.scope.clone())),
        }
    }

    /// Returns all attributes that can be evaluated.
    pub(crate) fn arguments(&self) -> Vec<Argument> {
        let mut arguments = Vec::new();
        self.collect(&self.block, &[], &mut arguments);
        arguments
    }

    /// Returns the value of an attribute of the block itself.
    pub(crate) fn value(&self, name: &str) -> Option<Value> {
        let mut attributes = self.block.attributes();
        let attribute = attributes.find(|attribute| attribute.name.text == name)?;
        evaluate(&attribute.value, &self.scope).ok()
    }

    /// Replaces the value at the position of an [`Argument`].
    pub(crate) fn replace(&mut self, span: Span, value: Value) {
        // No name in a configuration has a space.
        let name = format!("value at {}", span.start);
        refer_to(&mut self.block, span, &name);
        self.scope.set(name, value);
    }

    /// Sets an attribute of the block itself, whether the block has it or not.
    #[cfg(feature = "pipeline_tests")]
    pub(crate) fn set(&mut self, name: &str, value: Value) {
        use alloy_config::syntax::ast::{Attribute, Expr, Ident};
        let span = self.block.header();
        let has_name = |attribute: &Attribute| attribute.name.text == name;
        let statements = &mut self.block.statements;
        statements.retain(|statement| !statement.as_attribute().is_some_and(has_name));
        let variable = format!("value of {name}");
        statements.push(Statement::Attribute(Attribute {
            name: Ident {
                text: name.to_owned(),
                span,
            },
            value: Expr {
                kind: ExprKind::Ident(variable.clone()),
                span,
            },
        }));
        self.scope.set(variable, value);
    }

    fn collect(&self, block: &Block, inside: &[String], arguments: &mut Vec<Argument>) {
        for attribute in block.attributes() {
            if let Ok(value) = evaluate(&attribute.value, &self.scope) {
                arguments.push(Argument {
                    inside: inside.to_vec(),
                    name: attribute.name.text.clone(),
                    span: attribute.value.span,
                    value,
                });
            }
        }
        for inner in block.blocks() {
            let inside = [inside, &[inner.full_name()]].concat();
            self.collect(inner, &inside, arguments);
        }
    }
}

fn refer_to(block: &mut Block, span: Span, name: &str) {
    for statement in &mut block.statements {
        match statement {
            Statement::Attribute(attribute) if attribute.value.span == span => {
                attribute.value.kind = ExprKind::Ident(name.to_owned());
            }
            Statement::Attribute(_) => {}
            Statement::Block(inner) => refer_to(inner, span, name),
        }
    }
}
