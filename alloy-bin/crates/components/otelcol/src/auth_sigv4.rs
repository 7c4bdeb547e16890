//! `otelcol.auth.sigv4`: signs the requests of exporters for AWS.

use super::authentication::Credentials;
use crate::otlp::Handler;
use alloy_collector::DebugMetrics;
use alloy_config::{Body, Decode};
use alloy_http::AwsOptions;

/// The arguments of `otelcol.auth.sigv4`.
#[derive(PartialEq)]
pub struct Sigv4(AwsOptions);

impl Decode for Sigv4 {
    fn decode(body: &mut Body<'_>) -> Self {
        body.block::<DebugMetrics>("debug_metrics");
        Sigv4(AwsOptions::otel(body))
    }
}

impl Credentials for Sigv4 {
    const NAME: &'static str = "otelcol.auth.sigv4";

    fn handler(&self) -> Result<Handler, String> {
        Ok(Handler::signing(self.0.clone()))
    }
}
