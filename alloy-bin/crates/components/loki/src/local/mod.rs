//! Components of the namespace `local`.

pub mod file;
pub mod file_match;
