//! Traces as a whole: which member of the cluster owns a trace, and whether it is sampled.
//!
//! | file | purpose |
//! | --- | --- |
//! | `trace_id.rs` | the ID of a trace, which is also its key in the cluster |
//! | `sharing.rs` | sends spans to the owners of their traces |
//! | `repeats.rs` | recognizes spans that come a second time |
//! | `moving.rs` | the format in which traces under decision move between members |
//! | `policy.rs`, `attribute.rs`, `limit.rs` | the policies of tail sampling |
//! | `recent.rs` | the decisions of the last traces, for spans that come later |
//! | `sampler.rs` | traces under decision: memory, deadlines and decisions, without I/O |
//! | `sampler/hand_over.rs`, `sampler/replay.rs` | traces from and to other members; traces from the log |
//! | `sampler/absent.rs` | traces that wait for a member that has failed |
//! | `kept.rs` | the format in which the log knows decided traces |
//! | `metrics.rs` | limits, decisions and counters |
//!
//! Invariant: this crate knows no component and reads no configuration.
#![forbid(unsafe_code)]

mod attribute;
mod kept;
mod limit;
mod metrics;
mod moving;
mod policy;
mod recent;
mod repeats;
mod sampler;
mod sharing;
mod trace_id;

pub use attribute::{Attribute, Wanted};
pub use kept::{Kept, MARK_BYTES, Record, marks_of};
pub use limit::{Composite, Limit, Part};
pub use metrics::{Limits, Outcome, PolicyMetrics, SamplerMetrics};
pub use moving::{Entry, Moving, State, read_moved};
pub use policy::{Policy, Rule, Trace, trace_id_threshold};
pub use sampler::{LaterMarks, TailSampler, WasOwner};
pub use sharing::{Owner, Shared, input};
pub use trace_id::TraceId;
