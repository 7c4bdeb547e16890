//! Decodes arguments in tests.

use alloy_config::syntax::{Sources, ast::Statement, parse};
use alloy_config::{Decode, Scope, decode_block};

/// Decodes the body of a block. The error is shown as in the agent's log.
pub(crate) fn decode<T: Decode>(body: &str, scope: &Scope) -> Result<T, String> {
    let mut sources = Sources::default();
    let id = sources.add("test.alloy", format!("a.b \"x\" {{\n{body}\n}}\n"));
    let (file, _) = parse(&sources, id);
    let Statement::Block(block) = &file.statements[0] else {
        panic!("a block")
    };
    decode_block(block, scope).map_err(|errors| errors.render(&sources))
}
