//! Turns statements into nodes. Modules and templates are expanded where they are used, each with
//! its own names. The result is a single list in which every node comes after those it needs.
//!
//! This code both checks a configuration and creates its components. Without a [`Maker`] it creates
//! nothing: exports are placeholders, values that are known only at run time are
//! [`Value::Unknown`], and all errors are found. With a [`Maker`], new components are created in
//! the order of the nodes, until the first error.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use alloy_config::syntax::ast::{Block, Statement};
use alloy_config::syntax::{Diagnostic, Diagnostics, Sources, Span};
use alloy_config::{Reference, Scope, Value, decode_block, did_you_mean, references};

use super::definitions::Definitions;
use super::imports::Contents;
use super::live::Given;
use super::make::Maker;
use super::modules::Export;
use super::node::{Formula, Node, Role, content};
use super::plan::{Kind, Place, plan};
use crate::logging::forward;
use crate::{Site, Visitor};
use alloy_component::Registration;

/// The state of one pass over a configuration.
pub(super) struct Expansion<'a> {
    pub(super) registrations: &'a [Registration],
    pub(super) stdlib: &'a Arc<Scope>,
    pub(super) contents: Contents,
    /// The creator of components; `None` for a check.
    pub(super) maker: Option<Maker<'a>>,
    /// The command that looks at the blocks of a check.
    pub(super) visitor: Option<&'a mut dyn Visitor>,
    pub(super) sources: Sources,
    pub(super) diagnostics: Diagnostics,
    pub(super) nodes: Vec<Node>,
    /// The number of components. Those in modules and templates count once for each use.
    pub(super) blocks: usize,
    /// The blocks whose bodies are currently being expanded.
    pub(super) open: Vec<Span>,
    /// The declarations that cannot be used as they are.
    pub(super) faulty: Vec<FaultyModule>,
    /// The positions of the declarations that are used.
    pub(super) used: BTreeSet<Span>,
    /// True while a declaration is checked without a user.
    pub(super) is_unused: bool,
    /// The number of nodes in such declarations. They are not kept.
    pub(super) unused_nodes: usize,
    /// True if the error about too many nodes has been reported.
    pub(super) is_full: bool,
}

/// A declaration that cannot be used as it is.
pub(super) struct FaultyModule {
    /// The position of the `declare` block.
    pub(super) declared: Span,
    /// The first error, as a warning.
    pub(super) warning: Diagnostic,
}

/// The names that are visible in one body.
pub(super) struct Frame<'f> {
    /// The path of the module, such as `mymod.thing.a/foreach.b`. It is empty at the top level.
    pub(super) path: String,
    /// The ids of the blocks with the indexes of their nodes. The index is `None` if there is no
    /// node because of an error that has already been reported.
    pub(super) names: BTreeMap<String, Option<usize>>,
    /// The surrounding body. Templates can use its names; modules cannot.
    pub(super) outer: Option<&'f Frame<'f>>,
    pub(super) definitions: Arc<Definitions>,
    /// True if the metrics of its components are exported.
    pub(super) shows_metrics: bool,
}

/// The nodes that expressions refer to.
#[derive(Default)]
pub(super) struct Needs {
    pub(super) nodes: Vec<(String, usize)>,
    /// The names without a node.
    pub(super) missing: Vec<String>,
}

impl Frame<'_> {
    pub(super) fn id(&self, local: &str) -> String {
        if self.path.is_empty() {
            local.to_owned()
        } else {
            format!("{}/{local}", self.path)
        }
    }

    /// Returns the node with the longest name that the reference begins with. If several bodies
    /// have this name, the innermost one wins.
    fn find(&self, reference: &Reference) -> Option<(String, Option<usize>)> {
        reference.prefixes().find_map(|name| {
            let mut frames = std::iter::successors(Some(self), |frame| frame.outer);
            frames
                .find_map(|frame| frame.names.get(&name).copied())
                .map(|node| (name, node))
        })
    }
}

impl<'a> Expansion<'a> {
    pub(super) fn new(
        registrations: &'a [Registration],
        stdlib: &'a Arc<Scope>,
        contents: Contents,
        sources: Sources,
        maker: Option<Maker<'a>>,
    ) -> Self {
        Expansion {
            registrations,
            stdlib,
            contents,
            maker,
            visitor: None,
            sources,
            diagnostics: Diagnostics::default(),
            nodes: Vec::new(),
            blocks: 0,
            open: Vec::new(),
            faulty: Vec::new(),
            used: BTreeSet::new(),
            is_unused: false,
            unused_nodes: 0,
            is_full: false,
        }
    }

