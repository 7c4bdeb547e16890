//! The limits of tail sampling, its decisions, and their counters.

use std::time::Duration;

/// The limits of a [`TailSampler`].
#[derive(Debug, Clone, PartialEq)]
pub struct Limits {
    /// The time between the first span of a trace and the decision.
    pub wait: Duration,
    /// The time between the first span without a parent and the decision, if it is shorter.
    pub wait_after_root: Option<Duration>,
    /// The largest number of traces under decision.
    pub traces_max: usize,
    /// The largest size of all traces in memory, in bytes.
    pub bytes_max: usize,
    /// The largest size of a trace, in bytes. A larger one is not sampled.
    pub trace_bytes_max: Option<usize>,
    /// True if the first policy that holds is enough.
    pub takes_first: bool,
    /// The number of sampled traces that are remembered for spans that come later.
    pub sampled_max: usize,
    /// The number of other traces that are remembered.
    pub not_sampled_max: usize,
}

/// A decision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// The trace is sampled.
    Sampled,
    /// No policy wants the trace.
    NotSampled,
    /// A policy drops the trace.
    Dropped,
}

impl Outcome {
    /// Returns the name in labels.
    pub fn name(self) -> &'static str {
        match self {
            Outcome::Sampled => "sampled",
            Outcome::NotSampled => "not_sampled",
            Outcome::Dropped => "dropped",
        }
    }
}

/// Counters since the start.
#[derive(Debug, Clone, Default)]
pub struct SamplerMetrics {
    /// New traces.
    pub traces: u64,
    /// Decisions, by outcome.
    pub decisions: [u64; 3],
    /// Spans of traces that were not sampled.
    pub left_out_spans: u64,
    /// Spans that came after the decision: of sampled traces, and of others.
    pub late_spans: [u64; 2],
    /// Decisions that were made too early because there were too many traces, or too many bytes.
    pub early: [u64; 2],
    /// Traces that were too large.
    pub too_large: u64,
    /// Policies that failed.
    pub errors: u64,
    /// Traces that went to other members, and came from them.
    pub moved: [u64; 2],
}

/// The counters of a policy.
#[derive(Debug, Clone, Default)]
pub struct PolicyMetrics {
    /// Decisions, by outcome.
    pub decisions: [u64; 3],
    /// The time that the policy took.
    pub time: Duration,
}
