//! `prometheus.remote_write`: encodes each batch once, stores it in a log for each endpoint, and
//! sends it from there.

mod arguments;
mod custom_buckets;
mod families;
mod joining;
mod last_records;
mod order;
mod record;
mod series;
mod shaping;
mod shards;
mod taken;
mod tenants;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use http::HeaderValue;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval_at};

use crate::future_samples::Timely;
use alloy_component::{ConsumeError, Context, ExportType, SeriesPath, export};
use alloy_delivery::{
    Batching, Form, Group, NewerForm, OnTooManyRequests, Options, Outbox, Piece, Retry, Sink,
    SinkArguments, SinkComponent, WalSettings,
};
use alloy_formats::telemetry::{Labels, Page, SampleBatch, write_metrics};
use alloy_formats::{
    REMOTE_WRITE_2_HEADERS, REMOTE_WRITE_HEADERS, is_remote_write_2, join_remote_write_2,
    older_remote_write, split, with_points,
};
use alloy_relabel::Rules;
use alloy_system::{EndpointRules, Flow, discard};
pub use arguments::Arguments;
use arguments::{EndpointArguments, Message, MetadataConfig};
use families::Families;
use shaping::{Made, Shaping};
use shards::Shards;
use taken::Taken;
use tenants::INVALID_TENANT;

/// Default number of requests in flight for an endpoint without a backlog; `queue_config` can change it. Four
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
    splice: joining::join_records,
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
pub type RemoteWrite = SinkComponent<Arguments>;

/// The endpoints of the component.
pub struct Endpoints {
    id: Arc<str>,
    all: Group<EndpointState>,
    families: Families,
    taken: Taken,
    /// The counts for `alloy doctor` of each endpoint that has rules, if there are several endpoints.
    rules: Vec<Option<Arc<EndpointRules>>>,
    /// See [`Sink::destination`].
    destination: String,
    paths: Vec<SeriesPath>,
}

/// The component's own data for an endpoint.
pub struct EndpointState {
    shaping: Shaping,
    message: Message,
    metadata: MetadataConfig,
    sent_metadata: AtomicU64,
    shards: Shards,
}

impl EndpointArguments {
    fn options(
        &self,
        wal: &WalSettings,
        external: &Labels,
        storage: &Path,
        default_deadline: Duration,
    ) -> anyhow::Result<(Options, EndpointState)> {
        let queue = &self.queue;
        let retry = Retry {
            min_backoff: queue.min_backoff,
            max_backoff: queue.max_backoff,
            on_too_many_requests: OnTooManyRequests::from_flag(queue.retry_on_http_429),
            age_limit: (!queue.sample_age_limit.is_zero()).then_some(queue.sample_age_limit),
        };
        let shards = Shards::new(queue, Instant::now());
        let batching = Batching {
            lanes: shards.lanes(),
            max_items: queue.max_samples_per_send,
            max_bytes: REQUEST_BYTES,
            in_flight_bytes: 8 * REQUEST_BYTES,
            deadline: queue.batch_send_deadline.unwrap_or(default_deadline),
            form: FORM,
        };
        let mut options =
            self.common
                .options(&REMOTE_WRITE_HEADERS, retry, batching, wal, storage)?;
        if self.message == Message::Second {
            let mut headers = options.endpoint.headers.clone();
            for (name, value) in REMOTE_WRITE_2_HEADERS {
                headers.insert(name, HeaderValue::from_static(value));
            }
            options.endpoint.newer_headers = Some(headers);
        }
        let state = EndpointState {
            shaping: Shaping::new(self, external),
            message: self.message,
            metadata: self.metadata,
            sent_metadata: AtomicU64::new(0),
            shards,
        };
        options.policy = options
            .policy
            .with_series()
            .with_requests_max(queue.max_shards);
        options.policy.has_tenants = self.tenant_label.is_some();
        Ok((options, state))
    }
}

