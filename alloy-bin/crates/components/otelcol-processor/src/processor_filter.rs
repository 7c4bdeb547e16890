//! `otelcol.processor.filter`: leaves out telemetry for which a condition in OTTL holds.

use crate::ottl::{ComponentWork, OttlProcessor, Work};
use alloy_collector::ottl::{read_context, report};
use alloy_config::Body;
use alloy_formats::telemetry::{OtlpBatch, Page, Signal, write_metrics};
use alloy_ottl::{Conditions, Context, ErrorMode, Fault, Report, filter};

/// The component `otelcol.processor.filter`.
pub type ProcessorFilter = OttlProcessor<Filter>;

/// The conditions of each signal.
#[derive(Default)]
pub struct Filter([Vec<Conditions>; 3]);

/// The signals with the names of their blocks: that with conditions, the older one, and its lists, each
/// with its context.
type Names = (
    Signal,
    &'static str,
    &'static str,
    &'static [(&'static str, Context)],
);
const SIGNALS: [Names; 3] = [
    (
        Signal::Traces,
        "trace_conditions",
        "traces",
        &[("span", Context::Span), ("spanevent", Context::SpanEvent)],
    ),
    (
        Signal::Metrics,
        "metric_conditions",
        "metrics",
        &[
            ("metric", Context::Metric),
            ("datapoint", Context::DataPoint),
        ],
    ),
    (
        Signal::Logs,
        "log_conditions",
        "logs",
        &[("log_record", Context::Log)],
    ),
];

impl ComponentWork for Filter {
    const NAME: &'static str = "otelcol.processor.filter";

    fn decode(body: &mut Body<'_>, mode: ErrorMode) -> Self {
        let mut groups = Filter::default();
        let (mut has_new, mut has_old) = (false, false);
        for (signal, new, old, lists) in SIGNALS {
            let conditions = body.blocks_of(&[new], |_, body| {
                let context = read_context(body, signal);
                read_list(body, signal, "conditions", context, mode, true)
            });
            has_new |= !conditions.is_empty();
            let older = body.block_or_empty(old, |body| {
                has_old |= lists.iter().any(|(name, _)| body.has(name));
                let list = |(name, context): &(&str, _)| {
                    read_list(body, signal, name, Some(*context), mode, false)
                };
                lists.iter().flat_map(list).collect::<Vec<_>>()
            });
            groups.0[signal as usize] = conditions.into_iter().flatten().chain(older).collect();
        }
        if has_new && has_old {
            body.error(
                "blocks such as trace_conditions cannot be used together with traces, metrics and logs",
            );
        }
        groups
    }

    fn collect(left_out: impl Fn(Signal) -> u64, page: &mut Page) {
        write_metrics! { page,
            /// Items that a condition has left out.
            counter("otelcol_processor_filter_spans_filtered_total") = left_out(Signal::Traces),
            /// Items that a condition has left out.
            counter("otelcol_processor_filter_datapoints_filtered_total") = left_out(Signal::Metrics),
            /// Items that a condition has left out.
            counter("otelcol_processor_filter_logs_filtered_total") = left_out(Signal::Logs),
        }
    }
}

fn read_list(
    body: &mut Body<'_>,
    signal: Signal,
    name: &str,
    context: Option<Context>,
    mode: ErrorMode,
    is_required: bool,
) -> Vec<Conditions> {
    let conditions: Vec<String> = if is_required {
        body.required(name)
    } else {
        body.optional(name, Vec::new())
    };
    if context.is_some_and(|context| !Context::of(signal).contains(&context)) {
        return Vec::new();
    }
    Conditions::compile(signal, context, &conditions, mode).unwrap_or_else(|refused| {
        report(body, [name; 2], refused);
        Vec::new()
    })
}

impl Work for Filter {
    fn process(&self, batch: &OtlpBatch, report: &mut Report<'_>) -> Result<OtlpBatch, Fault> {
        filter(batch, &self.0[batch.signal as usize], report)
    }
}
