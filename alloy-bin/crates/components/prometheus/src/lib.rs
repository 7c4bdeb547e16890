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

// Released paths of items that another crate defines.
pub use alloy_scraping as scraping;
pub use alloy_scraping::scraper;
