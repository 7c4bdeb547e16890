//! Sharding: which member owns a key in a view. This module does no I/O.
//!
//! | file | content |
//! | --- | --- |
//! | `sharder.rs` | the trait `Sharder` |
//! | `key.rs` | keys made of names |
//! | `rendezvous.rs` | the default sharder |
//! | `ring.rs` | a consistent-hash ring |
//! | `assignment.rs` | the owners of all keys in a set |
//! | `bounded.rs` | assignment with a load limit |

pub(crate) mod assignment;
pub(crate) mod bounded;
pub(crate) mod key;
pub(crate) mod rendezvous;
pub(crate) mod ring;
pub(crate) mod sharder;
