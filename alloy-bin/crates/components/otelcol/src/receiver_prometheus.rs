//! `otelcol.receiver.prometheus`: converts samples of components of the namespace `prometheus` to OTLP
//! metrics.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use crate::losses::NOT_CONVERTIBLE;
use alloy_collector::{DebugMetrics, Output};
use alloy_component::{
    Component, ConsumeError, Consumer, Context, ExportType, MetricsReceiver, export,
};
use alloy_config::{Body, Decode, Value};
use alloy_formats::telemetry::{Collect, Page, SampleBatch, Signal, is_shared_lane, metrics};
use alloy_otlp_core::prometheus_to_otlp;
use alloy_system::{Flow, discard};

/// The arguments of `otelcol.receiver.prometheus`.
pub struct Arguments(Output);

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        body.block::<DebugMetrics>("debug_metrics");
        Arguments(body.required_block("output"))
    }
}

/// The component `otelcol.receiver.prometheus`.
pub struct ReceiverPrometheus {
    bridge: Arc<Bridge>,
}

metrics! {
    struct Bridge {
        output: Mutex<Output>,
        /// Data points that the consumers have taken.
        points: AtomicU64 = counter("otelcol_receiver_accepted_metric_points_total", transport = "http"),
        /// Samples that can't be said in OTLP.
        dropped: AtomicU64 = counter("alloy_otelcol_receiver_prometheus_dropped_samples_total"),
    }
}

impl Bridge {
    fn output(&self) -> Output {
        self.output
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }
}

#[async_trait]
impl Component for ReceiverPrometheus {
    const NAME: &'static str = "otelcol.receiver.prometheus";
    const EXPORTS: &'static [ExportType] = &[("receiver", export::metrics_receiver)];
    const FLOW: Flow = Flow::Converts;
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let (points, dropped) = (AtomicU64::new(0), AtomicU64::new(0));
        let bridge = Arc::new(Bridge {
            output: Mutex::new(arguments.0),
            points,
            dropped,
        });
        context
            .exports
            .set("receiver", Value::from(bridge.clone() as MetricsReceiver));
        Ok(ReceiverPrometheus { bridge })
    }

    async fn run(&self, stop: CancellationToken) {
        stop.cancelled().await;
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        *self
            .bridge
            .output
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = arguments.0;
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        self.bridge.collect(page);
    }
}

#[async_trait]
impl Consumer<SampleBatch> for Bridge {
    async fn consume(&self, batch: &SampleBatch) -> Result<(), ConsumeError> {
        let output = self.output();
        let next = output.of(Signal::Metrics);
        if next.is_empty() {
            return Ok(());
        }
        let (mut metrics, dropped) = prometheus_to_otlp(batch, env!("CARGO_PKG_VERSION"));
        metrics.shared_lane = Some(batch.lane()).filter(|lane| is_shared_lane(*lane));
        if metrics.items > 0 {
            next.hand_on(&metrics).await?;
        }
        self.points
            .fetch_add(metrics.items.into(), Ordering::Relaxed);
        if dropped > 0 {
            self.dropped.fetch_add(dropped, Ordering::Relaxed);
            discard(
                &NOT_CONVERTIBLE,
                dropped,
                "samples that form no data point of OTLP",
            );
        }
        Ok(())
    }

    fn needs_types(&self) -> bool {
        true
    }

    async fn durable(&self) {
        self.output().durable().await;
    }

    async fn flush(&self) {
        self.output().flush().await;
    }
}
