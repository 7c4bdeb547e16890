//! `loki.enrich`: adds labels of discovered targets to the log streams that belong to them.

use std::sync::Arc;

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use alloy_component::{
    Component, Context, Enriched, Enrichment, ExportType, Fanout, LogsReceiver, export,
};
use alloy_config::{Body, Decode, Value};
use alloy_formats::telemetry::LogBatch;
use alloy_system::Flow;

/// The arguments of the block.
pub struct Arguments {
    forward_to: Vec<LogsReceiver>,
    enrichment: Enrichment,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        Arguments {
            forward_to: body.required("forward_to"),
            enrichment: Enrichment::read(body, "log"),
        }
    }
}

/// The `loki.enrich` component, with the receiver that it exports.
pub struct Enrich(Arc<Enriched<LogBatch>>);

#[async_trait]
impl Component for Enrich {
    const NAME: &'static str = "loki.enrich";
    const EXPORTS: &'static [ExportType] = &[("receiver", export::logs_receiver)];
    const FLOW: Flow = Flow::Passes;
    type Arguments = Arguments;

    fn build(
        Arguments {
            forward_to,
            enrichment,
        }: Arguments,
        context: Context,
    ) -> anyhow::Result<Self> {
        let receiver = Arc::new(Enriched::new(enrichment, Fanout::new(forward_to)));
        context
            .exports
            .set("receiver", Value::from(receiver.clone() as LogsReceiver));
        Ok(Enrich(receiver))
    }

    async fn run(&self, stop: CancellationToken) {
        stop.cancelled().await;
    }

    fn update(
        &self,
        Arguments {
            forward_to,
            enrichment,
        }: Arguments,
    ) -> anyhow::Result<()> {
        self.0.set(enrichment, Fanout::new(forward_to));
        Ok(())
    }
}
