//! Components of the namespace `pyroscope`: continuous profiling.
//!
//! | file | what |
//! | --- | --- |
//! | `scrape.rs` | fetches profiles from the pprof pages of programs |
//! | `receive_http.rs` | receives profiles through Pyroscope's APIs |
//! | `relabel.rs`, `enrich.rs` | change the labels of profiles |
//! | `write.rs` | sends profiles to Pyroscope |
//! | `request.rs` | a profile as a request, which is also its form in the log |
#![forbid(unsafe_code)]

pub mod enrich;
pub mod receive_http;
pub mod relabel;
mod request;
pub mod scrape;
pub mod write;

#[cfg(test)]
mod tests;
