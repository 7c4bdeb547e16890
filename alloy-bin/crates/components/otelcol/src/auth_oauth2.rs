//! `otelcol.auth.oauth2`: tokens that exporters fetch with client credentials (RFC 6749, section 4.4), or with an
//! assertion (RFC 7523).

use super::authentication::Credentials;
use crate::otlp::{ClientTls, Handler};
use alloy_collector::DebugMetrics;
use alloy_config::{Body, Decode, ignore_with_warning, refused};
use alloy_http::OAuth2Options;

/// The arguments of `otelcol.auth.oauth2`.
#[derive(PartialEq)]
pub struct OAuth2(OAuth2Options);

impl Decode for OAuth2 {
    fn decode(body: &mut Body<'_>) -> Self {
        body.block::<DebugMetrics>("debug_metrics");
        refused(
            body,
            &[(
                "client_id_file",
                "write the ID into client_id, for example with local.file",
            )],
        );
        let renewed = "tokens are renewed 10s before they expire";
        ignore_with_warning(
            body,
            &[
                ("timeout", "a request for a token takes at most 30s"),
                ("expiry_buffer", renewed),
            ],
        );
        let tls: ClientTls = body.block("tls").unwrap_or_default();
        OAuth2(OAuth2Options::otel(body, tls.options))
    }
}

impl Credentials for OAuth2 {
    const NAME: &'static str = "otelcol.auth.oauth2";

    fn handler(&self) -> Result<Handler, String> {
        Ok(Handler::fetching(alloy_http::Credentials::OAuth2(
            Box::new(self.0.clone()),
        )))
    }
}
