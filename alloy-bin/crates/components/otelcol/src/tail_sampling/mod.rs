//! The arguments of `otelcol.processor.tail_sampling`, and its store of traces.
//!
//! | file | purpose |
//! | --- | --- |
//! | `policies.rs` | the blocks `policy` |
//! | `settings.rs` | the other arguments |
//! | `desk.rs` | takes spans, decides in time, and passes sampled traces on |
//! | `records.rs` | what the log has of traces under decision |
//! | `metrics.rs` | the metrics |

mod desk;
mod metrics;
mod policies;
mod records;
mod settings;

pub(crate) use desk::Desk;
pub(crate) use settings::Settings;
