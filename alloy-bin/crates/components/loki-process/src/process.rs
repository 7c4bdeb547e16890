//! `loki.process`: processes lines in stages, and forwards the results.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use self::stage_report::StageReport;
use self::watchers::Watchers;
use crate::stages::Pipeline;
use crate::stages::census::StepCounts;
use crate::traced::process_traced;
use alloy_component::log_source::Question;
use alloy_component::{
    Component, ConsumeError, Consumer, Context, Current, ExportType, Fanout, LogsReceiver,
    StageCounts, Unfinished, Watcher, export,
};
use alloy_config::{Body, Decode, Value};
use alloy_formats::telemetry::{Collect, LogBatch, LogStream, Page, metrics, write_metrics};
use alloy_system::{Fault, Flow, now_ns, report};

const MISREAD: Fault = Fault::warning(
    "Stage fails",
    "texts fit no format of stage.timestamp",
    "Correct `format`, or add `fallback_formats`. The lines are sent with another time.",
);
const NO_RESULT: Fault = Fault::warning(
    "Stage fails",
    "templates had no result; the values stay as they are",
    "Correct the template.",
);

mod blocks;
mod databases;
mod stage_report;
mod watchers;

/// The arguments of the block.
pub struct Arguments {
    forward_to: Vec<LogsReceiver>,
    pipeline: Pipeline,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        let forward_to = body.required("forward_to");
        let pipeline = Pipeline::new(blocks::stages(body));
        if let Some(conflict) = pipeline.conflict() {
            body.error(conflict);
        }
        Arguments {
            forward_to,
            pipeline,
        }
    }
}

/// The `loki.process` component.
pub struct Process {
    receiver: Arc<Receiver>,
}

metrics! {
    /// The receiver to which other components send. It stays the same when the arguments change.
    struct Receiver {
        /// The ID of the component.
        now: Current<ActiveSettings>,
        watchers: Watchers,
        /// Lines that a stage has dropped, by reason.
        dropped: Mutex<BTreeMap<String, u64>> = counter("loki_process_dropped_lines_total", reason),
        /// Texts that `stage.truncate` has shortened, by their kind.
        cut: Mutex<BTreeMap<&'static str, u64>> = counter("loki_process_truncated_fields_total", field),
    }
}

/// The settings that result from the arguments.
struct ActiveSettings {
    pipeline: Pipeline,
    report: StageReport,
    /// The lines of each step, in the batches that were accepted.
    steps: Mutex<Vec<StepCounts>>,
    next: Fanout<LogBatch>,
}

impl ActiveSettings {
    fn new(arguments: Arguments) -> Self {
        ActiveSettings {
            report: StageReport::default(),
            steps: Mutex::default(),
            pipeline: arguments.pipeline,
            next: Fanout::new(arguments.forward_to),
        }
    }

    fn count(&self, of_batch: &[StepCounts]) {
        let mut steps = self.steps.lock().unwrap_or_else(PoisonError::into_inner);
        steps.resize(of_batch.len(), StepCounts::default());
        for (total, counts) in steps.iter_mut().zip(of_batch) {
            *total += *counts;
        }
    }

    fn stages(&self) -> Vec<StageCounts> {
        let steps = self.steps.lock().unwrap_or_else(PoisonError::into_inner);
        self.pipeline.census.counted(&steps)
    }
}

impl Receiver {
    fn new(now: ActiveSettings) -> Self {
        Receiver {
            now: Current::new(now),
            watchers: Watchers::default(),
            dropped: Mutex::default(),
            cut: Mutex::default(),
        }
    }
}

#[async_trait]
impl Component for Process {
    const NAME: &'static str = "loki.process";
    const EXPORTS: &'static [ExportType] = &[("receiver", export::logs_receiver)];
    const FLOW: Flow = Flow::Filters;
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        databases::open(&arguments.pipeline)?;
        let receiver = Arc::new(Receiver::new(ActiveSettings::new(arguments)));
        context
            .exports
            .set("receiver", Value::from(receiver.clone() as LogsReceiver));
        Ok(Process { receiver })
    }

    async fn run(&self, stop: CancellationToken) {
        stop.cancelled().await;
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        databases::open(&arguments.pipeline)?;
        let mut new = ActiveSettings::new(arguments);
        new.pipeline.go_on_from(&self.receiver.now.get().pipeline);
        self.receiver.now.set(new);
        Ok(())
    }

    fn watch(&self, watcher: Watcher) -> Result<(), Watcher> {
        if watcher.is_counting() {
            return Err(watcher);
        }
        self.receiver.watchers.add(watcher);
        Ok(())
    }

    fn stages(&self) -> Vec<StageCounts> {
        self.receiver.now.get().stages()
    }

    fn collect(&self, page: &mut Page) {
        self.receiver.collect(page);
        let now = self.receiver.now.get();
        now.pipeline.series().collect(page, now_ns());
        for (name, value, lines) in now.pipeline.limited() {
            write_metrics! { page,
                /// Lines that exceeded the rate of `stage.limit` for one value of a label.
                counter("loki_process_dropped_lines_by_label_total", label_name = name, label_value = &*value) =
                    lines,
            }
        }
    }
}

