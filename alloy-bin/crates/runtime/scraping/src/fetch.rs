//! One GET request for a target's page, with reused connections and limits for time and bytes.

use std::io::Read as _;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use bytes::Bytes;
use flate2::read::GzEncoder;
use http::{HeaderMap, HeaderValue, Request, StatusCode, Uri, header};
use http_body_util::BodyExt;

use super::in_flight::{Budget, InFlight};
use super::inflate::with_inflated;
use alloy_formats::{compress, decompress};
use alloy_http::HttpClient;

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
pub struct Fetched {
    /// The value of `Content-Type`.
    pub content_type: Option<String>,
    body: Vec<u8>,
    is_gzip: bool,
    /// The limit for the decompressed page.
    limit: usize,
    _in_flight: InFlight,
}

impl Fetched {
    /// Decompresses the page and passes it to `read`.
    pub(super) fn with_page<R>(&self, read: impl FnOnce(&[u8]) -> R) -> anyhow::Result<R> {
        if self.is_gzip { with_inflated(&self.body, self.limit, read) } else { Ok(read(&self.body)) }
    }

    /// Converts the page into a compressed form that needs little memory.
    pub(super) fn pack(mut self) -> Packed {
        if !self.is_gzip {
            return Packed::plain(&self.body);
        }
        self.body.shrink_to_fit();
        Packed::Gzip(self.body)
    }
}

/// A compressed page.
pub(super) enum Packed {
    /// A gzip page, as the target sent it.
    Gzip(Vec<u8>),
    /// One raw snappy block.
    Snappy(Vec<u8>),
    /// A page without its values, and the number of its bytes.
    Series {
        /// One zstd frame.
        zstd: Box<[u8]>,
        /// The number of bytes of the page.
        length: usize,
    },
}

impl Packed {
    /// Compresses a page that was received without compression.
    pub(super) fn plain(body: &[u8]) -> Self {
        Packed::Snappy(compress(body))
    }

    /// Compresses a page without values. A series takes 4 to 10 bytes, a third of what it takes in the other forms.
    pub(super) fn series(page: &[u8]) -> anyhow::Result<Self> {
        /// Higher levels take longer and gain little.
        const LEVEL: i32 = 3;
        let zstd = zstd::bulk::compress(page, LEVEL)?;
        // The vector has room for a page that cannot be compressed.
        Ok(Packed::Series { zstd: zstd.into_boxed_slice(), length: page.len() })
    }

    /// Compresses a page for another member, in a form that all versions read: with snappy, which is fast, or with gzip if the
    /// result would have `bytes_max` bytes or more.
    pub(super) fn for_members(page: &[u8], bytes_max: usize) -> Self {
        let snappy = compress(page);
        if snappy.len() < bytes_max {
            return Packed::Snappy(snappy);
        }
        let mut gzip = GzEncoder::new(page, flate2::Compression::fast());
        let mut packed = Vec::new();
        gzip.read_to_end(&mut packed).expect("memory can be read");
        Packed::Gzip(packed)
    }

    /// Decompresses the page and passes it to `read`.
    pub(super) fn with_page<R>(&self, read: impl FnOnce(&[u8]) -> R) -> anyhow::Result<R> {
        match self {
            // No limit is needed: the page was within the limit when it was received.
            Packed::Gzip(packed) => with_inflated(packed, usize::MAX, read),
            Packed::Snappy(block) => Ok(read(&decompress(block).context("a block of our own")?)),
            Packed::Series { zstd, length } => Ok(read(&zstd::bulk::decompress(zstd, *length)?)),
        }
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
    pub async fn fetch(&self, url: &Uri, accept: &str, limits: &Limits) -> anyhow::Result<Fetched> {
        match tokio::time::timeout(limits.timeout, self.get(url, accept, limits)).await {
            Ok(result) => result,
            Err(_) => bail!("no complete answer within {:?} (scrape_timeout)", limits.timeout),
        }
    }

    async fn get(&self, url: &Uri, accept: &str, limits: &Limits) -> anyhow::Result<Fetched> {
        let mut request = Request::new(Bytes::new());
        *request.uri_mut() = url.clone();
        let encoding = match limits.compression {
            Compression::Gzip => "gzip",
            Compression::Identity => "identity",
        };
        let timeout = HeaderValue::from_str(&limits.timeout.as_secs_f64().to_string())?;
        let headers = request.headers_mut();
        headers.insert(header::ACCEPT, HeaderValue::from_str(accept)?);
        headers.insert(header::ACCEPT_ENCODING, HeaderValue::from_static(encoding));
        headers.insert("x-prometheus-scrape-timeout-seconds", timeout);
        let response = self.http.send(request).await.context("cannot ask the target")?;
        if response.status() != StatusCode::OK {
            bail!("the target answered with status {}", response.status());
        }
        let content_type = text(response.headers(), header::CONTENT_TYPE);
        let is_gzip = text(response.headers(), header::CONTENT_ENCODING).is_some_and(|name| name == "gzip");
        let mut stream = response.into_body();
        let mut body = Vec::new();
        let mut in_flight = InFlight::new(self.budget.clone());
        while let Some(frame) = in_flight.in_time(stream.frame()).await? {
            let Ok(data) = frame.context("the target broke off its answer")?.into_data() else { continue };
            let length = body.len() + data.len();
            if length > limits.body_bytes {
                return Err(TooLarge(limits.body_bytes).into());
            }
            if length > body.capacity() {
                let capacity = length.max(2 * body.capacity()).min(limits.body_bytes);
                in_flight.grow(capacity - body.capacity()).await;
                body.reserve_exact(capacity - body.len());
            }
            body.extend_from_slice(&data);
        }
        if !is_gzip && body.len() >= limits.body_bytes {
            return Err(TooLarge(limits.body_bytes).into());
        }
        Ok(Fetched { content_type, body, is_gzip, limit: limits.body_bytes, _in_flight: in_flight })
    }
}

fn text(headers: &HeaderMap, name: header::HeaderName) -> Option<String> {
    headers.get(name)?.to_str().ok().map(str::to_owned)
}
