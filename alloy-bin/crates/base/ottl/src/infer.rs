//! Finds the context of statements that name none: the innermost one that their paths name, or one
//! inside of it that has their functions.

use alloy_formats::telemetry::Signal;

use crate::context::Context;
use crate::functions;
use crate::problem::Problem;
use crate::syntax::{Condition, Expression, ExpressionKind, Invocation, Statement};

/// The contexts that the paths name, and what the context must have.
#[derive(Debug, Default)]
pub(crate) struct Hints {
    innermost: Option<Context>,
    /// The contexts that have all functions.
    narrowed: Option<Vec<Context>>,
}

impl Hints {
    pub(crate) fn statement(&mut self, statement: &Statement) {
        self.invocation(&statement.editor);
        statement
            .condition
            .iter()
            .for_each(|condition| self.condition(condition));
    }

    pub(crate) fn condition(&mut self, condition: &Condition) {
        match condition {
            Condition::Constant(_) => {}
            Condition::Invocation(invocation) => self.invocation(invocation),
            Condition::Compare(left, _, right) => [left, right]
                .into_iter()
                .for_each(|side| self.expression(side)),
            Condition::Not(inner) => self.condition(inner),
            Condition::All(inner) | Condition::Any(inner) => {
                inner.iter().for_each(|inner| self.condition(inner))
            }
        }
    }

    fn expression(&mut self, expression: &Expression) {
        match &expression.kind {
            ExpressionKind::Path(segments) => {
                let context = Context::named(&segments[0].name).filter(|_| segments.len() > 1);
                self.innermost = self.innermost.max(context);
                segments
                    .iter()
                    .flat_map(|segment| &segment.keys)
                    .for_each(|key| self.expression(key));
            }
            ExpressionKind::Invocation(invocation) => self.invocation(invocation),
            ExpressionKind::List(members) => {
                members.iter().for_each(|member| self.expression(member))
            }
            ExpressionKind::Map(pairs) => {
                pairs.iter().for_each(|(_, value)| self.expression(value))
            }
            ExpressionKind::Negative(inner) => self.expression(inner),
            ExpressionKind::Math(left, _, right) => [left, right]
                .into_iter()
                .for_each(|side| self.expression(side)),
            ExpressionKind::Symbol(name) => {
                let having: Vec<Context> = Context::ALL
                    .into_iter()
                    .filter(|context| crate::paths::symbol(*context, name).is_some())
                    .collect();
                // A name that no context has is the name of a function, or an error that is reported later.
                if !having.is_empty() {
                    self.narrow(&having);
                }
            }
            _ => {}
        }
    }

    fn invocation(&mut self, invocation: &Invocation) {
        if let Some(function) = functions::find(&invocation.name) {
            self.narrow(function.contexts);
        }
        invocation
            .arguments
            .iter()
            .for_each(|argument| self.expression(&argument.value));
        invocation.keys.iter().for_each(|key| self.expression(key));
    }

    fn narrow(&mut self, contexts: &[Context]) {
        let narrowed = self.narrowed.get_or_insert_with(|| Context::ALL.to_vec());
        narrowed.retain(|context| contexts.contains(context));
    }

    /// Returns the context.
    pub(crate) fn context(&self, signal: Signal) -> Result<Context, Problem> {
        let known = Context::of(signal);
        let names: Vec<&str> = known.iter().map(|context| context.name()).collect();
        let Some(innermost) = self.innermost else {
            let message = format!(
                "the paths name no context; begin them with one of {}",
                names.join(", ")
            );
            return Err(Problem::new(0, message));
        };
        if !known.contains(&innermost) {
            let message = format!(
                "{} have no {}; they have {}",
                signal.name(),
                innermost.name(),
                names.join(", ")
            );
            return Err(Problem::new(0, message));
        }
        let fits = |context: &&Context| {
            **context >= innermost
                && self
                    .narrowed
                    .as_ref()
                    .is_none_or(|narrowed| narrowed.contains(context))
        };
        // If nothing fits, the functions that are in the way are reported with their place.
        Ok(known.iter().find(fits).copied().unwrap_or(innermost))
    }
}
