//! `otelcol.connector.servicegraph`: makes metrics of the requests between services.

use std::io::Write as _;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use async_trait::async_trait;
use bytes::Bytes;
use tokio::time::{Instant, MissedTickBehavior, interval_at};
use tokio_util::sync::CancellationToken;

use crate::losses::has_spans;
use crate::servicegraph::{Graph, Settings};
use crate::summaries::{Summaries, instance_id};
use alloy_collector::{DebugMetrics, Output};
use alloy_component::{Component, ConsumeError, Consumer, Context, ExportType, export};
use alloy_config::{Body, Decode, Value};
use alloy_formats::telemetry::{Collect, OtlpBatch, Page, write_metrics};
use alloy_ownership::{Ownership, Sharing};
use alloy_system::{Flow, finished, spawn_blocking, storage};
use alloy_traces::{Moving, Owner, Shared, TraceId};

/// The arguments of `otelcol.connector.servicegraph`.
pub struct Arguments {
    settings: Settings,
    /// `None` means that there is no block `clustering`.
    sharing: Option<Sharing>,
    output: Output,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        body.block::<DebugMetrics>("debug_metrics");
        Arguments {
            settings: Settings::decode(body),
            sharing: Sharing::read_for_pushes(body),
            output: body.required_block("output"),
        }
    }
}

/// The component `otelcol.connector.servicegraph`.
pub struct ConnectorServicegraph {
    settings: Settings,
    observer: Arc<Observer>,
    ownership: Ownership,
    /// The file in which waiting requests outlast a restart.
    waiting_file: PathBuf,
    /// The way to other members, if they share the traces.
    shared: Option<Shared>,
}

struct Observer {
    id: Arc<str>,
    /// True if metrics are sent after each message.
    is_immediate: bool,
    graph: Mutex<Graph>,
    output: Mutex<Output>,
    summaries: Summaries,
}

impl Observer {
    fn graph(&self) -> MutexGuard<'_, Graph> {
        self.graph.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn send(&self) {
        let metrics = {
            let mut graph = self.graph();
            let time_ns = unix_ns();
            let metrics = graph.metrics(time_ns);
            graph.sent(time_ns);
            metrics
        };
        self.summaries.send(metrics, &self.output(), &self.id).await;
    }

    fn output(&self) -> Output {
        let output = self.output.lock().unwrap_or_else(PoisonError::into_inner);
        output.clone()
    }
}

impl ConnectorServicegraph {
    /// Continues with the requests that were waiting at the last stop.
    async fn restore_waiting(&self) {
        let (path, observer) = (self.waiting_file.clone(), self.observer.clone());
        let restore = move || {
            let effect = "the requests that were waiting at the last stop are not counted";
            let read = |content: Vec<u8>| observer.graph().restore(&content).ok();
            // `load` logs its errors.
            if let Ok(Some(())) = storage::load(&path, effect, read)
                && let Err(error) = std::fs::remove_file(&path)
            {
                tracing::warn!(path = %path.display(), %error, "cannot remove a file; its requests count again after a restart");
            }
        };
        finished(spawn_blocking(restore).await);
    }

    /// Saves the requests that no other member has taken.
    async fn save_waiting(&self) {
        let content = self.observer.graph().take_waiting();
        if content.is_empty() {
            return;
        }
        let path = self.waiting_file.clone();
        let save = move || storage::replace(&path, |file| file.write_all(&content));
        if let Err(error) = finished(spawn_blocking(save).await) {
            tracing::warn!(component_id = &*self.observer.id, %error, "cannot save the requests that wait for a span; they are not counted");
        }
    }
}

fn unix_ns() -> u64 {
    alloy_system::now_ns() as u64
}

