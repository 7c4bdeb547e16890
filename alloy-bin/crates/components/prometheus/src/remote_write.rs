//! `prometheus.remote_write`: encodes each batch once, stores it in a log for each endpoint, and
//! sends it from there.

mod arguments;
mod families;
mod order;
mod prepared;
mod series;
mod shaping;
mod taken;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use http::HeaderValue;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval_at};
use tokio_util::sync::CancellationToken;

use alloy_component::{Component, ConsumeError, Consumer, Context, ExportType, MetricsReceiver, export};
use alloy_config::Value;
use alloy_delivery::{
    Batching, EndpointBlock, Form, Group, NewerForm, OnTooManyRequests, Outbox, Retry, WalBlock,
};
use alloy_formats::telemetry::{Labels, Page, SampleBatch};
use alloy_formats::{
    REMOTE_WRITE_2_HEADERS, REMOTE_WRITE_HEADERS, is_remote_write_2, join, join_remote_write_2,
    older_remote_write, split, with_points,
};
pub use arguments::Arguments;
use arguments::{EndpointArguments, Message, MetadataConfig};
use families::Families;
use shaping::{Made, Shaping};
use taken::Taken;

/// Default number of requests in flight for each endpoint; `queue_config` can change it. Four
/// requests keep a link of 100 ms busy with 80,000 samples a second.
const LANES: usize = 4;
/// Maximum size of a request's compressed body, which receivers accept without a special
/// configuration.
const REQUEST_BYTES: usize = 1 << 20;
/// The default of `batch_send_deadline`, as in Alloy.
const DEADLINE: Duration = Duration::from_secs(5);
/// The default of `batch_send_deadline` in a cluster. When a member is killed, the next owner of its targets sends newer
/// samples, and the receiver refuses those that were still waiting for a request.
const DEADLINE_IN_CLUSTER: Duration = Duration::from_millis(300);
/// The operations on records. One log can contain records of both message versions: the
/// configuration may have changed, or the endpoint may have refused version 2.0.
const FORM: Form = Form {
    splice: join,
    split,
    newer: Some(NewerForm {
        is: is_remote_write_2,
        splice: join_remote_write_2,
        older: older_remote_write,
        written_headers: &[
            "x-prometheus-remote-write-samples-written",
            "x-prometheus-remote-write-histograms-written",
        ],
    }),
    with_points: Some(with_points),
    weigh: bytes::Bytes::len,
};

/// The `prometheus.remote_write` component.
pub struct RemoteWrite {
    arguments: Arguments,
    endpoints: Arc<Endpoints>,
}

/// The receiver that the component exports.
struct Endpoints {
    id: Arc<str>,
    all: Group<Known>,
    families: Families,
    taken: Taken,
    /// See [`Consumer::destination`].
    destination: String,
}

