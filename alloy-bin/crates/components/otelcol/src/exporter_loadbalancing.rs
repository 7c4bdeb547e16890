//! `otelcol.exporter.loadbalancing`: distributes traces and logs over several endpoints, so that what belongs together
//! goes to the same one.

use std::sync::Arc;
use std::time::Duration;

use crate::balancing::{OfSignal, Resolver, Routing, SLOTS, Slots};
use crate::losses::WRONG_SIGNAL;
use crate::otlp::{Balance, ClientBlock, Common, Destination, Exporter, grpc_urls};
use alloy_collector::DebugMetrics;
use alloy_component::{ConsumeError, Context, ExportType, discard_otlp};
use alloy_config::{Body, Decode, ignore_with_warning};
use alloy_delivery::{Backends, Dialect, Group, Sink, SinkArguments, SinkComponent};
use alloy_formats::telemetry::{OtlpBatch, Page, Signal, write_metrics};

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
        let why =
            "data waits in the WAL, and `protocol` > `otlp` has the settings for its requests";
        let outer = ["sending_queue", "retry_on_failure", "timeout"];
        ignore_with_warning(body, &outer.map(|name| (name, why)));
        let by_service = "use routing_key = \"traceID\" or \"service\"";
        alloy_config::only(
            body,
            "routing_attributes",
            Vec::<String>::new(),
            &format!("routing by attributes is not supported here; {by_service}"),
        );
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
        Otlp {
            client,
            timeout,
            common: Common::named(body, "queue", "retry"),
        }
    }
}

impl Decode for Client {
    fn decode(body: &mut Body<'_>) -> Self {
        Client(ClientBlock::without_endpoint(body).with_grpc(body))
    }
}

/// The component `otelcol.exporter.loadbalancing`.
pub type ExporterLoadbalancing = SinkComponent<Arguments>;

/// Takes traces and logs. Data points have no trace, and Alloy does not distribute them either.
pub struct Balancer {
    id: Arc<str>,
    slots: Arc<Slots>,
    exporter: Exporter,
}

impl SinkArguments for Arguments {
    const NAME: &'static str = "otelcol.exporter.loadbalancing";
    type Sink = Balancer;

    fn open(&self, context: &Context) -> anyhow::Result<Balancer> {
        let Otlp {
            client,
            timeout,
            common,
        } = &self.protocol;
        let slots = Arc::new(Slots::default());
        let backends = |signal| {
            Arc::new(OfSignal {
                slots: slots.clone(),
                signal,
                source: format!("{:?}", self.resolver),
            }) as Arc<dyn Backends>
        };
        let destination = Destination {
            is_json: false,
            client,
            // For labels. Requests go to the endpoints of the slots.
            urls: grpc_urls("backends", client.insecure).map_err(anyhow::Error::msg)?,
            dialect: Dialect::OtlpGrpc,
            timeout: *timeout,
            balance: Some(Balance {
                backends: Signal::ALL.map(backends),
                lanes: SLOTS,
                split: self.routing.split(),
            }),
        };
        let exporter = Exporter::open_in(common, &destination, context)?;
        Ok(Balancer {
            id: context.id.clone(),
            slots,
            exporter,
        })
    }

    async fn run_beside(&self, balancer: &Arc<Balancer>) {
        let insecure = self.protocol.client.insecure;
        self.resolver
            .follow(&balancer.id, |found| {
                balancer.set_endpoints(found, insecure)
            })
            .await;
    }
}

impl Balancer {
    fn set_endpoints(&self, found: Vec<String>, insecure: bool) {
        let component_id = &*self.id;
        let mut endpoints = Vec::new();
        for name in found {
            match grpc_urls(&name, insecure) {
                Ok(urls) => endpoints.push((name, urls)),
                Err(error) => tracing::warn!(
                    component_id,
                    endpoint = name,
                    error,
                    "an endpoint is left out"
                ),
            }
        }
        if self.slots.set(endpoints) {
            tracing::info!(component_id, endpoints = ?self.slots.names(), "the endpoints have changed");
        }
    }
}

impl Sink for Balancer {
    const EXPORT: ExportType = Exporter::EXPORT;
    type Batch = OtlpBatch;
    type Endpoint = Signal;

    fn endpoints(&self) -> &Group<Signal> {
        self.exporter.endpoints()
    }

    async fn store(&self, batch: &OtlpBatch) -> Result<(), ConsumeError> {
        if batch.signal == Signal::Metrics {
            let reason = "otelcol.exporter.loadbalancing takes traces and logs";
            discard_otlp(batch, &WRONG_SIGNAL, batch.items.into(), reason);
            return Ok(());
        }
        self.exporter.store(batch).await
    }

    fn collect(&self, page: &mut Page) {
        self.exporter.collect(page);
        write_metrics! { page,
            /// Endpoints that share the data.
            gauge("otelcol_loadbalancer_num_backends") = self.slots.names().len(),
        }
    }
}
