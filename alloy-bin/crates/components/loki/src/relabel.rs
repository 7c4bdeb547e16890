//! `loki.relabel`: rewrites the labels of streams or drops streams, and forwards the rest.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use alloy_component::{
    Component, ConsumeError, Consumer, Context, Current, ExportType, Exports, Fanout, LogsReceiver,
    StageCounts, Unfinished, export,
};
use alloy_config::{Body, Capsule, Decode, Value};
use alloy_formats::telemetry::{
    Collect, Labels, LogBatch, LogStream, Page, metrics, write_metrics,
};
use alloy_relabel::{Drops, LabelSet, RuleCounts, Rules};
use alloy_system::{Fault, Flow, report};

const NO_LABEL: Fault = Fault::notice(
    "No label left",
    "the rules remove all labels of a stream, so its lines are dropped",
    "Keep a label, or drop the stream with `action = \"drop\"`.",
);

/// The arguments of the block.
pub struct Arguments {
    forward_to: Vec<LogsReceiver>,
    rules: Rules,
    max_cache_size: usize,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        Arguments {
            forward_to: body.required("forward_to"),
            rules: Rules::read(body, "rule"),
            max_cache_size: body.optional("max_cache_size", 10_000),
        }
    }
}

/// The `loki.relabel` component.
pub struct Relabel {
    receiver: Arc<Receiver>,
    exports: Exports,
}

/// The receiver to which other components send. It stays the same when the arguments change.
struct Receiver {
    now: Current<ActiveSettings>,
    metrics: RelabelMetrics,
}

metrics! {
    #[derive(Default)]
    struct RelabelMetrics {
        /// Lines that the component has got.
        processed: AtomicU64 = counter("loki_relabel_entries_processed"),
        /// Lines that the component has passed on.
        written: AtomicU64 = counter("loki_relabel_entries_written"),
        /// Times that the cache had the result of the rules.
        hits: AtomicU64 = counter("loki_relabel_cache_hits"),
        /// Times that the rules had to run.
        misses: AtomicU64 = counter("loki_relabel_cache_misses"),
    }
}

/// The settings that result from the arguments.
struct ActiveSettings {
    rules: Rules,
    max_cache_size: usize,
    next: Fanout<LogBatch>,
    /// The new labels of each known stream, or the index of the rule that drops it.
    known: Mutex<HashMap<Labels, Result<Labels, usize>>>,
    counts: RuleCounts,
}

impl ActiveSettings {
    fn new(arguments: Arguments) -> Self {
        let Arguments {
            forward_to,
            rules,
            max_cache_size,
        } = arguments;
        ActiveSettings {
            counts: RuleCounts::new(&rules),
            rules,
            max_cache_size,
            next: Fanout::new(forward_to),
            known: Mutex::default(),
        }
    }

    /// Returns the remaining streams, for each of them the place of its first entry in the old batch, and the dropped
    /// lines.
    fn relabel(&self, batch: &LogBatch, metrics: &RelabelMetrics) -> (LogBatch, Vec<usize>, Drops) {
        let mut kept = batch.with_streams(Vec::new());
        let (mut places, mut place, mut drops) = (Vec::new(), 0, Drops::default());
        for stream in &batch.streams {
            match self.outcome(&stream.labels, metrics) {
                Ok(labels) => {
                    kept.streams.push(LogStream {
                        labels,
                        entries: stream.entries.clone(),
                    });
                    places.push(place);
                }
                Err(rule) => drops.add(rule, stream.entries.len()),
            }
            place += stream.entries.len();
        }
        (kept, places, drops)
    }

