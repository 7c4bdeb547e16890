//! `otelcol.exporter.prometheus`: converts OTLP metrics to samples and passes them to components of
//! the namespace `prometheus`.
//!
//! | file | purpose |
//! | --- | --- |
//! | `collisions.rs` | finds resources that write the same series |
//! | `known_series.rs` | recognizes messages with the series of the last one |
//! | `sharing.rs` | in a cluster, passes each resource to the member that writes its series |

mod collisions;
mod known_series;
mod sharing;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use self::collisions::{COLLISION, Collisions};
use self::known_series::{KnownSeries, Next};
use self::sharing::Shared;
use crate::losses::{NOT_CONVERTIBLE, WRONG_SIGNAL};
use crate::screening::Screening;
use crate::summaries::{instance_id, read_has_instance};
use alloy_collector::DebugMetrics;
use alloy_component::{
    Attempt, Component, ConsumeError, Consumer, Context, ExportType, Fanout, MetricsReceiver,
    OneWriter, OtelConsumer, Share, discard_otlp, export,
};
use alloy_config::{Body, Decode, Value};
use alloy_formats::telemetry::{
    Collect, Lanes, OtlpBatch, Page, SampleBatch, Signal, metrics, pushed_lane, write_metrics,
};
use alloy_otlp_core::{
    Deltas, PrometheusOptions, Resource, Translated, Writer, fitting_otlp_parts,
};
use alloy_ownership::Sharing;
use alloy_system::Flow;
use alloy_system::memory::{Budget, StateShare};

/// The arguments of `otelcol.exporter.prometheus`.
pub struct Arguments {
    now: ActiveSettings,
    gc_frequency: Duration,
    sharing: Sharing,
    /// True if the totals of deltas have their writer in a label.
    has_instance: bool,
}

/// The conversion options and the consumers, which can change while the component runs.
#[derive(Clone)]
struct ActiveSettings {
    options: PrometheusOptions,
    next: Fanout<SampleBatch>,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        body.block::<DebugMetrics>("debug_metrics");
        alloy_config::only(
            body,
            "start_timestamp_zero_ingestion",
            false,
            "no zeros are put in here; leave it out",
        );
        // In Alloy the default is false, because the feature is experimental there. Here, the
        // component that sends metadata decides.
        alloy_config::always(
            body,
            "honor_metadata",
            true,
            "metadata is always passed on; metadata_config { send = false } in prometheus.remote_write drops it",
        );
        let options = PrometheusOptions {
            target_info: body.optional("include_target_info", true),
            scope_info: body.optional("include_scope_info", false),
            scope_labels: body.optional("include_scope_labels", true),
            suffixes: body.optional("add_metric_suffixes", true),
            resource_labels: body.optional("resource_to_telemetry_conversion", false),
            keep_identifying: body.optional("keep_identifying_resource_attributes", false),
            custom_buckets: body.optional("convert_classic_histograms_to_nhcb", false),
        };
        let gc_frequency = body.optional("gc_frequency", Duration::from_secs(300));
        if gc_frequency.is_zero() {
            body.error_at("gc_frequency", "must be above zero");
        }
        let forward_to: Vec<MetricsReceiver> = body.required("forward_to");
        let sharing = Sharing::read_for_pushes(body).unwrap_or(Sharing::Clustered);
        Arguments {
            now: ActiveSettings {
                options,
                next: Fanout::new(forward_to),
            },
            gc_frequency,
            sharing,
            has_instance: read_has_instance(body),
        }
    }
}

/// Largest number of resources that are processed at the same time. Resources of one lane are
/// processed in order, because receivers require this order and because deltas have to be summed in
/// it.
const STRIPES: usize = 64;
/// The largest part of a message that is converted at once, unless a 64th of the memory budget is less. Histograms become
/// about 15 times as large, and the conversion of a resource ends at 128 MiB.
const PART_BYTES_MAX: usize = 4 << 20;
/// The number of points up to which a part is not halved. Each half repeats the resource, which may be most of the message.
const PART_POINTS_MIN: u32 = 1000;

