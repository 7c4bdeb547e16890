//! Requests to token servers and metadata services.

use anyhow::Context;
use bytes::Bytes;
use http::{Method, Request};
use serde_json::Value as Json;

use super::environment::unusable;
use crate::client::{HttpClient, escape, parse_url};
use crate::credentials::sensitive;
use crate::oauth2::read_answer;
use crate::options::HttpClientOptions;
use alloy_config::ShownUrl;

/// The clients for these servers.
pub(crate) struct Servers {
    remote: HttpClient,
    /// A metadata service is never asked through a proxy, which would get the token of its own machine.
    direct: HttpClient,
}

impl Servers {
    /// Takes only the proxy of an endpoint's options: its certificates are not those of these servers.
    pub(crate) fn new(endpoint: &HttpClientOptions) -> Self {
        // A redirect would take the secrets in a form to another server.
        let mut options = HttpClientOptions {
            follow_redirects: false,
            ..HttpClientOptions::default()
        };
        let direct = HttpClient::new(&options);
        options.connection.proxy = endpoint.connection.proxy.clone();
        Servers {
            remote: HttpClient::new(&options.or_proxy_of_environment()),
            direct,
        }
    }

    pub(super) async fn post_form(&self, url: &str, form: &[(&str, &str)]) -> anyhow::Result<Json> {
        let headers = [("content-type", "application/x-www-form-urlencoded")];
        ask(&self.remote, Method::POST, url, &headers, encoded(form)).await
    }

    pub(super) async fn post_json(
        &self,
        url: &str,
        token: &str,
        body: String,
    ) -> anyhow::Result<Json> {
        let bearer = format!("Bearer {token}");
        let headers = [
            ("content-type", "application/json"),
            ("authorization", &bearer),
        ];
        ask(&self.remote, Method::POST, url, &headers, body).await
    }

    /// Asks the metadata service at `host`, which may have a scheme.
    pub(super) async fn metadata(
        &self,
        host: &str,
        path: &str,
        query: &[(&str, &str)],
        header: (&'static str, &str),
    ) -> anyhow::Result<Json> {
        let scheme = if host.contains("://") { "" } else { "http://" };
        let url = format!(
            "{scheme}{}{path}?{}",
            host.trim_end_matches('/'),
            encoded(query)
        );
        ask(&self.direct, Method::GET, &url, &[header], String::new()).await
    }
}

async fn ask(
    client: &HttpClient,
    method: Method,
    url: &str,
    headers: &[(&'static str, &str)],
    body: String,
) -> anyhow::Result<Json> {
    let url = parse_url(url).map_err(|reason| unusable(&reason))?;
    let mut request = Request::new(Bytes::from(body));
    *request.method_mut() = method;
    *request.uri_mut() = url.clone();
    for (name, value) in headers {
        request.headers_mut().insert(*name, sensitive(value)?);
    }
    let response = client.send(request).await;
    let response =
        response.with_context(|| format!("cannot ask {} for a token", ShownUrl(&url)))?;
    read_answer(&url, response).await
}

/// Encodes the fields that have a value.
fn encoded(fields: &[(&str, &str)]) -> String {
    let mut parts = Vec::new();
    for (name, value) in fields.iter().filter(|(_, value)| !value.is_empty()) {
        parts.push(format!("{name}={}", escape(value)));
    }
    parts.join("&")
}
