//! One GET request for a target's page, with reused connections and limits for time and bytes.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow, bail};
use http::{HeaderName, HeaderValue, StatusCode, Uri, header};

use super::body::{Body, Costs, LIGHT_BYTES};
use super::in_flight::{Budget, InFlight};
use alloy_http::{HttpClient, KeptRequest, explain_bad_request};
use alloy_system::memory::{self, Reservation};

/// The highest factor by which the buffer of a page grows at once, on the way to the size of the last page.
const GROWTH_MAX: usize = 8;

static TIMEOUT_HEADER: HeaderName = HeaderName::from_static("x-prometheus-scrape-timeout-seconds");

/// Fetches pages for all targets of a component.
#[derive(Clone)]
pub struct Fetcher {
    http: HttpClient,
    budget: Arc<Budget>,
}

/// The limits and the compression of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Limits {
    /// The longest time from opening the connection to the last byte of the page.
    pub timeout: Duration,
    /// The limit for the decompressed page, which must have fewer bytes than this.
    pub body_bytes: usize,
    /// Decides whether gzip is requested.
    pub compression: Compression,
}

/// The requested compression of a page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Compression {
    /// `Accept-Encoding: gzip`.
    Gzip,
    /// `Accept-Encoding: identity`.
    Identity,
}

/// The error for a page that has at least as many bytes as the limit.
#[derive(Debug, thiserror::Error)]
#[error("the page has {0} bytes or more (body_size_limit)")]
pub(super) struct TooLarge(pub(super) usize);

/// A target's page as it was received.
pub(crate) struct Fetched {
    /// The value of `Content-Type`.
    pub(crate) content_type: Option<String>,
    body: Vec<u8>,
    is_gzip: bool,
    /// Another value of `Content-Encoding`. Prometheus ignores it, so it is an error only if the page cannot be read.
    unknown_encoding: Option<String>,
    /// The limit for the decompressed page.
    limit: usize,
    /// The longest wait for the memory of the samples.
    patience: Duration,
    memory: Reservation,
    _in_flight: InFlight,
}

impl Fetched {
    /// Returns the size of the page before it is decompressed.
    pub(super) fn received_bytes(&self) -> usize {
        self.body.len()
    }

    /// Passes the page to `read`, which is called again if the memory budget has had no room for the samples. Each sample gets
    /// `label_bytes` of the target's labels. `last_samples` is the number of samples on the target's last page. The result
    /// contains the reservation for the samples.
    pub(super) async fn with_page<R>(
        &self,
        label_bytes: usize,
        last_samples: usize,
        mut read: impl FnMut(&mut Body<'_>) -> anyhow::Result<R>,
    ) -> anyhow::Result<(R, Reservation)> {
        let costs = self.costs(label_bytes, last_samples);
        let mut memory =
            reservation(self.patience).at_most(self.memory.bytes_max() - self.memory.bytes());
        if self.body().seems_heavy(costs) {
            memory.make_heavy();
        }
        let decode = |memory: &mut Reservation| read(&mut self.body().within(memory, costs)?);
        match (memory.decode(decode).await, &self.unknown_encoding) {
            (Ok(result), _) => Ok((result, memory)),
            (Err(error), Some(name)) => Err(as_page_error(error).context(format!(
                "the page has the Content-Encoding {name:?}, which the agent cannot decode; let the target answer with gzip or without compression"
            ))),
            (Err(error), None) => Err(as_page_error(error)),
        }
    }

    /// Does the same without waiting, for a page whose samples take at most `bytes_max`. `None`: it is larger, the memory is
    /// not free, or `read` has failed.
    pub(super) fn with_small_page<R>(
        &self,
        label_bytes: usize,
        bytes_max: usize,
        read: impl FnOnce(&mut Body<'_>) -> anyhow::Result<R>,
    ) -> Option<(R, Reservation)> {
        let bytes_max = bytes_max.min(self.memory.bytes_max() - self.memory.bytes());
        let (body, mut memory) = (self.body(), reservation(Duration::ZERO).at_most(bytes_max));
        if body.stated_bytes() >= bytes_max.min(self.limit) {
            return None;
        }
        let mut body = body.within(&mut memory, self.costs(label_bytes, 0)).ok()?;
        let result = read(&mut body).ok()?;
        Some((result, memory))
    }

    fn costs(&self, label_bytes: usize, last_samples: usize) -> Costs {
        let content_type = self.content_type.as_ref();
        Costs {
            is_protobuf: content_type.is_some_and(|kind| kind.contains("protobuf")),
            label_bytes,
            last_samples,
        }
    }

    fn body(&self) -> Body<'_> {
        if self.is_gzip {
            Body::gzip(&self.body, self.limit)
        } else {
            Body::plain(&self.body)
        }
    }
}

fn reservation(patience: Duration) -> Reservation {
    // A change of threads for each page would take a quarter more memory.
    memory::Budget::shared()
        .reservation()
        .with_patience(patience)
        .light_up_to(LIGHT_BYTES)
}

/// Rewords the error of a page that can never fit, which is written for senders.
fn as_page_error(error: anyhow::Error) -> anyhow::Error {
    match error.downcast_ref() {
        Some(memory::Shortage::TooLarge(bytes)) => {
            anyhow!(
                "the page and its samples need more than {bytes} bytes of memory (--memory.budget)"
            )
        }
        _ => error,
    }
}

impl Fetcher {
    /// Creates a fetcher that uses this client and the agent's memory budget.
    pub fn new(http: HttpClient) -> Self {
        Fetcher::within(http, Budget::shared())
    }

