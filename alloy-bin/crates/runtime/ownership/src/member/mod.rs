//! This agent as a member, and the shards of its components.
//!
//! | file | content |
//! | --- | --- |
//! | `local.rs`, `questions.rs` | the member's name, phase and view, and its messages and questions to others |
//! | `flags.rs`, `keys.rs`, `last_view.rs` | the cluster's flags, its keys for encryption, and the members from before a restart |
//! | `readiness.rs`, `admission.rs`, `alone.rs` | the waits before it takes its share: for its discovery, for enough members, and for any member |
//! | `liveness.rs` | tells a busy agent from a stuck one |
//! | `leaving.rs` | the deadline of a member that leaves, and the data that it leaves behind |
//! | `shards.rs`, `shard.rs`, `key_changes.rs` | the keys of each component, with those to start and to stop |
//! | `changed_shards.rs` | the shards at which the driver has to look |
//! | `sharing.rs`, `zone_labels.rs` | whether members divide these keys, and the labels that name the zone of a target |
//! | `notes.rs`, `load.rs`, `finished_work.rs` | the last activity and the cost of each key |
//! | `history.rs`, `deaths.rs` | the latest changes in the cluster, and the members that have died |

pub(crate) mod admission;
pub(crate) mod alone;
pub(crate) mod changed_shards;
pub(crate) mod deaths;
pub(crate) mod finished_work;
pub(crate) mod flags;

pub(crate) mod history;
pub(crate) mod key_changes;
pub(crate) mod keys;
pub(crate) mod last_view;
pub(crate) mod leaving;
pub(crate) mod liveness;
pub(crate) mod load;
pub(crate) mod local;
pub(crate) mod notes;
pub(crate) mod questions;
pub(crate) mod readiness;
pub(crate) mod shard;
pub(crate) mod shards;
pub(crate) mod sharing;
pub(crate) mod zone_labels;
