//! The `endpoint` and `wal` blocks of `prometheus.remote_write`, `loki.write` and `pyroscope.write`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use http::{HeaderMap, HeaderName, HeaderValue, Uri};

use super::options::{Batching, Dialect, Endpoint, LogLimits, OnTooManyRequests, Options, Retry};
use super::policy::Policy;
use crate::wal::reassignment;
use crate::wal::unowned::Unowned;
use alloy_config::{
    Body, ConversionError, Decode, FromValue, Secret, Value, always, at_least, default_for_zero,
    ignore_with_warning,
};
use alloy_go_compat::size::ByteSize;
use alloy_http::{HttpClientOptions, checked_url, header_name, parse_url};

/// The attributes of an `endpoint` block that are the same for every kind of endpoint.
#[derive(Debug, Clone, PartialEq)]
pub struct EndpointBlock {
    /// The URL that requests are sent to.
    pub url: String,
    /// The human-readable name. The default is made from the URL.
    pub name: Option<String>,
    /// Headers of each request.
    pub headers: BTreeMap<String, Secret>,
    /// The longest time that one request may take.
    pub timeout: Duration,
    /// Credentials, TLS and proxies.
    pub http: HttpClientOptions,
}

/// Headers that belong to the protocol or to the connection. They cannot be configured.
const RESERVED: &[&str] = &[
    "connection",
    "content-encoding",
    "content-length",
    "content-type",
    "host",
    "transfer-encoding",
    "x-prometheus-remote-write-version",
];

impl EndpointBlock {
    /// Reads the common attributes; the component reads its own attributes before or after. `http2`
    /// is the default of `enable_http2`.
    pub fn read(body: &mut Body<'_>, timeout: Duration, http2: bool) -> Self {
        let name: Option<String> = body.optional("name", None);
        let mut block = EndpointBlock {
            url: body.required("url"),
            name: name.filter(|name| !name.is_empty()),
            headers: body.optional("headers", BTreeMap::new()),
            timeout: default_for_zero(body, "remote_timeout", timeout),
            http: HttpClientOptions::read(body, http2),
        };
        block.http.take_user_from(&mut block.url);
        block.headers.retain(|name, _| {
            let is_reserved = RESERVED
                .iter()
                .any(|other| name.eq_ignore_ascii_case(other));
            if is_reserved {
                body.warn_at(
                    "headers",
                    format!("{name} has no effect: the protocol sets it"),
                );
            }
            !is_reserved
        });
        checked_url(body, "url", &block.url);
        if let Err(reason) = block.header_map() {
            body.error_at("headers", reason);
        }
        block
    }

    /// Reads the `endpoint` blocks of a component, of which Alloy requires none.
    pub fn read_all<E: Decode + AsRef<EndpointBlock>>(body: &mut Body<'_>) -> Vec<E> {
        let endpoints: Vec<E> = body.blocks("endpoint");
        if endpoints.is_empty() {
            body.warn_at("endpoint", "there is no endpoint, so all data is dropped");
        }
        EndpointBlock::check_names(body, endpoints.iter().map(E::as_ref));
        endpoints
    }

