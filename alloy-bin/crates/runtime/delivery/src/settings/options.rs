//! Everything that a component configures for an endpoint.

use std::borrow::Cow;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, Request, Uri};

use super::policy::Policy;
use crate::Clearance;
use crate::Piece;
use alloy_formats::telemetry::lane_key;
use alloy_formats::{Part, SpliceError};
use alloy_http::HttpClientOptions;

/// The options of one outbox: the endpoint, its log, and the pace of sending.
#[derive(Debug, Clone)]
pub struct Options {
    /// The folder of the log.
    pub directory: PathBuf,
    /// The endpoint that receives the data.
    pub endpoint: Endpoint,
    /// The rules for repeating a request that the endpoint does not take.
    pub retry: Retry,
    /// The rules for giving items up, and the facts about the records.
    pub policy: Policy,
    /// The rules for joining records into requests.
    pub batching: Batching,
    /// The disk space and the times that the log may use.
    pub log: LogLimits,
    /// The time in which the endpoint must have taken nothing of a tenant before its data may be set aside.
    pub tenant_patience: Duration,
    /// Decides whether this node sends a record that other nodes may send too.
    pub clearance: Option<Arc<dyn Clearance>>,
}

/// The destination of the requests.
#[derive(Debug, Clone)]
pub struct Endpoint {
    /// The human-readable name, which is also used in labels.
    pub name: String,
    /// The URL of the POST.
    pub url: Uri,
    /// Headers of each request, `Content-Type` and `Content-Encoding` included.
    pub headers: HeaderMap,
    /// Headers of a request in the newer form of [`Form::newer`]. `None`: the newer form is not
    /// used with this endpoint.
    pub newer_headers: Option<HeaderMap>,
    /// Credentials, TLS and proxies.
    pub http: HttpClientOptions,
    /// The longest time that one request may take in total.
    pub timeout: Duration,
    /// The protocol of requests and answers.
    pub dialect: Dialect,
    /// True if the endpoint receives trace spans. Its requests then create no spans, or each
    /// request would cause the next.
    pub takes_spans: bool,
    /// The header that names a tenant, if that is not `X-Scope-OrgID`.
    pub tenant_header: Option<http::HeaderName>,
    /// Completes a request whose record also contains its path and headers. `None`: the record is
    /// the body.
    pub unpack: Option<fn(&mut Request<Bytes>)>,
    /// The backends, if there are several behind one log. Then requests do not go to `url`.
    pub backends: Option<Arc<dyn Backends>>,
}

impl Endpoint {
    /// Returns the header that names the tenant that owns the data.
    pub(crate) fn tenant_header(&self) -> http::HeaderName {
        self.tenant_header
            .clone()
            .unwrap_or(crate::sending::client::TENANT)
    }
}

/// Several backends that share the data of one log. Each lane leads to one of them.
pub trait Backends: std::fmt::Debug + Send + Sync {
    /// Returns the URL for the data of a lane at this moment, or `None` if no backend is known. This is asked again
    /// for each attempt, so data for a backend that is gone goes to another.
    fn url(&self, lane: u64) -> Option<Uri>;

    /// Returns a text that tells where the backends are found. It is the same after a restart.
    fn source(&self) -> String;
}

/// The protocol of requests and answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Dialect {
    /// Remote-write and Loki push: the HTTP status alone tells the result.
    #[default]
    Push,
    /// OTLP over HTTP.
    #[cfg(feature = "otelcol")]
    OtlpHttp,
    /// OTLP over gRPC.
    #[cfg(feature = "otelcol")]
    OtlpGrpc,
}

/// When and how fast a request is repeated. There is no last try: data that is not taken stays in
/// the log until it is too old.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Retry {
    /// The first wait. It is doubled after each try.
    pub min_backoff: Duration,
    /// The longest wait.
    pub max_backoff: Duration,
    /// Decides whether a request is repeated after status 429, as after 5xx, or its data is
    /// dropped, as after other 4xx.
    pub on_too_many_requests: OnTooManyRequests,
    /// Records whose newest timestamp is older than this limit are dropped and counted instead of
    /// sent.
    pub age_limit: Option<Duration>,
}

/// The reaction to status 429.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnTooManyRequests {
    /// The request is repeated, after the time in `Retry-After` if the answer has one.
    Retry,
    /// The data is dropped and counted.
    Drop,
}

/// Joins record bodies into one request body.
pub type Splice = fn(&[Bytes]) -> Result<Bytes, SpliceError>;

/// Creates a body from an earlier one with the same series, and the points of this one.
pub type WithPoints = fn(&[u8], &[u8]) -> Option<Bytes>;

