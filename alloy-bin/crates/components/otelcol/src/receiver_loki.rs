//! `otelcol.receiver.loki`: converts log lines of components of the namespace `loki` to OTLP logs.

use std::sync::{Arc, Mutex, PoisonError};

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use alloy_collector::Output;
use alloy_component::{
    Component, ConsumeError, Consumer, Context, ExportType, LogsReceiver, export,
};
use alloy_config::{Body, Decode, Value};
use alloy_formats::telemetry::{LogBatch, Signal};
use alloy_otlp_core::{loki_to_otlp, loki_to_otlp_resources};
use alloy_system::Flow;

/// The arguments of `otelcol.receiver.loki`.
#[derive(Clone)]
pub struct Arguments {
    output: Output,
    /// True if the labels of a stream become attributes of a resource.
    has_resources: bool,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        alloy_config::ignore_with_warning(
            body,
            &[(
                "retry_on_failure",
                "a source repeats lines until they are taken",
            )],
        );
        Arguments {
            output: body.required_block("output"),
            has_resources: body.optional("labels_as_resource_attributes", false),
        }
    }
}

/// The component `otelcol.receiver.loki`.
pub struct ReceiverLoki {
    bridge: Arc<Bridge>,
}

struct Bridge(Mutex<Arguments>);

impl Bridge {
    fn now(&self) -> Arguments {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }
}

#[async_trait]
impl Component for ReceiverLoki {
    const NAME: &'static str = "otelcol.receiver.loki";
    const EXPORTS: &'static [ExportType] = &[("receiver", export::logs_receiver)];
    const FLOW: Flow = Flow::Converts;
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let bridge = Arc::new(Bridge(Mutex::new(arguments)));
        context
            .exports
            .set("receiver", Value::from(bridge.clone() as LogsReceiver));
        Ok(ReceiverLoki { bridge })
    }

    async fn run(&self, stop: CancellationToken) {
        stop.cancelled().await;
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        *self.bridge.0.lock().unwrap_or_else(PoisonError::into_inner) = arguments;
        Ok(())
    }
}

#[async_trait]
impl Consumer<LogBatch> for Bridge {
    async fn consume(&self, batch: &LogBatch) -> Result<(), ConsumeError> {
        let Arguments {
            output,
            has_resources,
        } = self.now();
        let next = output.of(Signal::Logs);
        if batch.is_empty() || next.is_empty() {
            return Ok(());
        }
        // A source repeats a refused batch until it is taken, so consumers that have taken it must not be
        // asked again.
        let convert = if has_resources {
            loki_to_otlp_resources
        } else {
            loki_to_otlp
        };
        next.hand_on(&convert(batch)).await
    }

    async fn durable(&self) {
        self.now().output.durable().await;
    }

    async fn flush(&self) {
        self.now().output.flush().await;
    }
}
