//! `otelcol.processor.memory_limiter`: refuses data while the agent uses too much memory.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use alloy_collector::{DebugMetrics, Output};
use alloy_component::{
    Attempt, Component, ConsumeError, Consumer, Context, ExportType, Health, OtelConsumer, export,
};
use alloy_config::{Body, Decode, Value};
use alloy_formats::telemetry::{Collect, OtlpBatch, Page, metrics};
use alloy_go_compat::size::ByteSize;
use alloy_system::Flow;
use alloy_system::memory::limit_bytes;

/// The arguments of `otelcol.processor.memory_limiter`.
pub struct Arguments {
    limits: Limits,
    output: Output,
}

#[derive(Debug, Clone, Copy, PartialEq)]
struct Limits {
    check_interval: Duration,
    limit: Amount,
    spike: Option<Amount>,
}

/// An amount of memory: bytes, or a percentage of the memory of the machine or the control group.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Amount {
    Bytes(u64),
    Percent(u64),
}

impl Amount {
    fn bytes(self, total: u64) -> u64 {
        match self {
            Amount::Bytes(bytes) => bytes,
            Amount::Percent(percent) => (u128::from(total) * u128::from(percent) / 100) as u64,
        }
    }
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        body.block::<DebugMetrics>("debug_metrics");
        let collections = [
            "min_gc_interval_when_soft_limited",
            "min_gc_interval_when_hard_limited",
            "max_gc_interval_when_soft_limited",
            "max_gc_interval_when_hard_limited",
        ];
        alloy_config::ignore_with_warning(
            body,
            &collections.map(|name| (name, "there is no garbage collector")),
        );
        let check_interval = body.required("check_interval");
        if check_interval == Duration::ZERO && body.has("check_interval") {
            body.error_at(
                "check_interval",
                "must be above zero; \"1s\" is a good value",
            );
        }
        let limit = body.optional("limit", ByteSize(0)).0;
        let spike = body.optional("spike_limit", ByteSize(0)).0;
        let percent: u64 = body.optional("limit_percentage", 0);
        let spike_percent: u64 = body.optional("spike_limit_percentage", 0);
        for (name, percent) in [
            ("limit_percentage", percent),
            ("spike_limit_percentage", spike_percent),
        ] {
            if percent > 100 {
                body.error_at(name, "must be at most 100");
            }
        }
        if (limit == 0) == (percent == 0) {
            body.error("exactly one of limit and limit_percentage must be above zero");
        }
        if limit > 0 && spike >= limit {
            body.error_at("spike_limit", "must be smaller than limit");
        }
        if percent > 0 && spike_percent >= percent {
            body.error_at(
                "spike_limit_percentage",
                "must be smaller than limit_percentage",
            );
        }
        let some = |bytes: u64, percent: u64| match (bytes, percent) {
            (0, 0) => None,
            (0, percent) => Some(Amount::Percent(percent)),
            (bytes, _) => Some(Amount::Bytes(bytes)),
        };
        let limits = Limits {
            check_interval,
            limit: some(limit, percent).unwrap_or(Amount::Percent(100)),
            spike: some(spike, spike_percent),
        };
        Arguments {
            limits,
            output: body.required_block("output"),
        }
    }
}

/// The component `otelcol.processor.memory_limiter`.
pub struct ProcessorMemoryLimiter {
    limits: Limits,
    gate: Arc<Gate>,
    health: Health,
}

metrics! {
    struct Gate {
        id: Arc<str>,
        output: Mutex<Output>,
        /// Memory of the agent at the last look.
        used: AtomicU64 = gauge("alloy_otelcol_memory_limiter_used_bytes"),
        /// From here on data is refused.
        soft: u64 = gauge("alloy_otelcol_memory_limiter_soft_limit_bytes"),
        /// Items passed on.
        accepted: AtomicU64 = counter("otelcol_processor_memory_limiter_accepted_items_total"),
        /// Items refused for lack of memory.
        refused: AtomicU64 = counter("otelcol_processor_memory_limiter_refused_items_total"),
    }
}

impl Gate {
    fn output(&self) -> Output {
        self.output
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }
}

