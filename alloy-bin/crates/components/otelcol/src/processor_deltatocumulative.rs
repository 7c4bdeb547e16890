//! `otelcol.processor.deltatocumulative`: replaces deltas by their totals.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use crate::summaries::{instance_id, read_has_instance};
use crate::tenants::TenantHeaders;
use alloy_collector::{DebugMetrics, Output};
use alloy_component::{
    Component, ConsumeError, Consumer, Context, ExportType, OtelConsumer, discard_otlp, export,
};
use alloy_config::{Body, Decode, Value};
use alloy_formats::telemetry::{OtlpBatch, Page, Signal, write_metrics};
use alloy_otlp_core::{Cumulated, Deltas, cumulate_otlp, has_otlp_deltas};
use alloy_system::memory::StateShare;
use alloy_system::{Flow, Reason};

const NOT_ADDED: Reason = Reason::lost(
    "not_convertible",
    "deltas were dropped, because they cannot be added to their totals",
    "If there is no room for their streams, raise `max_streams` or the memory limit (--memory.budget). Otherwise correct the client.",
);

/// The longest interval at which streams without deltas are looked for.
const FORGET_INTERVAL: Duration = Duration::from_secs(60);

/// The arguments of `otelcol.processor.deltatocumulative`.
pub struct Arguments {
    settings: Settings,
    output: Output,
}

#[derive(Clone, Copy, PartialEq)]
struct Settings {
    age_max: Duration,
    streams_max: Option<usize>,
    has_instance: bool,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        body.block::<DebugMetrics>("debug_metrics");
        let settings = Settings {
            age_max: alloy_config::positive(body, "max_stale", Duration::from_secs(300)),
            streams_max: Some(body.optional("max_streams", 0)).filter(|most| *most > 0),
            has_instance: read_has_instance(body),
        };
        Arguments {
            settings,
            output: body.required_block("output"),
        }
    }
}

/// The component `otelcol.processor.deltatocumulative`.
pub struct ProcessorDeltatocumulative {
    settings: Settings,
    adder: Arc<Adder>,
}

struct Adder {
    output: Mutex<Output>,
    tenants: Arc<TenantHeaders>,
    /// Locked until the consumers have answered, so that the totals of a stream arrive in order and a refused message adds nothing.
    totals: tokio::sync::Mutex<(Deltas, StateShare)>,
    streams: AtomicUsize,
}

impl Adder {
    fn output(&self) -> Output {
        let output = self.output.lock().unwrap_or_else(PoisonError::into_inner);
        output.clone()
    }

    /// Follows a change of the totals.
    fn account(&self, (deltas, memory): &mut (Deltas, StateShare)) {
        memory.set(deltas.bytes());
        deltas.set_bytes_max(memory.bytes_max());
        self.streams.store(deltas.len(), Ordering::Relaxed);
    }
}

#[async_trait]
impl Component for ProcessorDeltatocumulative {
    const NAME: &'static str = "otelcol.processor.deltatocumulative";
    const EXPORTS: &'static [ExportType] = &[("input", export::otel_consumer)];
    const FLOW: Flow = Flow::Converts;
    type Arguments = Arguments;

    fn build(Arguments { settings, output }: Arguments, context: Context) -> anyhow::Result<Self> {
        let mut deltas = Deltas::default();
        deltas.set_streams_max(settings.streams_max);
        if settings.has_instance {
            deltas.label_with(instance_id(&context), alloy_system::now_ns() as u64);
        }
        let adder = Arc::new(Adder {
            output: Mutex::new(output),
            tenants: context.ownership.shared(),
            totals: tokio::sync::Mutex::new((deltas, StateShare::default())),
            streams: Default::default(),
        });
        context
            .exports
            .set("input", Value::from(adder.clone() as OtelConsumer));
        Ok(ProcessorDeltatocumulative { settings, adder })
    }

    async fn run(&self, stop: CancellationToken) {
        let age_max = self.settings.age_max;
        while tokio::time::timeout(age_max.min(FORGET_INTERVAL), stop.cancelled())
            .await
            .is_err()
        {
            let Some(mut totals) = stop.run_until_cancelled(self.adder.totals.lock()).await else {
                return;
            };
            totals.0.forget(Instant::now(), age_max);
            self.adder.account(&mut totals);
        }
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        anyhow::ensure!(
            arguments.settings == self.settings,
            "the totals have to begin anew"
        );
        *self
            .adder
            .output
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = arguments.output;
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        write_metrics! { page,
            /// Streams whose deltas are added up.
            gauge("otelcol_deltatocumulative_streams_tracked") = self.adder.streams.load(Ordering::Relaxed),
        }
    }
}

#[async_trait]
impl Consumer<OtlpBatch> for Adder {
    async fn consume(&self, message: &OtlpBatch) -> Result<(), ConsumeError> {
        let output = self.output();
        if message.signal != Signal::Metrics || !has_otlp_deltas(message) {
            return output.offer(message).await;
        }
        let mut totals = self.totals.lock().await;
        let Cumulated {
            batch,
            additions,
            dropped: (dropped, why),
        } = cumulate_otlp(message, &totals.0, self.tenants.of(message), Instant::now());
        if batch.items > 0 {
            output.offer(&batch).await?;
        }
        totals.0.commit(additions);
        self.account(&mut totals);
        if dropped > 0 {
            discard_otlp(message, &NOT_ADDED, dropped, why);
        }
        Ok(())
    }

    async fn durable(&self) {
        self.output().durable().await;
    }

    async fn flush(&self) {
        self.output().flush().await;
    }
}
