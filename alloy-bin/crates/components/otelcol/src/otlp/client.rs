//! The configuration blocks of the OTLP exporters.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use http::{HeaderMap, Uri};

use super::{Handler, Storage, TenantHeader, sensitive};
use alloy_collector::DebugMetrics;
use alloy_config::{Body, ConversionError, Decode, FromValue, Secret, ShownUrl, Value, check_url};
use alloy_delivery::{Policy, RetryLimit, WalSettings, WhenFull};
use alloy_formats::telemetry::Signal;
use alloy_http::{HttpClientOptions, TlsOptions, header_name, parse_url};
use alloy_otlp_core::Packing;

/// The arguments outside the block `client`.
#[derive(Debug, Clone, PartialEq)]
pub struct Common {
    pub(super) queue: Queue,
    pub(super) retry: RetryBlock,
    pub(super) wal: WalSettings,
}

impl Common {
    /// Reads the blocks.
    pub fn read(body: &mut Body<'_>) -> Self {
        body.block::<DebugMetrics>("debug_metrics");
        Common::named(body, "sending_queue", "retry_on_failure")
    }

    /// Reads the blocks of a component that has other names for them.
    pub(crate) fn named(body: &mut Body<'_>, queue: &str, retry: &str) -> Self {
        Common {
            queue: body.block(queue).unwrap_or_default(),
            retry: body.block(retry).unwrap_or_default(),
            wal: body.block("wal").unwrap_or_default(),
        }
    }

