//! `otelcol.processor.tail_sampling`: waits for all spans of a trace, and decides then whether it is passed on.

use std::sync::Arc;

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use crate::tail_sampling::{Settings, TraceBuffer};
use alloy_collector::{DebugMetrics, Output};
use alloy_component::{Component, Context, ExportType, export};
use alloy_config::{Body, Decode, Value};
use alloy_formats::telemetry::Page;
use alloy_ownership::{Ownership, Sharing};
use alloy_system::Flow;
use alloy_traces::Shared;

/// The arguments of `otelcol.processor.tail_sampling`.
pub struct Arguments {
    settings: Settings,
    output: Output,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        body.block::<DebugMetrics>("debug_metrics");
        Arguments {
            settings: Settings::decode(body),
            output: body.required_block("output"),
        }
    }
}

/// The component `otelcol.processor.tail_sampling`.
pub struct ProcessorTailSampling {
    trace_buffer: Arc<TraceBuffer>,
    ownership: Ownership,
    /// The way to other members, if they share the traces.
    shared: Option<Shared>,
}

#[async_trait]
impl Component for ProcessorTailSampling {
    const NAME: &'static str = "otelcol.processor.tail_sampling";
    const EXPORTS: &'static [ExportType] = &[("input", export::otel_consumer)];
    const FLOW: Flow = Flow::Converts;
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let sharing = context
            .ownership
            .sharing_by_default(arguments.settings.sharing);
        let trace_buffer = Arc::new(TraceBuffer::open(
            &context,
            arguments.settings,
            arguments.output,
        )?);
        let (input, shared) = alloy_traces::input(&context, sharing, trace_buffer.clone());
        let names = context.ownership.shared();
        let input: alloy_component::OtelConsumer =
            Arc::new(crate::tenants::Marking { names, next: input });
        context.exports.set("input", Value::from(input));
        Ok(ProcessorTailSampling {
            trace_buffer,
            ownership: context.ownership,
            shared,
        })
    }

    async fn run(&self, stop: CancellationToken) {
        self.trace_buffer.run(self.shared.as_ref(), &stop).await;
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        let is_shared = self
            .ownership
            .sharing_by_default(arguments.settings.sharing)
            == Sharing::Clustered;
        anyhow::ensure!(
            is_shared == self.shared.is_some(),
            "clustering is switched by a restart of the component"
        );
        self.trace_buffer
            .update(arguments.settings, arguments.output);
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        self.trace_buffer.collect(page);
        if let Some(shared) = &self.shared {
            shared.collect(page);
        }
    }
}
