//! Items for the agent's other crates. They are no API, and may change in any version.

pub use alloy_cluster::handovers::Activity;

pub use crate::files::log_shard::former::FormerStates;
pub use crate::files::readers::Readers;
pub use crate::inspection::survey::KeyCount;
pub use crate::lock::lock;
pub use crate::member::finished_work::FinishedWork;

pub use crate::member::key_changes::KeyChanges;
pub use crate::member::shard::{Answerer, Preview, Previewed};
pub use crate::placement::Placement;
pub use crate::rollout::announcement::{Stage, Status};
pub use crate::rollout::protocol::{Beginning, Rollout, Verdict};
