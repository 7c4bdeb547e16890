//! `otelcol.exporter.otlphttp`: stores OTLP data in one log per signal, and sends it from there
//! over HTTP.

use std::time::Duration;

use http::Uri;

use crate::otlp::{ClientBlock, Common, Destination, Exporter};
use alloy_component::Context;
use alloy_config::{Body, Decode};
use alloy_delivery::{Dialect, SinkArguments, SinkComponent};
use alloy_formats::telemetry::Signal;
use alloy_http::parse_url;

/// The arguments of `otelcol.exporter.otlphttp`.
#[derive(PartialEq)]
pub struct Arguments {
    client: Client,
    urls: [String; 3],
    is_json: bool,
    common: Common,
}

/// The `client` block.
#[derive(PartialEq)]
struct Client {
    common: ClientBlock,
    timeout: Duration,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        let encoding = body.optional("encoding", "proto".to_owned());
        if !["proto", "json"].contains(&encoding.as_str()) {
            body.error_at("encoding", "must be \"proto\" or \"json\"");
        }
        let client: Client = body.required_block("client");
        let base = client.common.endpoint.trim_end_matches('/').to_owned();
        let path = |signal: Signal| format!("{base}/v1/{}", signal.name());
        let urls = [
            body.optional("metrics_endpoint", path(Signal::Metrics)),
            body.optional("logs_endpoint", path(Signal::Logs)),
            body.optional("traces_endpoint", path(Signal::Traces)),
        ];
        for (name, url) in ["metrics_endpoint", "logs_endpoint", "traces_endpoint"]
            .into_iter()
            .zip(&urls)
        {
            if let Err(reason) = parse_url(url)
                && body.has(name)
            {
                body.error_at(name, reason);
            }
        }
        Arguments {
            client,
            urls,
            is_json: encoding == "json",
            common: Common::read(body),
        }
    }
}

impl Decode for Client {
    fn decode(body: &mut Body<'_>) -> Self {
        const KEPT: &str = "connections are kept, up to one for each request at a time";
        alloy_config::ignore_with_warning(
            body,
            &[
                ("compression_params", "the level of compression is fixed"),
                ("cookies", "the cookies of answers are not sent back"),
                (
                    "force_attempt_http2",
                    "HTTP/2 is used where the endpoint offers it",
                ),
                ("idle_conn_timeout", KEPT),
                ("keepalive", KEPT),
                ("max_conns_per_host", KEPT),
                ("max_idle_conns", KEPT),
                ("max_idle_conns_per_host", KEPT),
            ],
        );
        let client = Client {
            common: ClientBlock::read(body).with_proxy(body).with_http(body),
            timeout: body.optional("timeout", Duration::from_secs(30)),
        };
        if client.timeout.is_zero() {
            body.error_at("timeout", "must be above zero");
        }
        if client.common.insecure && client.common.endpoint.starts_with("https://") {
            body.error_at(
                "endpoint",
                "is reached with TLS as it says, and the block tls says insecure",
            );
        }
        if !client.common.endpoint.is_empty()
            && let Err(reason) = parse_url(&client.common.endpoint)
        {
            body.error_at("endpoint", reason);
        }
        client
    }
}

/// The component `otelcol.exporter.otlphttp`.
pub type ExporterOtlphttp = SinkComponent<Arguments>;

impl SinkArguments for Arguments {
    const NAME: &'static str = "otelcol.exporter.otlphttp";
    type Sink = Exporter;

    fn open(&self, context: &Context) -> anyhow::Result<Exporter> {
        let [metrics, logs, traces] = &self.urls;
        let url =
            |text: &str| -> anyhow::Result<Uri> { parse_url(text).map_err(anyhow::Error::msg) };
        let destination = Destination {
            client: &self.client.common,
            urls: [url(metrics)?, url(logs)?, url(traces)?],
            dialect: Dialect::OtlpHttp,
            timeout: self.client.timeout,
            balance: None,
            is_json: self.is_json,
        };
        Exporter::open_in(&self.common, &destination, context)
    }
}