    /// Creates a fetcher that uses this client and the given memory budget for all pages that are
    /// in flight.
    pub(super) fn within(http: HttpClient, budget: Arc<Budget>) -> Self {
        Fetcher { http, budget }
    }

    /// Gets the page. The error is a human-readable text.
    #[cfg(test)]
    pub(crate) async fn fetch(
        &self,
        url: &Uri,
        accept: &str,
        limits: &Limits,
    ) -> anyhow::Result<Fetched> {
        let kept = self.keep_request(url, accept, limits)?;
        let getting = self.get(url, accept, limits, &kept, 0);
        in_time(limits, Duration::ZERO, getting).await?
    }

    /// Encodes a request for [`Fetcher::get`].
    pub(super) fn keep_request(
        &self,
        url: &Uri,
        accept: &str,
        limits: &Limits,
    ) -> anyhow::Result<KeptRequest> {
        Ok(self.http.keep_request(url, &headers(accept, limits)?))
    }

    /// Gets the page without a timeout. `last_bytes` are the [`Fetched::received_bytes`] of the target's last page.
    pub(super) async fn get(
        &self,
        url: &Uri,
        accept: &str,
        limits: &Limits,
        kept: &KeptRequest,
        last_bytes: usize,
    ) -> anyhow::Result<Fetched> {
        let mut response = self
            .http
            .download(url, &|| headers(accept, limits), kept)
            .await
            .context("cannot ask the target")?;
        if response.status == StatusCode::BAD_REQUEST {
            // Servers that expect TLS say so in a short text.
            let text = response.next_piece().await.unwrap_or_default();
            let cause = explain_bad_request(text).map(|cause| format!(": {cause}"));
            bail!(
                "the target answered with status 400 Bad Request{}",
                cause.unwrap_or_default()
            );
        }
        if response.status != StatusCode::OK {
            bail!("the target answered with status {}", response.status);
        }
        let content_type = response.content_type.take();
        let encoding = response.content_encoding.take().unwrap_or_default();
        let is_named = |name: &str| encoding.eq_ignore_ascii_case(name);
        let is_gzip = is_named("gzip") || is_named("x-gzip");
        let is_known = is_gzip || is_named("identity") || encoding.is_empty();
        let mut body = Vec::new();
        let mut in_flight = InFlight::new(self.budget.clone());
        let mut memory = reservation(limits.timeout);
        loop {
            let data = in_flight.in_time(response.next_piece()).await?;
            let data = data.context("the target broke off its answer")?;
            if data.is_empty() {
                break;
            }
            let length = body.len() + data.len();
            if length > limits.body_bytes {
                return Err(TooLarge(limits.body_bytes).into());
            }
            if length > body.capacity() {
                // Each step copies the body. A target that hangs holds at most so many times what it has sent.
                let usual = (last_bytes + last_bytes / 16).min(GROWTH_MAX * length);
                let capacity = if usual >= length {
                    usual
                } else {
                    length.max(2 * body.capacity())
                };
                let capacity = capacity.min(limits.body_bytes);
                in_flight.grow(capacity - body.capacity()).await;
                body.reserve_exact(capacity - body.len());
            }
            memory
                .resize_soon(length)
                .await
                .map_err(|shortage| as_page_error(shortage.into()))?;
            body.extend_from_slice(data);
        }
        if !is_gzip && body.len() >= limits.body_bytes {
            return Err(TooLarge(limits.body_bytes).into());
        }
        let (limit, patience) = (limits.body_bytes, limits.timeout);
        Ok(Fetched {
            content_type,
            body,
            is_gzip,
            unknown_encoding: (!is_known).then_some(encoding),
            limit,
            patience,
            memory,
            _in_flight: in_flight,
        })
    }
}

/// Waits for an answer until the timeout of a request that began `passed` ago.
pub(super) async fn in_time<T>(
    limits: &Limits,
    passed: Duration,
    answer: impl Future<Output = T>,
) -> anyhow::Result<T> {
    let timeout = limits.timeout;
    let answer = tokio::time::timeout(timeout.saturating_sub(passed), answer).await;
    answer.map_err(|_| anyhow!("no complete answer within {timeout:?} (scrape_timeout)"))
}

fn headers(accept: &str, limits: &Limits) -> anyhow::Result<Vec<(HeaderName, HeaderValue)>> {
    let encoding = match limits.compression {
        Compression::Gzip => "gzip",
        Compression::Identity => "identity",
    };
    let timeout = HeaderValue::from_bytes(limits.timeout.as_secs_f64().to_string().as_bytes())?;
    Ok(vec![
        (header::ACCEPT, HeaderValue::from_bytes(accept.as_bytes())?),
        (header::ACCEPT_ENCODING, HeaderValue::from_static(encoding)),
        (TIMEOUT_HEADER.clone(), timeout),
    ])
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use alloy_http::HttpClientOptions;
    use alloy_testing::server::{self, Handler, HangUp, Server, answer};
    use http::{Request, Response};
    use hyper::body::Incoming;

    use super::*;

    /// Answers with the path of the request as its `Content-Encoding`.
    struct Encodings;

    impl Handler for Encodings {
        async fn handle(
            &self,
            _: SocketAddr,
            request: Request<Incoming>,
        ) -> Result<Response<server::Body>, HangUp> {
            let mut response = answer(200, "a 1\n");
            let name = request.uri().path()[1..].parse().unwrap();
            response
                .headers_mut()
                .insert(header::CONTENT_ENCODING, name);
            Ok(response)
        }
    }

    #[tokio::test]
    async fn an_unknown_encoding_is_named_only_if_the_page_cannot_be_read() {
        let server = Server::start(([127, 0, 0, 1], 0).into(), Encodings.into())
            .await
            .unwrap();
        let fetcher = Fetcher::new(HttpClient::new(&HttpClientOptions::default()));
        let limits = Limits {
            timeout: Duration::from_secs(60),
            body_bytes: 1 << 20,
            compression: Compression::Gzip,
        };
        for (encoding, is_named) in [("zstd", true), ("UTF-8", true), ("Identity", false)] {
            let url = format!("http://{}/{encoding}", server.address())
                .parse()
                .unwrap();
            let fetched = fetcher.fetch(&url, "*/*", &limits).await.unwrap();
            let read = fetched.with_page(0, 0, |page| page.read(&mut |part| Ok(part.bytes.len())));
            assert!(read.await.is_ok(), "{encoding}");
            let unread = fetched
                .with_page::<()>(0, 0, |_| bail!("invalid UTF-8"))
                .await;
            let error = unread.err().unwrap().to_string();
            assert_eq!(error.contains(encoding), is_named, "{error}");
        }
    }
}
