//! `otelcol.connector.spanmetrics`: makes metrics of spans: how many there are, and how long they take.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use crate::losses::has_spans;
use crate::spanmetrics::{Settings, Totals};
use crate::summaries::{Summaries, instance_id};
use alloy_collector::{DebugMetrics, Output};
use alloy_component::{Component, ConsumeError, Consumer, Context, ExportType, export};
use alloy_config::{Body, Decode, Value};
use alloy_formats::telemetry::{Collect, OtlpBatch, Page, write_metrics};
use alloy_ownership::Sharing;
use alloy_system::Flow;
use alloy_traces::{Owner, Shared};

/// The arguments of `otelcol.connector.spanmetrics`.
pub struct Arguments {
    settings: Settings,
    sharing: Sharing,
    output: Output,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        body.block::<DebugMetrics>("debug_metrics");
        Arguments {
            settings: Settings::decode(body),
            sharing: Sharing::read_for_pushes(body).unwrap_or_default(),
            output: body.required_block("output"),
        }
    }
}

/// The component `otelcol.connector.spanmetrics`.
pub struct ConnectorSpanmetrics {
    id: Arc<str>,
    settings: Settings,
    output: Mutex<Output>,
    counter: Arc<Counter>,
    summaries: Summaries,
    /// The way to other members, if they share the traces.
    shared: Option<Shared>,
}

struct Counter(Mutex<Totals>);

impl Counter {
    fn totals(&self) -> MutexGuard<'_, Totals> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[async_trait]
impl Component for ConnectorSpanmetrics {
    const NAME: &'static str = "otelcol.connector.spanmetrics";
    const EXPORTS: &'static [ExportType] = &[("input", export::otel_consumer)];
    const FLOW: Flow = Flow::Converts;
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let Arguments {
            settings,
            sharing,
            output,
        } = arguments;
        let totals = Totals::new(settings.clone(), instance_id(&context), unix_ns());
        let counter = Arc::new(Counter(Mutex::new(totals)));
        let (input, shared) = alloy_traces::input(&context, sharing, counter.clone());
        context.exports.set("input", Value::from(input));
        let (output, summaries) = (Mutex::new(output), Summaries::default());
        Ok(ConnectorSpanmetrics {
            id: context.id,
            settings,
            output,
            counter,
            summaries,
            shared,
        })
    }

    async fn run(&self, stop: CancellationToken) {
        while tokio::time::timeout(self.settings.interval, stop.cancelled())
            .await
            .is_err()
        {
            self.send().await;
        }
        if let Some(shared) = &self.shared {
            shared.close_and_wait().await;
        }
        self.send().await;
        self.summaries.finish(&self.output()).await;
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        anyhow::ensure!(
            arguments.settings == self.settings,
            "other metrics have to begin anew"
        );
        let is_shared = arguments.sharing == Sharing::Clustered;
        anyhow::ensure!(
            is_shared == self.shared.is_some(),
            "clustering is switched by a restart of the component"
        );
        *self.output.lock().unwrap_or_else(PoisonError::into_inner) = arguments.output;
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        write_metrics! { page,
            /// Series in memory.
            gauge("alloy_otelcol_connector_spanmetrics_series") = self.counter.totals().len(),
        }
        self.summaries.collect(page);
        if let Some(shared) = &self.shared {
            shared.collect(page);
        }
    }
}

impl ConnectorSpanmetrics {
    async fn send(&self) {
        let time_ns = unix_ns();
        let metrics = {
            let mut totals = self.counter.totals();
            let metrics = totals.metrics(time_ns);
            totals.sent(time_ns);
            metrics
        };
        self.summaries.send(metrics, &self.output(), &self.id).await;
    }

    fn output(&self) -> Output {
        let output = self.output.lock().unwrap_or_else(PoisonError::into_inner);
        output.clone()
    }
}

fn unix_ns() -> u64 {
    alloy_system::now_ns() as u64
}

#[async_trait]
impl Consumer<OtlpBatch> for Counter {
    async fn consume(&self, batch: &OtlpBatch) -> Result<(), ConsumeError> {
        if has_spans(batch) {
            self.totals().add(batch, unix_ns());
        }
        Ok(())
    }
}

impl Owner for Counter {}

#[cfg(test)]
mod tests;
