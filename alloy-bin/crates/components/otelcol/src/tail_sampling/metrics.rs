//! The metrics of tail sampling. Those with a name of the OpenTelemetry Collector have its meaning.

use alloy_formats::telemetry::{Page, write_metrics};
use alloy_traces::{Outcome, TailSampler};

const OUTCOMES: [Outcome; 3] = [Outcome::Sampled, Outcome::NotSampled, Outcome::Dropped];

fn name(suffix: &str) -> String {
    format!("otelcol_processor_tail_sampling_{suffix}")
}

fn is_sampled(outcome: Outcome) -> &'static str {
    if outcome == Outcome::Sampled {
        "true"
    } else {
        "false"
    }
}

/// Writes the metrics of a sampler.
pub(super) fn collect(sampler: &TailSampler, page: &mut Page) {
    let metrics = sampler.figures();
    for outcome in OUTCOMES {
        let decision = outcome.name();
        let sampled = is_sampled(outcome);
        write_metrics! { page,
            /// Decisions.
            counter(&name("global_count_traces_sampled_total"), decision = decision, sampled = sampled) =
                metrics.decisions[outcome as usize],
        }
    }
    for (policy, metrics) in sampler.policy_figures() {
        for outcome in OUTCOMES {
            let labels = [
                ("decision", outcome.name()),
                ("policy", policy),
                ("sampled", is_sampled(outcome)),
            ];
            page.labelled(&labels, |page| {
                write_metrics! { page,
                    /// Decisions of a policy.
                    counter(&name("count_traces_sampled_total")) = metrics.decisions[outcome as usize],
                }
            });
        }
        write_metrics! { page,
            /// The time that a policy took, in microseconds.
            counter(&name("sampling_policy_execution_time_sum_total"), policy = policy) =
                metrics.time.as_micros() as u64,
        }
    }
    let (traces, bytes) = sampler.load();
    write_metrics! { page,
        /// Spans that came after the decision about their trace, and followed it.
        counter(&name("early_releases_from_cache_decision_total"), sampled = ["true", "false"]) =
            metrics.late_spans,
        /// New traces.
        counter(&name("new_trace_id_received_total")) = metrics.traces,
        /// Traces that were decided before their time, because a limit was reached.
        counter(&name("sampling_trace_dropped_too_early_total")) = metrics.early.iter().sum::<u64>(),
        /// Traces that were too large.
        counter(&name("traces_dropped_too_large_total")) = metrics.too_large,
        /// Policies that failed.
        counter(&name("sampling_policy_evaluation_error_total")) = metrics.errors,
        /// Spans of traces that were not sampled.
        counter("alloy_otelcol_processor_tail_sampling_left_out_spans_total") = metrics.left_out_spans,
        /// Traces under decision that went to another member, or came from one.
        counter("alloy_otelcol_processor_tail_sampling_moved_traces_total", way = ["sent", "received"]) =
            metrics.moved,
        /// Traces under decision.
        gauge(&name("sampling_traces_on_memory")) = traces,
        /// Size of all traces in memory.
        gauge("alloy_otelcol_processor_tail_sampling_bytes") = bytes,
    }
}
