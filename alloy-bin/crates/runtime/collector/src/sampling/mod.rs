//! Consistent probability sampling: the same trace gets the same decision everywhere.
//!
//! | file | purpose |
//! | --- | --- |
//! | `threshold.rs` | probabilities as thresholds, and the randomness that is compared with them |
//! | `trace_state.rs` | both values in the W3C trace state of a span |
//!
//! Source: <https://opentelemetry.io/docs/specs/otel/trace/tracestate-probability-sampling/>.

mod threshold;
mod trace_state;

pub use self::threshold::{Randomness, Threshold};
pub use self::trace_state::TraceState;
