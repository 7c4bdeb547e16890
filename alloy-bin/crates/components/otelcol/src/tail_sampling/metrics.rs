//! The metrics of tail sampling. Those with a name of the OpenTelemetry Collector have its meaning.

use alloy_formats::telemetry::Page;
use alloy_traces::{Outcome, TailSampler};

const OUTCOMES: [Outcome; 3] = [Outcome::Sampled, Outcome::NotSampled, Outcome::Dropped];

fn is_sampled(outcome: Outcome) -> &'static str {
    if outcome == Outcome::Sampled { "true" } else { "false" }
}

/// Writes the metrics of a sampler.
pub(super) fn collect(sampler: &TailSampler, page: &mut Page) {
    let name = |name: &str| format!("otelcol_processor_tail_sampling_{name}");
    let figures = sampler.figures();
    for outcome in OUTCOMES {
        let labels = [("decision", outcome.name()), ("sampled", is_sampled(outcome))];
        let decisions = figures.decisions[outcome as usize];
        page.counter(&name("global_count_traces_sampled_total"), "Decisions.", &labels, decisions);
    }
    for (policy, figures) in sampler.policy_figures() {
        for outcome in OUTCOMES {
            let labels = [("decision", outcome.name()), ("policy", policy), ("sampled", is_sampled(outcome))];
            let decisions = figures.decisions[outcome as usize];
            page.counter(&name("count_traces_sampled_total"), "Decisions of a policy.", &labels, decisions);
        }
        let help = "The time that a policy took, in microseconds.";
        let time_us = figures.time.as_micros() as u64;
        page.counter(&name("sampling_policy_execution_time_sum_total"), help, &[("policy", policy)], time_us);
    }
    for (index, sampled) in ["true", "false"].into_iter().enumerate() {
        let help = "Spans that came after the decision about their trace, and followed it.";
        let late = figures.late_spans[index];
        page.counter(&name("early_releases_from_cache_decision_total"), help, &[("sampled", sampled)], late);
    }
    for (name, help, value) in [
        (name("new_trace_id_received_total"), "New traces.", figures.traces),
        (
            name("sampling_trace_dropped_too_early_total"),
            "Traces that were decided before their time, because a limit was reached.",
            figures.early.iter().sum(),
        ),
        (name("traces_dropped_too_large_total"), "Traces that were too large.", figures.too_large),
        (name("sampling_policy_evaluation_error_total"), "Policies that failed.", figures.errors),
        (
            "alloy_otelcol_processor_tail_sampling_left_out_spans_total".to_owned(),
            "Spans of traces that were not sampled.",
            figures.left_out_spans,
        ),
    ] {
        page.counter(&name, help, &[], value);
    }
    for (index, way) in ["sent", "received"].into_iter().enumerate() {
        let help = "Traces under decision that went to another member, or came from one.";
        let moved = figures.moved[index];
        page.counter(
            "alloy_otelcol_processor_tail_sampling_moved_traces_total",
            help,
            &[("way", way)],
            moved,
        );
    }
    let (traces, bytes) = sampler.load();
    let help = "Traces under decision.";
    page.gauge(&name("sampling_traces_on_memory"), help, &[], traces as f64);
    let help = "Size of all traces in memory.";
    page.gauge("alloy_otelcol_processor_tail_sampling_bytes", help, &[], bytes as f64);
}
