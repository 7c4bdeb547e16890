//! Components of the namespace `prometheus`.
//!
//! | file | what |
//! | --- | --- |
//! | `discovery/` | components of the namespace `discovery` |
//! | `remote/` | components of the namespace `remote` |
#![forbid(unsafe_code)]

pub mod discovery;
pub mod echo;
pub mod enrich;
mod future_samples;
pub mod receive_http;
pub mod relabel;
pub mod remote;
pub mod remote_write;
pub mod scrape;