#[async_trait]
impl Consumer<LogBatch> for Receiver {
    async fn consume(&self, batch: &LogBatch) -> Result<(), ConsumeError> {
        let now = self.now.get();
        let outcome =
            process_traced(&now.pipeline, batch).unwrap_or_else(|| now.pipeline.process(batch));
        self.watchers.show(&now.pipeline.census, batch, &outcome);
        if !outcome.wait.is_zero() {
            tokio::time::sleep(outcome.wait).await;
        }
        if !outcome.batch.is_empty()
            && let Err(error) = now.next.hand_on(&outcome.batch).await
        {
            now.pipeline.give_back(&outcome);
            return Err(error);
        }
        now.report.add(now.pipeline.searches.all(), &outcome.found);
        now.count(&outcome.steps);
        let misread = &outcome.misread;
        if misread.count > 0 {
            report(&MISREAD, format_args!("{:?}", misread.first));
        }
        let failed = &outcome.failed;
        if failed.count > 0 {
            report(&NO_RESULT, format_args!("{:?}", failed.first));
        }
        now.pipeline.series().apply(outcome.measured, now_ns());
        let mut dropped = self.dropped.lock().unwrap_or_else(PoisonError::into_inner);
        for (reason, lines) in outcome.dropped {
            *dropped.entry(reason).or_default() += lines;
        }
        let mut cut = self.cut.lock().unwrap_or_else(PoisonError::into_inner);
        for (kind, texts) in outcome.cut {
            *cut.entry(kind).or_default() += texts;
        }
        Ok(())
    }

    fn joins(&self) -> bool {
        let now = self.now.get();
        now.pipeline.joins() || now.next.joins()
    }

    fn unfinished(&self, batch: &LogBatch) -> Option<Unfinished> {
        let now = self.now.get();
        let own = now
            .pipeline
            .unfinished(batch)
            .map(|(from, wait)| Unfinished { from, wait });
        if !now.next.joins() {
            return own;
        }
        // What the next component joins is not known from a part of a line.
        let outcome = match own.filter(|_| Question::current() != Question::LastLine) {
            Some(own) => now.pipeline.process(&first_entries(batch, own.from)),
            None => now.pipeline.process(batch),
        };
        now.pipeline.give_back(&outcome);
        let next = now.next.unfinished(&outcome.batch).and_then(|next| {
            // The resulting lines may be in another order than the original ones.
            let from = outcome.from.get(next.from..)?.iter().min()?;
            let from = match Question::current() {
                Question::LastLine => *from,
                _ => outcome.whole(*from),
            };
            Some(Unfinished { from, ..next })
        });
        Unfinished::both(own, next)
    }

    fn remembers(&self) -> bool {
        let now = self.now.get();
        now.pipeline.remembers() || now.next.remembers()
    }

    fn remember(&self, earlier: &LogBatch) {
        let now = self.now.get();
        now.next.remember(&now.pipeline.remember(earlier));
    }

    async fn durable(&self) {
        self.now.get().next.durable().await;
    }

    async fn flush(&self) {
        self.now.get().next.flush().await;
    }
}

/// Returns the first entries of the batch, counted across all streams.
fn first_entries(batch: &LogBatch, mut count: usize) -> LogBatch {
    let mut streams = Vec::new();
    for stream in &batch.streams {
        let entries = stream.entries[..count.min(stream.entries.len())].to_vec();
        count -= entries.len();
        streams.push(LogStream {
            labels: stream.labels.clone(),
            entries,
        });
    }
    batch.with_streams(streams)
}

#[cfg(test)]
mod tests;
