//! Checks a configuration without creating any component.

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::logging::Logging;
use alloy_config::syntax::ast::Statement;
use alloy_config::syntax::{Diagnostic, Diagnostics, Severity, Sources, Span};
use alloy_config::{Decode, Scope, Value, decode_block, references, stdlib};
use alloy_server::{HttpBlock, LiveDebugging, Protection};

use super::definitions::Definitions;
use super::expand::Expansion;
use super::imports::Contents;
use super::load::{self, Texts};
use super::modules::folder_of;
use crate::Visitor;
use alloy_component::Registration;

/// The result of a check.
pub struct Checkup {
    /// All source texts, including imported ones.
    pub sources: Sources,
    /// All errors and warnings.
    pub diagnostics: Diagnostics,
    /// The number of components. A component in a module counts once for each use of the module.
    pub blocks: usize,
}

impl Checkup {
    /// Returns the human-readable text of the errors, if there are any.
    pub fn result(&self) -> Result<(), String> {
        let text = |errors: Diagnostics| errors.render(&self.sources);
        self.diagnostics.clone().into_result().map_err(text)
    }

    /// Writes one line to the log if there are warnings.
    pub(super) fn tell_warnings(&self) {
        if let Some(first) = self
            .diagnostics
            .shown(&self.sources)
            .iter()
            .find(|found| found.severity == Severity::Warning)
        {
            let first = format!("{}: {}", self.sources.location(first.span), first.message);
            let all = self.diagnostics.iter().count();
            tracing::warn!(
                problem = false,
                warnings = all,
                first,
                "the configuration has warnings; `alloy validate` lists them"
            );
        }
    }
}

/// Checks a file, or the `*.alloy` files of a folder as one configuration. The check creates no
/// component and sends no request. Values that depend on the network or on running components are
/// assumed to be right.
pub fn check(path: &Path, registrations: &[Registration], hostname: &str) -> Checkup {
    check_with(path, registrations, stdlib(hostname), None)
}

/// Checks a configuration like [`check`], with this standard library, and shows its blocks to a visitor.
pub fn check_with(
    path: &Path,
    registrations: &[Registration],
    stdlib: Scope,
    visitor: Option<&mut dyn Visitor>,
) -> Checkup {
    let (stdlib, contents) = (Arc::new(stdlib), Contents::default());
    match Parsed::read(path) {
        Ok(parsed) => parsed.visit(registrations, &stdlib, &contents, visitor).0,
        Err(error) => {
            let mut sources = Sources::default();
            let source = sources.add(path.display().to_string(), "");
            let span = Span {
                source,
                start: 0,
                end: 0,
            };
            let diagnostics = Diagnostic::error(span, format!("{error:#}")).into();
            Checkup {
                sources,
                diagnostics,
                blocks: 0,
            }
        }
    }
}

/// The texts of a configuration, without its imports.
pub(super) struct Original {
    pub(super) path: PathBuf,
    pub(super) texts: Texts,
}

/// The parsed configuration, without its imports.
pub(super) struct Parsed {
    pub(super) original: Arc<Original>,
    pub(super) sources: Sources,
    pub(super) statements: Vec<Statement>,
    syntax: Diagnostics,
}

impl Parsed {
    /// Reads and parses a configuration. An error means that a file could not be read.
    pub(super) fn read(path: &Path) -> anyhow::Result<Parsed> {
        Ok(Parsed::new(Arc::new(Original {
            path: path.to_owned(),
            texts: load::read(path)?,
        })))
    }

    pub(super) fn new(original: Arc<Original>) -> Parsed {
        let (mut sources, mut syntax) = (Sources::default(), Diagnostics::default());
        let statements = super::foreign::parse(&original, &mut sources, &mut syntax);
        Parsed {
            original,
            sources,
            statements,
            syntax,
        }
    }

    /// Returns the value of `module_path`.
    pub(super) fn module_path(&self) -> String {
        let path = &self.original.path;
        if path.is_dir() {
            path.display().to_string()
        } else {
            folder_of(path)
        }
    }

    /// Checks everything. Also returns the imported contents, so that the components are later
    /// created from exactly these.
    pub(super) fn check(
        &self,
        registrations: &[Registration],
        stdlib: &Arc<Scope>,
        contents: &Contents,
    ) -> (Checkup, Contents) {
        self.visit(registrations, stdlib, contents, None)
    }

