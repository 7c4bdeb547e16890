//! Globs with the files that match them, and notifications about changed files.
//!
//! | file | content |
//! | --- | --- |
//! | `matches.rs` | the files of a list of globs that changes |
//! | `globs.rs` | targets whose path is a glob, and those of their files |
//! | `paths.rs`, `name_glob.rs` | the glob of a path with its search, and that of one name |
//! | `listing.rs`, `name_index.rs` | the folders of one search, and the names in them that a glob can match |
//! | `path_text.rs` | paths as text |
//! | `folder_watches.rs` | hints that the folders of globs have new files |
//! | `notices.rs` | notifications of the kernel about single files |

pub(crate) mod folder_watches;
pub(crate) mod globs;
mod listing;
pub(crate) mod matches;
mod name_glob;
mod name_index;
pub(crate) mod notices;
mod path_text;
mod paths;

pub use folder_watches::{FolderHints, FolderWatches};
pub use globs::{Glob, file_target, file_value, find, find_changed};
pub use matches::{Matches, Scope};
pub use notices::{FolderNotices, note_no_instance, note_no_watch};
pub use path_text::{path_to_text, text_to_path};
pub use paths::{Pattern, PatternError};

#[cfg(test)]
mod tests;