impl Arguments {
    /// Returns for each endpoint its rules, and the records that its WAL would get for a batch. This is for `alloy test`,
    /// and stores nothing.
    pub fn preview(&self, batch: &SampleBatch) -> Vec<(&Rules, Vec<Piece>)> {
        let external = Labels::new(&self.external_labels);
        let mut previews = Vec::new();
        for endpoint in &self.endpoints {
            let shaping = Shaping::new(endpoint, &external);
            let pieces = shaping.pieces(&[batch], endpoint.message, &mut Made::default());
            previews.push((&endpoint.rules, pieces.to_vec()));
        }
        previews
    }
}

impl SinkArguments for Arguments {
    const NAME: &'static str = "prometheus.remote_write";
    type Sink = Endpoints;

    fn open(&self, context: &Context) -> anyhow::Result<Endpoints> {
        let external = Labels::new(&self.external_labels);
        let deadline = if context.ownership.has_cluster() {
            DEADLINE_IN_CLUSTER
        } else {
            DEADLINE
        };
        let all = Group::open(&self.endpoints, context, |endpoint| {
            endpoint.options(&self.wal, &external, &context.storage, deadline)
        })?;
        let rules = all.iter().map(|(outbox, state)| {
            let is_counted = self.endpoints.len() > 1 && state.shaping.has_rules();
            is_counted.then(|| {
                context
                    .health
                    .account()
                    .counts()
                    .add_endpoint(outbox.name())
            })
        });
        Ok(Endpoints {
            rules: rules.collect(),
            id: context.id.clone(),
            all: all.when_full(self.wal.when_full),
            families: Families::default(),
            taken: Taken::default(),
            destination: self.destination(),
            paths: self.paths(),
        })
    }

    async fn run_beside(&self, endpoints: &Arc<Endpoints>) {
        let mut senders = JoinSet::new();
        for index in 0..endpoints.all.iter().len() {
            let endpoints = endpoints.clone();
            senders.spawn(alloy_system::essential(async move {
                endpoints.send_metadata(index).await
            }));
        }
        while senders.join_next().await.is_some() {}
    }
}

impl Endpoints {
    /// Sends the metadata of all metric families to one endpoint, again and again. The metadata
    /// goes through the log as samples do, so it also reaches an endpoint that was away.
    async fn send_metadata(&self, index: usize) {
        let Some((outbox, state)) = self
            .all
            .iter()
            .nth(index)
            // Each tenant would learn the names of all metrics.
            .filter(|(_, state)| state.metadata.send && !state.shaping.has_tenants())
        else {
            return;
        };
        let interval = state.metadata.send_interval;
        let mut turn = interval_at(tokio::time::Instant::now() + interval, interval);
        turn.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            turn.tick().await;
            // In version 2.0 the metadata is sent with each series. If the last copy still waits in
            // the log, another copy is useless.
            if outbox.wants_newer() || outbox.log().lag >= interval {
                continue;
            }
            let (pieces, families) = self
                .families
                .pieces(state.metadata.max_samples_per_send, Instant::now());
            // Metadata that the log refuses is sent again in the next turn.
            if outbox.accept(&pieces).await.is_ok() {
                state
                    .sent_metadata
                    .fetch_add(families as u64, Ordering::Relaxed);
            }
        }
    }
}

impl Sink for Endpoints {
    const EXPORT: ExportType = ("receiver", export::metrics_receiver);
    const FLOW: Flow = Flow::FiltersAndStores;
    const STORES_ALL_OR_NONE: bool = true;
    type Batch = SampleBatch;
    type Endpoint = EndpointState;

    fn endpoints(&self) -> &Group<EndpointState> {
        &self.all
    }

    async fn store(&self, batch: &SampleBatch) -> Result<(), ConsumeError> {
        self.store_several(std::slice::from_ref(batch)).await
    }

    fn stores_several(&self) -> bool {
        self.all
            .iter()
            .all(|(_, state)| !state.shaping.has_rules() && !state.shaping.has_tenants())
    }

