//! `otelcol.receiver.jaeger`: receives spans from Jaeger's clients.

use std::sync::Arc;

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use crate::otlp::{DebugMetrics, GrpcSettings, HttpSettings, Ingest, Output, Packets, Port};
use alloy_component::{Component, Context, ExportType};
use alloy_config::{Body, Decode};
use alloy_formats::telemetry::Page;
use alloy_otlp::ThriftProtocol;

/// The arguments of `otelcol.receiver.jaeger`.
pub struct Arguments {
    protocols: Protocols,
    output: Output,
}

/// The block `protocols`.
#[derive(Debug, Clone, PartialEq)]
struct Protocols {
    grpc: Option<Arc<GrpcSettings>>,
    http: Option<Arc<HttpSettings>>,
    /// The addresses for packets.
    packets: Vec<(String, ThriftProtocol)>,
}

struct Grpc(GrpcSettings);

impl Decode for Grpc {
    fn decode(body: &mut Body<'_>) -> Self {
        Grpc(GrpcSettings::of_jaeger(body))
    }
}

struct Http(HttpSettings);

impl Decode for Http {
    fn decode(body: &mut Body<'_>) -> Self {
        Http(HttpSettings::of_jaeger(body))
    }
}

/// Reads a block with an address for packets.
fn packets(body: &mut Body<'_>, default: &str) -> String {
    const KERNEL: &str = "1000 packets can wait, and more in the kernel's buffer, up to net.core.rmem_max";
    alloy_config::meaningless(
        body,
        &[
            ("queue_size", KERNEL),
            ("socket_buffer_size", KERNEL),
            ("workers", "one task is enough"),
            ("max_packet_size", "packets of every size are taken"),
        ],
    );
    let endpoint: String = body.optional("endpoint", default.to_owned());
    if endpoint.rsplit_once(':').is_none_or(|(_, port)| port.parse::<u16>().is_err()) {
        body.error_at("endpoint", format!("{endpoint:?} is not an address such as {default:?}"));
    }
    if endpoint.starts_with(':') { format!("0.0.0.0{endpoint}") } else { endpoint }
}

struct Compact(String);

impl Decode for Compact {
    fn decode(body: &mut Body<'_>) -> Self {
        Compact(packets(body, "0.0.0.0:6831"))
    }
}

struct Binary(String);

impl Decode for Binary {
    fn decode(body: &mut Body<'_>) -> Self {
        Binary(packets(body, "0.0.0.0:6832"))
    }
}

impl Decode for Protocols {
    fn decode(body: &mut Body<'_>) -> Self {
        let compact = body.block("thrift_compact").map(|Compact(address)| (address, ThriftProtocol::Compact));
        let binary = body.block("thrift_binary").map(|Binary(address)| (address, ThriftProtocol::Binary));
        let protocols = Protocols {
            grpc: body.block("grpc").map(|Grpc(settings)| Arc::new(settings)),
            http: body.block("thrift_http").map(|Http(settings)| Arc::new(settings)),
            packets: compact.into_iter().chain(binary).collect(),
        };
        if protocols.grpc.is_none() && protocols.http.is_none() && protocols.packets.is_empty() {
            body.error(
                "a block such as \"grpc\" or \"thrift_http\" is necessary: it would listen to nothing",
            );
        }
        protocols
    }
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        body.block::<DebugMetrics>("debug_metrics");
        Arguments { protocols: body.required_block("protocols"), output: body.required_block("output") }
    }
}

/// The component `otelcol.receiver.jaeger`.
pub struct ReceiverJaeger {
    protocols: Protocols,
    grpc: Option<Port>,
    http: Option<Port>,
    packets: Vec<Packets>,
    ingest: Arc<Ingest>,
    id: Arc<str>,
}

#[async_trait]
impl Component for ReceiverJaeger {
    const NAME: &'static str = "otelcol.receiver.jaeger";
    const EXPORTS: &'static [ExportType] = &[];
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let protocols = arguments.protocols;
        let packets = protocols.packets.iter().map(|(address, protocol)| Packets::bind(address, *protocol));
        Ok(ReceiverJaeger {
            grpc: protocols.grpc.as_ref().map(|settings| settings.bind()).transpose()?,
            http: protocols.http.as_ref().map(|settings| settings.bind()).transpose()?,
            packets: packets.collect::<anyhow::Result<_>>()?,
            ingest: Arc::new(Ingest::new(arguments.output)),
            id: context.id,
            protocols,
        })
    }

    async fn run(&self, stop: CancellationToken) {
        let ports = self.grpc.iter().chain(&self.http).map(|port| port.address().to_string());
        let packets = self.packets.iter().map(|packets| format!("{}/udp", packets.address()));
        let addresses = ports.chain(packets).collect::<Vec<_>>().join(", ");
        tracing::info!(component_id = &*self.id, addresses, "listening for spans of Jaeger");
        let grpc = async {
            if let (Some(settings), Some(port)) = (&self.protocols.grpc, &self.grpc) {
                settings.clone().serve(port, self.ingest.clone(), stop.clone()).await;
            }
        };
        let http = async {
            if let (Some(settings), Some(port)) = (&self.protocols.http, &self.http) {
                settings.clone().serve(port, self.ingest.clone(), stop.clone()).await;
            }
        };
        let packets = |index: usize| {
            let stop = &stop;
            async move {
                if let Some(packets) = self.packets.get(index) {
                    packets.serve(&self.ingest, stop).await;
                }
            }
        };
        let draining = async {
            stop.cancelled().await;
            self.ingest.drain();
        };
        tokio::join!(grpc, http, packets(0), packets(1), draining);
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        let is_same = arguments.protocols == self.protocols;
        anyhow::ensure!(is_same, "another way to listen needs the ports to be opened anew");
        self.ingest.set_output(arguments.output);
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        self.ingest.collect(page);
        self.packets.iter().for_each(|packets| packets.collect(page));
    }
}
