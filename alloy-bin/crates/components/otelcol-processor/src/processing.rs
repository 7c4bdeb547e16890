//! Shared code of processors that handle each message on its own, without waiting for others.

use std::sync::{Arc, Mutex, PoisonError};

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use alloy_collector::{DebugMetrics, Output};
use alloy_component::{
    Component, ConsumeError, Consumer, Context, ExportType, OtelConsumer, export,
};
use alloy_config::{Body, Decode, Value};
use alloy_formats::telemetry::{OtlpBatch, Page, Signal};
use alloy_system::Flow;

/// The work of a processor on a message. It is created from the component's arguments.
pub trait Process: Send + Sync + 'static {
    /// The component's name.
    const NAME: &'static str;

    /// Reads the arguments, except for the block `output`, which has consumers for these signals.
    fn decode(body: &mut Body<'_>, signals: &[Signal]) -> Self;

    /// Returns the processed message. It may be empty.
    fn process(&self, batch: &OtlpBatch) -> OtlpBatch;

    /// Takes over the counters of the predecessor when the arguments change.
    fn inherit(&mut self, _predecessor: &Self) {}

    /// Writes the component's metrics.
    fn collect(&self, _page: &mut Page) {}
}

/// The arguments of a [`Processor`].
pub struct Arguments<P> {
    process: P,
    output: Output,
}

impl<P: Process> Decode for Arguments<P> {
    fn decode(body: &mut Body<'_>) -> Self {
        body.block::<DebugMetrics>("debug_metrics");
        let output: Output = body.required_block("output");
        let signals: Vec<Signal> = Signal::ALL
            .into_iter()
            .filter(|signal| !output.of(*signal).is_empty())
            .collect();
        Arguments {
            process: P::decode(body, &signals),
            output,
        }
    }
}

/// A component that processes messages and passes them on.
pub struct Processor<P> {
    stage: Arc<Stage<P>>,
}

struct Stage<P>(Mutex<(Arc<P>, Output)>);

impl<P> Stage<P> {
    fn now(&self) -> (Arc<P>, Output) {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }
}

#[async_trait]
impl<P: Process> Component for Processor<P> {
    const NAME: &str = P::NAME;
    const EXPORTS: &'static [ExportType] = &[("input", export::otel_consumer)];
    const FLOW: Flow = Flow::Filters;
    type Arguments = Arguments<P>;

    fn build(arguments: Arguments<P>, context: Context) -> anyhow::Result<Self> {
        let stage = Arc::new(Stage(Mutex::new((
            Arc::new(arguments.process),
            arguments.output,
        ))));
        context
            .exports
            .set("input", Value::from(stage.clone() as OtelConsumer));
        Ok(Processor { stage })
    }

    async fn run(&self, stop: CancellationToken) {
        stop.cancelled().await;
    }

    fn update(&self, arguments: Arguments<P>) -> anyhow::Result<()> {
        let mut process = arguments.process;
        let mut now = self.stage.0.lock().unwrap_or_else(PoisonError::into_inner);
        process.inherit(&now.0);
        *now = (Arc::new(process), arguments.output);
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        self.stage.now().0.collect(page);
    }
}

#[async_trait]
impl<P: Process> Consumer<OtlpBatch> for Stage<P> {
    async fn consume(&self, batch: &OtlpBatch) -> Result<(), ConsumeError> {
        let (process, output) = self.now();
        if output.of(batch.signal).is_empty() {
            // The output counts data for which it has no consumer.
            return output.offer(batch).await;
        }
        let processed = process.process(batch);
        if processed.body.is_empty() {
            Ok(())
        } else {
            output.offer(&processed).await
        }
    }

    async fn durable(&self) {
        self.now().1.durable().await;
    }

    async fn flush(&self) {
        self.now().1.flush().await;
    }
}
