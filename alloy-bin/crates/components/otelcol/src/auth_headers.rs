//! `otelcol.auth.headers`: headers that exporters add to their requests.

use http::HeaderMap;

use super::authentication::Credentials;
use crate::otlp::{Handler, TenantHeader, sensitive};
use alloy_collector::DebugMetrics;
use alloy_config::{Body, Decode, Secret};
use alloy_formats::telemetry::RequestHeaders;

/// The arguments of `otelcol.auth.headers`.
#[derive(PartialEq)]
pub struct Headers(Vec<Header>);

/// A `header` block.
#[derive(PartialEq)]
struct Header {
    key: String,
    /// The fixed value, or that for messages without the header `from_context`.
    value: Option<Secret>,
    from_context: Option<String>,
}

impl Decode for Headers {
    fn decode(body: &mut Body<'_>) -> Self {
        body.block::<DebugMetrics>("debug_metrics");
        let headers = Headers(body.blocks("header"));
        if let Err(reason) = headers.handler() {
            body.error(reason);
        }
        headers
    }
}

impl Decode for Header {
    fn decode(body: &mut Body<'_>) -> Self {
        let not_kept =
            "the credentials of clients are not kept; use from_context with another header";
        alloy_config::refused(body, &[("from_attribute", not_kept)]);
        let set = "a header is set, whatever there was; leave it out";
        alloy_config::only(body, "action", "upsert".to_owned(), set);
        let key: String = body.required("key");
        let from_context: Option<String> = body.optional("from_context", None);
        let [value, default]: [Option<Secret>; 2] =
            ["value", "default_value"].map(|name| body.optional(name, None));
        if body.has("value") == body.has("from_context") {
            body.error("needs either value or from_context");
        }
        if from_context.as_ref().is_some_and(|source| {
            [source, &key]
                .into_iter()
                .any(|name| RequestHeaders::is_credential(name))
        }) {
            let why = "may pass on a credential, which would have to wait in the WAL on the disk; give the exporter a credential of its own";
            body.error_at("from_context", why);
        }
        Header {
            key,
            value: value.or(default),
            from_context,
        }
    }
}

impl Credentials for Headers {
    const NAME: &'static str = "otelcol.auth.headers";

    fn handler(&self) -> Result<Handler, String> {
        let (mut headers, mut tenant) = (HeaderMap::new(), None);
        for Header {
            key,
            value,
            from_context,
        } in &self.0
        {
            let name = alloy_http::header_name(key)?;
            if let Some(value) = value {
                let value = sensitive(value.expose())
                    .map_err(|reason| format!("the value of {key:?} {reason}"))?;
                headers.insert(&name, value);
            }
            if let Some(source) = from_context.as_deref().map(str::to_ascii_lowercase)
                && tenant.replace(TenantHeader { name, source }).is_some()
            {
                return Err("only one header can have from_context, because the WAL keeps one tenant for each message".to_owned());
            }
        }
        Ok(Handler::headers_of(headers).with_tenant(tenant))
    }
}
