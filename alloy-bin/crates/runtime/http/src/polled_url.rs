//! A URL whose text is fetched repeatedly: the arguments and the requests of `import.http` and
//! `remote.http`.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, StatusCode};

use super::{HttpClient, HttpClientOptions, checked_url, parse_url, read};
use alloy_config::{Body, Decode, Secret, ShownUrl, decode_text, positive};

/// The maximum size of a text in bytes.
const BODY_BYTES_MAX: usize = 8 << 20;

/// A URL with the request that is sent to it.
#[derive(Clone, Debug, PartialEq)]
pub struct PolledUrl {
    /// The URL.
    pub url: String,
    method: Method,
    headers: HeaderMap,
    body: String,
    /// The time between two requests.
    pub poll_frequency: Duration,
    poll_timeout: Duration,
    client: HttpClientOptions,
}

impl Decode for PolledUrl {
    fn decode(body: &mut Body<'_>) -> Self {
        let mut url: String = body.required("url");
        let mut client: HttpClientOptions = body.block("client").unwrap_or_default();
        client.take_user_from(&mut url);
        checked_url(body, "url", &url);
        let method = body.optional("method", "GET".to_owned());
        let method = Method::from_bytes(method.as_bytes()).unwrap_or_else(|_| {
            body.error_at("method", format!("{method:?} is not a method"));
            Method::GET
        });
        let mut headers = HeaderMap::new();
        for (name, value) in body.optional("headers", BTreeMap::<String, Secret>::new()) {
            match (
                crate::header_name(&name),
                HeaderValue::from_bytes(value.expose().as_bytes()),
            ) {
                (Ok(name), Ok(mut value)) => {
                    value.set_sensitive(true);
                    headers.insert(name, value);
                }
                (Err(error), _) => body.error_at("headers", error),
                (_, Err(_)) => body.error_at(
                    "headers",
                    format!(
                        "the value of the header {name:?} has characters that a header may not have"
                    ),
                ),
            }
        }
        let poll_frequency = positive(body, "poll_frequency", Duration::from_secs(60));
        let poll_timeout = positive(body, "poll_timeout", Duration::from_secs(10));
        let text = body.optional("body", String::new());
        body.show_by_size("body");
        PolledUrl {
            url,
            method,
            headers,
            body: text,
            poll_frequency,
            poll_timeout,
            client,
        }
    }
}

impl PolledUrl {
    /// Creates a client for repeated requests: it keeps connections and tokens.
    pub fn client(&self) -> HttpClient {
        HttpClient::new(&self.client)
    }

    /// Returns true if a client of the other URL can be used for this one.
    pub fn has_client_of(&self, other: &Self) -> bool {
        self.client == other.client
    }

    /// Fetches the text.
    pub async fn fetch(&self, client: &HttpClient) -> anyhow::Result<String> {
        match tokio::time::timeout(self.poll_timeout, self.ask(client)).await {
            Ok(text) => text.with_context(|| format!("cannot get {}", ShownUrl(&self.url))),
            Err(_) => bail!(
                "{} gives no answer within {:?} (poll_timeout)",
                ShownUrl(&self.url),
                self.poll_timeout
            ),
        }
    }

    async fn ask(&self, client: &HttpClient) -> anyhow::Result<String> {
        let mut request = http::Request::new(Bytes::from(self.body.clone()));
        *request.uri_mut() = parse_url(&self.url).map_err(anyhow::Error::msg)?;
        *request.method_mut() = self.method.clone();
        *request.headers_mut() = self.headers.clone();
        let response = client.send(request).await?;
        let status = response.status();
        ensure!(
            status == StatusCode::OK,
            "the server answered with status {status}"
        );
        let body = read(response, BODY_BYTES_MAX).await?;
        let text = decode_text(&body)
            .context("the answer is neither UTF-8 nor UTF-16 with a byte-order mark")?;
        Ok(text.into_owned())
    }
}
