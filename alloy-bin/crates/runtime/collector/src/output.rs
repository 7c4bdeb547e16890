//! The block `output`, which defines the consumers of each signal.

use alloy_component::{ConsumeError, Fanout, OtelConsumer};
use alloy_config::{Body, Decode};
use alloy_formats::telemetry::{OtlpBatch, Signal};

/// The consumers of each signal.
#[derive(Clone)]
pub struct Output([Fanout<OtlpBatch>; 3]);

impl Decode for Output {
    fn decode(body: &mut Body<'_>) -> Self {
        Output(Signal::ALL.map(|signal| {
            let consumers: Vec<OtelConsumer> = body.optional(signal.name(), Vec::new());
            Fanout::new(consumers)
        }))
    }
}

impl Output {
    /// Creates an output with one consumer for all signals.
    pub fn all(consumer: OtelConsumer) -> Self {
        Output(Signal::ALL.map(|_| Fanout::new(vec![consumer.clone()])))
    }

    /// Passes the batch to all consumers of its signal, or to none; see [`Fanout::hand_on`].
    pub async fn offer(&self, batch: &OtlpBatch) -> Result<(), ConsumeError> {
        self.of(batch.signal).hand_on(batch).await
    }

    /// Returns the consumers of a signal.
    pub fn of(&self, signal: Signal) -> &Fanout<OtlpBatch> {
        &self.0[signal as usize]
    }

    /// Waits until all accepted data is durable.
    pub async fn durable(&self) {
        for fanout in &self.0 {
            fanout.durable().await;
        }
    }

    /// Makes all consumers send the data that they have.
    pub async fn flush(&self) {
        for fanout in &self.0 {
            fanout.flush().await;
        }
    }
}

/// A `debug_metrics` block. This agent has no metrics that the block could disable.
pub struct DebugMetrics;

impl Decode for DebugMetrics {
    fn decode(body: &mut Body<'_>) -> Self {
        let why = "there are no such metrics here";
        alloy_config::always(body, "disable_high_cardinality_metrics", true, why);
        alloy_config::ignore_with_warning(
            body,
            &[("level", "a component always has all its metrics")],
        );
        DebugMetrics
    }
}