/// The component `otelcol.exporter.prometheus`.
pub struct ExporterPrometheus {
    bridge: Arc<Bridge>,
    sharing: Sharing,
    has_instance: bool,
    /// The way to other members, if the agent is in a cluster and shares the resources.
    shared: Option<Arc<Shared>>,
}

/// The progress within a message.
struct Progress {
    /// True if the message is converted in parts.
    has_parts: bool,
    /// True if the receivers have got samples of it.
    is_begun: bool,
}

/// The state of the resources that are processed one after the other.
#[derive(Default)]
struct Stripe {
    known_series: Lanes<KnownSeries>,
    collisions: Lanes<Collisions>,
    /// In a cluster and for large messages, the latest timestamp of each resource, by the hash of its attributes.
    latest_ms: Lanes<i64>,
}

impl Stripe {
    /// True if the resource has had a later sample than all of these.
    fn is_late(&mut self, resource: &Resource<'_>, samples: &SampleBatch) -> bool {
        let latest_ms = match samples.points() {
            Some(points) => points.iter().map(|(time_ms, _)| *time_ms).max(),
            None => samples.iter().map(|sample| sample.timestamp_ms).max(),
        };
        let Some(latest_ms) = latest_ms else {
            return false;
        };
        let (key, now) = (resource.attributes_hash(), Instant::now());
        let is_late = self
            .latest_ms
            .get(key, now)
            .is_some_and(|before_ms| *before_ms > latest_ms);
        if !is_late {
            self.latest_ms.insert(key, latest_ms, now);
        }
        is_late
    }
}

metrics! {
    struct Bridge {
        now: Mutex<ActiveSettings>,
        gc_frequency: Mutex<Duration>,
        stripes: [tokio::sync::Mutex<Stripe>; STRIPES],
        deltas: RwLock<Deltas>,
        deltas_memory: Mutex<StateShare>,
        /// Samples made of metrics and taken by the receivers.
        samples: AtomicU64 = counter("alloy_otelcol_exporter_prometheus_samples_total"),
        /// Data points that can't be said in Prometheus.
        dropped: AtomicU64 = counter("alloy_otelcol_exporter_prometheus_dropped_points_total"),
    }
}

impl Bridge {
    fn new(
        Arguments {
            now, gc_frequency, ..
        }: Arguments,
    ) -> Self {
        let bridge = Bridge {
            now: Mutex::new(now),
            gc_frequency: Mutex::new(gc_frequency),
            stripes: std::array::from_fn(|_| tokio::sync::Mutex::default()),
            deltas: RwLock::default(),
            deltas_memory: Mutex::default(),
            samples: AtomicU64::new(0),
            dropped: AtomicU64::new(0),
        };
        bridge.change_deltas(|_| ());
        bridge
    }

    /// Changes the totals, and lets their limit follow the memory that other components leave.
    fn change_deltas(&self, change: impl FnOnce(&mut Deltas)) {
        let mut deltas = self.deltas.write().unwrap_or_else(PoisonError::into_inner);
        change(&mut deltas);
        let mut memory = self
            .deltas_memory
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        memory.set(deltas.bytes());
        deltas.set_bytes_max(memory.bytes_max());
    }

