//! The arguments of the `prometheus.remote_write` block, and their limits.

use std::collections::BTreeMap;
use std::time::Duration;

use alloy_component::SeriesPath;
use alloy_config::{Body, Decode, at_least, default_for_zero};
use alloy_delivery::{EndpointBlock, WalSettings};
use alloy_formats::Sends;
use alloy_formats::telemetry::Labels;
use alloy_http::{AwsOptions, HttpClientOptions};
use alloy_relabel::Rules;

/// The arguments of the block.
#[derive(Debug, Clone, PartialEq)]
pub struct Arguments {
    pub(super) external_labels: BTreeMap<String, String>,
    pub(super) endpoints: Vec<EndpointArguments>,
    pub(super) wal: WalSettings,
}

/// An `endpoint` block.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct EndpointArguments {
    pub(super) common: EndpointBlock,
    pub(super) message: Message,
    pub(super) queue: Queue,
    pub(super) metadata: MetadataConfig,
    pub(super) rules: Rules,
    pub(super) sends: Sends,
    /// The label whose value is the tenant of a series.
    pub(super) tenant_label: Option<String>,
}

/// The version of the remote-write message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Message {
    /// Remote-write 1.0.
    First,
    /// Remote-write 2.0, or 1.0 after the endpoint has refused 2.0.
    Second,
}

/// A `metadata_config` block.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct MetadataConfig {
    pub(super) send: bool,
    pub(super) send_interval: Duration,
    pub(super) max_samples_per_send: usize,
}

/// A `queue_config` block, as far as its arguments have a meaning when a log stores the data.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Queue {
    pub(super) max_shards: usize,
    pub(super) min_shards: usize,
    pub(super) max_samples_per_send: usize,
    /// `None`: the default, which depends on the cluster.
    pub(super) batch_send_deadline: Option<Duration>,
    pub(super) min_backoff: Duration,
    pub(super) max_backoff: Duration,
    pub(super) retry_on_http_429: bool,
    pub(super) sample_age_limit: Duration,
}

impl Arguments {
    /// Returns the way of a series through each endpoint's rules.
    pub(super) fn paths(&self) -> Vec<SeriesPath> {
        let external = Labels::new(&self.external_labels);
        let path = |one: &EndpointArguments| {
            SeriesPath::new(&one.rules, external.clone(), one.tenant_label.clone())
        };
        self.endpoints.iter().map(path).collect()
    }

    /// Describes the endpoints, and the labels that series get here. Headers can select a tenant.
    pub(super) fn destination(&self) -> String {
        let mut text = format!("{:?}", self.external_labels);
        for EndpointArguments {
            common,
            rules,
            tenant_label,
            ..
        } in &self.endpoints
        {
            let headers: Vec<_> = common
                .headers
                .iter()
                .map(|(name, value)| (name, value.expose()))
                .collect();
            text += &format!(" {:?} {headers:?} {rules}", common.url);
            text.extend(
                tenant_label
                    .iter()
                    .map(|label| format!(" tenant {label:?}")),
            );
        }
        text
    }
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        Arguments {
            external_labels: body.optional("external_labels", BTreeMap::new()),
            endpoints: EndpointBlock::read_all(body),
            wal: body.block("wal").unwrap_or_default(),
        }
    }
}

impl AsRef<EndpointBlock> for EndpointArguments {
    fn as_ref(&self) -> &EndpointBlock {
        &self.common
    }
}

impl Decode for EndpointArguments {
    fn decode(body: &mut Body<'_>) -> Self {
        let sends = Sends::default();
        let message = body.optional("protobuf_message", Message::First.name().to_owned());
        let message = Message::ALL
            .into_iter()
            .find(|known| known.name() == message)
            .unwrap_or_else(|| {
                let known = Message::ALL.map(Message::name).join("\" and \"");
                body.error_at("protobuf_message", format!("the messages are \"{known}\""));
                Message::First
            });
        let mut common = EndpointBlock::read(body, Duration::from_secs(30), false);
        if body.optional("round_robin_dns", false) {
            common.http = common.http.with_round_robin();
        }
        if let Some(aws) = body.block::<AwsOptions>("sigv4") {
            if common.http.has_credentials() {
                body.error("an endpoint has one kind of credentials: remove sigv4 or the others");
            }
            common.http = common.http.signed(aws);
        }
        common.http = with_cloud_identity(body, common.http);
        EndpointArguments {
            tenant_label: tenant_label(body),
            common,
            message,
            metadata: body.block("metadata_config").unwrap_or_default(),
            queue: body.block("queue_config").unwrap_or_default(),
            rules: Rules::read(body, "write_relabel_config"),
            sends: Sends {
                exemplars: body.optional("send_exemplars", sends.exemplars),
                native_histograms: body.optional("send_native_histograms", sends.native_histograms),
            },
        }
    }
}