#[async_trait]
impl Component for ConnectorServicegraph {
    const NAME: &'static str = "otelcol.connector.servicegraph";
    const EXPORTS: &'static [ExportType] = &[("input", export::otel_consumer)];
    const FLOW: Flow = Flow::Converts;
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let Arguments {
            settings,
            sharing,
            output,
        } = arguments;
        let observer = Arc::new(Observer {
            id: context.id.clone(),
            is_immediate: settings.interval.is_zero(),
            graph: Mutex::new(Graph::new(
                settings.clone(),
                instance_id(&context),
                unix_ns(),
            )),
            output: Mutex::new(output),
            summaries: Summaries::default(),
        });
        let sharing = context.ownership.sharing_by_default(sharing);
        let (input, shared) = alloy_traces::input(&context, sharing, observer.clone());
        context.exports.set("input", Value::from(input));
        Ok(ConnectorServicegraph {
            settings,
            observer,
            ownership: context.ownership,
            waiting_file: context.storage.join("waiting.jsonl"),
            shared,
        })
    }

    async fn run(&self, stop: CancellationToken) {
        self.restore_waiting().await;
        let every = |period| {
            let mut interval = interval_at(Instant::now() + period, period);
            interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
            interval
        };
        let settings = &self.settings;
        let mut expiry = every(settings.expiry_interval);
        let mut cleaning = every(settings.cleaning_interval);
        // If metrics are sent after each message, requests that expire are sent with the next one.
        let mut sending = every(if self.observer.is_immediate {
            settings.cleaning_interval
        } else {
            settings.interval
        });
        let following = async {
            if let Some(shared) = &self.shared {
                shared.follow(&stop).await;
            }
            stop.cancelled().await;
        };
        tokio::pin!(following);
        loop {
            tokio::select! {
                () = &mut following => break,
                _ = expiry.tick() => self.observer.graph().expire(),
                _ = cleaning.tick() => self.observer.graph().clean(),
                _ = sending.tick() => self.observer.send().await,
            }
        }
        if let Some(shared) = &self.shared {
            shared.close_and_wait().await;
            shared.hand_over().await;
        }
        self.save_waiting().await;
        let observer = &self.observer;
        observer.send().await;
        observer.summaries.finish(&observer.output()).await;
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        anyhow::ensure!(
            arguments.settings == self.settings,
            "other metrics have to begin anew"
        );
        let is_shared = self.ownership.sharing_by_default(arguments.sharing) == Sharing::Clustered;
        anyhow::ensure!(
            is_shared == self.shared.is_some(),
            "clustering is switched by a restart of the component"
        );
        *self
            .observer
            .output
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = arguments.output;
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        let (counts, waiting) = {
            let graph = self.observer.graph();
            (graph.counts, graph.waiting())
        };
        counts.collect(page);
        write_metrics! { page,
            /// Requests that wait for a span of the other side.
            gauge("alloy_otelcol_connector_servicegraph_waiting_edges") = waiting,
        }
        self.observer.summaries.collect(page);
        if let Some(shared) = &self.shared {
            shared.collect(page);
        }
    }
}

#[async_trait]
impl Consumer<OtlpBatch> for Observer {
    async fn consume(&self, batch: &OtlpBatch) -> Result<(), ConsumeError> {
        if has_spans(batch) {
            self.graph().add(batch);
            if self.is_immediate {
                self.send().await;
            }
        }
        Ok(())
    }
}

#[async_trait]
impl Owner for Observer {
    fn take_moving(&self, owner: &dyn Fn(TraceId) -> Option<usize>) -> Vec<Moving> {
        self.graph().take_moving(owner)
    }

    fn has_strays(&self) -> bool {
        self.graph().has_strays
    }

    async fn adopt(&self, content: Bytes) -> Result<(), String> {
        self.graph().adopt(&content)
    }

    fn moved(&self, moving: Moving, is_taken: bool) {
        if !is_taken {
            self.graph()
                .adopt(&moving.content)
                .expect("this member has written it");
        }
    }
}

#[cfg(test)]
mod tests;
