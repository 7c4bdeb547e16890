//! `otelcol.receiver.jaeger`: receives spans from Jaeger's clients.

use std::sync::Arc;

use crate::otlp::{GrpcSettings, HttpSettings, Protocols, Receiver, ReceiverArguments};
use alloy_collector::{DebugMetrics, Output};
use alloy_config::{Body, Decode};
use alloy_go_compat::address::is_listen_address;
use alloy_otlp::ThriftProtocol;

/// The arguments of `otelcol.receiver.jaeger`.
pub struct Arguments {
    protocols: Protocols,
    output: Output,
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
    const KERNEL: &str =
        "1000 packets can wait, and more in the kernel's buffer, up to net.core.rmem_max";
    alloy_config::ignore_with_warning(
        body,
        &[
            ("queue_size", KERNEL),
            ("socket_buffer_size", KERNEL),
            ("workers", "one task is enough"),
            ("max_packet_size", "packets of every size are taken"),
        ],
    );
    let endpoint: String = body.optional("endpoint", default.to_owned());
    if !is_listen_address(&endpoint) {
        body.error_at(
            "endpoint",
            format!("{endpoint:?} is not an address such as {default:?}"),
        );
    }
    endpoint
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

/// Reads the block `protocols`.
impl Decode for Protocols {
    fn decode(body: &mut Body<'_>) -> Self {
        let compact = body
            .block("thrift_compact")
            .map(|Compact(address)| (address, ThriftProtocol::Compact));
        let binary = body
            .block("thrift_binary")
            .map(|Binary(address)| (address, ThriftProtocol::Binary));
        let protocols = Protocols {
            grpc: body.block("grpc").map(|Grpc(settings)| Arc::new(settings)),
            http: body
                .block("thrift_http")
                .map(|Http(settings)| Arc::new(settings)),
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
        Arguments {
            protocols: body.required_block("protocols"),
            output: body.required_block("output"),
        }
    }
}

/// The component `otelcol.receiver.jaeger`.
pub type ReceiverJaeger = Receiver<Arguments>;

impl ReceiverArguments for Arguments {
    const NAME: &'static str = "otelcol.receiver.jaeger";

    fn into_parts(self) -> (Protocols, Output) {
        (self.protocols, self.output)
    }

    fn announce(receiver: &ReceiverJaeger) {
        let ports = receiver
            .grpc
            .iter()
            .chain(&receiver.http)
            .map(|port| port.address().to_string());
        let packets = receiver
            .packets
            .iter()
            .map(|packets| format!("{}/udp", packets.address()));
        let addresses = ports.chain(packets).collect::<Vec<_>>().join(", ");
        tracing::info!(
            component_id = &*receiver.id,
            addresses,
            "listening for spans of Jaeger"
        );
    }
}