#[async_trait]
impl Component for ProcessorMemoryLimiter {
    const NAME: &'static str = "otelcol.processor.memory_limiter";
    const EXPORTS: &'static [ExportType] = &[("input", export::otel_consumer)];
    const FLOW: Flow = Flow::Passes;
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let Arguments { limits, output } = arguments;
        let total = limit_bytes();
        let limit = limits.limit.bytes(total);
        // By default, a fifth of the limit is reserved for data that arrives between two checks, as
        // in the Collector.
        let spike = limits.spike.map_or(limit / 5, |spike| spike.bytes(total));
        let gate = Arc::new(Gate {
            id: context.id.clone(),
            output: Mutex::new(output),
            used: AtomicU64::new(used_bytes().unwrap_or(0)),
            soft: limit.saturating_sub(spike),
            accepted: AtomicU64::new(0),
            refused: AtomicU64::new(0),
        });
        context
            .exports
            .set("input", Value::from(gate.clone() as OtelConsumer));
        Ok(ProcessorMemoryLimiter {
            limits,
            gate,
            health: context.health,
        })
    }

    async fn run(&self, stop: CancellationToken) {
        let mut was_over = false;
        let mut look = tokio::time::interval(self.limits.check_interval);
        look.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        while stop.run_until_cancelled(look.tick()).await.is_some() {
            // The kernel answers this from memory, so the read does not wait for a disk.
            let Some(used) = used_bytes() else {
                self.health
                    .unhealthy("cannot read how much memory the agent has");
                continue;
            };
            self.gate.used.store(used, Ordering::Relaxed);
            let is_over = used >= self.gate.soft;
            if is_over != was_over {
                let (used, soft) = (
                    ByteSize(used).to_string(),
                    ByteSize(self.gate.soft).to_string(),
                );
                let id = &*self.gate.id;
                if is_over {
                    tracing::warn!(
                        component_id = id,
                        used,
                        soft,
                        "memory is above the soft limit; data is refused"
                    );
                } else {
                    tracing::info!(
                        component_id = id,
                        used,
                        soft,
                        "memory is below the soft limit again"
                    );
                }
                was_over = is_over;
            }
        }
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        anyhow::ensure!(
            arguments.limits == self.limits,
            "other limits need it to be built anew"
        );
        *self
            .gate
            .output
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = arguments.output;
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        self.gate.collect(page);
    }
}

#[async_trait]
impl Consumer<OtlpBatch> for Gate {
    async fn consume(&self, batch: &OtlpBatch) -> Result<(), ConsumeError> {
        let used = self.used.load(Ordering::Relaxed);
        // The sender of a committed batch would wait with it in memory.
        if used >= self.soft && Attempt::current() != Attempt::Committed {
            self.refused
                .fetch_add(batch.items.into(), Ordering::Relaxed);
            let reason = format!(
                "the agent has {} MiB of memory, and {} MiB are the soft limit",
                used >> 20,
                self.soft >> 20
            );
            return Err(ConsumeError::Full {
                by: self.id.to_string(),
                reason,
            });
        }
        self.output().offer(batch).await?;
        self.accepted
            .fetch_add(batch.items.into(), Ordering::Relaxed);
        Ok(())
    }

    async fn durable(&self) {
        self.output().durable().await;
    }

    async fn flush(&self) {
        self.output().flush().await;
    }
}

/// Returns the memory of this process that is resident and not a copy of a file.
fn used_bytes() -> Option<u64> {
    kib("/proc/self/status", "RssAnon:").map(|kib| kib << 10)
}

/// Returns the value of a line in one of the kernel's tables, in KiB.
fn kib(path: &str, name: &str) -> Option<u64> {
    let text = std::fs::read_to_string(path).ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    line.trim().strip_suffix("kB")?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use alloy_formats::telemetry::Signal;

    #[test]
    fn the_kernel_says_how_much_memory_there_is_and_is_used() {
        let used = used_bytes().expect("a Linux");
        let hoard = vec![1_u8; 64 << 20];
        let more = used_bytes().expect("a Linux");
        assert!(more > used + (48 << 20), "{used} {more} {}", hoard.len());
        assert!(limit_bytes() > more && limit_bytes() < 1 << 60);
        assert_eq!(Amount::Percent(80).bytes(1000), 800);
    }

    #[tokio::test]
    async fn from_the_soft_limit_on_nothing_is_taken() {
        let gate = Gate {
            id: "limiter".into(),
            output: Mutex::new(Output::all(Arc::new(Taker))),
            used: AtomicU64::new(99),
            soft: 100,
            accepted: AtomicU64::new(0),
            refused: AtomicU64::new(0),
        };
        let batch = OtlpBatch::new(Signal::Logs, Bytes::new(), 3);
        assert!(gate.consume(&batch).await.is_ok());
        gate.used.store(100, Ordering::Relaxed);
        assert!(matches!(
            gate.consume(&batch).await,
            Err(ConsumeError::Full { .. })
        ));
        let counted = (
            gate.accepted.load(Ordering::Relaxed),
            gate.refused.load(Ordering::Relaxed),
        );
        assert_eq!(counted, (3, 3));
    }

    struct Taker;

    #[async_trait]
    impl Consumer<OtlpBatch> for Taker {
        async fn consume(&self, _batch: &OtlpBatch) -> Result<(), ConsumeError> {
            Ok(())
        }
    }
}