/// The component's own data for an endpoint.
struct Known {
    shaping: Shaping,
    message: Message,
    metadata: MetadataConfig,
    sent_metadata: AtomicU64,
    /// The number of requests that may be in flight, and its limits in the configuration.
    shards: [(&'static str, usize); 4],
}

impl RemoteWrite {
    fn endpoint(
        arguments: &EndpointArguments,
        wal: &WalBlock,
        external: &Labels,
        storage: &Path,
        default_deadline: Duration,
    ) -> anyhow::Result<(Outbox, Known)> {
        let queue = &arguments.queue;
        let retry = Retry {
            min_backoff: queue.min_backoff,
            max_backoff: queue.max_backoff,
            on_too_many_requests: OnTooManyRequests::from_flag(queue.retry_on_http_429),
            age_limit: (!queue.sample_age_limit.is_zero()).then_some(queue.sample_age_limit),
        };
        let lanes = LANES.max(queue.min_shards).min(queue.max_shards);
        let batching = Batching {
            lanes,
            max_items: queue.max_samples_per_send,
            max_bytes: REQUEST_BYTES,
            in_flight_bytes: 8 * REQUEST_BYTES,
            deadline: queue.batch_send_deadline.unwrap_or(default_deadline),
            form: FORM,
        };
        let mut options = arguments.common.options(&REMOTE_WRITE_HEADERS, retry, batching, wal, storage)?;
        if arguments.message == Message::Second {
            let mut headers = options.endpoint.headers.clone();
            for (name, value) in REMOTE_WRITE_2_HEADERS {
                headers.insert(name, HeaderValue::from_static(value));
            }
            options.endpoint.newer_headers = Some(headers);
        }
        let known = Known {
            shaping: Shaping::new(arguments, external),
            message: arguments.message,
            metadata: arguments.metadata,
            sent_metadata: AtomicU64::new(0),
            shards: [
                ("prometheus_remote_storage_shards", lanes),
                ("prometheus_remote_storage_shards_desired", lanes),
                ("prometheus_remote_storage_shards_min", queue.min_shards),
                ("prometheus_remote_storage_shards_max", queue.max_shards),
            ],
        };
        Ok((Outbox::open(options)?, known))
    }
}

#[async_trait]
impl Component for RemoteWrite {
    const NAME: &'static str = "prometheus.remote_write";
    const EXPORTS: &'static [ExportType] = &[("receiver", export::metrics_receiver)];
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let external = Labels::new(&arguments.external_labels);
        let unowned = EndpointBlock::find_logs(
            &context.storage,
            arguments.endpoints.iter().map(|endpoint| &endpoint.common),
        )?;
        let deadline = if context.ownership.has_cluster() { DEADLINE_IN_CLUSTER } else { DEADLINE };
        let all = arguments.endpoints.iter().map(|endpoint| {
            RemoteWrite::endpoint(endpoint, &arguments.wal, &external, &context.storage, deadline)
        });
        let all = Group::new(all.collect::<anyhow::Result<_>>()?, unowned).in_context(&context);
        let endpoints = Arc::new(Endpoints {
            id: context.id.clone(),
            all,
            families: Families::default(),
            taken: Taken::default(),
            destination: arguments.destination(),
        });
        context.exports.set("receiver", Value::from(endpoints.clone() as MetricsReceiver));
        Ok(RemoteWrite { arguments, endpoints })
    }

    async fn run(&self, stop: CancellationToken) {
        let mut telling = JoinSet::new();
        for index in 0..self.endpoints.all.iter().len() {
            let endpoints = self.endpoints.clone();
            telling.spawn(async move { endpoints.tell(index).await });
        }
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
        self.endpoints.taken.collect(page, Instant::now());
        for (outbox, known) in self.endpoints.all.iter() {
            let figures = outbox.figures();
            let labels = [("remote_name", outbox.name()), ("url", outbox.url())];
            let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
            let seconds = |newest: &AtomicI64| newest.load(Ordering::Relaxed).max(0) as f64 / 1e3;
            let mut counter = |name: &str, help, value| page.counter(name, help, &labels, value);
            counter(
                "prometheus_remote_storage_samples_in_total",
                "Samples taken into the log.",
                count(&figures.accepted_items),
            );
            counter(
                "prometheus_remote_storage_samples_total",
                "Samples that the endpoint has acknowledged.",
                count(&figures.sent_items),
            );
            counter(
                "prometheus_remote_storage_samples_failed_total",
                "Samples that the endpoint refused for good.",
                count(&figures.rejected_items),
            );
            counter(
                "prometheus_remote_storage_samples_retried_total",
                "Samples sent again after an error that may pass.",
                count(&figures.retried_items),
            );
            for (reason, dropped) in
                [("log_full", &figures.refused_items), ("too_old", &figures.expired_items)]
            {
                page.counter(
                    "prometheus_remote_storage_samples_dropped_total",
                    "Samples not taken because the log had no room, or not sent because of sample_age_limit.",
                    &[labels[0], labels[1], ("reason", reason)],
                    count(dropped),
                );
            }
            page.counter(
                "prometheus_remote_storage_metadata_total",
                "Families that were described to the endpoint apart from samples.",
                &labels,
                count(&known.sent_metadata),
            );
            if known.message == Message::Second {
                page.gauge(
                    "alloy_remote_write_protocol_fallback",
                    "1: the endpoint does not take remote-write 2.0 and gets 1.0.",
                    &labels,
                    if outbox.wants_newer() { 0.0 } else { 1.0 },
                );
            }
            figures.collect_rejected(page, "alloy_remote_write_samples_rejected_total", &labels);
            let mut counter = |name: &str, help, value| page.counter(name, help, &labels, value);
            counter(
                "prometheus_remote_storage_bytes_total",
                "Bytes of acknowledged requests.",
                count(&figures.sent_bytes),
            );
            counter(
                "prometheus_remote_storage_metadata_bytes_total",
                "Bytes of requests with metadata alone: none, prometheus_remote_storage_bytes_total has all.",
                0,
            );
            let mut gauge = |name: &str, help, value| page.gauge(name, help, &labels, value);
            for (name, shards) in known.shards {
                gauge(name, "Requests that may be in flight, and the limits of their number.", shards as f64);
            }
            gauge(
                "prometheus_remote_storage_highest_timestamp_in_seconds",
                "Newest timestamp taken into the log.",
                seconds(&figures.newest_accepted_ms),
            );
            gauge(
                "prometheus_remote_storage_queue_highest_sent_timestamp_seconds",
                "Newest timestamp that the endpoint has acknowledged.",
                seconds(&figures.newest_sent_ms),
            );
            page.histogram(
                "prometheus_remote_storage_sent_batch_duration_seconds",
                "Time of one request.",
                &labels,
                &figures.request_seconds,
            );
            outbox.collect(page, &labels);
        }
    }
}

impl Endpoints {
    /// Sends the metadata of all metric families to one endpoint, again and again. The metadata
    /// goes through the log as samples do, so it also reaches an endpoint that was away.
    async fn tell(&self, index: usize) {
        let Some((outbox, known)) = self.all.iter().nth(index).filter(|(_, known)| known.metadata.send)
        else {
            return;
        };
        let interval = known.metadata.send_interval;
        let mut turn = interval_at(tokio::time::Instant::now() + interval, interval);
        turn.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            turn.tick().await;
            // In version 2.0 the metadata is sent with each series. If the last copy still waits in
            // the log, another copy is useless.
            if outbox.wants_newer() || outbox.log().lag >= interval {
                continue;
            }
            let (pieces, families) =
                self.families.pieces(known.metadata.max_samples_per_send, Instant::now());
            // Metadata that the log refuses is sent again in the next turn.
            if outbox.accept(&pieces).await.is_ok() {
                known.sent_metadata.fetch_add(families as u64, Ordering::Relaxed);
            }
        }
    }
}

