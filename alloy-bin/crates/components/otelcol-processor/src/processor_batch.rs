//! `otelcol.processor.batch`: combines many small messages into a few large ones. The senders get
//! their answer only when the consumers have accepted the large message, so a crash cannot lose
//! acknowledged data. No message waits for others, because many clients send one request at a time:
//! a batch has the messages that arrived while the last one was being passed on.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use alloy_collector::{DebugMetrics, Output};
use alloy_component::{
    Attempt, Component, ConsumeError, Consumer, Context, ExportType, OtelConsumer, export,
};
use alloy_config::{Body, Decode, Value};
use alloy_formats::telemetry::{Collect, Histogram, OtlpBatch, Page, metrics, write_metrics};
use alloy_otlp_core::{join_otlp, otlp_part};
use alloy_system::Flow;

/// The arguments of `otelcol.processor.batch`.
pub struct Arguments {
    sizes: Sizes,
    output: Output,
}

#[derive(Debug, Clone, Copy, PartialEq)]
struct Sizes {
    /// The number of items from which no further message is added.
    send: u32,
    /// Largest number of items in a message. Zero means that there is no limit.
    max: u32,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        body.block::<DebugMetrics>("debug_metrics");
        let kept = "messages are combined only if all headers of their requests are equal";
        alloy_config::ignore_with_warning(body, &[("metadata_cardinality_limit", kept)]);
        let _: Vec<String> = body.optional("metadata_keys", Vec::new());
        let timeout: Duration = body.optional("timeout", Duration::from_millis(200));
        let mut sizes = Sizes {
            send: body.optional("send_batch_size", 2000),
            max: body.optional("send_batch_max_size", 3000),
        };
        if body.has("send_batch_max_size") && (1..EXPORTER_ITEMS).contains(&sizes.max) {
            body.warn_at(
                "send_batch_max_size",
                "send_batch_max_size does not limit requests, because exporters join batches again; \
                 set max_size in the exporter's block sending_queue > batch",
            );
        }
        if sizes.max != 0 && sizes.max < sizes.send {
            body.error_at(
                "send_batch_max_size",
                "must be zero or at least send_batch_size",
            );
        }
        if timeout.is_zero() {
            // As in the Collector, messages are not combined then.
            sizes.send = 0;
        }
        Arguments {
            sizes,
            output: body.required_block("output"),
        }
    }
}

/// The default of an exporter's `max_size`. A limit that is not below it holds for requests, too.
const EXPORTER_ITEMS: u32 = 8192;
/// Largest number of messages that wait while a large message is being passed on. Each of them is part
/// of its receiver's memory limit.
const WAITING_MAX: usize = 1024;
/// Size in bytes at which a message is sent, whatever its number of items.
const BYTES_MAX: usize = 16 << 20;

/// A message whose sender waits for an answer.
struct Waiting {
    batch: OtlpBatch,
    attempt: Attempt,
    answer: oneshot::Sender<Result<(), ConsumeError>>,
}

/// The component `otelcol.processor.batch`.
pub struct ProcessorBatch {
    sizes: Sizes,
    shared: Arc<Shared>,
    inboxes: Mutex<Option<[mpsc::Receiver<Waiting>; 3]>>,
}

metrics! {
    struct Shared {
        id: Arc<str>,
        doors: [mpsc::Sender<Waiting>; 3],
        output: Mutex<Output>,
        /// Messages sent, by what made them be sent.
        sent_full: AtomicU64 = counter("otelcol_processor_batch_batch_size_trigger_send_total"),
        /// Messages sent, by what made them be sent.
        sent_late: AtomicU64 = counter("otelcol_processor_batch_timeout_trigger_send_total"),
        /// Items in a message.
        sizes: Histogram = histogram("otelcol_processor_batch_batch_send_size"),
    }
}

/// The bounds of the histogram of items, as in the OpenTelemetry Collector.
const SIZE_BOUNDS: &[f64] = &[
    10.0, 25.0, 50.0, 75.0, 100.0, 250.0, 500.0, 750.0, 1000.0, 2000.0, 3000.0, 4000.0, 5000.0,
    6000.0, 7000.0, 8000.0, 9000.0, 10_000.0, 20_000.0, 30_000.0, 50_000.0, 100_000.0,
];

impl Shared {
    fn output(&self) -> Output {
        self.output
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }
}

#[async_trait]
impl Component for ProcessorBatch {
    const NAME: &'static str = "otelcol.processor.batch";
    const EXPORTS: &'static [ExportType] = &[("input", export::otel_consumer)];
    const FLOW: Flow = Flow::Converts;
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let (metrics, logs, traces) = (
            mpsc::channel(WAITING_MAX),
            mpsc::channel(WAITING_MAX),
            mpsc::channel(WAITING_MAX),
        );
        let shared = Arc::new(Shared {
            id: context.id.clone(),
            doors: [metrics.0, logs.0, traces.0],
            output: Mutex::new(arguments.output),
            sent_full: AtomicU64::new(0),
            sent_late: AtomicU64::new(0),
            sizes: Histogram::new(SIZE_BOUNDS),
        });
        context
            .exports
            .set("input", Value::from(shared.clone() as OtelConsumer));
        let inboxes = Mutex::new(Some([metrics.1, logs.1, traces.1]));
        Ok(ProcessorBatch {
            sizes: arguments.sizes,
            shared,
            inboxes,
        })
    }

    async fn run(&self, stop: CancellationToken) {
        let inboxes = self
            .inboxes
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        let Some([metrics, logs, traces]) = inboxes else {
            return;
        };
        let fill = |inbox| fill(self.sizes, &self.shared, inbox, stop.clone());
        tokio::join!(fill(metrics), fill(logs), fill(traces));
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        anyhow::ensure!(
            arguments.sizes == self.sizes,
            "other sizes need it to be built anew"
        );
        *self
            .shared
            .output
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = arguments.output;
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        self.shared.collect(page);
        write_metrics! { page,
            /// Groups of messages with the same headers: one, because no message waits for others.
            gauge("otelcol_processor_batch_metadata_cardinality") = 1.0,
        }
    }
}

