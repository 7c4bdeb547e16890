//! A configuration away from the machine on which it runs, as `alloy validate` and `alloy test` see it.
//!
//! | file | content |
//! | --- | --- |
//! | `variables.rs` | `sys.env`, for which an unset variable is unknown |
//! | `bound_block.rs` | a block with the values of its arguments, which can be replaced |
//! | `path_map.rs` | the places of files and modules in a checkout |
//! | `builder.rs` | builds single components without an agent |
//! | `validation.rs` | the checks of `alloy validate` that go beyond those of a start |

mod bound_block;
mod builder;
mod path_map;
mod validation;
mod variables;

pub(crate) use path_map::{Mapping, PathMap};
pub(crate) use validation::{Unchecked, validate};
#[cfg(feature = "pipeline_tests")]
pub(crate) use {
    bound_block::{Argument, BoundBlock},
    builder::{Builder, Built},
    variables::{stdlib, unset_variables},
};
