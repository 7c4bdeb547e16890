//! `pyroscope.write`: writes each profile to a log for each endpoint, and sends it from there.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use tokio_util::sync::CancellationToken;

use crate::request::{encode, unpack};
use alloy_component::{Component, ConsumeError, Consumer, Context, ExportType, ProfilesReceiver, export};
use alloy_config::{Body, Decode, Value};
use alloy_delivery::{
    Batching, EndpointBlock, Form, Group, OnTooManyRequests, Outbox, Piece, Retry, WalBlock,
};
use alloy_formats::SpliceError;
use alloy_formats::telemetry::{Labels, Page, Profile, ProfileBatch, ProfileContent};

/// The arguments of the block.
#[derive(Debug, Clone, PartialEq)]
pub struct Arguments {
    external_labels: BTreeMap<String, String>,
    endpoints: Vec<EndpointArguments>,
    wal: WalBlock,
}

/// An `endpoint` block.
#[derive(Debug, Clone, PartialEq)]
struct EndpointArguments {
    common: EndpointBlock,
    min_backoff: Duration,
    max_backoff: Duration,
    retry_on_http_429: bool,
}

/// The longest wait between two attempts, as for `loki.write`: an endpoint that works again is
/// noticed soon.
const MAX_BACKOFF: Duration = Duration::from_secs(30);
/// The maximum number of simultaneous requests to each endpoint. Each request has one profile.
const LANES: usize = 8;
/// The maximum number of bytes that are read from the log and not acknowledged.
const IN_FLIGHT_BYTES: usize = 32 << 20;

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        alloy_config::meaningless(
            body,
            &[("tracing", "the requests have no trace context; the component tracing records them as spans")],
        );
        let arguments = Arguments {
            external_labels: body.optional("external_labels", BTreeMap::new()),
            endpoints: body.blocks("endpoint"),
            wal: body.block("wal").unwrap_or_default(),
        };
        if arguments.endpoints.is_empty() {
            body.error("missing required block \"endpoint\"");
        }
        EndpointBlock::check_names(body, arguments.endpoints.iter().map(|endpoint| &endpoint.common));
        arguments
    }
}

impl Decode for EndpointArguments {
    fn decode(body: &mut Body<'_>) -> Self {
        alloy_config::meaningless(
            body,
            &[
                ("max_backoff_retries", "profiles are sent again until the endpoint has them"),
                (
                    "debug_info_upload_timeout",
                    "only pyroscope.ebpf, which is not here, uploads debug information",
                ),
            ],
        );
        let arguments = EndpointArguments {
            common: EndpointBlock::read(body, Duration::from_secs(10), true),
            min_backoff: body.optional("min_backoff_period", Duration::from_millis(500)),
            max_backoff: body.optional("max_backoff_period", MAX_BACKOFF),
            retry_on_http_429: body.optional("retry_on_http_429", true),
        };
        alloy_config::check_backoff(
            body,
            ("min_backoff_period", arguments.min_backoff),
            ("max_backoff_period", arguments.max_backoff),
        );
        arguments
    }
}

/// The `pyroscope.write` component.
pub struct Write {
    arguments: Arguments,
    endpoints: Arc<Endpoints>,
}

/// The receiver that the component exports.
struct Endpoints {
    id: Arc<str>,
    external_labels: BTreeMap<String, String>,
    all: Group<()>,
}

impl Write {
    fn endpoint(arguments: &EndpointArguments, wal: &WalBlock, context: &Context) -> anyhow::Result<Outbox> {
        let retry = Retry {
            min_backoff: arguments.min_backoff,
            max_backoff: arguments.max_backoff,
            on_too_many_requests: OnTooManyRequests::from_flag(arguments.retry_on_http_429),
            age_limit: None,
        };
        // Pyroscope may store the first profiles of a request and refuse the next. With one profile
        // in each request, none is stored twice.
        let batching = Batching {
            lanes: LANES,
            max_items: 1,
            max_bytes: usize::MAX,
            in_flight_bytes: IN_FLIGHT_BYTES,
            deadline: Duration::ZERO,
            form: Form {
                splice: only_one,
                split: |_| None,
                newer: None,
                with_points: None,
                weigh: Bytes::len,
            },
        };
        let fixed = [("connect-protocol-version", "1")];
        let mut options = arguments.common.options(&fixed, retry, batching, wal, &context.storage)?;
        options.endpoint.unpack = Some(unpack);
        Outbox::open(options)
    }
}

fn only_one(records: &[Bytes]) -> Result<Bytes, SpliceError> {
    if let [record] = records { Ok(record.clone()) } else { Err(SpliceError::Mixed) }
}

