//! `otelcol.receiver.otlp`: receives OTLP data over gRPC and HTTP, and acknowledges it once the
//! consumers have accepted it.

use std::sync::Arc;

use crate::otlp::{GrpcSettings, HttpSettings, Protocols, Receiver, ReceiverArguments};
use alloy_collector::{DebugMetrics, Output};
use alloy_config::{Body, Decode};

/// The arguments of `otelcol.receiver.otlp`.
pub struct Arguments {
    grpc: Option<Arc<GrpcSettings>>,
    http: Option<Arc<HttpSettings>>,
    output: Output,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        body.block::<DebugMetrics>("debug_metrics");
        let arguments = Arguments {
            grpc: body.block("grpc").map(Arc::new),
            http: body.block("http").map(Arc::new),
            output: body.required_block("output"),
        };
        if arguments.grpc.is_none() && arguments.http.is_none() {
            body.error("neither a block \"grpc\" nor a block \"http\" is there: it would listen to nothing");
        }
        arguments
    }
}

/// The component `otelcol.receiver.otlp`.
pub type ReceiverOtlp = Receiver<Arguments>;

impl ReceiverArguments for Arguments {
    const NAME: &'static str = "otelcol.receiver.otlp";

    fn into_parts(self) -> (Protocols, Output) {
        (
            Protocols {
                grpc: self.grpc,
                http: self.http,
                packets: Vec::new(),
            },
            self.output,
        )
    }

    fn announce(receiver: &ReceiverOtlp) {
        let grpc = receiver
            .grpc
            .as_ref()
            .map(|port| port.address().to_string())
            .unwrap_or_default();
        let http = receiver
            .http
            .as_ref()
            .map(|port| port.address().to_string())
            .unwrap_or_default();
        tracing::info!(
            component_id = &*receiver.id,
            grpc,
            http,
            "listening for OTLP"
        );
        receiver.warn_of_open_ports();
    }
}