    fn now(&self) -> ActiveSettings {
        self.now
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    fn age(&self) -> Duration {
        *self
            .gc_frequency
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the samples of the resource with this index. If its last message had the same series, their labels are
    /// only read when somebody needs them, which sets `was_read`.
    fn translate(
        &self,
        batch: &OtlpBatch,
        (index, resource): (usize, &Resource<'_>),
        (writer, options): (Writer, PrometheusOptions),
        known_series: &mut KnownSeries,
        was_read: &Arc<AtomicBool>,
    ) -> Translated {
        let now = Instant::now();
        let next = known_series.look(resource, options, now);
        if let Next::Again(series, points) = next {
            let (body, was_read) = (batch.body.clone(), was_read.clone());
            let lane = resource.lane;
            let read = move || {
                was_read.store(true, Ordering::Relaxed);
                let mut resource = Resource::all(&body)
                    .nth(index)
                    .expect("the message has not changed");
                resource.lane = lane;
                resource.translate(options, &Deltas::default(), now).samples
            };
            let samples = SampleBatch::again(resource.lane, series, points, Arc::new(read));
            return Translated {
                samples,
                ..Translated::default()
            };
        }
        let mut translated = {
            let deltas = self.deltas.read().unwrap_or_else(PoisonError::into_inner);
            resource.translate_as(writer, options, &deltas, now)
        };
        if let Next::Expect(read) = next {
            known_series.expect(&mut translated, &read, now);
        }
        translated
    }

    /// Converts metrics, and passes the samples to the receivers. `share` is `None` if no other agent has these series.
    async fn convert(&self, batch: &OtlpBatch, share: Option<Share>) -> Result<(), ConsumeError> {
        let screening = Screening::of(batch);
        let part_bytes = PART_BYTES_MAX.min(Budget::shared().bytes() / 64);
        let fits =
            |part: &OtlpBatch| part.body.len() <= part_bytes || part.items <= PART_POINTS_MIN;
        let mut progress = Progress {
            has_parts: !fits(screening.sound()),
            is_begun: false,
        };
        let mut result = Ok(());
        for part in fitting_otlp_parts(screening.sound(), fits) {
            result = result.and(self.write_part(&part, share, &mut progress).await);
            if result.is_err() && Attempt::current() != Attempt::Last {
                break;
            }
        }
        screening.finish(result)
    }

    async fn write_part(
        &self,
        batch: &OtlpBatch,
        share: Option<Share>,
        progress: &mut Progress,
    ) -> Result<(), ConsumeError> {
        let writer = share.map_or(Writer::Single, |share| {
            share
                .sole_since
                .map_or(Writer::OneOfSeveral, Writer::SingleSince)
        });
        let ActiveSettings { options, next } = self.now();
        let (mut dropped, mut reason) = (0, "");
        let (attempt, mut result) = (Attempt::current(), Ok(()));
        for (index, mut resource) in Resource::all(&batch.body).enumerate() {
            if let Some(share) = share {
                resource.lane = pushed_lane(resource.lane ^ share.destination);
            }
            let mut stripe = self.stripes[(resource.lane % STRIPES as u64) as usize]
                .lock()
                .await;
            let mut known_series = stripe
                .known_series
                .remove(resource.lane)
                .unwrap_or_default();
            let was_read = Arc::new(AtomicBool::new(false));
            let mut translated = self.translate(
                batch,
                (index, &resource),
                (writer, options),
                &mut known_series,
                &was_read,
            );
            let may_repeat = share.is_some() || progress.has_parts;
            if may_repeat && stripe.is_late(&resource, &translated.samples) {
                // The connectors of all members, and the parts of a message, have the same resources. Their series differ,
                // except for these.
                let options = PrometheusOptions {
                    target_info: false,
                    scope_info: false,
                    ..options
                };
                let deltas = self.deltas.read().unwrap_or_else(PoisonError::into_inner);
                translated = resource.translate_as(writer, options, &deltas, Instant::now());
            }
            // Deltas of several resources are added up.
            if translated.additions.is_empty() {
                let (mut collisions, now) = (
                    stripe.collisions.remove(resource.lane).unwrap_or_default(),
                    Instant::now(),
                );
                if let Some(series) = collisions.find(
                    resource.unordered_attributes_hash(),
                    &translated.samples,
                    now,
                ) {
                    alloy_system::report(&COLLISION, series);
                }
                stripe.collisions.insert(resource.lane, collisions, now);
            }
            let mut taken = Ok(());
            if !translated.samples.is_empty() {
                let samples = &translated.samples;
                taken = match (progress.is_begun, share, attempt) {
                    (false, ..) | (.., Attempt::Last) => next.hand_on(samples).await,
                    (true, None, _) => next.complete(samples).await,
                    // If the reserve is full too, another member writes the same samples.
                    (true, Some(_), _) => Attempt::Committed.scope(next.hand_on(samples)).await,
                };
                progress.is_begun = true;
                if was_read.load(Ordering::Relaxed) {
                    known_series.was_read();
                }
            }
            stripe
                .known_series
                .insert(resource.lane, known_series, Instant::now());
            match attempt {
                // Receivers that have room get the other resources too.
                Attempt::Last => result = result.and(taken),
                _ => taken?,
            }
            self.samples
                .fetch_add(translated.samples.len() as u64, Ordering::Relaxed);
            // A stream may have been dropped because of a limit that is out of date.
            if !translated.additions.is_empty() || translated.dropped > 0 {
                self.change_deltas(|deltas| deltas.commit(translated.additions));
            }
            dropped += translated.dropped;
            reason = if reason.is_empty() {
                translated.reason
            } else {
                reason
            };
        }
        if dropped > 0 {
            self.dropped.fetch_add(dropped, Ordering::Relaxed);
            discard_otlp(batch, &NOT_CONVERTIBLE, dropped, reason);
        }
        result
    }
}

#[async_trait]
impl Component for ExporterPrometheus {
    const NAME: &'static str = "otelcol.exporter.prometheus";
    const EXPORTS: &'static [ExportType] = &[("input", export::otel_consumer)];
    const FLOW: Flow = Flow::Converts;
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let (sharing, has_instance) = (arguments.sharing, arguments.has_instance);
        let bridge = Arc::new(Bridge::new(arguments));
        if has_instance {
            let (name, now_ns) = (instance_id(&context), alloy_system::now_ns() as u64);
            bridge.change_deltas(|deltas| deltas.label_with(name, now_ns));
        }
        let shared =
            (sharing == Sharing::Clustered && context.ownership.has_cluster()).then(|| {
                let writer = OneWriter::new(&context.ownership, context.id.clone(), bridge.clone());
                Arc::new(Shared(writer))
            });
        let input: OtelConsumer = match &shared {
            Some(shared) => shared.clone(),
            None => bridge.clone(),
        };
        context.exports.set("input", Value::from(input));
        Ok(ExporterPrometheus {
            bridge,
            sharing,
            has_instance,
            shared,
        })
    }

    async fn run(&self, stop: CancellationToken) {
        let forgetting = async {
            while tokio::time::timeout(self.bridge.age(), stop.cancelled())
                .await
                .is_err()
            {
                let age = self.bridge.age();
                self.bridge
                    .change_deltas(|deltas| deltas.forget(Instant::now(), age));
            }
        };
        let following = async {
            if let Some(shared) = &self.shared {
                shared.0.follow(&stop).await;
            }
        };
        tokio::join!(forgetting, following);
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        anyhow::ensure!(
            arguments.sharing == self.sharing,
            "clustering is switched by a restart of the component"
        );
        anyhow::ensure!(
            arguments.has_instance == self.has_instance,
            "other series have to begin anew"
        );
        *self
            .bridge
            .now
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = arguments.now;
        *self
            .bridge
            .gc_frequency
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = arguments.gc_frequency;
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        self.bridge.collect(page);
        let streams = self
            .bridge
            .deltas
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .len();
        write_metrics! { page,
            /// Streams of deltas that are added up.
            gauge("alloy_otelcol_exporter_prometheus_delta_streams") = streams,
        }
        if let Some(shared) = &self.shared {
            shared.collect(page);
        }
    }
}

#[async_trait]
impl Consumer<OtlpBatch> for Bridge {
    async fn consume(&self, batch: &OtlpBatch) -> Result<(), ConsumeError> {
        if batch.signal != Signal::Metrics {
            discard_otlp(
                batch,
                &WRONG_SIGNAL,
                batch.items.into(),
                "otelcol.exporter.prometheus takes metrics alone",
            );
            return Ok(());
        }
        self.convert(batch, None).await
    }

    async fn durable(&self) {
        self.now().next.durable().await;
    }

    async fn flush(&self) {
        self.now().next.flush().await;
    }
}

#[cfg(test)]
mod tests;
