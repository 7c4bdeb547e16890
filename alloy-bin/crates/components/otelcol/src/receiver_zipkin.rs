//! `otelcol.receiver.zipkin`: receives spans from Zipkin's clients, and acknowledges them once the
//! consumers have accepted them.

use std::sync::Arc;

use crate::otlp::{HttpSettings, Protocols, Receiver, ReceiverArguments};
use alloy_collector::{DebugMetrics, Output};
use alloy_config::{Body, Decode};

/// The arguments of `otelcol.receiver.zipkin`.
pub struct Arguments {
    http: Arc<HttpSettings>,
    output: Output,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        body.block::<DebugMetrics>("debug_metrics");
        Arguments {
            http: Arc::new(HttpSettings::of_zipkin(body)),
            output: body.required_block("output"),
        }
    }
}

/// The component `otelcol.receiver.zipkin`.
pub type ReceiverZipkin = Receiver<Arguments>;

impl ReceiverArguments for Arguments {
    const NAME: &'static str = "otelcol.receiver.zipkin";

    fn into_parts(self) -> (Protocols, Output) {
        (
            Protocols {
                grpc: None,
                http: Some(self.http),
                packets: Vec::new(),
            },
            self.output,
        )
    }

    fn announce(receiver: &ReceiverZipkin) {
        let address = receiver
            .http
            .as_ref()
            .map(|port| tracing::field::display(port.address()));
        tracing::info!(
            component_id = &*receiver.id,
            address,
            "listening for spans of Zipkin"
        );
        receiver.warn_of_open_ports();
    }
}
