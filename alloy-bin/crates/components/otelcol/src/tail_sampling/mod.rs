//! The arguments of `otelcol.processor.tail_sampling`, and its store of traces.
//!
//! | file | purpose |
//! | --- | --- |
//! | `policies.rs` | the blocks `policy` |
//! | `settings.rs` | the other arguments |
//! | `trace_buffer.rs` | takes spans, decides in time, and passes sampled traces on |
//! | `records.rs` | what the log has of traces under decision |
//! | `replay.rs` | reads the log after a restart |
//! | `metrics.rs` | the metrics |

mod metrics;
mod policies;
mod records;
mod replay;
mod settings;
mod trace_buffer;

pub(crate) use settings::Settings;
pub(crate) use trace_buffer::TraceBuffer;
