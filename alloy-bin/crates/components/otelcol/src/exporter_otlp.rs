//! `otelcol.exporter.otlp`: stores OTLP data in one log per signal, and sends it from there over
//! gRPC.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use crate::otlp::{ClientBlock, Common, Destination, Exporter, grpc_urls, read_grpc_client};
use alloy_component::{Component, Context, ExportType, OtelConsumer, export};
use alloy_config::{Body, Decode, Value};
use alloy_delivery::{self, Dialect};
use alloy_formats::telemetry::Page;

/// The arguments of `otelcol.exporter.otlp`.
#[derive(PartialEq)]
pub struct Arguments {
    client: Client,
    timeout: Duration,
    common: Common,
}

/// The `client` block.
#[derive(PartialEq)]
struct Client(ClientBlock);

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        let arguments = Arguments {
            client: body.required_block("client"),
            timeout: body.optional("timeout", Duration::from_secs(5)),
            common: Common::read(body),
        };
        if arguments.timeout.is_zero() {
            body.error_at("timeout", "must be above zero");
        }
        arguments
    }
}

impl Decode for Client {
    fn decode(body: &mut Body<'_>) -> Self {
        read_grpc_client(body);
        let client = Client(ClientBlock::read(body));
        if !client.0.endpoint.is_empty()
            && let Err(reason) = grpc_urls(&client.0.endpoint, client.0.insecure)
        {
            body.error_at("endpoint", reason);
        }
        client
    }
}

/// The component `otelcol.exporter.otlp`.
pub struct ExporterOtlp {
    arguments: Arguments,
    exporter: Arc<Exporter>,
}

#[async_trait]
impl Component for ExporterOtlp {
    const NAME: &'static str = "otelcol.exporter.otlp";
    const EXPORTS: &'static [ExportType] = &[("input", export::otel_consumer)];
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let destination = Destination {
            client: &arguments.client.0,
            urls: grpc_urls(&arguments.client.0.endpoint, arguments.client.0.insecure)
                .map_err(anyhow::Error::msg)?,
            dialect: Dialect::OtlpGrpc,
            timeout: arguments.timeout,
            balance: None,
        };
        let exporter = Exporter::open(&arguments.common, &destination, context.id.clone(), &context.storage)?;
        let exporter = Arc::new(exporter.in_context(&context));
        context.exports.set("input", Value::from(exporter.clone() as OtelConsumer));
        Ok(ExporterOtlp { arguments, exporter })
    }

    async fn run(&self, stop: CancellationToken) {
        self.exporter.run(stop).await;
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        anyhow::ensure!(
            arguments == self.arguments,
            "other arguments need the connections and logs to be opened anew"
        );
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        self.exporter.collect(page);
    }
}
