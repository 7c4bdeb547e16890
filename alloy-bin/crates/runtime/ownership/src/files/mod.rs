//! Shared files: one member reads each, and the next one goes on at its position.
//!
//! | file | content |
//! | --- | --- |
//! | `periods.rs` | connects readers and logs with the protocol in `intents.rs` |
//! | `log_shard.rs` | positions that survive a restart of all members, new labels, and a new name of the component |
//! | `readers.rs` | the questions of one member's readers to those of the others |

pub(crate) mod log_shard;
pub(crate) mod periods;
pub(crate) mod readers;
