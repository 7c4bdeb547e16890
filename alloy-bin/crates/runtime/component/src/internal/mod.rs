//! Items for the agent's other crates. They are no API, and may change in any version.
//!
//! | file | content |
//! | --- | --- |
//! | `target_list.rs` | a list of targets as an argument or an export |
//! | `derived.rs` | a result for each target of a list, computed only for those that are new |
//! | `packed_target.rs` | the targets of files and other polled lists, in little memory |
//! | `pairs.rs` | functions for the borrowed labels of a target |
//! | `series_path.rs` | the rules between a receiver of metrics and an endpoint |
//! | `long_work.rs` | computations that must not delay other tasks |

mod derived;
mod long_work;
mod packed_target;
mod pairs;
mod series_path;
mod target_list;

pub use crate::files::folder_watches::{FolderHints, FolderWatches};
pub use crate::files::globs::{file_target, file_value};
pub use crate::files::matches::{Matches, Scope};
pub use crate::files::notices::{note_no_instance, note_no_watch};
pub use alloy_config::internal::{Pairs, Texts};
pub use derived::Derived;
pub use long_work::{long_work, release_cache_after_long_work};
pub use packed_target::replace_targets;
pub use pairs::{label, read_label_set};
pub use series_path::SeriesPath;
pub use target_list::TargetList;
