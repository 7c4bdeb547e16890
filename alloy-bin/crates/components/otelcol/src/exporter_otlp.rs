//! `otelcol.exporter.otlp`: stores OTLP data in one log per signal, and sends it from there over
//! gRPC.

use std::time::Duration;

use crate::otlp::{ClientBlock, Common, Destination, Exporter, grpc_urls};
use alloy_component::Context;
use alloy_config::{Body, Decode};
use alloy_delivery::{Dialect, SinkArguments, SinkComponent};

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
        let client = Client(ClientBlock::read(body).with_grpc(body));
        if !client.0.endpoint.is_empty()
            && let Err(reason) = grpc_urls(&client.0.endpoint, client.0.insecure)
        {
            body.error_at("endpoint", reason);
        }
        client
    }
}

/// The component `otelcol.exporter.otlp`.
pub type ExporterOtlp = SinkComponent<Arguments>;

impl SinkArguments for Arguments {
    const NAME: &'static str = "otelcol.exporter.otlp";
    type Sink = Exporter;

    fn open(&self, context: &Context) -> anyhow::Result<Exporter> {
        let destination = Destination {
            is_json: false,
            client: &self.client.0,
            urls: grpc_urls(&self.client.0.endpoint, self.client.0.insecure)
                .map_err(anyhow::Error::msg)?,
            dialect: Dialect::OtlpGrpc,
            timeout: self.timeout,
            balance: None,
        };
        Exporter::open_in(&self.common, &destination, context)
    }
}