    /// Expands the whole configuration.
    pub(super) fn root(&mut self, statements: &[Statement], module_path: &str) {
        let base = Definitions::base(self.stdlib, module_path);
        let definitions = Definitions::new(statements, None, base);
        self.body(
            statements,
            Place::Root,
            Frame::module(String::new(), BTreeMap::new(), definitions, true),
        );
    }

    /// Expands one body and returns the nodes of its exports.
    pub(super) fn body(
        &mut self,
        statements: &[Statement],
        place: Place,
        mut frame: Frame<'_>,
    ) -> Vec<(String, usize)> {
        let found = (&self.sources, &mut self.diagnostics);
        let plan = plan(
            statements,
            place,
            &frame.definitions,
            self.registrations,
            found,
        );
        for id in plan.ids {
            frame.names.entry(id).or_insert(None);
        }
        let mut exports = Vec::new();
        for (block, kind) in plan.blocks {
            let id = block.id();
            if let (Kind::Settings, Some(visitor)) = (kind, &mut self.visitor) {
                let site = Site {
                    id: &id,
                    block,
                    scope: &frame.definitions.base,
                    sources: &self.sources,
                };
                visitor.settings(site, &mut self.diagnostics);
            }
            let node = match kind {
                Kind::Component(registration) => self.component(&frame, block, registration),
                Kind::Custom => self.custom(&frame, block),
                Kind::Foreach => {
                    self.foreach(&frame, block);
                    continue;
                }
                Kind::Import => {
                    self.import(&frame, block);
                    continue;
                }
                Kind::Declare => {
                    self.declare(&frame, block);
                    continue;
                }
                Kind::Export => {
                    let needs = self.needs(&frame, &block.statements);
                    let shared = block.clone();
                    let formula: Formula =
                        Arc::new(move |scope| Ok(decode_block::<Export>(&shared, scope)?.value));
                    let node = self.evaluated(&frame, frame.id(&id), needs, formula, Role::Value);
                    let label = block
                        .label
                        .as_ref()
                        .map(|label| label.text.clone())
                        .unwrap_or_default();
                    exports.push((label, node));
                    continue;
                }
                Kind::Remote => {
                    self.remote(&frame, block);
                    continue;
                }
                Kind::Settings if forward::is_wanted(block) => {
                    self.component(&frame, block, forward::REGISTRATION)
                }
                // The user of the module creates arguments. Settings are decoded where the agent
                // itself is set up.
                Kind::Argument | Kind::Settings => continue,
            };
            frame.names.insert(id, node);
        }
        exports
    }

    pub(super) fn component(
        &mut self,
        frame: &Frame<'_>,
        block: &Block,
        registration: Registration,
    ) -> Option<usize> {
        self.blocks += 1;
        let needs = self.needs(frame, &block.statements);
        let scope = Arc::new(self.scope(frame, &needs).keeping_results());
        let id = frame.id(&block.id());
        let placeholder = || {
            let exports = registration
                .exports
                .iter()
                .map(|(name, value)| (*name, value()));
            (Value::object(exports), Role::Value)
        };
        let block = Arc::new(block.clone());
        let formula = formula_of(block.clone());
        let made = match self
            .maker
            .as_mut()
            .filter(|_| !self.diagnostics.has_errors())
        {
            None => {
                let found = (registration.check)(&block, &scope);
                let is_shown = !found.has_errors() && !self.is_unused;
                self.diagnostics.extend(found);
                let site = Site {
                    id: &id,
                    block: &block,
                    scope: &scope,
                    sources: &self.sources,
                };
                let exports = match &mut self.visitor {
                    Some(visitor) if is_shown => {
                        visitor.component(site, registration, &mut self.diagnostics)
                    }
                    _ => None,
                };
                Ok(exports.map_or_else(placeholder, |exports| (exports, Role::Value)))
            }
            Some(maker) => formula(&scope).and_then(|arguments| {
                let shows_metrics = frame.shows_metrics;
                let given = Given {
                    block,
                    scope,
                    arguments: arguments.clone(),
                    shows_metrics,
                };
                Ok((
                    arguments,
                    Role::Component(maker.make(registration, given, &id)?),
                ))
            }),
        };
        let (value, role) = made.unwrap_or_else(|found| {
            self.diagnostics.extend(found);
            placeholder()
        });
        let node = self.push(frame, id, needs, (formula, value, role));
        // Other components export only targets and capsules, whatever their arguments are.
        self.nodes[node].is_private = registration.exports_data;
        Some(node)
    }