    fn outcome(&self, labels: &Labels, metrics: &RelabelMetrics) -> Result<Labels, usize> {
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(outcome) = known.get(labels) {
            metrics.hits.fetch_add(1, Relaxed);
            return outcome.clone();
        }
        metrics.misses.fetch_add(1, Relaxed);
        let mut set = LabelSet::new(labels.iter());
        let outcome = self
            .rules
            .try_apply(&mut set)
            .map(|()| Labels::new(set.into_pairs()));
        if outcome
            .as_ref()
            .is_ok_and(|labels| labels.iter().next().is_none())
        {
            // Such a stream cannot be sent. It stays out of the cache, so that it is reported as long as it has lines.
            report(&NO_LABEL, labels.as_ref());
            return Err(self.rules.len());
        }
        if known.len() >= self.max_cache_size {
            // Rules are cheap and there are few streams. So clearing the cache costs less than
            // tracking which entries are unused.
            known.clear();
        }
        if self.max_cache_size > 0 {
            known.insert(labels.clone(), outcome.clone());
        }
        outcome
    }
}

#[async_trait]
impl Component for Relabel {
    const NAME: &'static str = "loki.relabel";
    const EXPORTS: &'static [ExportType] = &[
        ("receiver", export::logs_receiver),
        ("rules", Rules::placeholder),
    ];
    const FLOW: Flow = Flow::Filters;
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let now = ActiveSettings::new(arguments);
        let rules = Value::from(Capsule::new(Arc::new(now.rules.clone())));
        let receiver = Arc::new(Receiver {
            now: Current::new(now),
            metrics: RelabelMetrics::default(),
        });
        context
            .exports
            .set("receiver", Value::from(receiver.clone() as LogsReceiver));
        context.exports.set("rules", rules);
        Ok(Relabel {
            receiver,
            exports: context.exports,
        })
    }

    async fn run(&self, stop: CancellationToken) {
        stop.cancelled().await;
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        let (before, now) = (self.receiver.now.get(), ActiveSettings::new(arguments));
        if now.rules != before.rules {
            self.exports
                .set("rules", Capsule::new(Arc::new(now.rules.clone())).into());
        }
        self.receiver.now.set(now);
        Ok(())
    }

    fn stages(&self) -> Vec<StageCounts> {
        let now = self.receiver.now.get();
        StageCounts::of_rules(&now.rules, &now.counts)
    }

    fn collect(&self, page: &mut Page) {
        self.receiver.metrics.collect(page);
        let size = self
            .receiver
            .now
            .get()
            .known
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .len();
        write_metrics! { page,
            /// Streams whose new labels are in the cache.
            gauge("loki_relabel_cache_size") = size,
        }
    }
}

#[async_trait]
impl Consumer<LogBatch> for Receiver {
    async fn consume(&self, batch: &LogBatch) -> Result<(), ConsumeError> {
        let now = self.now.get();
        let (kept, _, drops) = now.relabel(batch, &self.metrics);
        if !kept.is_empty() {
            now.next.hand_on(&kept).await?;
        }
        now.counts.add(batch.len(), &drops);
        self.metrics
            .processed
            .fetch_add(batch.len() as u64, Relaxed);
        self.metrics.written.fetch_add(kept.len() as u64, Relaxed);
        Ok(())
    }

    fn joins(&self) -> bool {
        self.now.get().next.joins()
    }

    fn unfinished(&self, batch: &LogBatch) -> Option<Unfinished> {
        let now = self.now.get();
        let (kept, places, _) = now.relabel(batch, &RelabelMetrics::default());
        let next = now.next.unfinished(&kept)?;
        let mut from = next.from;
        for (stream, place) in kept.streams.iter().zip(places) {
            if from < stream.entries.len() {
                return Some(Unfinished {
                    from: place + from,
                    ..next
                });
            }
            from -= stream.entries.len();
        }
        None
    }

    fn remembers(&self) -> bool {
        self.now.get().next.remembers()
    }

    fn remember(&self, earlier: &LogBatch) {
        let now = self.now.get();
        now.next
            .remember(&now.relabel(earlier, &RelabelMetrics::default()).0);
    }

    async fn durable(&self) {
        self.now.get().next.durable().await;
    }

    async fn flush(&self) {
        self.now.get().next.flush().await;
    }
}
