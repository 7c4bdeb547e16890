//! `otelcol.receiver.zipkin`: receives spans from Zipkin's clients, and acknowledges them once the
//! consumers have accepted them.

use std::sync::Arc;

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use crate::otlp::{DebugMetrics, HttpSettings, Ingest, Output, Port};
use alloy_component::{Component, Context, ExportType};
use alloy_config::{Body, Decode};
use alloy_formats::telemetry::Page;

/// The arguments of `otelcol.receiver.zipkin`.
pub struct Arguments {
    http: Arc<HttpSettings>,
    output: Output,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        body.block::<DebugMetrics>("debug_metrics");
        Arguments { http: Arc::new(HttpSettings::of_zipkin(body)), output: body.required_block("output") }
    }
}

/// The component `otelcol.receiver.zipkin`.
pub struct ReceiverZipkin {
    http: Arc<HttpSettings>,
    port: Port,
    ingest: Arc<Ingest>,
    id: Arc<str>,
}

#[async_trait]
impl Component for ReceiverZipkin {
    const NAME: &'static str = "otelcol.receiver.zipkin";
    const EXPORTS: &'static [ExportType] = &[];
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let port = arguments.http.bind()?;
        let ingest = Arc::new(Ingest::new(arguments.output));
        Ok(ReceiverZipkin { http: arguments.http, port, ingest, id: context.id })
    }

    async fn run(&self, stop: CancellationToken) {
        tracing::info!(component_id = &*self.id, address = %self.port.address(), "listening for spans of Zipkin");
        if self.http.is_open_by_default {
            self.port.warn_of_open(&self.id);
        }
        let serving = self.http.clone().serve(&self.port, self.ingest.clone(), stop.clone());
        let draining = async {
            stop.cancelled().await;
            self.ingest.drain();
        };
        tokio::join!(serving, draining);
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        anyhow::ensure!(
            arguments.http == self.http,
            "another way to listen needs the port to be opened anew"
        );
        self.ingest.set_output(arguments.output);
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        self.ingest.collect(page);
    }
}