    async fn store_several(&self, batches: &[SampleBatch]) -> Result<(), ConsumeError> {
        let timely: Vec<Option<Timely>> = batches.iter().map(Timely::of).collect();
        let batches: Vec<&SampleBatch> = std::iter::zip(batches, &timely)
            .map(|(batch, timely)| timely.as_ref().map_or(batch, |timely| &timely.batch))
            .collect();
        let now = Instant::now();
        for metadata in batches.iter().filter_map(|batch| batch.shared_metadata()) {
            self.families.note_shared(metadata, now);
        }
        let mut made = Made::default();
        let make = |(outbox, state): &(Outbox, EndpointState)| {
            let message = if outbox.wants_newer() {
                Message::Second
            } else {
                Message::First
            };
            state.shaping.pieces(&batches, message, &mut made)
        };
        let pieces: Vec<Arc<Vec<Piece>>> = self.all.iter().map(make).collect();
        self.all
            .store(&self.id, |endpoint| &pieces[endpoint])
            .await?;
        timely.iter().flatten().for_each(Timely::discard);
        if let Some((samples, name)) = made.invalid_tenants {
            discard(&INVALID_TENANT, samples, format_args!("{name:?}"));
        }
        for (rules, pieces) in self.rules.iter().zip(&pieces) {
            if let Some(rules) = rules {
                let taken = batches.iter().map(|batch| batch.len() as u64).sum();
                rules.count(
                    taken,
                    pieces.iter().map(|piece| u64::from(piece.items)).sum(),
                );
            }
        }
        for batch in batches {
            self.taken.note(batch, now);
            for (outbox, state) in self.all.iter().filter(|(outbox, _)| !outbox.wants_newer()) {
                state.shaping.discard_custom_buckets(outbox.name(), batch);
            }
        }
        Ok(())
    }

    fn destination(&self) -> Option<String> {
        Some(self.destination.clone())
    }

    fn paths(&self) -> Vec<SeriesPath> {
        self.paths.clone()
    }

    fn collect(&self, page: &mut Page) {
        self.taken.collect(page, Instant::now());
        for (outbox, state) in self.all.iter() {
            let labels = [("remote_name", outbox.name()), ("url", outbox.url())];
            let is_fallback = (state.message == Message::Second).then(|| !outbox.wants_newer());
            outbox.collect_as(page, &labels, "alloy_remote_write_samples_rejected_total", |page, metrics| {
                write_metrics! { page,
                    /// Samples written to the WAL.
                    counter("prometheus_remote_storage_samples_in_total") = metrics.accepted_items,
                    /// Samples that the endpoint has acknowledged.
                    counter("prometheus_remote_storage_samples_total") = metrics.sent_items,
                    /// Samples that the endpoint refused for good.
                    counter("prometheus_remote_storage_samples_failed_total") = metrics.rejected_items,
                    /// Samples sent again after an error that may pass.
                    counter("prometheus_remote_storage_samples_retried_total") = metrics.retried_items,
                    /// Samples refused because the WAL had no room, or not sent because of sample_age_limit.
                    counter("prometheus_remote_storage_samples_dropped_total", reason = ["log_full", "too_old"]) =
                        [metrics.not_taken_items(), metrics.expired_items.load(Ordering::Relaxed)],
                    /// Families that were described to the endpoint apart from samples.
                    counter("prometheus_remote_storage_metadata_total") = state.sent_metadata,
                    /// 1: the endpoint does not take remote-write 2.0 and gets 1.0.
                    gauge("alloy_remote_write_protocol_fallback") = is_fallback,
                    /// Bytes of acknowledged requests.
                    counter("prometheus_remote_storage_bytes_total") = metrics.sent_bytes,
                    /// Bytes of requests with metadata alone: none, prometheus_remote_storage_bytes_total has all.
                    counter("prometheus_remote_storage_metadata_bytes_total") = 0_u64,
                    /// Newest timestamp written to the WAL.
                    gauge("prometheus_remote_storage_highest_timestamp_in_seconds") =
                        seconds(&metrics.newest_accepted_ms),
                    /// Newest timestamp that the endpoint has acknowledged.
                    gauge("prometheus_remote_storage_queue_highest_sent_timestamp_seconds") =
                        seconds(&metrics.newest_sent_ms),
                    /// Time of one request.
                    histogram("prometheus_remote_storage_sent_batch_duration_seconds") = metrics.request_seconds,
                }
                state.shards.collect(page, outbox);
            });
        }
    }
}

fn seconds(timestamp_ms: &AtomicI64) -> f64 {
    timestamp_ms.load(Ordering::Relaxed).max(0) as f64 / 1e3
}

#[cfg(test)]
mod tests;