fn tenant_label(body: &mut Body<'_>) -> Option<String> {
    let label = body
        .optional("tenant_label", None)
        .filter(|label: &String| !label.is_empty())?;
    if !cfg!(feature = "sums") {
        body.error_at(
            "tenant_label",
            "tenant_label is not in this build, which was made without the feature \"sums\"",
        );
    } else if label == "__name__" {
        body.error_at(
            "tenant_label",
            "a series needs its name; copy it to another label with write_relabel_config",
        );
    }
    Some(label)
}

/// Reads the blocks `azuread` and `google_iam`.
#[cfg(feature = "cloud")]
fn with_cloud_identity(body: &mut Body<'_>, http: HttpClientOptions) -> HttpClientOptions {
    let mut identities = alloy_http::Identity::for_endpoint(body);
    let Some(identity) = identities.pop() else {
        return http;
    };
    if !identities.is_empty() || http.has_credentials() || body.has_block("sigv4") {
        body.error("an endpoint has one kind of credentials: keep only one of azuread, google_iam, sigv4, basic_auth, authorization, oauth2 and the bearer token");
    }
    http.with_identity(identity)
}

#[cfg(not(feature = "cloud"))]
fn with_cloud_identity(body: &mut Body<'_>, http: HttpClientOptions) -> HttpClientOptions {
    for name in ["azuread", "google_iam"] {
        if body.raw_block(name).is_some() {
            body.error(format!(
                "{name} is not in this build, which was made without the feature \"cloud\""
            ));
        }
    }
    http
}

impl Message {
    const ALL: [Message; 2] = [Message::First, Message::Second];

    /// The value of `protobuf_message`.
    pub(super) fn name(self) -> &'static str {
        match self {
            Message::First => "prometheus.WriteRequest",
            Message::Second => "io.prometheus.write.v2.Request",
        }
    }
}

impl Default for MetadataConfig {
    fn default() -> Self {
        MetadataConfig {
            send: true,
            send_interval: Duration::from_secs(60),
            max_samples_per_send: 2000,
        }
    }
}

impl Decode for MetadataConfig {
    fn decode(body: &mut Body<'_>) -> Self {
        let default = MetadataConfig::default();
        MetadataConfig {
            send: body.optional("send", default.send),
            send_interval: default_for_zero(body, "send_interval", default.send_interval),
            max_samples_per_send: default_for_zero(
                body,
                "max_samples_per_send",
                default.max_samples_per_send,
            ),
        }
    }
}

/// Maximum number of shards. Each shard is a task with up to one connection.
const SHARDS_MAX: usize = 1000;

impl Default for Queue {
    fn default() -> Self {
        Queue {
            max_shards: 50,
            min_shards: 1,
            max_samples_per_send: 2000,
            batch_send_deadline: None,
            min_backoff: Duration::from_millis(30),
            max_backoff: Duration::from_secs(5),
            retry_on_http_429: true,
            sample_age_limit: Duration::ZERO,
        }
    }
}

impl Decode for Queue {
    fn decode(body: &mut Body<'_>) -> Self {
        alloy_config::ignore_with_warning(
            body,
            &[(
                "capacity",
                "the queue is the WAL on disk, which max_bytes in the block wal limits",
            )],
        );
        let default = Queue::default();
        let min_shards = body.optional("min_shards", default.min_shards);
        let max_shards = default_for_zero(body, "max_shards", default.max_shards);
        let max_shards = at_least(body, ("min_shards", min_shards), ("max_shards", max_shards));
        if max_shards > SHARDS_MAX {
            body.warn_at(
                "max_shards",
                format!("at most {SHARDS_MAX} shards are used"),
            );
        }
        let min_backoff = default_for_zero(body, "min_backoff", default.min_backoff);
        let max_backoff = body.optional("max_backoff", default.max_backoff);
        Queue {
            max_shards: max_shards.min(SHARDS_MAX),
            min_shards: min_shards.min(SHARDS_MAX),
            max_samples_per_send: default_for_zero(
                body,
                "max_samples_per_send",
                default.max_samples_per_send,
            ),
            batch_send_deadline: body.optional("batch_send_deadline", default.batch_send_deadline),
            min_backoff,
            max_backoff: at_least(
                body,
                ("min_backoff", min_backoff),
                ("max_backoff", max_backoff),
            ),
            retry_on_http_429: body.optional("retry_on_http_429", default.retry_on_http_429),
            sample_age_limit: body.optional("sample_age_limit", default.sample_age_limit),
        }
    }
}
