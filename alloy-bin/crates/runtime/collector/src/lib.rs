//! The parts of the OpenTelemetry Collector's conventions that the components of the namespace `otelcol` share.
//!
//! | file | content |
//! | --- | --- |
//! | `output.rs` | the blocks `output` and `debug_metrics` |
//! | `ottl.rs` | statements in OTTL: their arguments, and their errors |
//! | `sampling/` | probabilities in the trace state |
//! | `span_kind.rs` | the names of span kinds |
#![forbid(unsafe_code)]

pub mod ottl;
mod output;
pub mod sampling;
mod span_kind;

pub use output::{DebugMetrics, Output};
pub use span_kind::{SPAN_KINDS, span_kind_name};
