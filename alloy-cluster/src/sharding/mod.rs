//! Sharding: which member owns a key in a view. This module does no I/O. `protocol.md` is part of the public page `ownership`.
//!
//! | file | content |
//! | --- | --- |
//! | `sharder.rs` | the trait `Sharder` |
//! | `key.rs` | keys made of names |
//! | `rendezvous.rs` | the default sharder |
//! | `ring.rs` | a consistent-hash ring |
//! | `assignment.rs` | the owners of all keys in a set |
//! | `owned.rs` | the keys of this member, and their changes |
//! | `bounded.rs` | assignment with a load limit |
//! | `balance/` | moves a few keys if their costs overload a member |

mod assignment;
pub(crate) mod balance;
mod bounded;
mod key;
mod owned;
pub(crate) mod rendezvous;
mod ring;
mod sharder;

pub use self::assignment::{Assignment, Move};
pub use self::key::StableKey;
pub use self::owned::{KeyChange, OwnedKeys};
pub use self::rendezvous::Rendezvous;
pub use self::ring::Ring;
pub use self::sharder::{Key, Rank, Sharder};
