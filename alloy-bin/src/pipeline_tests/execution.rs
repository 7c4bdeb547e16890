//! Runs one component: it is built, started, given its batches, and stopped, so that it passes on all that it holds.

use std::sync::Arc;
use std::time::Duration;

use alloy_component::{LogsReceiver, MetricsReceiver, OtelConsumer};
use alloy_config::{FromValue, Value};
use alloy_formats::telemetry::{LogBatch, OtlpBatch, SampleBatch};
use alloy_process::traced::{LineTrace, tracing_stages};
use alloy_relabel::Rules;
use anyhow::{Context as _, anyhow};
use tokio_util::sync::CancellationToken;

use super::nodes::Nodes;
use super::otlp;
use super::record::{Clock, Kind, Record};
use crate::offline::{BoundBlock, Builder};

/// The time after which a component counts as hanging.
const PATIENCE: Duration = Duration::from_secs(60);

/// Data on its way to a receiver.
#[derive(Clone)]
pub(super) enum Batch {
    Lines(LogBatch),
    Samples(SampleBatch),
    Otlp(OtlpBatch),
}

impl Batch {
    pub(super) fn kind(&self) -> Kind {
        match self {
            Batch::Lines(_) => Kind::Line,
            Batch::Samples(_) => Kind::Sample,
            Batch::Otlp(_) => Kind::Otlp,
        }
    }

    /// Returns the name of the list for such data in a block `output`.
    pub(super) fn signal(&self) -> &'static str {
        match self {
            Batch::Lines(_) => "logs",
            Batch::Samples(_) => "metrics",
            Batch::Otlp(batch) => batch.signal.name(),
        }
    }

    pub(super) fn records(&self, clock: Clock) -> Vec<Record> {
        let mut records = Vec::new();
        match self {
            Batch::Lines(batch) => {
                for stream in &batch.streams {
                    let entries = stream.entries.iter();
                    records.extend(entries.map(|entry| Record::line(&stream.labels, entry, clock)));
                }
            }
            Batch::Samples(batch) => {
                records.extend(batch.iter().map(|sample| Record::sample(&sample, clock)));
            }
            Batch::Otlp(batch) => records = otlp::records(batch),
        }
        records
    }
}

/// The results of a component.
pub(super) struct Execution {
    /// The batches that it has sent, each with the index of its receiver.
    pub(super) sent: Vec<(usize, Batch)>,
    /// The effects of its stages.
    pub(super) traces: Vec<LineTrace>,
    /// The component's relabelling rules.
    pub(super) rules: Option<Arc<Rules>>,
    /// The problems that the agent would list.
    pub(super) problems: Vec<String>,
}

/// Runs the component of a node with the arguments of `block`.
pub(super) fn execute(
    builder: &Builder,
    nodes: &Nodes,
    (index, block): (usize, &BoundBlock),
    batches: &[Batch],
) -> anyhow::Result<Execution> {
    let node = &nodes.all[index];
    let built = builder
        .build(&node.id, node.registration, block)
        .map_err(|found| anyhow!("{} cannot run\n{}", node.id, found.render(&nodes.sources)))?;
    let Value::Object(exports) = built.context.exports.value() else {
        unreachable!("exports are an object")
    };
    let receiver = exports.get("receiver").or(exports.get("input"));
    let receiver = receiver.context("the component has no receiver")?;
    let (account, stop) = (built.context.health.account(), CancellationToken::new());
    let feed = async {
        let _stop = stop.drop_guard_ref();
        for batch in batches {
            consume(receiver, batch).await?;
        }
        anyhow::Ok(())
    };
    let work = async {
        let running = account.scope(built.running.run(stop.clone()));
        tokio::time::timeout(PATIENCE, async { tokio::join!(running, feed).1 }).await
    };
    let (fed, traces) = builder.runtime.block_on(tracing_stages(work));
    let sent = nodes.take_sent();
    fed.unwrap_or_else(|_| Err(anyhow!("no answer in {PATIENCE:?}")))
        .with_context(|| format!("{} has refused the data", node.id))?;
    let problems = account.problems().into_iter();
    Ok(Execution {
        sent,
        traces,
        rules: exports
            .get("rules")
            .and_then(|rules| Arc::<Rules>::from_value(rules).ok()),
        problems: problems
            .map(|problem| format!("{}: {}", problem.title, problem.detail))
            .collect(),
    })
}

/// Returns the records that a component has passed on. Each receiver of a signal gets the same, so one of them counts.
pub(super) fn passed_on(sent: &[(usize, Batch)], clock: Clock) -> Vec<Record> {
    let mut records = Vec::new();
    for (receiver, batch) in sent {
        let first = sent
            .iter()
            .find(|(_, other)| other.signal() == batch.signal());
        if first.is_some_and(|(first, _)| first == receiver) {
            records.extend(batch.records(clock));
        }
    }
    records
}

async fn consume(receiver: &Value, batch: &Batch) -> anyhow::Result<()> {
    let wrong = |_| anyhow!("it takes no {}", batch.kind().key());
    match batch {
        Batch::Lines(batch) => {
            let receiver = LogsReceiver::from_value(receiver).map_err(wrong)?;
            Ok(receiver.consume(batch).await?)
        }
        Batch::Samples(batch) => {
            let receiver = MetricsReceiver::from_value(receiver).map_err(wrong)?;
            Ok(receiver.consume(batch).await?)
        }
        Batch::Otlp(batch) => {
            let receiver = OtelConsumer::from_value(receiver).map_err(wrong)?;
            Ok(receiver.consume(batch).await?)
        }
    }
}