    /// Returns the nodes that statements refer to. Unknown names are reported.
    pub(super) fn needs(&mut self, frame: &Frame<'_>, statements: &[Statement]) -> Needs {
        let mut needs = Needs::default();
        for reference in references(statements) {
            let path: Vec<&str> = reference.path.iter().map(String::as_str).collect();
            match frame.find(&reference) {
                Some((name, Some(node))) => {
                    if !needs.nodes.iter().any(|(known, _)| *known == name) {
                        needs.nodes.push((name, node));
                    }
                }
                Some((name, None)) => needs.missing.push(name),
                None if frame.definitions.base.resolve(&path[..1]).is_some() => {}
                None => {
                    self.unresolved(frame, &path, reference.span);
                    needs.missing.push(path.join("."));
                }
            }
        }
        needs
    }

    fn unresolved(&mut self, frame: &Frame<'_>, path: &[&str], span: Span) {
        let whole = path.join(".");
        let message = match path.len() {
            1 => format!("identifier {whole:?} does not exist or is out of scope"),
            _ => format!("component \"{whole}\" does not exist or is out of scope"),
        };
        if !self.diagnostics.has_room() {
            return self.diagnostics.error(span, message);
        }
        let field = path.last().copied().unwrap_or_default();
        let ids = std::iter::successors(Some(frame), |frame| frame.outer)
            .flat_map(|frame| frame.names.keys());
        let candidates: Vec<String> = ids
            .flat_map(|id| [id.clone(), format!("{id}.{field}")])
            .collect();
        let hint = did_you_mean(&whole, candidates.iter().map(String::as_str))
            .or_else(|| (path.len() == 1).then(|| "a text needs double quotes".to_owned()));
        self.diagnostics
            .push(Diagnostic::error(span, message).with_hint(hint));
    }

    /// Returns the scope for expressions with these needs.
    pub(super) fn scope(&self, frame: &Frame<'_>, needs: &Needs) -> Scope {
        let mut scope = Scope::inside(frame.definitions.base.clone());
        for (name, node) in &needs.nodes {
            self.nodes[*node].add_to(&mut scope, name);
        }
        for name in &needs.missing {
            scope.set(name.clone(), Value::ANYTHING);
        }
        scope
    }

    /// Adds a node with the current value of its formula. After an error the value is unknown.
    pub(super) fn evaluated(
        &mut self,
        frame: &Frame<'_>,
        id: String,
        needs: Needs,
        formula: Formula,
        role: Role,
    ) -> usize {
        let value = formula(&self.scope(frame, &needs)).unwrap_or_else(|found| {
            self.diagnostics.extend(found);
            Value::ANYTHING
        });
        self.push(frame, id, needs, (formula, value, role))
    }

    pub(super) fn push(
        &mut self,
        frame: &Frame<'_>,
        id: String,
        needs: Needs,
        (formula, value, role): (Formula, Value, Role),
    ) -> usize {
        let base = frame.definitions.base.clone();
        let node = Node {
            id: id.into(),
            base,
            is_private: needs
                .nodes
                .iter()
                .any(|(_, need)| self.nodes[*need].is_private),
            needs: needs.nodes,
            formula,
            value,
            role,
            trouble: None,
        };
        self.nodes.push(node);
        self.nodes.len() - 1
    }
}

impl Frame<'_> {
    pub(super) fn module(
        path: String,
        names: BTreeMap<String, Option<usize>>,
        definitions: Arc<Definitions>,
        shows_metrics: bool,
    ) -> Self {
        Frame {
            path,
            names,
            outer: None,
            definitions,
            shows_metrics,
        }
    }
}

/// Returns a formula that evaluates all expressions of a block.
pub(super) fn formula_of(block: Arc<Block>) -> Formula {
    Arc::new(move |scope| content(&block.statements, scope).map_err(Into::into))
}