    fn visit(
        &self,
        registrations: &[Registration],
        stdlib: &Arc<Scope>,
        contents: &Contents,
        visitor: Option<&mut dyn Visitor>,
    ) -> (Checkup, Contents) {
        let sources = self.sources.clone();
        if self.syntax.has_errors() {
            // The parser has skipped some statements, so every reference to them would cause
            // another error.
            return (
                Checkup {
                    sources,
                    diagnostics: self.syntax.clone(),
                    blocks: 0,
                },
                contents.without_files(),
            );
        }
        let mut walk = Expansion::new(
            registrations,
            stdlib,
            contents.without_files(),
            sources,
            None,
        );
        walk.visitor = visitor.map(|visitor| visitor as &mut dyn Visitor);
        walk.root(&self.statements, &self.module_path());
        let mut all = walk.diagnostics;
        // A conversion may have warnings.
        all.extend(self.syntax.clone());
        let mut known = HashSet::new();
        for module in walk.faulty {
            // A module that another unused one uses has the same error.
            if !walk.used.contains(&module.declared) && known.insert(module.warning.span) {
                all.push(module.warning);
            }
        }
        all.extend(
            self.settings::<Logging>("logging", stdlib)
                .err()
                .unwrap_or_default(),
        );
        all.extend(
            self.settings::<HttpBlock>("http", stdlib)
                .err()
                .unwrap_or_default(),
        );
        all.extend(
            self.settings::<LiveDebugging>("livedebugging", stdlib)
                .err()
                .unwrap_or_default(),
        );
        // A module that is used twice reports its errors twice, so remove duplicates.
        let mut diagnostics = Diagnostics::default();
        let mut seen = HashSet::new();
        for diagnostic in all {
            if seen.insert((diagnostic.span, diagnostic.message.clone())) {
                diagnostics.push(diagnostic);
            }
        }
        (
            Checkup {
                sources: walk.sources,
                diagnostics,
                blocks: walk.blocks,
            },
            walk.contents,
        )
    }

    /// Decodes a block of settings, or returns the defaults if there is none.
    pub(super) fn settings<T: Decode + Default>(
        &self,
        name: &str,
        stdlib: &Arc<Scope>,
    ) -> Result<T, Diagnostics> {
        let mut blocks = self.statements.iter().filter_map(Statement::as_block);
        let Some(block) = blocks.find(|block| block.full_name() == name) else {
            return Ok(T::default());
        };
        let base = Definitions::base(stdlib, &self.module_path());
        let mut scope = Scope::inside(base.clone());
        let mut diagnostics = Diagnostics::default();
        // The receivers of the log's lines get them when they are there.
        let is_receivers = |statement: &&Statement| {
            name == "logging"
                && statement
                    .as_attribute()
                    .is_some_and(|given| given.name.text == "write_to")
        };
        for receiver in block.statements.iter().filter(is_receivers) {
            for reference in references(std::slice::from_ref(receiver)) {
                scope.set(reference.path.join("."), Value::ANYTHING);
            }
        }
        let rest: Vec<Statement> = block
            .statements
            .iter()
            .filter(|one| !is_receivers(one))
            .cloned()
            .collect();
        for reference in references(&rest) {
            if base.resolve(&[&reference.path[0]]).is_none() {
                let path = reference.path.join(".");
                let message = format!("block {name:?} cannot refer to {path:?}");
                let hint = "this block is evaluated before any component exists; use a constant or sys.env";
                diagnostics.push(
                    Diagnostic::error(reference.span, message).with_hint(Some(hint.to_owned())),
                );
                scope.set(path, Value::ANYTHING);
            }
        }
        match decode_block(block, &scope) {
            Ok(settings) if diagnostics.is_empty() => Ok(settings),
            decoded => {
                diagnostics.extend(decoded.err().unwrap_or_default());
                Err(diagnostics)
            }
        }
    }

    /// Decodes all settings of the agent itself, and reads the files that they name.
    pub(super) fn agent_settings(&self, stdlib: &Arc<Scope>) -> Result<Settings, String> {
        let text = |diagnostics: Diagnostics| diagnostics.render(&self.sources);
        let logging = self.settings("logging", stdlib).map_err(text)?;
        let http = self.settings("http", stdlib).map_err(text)?;
        let http = Protection::new(http).map_err(|error| format!("{error:#}"))?;
        let live_debugging = self.settings("livedebugging", stdlib).map_err(text)?;
        Ok(Settings {
            logging,
            http,
            live_debugging,
        })
    }
}

/// The settings of the agent itself.
pub struct Settings {
    /// The `logging` block.
    pub logging: Logging,
    /// The `http` block.
    pub http: Protection,
    /// The `livedebugging` block.
    pub live_debugging: LiveDebugging,
}