#[async_trait]
impl Consumer<OtlpBatch> for Shared {
    async fn consume(&self, batch: &OtlpBatch) -> Result<(), ConsumeError> {
        if self.output().of(batch.signal).is_empty() {
            // The output counts data for which it has no consumer.
            return self.output().offer(batch).await;
        }
        let (answer, answered) = oneshot::channel();
        let closed = || ConsumeError::Closed {
            by: self.id.to_string(),
            reason: "it is stopping".to_owned(),
        };
        let waiting = Waiting {
            batch: batch.clone(),
            attempt: Attempt::current(),
            answer,
        };
        self.doors[batch.signal as usize]
            .send(waiting)
            .await
            .map_err(|_| closed())?;
        answered.await.unwrap_or_else(|_| Err(closed()))
    }

    async fn durable(&self) {
        self.output().durable().await;
    }

    async fn flush(&self) {
        self.output().flush().await;
    }
}

/// Collects messages of one signal and sends them in large ones until `stop`. Then sends the
/// messages that have already arrived.
async fn fill(
    sizes: Sizes,
    shared: &Shared,
    mut inbox: mpsc::Receiver<Waiting>,
    stop: CancellationToken,
) {
    loop {
        let first = tokio::select! {
            first = inbox.recv() => first,
            () = stop.cancelled(), if !inbox.is_closed() => {
                inbox.close();
                continue;
            }
        };
        let Some(first) = first else { return };
        let (mut items, mut bytes) = (first.batch.items, first.batch.body.len());
        let mut all = vec![first];
        let is_full = loop {
            if items >= sizes.send || bytes >= BYTES_MAX {
                break true;
            }
            let Ok(next) = inbox.try_recv() else {
                break false;
            };
            items = items.saturating_add(next.batch.items);
            bytes += next.batch.body.len();
            all.push(next);
        };
        let sent = if is_full {
            &shared.sent_full
        } else {
            &shared.sent_late
        };
        sent.fetch_add(1, Ordering::Relaxed);
        // A sender that no longer waits has given up, and will send its message again.
        all.retain(|waiting| waiting.attempt == Attempt::Last || !waiting.answer.is_closed());
        // A refusal means something else for each kind of attempt, each shared lane has its own order in a cluster, and tenants are never mixed.
        let kind = |waiting: &Waiting| {
            (
                waiting.attempt,
                waiting.batch.shared_lane,
                waiting.batch.headers.clone(),
            )
        };
        while let Some(first) = all.first().map(kind) {
            let same = all
                .extract_if(.., |waiting| kind(waiting) == first)
                .collect();
            first.0.scope(send(sizes, shared, same)).await;
        }
    }
}

async fn send(sizes: Sizes, shared: &Shared, all: Vec<Waiting>) {
    let batches: Vec<OtlpBatch> = all.iter().map(|waiting| waiting.batch.clone()).collect();
    let Some(joined) = join_otlp(&batches) else {
        return;
    };
    let output = shared.output().of(joined.signal).clone();
    let mut result = Ok(());
    let max = if sizes.max == 0 { u32::MAX } else { sizes.max };
    let (mut from, is_last) = (0, Attempt::current() == Attempt::Last);
    while (result.is_ok() || is_last) && (from < joined.items || from == 0) {
        let to = from.saturating_add(max).min(joined.items);
        let part = if to - from == joined.items {
            joined.clone()
        } else {
            otlp_part(&joined, from, to)
        };
        // The histogram is made for seconds: an item counts as one.
        shared
            .sizes
            .observe(Duration::from_secs((to - from).into()));
        let taken = if from == 0 {
            output.hand_on(&part).await
        } else {
            output.complete(&part).await
        };
        result = result.and(taken);
        if batches.len() > 1 || to - from < joined.items {
            tell(&batches, &part);
        }
        from = to.max(1);
    }
    for waiting in all {
        let _ = waiting.answer.send(result.clone());
    }
}

/// Reports the dropped items of a part to the senders. The original sender of an item is no longer
/// known, so the items are assigned to the senders in order, beginning with the first.
fn tell(batches: &[OtlpBatch], part: &OtlpBatch) {
    let (mut dropped, reason) = part.dropped.so_far();
    for batch in batches {
        let share = dropped.min(u64::from(batch.items).saturating_sub(batch.dropped.so_far().0));
        if share > 0 {
            batch.dropped.note(share, &reason);
        }
        dropped -= share;
    }
}

#[cfg(test)]
mod tests;