#[async_trait]
impl Consumer<SampleBatch> for Endpoints {
    /// Stores the batch in the log of each endpoint. Each log has its own limit: a full log loses
    /// the batch (and counts it) without delaying the other endpoints. An error is returned only if
    /// all logs refuse the batch.
    async fn consume(&self, batch: &SampleBatch) -> Result<(), ConsumeError> {
        let mut refused = None;
        let mut taken = false;
        let mut made = Made::default();
        // The metadata of known series was noted with an earlier batch.
        if batch.points().is_none() {
            self.families.note(batch.metadata(), Instant::now());
        }
        for (outbox, known) in self.all.iter() {
            let message = if outbox.wants_newer() { Message::Second } else { Message::First };
            let pieces = known.shaping.pieces(batch, message, &mut made);
            match outbox.accept(pieces).await {
                Ok(()) => taken = true,
                Err(error) => refused = Some(error),
            }
        }
        match refused {
            Some(error) if !taken => Err(error.refusal(&self.id)),
            _ => {
                self.taken.note(batch, Instant::now());
                Ok(())
            }
        }
    }

    fn destination(&self) -> Option<String> {
        Some(self.destination.clone())
    }

    async fn durable(&self) {
        self.all.durable().await;
    }

    async fn flush(&self) {
        self.all.flush().await;
    }
}

#[cfg(test)]
mod tests;
