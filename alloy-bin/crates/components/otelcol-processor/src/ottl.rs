//! The processors that execute OTTL, and pass the result on.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use alloy_collector::ottl::{Complaints, Mode};
use alloy_collector::{DebugMetrics, Output};
use alloy_component::{
    Component, ConsumeError, Consumer, ExportType, OtelConsumer, discard_otlp, export,
};
use alloy_config::{Body, Decode, Value};
use alloy_formats::telemetry::{OtlpBatch, Page, Signal, write_metrics};
use alloy_ottl::{ErrorMode, Fault, Report};
use alloy_system::{Flow, Reason};

const FAILED: Reason = Reason::lost(
    "statement_failed",
    "a statement has failed, so its whole message is dropped",
    "Correct the statement, or set `error_mode = \"ignore\"`.",
);

/// The work of a processor on messages.
pub trait Work: Send + Sync + 'static {
    /// Returns the message that is passed on. It may have no items.
    fn process(&self, batch: &OtlpBatch, report: &mut Report<'_>) -> Result<OtlpBatch, Fault>;
}

/// The work of a component.
pub trait ComponentWork: Work {
    /// The component's name.
    const NAME: &'static str;

    /// Reads the statements. `mode` is the argument `error_mode` of the component.
    fn decode(body: &mut Body<'_>, mode: ErrorMode) -> Self;

    /// Writes the component's own metrics. `left_out` returns the number of items that were left out.
    fn collect(_left_out: impl Fn(Signal) -> u64, _page: &mut Page) {}
}

/// The arguments of a component that executes OTTL.
pub struct Arguments<W> {
    work: W,
    output: Output,
}

impl<W: ComponentWork> Decode for Arguments<W> {
    fn decode(body: &mut Body<'_>) -> Self {
        body.block::<DebugMetrics>("debug_metrics");
        let Mode(mode) = body.optional("error_mode", Mode::default());
        Arguments {
            work: W::decode(body, mode),
            output: body.required_block("output"),
        }
    }
}

/// A component that executes OTTL.
pub struct OttlProcessor<W> {
    stage: Arc<Stage<W>>,
}

#[async_trait]
impl<W: ComponentWork> Component for OttlProcessor<W> {
    const NAME: &str = W::NAME;
    const EXPORTS: &'static [ExportType] = &[("input", export::otel_consumer)];
    const FLOW: Flow = Flow::Filters;
    type Arguments = Arguments<W>;

    fn build(arguments: Arguments<W>, context: alloy_component::Context) -> anyhow::Result<Self> {
        let stage = Arc::new(Stage::new(
            context.id.clone(),
            arguments.work,
            arguments.output,
        ));
        context
            .exports
            .set("input", Value::from(stage.clone() as OtelConsumer));
        Ok(OttlProcessor { stage })
    }

    async fn run(&self, stop: CancellationToken) {
        stop.cancelled().await;
    }

    fn update(&self, arguments: Arguments<W>) -> anyhow::Result<()> {
        self.stage.update(arguments.work, arguments.output);
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        W::collect(|signal| self.stage.left_out(signal), page);
        self.stage.complaints.collect(page);
        write_metrics! { page,
            /// Items of messages that were given up because of an error and error_mode.
            counter("alloy_otelcol_ottl_dropped_items_total") = self.stage.given_up,
        }
    }
}

/// Processes messages and passes them on.
struct Stage<W> {
    id: Arc<str>,
    state: Mutex<(Arc<W>, Output)>,
    complaints: Complaints,
    given_up: AtomicU64,
    /// Items that are left out, by signal.
    left_out: [AtomicU64; 3],
}

impl<W: Work> Stage<W> {
    fn new(id: Arc<str>, work: W, output: Output) -> Self {
        Stage {
            complaints: Complaints::new(id.clone()),
            id,
            state: Mutex::new((Arc::new(work), output)),
            given_up: AtomicU64::new(0),
            left_out: Default::default(),
        }
    }

    /// Replaces what the processor does. The counters go on.
    fn update(&self, work: W, output: Output) {
        *self.state.lock().unwrap_or_else(PoisonError::into_inner) = (Arc::new(work), output);
        self.complaints.clear();
    }

    fn now(&self) -> (Arc<W>, Output) {
        self.state
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Returns the number of items of a signal that were left out.
    fn left_out(&self, signal: Signal) -> u64 {
        self.left_out[signal as usize].load(Ordering::Relaxed)
    }
}

#[async_trait]
impl<W: Work> Consumer<OtlpBatch> for Stage<W> {
    async fn consume(&self, batch: &OtlpBatch) -> Result<(), ConsumeError> {
        let (work, output) = self.now();
        if output.of(batch.signal).is_empty() {
            // The output counts data for which it has no consumer.
            return output.offer(batch).await;
        }
        let mut complain =
            |statement: &str, mode, fault: &Fault| self.complaints.note(statement, mode, fault);
        let processed = match work.process(batch, &mut complain) {
            Ok(processed) => processed,
            Err(fault) => {
                // The same message would fail again, so its sender is told that it is gone.
                self.given_up
                    .fetch_add(batch.items.into(), Ordering::Relaxed);
                discard_otlp(
                    batch,
                    &FAILED,
                    batch.items.into(),
                    &format!("{}: {fault}", self.id),
                );
                return Ok(());
            }
        };
        if processed.items > 0 || batch.items == 0 {
            output.offer(&processed).await?;
        }
        // A refused message comes again, and its items are counted then.
        let left_out = batch.items.saturating_sub(processed.items);
        self.left_out[batch.signal as usize].fetch_add(left_out.into(), Ordering::Relaxed);
        Ok(())
    }

    async fn durable(&self) {
        self.now().1.durable().await;
    }

    async fn flush(&self) {
        self.now().1.flush().await;
    }
}

#[cfg(test)]
mod tests;