/// The operations on record bodies that an outbox needs.
#[derive(Debug, Clone, Copy)]
pub struct Form {
    /// Joins several bodies into one.
    pub splice: Splice,
    /// Halves one body, so that a part that the endpoint refuses costs only itself; the first half
    /// is sent first. `None`: the body cannot be split.
    pub split: fn(&[u8]) -> Option<[Part; 2]>,
    /// A newer form that bodies can also have.
    pub newer: Option<NewerForm>,
    /// If the records have [`Series`](crate::Series), the log stores these from time to time, and in
    /// between only points. `None`: each record is complete.
    pub with_points: Option<WithPoints>,
    /// The size of a body that counts for the limits of requests and of data in flight: either all
    /// its bytes, or its size after decompression.
    pub weigh: fn(&Bytes) -> usize,
}

impl Form {
    /// Halves the pieces with more than `bytes_max` bytes until each part fits or is a single item. The lines of a shared file
    /// stay together, because members agree on whole records.
    pub fn fitting<'p>(&self, pieces: &'p [Piece], bytes_max: usize) -> Cow<'p, [Piece]> {
        let is_large = |piece: &Piece| piece.body.len() > bytes_max && piece.origin.is_none();
        if !pieces.iter().any(is_large) {
            return Cow::Borrowed(pieces);
        }
        let mut fitting = Vec::new();
        let mut rest = Vec::from_iter(pieces.iter().rev().cloned());
        while let Some(piece) = rest.pop() {
            let Some([left, right]) = is_large(&piece)
                .then(|| (self.split)(&piece.body))
                .flatten()
            else {
                fitting.push(piece);
                continue;
            };
            rest.extend([right, left].map(|Part { body, items }| Piece {
                body,
                items,
                series: None,
                ..piece.clone()
            }));
        }
        Cow::Owned(fitting)
    }
}

/// A body format that not every endpoint takes.
#[derive(Debug, Clone, Copy)]
pub struct NewerForm {
    /// True if a body has the newer form.
    pub is: fn(&[u8]) -> bool,
    /// Joins bodies that all have the newer form.
    pub splice: Splice,
    /// Converts a body of the newer form into the form that every endpoint takes, without the data
    /// that the older form cannot hold. `None`: the body is damaged.
    pub older: fn(&[u8]) -> Option<Part>,
    /// Headers of an answer with the number of items that the endpoint has written. An endpoint
    /// that does not send the first of them has not understood the request.
    pub written_headers: &'static [&'static str],
}

/// The rules for joining records into requests.
#[derive(Debug, Clone, Copy)]
pub struct Batching {
    /// Number of lanes, each with a request in flight. Records of one lane key always use the same lane, so their
    /// order is kept.
    pub lanes: usize,
    /// Maximum number of items (samples, lines) in a request; a single record may have more.
    pub max_items: usize,
    /// Maximum number of bytes in a request; a single record may have more.
    pub max_bytes: usize,
    /// Maximum number of bytes of records that are read from the log and not acknowledged, over all
    /// lanes.
    pub in_flight_bytes: usize,
    /// The longest time that a request may wait to fill up.
    pub deadline: Duration,
    /// The operations on the bodies.
    pub form: Form,
}

/// The disk space and the times that the log may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogLimits {
    /// Maximum number of bytes on disk. At the limit, new data is refused: sources that can wait do
    /// so, the others count the loss. `None`: a share of the space for all logs (`budget.rs`), or 4
    /// GiB.
    pub max_bytes: Option<u64>,
    /// Number of bytes of one segment.
    pub segment_bytes: u64,
    /// The longest time that accepted data may stay without a sync. This much can be lost after
    /// power loss.
    pub sync_interval: Duration,
    /// The longest time that undelivered data is kept. Whole segments are dropped. `None`: data is
    /// kept as long as there is room.
    pub max_age: Option<Duration>,
}

impl Options {
    /// The default of `tenant_patience`. It covers a rate limit that counts by the minute, and the back-off after it.
    pub const TENANT_PATIENCE: Duration = Duration::from_secs(80);
}

impl Batching {
    /// Returns the index of the lane for a record's lane key. Stored records with a lane of their own have the same one as
    /// their successors, whose lane is shared.
    pub(crate) fn index_of(&self, lane: u64) -> usize {
        (lane_key(lane) % self.lanes.max(1) as u64) as usize
    }
}

impl OnTooManyRequests {
    /// Converts the value of `retry_on_http_429`.
    pub fn from_flag(retry: bool) -> Self {
        if retry {
            OnTooManyRequests::Retry
        } else {
            OnTooManyRequests::Drop
        }
    }
}

impl Default for LogLimits {
    /// Segments of 16 MiB, synced within 200 ms.
    fn default() -> Self {
        LogLimits {
            max_bytes: None,
            segment_bytes: 16 << 20,
            sync_interval: Duration::from_millis(200),
            max_age: None,
        }
    }
}

impl LogLimits {
    /// Maximum number of bytes that are written to the log at once, and also of one record: half a
    /// segment.
    pub(crate) fn batch_bytes(&self) -> usize {
        (self.segment_bytes / 2) as usize
    }

    /// The smallest size of a log with segments of this size.
    pub(crate) fn least_bytes(&self) -> u64 {
        self.segment_bytes.saturating_mul(5)
    }
}
