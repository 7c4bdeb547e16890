//! Items for the agent's other crates. They are no API, and may change in any version.

pub(crate) mod announcement;
mod key_changes;
mod rollout;
pub(crate) mod survey;

pub use alloy_cluster::delivery;
pub use announcement::{Stage, Status};
pub use key_changes::KeyChanges;
pub use rollout::{Action, Rollout};
pub use survey::{KeyCount, Preview};
