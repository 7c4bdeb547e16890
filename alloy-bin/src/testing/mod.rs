//! Test environments for the agent, and properties that hold for any input.
//!
//! | file | contents |
//! | --- | --- |
//! | `alloy-testing` | endpoints that count all data, targets, log files, agents as child processes |
//! | `exposition.rs` | a second, slow parser of metrics pages, to compare the real one with |
//! | `language.rs` | properties of every text that is read as a configuration |
//! | `loki_push.rs` | properties of all pushed bytes |
//! | `otlp.rs` | properties of all bytes that are read as OTLP |
//! | `stages.rs` | properties of every line that passes through stages |
//!
//! The fuzz targets compile these files too, so the files use nothing of this crate.

pub mod exposition;
pub mod language;
pub mod loki_push;
#[cfg(feature = "otelcol")]
pub mod otlp;
#[cfg(feature = "process")]
pub mod stages;

pub use alloy_testing::*;
