//! Globs with the files that match them, and notifications about changed files.

mod globs;
mod name_glob;
mod notices;
mod path_text;
mod paths;

pub use globs::{Glob, find, find_changed};
pub use notices::FolderNotices;
pub use path_text::{path_to_text, text_to_path};
pub use paths::{Pattern, PatternError};