#[async_trait]
impl Component for Write {
    const NAME: &'static str = "pyroscope.write";
    const EXPORTS: &'static [ExportType] = &[("receiver", export::profiles_receiver)];
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let unowned = EndpointBlock::find_logs(
            &context.storage,
            arguments.endpoints.iter().map(|endpoint| &endpoint.common),
        )?;
        let open = |endpoint| Ok((Write::endpoint(endpoint, &arguments.wal, &context)?, ()));
        let all = arguments.endpoints.iter().map(open).collect::<anyhow::Result<_>>()?;
        let all = Group::new(all, unowned).in_context(&context);
        let external_labels = arguments.external_labels.clone();
        let endpoints = Arc::new(Endpoints { id: context.id.clone(), external_labels, all });
        context.exports.set("receiver", Value::from(endpoints.clone() as ProfilesReceiver));
        Ok(Write { arguments, endpoints })
    }

    async fn run(&self, stop: CancellationToken) {
        self.endpoints.all.run(stop).await;
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        anyhow::ensure!(
            arguments == self.arguments,
            "these arguments take effect with a restart of the component"
        );
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        for (outbox, ()) in self.endpoints.all.iter() {
            let figures = outbox.figures();
            let labels = [("endpoint", outbox.url())];
            let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
            for (name, help, value) in [
                (
                    "pyroscope_write_sent_profiles_total",
                    "Profiles that the endpoint has acknowledged.",
                    &figures.sent_items,
                ),
                ("pyroscope_write_sent_bytes_total", "Bytes of acknowledged requests.", &figures.sent_bytes),
                (
                    "pyroscope_write_dropped_profiles_total",
                    "Profiles that the endpoint refused for good.",
                    &figures.rejected_items,
                ),
                (
                    "pyroscope_write_dropped_bytes_total",
                    "Bytes of profiles that the endpoint refused for good.",
                    &figures.rejected_bytes,
                ),
                (
                    "pyroscope_write_retries_total",
                    "Profiles sent again after an error that may pass.",
                    &figures.retried_items,
                ),
                (
                    "alloy_pyroscope_write_accepted_profiles_total",
                    "Profiles taken into the log.",
                    &figures.accepted_items,
                ),
            ] {
                page.counter(name, help, &labels, count(value));
            }
            figures.collect_rejected(page, "alloy_pyroscope_write_rejected_profiles_total", &labels);
            let timed = [("endpoint", outbox.url()), ("type", "push_downstream")];
            page.histogram(
                "pyroscope_write_latency",
                "Time of one request.",
                &timed,
                &figures.request_seconds,
            );
            outbox.collect(page, &labels);
        }
    }
}

impl Endpoints {
    fn piece(&self, profile: &Profile) -> Piece {
        let labels = self.outgoing(profile);
        Piece {
            lane: labels.as_ref().fingerprint(),
            items: 1,
            newest_ms: profile.taken_ms,
            tenant: None,
            origin: None,
            series: None,
            body: encode(profile, &labels),
        }
    }

    /// Returns the labels that are sent.
    fn outgoing(&self, profile: &Profile) -> Labels {
        let is_ingest = matches!(profile.content, ProfileContent::Ingest { .. });
        let is_sent =
            |name: &str| is_ingest || !name.starts_with("__") || matches!(name, "__name__" | "__delta__");
        let own = profile.labels.iter().filter(|(name, _)| is_sent(name));
        // An SDK names the service where other profiles have their type.
        let service = profile.labels.get("service_name").filter(|_| is_ingest);
        let service = service.map(|service| ("__name__", service));
        let external = self.external_labels.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        Labels::new(own.chain(service).chain(external))
    }
}

#[async_trait]
impl Consumer<ProfileBatch> for Endpoints {
    /// Accepts a batch. Profiles are not dropped if the log of one endpoint is full: the batch waits
    /// for room, and so does its source.
    async fn consume(&self, batch: &ProfileBatch) -> Result<(), ConsumeError> {
        let pieces: Vec<Piece> = batch.profiles.iter().map(|profile| self.piece(profile)).collect();
        for (taken, (outbox, ())) in self.all.iter().enumerate() {
            // Once the first endpoint has accepted the batch, it must not be refused any more: that
            // endpoint would get it twice.
            let is_begun = taken > 0;
            outbox.accept_all(&pieces, is_begun).await.map_err(|error| error.refusal(&self.id))?;
        }
        Ok(())
    }

    async fn durable(&self) {
        self.all.durable().await;
    }

    async fn flush(&self) {
        self.all.flush().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_of_discovery_are_not_sent_and_external_labels_win() {
        let external_labels = BTreeMap::from([("cluster".to_owned(), "eu".to_owned())]);
        let endpoints = Endpoints { id: "a".into(), external_labels, all: Group::default() };
        let pairs = [
            ("__address__", "a:1"),
            ("__delta__", "false"),
            ("__name__", "memory"),
            ("__session_id__", "1"),
            ("cluster", "old"),
            ("service_name", "shop"),
        ];
        let check = |content: ProfileContent, expected: &str| {
            let profile = Profile { labels: Labels::new(pairs), taken_ms: 0, content };
            assert_eq!(endpoints.outgoing(&profile).as_ref().to_string(), expected);
        };
        check(
            ProfileContent::Pprof { id: "".into(), data: Bytes::new() },
            "{__delta__=\"false\", __name__=\"memory\", cluster=\"eu\", service_name=\"shop\"}",
        );
        check(
            ProfileContent::Ingest { query: "".into(), content_type: "".into(), body: Bytes::new() },
            "{__address__=\"a:1\", __delta__=\"false\", __name__=\"shop\", __session_id__=\"1\", cluster=\"eu\", \
             service_name=\"shop\"}",
        );
    }
}
