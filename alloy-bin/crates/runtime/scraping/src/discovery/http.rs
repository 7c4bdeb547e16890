//! Targets from a URL, with the arguments of `discovery.http`.

use std::sync::Arc;
use std::time::Duration;

use ::http::{HeaderValue, Request, StatusCode, Uri, header};
use anyhow::{Context as _, bail};
use bytes::Bytes;

use super::groups::{self, BYTES_MAX, Format};
use super::{KeptClient, Listing, Looked, Outcome};
use alloy_component::{Target, long_work};
use alloy_config::{Body, Decode, ShownUrl};
use alloy_http::{HttpClient, HttpClientOptions, checked_url, read};

/// The arguments of the block.
pub struct Arguments {
    url: Uri,
    refresh_interval: Duration,
    http: HttpClientOptions,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        let mut url: String = body.required("url");
        let mut http = HttpClientOptions::read(body, true);
        http.take_user_from(&mut url);
        let url = checked_url(body, "url", &url);
        let refresh_interval = body.optional("refresh_interval", Duration::from_secs(60));
        if refresh_interval.is_zero() {
            body.error_at("refresh_interval", "must be above zero");
        }
        Arguments {
            url,
            refresh_interval,
            http,
        }
    }
}

impl Arguments {
    /// Returns the time from the end of one look to the start of the next.
    pub fn refresh_interval(&self) -> Duration {
        self.refresh_interval
    }
}

/// Asks for the targets once.
pub async fn look(clients: &KeptClient, arguments: &Arguments) -> Looked {
    let client = clients.client(&arguments.http);
    // As in Prometheus, an answer that takes longer than the refresh interval has failed.
    let answer = tokio::time::timeout(arguments.refresh_interval, ask(&client, arguments)).await;
    let outcome = match answer {
        Ok(Ok(targets)) => Outcome::Targets(targets),
        Ok(Err(error)) => Outcome::Failed(format!("{error:#}")),
        Err(_) => Outcome::Failed(format!(
            "no complete answer within {:?}",
            arguments.refresh_interval
        )),
    };
    Looked::from([(ShownUrl(&arguments.url).to_string(), outcome)])
}

/// Starts to ask for the targets repeatedly. `changed` is called after each look with a new result.
pub fn listing(arguments: Arguments, changed: impl Fn() + Send + 'static) -> Listing {
    let shared = Arc::new((KeptClient::default(), arguments));
    Listing::poll(changed, move || {
        let shared = shared.clone();
        async move {
            let (clients, arguments) = &*shared;
            (
                look(clients, arguments).await,
                tokio::time::sleep(arguments.refresh_interval),
            )
        }
    })
}

async fn ask(client: &HttpClient, arguments: &Arguments) -> anyhow::Result<Vec<Target>> {
    let mut request = Request::new(Bytes::new());
    *request.uri_mut() = arguments.url.clone();
    let seconds = arguments.refresh_interval.as_secs_f64().to_string();
    let interval = HeaderValue::from_bytes(seconds.as_bytes())?;
    request
        .headers_mut()
        .insert("x-prometheus-refresh-interval-seconds", interval);
    request
        .headers_mut()
        .insert(header::ACCEPT, HeaderValue::from_static("application/json"));
    let response = client
        .send(request)
        .await
        .context("cannot ask for targets")?;
    if response.status() != StatusCode::OK {
        bail!("the server answered with status {}", response.status());
    }
    let content_type = response.headers().get(header::CONTENT_TYPE);
    let content_type = content_type
        .and_then(|value| value.to_str().ok())
        .unwrap_or_default()
        .to_ascii_lowercase();
    let (media_type, rest) = content_type.split_once(';').unwrap_or((&content_type, ""));
    let charset = rest.trim().trim_start_matches("charset=").trim_matches('"');
    if media_type.trim() != "application/json" || !matches!(charset, "" | "utf-8") {
        bail!("unsupported content type {content_type:?}");
    }
    let body = read(response, BYTES_MAX).await?;
    let url = arguments.url.to_string();
    long_work(|| groups::targets(&body, Format::Json, ("__meta_url", &url)))
}
