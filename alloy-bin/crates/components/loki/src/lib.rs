//! Components that read and write logs. The module `local` has those of the namespace `local`.
#![forbid(unsafe_code)]

pub mod echo;
pub mod enrich;
pub mod local;
pub mod relabel;
pub mod source_api;
pub mod source_file;
pub mod source_journal;
pub mod write;