    /// Returns the treatment of new data while a log is full. An exporter without retries is optional.
    pub(super) fn when_full(&self) -> WhenFull {
        if self.retry.is_enabled {
            self.wal.when_full
        } else {
            WhenFull::Drop
        }
    }
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Queue {
    pub(super) lanes: usize,
    pub(super) batch: Batch,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Batch {
    pub(super) deadline: Duration,
    pub(super) max_items: usize,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct RetryBlock {
    is_enabled: bool,
    pub(super) initial: Duration,
    pub(super) max: Duration,
    pub(super) policy: Policy,
}

impl Default for Queue {
    fn default() -> Self {
        Queue {
            lanes: 10,
            batch: Batch::default(),
        }
    }
}

impl Decode for Queue {
    fn decode(body: &mut Body<'_>) -> Self {
        const LOG: &str = "the queue is the WAL on disk, which max_bytes in the block wal limits";
        alloy_config::ignore_with_warning(body, &[("queue_size", LOG), ("sizer", LOG)]);
        Storage::read(body);
        for (name, value, why) in [
            (
                "enabled",
                true,
                "the WAL is always on, and keeps the data while an endpoint is down",
            ),
            (
                "block_on_overflow",
                false,
                "a full WAL refuses data, and clients are told to retry",
            ),
            (
                "wait_for_result",
                false,
                "a batch is accepted when it is in the WAL",
            ),
        ] {
            alloy_config::always(body, name, value, why);
        }
        let lanes = body.optional("num_consumers", 10);
        if !(1..=1000).contains(&lanes) {
            body.error_at("num_consumers", "must be from 1 to 1000");
        }
        Queue {
            lanes,
            batch: body.block("batch").unwrap_or_default(),
        }
    }
}

impl Default for Batch {
    fn default() -> Self {
        Batch {
            deadline: Duration::from_millis(200),
            max_items: 8192,
        }
    }
}

impl Decode for Batch {
    fn decode(body: &mut Body<'_>) -> Self {
        let goes = "a request is sent when it has max_size items, or after flush_timeout";
        alloy_config::ignore_with_warning(
            body,
            &[
                ("min_size", goes),
                ("partition", "each tenant has its own requests"),
            ],
        );
        alloy_config::only(
            body,
            "sizer",
            "items".to_owned(),
            "only \"items\" are counted here",
        );
        let default = Batch::default();
        let batch = Batch {
            deadline: body.optional("flush_timeout", default.deadline),
            max_items: body.optional("max_size", default.max_items),
        };
        if batch.max_items == 0 {
            body.error_at("max_size", "must be above zero");
        }
        batch
    }
}

impl Default for RetryBlock {
    fn default() -> Self {
        let mut policy = Policy::default();
        policy.backoff_factor = 1.5;
        RetryBlock {
            is_enabled: true,
            initial: Duration::from_secs(5),
            max: Duration::from_secs(30),
            policy,
        }
    }
}

impl Decode for RetryBlock {
    fn decode(body: &mut Body<'_>) -> Self {
        let default = RetryBlock::default();
        let retry = RetryBlock {
            is_enabled: body.optional("enabled", true),
            initial: body.optional("initial_interval", default.initial),
            max: body.optional("max_interval", default.max),
            policy: read_policy(body, default.policy),
        };
        alloy_config::check_backoff(
            body,
            ("initial_interval", retry.initial),
            ("max_interval", retry.max),
        );
        retry
    }
}

/// Reads the limit of retries and the growth of the waits.
fn read_policy(body: &mut Body<'_>, default: Policy) -> Policy {
    let mut policy = default.with_limit(match body.optional("max_elapsed_time", None) {
        None => RetryLimit::Unset,
        Some(Duration::ZERO) => RetryLimit::Never,
        Some(limit) => RetryLimit::Elapsed(limit),
    });
    policy.backoff_factor = body.optional("multiplier", default.backoff_factor);
    policy.backoff_jitter = body.optional("randomization_factor", default.backoff_jitter);
    if !(1.0..).contains(&policy.backoff_factor) {
        body.warn_at(
            "multiplier",
            "multiplier must be at least 1; the waits do not grow",
        );
        policy.backoff_factor = 1.0;
    }
    if !(0.0..=1.0).contains(&policy.backoff_jitter) {
        body.warn_at(
            "randomization_factor",
            "randomization_factor must be from 0 to 1; the default is used",
        );
        policy.backoff_jitter = default.backoff_jitter;
    }
    policy
}

/// The arguments that the `client` blocks of both exporters share.
#[derive(Debug, Clone, PartialEq)]
pub struct ClientBlock {
    /// The endpoint as it is written in the configuration.
    pub endpoint: String,
    /// True if TLS is disabled.
    pub insecure: bool,
    tls: TlsOptions,
    headers: BTreeMap<String, Secret>,
    auth: Option<Arc<Handler>>,
    compression: Method,
    proxy_url: Option<Secret>,
    connections: Connections,
}

/// The use of connections, for which gRPC and HTTP have different arguments.
#[derive(Debug, Clone, PartialEq, Default)]
struct Connections {
    round_robin: bool,
    keeps_none: bool,
    ping: Ping,
}

/// The silence after which a connection gets a ping, and the wait for its answer. Zero stands for the default.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
struct Ping(Duration, Duration);

/// Decodes a `keepalive` block.
impl Decode for Ping {
    fn decode(body: &mut Body<'_>) -> Self {
        alloy_config::always(
            body,
            "ping_without_stream",
            false,
            "only connections with a request get pings",
        );
        Ping(
            body.optional("ping_wait", Duration::ZERO),
            body.optional("ping_response_timeout", Duration::ZERO),
        )
    }
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Method {
    None,
    Gzip,
    Zstd,
    Snappy,
}

impl FromValue for Method {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        let choices = [
            ("gzip", Method::Gzip),
            ("zstd", Method::Zstd),
            ("snappy", Method::Snappy),
            ("none", Method::None),
            ("", Method::None),
        ];
        ConversionError::one_of(value, &choices)
    }
}

/// The `tls` block of a client.
#[derive(Default)]
pub(crate) struct ClientTls {
    insecure: bool,
    /// The options of the connections.
    pub(crate) options: TlsOptions,
}

impl Decode for ClientTls {
    fn decode(body: &mut Body<'_>) -> Self {
        body.unsupported(
            &[
                "cipher_suites",
                "curve_preferences",
                "include_insecure_cipher_suites",
                "max_version",
            ],
            "the client offers TLS 1.2 and 1.3 with all safe suites and curves; remove it",
        );
        body.unsupported(
            &["include_system_ca_certs_pool"],
            "put all authorities into the file of ca_file",
        );
        body.unsupported(&["tpm"], "give the key in key_file or key_pem");
        // Changed files are detected within seconds, whatever the value is.
        let _: Duration = body.optional("reload_interval", Duration::ZERO);
        ClientTls {
            insecure: body.optional("insecure", false),
            options: TlsOptions::decode(body),
        }
    }
}

impl ClientBlock {
    /// Reads the arguments that both blocks have.
    pub fn read(body: &mut Body<'_>) -> Self {
        let endpoint = body.required("endpoint");
        ClientBlock {
            endpoint,
            ..ClientBlock::without_endpoint(body)
        }
    }

    /// Reads the arguments of a client with several endpoints, which are set elsewhere.
    pub(crate) fn without_endpoint(body: &mut Body<'_>) -> Self {
        const SIZED: &str = "buffers grow and shrink by themselves";
        alloy_config::ignore_with_warning(
            body,
            &[("read_buffer_size", SIZED), ("write_buffer_size", SIZED)],
        );
        let tls: Option<ClientTls> = body.block("tls");
        let (insecure, tls) = tls.map_or_else(Default::default, |tls| (tls.insecure, tls.options));
        let block = ClientBlock {
            endpoint: String::new(),
            insecure,
            tls,
            headers: body.optional("headers", BTreeMap::new()),
            auth: body.optional("auth", None),
            compression: body.optional("compression", Method::Gzip),
            proxy_url: None,
            connections: Connections::default(),
        };
        if let Err(reason) = block.header_map() {
            body.error_at("headers", reason);
        }
        block
    }

    /// Reads the argument `proxy_url`.
    pub(crate) fn with_proxy(mut self, body: &mut Body<'_>) -> Self {
        self.proxy_url = body
            .optional("proxy_url", None)
            .filter(|url: &Secret| !url.is_empty());
        if let Some(Err(reason)) = self.proxy_url.as_ref().map(|url| check_url(url.expose())) {
            body.error_at("proxy_url", reason);
        }
        self
    }

    /// Reads the arguments for the connections of an HTTP client.
    pub(crate) fn with_http(mut self, body: &mut Body<'_>) -> Self {
        self.connections.keeps_none = body.optional("disable_keep_alives", false);
        let after = body.optional("http2_read_idle_timeout", Duration::ZERO);
        self.connections.ping = Ping(after, body.optional("http2_ping_timeout", Duration::ZERO));
        self
    }

    /// Reads the arguments for the connections of a gRPC client.
    pub(crate) fn with_grpc(mut self, body: &mut Body<'_>) -> Self {
        body.unsupported(
            &["authority"],
            "the authority is the endpoint; set server_name in the block tls for the certificate",
        );
        if self.auth.as_ref().is_some_and(|auth| auth.aws().is_some()) {
            body.error_at(
                "auth",
                "AWS takes no signed gRPC: use otelcol.exporter.otlphttp",
            );
        }
        alloy_config::ignore_with_warning(
            body,
            &[(
                "wait_for_ready",
                "data that cannot be sent waits in the WAL",
            )],
        );
        let balancer = body.optional("balancer_name", "round_robin".to_owned());
        if !matches!(balancer.as_str(), "round_robin" | "pick_first" | "") {
            body.warn_at(
                "balancer_name",
                "the balancers are \"round_robin\" and \"pick_first\"; the first is used",
            );
        }
        self.connections.round_robin = balancer != "pick_first";
        self.connections.ping = body.block("keepalive").unwrap_or_default();
        self
    }

    pub(super) fn header_map(&self) -> Result<HeaderMap, String> {
        const OWN: [&str; 7] = [
            "connection",
            "content-encoding",
            "content-length",
            "content-type",
            "host",
            "te",
            "transfer-encoding",
        ];
        let mut headers = HeaderMap::new();
        for (name, value) in &self.headers {
            let parsed = header_name(name)?;
            if OWN.contains(&parsed.as_str()) || parsed.as_str().starts_with("grpc-") {
                return Err(format!(
                    "the header {parsed} is set by the protocol and cannot be changed"
                ));
            }
            let value = sensitive(value.expose())
                .map_err(|reason| format!("the value of {name:?} {reason}"))?;
            headers.insert(parsed, value);
        }
        if let Some(auth) = &self.auth {
            headers.extend(auth.headers().clone());
        }
        Ok(headers)
    }

    pub(super) fn tenant(&self) -> Option<&TenantHeader> {
        self.auth.as_ref()?.tenant()
    }

    pub(super) fn http(&self, is_grpc: bool) -> HttpClientOptions {
        let mut http = HttpClientOptions::otel(self.tls.clone(), self.proxy_url.clone(), is_grpc);
        let Connections {
            round_robin,
            keeps_none,
            ping: Ping(after, timeout),
        } = self.connections;
        if round_robin {
            http = http.with_round_robin();
        }
        if keeps_none {
            http = http.without_kept_connections();
        }
        if !after.is_zero() {
            // Servers of gRPC close a connection that gets pings too often, so its clients wait for ten seconds at least.
            let after = if is_grpc {
                after.max(Duration::from_secs(10))
            } else {
                after
            };
            http = http.with_ping(
                after,
                if timeout.is_zero() {
                    Duration::from_secs(15)
                } else {
                    timeout
                },
            );
        }
        match self.auth.as_ref().and_then(|auth| auth.credentials()) {
            Some(credentials) => http.with_credentials(credentials.clone()),
            None => http,
        }
    }

    /// Adds the signature for AWS to the options for one URL, if `auth` asks for it.
    pub(super) fn signed(
        &self,
        http: HttpClientOptions,
        url: &http::Uri,
    ) -> anyhow::Result<HttpClientOptions> {
        let Some(aws) = self.auth.as_ref().and_then(|auth| auth.aws()) else {
            return Ok(http);
        };
        Ok(http.signed(aws.clone().for_host(url.host().unwrap_or_default())?))
    }

    pub(super) fn packing(&self, is_grpc: bool) -> Packing {
        match self.compression {
            Method::None => Packing::None,
            // The fastest levels: higher ones take several times as long and save little space.
            Method::Gzip => Packing::Gzip(1),
            Method::Zstd => Packing::Zstd(1),
            Method::Snappy if is_grpc => Packing::SnappyFrames,
            Method::Snappy => Packing::Snappy,
        }
    }
}

/// Returns the URLs of the services for the three signals. A scheme in the endpoint has priority over
/// `insecure`, as in the Collector.
pub(crate) fn grpc_urls(endpoint: &str, insecure: bool) -> Result<[Uri; 3], String> {
    let endpoint = endpoint
        .trim_start_matches("dns://")
        .trim_start_matches('/');
    let base = match endpoint.split_once("://") {
        Some(("http" | "https", _)) => endpoint.to_owned(),
        Some(_) => {
            return Err(format!(
                "\"{}\" is not an address such as \"host:4317\"",
                ShownUrl(endpoint)
            ));
        }
        None if insecure => format!("http://{endpoint}"),
        None => format!("https://{endpoint}"),
    };
    let base = base.trim_end_matches('/').to_owned();
    let url = |signal| {
        let service = match signal {
            Signal::Metrics => "metrics.v1.MetricsService",
            Signal::Logs => "logs.v1.LogsService",
            Signal::Traces => "trace.v1.TraceService",
        };
        parse_url(&format!(
            "{base}/opentelemetry.proto.collector.{service}/Export"
        ))
    };
    Ok([
        url(Signal::Metrics)?,
        url(Signal::Logs)?,
        url(Signal::Traces)?,
    ])
}
