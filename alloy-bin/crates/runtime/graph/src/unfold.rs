//! Expands modules, templates and imports into the nodes of their bodies.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use alloy_config::syntax::ast::{Block, Statement};
use alloy_config::syntax::{Diagnostic, Span};
use alloy_config::{Scope, Value, decode_block, did_you_mean, evaluate, references};

use super::definitions::{Definitions, Lookup};
use super::expand::{Expansion, FaultyModule, Frame, Needs, formula_of};
use super::load;
use super::modules::{Argument, Foreach};
use super::node::{Formula, Role};
use super::plan::Place;
use super::remotecfg;
use crate::Site;

/// The maximum nesting of modules: each level takes a part of the stack.
const DEPTH_MAX: usize = 32;
/// The maximum number of nodes. A few declarations that use each other twice would expand to
/// millions of nodes. Each node takes about 2 KiB.
const NODES_MAX: usize = 100_000;

/// The maximum number of unused declarations that are reported. Further ones are not checked.
const FAULTY_MAX: usize = 40;

impl Expansion<'_> {
    /// Expands the module of a custom component.
    pub(super) fn custom(&mut self, frame: &Frame<'_>, block: &Block) -> Option<usize> {
        let (module, home) = match frame.definitions.find(&block.name) {
            Lookup::Declared(module, home) => {
                if !self.is_unused {
                    self.used.insert(module.span);
                }
                (module, home)
            }
            Lookup::Unknown => {
                self.needs(frame, &block.statements);
                return None;
            }
            Lookup::Missing(there) => {
                let name = block.full_name();
                let message = format!("cannot find the definition of component name \"{name}\"");
                let hint = did_you_mean(&name, there.iter().map(String::as_str))
                    .unwrap_or_else(|| format!("the module declares: {}", there.join(", ")));
                self.diagnostics
                    .push(Diagnostic::error(block.header(), message).with_hint(Some(hint)));
                return None;
            }
        };
        let exports = self.module(frame, (&module, &home), Some(block));
        let names: Vec<String> = exports.iter().map(|(name, _)| name.clone()).collect();
        let formula: Formula = Arc::new(move |scope| {
            let export = |name: &String| Some((name.clone(), scope.resolve(&[name])?.1.clone()));
            Ok(Value::object(names.iter().filter_map(export)))
        });
        let needs = Needs {
            nodes: exports,
            missing: Vec::new(),
        };
        Some(self.evaluated(frame, frame.id(&block.id()), needs, formula, Role::Value))
    }

    /// Expands a module and returns the nodes of its exports. Without a `user`, its arguments are
    /// unknown.
    fn module(
        &mut self,
        frame: &Frame<'_>,
        (module, home): (&Block, &Arc<Definitions>),
        user: Option<&Block>,
    ) -> Vec<(String, usize)> {
        let named = user.unwrap_or(module);
        let path = frame.id(&named.id());
        let names = self.arguments(frame, (module, home), user, &path);
        let definitions = Definitions::inside(home, &module.statements);
        let inner = Frame::module(path, names, definitions, frame.shows_metrics);
        let mut exports = Vec::new();
        self.inside(named, module.span, |walk| {
            exports = walk.body(&module.statements, Place::Module, inner)
        });
        exports
    }

    /// Creates nodes for the arguments of a module. They are evaluated in the scope of the module's
    /// user, and are visible inside the module.
    fn arguments(
        &mut self,
        frame: &Frame<'_>,
        (module, home): (&Block, &Arc<Definitions>),
        user: Option<&Block>,
        path: &str,
    ) -> BTreeMap<String, Option<usize>> {
        let mut names = BTreeMap::new();
        let mut known = Vec::new();
        let mut blocks: Vec<&Block> = module
            .blocks()
            .filter(|block| block.full_name() == "argument")
            .collect();
        // A default may refer to other arguments, which must exist before it.
        blocks.sort_by_key(|block| refers_to_argument(block));
        for block in blocks {
            let others = if refers_to_argument(block) {
                let own = Frame::module(
                    path.to_owned(),
                    names.clone(),
                    home.clone(),
                    frame.shows_metrics,
                );
                let needs = self.needs(&own, &block.statements);
                Some((self.scope(&own, &needs), needs))
            } else {
                None
            };
            let scope = others.as_ref().map_or(&*home.base, |(scope, _)| scope);
            let Argument { optional, default } = match decode_block(block, scope) {
                Ok(argument) => argument,
                Err(found) => {
                    self.diagnostics.extend(found);
                    Argument {
                        optional: true,
                        default: Some(Value::ANYTHING),
                    }
                }
            };
            let Some(label) = block.label.as_ref().map(|label| label.text.clone()) else {
                continue;
            };
            let given =
                user.and_then(|user| user.attributes().find(|given| given.name.text == label));
            let derived = others
                .map(|(_, needs)| needs)
                .filter(|_| user.is_some() && optional);
            let (needs, formula): (Needs, Formula) = match (given, derived) {
                (Some(given), _) => {
                    let needs = self.needs(frame, &[Statement::Attribute(given.clone())]);
                    let (given, default) = (given.value.clone(), default.unwrap_or_default());
                    let formula = move |scope: &Scope| match evaluate(&given, scope)? {
                        Value::Null => Ok(argument(default.clone())),
                        value => Ok(argument(value)),
                    };
                    (needs, Arc::new(formula))
                }
                (None, Some(needs)) => {
                    let block = block.clone();
                    let formula = move |scope: &Scope| {
                        let default = decode_block::<Argument>(&block, scope)?.default;
                        Ok(argument(default.unwrap_or_default()))
                    };
                    (needs, Arc::new(formula))
                }
                (None, None) => {
                    let value = match user {
                        None => Value::ANYTHING,
                        Some(_) if optional => default.unwrap_or_default(),
                        Some(user) => {
                            let message = format!("missing required attribute {label:?}");
                            self.diagnostics.error(user.header(), message);
                            Value::ANYTHING
                        }
                    };
                    (
                        Needs::default(),
                        Arc::new(move |_| Ok(argument(value.clone()))),
                    )
                }
            };
            let id = format!("{path}/{}", block.id());
            let node = self.evaluated(frame, id, needs, formula, Role::Value);
            names.insert(block.id(), Some(node));
            known.push(label);
        }
        if let Some(user) = user {
            self.unknown_arguments(user, &known);
        }
        names
    }

    fn unknown_arguments(&mut self, user: &Block, known: &[String]) {
        let mut seen = BTreeSet::new();
        for statement in &user.statements {
            let (kind, name, span) = match statement {
                Statement::Attribute(given) => {
                    ("attribute", given.name.text.clone(), given.name.span)
                }
                Statement::Block(block) => ("block", block.full_name(), block.header()),
            };
            if kind == "block" || !known.contains(&name) {
                let hint = did_you_mean(&name, known.iter().map(String::as_str));
                let message = format!("unrecognized {kind} name {name:?}");
                self.diagnostics
                    .push(Diagnostic::error(span, message).with_hint(hint));
            } else if !seen.insert(name.clone()) {
                self.diagnostics
                    .error(span, format!("attribute {name:?} may only be set once"));
            }
        }
    }

    /// Checks a module once with unknown arguments. The errors matter only to somebody who wants to
    /// use it: where it is used, they are found again.
    pub(super) fn declare(&mut self, frame: &Frame<'_>, block: &Block) {
        let is_enough = self.faulty.len() >= FAULTY_MAX || self.unused_nodes >= NODES_MAX;
        if self.maker.is_some() || self.is_unused || is_enough {
            return;
        }
        let (blocks, nodes, is_full) = (self.blocks, self.nodes.len(), self.is_full);
        let diagnostics = self.diagnostics.iter().count();
        self.is_unused = true;
        self.module(frame, (block, &frame.definitions), None);
        self.is_unused = false;
        (self.blocks, self.is_full) = (blocks, is_full);
        self.unused_nodes += self.nodes.len() - nodes;
        self.nodes.truncate(nodes);
        let found = self.diagnostics.split_off(diagnostics).errors();
        if let Some(first) = found.into_iter().next() {
            let message = format!(
                "{} is not used, and cannot be: {}",
                block.id(),
                first.message
            );
            let warning = Diagnostic::warning(first.span, message).with_hint(first.hint);
            self.faulty.push(FaultyModule {
                declared: block.span,
                warning,
            });
        }
    }

    /// Expands the template of a `foreach` block once for each element.
    pub(super) fn foreach(&mut self, frame: &Frame<'_>, block: &Block) {
        let is_template = |block: &Block| block.full_name() == "template";
        let is_own = |statement: &&Statement| !statement.as_block().is_some_and(is_template);
        let own: Vec<Statement> = block.statements.iter().filter(is_own).cloned().collect();
        let needs = self.needs(frame, &own);
        let scope = self.scope(frame, &needs);
        let decoded = match decode_block::<Foreach>(block, &scope) {
            Ok(decoded) => decoded,
            Err(found) => {
                self.diagnostics.extend(found);
                return;
            }
        };
        let Some(template) = block.blocks().find(|block| is_template(block)) else {
            return;
        };
        if let Some(maker) = &self.maker
            && let Err(error) =
                decoded.rename_folders(&maker.host.storage.join(frame.id(&block.id())))
        {
            tracing::warn!(block = block.id(), %error, "cannot rename a storage folder; its data is not sent");
        }
        let mut items = decoded.items();
        if self.maker.is_none() && items.is_empty() {
            // The elements may be unknown, but the template must still be checked.
            items.push(("foreach_1".to_owned(), Value::ANYTHING));
        }
        let shared = Arc::new(block.clone());
        let formula: Formula = Arc::new(move |scope| {
            Ok(Value::object(
                decode_block::<Foreach>(&shared, scope)?.items(),
            ))
        });
        let local = block.id();
        let value = Value::object(items.iter().cloned());
        let all = self.push(frame, frame.id(&local), needs, (formula, value, Role::Keys));
        for (name, _) in items {
            let key = name.clone();
            let formula: Formula = Arc::new(move |scope| {
                let element = scope.resolve(&["all"]).and_then(|(_, all)| match all {
                    Value::Object(all) => all.get(&key).cloned(),
                    _ => None,
                });
                Ok(element.unwrap_or(Value::ANYTHING))
            });
            let path = format!("{}/{name}", frame.id(&local));
            let needs = Needs {
                nodes: vec![("all".to_owned(), all)],
                missing: Vec::new(),
            };
            let id = format!("{path}/{}", decoded.variable);
            let item = self.evaluated(frame, id, needs, formula, Role::Value);
            let inner = Frame {
                path,
                names: BTreeMap::from([(decoded.variable.clone(), Some(item))]),
                outer: Some(frame),
                definitions: Definitions::inside(&frame.definitions, &template.statements),
                shows_metrics: frame.shows_metrics && decoded.enable_metrics,
            };
            self.inside(block, template.span, |walk| {
                drop(walk.body(&template.statements, Place::Template, inner))
            });
        }
    }

    /// Reads a module. Its declarations are then available under the label of the block.
    pub(super) fn import(&mut self, frame: &Frame<'_>, block: &Block) {
        let needs = self.needs(frame, &block.statements);
        let scope = self.scope(frame, &needs);
        let label = block
            .label
            .as_ref()
            .map(|label| label.text.clone())
            .unwrap_or_default();
        let id = frame.id(&block.id());
        let storage = self
            .maker
            .as_ref()
            .map(|maker| maker.host.storage.as_path());
        let site = Site {
            id: &id,
            block,
            scope: &scope,
            sources: &self.sources,
        };
        let read = match &mut self.visitor {
            Some(visitor) => {
                let read = self.contents.read_for(site, &mut **visitor);
                if matches!(read, Ok(None)) && !self.is_unused {
                    visitor.unread(site);
                }
                read
            }
            None => self.contents.read(&id, block, &scope, storage),
        };
        self.evaluated(
            frame,
            id.clone(),
            needs,
            formula_of(Arc::new(block.clone())),
            Role::Shape,
        );
        let read = match read {
            Ok(read) => read,
            Err(found) => {
                self.diagnostics.extend(found);
                None
            }
        };
        let module = read.map(|(texts, module_path)| {
            let statements = load::parse_all(&texts, &mut self.sources, &mut self.diagnostics);
            let base = match module_path {
                Some(path) => Definitions::base(self.stdlib, &path),
                None => frame.definitions.base.clone(),
            };
            let definitions = Definitions::new(&statements, None, base);
            let inner = Frame::module(id, BTreeMap::new(), definitions.clone(), true);
            self.inside(block, block.span, |walk| {
                drop(walk.body(&statements, Place::Library, inner))
            });
            definitions
        });
        frame.definitions.imported(&label, module);
    }

    /// Expands the configuration that a server has given to the component `remotecfg`. It cannot refer to
    /// the local one, and the local one cannot refer to it.
    pub(super) fn remote(&mut self, frame: &Frame<'_>, block: &Block) {
        let Some(component) = self.component(frame, block, remotecfg::REGISTRATION) else {
            return;
        };
        let id = block.id();
        let needs = Needs {
            nodes: vec![(id.clone(), component)],
            missing: Vec::new(),
        };
        let name = id.clone();
        let formula: Formula = Arc::new(move |scope| {
            Ok(scope
                .resolve(&[name.as_str()])
                .map(|(_, exports)| exports.clone())
                .unwrap_or_default())
        });
        let received = self.evaluated(
            frame,
            format!("{id}/configuration"),
            needs,
            formula,
            Role::Shape,
        );
        let text = remotecfg::Offer::text(&self.nodes[received].value);
        if text.is_empty() {
            return;
        }
        let texts = [(id.clone(), text.into())];
        let statements = load::parse_all(&texts, &mut self.sources, &mut self.diagnostics);
        let definitions = Definitions::new(&statements, None, frame.definitions.base.clone());
        let inner = Frame::module(id, BTreeMap::new(), definitions, true);
        self.inside(block, block.span, |walk| {
            drop(walk.body(&statements, Place::Remote, inner))
        });
    }

    /// Expands the body at `opened`, unless the expansion would never end or become too large.
    /// Errors are reported at `user`.
    fn inside(&mut self, user: &Block, opened: Span, unfold: impl FnOnce(&mut Self)) {
        let message = if self.open.contains(&opened) {
            format!("{} uses itself", user.id())
        } else if self.open.len() >= DEPTH_MAX {
            format!("{} lies in more than {DEPTH_MAX} modules", user.id())
        } else if self.nodes.len() >= NODES_MAX {
            if std::mem::replace(&mut self.is_full, true) {
                return;
            }
            format!("the configuration unfolds to more than {NODES_MAX} nodes")
        } else {
            self.open.push(opened);
            unfold(self);
            self.open.pop();
            return;
        };
        self.diagnostics.error(user.header(), message);
    }
}

/// Returns true if the default of an argument depends on other arguments.
fn refers_to_argument(block: &Block) -> bool {
    references(&block.statements)
        .iter()
        .any(|reference| reference.path[0] == "argument")
}

/// Returns the value through which expressions see an argument.
fn argument(value: Value) -> Value {
    Value::object([("value", value)])
}
