//! [`Visitor`]: the view of a check that `alloy validate` and `alloy test` have.

use alloy_component::Registration;
use alloy_config::syntax::ast::Block;
use alloy_config::syntax::{Diagnostics, Sources};
use alloy_config::{Scope, Value};

/// A command that looks at each block of a configuration that is only checked, and may know more about it than the check.
/// The visitor gets the blocks in the order of their evaluation. The components of unused declarations are left out.
pub trait Visitor {
    /// Looks at a component without errors. Returns its exports if more is known about them than their types.
    fn component(
        &mut self,
        site: Site<'_>,
        registration: Registration,
        diagnostics: &mut Diagnostics,
    ) -> Option<Value>;

    /// Looks at a block of the agent's own settings.
    fn settings(&mut self, site: Site<'_>, diagnostics: &mut Diagnostics);

    /// Looks at an `import` block without errors, and returns the place from which the module is read instead.
    fn import(&mut self, site: Site<'_>) -> Option<Redirect>;

    /// Learns that the module of a block is not read: it is on the network, or its place is not known yet.
    fn unread(&mut self, site: Site<'_>);
}

/// A block at the place where it is used.
#[derive(Clone, Copy)]
pub struct Site<'a> {
    /// The ID, with those of the surrounding modules.
    pub id: &'a str,
    /// The block.
    pub block: &'a Block,
    /// The values of the names in the block.
    pub scope: &'a Scope,
    /// The texts that have been read so far.
    pub sources: &'a Sources,
}

/// Another place of a module.
pub struct Redirect {
    /// The file or folder.
    pub path: String,
    /// The value of `module_path` in the module, if it is not the folder of its files.
    pub module_path: Option<String>,
}
