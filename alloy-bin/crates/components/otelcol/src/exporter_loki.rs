//! `otelcol.exporter.loki`: converts OTLP logs to Loki lines and passes them to components of the
//! namespace `loki`.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use crate::losses::{NOT_CONVERTIBLE, WRONG_SIGNAL};
use alloy_component::{
    Component, ConsumeError, Consumer, Context, ExportType, Fanout, LogsReceiver, OtelConsumer,
    discard_otlp, export,
};
use alloy_config::{Body, Decode, Value};
use alloy_formats::telemetry::{
    Collect, LogBatch, OtlpBatch, Page, Signal, metrics, write_metrics,
};
use alloy_otlp_core::{first_resource, otlp_to_loki};
use alloy_system::Flow;

/// The arguments of `otelcol.exporter.loki`.
pub struct Arguments(Fanout<LogBatch>);

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        let forward_to: Vec<LogsReceiver> = body.required("forward_to");
        Arguments(Fanout::new(forward_to))
    }
}

/// The component `otelcol.exporter.loki`.
pub struct ExporterLoki {
    bridge: Arc<Bridge>,
}

metrics! {
    struct Bridge {
        next: Mutex<Fanout<LogBatch>>,
        /// Log records that became lines.
        processed: AtomicU64 = counter("otelcol_exporter_loki_entries_processed_total"),
        /// Log records that can't be lines.
        failed: AtomicU64 = counter("otelcol_exporter_loki_entries_failed_total"),
    }
}

impl Bridge {
    fn next(&self) -> Fanout<LogBatch> {
        self.next
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }
}

#[async_trait]
impl Component for ExporterLoki {
    const NAME: &'static str = "otelcol.exporter.loki";
    const EXPORTS: &'static [ExportType] = &[("input", export::otel_consumer)];
    const FLOW: Flow = Flow::Converts;
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let (next, processed, failed) = (
            Mutex::new(arguments.0),
            AtomicU64::new(0),
            AtomicU64::new(0),
        );
        let bridge = Arc::new(Bridge {
            next,
            processed,
            failed,
        });
        context
            .exports
            .set("input", Value::from(bridge.clone() as OtelConsumer));
        Ok(ExporterLoki { bridge })
    }

    async fn run(&self, stop: CancellationToken) {
        stop.cancelled().await;
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        *self
            .bridge
            .next
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = arguments.0;
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        self.bridge.collect(page);
        let read = self.bridge.processed.load(Ordering::Relaxed)
            + self.bridge.failed.load(Ordering::Relaxed);
        write_metrics! { page,
            /// Log records that were read.
            counter("otelcol_exporter_loki_entries_total") = read,
        }
    }
}

#[async_trait]
impl Consumer<OtlpBatch> for Bridge {
    async fn consume(&self, batch: &OtlpBatch) -> Result<(), ConsumeError> {
        if batch.signal != Signal::Logs {
            discard_otlp(
                batch,
                &WRONG_SIGNAL,
                batch.items.into(),
                "otelcol.exporter.loki takes logs alone",
            );
            return Ok(());
        }
        let now_ns = alloy_system::now_ns();
        // The first resource usually identifies the sender. Lines of one sender share a lane and so
        // stay in order.
        let lane = twox_hash::XxHash3_64::oneshot(first_resource(batch));
        let (lines, dropped, reason) = otlp_to_loki(batch, lane, now_ns);
        if !lines.is_empty() {
            self.next().hand_on(&lines).await?;
        }
        self.processed
            .fetch_add(lines.len() as u64, Ordering::Relaxed);
        if dropped > 0 {
            self.failed.fetch_add(dropped, Ordering::Relaxed);
            discard_otlp(batch, &NOT_CONVERTIBLE, dropped, reason);
        }
        Ok(())
    }

    async fn durable(&self) {
        self.next().durable().await;
    }

    async fn flush(&self) {
        self.next().flush().await;
    }
}
