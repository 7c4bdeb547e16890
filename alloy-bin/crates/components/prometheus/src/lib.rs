//! Components of the namespace `prometheus`.
//!
//! | file | what |
//! | --- | --- |
//! | `scraper.rs` | scrapes a component's share of the targets, each with its own settings |
//! | `scraping/` | one target: its slots, the GET request, and the samples of its page |
//! | `discovery/` | components of the namespace `discovery` |
//! | `remote/` | components of the namespace `remote` |
#![forbid(unsafe_code)]

pub mod discovery;
pub mod echo;
pub mod enrich;
pub mod receive_http;
pub mod relabel;
pub mod remote;
pub mod remote_write;
pub mod scrape;

pub mod scraper;
pub mod scraping;
