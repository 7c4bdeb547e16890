//! Finds custom components by their names: the definitions of `declare` blocks, and the namespaces
//! of `import` blocks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use alloy_config::syntax::ast::{Block, Ident, Statement};
use alloy_config::{Scope, Value};

/// The definitions of one body and of the bodies around it.
pub(super) struct Definitions {
    own: BTreeMap<String, Definition>,
    outer: Option<Arc<Definitions>>,
    /// The names that every expression of the body can use: the standard library and `module_path`.
    pub(super) base: Arc<Scope>,
}

enum Definition {
    Declared(Arc<Block>),
    /// A module, set when the import has been read. It is `None` if the content is not known yet.
    Import(OnceLock<Option<Arc<Definitions>>>),
}

/// The result of the search for a custom component.
pub(super) enum Lookup {
    /// A `declare` block, and the definitions that its body can use.
    Declared(Arc<Block>, Arc<Definitions>),
    /// The component is in a module that is not known yet.
    Unknown,
    /// The component is not in the module, which declares these names.
    Missing(Vec<String>),
}

impl Definitions {
    /// Collects the definitions in `statements`. If two have the same name, the first one is used;
    /// the plan of the body reports the error.
    pub(super) fn new(
        statements: &[Statement],
        outer: Option<Arc<Definitions>>,
        base: Arc<Scope>,
    ) -> Arc<Self> {
        let mut own = BTreeMap::new();
        for block in statements.iter().filter_map(Statement::as_block) {
            let Some(label) = &block.label else { continue };
            let definition = match block.full_name().as_str() {
                "declare" => Definition::Declared(Arc::new(block.clone())),
                name if name.starts_with("import.") => Definition::Import(OnceLock::new()),
                _ => continue,
            };
            own.entry(label.text.clone()).or_insert(definition);
        }
        Arc::new(Definitions { own, outer, base })
    }

    /// Collects the definitions of a nested body.
    pub(super) fn inside(outer: &Arc<Self>, statements: &[Statement]) -> Arc<Self> {
        Definitions::new(statements, Some(outer.clone()), outer.base.clone())
    }

    /// Creates a scope in which `module_path` is the folder of the module's files.
    pub(super) fn base(stdlib: &Arc<Scope>, module_path: &str) -> Arc<Scope> {
        let mut scope = Scope::inside(stdlib.clone());
        scope.set("module_path", Value::from(module_path));
        Arc::new(scope)
    }

    /// Returns true if this is the name of a custom component, whether its definition is known or
    /// not.
    pub(super) fn is_custom(&self, name: &[Ident]) -> bool {
        match self.definition(&name[0].text) {
            Some(Definition::Declared(_)) => name.len() == 1,
            Some(Definition::Import(_)) => name.len() == 2,
            None => false,
        }
    }

    /// Finds a custom component.
    pub(super) fn find(self: &Arc<Self>, name: &[Ident]) -> Lookup {
        let first = &name[0].text;
        match (self.own.get(first), &self.outer) {
            (Some(Definition::Declared(block)), _) => Lookup::Declared(block.clone(), self.clone()),
            (Some(Definition::Import(module)), _) => match module.get() {
                Some(Some(module)) => match module.own.get(&name[1].text) {
                    Some(Definition::Declared(block)) => {
                        Lookup::Declared(block.clone(), module.clone())
                    }
                    _ => Lookup::Missing(
                        module
                            .declared()
                            .map(|name| format!("{first}.{name}"))
                            .collect(),
                    ),
                },
                _ => Lookup::Unknown,
            },
            (None, Some(outer)) => outer.find(name),
            (None, None) => Lookup::Missing(Vec::new()),
        }
    }

    /// Stores the result of an import of this body; `None` if it cannot be read yet.
    pub(super) fn imported(&self, label: &str, module: Option<Arc<Definitions>>) {
        if let Some(Definition::Import(place)) = self.own.get(label) {
            // A second import with the same label is an error that has already been reported.
            let _ = place.set(module);
        }
    }

    /// Returns the names of custom components, for suggestions.
    pub(super) fn declared(&self) -> impl Iterator<Item = &str> {
        let declared = self
            .own
            .iter()
            .filter(|(_, definition)| matches!(definition, Definition::Declared(_)));
        declared.map(|(name, _)| name.as_str())
    }

    /// Returns the labels of this body's imports that the block uses, directly or through other
    /// declarations.
    pub(super) fn imports_used(&self, block: &Block) -> BTreeSet<&str> {
        let (mut found, mut seen) = (BTreeSet::new(), BTreeSet::new());
        self.visit(block, &mut found, &mut seen);
        found
    }

    fn visit<'a>(
        &'a self,
        block: &Block,
        found: &mut BTreeSet<&'a str>,
        seen: &mut BTreeSet<&'a str>,
    ) {
        match self.own.get_key_value(&block.name[0].text) {
            Some((label, Definition::Import(_))) => drop(found.insert(label)),
            Some((name, Definition::Declared(declared))) if seen.insert(name) => {
                declared
                    .blocks()
                    .for_each(|inner| self.visit(inner, found, seen));
            }
            _ => {}
        }
        block
            .blocks()
            .for_each(|inner| self.visit(inner, found, seen));
    }

    fn definition(&self, name: &str) -> Option<&Definition> {
        self.own
            .get(name)
            .or_else(|| self.outer.as_ref()?.definition(name))
    }
}
