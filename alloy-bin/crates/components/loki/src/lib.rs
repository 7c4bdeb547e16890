//! Components that read and write logs.
//!
//! | module | content |
//! | --- | --- |
//! | `followed_files` | the files of one component |
//! | `tailing` | one file: what to read next, and its position |
//! | `local` | the components of the namespace `local` |
#![forbid(unsafe_code)]

pub mod echo;
pub mod enrich;
pub mod followed_files;
pub mod local;
pub mod relabel;
pub mod source_api;
pub mod source_file;
pub mod source_journal;
pub mod tailing;
pub mod write;
