//! `otelcol.exporter.loadbalancing`: distributes traces and logs over several endpoints, so that what belongs together
//! goes to the same one.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use crate::balancing::{OfSignal, Resolver, Routing, SLOTS, Slots};
use crate::otlp::{
    Balance, ClientBlock, Common, DebugMetrics, Destination, Exporter, grpc_urls, read_grpc_client,
};
use alloy_component::{Component, ConsumeError, Consumer, Context, ExportType, OtelConsumer, export};
use alloy_config::{Body, Decode, Value};
use alloy_delivery::{Backends, Dialect};
use alloy_formats::telemetry::{OtlpBatch, Page, Signal};

/// The arguments of `otelcol.exporter.loadbalancing`.
#[derive(PartialEq)]
pub struct Arguments {
    protocol: Otlp,
    resolver: Resolver,
    routing: Routing,
}

/// The block `otlp`.
#[derive(PartialEq)]
struct Otlp {
    client: ClientBlock,
    timeout: Duration,
    common: Common,
}

/// The block `protocol`.
struct Protocol(Otlp);

/// The block `client`.
struct Client(ClientBlock);

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        body.block::<DebugMetrics>("debug_metrics");
        let Protocol(protocol) = body.required_block("protocol");
        Arguments {
            protocol,
            resolver: body.required_block("resolver"),
            routing: body.optional("routing_key", Routing::TraceId),
        }
    }
}

impl Decode for Protocol {
    fn decode(body: &mut Body<'_>) -> Self {
        Protocol(body.required_block("otlp"))
    }
}

impl Decode for Otlp {
    fn decode(body: &mut Body<'_>) -> Self {
        let Client(client) = body.required_block("client");
        let timeout = body.optional("timeout", Duration::from_secs(5));
        if timeout.is_zero() {
            body.error_at("timeout", "must be above zero");
        }
        Otlp { client, timeout, common: Common::named(body, "queue", "retry") }
    }
}

impl Decode for Client {
    fn decode(body: &mut Body<'_>) -> Self {
        read_grpc_client(body);
        Client(ClientBlock::without_endpoint(body))
    }
}

/// The component `otelcol.exporter.loadbalancing`.
pub struct ExporterLoadbalancing {
    arguments: Arguments,
    id: Arc<str>,
    slots: Arc<Slots>,
    exporter: Arc<Exporter>,
}

/// Takes traces and logs. Data points have no trace, and Alloy does not distribute them either.
struct Input(Arc<Exporter>);

#[async_trait]
impl Component for ExporterLoadbalancing {
    const NAME: &'static str = "otelcol.exporter.loadbalancing";
    const EXPORTS: &'static [ExportType] = &[("input", export::otel_consumer)];
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let Otlp { client, timeout, common } = &arguments.protocol;
        let slots = Arc::new(Slots::default());
        let backends = |signal| Arc::new(OfSignal { slots: slots.clone(), signal }) as Arc<dyn Backends>;
        let destination = Destination {
            client,
            // For labels. Requests go to the endpoints of the slots.
            urls: grpc_urls("backends", client.insecure).map_err(anyhow::Error::msg)?,
            dialect: Dialect::OtlpGrpc,
            timeout: *timeout,
            balance: Some(Balance {
                backends: Signal::ALL.map(backends),
                lanes: SLOTS,
                split: arguments.routing.split(),
            }),
        };
        let exporter = Exporter::open(common, &destination, context.id.clone(), &context.storage)?;
        let exporter = Arc::new(exporter.in_context(&context));
        context.exports.set("input", Value::from(Arc::new(Input(exporter.clone())) as OtelConsumer));
        Ok(ExporterLoadbalancing { arguments, id: context.id, slots, exporter })
    }

    async fn run(&self, stop: CancellationToken) {
        let set = |found: Vec<String>| {
            let insecure = self.arguments.protocol.client.insecure;
            let with_urls = |name: String| match grpc_urls(&name, insecure) {
                Ok(urls) => Some((name, urls)),
                Err(error) => {
                    tracing::warn!(
                        component_id = &*self.id,
                        endpoint = name,
                        error,
                        "an endpoint is left out"
                    );
                    None
                }
            };
            if self.slots.set(found.into_iter().filter_map(with_urls).collect()) {
                let endpoints = self.slots.names();
                tracing::info!(component_id = &*self.id, ?endpoints, "the endpoints have changed");
            }
        };
        tokio::select! {
            () = self.exporter.run(stop) => {}
            () = self.arguments.resolver.follow(&self.id, set) => {}
        }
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
        let help = "Endpoints that share the data.";
        page.gauge("otelcol_loadbalancer_num_backends", help, &[], self.slots.names().len() as f64);
    }
}

#[async_trait]
impl Consumer<OtlpBatch> for Input {
    async fn consume(&self, batch: &OtlpBatch) -> Result<(), ConsumeError> {
        if batch.signal == Signal::Metrics {
            let reason = "otelcol.exporter.loadbalancing takes traces and logs";
            batch.dropped.note(batch.items.into(), reason);
            return Ok(());
        }
        self.0.consume(batch).await
    }

    async fn durable(&self) {
        self.0.durable().await;
    }

    async fn flush(&self) {
        self.0.flush().await;
    }
}
