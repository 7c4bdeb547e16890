//! The settings of an endpoint, from the configuration's blocks to plain structs.
//!
//! | file | content |
//! | --- | --- |
//! | `options.rs`, `policy.rs` | everything that a component configures |
//! | `flush_limit.rs` | how long an outbox continues to send after it is told to stop |
//! | `block.rs` | the `endpoint` and `wal` blocks of the configuration |

pub(crate) mod block;
pub(crate) mod flush_limit;
pub(crate) mod options;
pub(crate) mod policy;