    /// Reports an error if two endpoints of one component would use the same log.
    pub(crate) fn check_names<'e>(
        body: &mut Body<'_>,
        endpoints: impl Iterator<Item = &'e EndpointBlock>,
    ) {
        let mut seen = BTreeSet::new();
        for name in endpoints.map(EndpointBlock::display_name) {
            if !seen.insert(folder(&name)) {
                body.error(format!(
                    "two endpoints are called {name:?}: give each its own name, because its WAL is named after it"
                ));
            }
        }
    }

    /// Assigns the existing logs to a component's endpoints before the logs are opened: an endpoint
    /// whose URL or name has changed keeps its log. Returns the logs that contain undelivered data
    /// and belong to no endpoint.
    pub(crate) fn find_logs<'e>(
        storage: &Path,
        endpoints: impl Iterator<Item = &'e EndpointBlock>,
    ) -> anyhow::Result<Vec<Unowned>> {
        reassignment::reassign(storage, &endpoints.collect::<Vec<_>>())
    }

    /// The endpoint's name for labels, log lines and the folder of the log.
    pub(crate) fn display_name(&self) -> String {
        self.name.clone().unwrap_or_else(|| self.name_by_url())
    }

    /// The name of an endpoint without a configured name: the host and a hash of the URL.
    pub(crate) fn name_by_url(&self) -> String {
        let host = self
            .uri()
            .ok()
            .and_then(|uri| uri.authority().map(ToString::to_string));
        let path = format!(
            "{:08x}",
            twox_hash::XxHash64::oneshot(0, self.url.as_bytes()) as u32
        );
        format!("{}-{path}", host.unwrap_or_default())
    }

    fn uri(&self) -> Result<Uri, String> {
        parse_url(&self.url)
    }

    fn header_map(&self) -> Result<HeaderMap, String> {
        let mut map = HeaderMap::new();
        for (name, value) in &self.headers {
            let name = header_name(name)?;
            if RESERVED.contains(&name.as_str()) {
                return Err(format!(
                    "the header {name} is set by the protocol and cannot be changed"
                ));
            }
            let mut value = HeaderValue::from_bytes(value.expose().as_bytes()).map_err(|_| {
                format!("the value of header {name} has characters that a header may not have")
            })?;
            value.set_sensitive(true);
            map.insert(name, value);
        }
        Ok(map)
    }

    /// The options of the outbox. The `fixed` headers belong to the protocol and replace configured
    /// headers of the same name.
    pub fn options(
        &self,
        fixed: &[(&'static str, &str)],
        retry: Retry,
        batching: Batching,
        wal: &WalSettings,
        storage: &Path,
    ) -> anyhow::Result<Options> {
        let mut headers = self.header_map().map_err(anyhow::Error::msg)?;
        for (name, value) in fixed {
            let value = HeaderValue::from_bytes(value.as_bytes())?;
            headers.insert(HeaderName::from_static(name), value);
        }
        let name = self.display_name();
        let url = self.uri().map_err(anyhow::Error::msg)?;
        Ok(Options {
            directory: storage.join("wal").join(folder(&name)),
            endpoint: Endpoint {
                name,
                url,
                headers,
                newer_headers: None,
                http: self.http.clone(),
                timeout: self.timeout,
                dialect: Dialect::Push,
                takes_spans: false,
                tenant_header: None,
                unpack: None,
                backends: None,
            },
            retry,
            policy: Policy::default().with_segments(wal),
            batching,
            log: wal.limits,
            tenant_patience: Options::TENANT_PATIENCE,
            clearance: None,
        })
    }
}

impl Retry {
    /// The default of the longest wait. With Alloy's five minutes it would take as long to notice that
    /// an endpoint works again. One small request every half minute does not harm an endpoint that does
    /// not work yet.
    const MAX_BACKOFF: Duration = Duration::from_secs(30);

    /// Reads the attributes of an `endpoint` block of `loki.write` or `pyroscope.write`.
    pub fn read(body: &mut Body<'_>) -> Self {
        let min_backoff = default_for_zero(body, "min_backoff_period", Duration::from_millis(500));
        let max_backoff = body.optional("max_backoff_period", Retry::MAX_BACKOFF);
        let on_too_many_requests =
            OnTooManyRequests::from_flag(body.optional("retry_on_http_429", true));
        let max_backoff = at_least(
            body,
            ("min_backoff_period", min_backoff),
            ("max_backoff_period", max_backoff),
        );
        Retry {
            min_backoff,
            max_backoff,
            on_too_many_requests,
            age_limit: None,
        }
    }
}

/// The name of the folder of an endpoint's log. It has only characters that every file system
/// allows.
pub(crate) fn folder(name: &str) -> String {
    let safe = |character: char| {
        if character.is_ascii_alphanumeric() || "-_.".contains(character) {
            character
        } else {
            '_'
        }
    };
    name.chars().map(safe).collect()
}

/// The `wal` block.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct WalSettings {
    /// The limits of each endpoint's log.
    pub limits: LogLimits,
    /// The treatment of new data while a log is full.
    pub when_full: WhenFull,
    /// True if segments are written and read through memory mappings.
    pub mmap: bool,
}

impl WalSettings {
    /// Maximum size of a record before compression. A record of this size fits into the log even if
    /// compression does not make it smaller.
    pub fn record_bytes_max(&self) -> u64 {
        self.limits.segment_bytes / 4
    }
}

impl Decode for WalSettings {
    fn decode(body: &mut Body<'_>) -> Self {
        const FREED: &str = "the WAL is freed as soon as the endpoint has the data";
        const AT_ONCE: &str = "the WAL is read as it is written";
        ignore_with_warning(
            body,
            &[
                (
                    "drain_timeout",
                    "what is not sent when the agent stops stays in the WAL",
                ),
                ("max_read_frequency", AT_ONCE),
                (
                    "max_segment_age",
                    "max_bytes and max_keepalive_time limit what is kept",
                ),
                ("min_keepalive_time", FREED),
                ("min_read_frequency", AT_ONCE),
                ("truncate_frequency", FREED),
            ],
        );
        always(
            body,
            "enabled",
            true,
            "the WAL is always on, and keeps the data while an endpoint is down",
        );
        let default = LogLimits::default();
        let max_age = body.optional("max_keepalive_time", Duration::ZERO);
        let limits = LogLimits {
            max_bytes: body
                .optional("max_bytes", None)
                .map(|size: ByteSize| size.0),
            segment_bytes: body
                .optional("segment_bytes", ByteSize(default.segment_bytes))
                .0,
            sync_interval: body.optional("sync_interval", default.sync_interval),
            max_age: (!max_age.is_zero()).then_some(max_age),
        };
        const SEGMENT_MIN: u64 = 1 << 20;
        if limits.segment_bytes < SEGMENT_MIN {
            body.error_at("segment_bytes", "must be at least 1MiB");
        }
        if limits
            .max_bytes
            .is_some_and(|bytes| bytes < limits.least_bytes())
        {
            body.error_at("max_bytes", "must be at least five times segment_bytes");
        }
        WalSettings {
            limits,
            when_full: body.optional("when_full", WhenFull::Refuse),
            mmap: body.optional("mmap", false),
        }
    }
}

/// The treatment of new data while an endpoint's log is full.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum WhenFull {
    /// The data is refused, so that its source waits or repeats it.
    #[default]
    Refuse,
    /// The endpoint is optional: the data is dropped and counted, and its source goes on.
    Drop,
}

impl FromValue for WhenFull {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        ConversionError::one_of(
            value,
            &[("refuse", WhenFull::Refuse), ("drop", WhenFull::Drop)],
        )
    }
}
