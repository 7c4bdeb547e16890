//! `otelcol.receiver.loki`: converts log lines of components of the namespace `loki` to OTLP logs.

use std::sync::{Arc, Mutex, PoisonError};

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use crate::otlp::Output;
use alloy_component::{
    Component, ConsumeError, Consumer, Context, ExportType, Flow, LogsReceiver, export,
};
use alloy_config::{Body, Decode, Value};
use alloy_formats::telemetry::{LogBatch, Signal};
use alloy_otlp_core::loki_to_otlp;

/// The arguments of `otelcol.receiver.loki`.
pub struct Arguments(Output);

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        Arguments(body.required_block("output"))
    }
}

/// The component `otelcol.receiver.loki`.
pub struct ReceiverLoki {
    bridge: Arc<Bridge>,
}

struct Bridge(Mutex<Output>);

impl Bridge {
    fn output(&self) -> Output {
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
        let bridge = Arc::new(Bridge(Mutex::new(arguments.0)));
        context
            .exports
            .set("receiver", Value::from(bridge.clone() as LogsReceiver));
        Ok(ReceiverLoki { bridge })
    }

    async fn run(&self, stop: CancellationToken) {
        stop.cancelled().await;
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        *self.bridge.0.lock().unwrap_or_else(PoisonError::into_inner) = arguments.0;
        Ok(())
    }
}

#[async_trait]
impl Consumer<LogBatch> for Bridge {
    async fn consume(&self, batch: &LogBatch) -> Result<(), ConsumeError> {
        let output = self.output();
        let next = output.of(Signal::Logs);
        if batch.is_empty() || next.is_empty() {
            return Ok(());
        }
        // A source repeats a refused batch until it is taken, so consumers that have taken it must not be
        // asked again.
        next.hand_on(&loki_to_otlp(batch)).await
    }

    async fn durable(&self) {
        self.output().durable().await;
    }

    async fn flush(&self) {
        self.output().flush().await;
    }
}
